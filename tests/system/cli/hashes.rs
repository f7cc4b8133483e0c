//! Tests that no hash which a node shows can be computed from a guess of the text alone.

use ampora_api_types::agents::{HistoryQuery, LIST_AGENT_HISTORY, SHOW_EFFECTIVE_CONFIG};
use ampora_test_kit::{Agent, Node};

use crate::AMPORA;

/// Returns the hashes that the node shows for a version and for an effective configuration, both with fixed texts.
fn shown_hashes(node: &Node) -> (String, String) {
    let mut agent = Agent::connected("edge", node.opamp_addr);
    let version_hash = node.assign("edge", "password: hunter2");
    agent.wait_for_offer_of(&version_hash);
    let uid = agent.uid.to_string();
    let shown = node.until_agent(&uid, "an effective configuration", |agent| agent.config.effective_hash.is_some());
    let effective_hash = shown.config.effective_hash.unwrap();
    assert_eq!(node.read(&SHOW_EFFECTIVE_CONFIG.at([&uid])).hash, effective_hash);
    let query = HistoryQuery { kind: Some("effective_config".to_owned()), ..HistoryQuery::default() };
    let events =
        node.call_until(&LIST_AGENT_HISTORY.at([&uid]).query(&query), "its event", |list| !list.items.is_empty());
    assert_eq!(events.items[0].body["hash"], effective_hash);
    (version_hash, effective_hash)
}

#[test]
fn two_clusters_show_different_hashes_for_the_same_texts() {
    let [first, second] = [(); 2].map(|()| shown_hashes(&AMPORA.start(&[])));
    assert_ne!(first.0, second.0);
    assert_ne!(first.1, second.1);
}
