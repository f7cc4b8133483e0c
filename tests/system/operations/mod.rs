//! Tests of long-term operation: capacity, scheduled backups, panics, recovery, and the runbooks.

mod backups;
mod capacity;
mod panics;
mod recovery;
mod runbook;
mod situations;

use std::fmt::Debug;
use std::path::Path;
use std::process::Command;

use ampora_api_types::endpoint::Call;
use ampora_test_kit::{Node, Output, TIMEOUT, within};
use serde::de::DeserializeOwned;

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

/// Waits until the response to a read meets a condition.
#[track_caller]
fn wait_for<R: DeserializeOwned + Debug + Send, Q>(node: &Node, call: &Call<R, Q>, is_met: impl Fn(&R) -> bool) {
    node.within(2 * TIMEOUT).call_until(call, &call.request.target(), is_met);
}
