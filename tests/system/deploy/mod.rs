//! Tests of `deploy/` with the real Helm and Prometheus. They need root, and run in `make test-deploy`.
#![expect(clippy::print_stderr, reason = "a failed test prints its logs")]

mod chart;
mod monitoring;
mod pods;
mod statefulset;

use std::process::Command;
use std::time::Duration;

use ampora_test_kit::{TIMEOUT, within};
use serde_json::Value;

/// Runs a command. Returns its standard output on success, and both output streams as the error otherwise.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(printed);
    }
    Err(printed + &String::from_utf8_lossy(&output.stderr))
}

/// Waits for a condition that is expensive to check.
fn wait_for(what: &str, is_met: impl FnMut() -> bool) {
    within(3 * TIMEOUT).every(Duration::from_millis(500)).until(what, is_met);
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
