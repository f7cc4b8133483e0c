//! Tests an official supervisor against a cluster whose nodes are killed.
//!
//! The supervisor connects through a proxy. When its node is killed, it must reconnect to another node, which must
//! continue to manage it.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::clients::{Supervisor, Transport};
use super::testbed::pipeline;
use super::wait::POLL_TIMEOUT;
use crate::support::cluster::Cluster;
use crate::support::front;

const SETTINGS: [&str; 2] = ["opamp.auth=open", "opamp.trusted_proxies=127.0.0.1"];

/// A label that the supervisor reports.
const SELECTOR: &str = "env=interop";

/// Time limit for the first write after the leader was killed, on a busy machine.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

fn owner(view: &Value) -> u64 {
    view["owner_node"].as_u64().unwrap()
}

/// Waits until a node other than `excluded` serves the agent and the agent runs the desired configuration. An
/// `excluded` of 0 allows any node.
fn wait_until_managed(cluster: &Cluster, slot: u64, uid: &str, excluded: u64, hash: &str) -> Value {
    let mut found = Value::Null;
    let path = format!("/agents/{uid}");
    cluster.until_within(POLL_TIMEOUT, slot, &path, "the agent runs the desired configuration", |view| {
        let config = &view["config"];
        let runs_config = config["reported_hash"] == hash && config["status"] == "applied";
        let is_served = view["state"] == "connected" && view["owner_node"] != excluded;
        found = view.clone();
        (runs_config && is_served && view["health"]["healthy"] == true).then_some(())
    });
    assert_eq!(found["config"]["drifted"], false, "{found:#}");
    found
}

/// Waits until exactly one agent is listed, and returns its instance UID.
fn wait_for_only_agent(cluster: &Cluster) -> String {
    let mut uid = String::new();
    cluster.until(1, "/agents", "one agent is connected", |view| {
        let agents = view["items"].as_array()?;
        let agent = agents.first().filter(|agent| agent["agent_type"] != "")?;
        agent["instance_uid"].as_str()?.clone_into(&mut uid);
        assert_eq!(agents.len(), 1, "{view:#}");
        Some(())
    });
    uid
}

/// Requests a restart and kills the leader after it was accepted. The restart must still succeed.
fn check_restart_survives_leader_loss(cluster: &mut Cluster, uid: &str, owner: u64) {
    // send the request to the agent's owner and make another node the leader, so that the owner survives the kill
    let receiver = owner;
    let leader = cluster.other_node(owner);
    if cluster.leader(owner) != leader {
        cluster.run(owner, &["cluster", "transfer-leader", &leader.to_string()]);
        cluster
            .until(owner, "/cluster", "leadership is transferred", |view| (view["leader_id"] == leader).then_some(()));
    }
    let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    let (status, accepted) = cluster.post(receiver, "/dispatches", &body);
    cluster.kill(leader);
    assert_eq!(status, 202, "{accepted:#}");
    let path = format!("/dispatches/{}", accepted["id"].as_str().unwrap());
    let mut done = Value::Null;
    cluster.until_within(POLL_TIMEOUT, receiver, &path, "the restart is done", |view| {
        done = view.clone();
        (view["state"] == "done").then_some(())
    });
    assert_eq!(done["counts"]["succeeded"], 1, "{done:#}");
}

#[test]
fn a_supervisor_is_managed_while_nodes_are_killed() {
    let mut cluster = Cluster::three_with(&SETTINGS);
    let dir = TempDir::new().unwrap();
    let (_proxy, proxy_address) = front::haproxy(&cluster, dir.path());
    let first = cluster.assign_to(1, "edge", SELECTOR, &pipeline("first"));
    let home = dir.path().join("agent");
    fs::create_dir(&home).unwrap();
    let supervisor = Supervisor::start(&home, &proxy_address.to_string(), Transport::WebSocket);
    let uid = wait_for_only_agent(&cluster);
    let killed = owner(&wait_until_managed(&cluster, 1, &uid, 0, &first));

    let addresses = cluster.kill_in_place(killed);
    let other = cluster.other_node(killed);
    cluster.write_until(other, "after-kill", FAILOVER_TIMEOUT);
    let second = cluster.assign_to(other, "edge", SELECTOR, &pipeline("second"));
    let new_owner = owner(&wait_until_managed(&cluster, other, &uid, killed, &second));
    assert_eq!(supervisor.offers(), 2, "each version is offered once");

    cluster.start_in_place(&addresses);
    cluster.wait_for_three_voters(other);
    let before = supervisor.collector().unwrap();
    check_restart_survives_leader_loss(&mut cluster, &uid, new_owner);
    wait_until_managed(&cluster, new_owner, &uid, 0, &second);
    assert_ne!(supervisor.collector().unwrap(), before, "a new collector");
    assert_eq!((supervisor.restarts(), supervisor.offers()), (1, 2));
}
