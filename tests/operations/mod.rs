//! Tests of long-term operation: capacity, scheduled backups, recovery, and the runbooks.

mod backups;
mod capacity;
mod recovery;
mod runbook;
mod situations;

use std::path::Path;
use std::process::Command;

use ampora_test_kit::{Cluster, Output, TIMEOUT, within};
use serde_json::Value;

use crate::AMPORA;

/// Runs a command. Returns its exit code and all its output.
fn output(command: &mut Command) -> (Option<i32>, String) {
    let output = Output::of(command);
    (output.code, output.printed())
}

/// Runs `ampora` with the data directory in `home`.
fn run_local(home: &Path, line: &str) -> (Option<i32>, String) {
    output(AMPORA.command(home).args(line.split(' ')).args(["--data-dir", "data"]))
}

/// Waits until the output of `ampora status` does, or does not, contain a text.
fn wait_for_status(home: &Path, text: &str, is_wanted: bool) {
    within(2 * TIMEOUT).until(text, || {
        let (code, printed) = run_local(home, "status");
        code == Some(0) && printed.contains(text) == is_wanted
    });
}

/// Waits until the response to a `GET` meets a condition.
#[track_caller]
fn wait_for(cluster: &Cluster, slot: u64, path: &str, is_met: impl Fn(&Value) -> bool) {
    let what = format!("{path} in {}", std::panic::Location::caller());
    cluster[slot].until_within(2 * TIMEOUT, path, &what, |body| is_met(body));
}
