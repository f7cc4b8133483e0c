//! Nodes that find each other through `cluster.seeds`. `tests/system/deploy` has the longer scenarios.

use std::fs::{self};
use std::net::TcpListener;

use ampora_test_kit::{StartingNode, eventually};

use crate::AMPORA;

/// Returns a free port at an address that no other test uses.
fn free_address(host: u8) -> String {
    let listener = TcpListener::bind(format!("127.0.43.{host}:0")).unwrap();
    listener.local_addr().unwrap().to_string()
}

fn settings(own_address: &str, seeds: &str) -> [String; 4] {
    [
        format!("peer.listen={own_address}"),
        format!("peer.advertise={own_address}"),
        format!("cluster.seeds={seeds}"),
        format!("cluster.secret={}", "x".repeat(32)),
    ]
}

#[test]
fn seed_nodes_without_data_form_one_cluster() {
    let addresses = [1, 2].map(free_address);
    let homes = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let starting = [0, 1].map(|at| {
        let settings = settings(&addresses[at], &addresses.join(","));
        AMPORA.spawn(homes[at].path(), &settings.each_ref().map(String::as_str))
    });
    let nodes = starting.map(StartingNode::ready);
    let [first, second] = nodes.each_ref().map(|node| {
        let identity = fs::read(node.data_dir().join("identity.json")).unwrap();
        serde_json::from_slice::<serde_json::Value>(&identity).unwrap()
    });
    assert_eq!(first["cluster_id"], second["cluster_id"]);
    assert_eq!(second["node_id"], 2);
}

#[test]
fn an_empty_node_cannot_answer_for_another_seed() {
    let (home, own_address) = (tempfile::tempdir().unwrap(), free_address(3));
    // The second seed resolves to the first seed's address, like a stale DNS record.
    let seeds = format!("{own_address},{}", own_address.replace(':', ":0"));
    let node = AMPORA.spawn(home.path(), &settings(&own_address, &seeds).each_ref().map(String::as_str));
    eventually("the node waits", || {
        assert!(!home.path().join("data/identity.json").is_file());
        node.process.log().contains("a different node answers")
    });
}
