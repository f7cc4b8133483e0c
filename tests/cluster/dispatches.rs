//! Tests that a dispatch (an instruction to an agent, such as a restart) arrives exactly once, even if the leader
//! crashes right after accepting it.

use serde_json::json;

use crate::support::agent::Agent;
use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::eventually;

/// The leader accepts a restart and crashes. The agent's owner, the node that it is connected to, still delivers the
/// restart once.
#[test]
fn an_accepted_restart_is_delivered_after_the_leader_crashes() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader(1);
    let owner = cluster.other_node(leader);
    let mut agent = Agent::connected("restarted", cluster.node(owner).opamp_addr);
    agent.hello();
    let path = format!("/agents/{}", agent.uid);
    cluster.until(owner, &path, "the agent is served", |view| {
        let capabilities = view["capabilities"].as_array()?;
        let can_restart = capabilities.iter().any(|name| name == "AcceptsRestartCommand");
        (can_restart && view["owner_node"] == owner).then_some(())
    });
    let body = json!({"action": {"restart": {}}, "target": {"agent": agent.uid.to_string()}});
    let (status, accepted) = cluster.change(owner, reqwest::Method::POST, "/dispatches", &body);
    cluster.kill(leader);
    assert_eq!(status, 202, "{accepted}");
    eventually("the restart", 2 * TIMEOUT, || {
        agent.listen();
        (agent.restarts > 0).then_some(())
    });
    // the agent connects again, as after a restart
    agent.connect(cluster.node(owner).opamp_addr);
    agent.hello();
    let id = accepted["id"].as_str().unwrap();
    let dispatch = format!("/dispatches/{id}");
    cluster.until_within(2 * TIMEOUT, owner, &dispatch, "the dispatch is finished", |view| {
        (view["counts"]["succeeded"] == 1 && view["state"] == "done").then_some(())
    });
    agent.send_heartbeat();
    agent.listen();
    assert_eq!(agent.restarts, 1);
}
