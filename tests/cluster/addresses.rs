//! Tests nodes whose addresses change while they are stopped.

use std::net::TcpListener;

use crate::support::cluster::Cluster;

/// Returns another address on the machine of a node.
fn elsewhere(slot: u64) -> String {
    format!("peer.listen=127.0.1.{slot}:0")
}

#[test]
fn two_nodes_with_new_addresses_find_the_third_and_each_other() {
    let mut all = Cluster::of_three();
    all.put(1, "before");
    for slot in [1, 2, 3] {
        all.kill(slot);
    }
    for slot in [2, 3] {
        all.args_with(slot, &["--set", &elsewhere(slot)]);
    }
    all.start_together(&[1, 2, 3]);
    all.three_voters(1);
    all.put(2, "after");
    all.kill(1);
    all.put(3, "without-the-first");
}

#[test]
fn three_nodes_with_new_addresses_find_each_other_by_one_configured_address() {
    let mut all = Cluster::of_three();
    all.put(1, "before");
    for slot in [1, 2, 3] {
        all.kill(slot);
    }
    let free = TcpListener::bind("127.0.1.1:0").and_then(|free| free.local_addr());
    let first = free.expect("a free port");
    let (listen, join) = (
        format!("peer.listen={first}"),
        format!("cluster.join={first}"),
    );
    all.args_with(1, &["--set", &listen, "--set", &join]);
    for slot in [2, 3] {
        all.args_with(slot, &["--set", &elsewhere(slot), "--set", &join]);
    }
    all.start_together(&[1, 2, 3]);
    all.three_voters(1);
    all.put(2, "after");
}
