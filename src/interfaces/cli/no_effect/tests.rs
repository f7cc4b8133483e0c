//! Tests that every command uses, refuses or warns of the options that it accepts.

use clap::{CommandFactory, FromArgMatches};

use super::*;
use crate::args::Cli;
use crate::tests::process_with;
use crate::{CliError, Server, Sources, StderrInfo};

/// Only loads the settings of a node.
struct Loader;

impl Server for Loader {
    fn serve(&self, sources: Sources, _: StderrInfo) -> Result<(), CliError> {
        Ok(ampora_base::config::load(&sources).map(drop)?)
    }

    fn run_node(
        &self,
        _: crate::Config,
        _: crate::oneshot::Sender<(crate::SocketAddr, crate::SocketAddr)>,
    ) -> crate::LocalBoxFuture<'_, Result<(), CliError>> {
        panic!("the command started a node");
    }
}

/// Returns each command that has no subcommands, with its words.
fn leaves(command: &Command, words: &[String]) -> Vec<(Vec<String>, Command)> {
    if !command.has_subcommands() {
        return vec![(words.to_vec(), command.clone())];
    }
    let subcommands = command.get_subcommands().filter(|it| it.get_name() != "help");
    subcommands.flat_map(|it| leaves(it, &[words, &[it.get_name().to_owned()]].concat())).collect()
}

/// Returns the arguments that a command requires.
fn required(words: &[String], command: &Command) -> Vec<String> {
    let word = |arg: &Arg| {
        let value = match arg.get_value_names().and_then(<[_]>::first) {
            Some(name) if name.contains('=') => "a=b".to_owned(),
            Some(name) if name == "NAME@V" => "a@1.0.0".to_owned(),
            _ => arg.get_possible_values().first().map_or("1", |value| value.get_name()).to_owned(),
        };
        arg.get_long().map_or_else(|| value.clone(), |long| format!("--{long}={value}"))
    };
    // The parser does not tell what these need, because they have a choice.
    let chosen = match words.join(" ").as_str() {
        "agents restart" | "agents push" | "agents message" | "configs check" | "rollouts pause" => "1",
        "secrets put" | "agents forget" => "1",
        "cluster recover" => "--dry-run",
        "admin enrollment rules put" => "--authorities=a --pattern=a",
        _ => "",
    };
    let arguments = command.get_arguments().filter(|arg| arg.is_required_set()).map(word);
    arguments.chain(chosen.split_whitespace().map(str::to_owned)).collect()
}

fn warned(line: &str) -> Vec<String> {
    let mut root = Cli::command();
    let matches = root.try_get_matches_from_mut(line.split_whitespace()).unwrap_or_else(|it| panic!("{line}: {it}"));
    find(&root, &matches).into_iter().map(|(option, _)| option).collect()
}

/// A command that looks at one of these values must fail, so one that goes on has ignored it.
#[test]
fn no_command_ignores_an_option_that_all_commands_accept() {
    let mut root = Cli::command();
    root.build();
    let leaves = leaves(&root, &[]);
    assert!(leaves.len() > 100);
    let options = ["--url=bad!", "--context=bad!", "--token=bad!ä", "--config=/bad!", "--set=bad!", "--data-dir=/bad!"];
    for ((words, command), option) in leaves.iter().flat_map(|leaf| options.map(|option| (leaf, option))) {
        let line = format!("ampora {option} {} {}", words.join(" "), required(words, command).join(" "));
        let (name, _) = option.split_once('=').unwrap();
        let matches =
            root.try_get_matches_from_mut(line.split_whitespace()).unwrap_or_else(|it| panic!("{line}: {it}"));
        // These take any name for a new directory or context, or need a context first.
        let is_exempt = match words.join(" ").as_str() {
            "serve" | "cluster backup restore" | "cluster recover" => name == "--data-dir",
            "login" => name == "--token",
            _ => false,
        };
        if is_exempt || find(&root, &matches).iter().any(|(warned, _)| warned == name) {
            continue;
        }
        let result = crate::run(Cli::from_arg_matches(&matches).unwrap(), &process_with(&[]), &Loader);
        let error = result.expect_err(&line);
        let is_refused = matches!(error, CliError::Usage(text) if text.contains(&format!("`ampora {}`", words[0])));
        assert!(is_refused || [name, "bad!"].iter().any(|it| error.to_string().contains(it)), "{line}: {error}");
    }
}

#[test]
fn every_rule_names_a_command_and_its_options() {
    let mut root = Cli::command();
    root.build();
    for (words, ids, when, _) in RULES {
        let command = words.split(' ').fold(&root, |command, word| command.find_subcommand(word).expect(words));
        let others = match when {
            Always => &[],
            With(ids) | Without(ids) => *ids,
            WithValue { id, .. } | WithoutValue { id, .. } => std::slice::from_ref(id),
        };
        for id in ids.iter().chain(others) {
            assert!(command.get_arguments().chain(root.get_arguments()).any(|arg| arg.get_id() == id), "{words}: {id}");
        }
    }
}

#[test]
fn an_option_is_named_only_where_it_has_no_effect() {
    for (line, expected) in [
        ("cluster backup restore a --url=b --data-dir=c", "--url"),
        ("cluster backup save a --token=b -o json", ""),
        ("cluster backup save - --offline --token=b -o json", "--token, --output"),
        ("enroll --unit-dir=a", "--unit-dir"),
        ("enroll --unit-dir=a --install", ""),
        ("admin enrollment list", ""),
        ("agents simulate --in-flight=2", "--in-flight"),
        ("agents simulate --in-flight=2 --profile=flat-out", ""),
        ("groups put a --var=a=1 --var=b=1 --var=a=2 --var=b=1", "--var a"),
        ("groups put a --expect-drop=logs=1,logs=2 --set=a=1 --set=a=2", "--expect-drop logs"),
        ("admin enrollment rules put a --issuer=b --audience=c --identity=d --claim=e=1 --claim=e=2", "--claim e"),
        ("agents label a b=1 b- c=1", "the argument b"),
    ] {
        assert_eq!(warned(&format!("ampora {line}")).join(", "), expected, "{line}");
    }
}
