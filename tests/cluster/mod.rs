//! Tests a cluster of three real processes: how it forms with a join token, and how it handles failures.
//!
//! The tests identify a node by its *slot*, the number of its directory and loopback address.

mod addresses;
mod dispatches;
mod duplicates;
pub(crate) mod events;
mod flow;
mod joining;
mod membership;
mod packages;
mod partition;
mod proxied;
mod readiness;
mod refusals;
mod removal;
mod reported_bodies;
mod restored;
mod runtime_join;
mod secrets;
mod seeds;
mod upgrade;
mod versions;

use std::time::Duration;

use ampora_api_types::client::CallError;
use ampora_api_types::cluster::NodeRole;
use ampora_api_types::groups::LIST_GROUPS;
use ampora_test_kit::{Cluster, requests, within};

use crate::AMPORA;

/// Time limit for the first write after the leader was killed. It normally takes 0.9 to 1.7 s; the limit allows for a
/// busy machine.
const NEXT_WRITE_WITHIN: Duration = Duration::from_secs(20);

/// Time limit for a killed node's liveness lease to expire: `dispatch.ownership_ttl_seconds` plus a margin.
const DEAD_WITHIN: Duration = Duration::from_secs(40);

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

#[test]
fn without_a_quorum_a_node_serves_stale_reads_and_rejects_changes() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    cluster[1].put_group("before");
    // from here on, only two of three voters are live
    cluster.kill(3);
    cluster[1].until_member(3, "node 3 has expired", |node| !node.live);
    let refused = cluster[1].try_run(&["cluster", "remove", "2"]).failed(1);
    assert!(refused.contains("leaves 2 voters of which 1 is live: quorum needs 2"), "{refused}");
    cluster.kill(2);
    cluster[1].until_cluster("the quorum is lost", |view| !view.quorum);
    let view = cluster[1].run(&["cluster", "status"]);
    assert!(view.contains("quorum   no"), "{view}");
    assert_eq!(&*cluster[1].group("before").name, "before");
    let refusal = || match cluster[1].try_call(&requests::put_empty_group("never")) {
        Err(CallError::Refused(problem)) if matches!(problem.status, 503 | 504) => problem,
        other => panic!("{other:?}"),
    };
    let quorum_message = "1 of 3 voters is in reach, 2 are needed";
    within(DEAD_WITHIN).until("an error with the number of voters", || refusal().detail == quorum_message);
    let view = cluster[1].run(&["status"]);
    assert!(view.contains("  1 of 3 live\n"), "{view}");
    assert!(view.contains("none: 1 of 3 voters answers"), "{view}");
    within(DEAD_WITHIN).until("a log line for each outage", || {
        let log = cluster[1].log();
        let outages = log.matches("has not answered for").count();
        assert!(outages <= 2 && !log.contains("openraft"), "{log}");
        outages == 2 && log.contains(quorum_message)
    });
    // restarting one of the two killed nodes restores the quorum
    cluster.start_again(2);
    cluster[1].put_group_within(NEXT_WRITE_WITHIN, "afterwards");
    cluster.start_again(3);
    cluster[3].within(DEAD_WITHIN).until_group("afterwards", "the node has caught up", |_| true);
}
