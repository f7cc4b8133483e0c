//! Tests of regions: independent clusters that are connected, so that one can query another and start rollouts there.
//!
//! Each cluster is one real process, held in a variable named after its region (`eu`, `us`, `ap`). Network failures are
//! tested in `chaos/field`.

mod grants;
mod hostile;
mod nightly;
mod rollouts;

use ampora_test_kit::{Agent, Cluster, Response, TIMEOUT, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use crate::AMPORA;

/// Creates an invitation and returns its token.
fn invite(host: &Cluster, invitation: &Value) -> String {
    let created = host[1].post("/regions/invitations", invitation).expect_status(201);
    created["token"].as_str().unwrap().to_owned()
}

fn add(cluster: &Cluster, name: &str, token: &str) -> Response {
    post(cluster, "/regions", &json!({"name": name, "token": token}))
}

/// Creates an invitation on `host`, and uses it to add `host` to `invited` as the region `name`.
pub(crate) fn connect(host: &Cluster, name: &str, invited: &Cluster, invitation: &Value) {
    add(invited, name, &invite(host, invitation)).expect_status(201);
}

/// Sends a `POST`, and repeats it while the region is unreachable, which can happen briefly on a busy machine.
fn post(cluster: &Cluster, path: &str, body: &Value) -> Response {
    eventually(path, || Some(cluster[1].change(Method::POST, path, body)).filter(|response| response.status != 502))
}

/// Repeats a `GET` until every region has answered in time.
fn get(cluster: &Cluster, path: &str) -> Response {
    eventually(path, || {
        Some(cluster[1].try_get(path)).filter(|response| response.status != 502 && response["incomplete"][0].is_null())
    })
}

/// Repeats a command until no region is unreachable, then checks that its output contains `expected`.
fn assert_prints(cluster: &Cluster, command: &str, expected: &str) {
    let args: Vec<_> = command.split(' ').collect();
    let printed = eventually(command, || {
        Some(cluster[1].try_run(&args).printed()).filter(|printed| !printed.contains("unreachable"))
    });
    assert!(printed.contains(expected), "{command}: {printed}");
}

#[track_caller]
fn assert_refused(problem: Response, code: &str, reason: &str) {
    assert_eq!(problem["code"], code, "{problem}");
    assert!(problem["detail"].as_str().unwrap().contains(reason), "{problem}");
}

/// Returns a field of every item of a list.
fn column(list: &Value, pointer: &str) -> Vec<String> {
    let items = list["items"].as_array().unwrap_or_else(|| panic!("{list}")).iter();
    items.map(|item| item.pointer(pointer).unwrap().as_str().unwrap().to_owned()).collect()
}

/// Connects one agent for each value of the label `conf`, and waits until all are listed.
fn agents(cluster: &Cluster, labels: &[&str]) -> Vec<Agent> {
    let agents: Vec<_> = labels.iter().map(|label| Agent::connected(label, cluster[1].opamp_addr)).collect();
    cluster[1].until("/summary", "all agents", |summary| summary["agents"]["healthy"] == labels.len());
    agents
}
