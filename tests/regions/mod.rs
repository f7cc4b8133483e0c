//! Tests of regions: independent clusters that are connected, so that one can query another and start rollouts there.
//!
//! Each cluster is one real process, held in a variable named after its region (`eu`, `us`, `ap`). Network failures are
//! tested in `chaos/field`.

mod grants;
mod hostile;
mod nightly;
mod rollouts;

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::eventually;

/// Creates an invitation and returns its token.
fn invite(host: &Cluster, invitation: &Value) -> String {
    let (status, created) = host.post(1, "/regions/invitations", invitation);
    assert_eq!(status, 201, "{created}");
    created["token"].as_str().unwrap().to_owned()
}

fn add(cluster: &Cluster, name: &str, token: &str) -> (u16, Value) {
    post(cluster, "/regions", &json!({"name": name, "token": token}))
}

/// Creates an invitation on `host`, and uses it to add `host` to `invited` as the region `name`.
pub(crate) fn connect(host: &Cluster, name: &str, invited: &Cluster, invitation: &Value) {
    let (status, added) = add(invited, name, &invite(host, invitation));
    assert_eq!(status, 201, "{added}");
}

/// Sends a `POST`, and repeats it while the region is unreachable, which can happen briefly on a busy machine.
fn post(cluster: &Cluster, path: &str, body: &Value) -> (u16, Value) {
    eventually(path, TIMEOUT, || Some(cluster.change(1, Method::POST, path, body)).filter(|(status, _)| *status != 502))
}

/// Repeats a `GET` until every region has answered in time.
fn get(cluster: &Cluster, path: &str) -> (u16, Value) {
    eventually(path, TIMEOUT, || {
        let (status, body) = cluster.try_request(1, Method::GET, path, None);
        (status != 502 && body["incomplete"][0].is_null()).then_some((status, body))
    })
}

/// Repeats a command until no region is unreachable, then checks that its output contains `expected`.
fn assert_prints(cluster: &Cluster, command: &str, expected: &str) {
    let args: Vec<_> = command.split(' ').collect();
    let (_, stdout, stderr) = eventually(command, TIMEOUT, || {
        Some(cluster.command(1, &args))
            .filter(|(_, stdout, stderr)| !format!("{stdout}{stderr}").contains("unreachable"))
    });
    assert!(stdout.contains(expected) || stderr.contains(expected), "{command}: {stdout}{stderr}");
}

#[track_caller]
fn assert_refused((_, problem): (u16, Value), code: &str, reason: &str) {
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
    let mut agents: Vec<_> = labels.iter().map(|label| Agent::connected(label, cluster.node(1).opamp_addr)).collect();
    agents.iter_mut().for_each(Agent::hello);
    cluster.until(1, "/summary", "all agents", |summary| (summary["agents"]["healthy"] == labels.len()).then_some(()));
    agents
}
