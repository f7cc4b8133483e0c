//! Any node can return what an agent has reported, although only the node that served the agent stores the report.

use ampora_rest::agents::SHOW_EFFECTIVE_CONFIG;
use ampora_rest::problem::Code;
use ampora_test_kit::{Agent, refusal};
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
