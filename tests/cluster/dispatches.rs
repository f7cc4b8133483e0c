//! Tests that a dispatch (an instruction to an agent, such as a restart) arrives exactly once, even if the leader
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
    let path = agent.path();
    cluster[owner].until(&path, "the agent is served", |view| {
        let capabilities = view["capabilities"].as_array()?;
        let can_restart = capabilities.iter().any(|name| name == "AcceptsRestartCommand");
        (can_restart && view["owner_node"] == owner).then_some(())
    });
    let dispatch = cluster[owner].restart_agent(agent.uid);
    cluster.kill(leader);
    agent.wait_until("the restart", |agent| agent.restarts > 0);
    // the agent connects again, as after a restart
    agent.connect(cluster[owner].opamp_addr);
    agent.hello();
    cluster[owner].until_within(2 * TIMEOUT, &dispatch, "the dispatch is finished", |view| {
        view["counts"]["succeeded"] == 1 && view["state"] == "done"
    });
    agent.send_heartbeat();
    agent.listen();
    assert_eq!(agent.restarts, 1);
}
