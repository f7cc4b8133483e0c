//! The spellings of version 0.3.0, which keep working and name their replacement.
//!
//! Most old commands are rewritten before they are parsed. Those that ask or print something else than their
//! replacement are hidden commands of the parser, and old options are hidden options or aliases.

use std::ffi::OsString;

/// The old commands that are rewritten. The first match counts.
const MOVED: &[(&str, &str)] = &[
    ("agents watch", "agents list --watch"),
    ("audit", "admin audit"),
    ("authority", "admin authority"),
    ("backup", "cluster backup"),
    ("change-requests list", "rollouts list --requests"),
    ("change-requests show", "rollouts review"),
    ("change-requests wait", "rollouts review --watch"),
    ("change-requests", "rollouts"),
    ("check capacity", "cluster capacity"),
    ("check collector", "configs check"),
    ("check config", "serve --check"),
    ("dispatch cancel", "agents cancel"),
    ("dispatch show", "timeline"),
    ("enrollment", "admin enrollment"),
    ("groups lift", "rollouts retry"),
    ("migrate", "cluster migrate"),
    ("notifications", "admin notifications"),
    ("people", "admin people"),
    ("regions", "cluster regions"),
    ("role-bindings", "admin role-bindings"),
    ("rollouts start", "groups put --once"),
    ("simulate agents", "agents simulate"),
    ("teams", "admin teams"),
    ("tokens", "admin tokens"),
];

/// The old commands that the parser knows.
const HIDDEN: &[(&str, &str)] = &[
    ("agents history", "timeline --agent AGENT"),
    ("dispatch list", "timeline --kind agent"),
    ("groups preview", "groups put --dry-run"),
    ("groups revert", "rollouts rollback"),
    ("rollouts cancel", "rollouts rollback"),
];

/// The old options. No command uses these names for anything else.
const OPTIONS: &[(&str, &str)] = &[
    ("--emergency", "--skip-approval"),
    ("--no-address", "--unset address"),
    ("--no-admit", "--unset admit"),
    ("--no-config", "--unset config"),
    ("--no-plan", "--unset plan"),
    ("--now", "--skip-plan"),
    ("--pace", "--plan"),
    ("--stages", "--plan"),
    ("--telemetry", "--observe flow` or `--unset observe.flow"),
    ("--unset-part", "--unset part.NAME"),
    ("--unset-var", "--unset var.NAME"),
];

/// Rewrites an old command in `words`, which begin with the program's name. Returns one line for each old spelling.
pub(crate) fn translate(words: &mut Vec<OsString>) -> Vec<String> {
    let places = command_places(words);
    let is_given = |(old, _): &&(&str, &str)| {
        old.split(' ').enumerate().all(|(index, word)| places.get(index).is_some_and(|&place| words[place] == word))
    };
    let (moved, hidden) = (MOVED.iter().find(is_given), HIDDEN.iter().find(is_given));
    let commands = moved.or(hidden).map(|(old, new)| format!("note: `ampora {old}` is now `ampora {new}`"));
    let given = || words.iter().take_while(|word| *word != "--").filter_map(|word| word.to_str()?.split('=').next());
    let options = OPTIONS.iter().filter(|(old, _)| given().any(|name| name == *old));
    let notes = commands.into_iter().chain(options.map(|(old, new)| format!("note: `{old}` is now `{new}`"))).collect();
    if let Some((old, new)) = moved {
        // The options between two old words stay behind the first new word, because only that accepts all of them.
        let (first, rest) = new.split_once(' ').unwrap_or((new, ""));
        let rest = rest.split_whitespace().map(OsString::from);
        words[places[0]] = first.into();
        let replaced = if old.contains(' ') { places[1]..places[1] + 1 } else { places[0] + 1..places[0] + 1 };
        words.splice(replaced, rest);
    }
    notes
}

/// Returns the indices of the first two words of the command. Each option that may precede them has a value.
fn command_places(words: &[OsString]) -> Vec<usize> {
    let (mut places, mut index) = (Vec::new(), 1);
    while let Some(word) = words.get(index).filter(|_| places.len() < 2) {
        let word = word.to_string_lossy();
        if word == "-o" || (word.starts_with("--") && !word.contains('=')) {
            index += 1;
        } else if !word.starts_with('-') && (word != "help" || !places.is_empty()) {
            places.push(index);
        }
        index += 1;
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> (String, Vec<String>) {
        let mut words: Vec<_> = ["ampora"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
        let notes = translate(&mut words);
        (words[1..].join(" ".as_ref()).into_string().unwrap(), notes)
    }

    #[test]
    fn only_the_words_of_the_command_are_rewritten() {
        for (old, new, notes) in [
            ("--context tokens -o json teams list", "--context tokens -o json admin teams list", 1),
            ("-ojson --url=a groups --config f lift lift", "-ojson --url=a rollouts --config f retry lift", 1),
            ("dispatch -o name show 7", "timeline -o name 7", 1),
            ("change-requests approve 7", "rollouts approve 7", 1),
            ("rollouts start a --stages=100 --now b", "groups put --once a --stages=100 --now b", 3),
            ("help backup", "help cluster backup", 1),
            ("groups revert a", "groups revert a", 1),
            ("groups show tokens", "groups show tokens", 0),
            ("configs put a --comment=--now -- --pace", "configs put a --comment=--now -- --pace", 0),
        ] {
            let (words, found) = translated(old);
            assert_eq!((words.as_str(), found.len()), (new, notes), "{found:?}");
        }
        assert_eq!(translated("groups lift a").1, ["note: `ampora groups lift` is now `ampora rollouts retry`"]);
    }

    #[test]
    fn every_replacement_exists_and_every_hidden_spelling_has_one() {
        fn check(command: &clap::Command, path: &str) {
            let is_listed = |table: &[(&str, &str)], name: &str| table.iter().any(|(old, _)| old.starts_with(name));
            assert!(!command.is_hide_set() || is_listed(HIDDEN, path.trim()), "{path}");
            for arg in command.get_arguments() {
                let old = arg
                    .get_long()
                    .filter(|_| arg.is_hide_set())
                    .into_iter()
                    .chain(arg.get_aliases().unwrap_or_default());
                old.for_each(|name| assert!(is_listed(OPTIONS, &format!("--{name}")), "{path} --{name}"));
            }
            command.get_subcommands().for_each(|it| check(it, &format!("{path} {}", it.get_name())));
        }
        let root = <crate::args::Cli as clap::CommandFactory>::command();
        check(&root, "");
        for (_, new) in MOVED.iter().chain(HIDDEN) {
            let (path, option) = new.split_once(" --").unwrap_or((new, ""));
            let command = path.split(' ').fold(&root, |command, word| command.find_subcommand(word).expect(new));
            let option = option.split_whitespace().next();
            assert!(option.is_none() || command.get_arguments().any(|arg| arg.get_long() == option), "{new}");
        }
    }
}
