//! Golden tests of stored bytes: everything that a released program ever wrote must be decoded by every later program
//! and encoded to the same bytes.
//!
//! The files beside this one hold one line for each sample, with its name and its bytes in hex. Lines are never
//! changed or removed. A new kind needs a sample in these tests and a line in a file. To add missing lines, run this
//! test once with `AMPORA_WRITE_GOLDEN=1`. It never changes existing lines.

mod backup;
mod history;
mod last_backup;
mod log;
mod proposals;
mod regions;
mod rows;
mod silence;
mod stages;
mod variables;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Write;
use std::path::PathBuf;

use ampora_storage::codec::{EnvelopeKind, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn path(file: &str) -> PathBuf {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    dir.join("tests/golden").join(file)
}

fn lines(file: &str) -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(path(file)).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines
        .map(|(name, hex)| (name.to_owned(), hex.to_owned()))
        .collect()
}

/// Compares bytes with the line of a sample.
fn check_bytes(file: &str, name: &str, bytes: &[u8]) {
    let hex = hex::encode(bytes);
    match lines(file).get(name) {
        Some(golden) => assert_eq!(
            *golden, hex,
            "{name} of {file} is encoded differently than before"
        ),
        None if std::env::var_os("AMPORA_WRITE_GOLDEN").is_some() => {
            let mut out = std::fs::OpenOptions::new()
                .create(true)
                .append(true)
                .open(path(file))
                .expect("opens");
            writeln!(out, "{name} {hex}").expect("written");
        }
        None => panic!("{file} has no line {name}: see the documentation of this test"),
    }
}

/// Checks that a value is encoded to the bytes of its line and decoded from them.
fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    file: &str,
    name: &str,
    kind: EnvelopeKind,
    value: &T,
) {
    check_bytes(file, name, &encode(kind, value).expect("within the limits"));
    let golden = hex::decode(&lines(file)[name]).expect("hex");
    let decoded: T = decode(kind, &golden).expect("old bytes can be decoded");
    assert_eq!(
        decoded, *value,
        "{name} of {file} is decoded to another value"
    );
}

/// Checks that every kind has a sample, and that every line belongs to a sample.
fn check_names(file: &str, kinds: &[&str], samples: &[String]) {
    for kind in kinds {
        assert!(
            samples
                .iter()
                .any(|name| name.split('.').next() == Some(kind)),
            "{kind} has no sample in {file}"
        );
    }
    for name in lines(file).keys() {
        assert!(
            samples.contains(name),
            "the sample of line {name} of {file} was removed"
        );
    }
}
