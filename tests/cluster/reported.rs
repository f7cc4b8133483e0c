//! Any node can return what an agent has reported, although only the node that served the agent stores it.

use crate::support::agent::Agent;
use crate::support::cluster::Cluster;

#[test]
fn any_node_returns_what_an_agent_reported_to_another() {
    let mut all = Cluster::of_three();
    let owner = all.other(all.leader(1));
    let mut agent = Agent::connected("read", all.node(owner).opamp_addr);
    agent.hello();
    let path = format!("/agents/{}/effective-config", agent.uid);
    for slot in [owner, 1, 2, 3] {
        all.until(
            slot,
            &path,
            "the effective configuration is available",
            |view| view["files"].as_array().map(drop),
        );
        let view = all.get(slot, &path);
        assert_eq!(view, all.get(owner, &path), "node {slot}");
    }
    all.kill(owner);
    let left = all.other(owner);
    let (status, gone) = all.try_request(left, reqwest::Method::GET, &path, None);
    assert_eq!(
        (status, gone["code"].as_str()),
        (503, Some("body_unavailable")),
        "{gone}"
    );
}
