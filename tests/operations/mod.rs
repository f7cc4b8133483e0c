//! Tests of long-term operation: capacity, scheduled backups, recovery, and the runbooks.

mod backups;
mod capacity;
mod recovery;
mod runbook;
mod situations;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::{Node, Running, ampora, eventually};

/// Time limit for a condition.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a command. Returns its exit code and all its output.
fn output(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Runs `ampora` with the data directory in `home`.
fn run_local(home: &Path, line: &str) -> (Option<i32>, String) {
    output(ampora(home).args(line.split(' ')).args(["--data-dir", "data"]))
}

/// Waits until the output of `ampora status` does, or does not, contain a text.
fn wait_for_status(home: &Path, text: &str, is_wanted: bool) {
    eventually(text, TIMEOUT, || {
        let (code, printed) = run_local(home, "status");
        (code == Some(0) && printed.contains(text) == is_wanted).then_some(())
    });
}

/// Waits until the response to a `GET` meets a condition.
#[track_caller]
fn wait_for(cluster: &Cluster, slot: u64, path: &str, is_met: impl Fn(&Value) -> bool) {
    let what = format!("{path} in {}", std::panic::Location::caller());
    cluster.until_within(TIMEOUT, slot, path, &what, |body| is_met(body).then_some(()));
}

/// Connects simulated agents to a node.
fn simulate_agents(node: &Node, options: &str) -> Running {
    let url = format!("--opamp-url=ws://{}/v1/opamp", node.opamp_addr);
    let mut command = node.ampora();
    command.args(["simulate", "agents", &url]).args(options.split(' '));
    Running(command.stdout(Stdio::null()).spawn().unwrap())
}
