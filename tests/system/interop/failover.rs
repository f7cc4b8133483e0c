//! Tests an official supervisor against a cluster whose nodes are killed.
//!
//! The supervisor connects through a proxy. When its node is killed, it must reconnect to another node, which must
//! continue to manage it.

use std::fs;
use std::time::Duration;

use ampora_api_types::agents::AgentState;
use ampora_test_kit::{Cluster, is_healthy, proxy, runs};
use tempfile::TempDir;

use super::clients::{Supervisor, Transport};
use super::testbed::{POLL_TIMEOUT, pipeline};
use crate::AMPORA;

const SETTINGS: [&str; 2] = ["opamp.auth=open", "opamp.trusted_proxies=127.0.0.1"];

/// A label that the supervisor reports.
const SELECTOR: &str = "env=interop";

/// Time limit for the first write after the leader was killed, on a busy machine.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until a node other than `excluded` serves the agent and the agent runs the desired configuration. An
/// `excluded` of 0 allows any node. Returns the node.
fn wait_until_managed(cluster: &Cluster, slot: u64, uid: &str, excluded: u64, hash: &str) -> u64 {
    let found =
        cluster[slot].within(POLL_TIMEOUT).until_agent(uid, "the agent runs the desired configuration", |view| {
            let is_served =
                view.state == AgentState::Connected.into() && view.owner_node.is_some_and(|node| node != excluded);
            runs(view, hash) && is_served && is_healthy(view) == Some(true)
        });
    assert!(!found.config.outdated, "{found:#?}");
    found.owner_node.unwrap()
}

/// Waits until exactly one agent is listed, and returns its instance UID.
fn wait_for_only_agent(cluster: &Cluster) -> String {
    let agents = cluster[1].until_agents("one agent is connected", |agents| {
        agents.first().is_some_and(|agent| !agent.agent_type.is_empty())
    });
    assert_eq!(agents.len(), 1, "{agents:#?}");
    agents[0].instance_uid.to_string()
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
    let dispatch = cluster[receiver].restart(uid);
    cluster.kill(leader);
    cluster[receiver].within(POLL_TIMEOUT).until_delivered(&dispatch);
}

#[test]
fn a_supervisor_is_managed_while_nodes_are_killed() {
    let mut cluster = AMPORA.cluster_of_three(&SETTINGS);
    let dir = TempDir::new().unwrap();
    let (_proxy, proxy_address) = proxy::cluster::haproxy(&cluster, dir.path());
    // The collector sends no metrics.
    cluster[1].run(&["groups", "put", "edge", "--selector", SELECTOR, "--unset", "observe.flow"]);
    let first = cluster[1].assign_to("edge", SELECTOR, &pipeline("first"));
    let home = dir.path().join("agent");
    fs::create_dir(&home).unwrap();
    let supervisor = Supervisor::start(&home, &proxy_address.to_string(), Transport::WebSocket);
    let uid = wait_for_only_agent(&cluster);
    let killed = wait_until_managed(&cluster, 1, &uid, 0, &first);

    cluster.keep_addresses(killed);
    cluster.kill(killed);
    let other = cluster.other_node(killed);
    cluster[other].put_group_within(FAILOVER_TIMEOUT, "after-kill");
    let second = cluster[other].assign_to("edge", SELECTOR, &pipeline("second"));
    let new_owner = wait_until_managed(&cluster, other, &uid, killed, &second);
    assert_eq!(supervisor.offers(), 2, "each version is offered once");

    cluster.start_again(killed);
    cluster[other].wait_for_three_voters();
    let before = supervisor.collector().unwrap();
    check_restart_survives_leader_loss(&mut cluster, &uid, new_owner);
    wait_until_managed(&cluster, new_owner, &uid, 0, &second);
    assert_ne!(supervisor.collector().unwrap(), before, "a new collector");
    assert_eq!((supervisor.restarts(), supervisor.offers()), (1, 2));
}
