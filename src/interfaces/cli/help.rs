//! Arranges the help. `--help` shows what most people need, and `--help-all` the rest.

use clap::{Arg, ArgAction, Command, CommandFactory};

use crate::args::Cli;

/// The top-level commands, grouped under headings. Only `--help-all` shows the last heading.
const TASKS: [(&str, &[&str]); 5] = [
    ("Start", &["demo", "login", "logout", "context", "dashboard", "enroll"]),
    ("Watch", &["status", "agents", "flow", "samples", "timeline"]),
    ("Change", &["configs", "secrets", "groups", "rollouts", "apply", "export"]),
    ("Operate", &["serve", "cluster", "admin"]),
    ("Shell", &["completions", "man"]),
];

/// The options that `--help` shows for a command that has too many to list. Each entry has a heading, the clap id, an
/// optional replacement for the value name, and a short help text.
type Selection = [(&'static str, &'static str, Option<&'static str>, &'static str)];

const ROOT_OPTIONS: &Selection = &[
    ("Options", "output", None, "table, wide, name, json, yaml or csv"),
    ("Options", "context", None, "Cluster to use"),
    ("Options", "help-all", None, "Also show rare commands and options"),
    ("Options", "help", None, "Print help"),
    ("Options", "version", None, "Print version"),
];

const PUT_OPTIONS: &Selection = &[
    ("Members", "selector", None, "Such as env=prod"),
    ("Members", "priority", None, "The highest matching group wins"),
    ("What they run", "assign", None, "Configuration"),
    ("What they run", "part", Some("NAME[@V]"), "Add or replace a part"),
    ("What they run", "var", None, "Set ${ampora:NAME}"),
    ("What they run", "collector", None, "Collector to install"),
    ("What they run", "observe", None, "Switch on flow, volume or samples"),
    ("What they run", "unset", None, "Such as part.cut or observe.samples"),
    ("Every rollout", "plan", None, "slow-start, all-at-once, 10,50,100 or a file"),
    ("Every rollout", "soak", None, "Wait after each stage"),
    ("Every rollout", "approval", None, "none, destinations or always"),
    ("This change", "dry_run", None, "Show effect, diff, policies and replay"),
    ("This change", "watch", None, "Follow the rollout; fail with it"),
    ("This change", "comment", None, "Why, for approvers and the timeline"),
    ("This change", "expect_drop", Some("SIGNAL=%"), "Data dropped on purpose"),
];

/// The commands that take `--region`.
const REGION_COMMANDS: [&str; 5] = ["status", "agents", "flow", "groups", "rollouts"];

/// The ids of the options that select a node and authenticate to it.
const CONNECTION_OPTIONS: [&str; 8] =
    ["context", "url", "token", "ca_file", "client_cert", "config", "data_dir", "set"];

/// Builds the parser with the texts of `--help`, or with those of `--help-all`.
pub(crate) fn command(shows_all: bool) -> Command {
    let all = Arg::new("help-all").long("help-all").action(ArgAction::Help).global(true);
    let mut root = Cli::command().arg(all.help("Also show rare commands and options").help_heading(None));
    // This copies the inherited options to each command, so that each can hide its own copy.
    root.build();
    let mut template = "{about}\n\n{usage-heading} {usage}\n\n".to_owned();
    for (task, names) in &TASKS[..TASKS.len() - usize::from(!shows_all)] {
        let width = if *task == "Shell" { 11 } else { 9 };
        let commands = names.iter().filter_map(|name| Some((name, root.find_subcommand(name)?.get_about()?)));
        let lines: Vec<_> = commands.map(|(name, about)| format!("  {name:width$}  {about}\n")).collect();
        template += &format!("{task}:\n{}\n", lines.concat());
    }
    arrange(root.help_template(template + "Options:\n{options}"), &[], shows_all)
}

/// Hides the rare options of the command at `path`, and of those below it.
fn arrange(mut command: Command, path: &[&str], shows_all: bool) -> Command {
    for subcommand in command.get_subcommands_mut() {
        let name = subcommand.get_name().to_owned();
        *subcommand = arrange(std::mem::take(subcommand), &[path, &[&name]].concat(), shows_all);
    }
    let takes_region = path.first().is_none_or(|name| REGION_COMMANDS.contains(name));
    let command = hide(command, |id| id == "region" && !takes_region);
    let is_client = command.get_arguments().any(|arg| arg.get_id() == "client_cert");
    let (command, more) = match path {
        _ if shows_all => return command,
        [] => return select(command, ROOT_OPTIONS),
        ["groups", "put"] => {
            (select(command, PUT_OPTIONS), "the other options, such as --silence-after, --for and --once")
        }
        // These need the options to find a data directory or a database.
        ["cluster", "backup" | "migrate", ..] => return hide(command, |id| id == "help-all"),
        _ if !is_client => return hide(command, |id| id == "help-all"),
        _ => {
            let is_own =
                |id: &str| matches!((path, id), (["agents", "simulate"], "ca_file") | (["configs", "new"], "set"));
            let is_rare = |id: &str| id == "help-all" || (CONNECTION_OPTIONS.contains(&id) && !is_own(id));
            (hide(command, is_rare), "connection options such as --url, --token and --data-dir")
        }
    };
    let examples = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    command.after_help(format!("{examples}--help-all shows {more}."))
}

fn hide(command: Command, is_hidden: impl Fn(&str) -> bool) -> Command {
    command.mut_args(|arg| if is_hidden(arg.get_id().as_str()) { arg.hide(true) } else { arg })
}

/// Shows only the selected options, and the positional arguments.
fn select(command: Command, selection: &Selection) -> Command {
    command.mut_args(|arg| match selection.iter().enumerate().find(|(_, (_, id, ..))| arg.get_id() == id) {
        Some((order, &(heading, _, value, text))) => {
            let arg = arg.help_heading(heading).display_order(order).help(text).long_help(None);
            value.into_iter().fold(arg, Arg::value_name)
        }
        None if arg.is_positional() => arg,
        None => arg.hide(true),
    })
}
