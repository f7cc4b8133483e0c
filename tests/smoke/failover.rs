//! Tests that a cluster of three nodes survives the loss of its leader, and changes of its membership.

use ampora_api_types::cluster::NodeRole;
use ampora_api_types::groups::LIST_GROUPS;
use ampora_test_kit::{Cluster, NEXT_WRITE_WITHIN};

use crate::AMPORA;

#[test]
fn three_nodes_accept_writes_anywhere_and_survive_each_failure() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    for slot in [1, 2, 3] {
        let group = format!("by-{slot}");
        cluster[slot].put_group(&group);
        assert_eq!(*cluster[slot].group(&group).name, group, "a node can read its own write");
    }
    for slot in [1, 2, 3] {
        cluster[slot].call_until(&LIST_GROUPS.call(), "every node has every write", |groups| groups.items.len() == 3);
    }
    check_killed_leader_is_replaced(&mut cluster);
    check_stopped_leader_is_replaced(&mut cluster);
    check_demotion_and_promotion(&cluster);
    check_removed_node_exits(&mut cluster);
}

fn check_killed_leader_is_replaced(cluster: &mut Cluster) {
    let leader = cluster[1].leader();
    let other = cluster.other_node(leader);
    cluster.kill(leader);
    cluster[other].put_group_within(NEXT_WRITE_WITHIN, "after-kill");
    // the node restarts with its original flags, although their join token is already used up
    cluster.start_again(leader);
    cluster[leader].until_group("after-kill", "the node has the missed change", |_| true);
    cluster[leader].wait_for_three_voters();
}

fn check_stopped_leader_is_replaced(cluster: &mut Cluster) {
    let leader = cluster[1].leader();
    let other = cluster.other_node(leader);
    cluster.stop(leader);
    cluster[other].put_group_within(NEXT_WRITE_WITHIN, "after-stop");
    cluster.start_again(leader);
    cluster[other].wait_for_three_voters();
}

fn check_demotion_and_promotion(cluster: &Cluster) {
    let leader = cluster[1].leader();
    let other = cluster.other_node(leader);
    let printed = cluster[leader].run(&["cluster", "demote", &other.to_string()]);
    assert!(printed.contains(&format!("learners  {other}")), "{printed}");
    cluster[leader].until_member(other, "the node is a learner", |node| node.role == NodeRole::Learner);
    let printed = cluster[leader].run(&["cluster", "promote", &other.to_string()]);
    assert!(printed.contains("voters    1, 2, 3"), "{printed}");
    let printed = cluster[leader].run(&["cluster", "transfer-leader", &other.to_string()]);
    assert_eq!(printed, format!("node {other} leads\n"));
    cluster[leader].until_cluster("the other node leads", |view| view.leader_id == Some(other));
}

fn check_removed_node_exits(cluster: &mut Cluster) {
    let leader = cluster[1].leader();
    let removed = cluster.other_node(leader);
    let printed = cluster[leader].run(&["cluster", "remove", &removed.to_string()]);
    assert!(printed.contains("learners  -"), "{printed}");
    let (status, log) = cluster.wait_for_exit(removed);
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("was removed from its cluster"), "{log}");
    let printed = cluster.start_failing(removed, &[]);
    assert!(printed.contains("was removed from its cluster"), "{printed}");
    cluster[leader].until_cluster("two nodes are left", |view| view.nodes.len() == 2);
    cluster[leader].delete("/cluster/members/9").expect_problem(404, "node_not_found");
}
