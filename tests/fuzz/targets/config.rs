//! Fuzz target: loads arbitrary configurations.
//!
//! The input has three parts separated by lines with `%`: a file, environment variables as `NAME=value` lines, and
//! the arguments of `--set`. The result must be a list of problems with their locations, or a configuration that
//! stays the same when it is printed and loaded again.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use crate::config::{Config, ConfigProblem, Loaded, REDACTED, SettingSource, Sources, format_yaml, load, locate_admin};

/// The configuration file of this process.
static FILE: LazyLock<PathBuf> = LazyLock::new(|| {
    let name = format!("ampora-fuzz-config-{}.yaml", std::process::id());
    // the file is written three times for each input, so use a directory in memory if there is one
    let memory = PathBuf::from("/dev/shm");
    let directory = if memory.is_dir() { memory } else { std::env::temp_dir() };
    directory.join(name)
});

/// Panics if a guarantee is violated.
pub(crate) fn check(bytes: &[u8]) {
    let (file, rest) = split(bytes);
    let (variables, flags) = split(rest);
    let (variables, flags) = (String::from_utf8_lossy(variables), String::from_utf8_lossy(flags));
    let pairs = variables.lines().filter_map(|line| line.split_once('='));
    let environment: BTreeMap<String, String> = pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .filter(|(name, _)| name != "AMPORA_CONFIG")
        .collect();
    let sources = Sources {
        file: Some(FILE.clone()),
        environment,
        set: flags.lines().map(str::to_owned).collect(),
        host_name: Some("host".to_owned()),
        ..Sources::default()
    };
    fs::write(&*FILE, file).expect("the configuration file should be writable");
    match load(&sources) {
        Ok(loaded) => check_round_trip(&loaded),
        Err(error) => {
            assert!(!error.problems.is_empty());
            assert!(!error.to_string().is_empty());
            // count the lines only once, because one file may have very many problems
            let lines = String::from_utf8_lossy(file).split(['\n', '\r']).count() as u64;
            for problem in &error.problems {
                check_location(problem, lines);
            }
        }
    }
}

fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    let mut windows = bytes.windows(3);
    match windows.position(|window| window == b"\n%\n") {
        Some(at) => (&bytes[..=at], &bytes[at + 3..]),
        None => (bytes, &[]),
    }
}

/// Checks the location of a problem: a line of the file, a variable, a flag, or the name of the file if it concerns
/// the whole file.
fn check_location(problem: &ConfigProblem, lines: u64) {
    assert!(!problem.text.is_empty());
    match &problem.origin {
        Some(SettingSource::File { path, line, column }) => {
            assert_eq!(path, &*FILE);
            assert!((1..=lines + 1).contains(line) && *column >= 1, "{problem}");
        }
        Some(SettingSource::Variable(_) | SettingSource::Flag(_)) => {}
        None => assert!(problem.text.contains(&*FILE.to_string_lossy()), "the problem has no location: {problem}"),
    }
}

/// Checks that a configuration stays the same when it is printed and loaded again. The comparison starts after one
/// round trip, because printing makes relative paths absolute.
fn check_round_trip(loaded: &Loaded) {
    locate_admin(&loaded.config, None);
    let Some(first) = load_printed(&format_yaml(&loaded.config)) else {
        return;
    };
    let printed = format_yaml(&first);
    let second = load_printed(&printed).expect("a printed configuration can be loaded");
    assert_eq!(second, first);
    assert_eq!(format_yaml(&second), printed);
}

/// Loads a printed configuration. Returns `None` if that fails because a secret was redacted.
fn load_printed(printed: &str) -> Option<Config> {
    fs::write(&*FILE, printed).expect("the configuration file should be writable");
    let again = load(&Sources { file: Some(FILE.clone()), ..Sources::default() });
    match again {
        Ok(again) => Some(again.config),
        Err(error) => {
            assert!(printed.contains(REDACTED), "{error}\n{printed}");
            None
        }
    }
}
