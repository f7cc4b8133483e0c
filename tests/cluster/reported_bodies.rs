//! Any node can return what an agent has reported, although only the node that served the agent stores the report.

use crate::support::agent::Agent;
use crate::support::cluster::Cluster;

#[test]
fn any_node_returns_what_an_agent_reported_to_another() {
    let mut cluster = Cluster::of_three();
    let owner = cluster.other_node(cluster.leader(1));
    let mut agent = Agent::connected("read", cluster.node(owner).opamp_addr);
    agent.hello();
    let path = format!("/agents/{}/effective-config", agent.uid);
    for slot in [owner, 1, 2, 3] {
        cluster
            .until(slot, &path, "the effective configuration is available", |view| view["files"].as_array().map(drop));
        let view = cluster.get(slot, &path);
        assert_eq!(view, cluster.get(owner, &path), "node {slot}");
    }
    cluster.kill(owner);
    let survivor = cluster.other_node(owner);
    let (status, response) = cluster.try_request(survivor, reqwest::Method::GET, &path, None);
    assert_eq!((status, response["code"].as_str()), (503, Some("body_unavailable")), "{response}");
}
