//! Tests a cluster of three real processes: how it forms with a join token, and how it handles failures.
//!
//! The tests identify a node by its *slot*, the number of its directory and loopback address.

mod addresses;
mod dispatches;
mod duplicates;
pub(crate) mod events;
mod joining;
mod membership;
mod partition;
mod proxied;
mod readiness;
mod refusals;
mod removal;
mod reported_bodies;
mod restored;
mod runtime_join;
mod seeds;
mod versions;

use std::time::Duration;

use serde_json::json;

use crate::support::cluster::{Cluster, roles};

/// Time limit for the first write after the leader was killed. It normally takes 0.9 to 1.7 s; the limit allows for a
/// busy machine.
const NEXT_WRITE_WITHIN: Duration = Duration::from_secs(20);

/// Time limit for a killed node's liveness lease to expire: `dispatch.ownership_ttl_seconds` plus a margin.
const DEAD_WITHIN: Duration = Duration::from_secs(40);

#[test]
fn three_nodes_accept_writes_anywhere_and_survive_each_failure() {
    let mut cluster = Cluster::of_three();
    for slot in [1, 2, 3] {
        let group = format!("by-{slot}");
        cluster.put_group(slot, &group);
        let read_back = cluster.get(slot, &format!("/groups/{group}"));
        assert_eq!(read_back["name"], group, "a node can read its own write");
    }
    for slot in [1, 2, 3] {
        cluster.until(slot, "/groups", "every node has every write", |groups| {
            (groups["items"].as_array()?.len() == 3).then_some(())
        });
    }
    check_killed_leader_is_replaced(&mut cluster);
    check_stopped_leader_is_replaced(&mut cluster);
    check_demotion_and_promotion(&cluster);
    check_removed_node_exits(&mut cluster);
}

fn check_killed_leader_is_replaced(cluster: &mut Cluster) {
    let leader = cluster.leader(1);
    let other = cluster.other_node(leader);
    cluster.kill(leader);
    cluster.write_until(other, "after-kill", NEXT_WRITE_WITHIN);
    // the node restarts with its original flags, although their join token is already used up
    cluster.start_again(leader);
    cluster.until(leader, "/groups/after-kill", "the node has the missed change", |group| {
        group["name"].as_str().map(drop)
    });
    cluster.wait_for_three_voters(leader);
}

fn check_stopped_leader_is_replaced(cluster: &mut Cluster) {
    let leader = cluster.leader(1);
    let other = cluster.other_node(leader);
    cluster.stop(leader);
    cluster.write_until(other, "after-stop", NEXT_WRITE_WITHIN);
    cluster.start_again(leader);
    cluster.wait_for_three_voters(other);
}

fn check_demotion_and_promotion(cluster: &Cluster) {
    let leader = cluster.leader(1);
    let other = cluster.other_node(leader);
    let printed = cluster.run(leader, &["cluster", "demote", &other.to_string()]);
    assert!(printed.contains(&format!("learners  {other}")), "{printed}");
    cluster.until(leader, "/cluster", "the node is a learner", |view| {
        (roles(view).get(&other)?.0 == "learner").then_some(())
    });
    let printed = cluster.run(leader, &["cluster", "promote", &other.to_string()]);
    assert!(printed.contains("voters    1, 2, 3"), "{printed}");
    let printed = cluster.run(leader, &["cluster", "transfer-leader", &other.to_string()]);
    assert_eq!(printed, format!("node {other} leads\n"));
    cluster.until(leader, "/cluster", "the other node leads", |view| (view["leader_id"] == other).then_some(()));
}

fn check_removed_node_exits(cluster: &mut Cluster) {
    let leader = cluster.leader(1);
    let removed = cluster.other_node(leader);
    let printed = cluster.run(leader, &["cluster", "remove", &removed.to_string()]);
    assert!(printed.contains("learners  -"), "{printed}");
    let (status, log) = cluster.wait_for_exit(removed);
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("was removed from its cluster"), "{log}");
    let (status, printed) = cluster.start_failing(removed, &[]);
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(printed.contains("was removed from its cluster"), "{printed}");
    cluster.until(leader, "/cluster", "two nodes are left", |view| (roles(view).len() == 2).then_some(()));
    let (status, response) = cluster.try_request(leader, reqwest::Method::DELETE, "/cluster/members/9", None);
    assert_eq!((status, &response["code"]), (404, &json!("node_not_found")));
}

#[test]
fn without_a_quorum_a_node_serves_stale_reads_and_rejects_changes() {
    let mut cluster = Cluster::of_three();
    cluster.put_group(1, "before");
    // from here on, only two of three voters are live
    cluster.kill(3);
    cluster.until(1, "/cluster", "node 3 has expired", |view| (!roles(view).get(&3)?.1).then_some(()));
    let refused = cluster.run_failing(1, &["cluster", "remove", "2"]);
    assert!(refused.contains("leaves 2 voters of which 1 is live: quorum needs 2"), "{refused}");
    cluster.kill(2);
    cluster.until(1, "/cluster", "the quorum is lost", |view| (view["quorum"] == false).then_some(()));
    let view = cluster.run(1, &["cluster", "status"]);
    assert!(view.contains("quorum   no"), "{view}");
    assert_eq!(cluster.get(1, "/groups/before")["name"], "before");
    let body = json!({"selector": "a=b"});
    let (status, response) = cluster.try_request(1, reqwest::Method::PUT, "/groups/never", Some(&body));
    assert!(matches!(status, 503 | 504), "{response}");
    let quorum_message = "1 of 3 voters is in reach, 2 are needed";
    crate::support::eventually("an error with the number of voters", DEAD_WITHIN, || {
        let put = reqwest::Method::PUT;
        let (_, response) = cluster.try_request(1, put, "/groups/never", Some(&body));
        (response["detail"] == quorum_message).then_some(())
    });
    let view = cluster.run(1, &["status"]);
    assert!(view.contains("nodes      1 of 3 live"), "{view}");
    assert!(view.contains("none: 1 of 3 voters answers"), "{view}");
    crate::support::eventually("a log line for each outage", DEAD_WITHIN, || {
        let log = cluster.node(1).log();
        let outages = log.matches("has not answered for").count();
        assert!(outages <= 2 && !log.contains("openraft"), "{log}");
        (outages == 2 && log.contains(quorum_message)).then_some(())
    });
    // restarting one of the two killed nodes restores the quorum
    cluster.start_again(2);
    cluster.write_until(1, "afterwards", NEXT_WRITE_WITHIN);
    cluster.start_again(3);
    cluster.until_within(DEAD_WITHIN, 3, "/groups/afterwards", "the node has caught up", |group| {
        group["name"].as_str().map(drop)
    });
}
