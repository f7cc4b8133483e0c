//! Tests that a dispatch (such as a restart of an agent) arrives exactly once, even if the leader
//! crashes right after accepting it.

use ampora_test_kit::{Agent, TIMEOUT};

use crate::AMPORA;

/// The leader accepts a restart and crashes. The agent's owner, the node that it is connected to, still delivers the
/// restart once.
#[test]
fn an_accepted_restart_is_delivered_after_the_leader_crashes() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let owner = cluster.other_node(leader);
    let mut agent = Agent::connected("restarted", cluster[owner].opamp_addr);
    cluster[owner].until_agent(agent.uid, "the agent is served", |view| {
        view.capabilities.iter().any(|name| name == "AcceptsRestartCommand") && view.owner_node == Some(owner)
    });
    let dispatch = cluster[owner].restart(agent.uid);
    cluster.kill(leader);
    agent.wait_until("the restart", |agent| agent.restarts > 0);
    // the agent connects again, as after a restart
    agent.connect(cluster[owner].opamp_addr);
    agent.hello();
    cluster[owner].within(2 * TIMEOUT).until_delivered(&dispatch);
    agent.send_heartbeat();
    agent.listen();
    assert_eq!(agent.restarts, 1);
}
