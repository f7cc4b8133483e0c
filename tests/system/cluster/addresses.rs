//! Tests nodes whose addresses change while they are stopped.

use std::net::TcpListener;

use ampora_test_kit::Cluster;

use crate::AMPORA;

/// Returns the setting that moves a node's peer listener to another local address.
fn listen_at_new_address(slot: u64) -> String {
    format!("peer.listen=127.0.1.{slot}:0")
}

/// Starts stopped nodes in another subnet, with the new address of node 1 as `cluster.join`.
fn move_nodes(cluster: &mut Cluster, subnet: u8, slots: &[u64]) {
    let free = TcpListener::bind(format!("127.0.{subnet}.1:0")).and_then(|free| free.local_addr());
    let first = free.unwrap();
    let join = format!("cluster.join={first}");
    for &slot in slots {
        let port = if slot == 1 { first.port() } else { 0 };
        let listen = format!("peer.listen=127.0.{subnet}.{slot}:{port}");
        cluster.configure(slot, &[&listen, &join]);
    }
    cluster.start_together(slots);
}

#[test]
fn two_nodes_with_new_addresses_find_the_third_and_each_other() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    cluster[1].put_group("before");
    for slot in [1, 2, 3] {
        cluster.kill(slot);
    }
    for slot in [2, 3] {
        cluster.configure(slot, &[&listen_at_new_address(slot)]);
    }
    cluster.start_together(&[1, 2, 3]);
    cluster[1].wait_for_three_voters();
    cluster[2].put_group("after");
    cluster.kill(1);
    cluster[3].put_group("without-the-first");
}

#[test]
fn three_nodes_with_new_addresses_find_each_other_by_one_configured_address() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    cluster[1].put_group("before");
    for slot in [1, 2, 3] {
        cluster.kill(slot);
    }
    move_nodes(&mut cluster, 1, &[1, 2, 3]);
    cluster[1].wait_for_three_voters();
    cluster[2].put_group("after");

    // Node 3 is down while the others move again. It has only their old addresses, but the leader can reach it.
    for slot in [1, 2, 3] {
        cluster.kill(slot);
    }
    move_nodes(&mut cluster, 2, &[1, 2]);
    cluster[2].put_group("moved-again");
    cluster.start_again(3);
    cluster[3].put_group("through-the-third");
}
