//! Any node can return what an agent has reported, although only the node that served the agent stores the report.

use ampora_test_kit::Agent;

use crate::AMPORA;

#[test]
fn any_node_returns_what_an_agent_reported_to_another() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let owner = cluster.other_node(cluster[1].leader());
    let agent = Agent::connected("read", cluster[owner].opamp_addr);
    let path = format!("/agents/{}/effective-config", agent.uid);
    for slot in [owner, 1, 2, 3] {
        cluster[slot]
            .until(&path, "the effective configuration is available", |view| view["files"].as_array().map(drop));
        let view = cluster[slot].get(&path);
        assert_eq!(view, cluster[owner].get(&path), "node {slot}");
    }
    cluster.kill(owner);
    let survivor = cluster.other_node(owner);
    cluster[survivor].try_get(&path).expect_problem(503, "body_unavailable");
}
