//! Tests an official supervisor against a cluster whose nodes are killed.
//!
//! The supervisor connects through a proxy. When its node is killed, it must reconnect to another node, which must
//! continue to manage it.

use std::fs;
use std::time::Duration;

use ampora_test_kit::{Cluster, proxy};
use serde_json::Value;
use tempfile::TempDir;

use super::clients::{Supervisor, Transport};
use super::testbed::{POLL_TIMEOUT, pipeline};
use crate::AMPORA;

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
    let path = format!("/agents/{uid}");
    let found = cluster[slot].until_within(POLL_TIMEOUT, &path, "the agent runs the desired configuration", |view| {
        let config = &view["config"];
        let runs_config = config["reported_hash"] == hash && config["status"] == "applied";
        let is_served = view["state"] == "connected" && view["owner_node"] != excluded;
        runs_config && is_served && view["health"]["healthy"] == true
    });
    assert_eq!(found["config"]["drifted"], false, "{found:#}");
    found
}

/// Waits until exactly one agent is listed, and returns its instance UID.
fn wait_for_only_agent(cluster: &Cluster) -> String {
    let mut uid = String::new();
    cluster[1].until("/agents", "one agent is connected", |view| {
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
    if cluster[owner].leader() != leader {
        cluster[owner].run(&["cluster", "transfer-leader", &leader.to_string()]);
        cluster[owner].until_cluster("leadership is transferred", |view| view.leader_id == Some(leader));
    }
    let path = cluster[receiver].restart_agent(uid);
    cluster.kill(leader);
    let done =
        cluster[receiver].until_within(POLL_TIMEOUT, &path, "the restart is done", |view| view["state"] == "done");
    assert_eq!(done["counts"]["succeeded"], 1, "{done:#}");
}

#[test]
fn a_supervisor_is_managed_while_nodes_are_killed() {
    let mut cluster = AMPORA.cluster_of_three(&SETTINGS);
    let dir = TempDir::new().unwrap();
    let (_proxy, proxy_address) = proxy::cluster::haproxy(&cluster, dir.path());
    let first = cluster[1].assign_to("edge", SELECTOR, &pipeline("first"));
    let home = dir.path().join("agent");
    fs::create_dir(&home).unwrap();
    let supervisor = Supervisor::start(&home, &proxy_address.to_string(), Transport::WebSocket);
    let uid = wait_for_only_agent(&cluster);
    let killed = owner(&wait_until_managed(&cluster, 1, &uid, 0, &first));

    cluster.keep_addresses(killed);
    cluster.kill(killed);
    let other = cluster.other_node(killed);
    cluster[other].put_group_within(FAILOVER_TIMEOUT, "after-kill");
    let second = cluster[other].assign_to("edge", SELECTOR, &pipeline("second"));
    let new_owner = owner(&wait_until_managed(&cluster, other, &uid, killed, &second));
    assert_eq!(supervisor.offers(), 2, "each version is offered once");

    cluster.start_again(killed);
    cluster[other].wait_for_three_voters();
    let before = supervisor.collector().unwrap();
    check_restart_survives_leader_loss(&mut cluster, &uid, new_owner);
    wait_until_managed(&cluster, new_owner, &uid, 0, &second);
    assert_ne!(supervisor.collector().unwrap(), before, "a new collector");
    assert_eq!((supervisor.restarts(), supervisor.offers()), (1, 2));
}
