//! Any node can return what an agent has reported, and the reports follow the agent to its next node.

use ampora_api_types::agents::SHOW_EFFECTIVE_CONFIG;
use ampora_api_types::problem::Code;
use ampora_test_kit::{Agent, eventually, refusal};
use serde_json::json;

use crate::AMPORA;

#[test]
fn any_node_returns_what_an_agent_reported_to_another() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let owner = cluster.other_node(cluster[1].leader());
    let agent = Agent::connected("read", cluster[owner].opamp_addr);
    let show = SHOW_EFFECTIVE_CONFIG.at([&agent.uid.to_string()]);
    for slot in [owner, 1, 2, 3] {
        cluster[slot].call_until(&show, "the effective configuration is available", |_| true);
        assert_eq!(json!(cluster[slot].read(&show)), json!(cluster[owner].read(&show)), "node {slot}");
    }
    cluster.kill(owner);
    let survivor = cluster.other_node(owner);
    refusal(cluster[survivor].try_call(&show), Code::BodyUnavailable);
}

#[test]
fn reports_follow_an_agent_whose_node_has_stopped() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let first = cluster.other_node(cluster[1].leader());
    let second = cluster.other_node(first);
    let mut agent = Agent::connected("moving", cluster[first].opamp_addr);
    let show = SHOW_EFFECTIVE_CONFIG.at([&agent.uid.to_string()]);
    cluster[second].call_until(&show, "the effective configuration is available", |_| true);
    let reported = json!(cluster[second].read(&show));
    // after a clean end of the session, the next node sees no gap in the sequence
    agent.leave();
    agent.poll_at(cluster[second].opamp_addr);
    cluster.stop(first);
    agent.report_unhealthy("moved");
    agent.wait_until("the full state is requested", |agent| agent.full_states > 0);
    for slot in [1, 2, 3].into_iter().filter(|slot| *slot != first) {
        let shown = eventually("the effective configuration is available again", || cluster[slot].try_call(&show).ok());
        assert_eq!(json!(shown), reported, "node {slot}");
    }
}
