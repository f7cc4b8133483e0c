//! Finds the options that the parser accepts, but that have no effect on their command line.
//!
//! Such options only cause a warning. For a new option, declare conflicts in clap instead of adding a rule here. There
//! are no rules for options that only permit something, such as `--yes`, nor for options that a dry run ignores.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use self::When::{Always, With, WithValue, Without, WithoutValue};
use crate::client::warn_of_no_effect;

/// A condition on the other options, which are named by their ids.
enum When {
    Always,
    /// One of these options is given.
    With(&'static [&'static str]),
    /// None of these options is given.
    Without(&'static [&'static str]),
    /// The option has this value.
    WithValue {
        id: &'static str,
        text: &'static str,
    },
    /// No value of the option begins with this text.
    WithoutValue {
        id: &'static str,
        start: &'static str,
    },
}

/// The path of a command (which also covers its subcommands), the ids of options, the condition under which they have
/// no effect, and the reason.
type Rule = (&'static str, &'static [&'static str], When, &'static str);

/// The options for calling a node.
const CALLING: &[&str] = &["context", "url", "token", "ca_file", "client_cert", "region"];

/// The options for reading a node's settings.
const SETTINGS: &[&str] = &["config", "data_dir", "set"];

const NO_CALL: &str = "the command calls no node";
const NO_SETTINGS: &str = "the command reads no settings of a node";
const ONE_FORMAT: &str = "the command has only one format";

const RULES: &[Rule] = &[
    ("admin audit export", &["output"], WithoutValue { id: "output", start: "json" }, ONE_FORMAT),
    ("admin packages keygen", CALLING, Always, NO_CALL),
    ("admin packages keygen", SETTINGS, Always, NO_SETTINGS),
    ("admin packages keygen", &["output"], Always, ONE_FORMAT),
    ("agents logs", &["output"], With(&["stop"]), "--stop prints no result"),
    ("agents simulate", SETTINGS, Always, NO_SETTINGS),
    (
        "agents simulate",
        &["in_flight"],
        WithoutValue { id: "profile", start: "flat-out" },
        "it needs --profile flat-out",
    ),
    (
        "agents simulate",
        &["effective_bytes"],
        WithValue { id: "profile", text: "supervisor" },
        "a supervisor has its own size",
    ),
    ("agents simulate", &["ca_file"], WithoutValue { id: "urls", start: "wss:" }, "no address has TLS"),
    ("cluster backup inspect", CALLING, Always, NO_CALL),
    ("cluster backup inspect", SETTINGS, Always, NO_SETTINGS),
    ("cluster backup restore", CALLING, Always, NO_CALL),
    ("cluster backup save", &["token", "ca_file", "client_cert", "region"], With(&["offline"]), NO_CALL),
    ("cluster backup save", &["output"], WithValue { id: "file", text: "-" }, "the backup goes to standard output"),
    ("cluster migrate", &["data_dir"], Always, "the command changes only Postgres"),
    ("cluster recover", &["token", "ca_file", "client_cert"], Always, NO_CALL),
    ("completions", CALLING, Always, NO_CALL),
    ("completions", SETTINGS, Always, NO_SETTINGS),
    ("completions", &["output"], Always, ONE_FORMAT),
    ("configs check", CALLING, Without(&["group", "all_groups"]), NO_CALL),
    ("configs check", SETTINGS, Without(&["group", "all_groups"]), NO_SETTINGS),
    ("configs test", CALLING, Always, NO_CALL),
    ("configs test", SETTINGS, Always, NO_SETTINGS),
    ("context", CALLING, Always, "the command works on the saved contexts"),
    ("context", SETTINGS, Always, NO_SETTINGS),
    ("enroll", &["unit_dir"], Without(&["install"]), "only --install writes units"),
    ("login", SETTINGS, Always, NO_SETTINGS),
    ("login", &["region"], Always, "each cluster has its own sessions"),
    ("login", &["output"], Always, ONE_FORMAT),
    ("login", &["url"], With(&["address"]), "URL names the cluster"),
    ("login", &["token"], With(&["token_file"]), "--token-file has the token"),
    ("login", &["paste"], With(&["token"]), "--token has the token"),
    ("logout", SETTINGS, Always, NO_SETTINGS),
    ("logout", &["region"], Always, "each cluster has its own sessions"),
    ("logout", &["output"], Always, ONE_FORMAT),
    ("man", CALLING, Always, NO_CALL),
    ("man", SETTINGS, Always, NO_SETTINGS),
    ("man", &["output"], Always, ONE_FORMAT),
];

/// Prints a warning for each option without effect.
pub(crate) fn warn(root: &Command, matches: &ArgMatches) {
    for (option, reason) in find(root, matches) {
        warn_of_no_effect(&option, reason);
    }
}

/// Returns each option without effect, with the reason.
fn find(root: &Command, matches: &ArgMatches) -> Vec<(String, &'static str)> {
    let mut given = Vec::new();
    let mut path = String::new();
    let mut level = Some((root, matches));
    while let Some((command, matches)) = level {
        let is_given = |arg: &&Arg| {
            let id = arg.get_id().as_str();
            matches.ids().any(|matched| matched == id) && matches.value_source(id) == Some(ValueSource::CommandLine)
        };
        for arg in command.get_arguments().filter(is_given) {
            let values = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
            given.push(Given { arg, values: values.map(|value| value.to_string_lossy().into_owned()).collect() });
        }
        path.extend(matches.subcommand_name().map(|name| format!("{name} ")));
        level = matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
    }
    let mut found = Vec::new();
    for option in &given {
        let rules = RULES.iter().filter(|(command, ids, when, _)| {
            path.starts_with(&format!("{command} ")) && option.is_any(ids) && when.holds(&given)
        });
        let repeated =
            option.repeated_keys().map(|key| (format!("{} {key}", option.name()), "a later one replaces it"));
        for finding in rules.map(|(.., reason)| (option.name(), *reason)).chain(repeated) {
            // The parser copies an option to each command that inherits it.
            if !found.contains(&finding) {
                found.push(finding);
            }
        }
    }
    found
}

/// An option on the command line.
struct Given<'a> {
    arg: &'a Arg,
    values: Vec<String>,
}

