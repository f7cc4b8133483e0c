//! Tests of `deploy/` with the real Helm and Prometheus. They need root, and run in `make test-deploy`.
#![expect(clippy::print_stderr, reason = "a failed test prints its logs")]

mod chart;
mod monitoring;
mod pods;
mod statefulset;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::Running;

/// Time limit for a condition.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the absolute path of a file of this repository.
fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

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
fn wait_for(what: &str, mut is_met: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_met() {
        assert!(began.elapsed() < TIMEOUT, "not reached: {what}");
        std::thread::park_timeout(Duration::from_millis(500));
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
