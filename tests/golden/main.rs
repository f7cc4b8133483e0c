//! Golden tests of the storage format. Every later release must be able to decode what an earlier release wrote, and
//! must encode the same values to the same bytes.
//!
//! The `.txt` files in this directory have one line for each sample value, with its name and its bytes in hex. A new
//! kind of stored value needs a sample in these tests. `AMPORA_REWRITE=1 cargo test --test golden`
//! adds the missing lines. It changes none, because a released line must stay. Each file belongs to one test.
//!
//! Only a release that breaks all formats deletes the files first, so that the same command writes them anew.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod approval;
mod backup;
mod bodies;
mod consensus;
mod credentials;
mod flow;
mod history;
mod history_gaps;
mod holds;
mod incidents;
mod last_backup;
mod log;
mod notifications;
mod packages;
mod people;
mod policies;
mod proposals;
mod regions;
mod rows;
mod samples;
mod secrets;
mod silence;
mod teams;
mod telemetry;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::PathBuf;

use ampora_storage::codec::{EnvelopeKind, decode, encode, encode_message};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

fn path(file: &str) -> PathBuf {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    dir.join("tests/golden").join(file)
}

/// Returns the hex-encoded bytes of each sample in a golden file, by the name of the sample.
fn golden_samples(file: &str) -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(path(file)).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.map(|(name, hex)| (name.to_owned(), hex.to_owned())).collect()
}

/// Returns the bytes that a golden file records for the sample `name`. If it has none and `AMPORA_REWRITE` is set, it
/// gets `bytes`.
fn recorded(file: &str, name: &str, bytes: &[u8]) -> Vec<u8> {
    let mut samples = golden_samples(file);
    if !samples.contains_key(name) {
        assert!(std::env::var_os("AMPORA_REWRITE").is_some(), "{file} has no line {name}");
        samples.insert(name.to_owned(), hex::encode(bytes));
        let text: String = samples.iter().map(|(name, hex)| format!("{name} {hex}\n")).collect();
        std::fs::write(path(file), text).unwrap();
    }
    hex::decode(&samples[name]).unwrap()
}

/// Checks that `bytes` equal the bytes that the golden file records for the sample `name`.
fn check_bytes(file: &str, name: &str, bytes: &[u8]) {
    assert_eq!(hex::encode(bytes), hex::encode(recorded(file, name, bytes)), "{name} is not encoded as {file} records");
}

/// Checks that `value` encodes to the bytes that the golden file records for `name`, and that those bytes decode to
/// `value`.
fn check_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    file: &str,
    name: &str,
    kind: EnvelopeKind,
    value: &T,
) {
    check_bytes(file, name, &encode(kind, value).unwrap());
    let golden = hex::decode(&golden_samples(file)[name]).unwrap();
    let decoded: T = decode(kind, &golden).unwrap();
    assert_eq!(decoded, *value, "{name} of {file} is decoded to another value");
}

/// Checks the bytes of messages between nodes, which are given as JSON by name. Returns the names of their lines.
fn check_messages<T: Serialize + DeserializeOwned>(
    file: &str,
    prefix: &str,
    kind: EnvelopeKind,
    samples: &Value,
) -> Vec<String> {
    let check_sample = |(name, sample): (&String, &Value)| {
        let name = format!("{prefix}.{name}");
        let message = T::deserialize(sample).expect(&name);
        check_bytes(file, &name, &encode_message(kind, &message).unwrap());
        name
    };
    samples.as_object().unwrap().iter().map(check_sample).collect()
}

/// Checks that every kind has a sample, and that every line belongs to a sample.
fn check_coverage(file: &str, kinds: &[&str], samples: &[String]) {
    for kind in kinds {
        assert!(samples.iter().any(|name| name.split('.').next() == Some(kind)), "{kind} has no sample in {file}");
    }
    for name in golden_samples(file).keys() {
        assert!(samples.contains(name), "{file} has a line {name}, but no sample has that name");
    }
}