impl Given<'_> {
    fn is_any(&self, ids: &[&str]) -> bool {
        ids.contains(&self.arg.get_id().as_str())
    }

    fn name(&self) -> String {
        self.arg.get_long().map_or_else(|| "the argument".to_owned(), |long| format!("--{long}"))
    }

    /// Returns the keys of `KEY=VALUE` that a later value overrides. `--set` is exempt, because repeating it is the
    /// intended way to override a key.
    fn repeated_keys(&self) -> impl Iterator<Item = &str> {
        let has_keys = self.arg.get_value_names().into_iter().flatten().any(|name| name.contains('='));
        let values = if has_keys && !self.is_any(&["set"]) { &self.values[..] } else { &[] };
        values.iter().enumerate().filter_map(move |(index, value)| {
            let last = values[index..].iter().rfind(|later| key_of(later) == key_of(value))?;
            (last != value).then(|| key_of(value))
        })
    }
}

/// Returns the key of `KEY=VALUE`, or of `KEY-`, which removes a label.
fn key_of(text: &str) -> &str {
    text.split_once('=').map_or_else(|| text.strip_suffix('-').unwrap_or(text), |(key, _)| key)
}

impl When {
    fn holds(&self, given: &[Given<'_>]) -> bool {
        let values = |id| given.iter().filter(move |option| option.is_any(&[id])).flat_map(|option| &option.values);
        match *self {
            Always => true,
            With(ids) => given.iter().any(|option| option.is_any(ids)),
            Without(ids) => !given.iter().any(|option| option.is_any(ids)),
            WithValue { id, text } => values(id).any(|value| value == text),
            WithoutValue { id, start } => !values(id).any(|value| value.starts_with(start)),
        }
    }
}

#[cfg(test)]
mod tests;
