//! Tests of a cluster of three real processes: forming it with a join token, and how it handles failures.

mod addresses;
mod dispatches;
mod duplicates;
pub(crate) mod events;
mod joining;
mod membership;
mod moving;
mod partition;
mod proxied;
mod refusals;
mod removal;
mod reported;
mod restored;
mod seeds;
mod versions;
mod waiting;

use std::time::Duration;

use serde_json::json;

use crate::support::cluster::{Cluster, roles};

/// Time limit for the first write after the leader was killed. It normally takes 0.9 to 1.7 s; the limit allows for a
/// busy machine.
const NEXT_WRITE_WITHIN: Duration = Duration::from_secs(20);

/// Time until a killed node has expired: `dispatch.ownership_ttl_seconds` and a margin.
const DEAD_WITHIN: Duration = Duration::from_secs(40);

#[test]
fn three_nodes_accept_writes_anywhere_and_survive_each_failure() {
    let mut all = Cluster::of_three();
    for slot in [1, 2, 3] {
        let group = format!("by-{slot}");
        all.put(slot, &group);
        let here = all.get(slot, &format!("/groups/{group}"));
        assert_eq!(here["name"], group, "a node can read its own write");
    }
    for slot in [1, 2, 3] {
        all.until(slot, "/groups", "every node has every write", |groups| {
            (groups["items"].as_array()?.len() == 3).then_some(())
        });
    }
    a_killed_leader_is_replaced(&mut all);
    a_stopped_leader_is_replaced(&mut all);
    voters_can_be_demoted_and_promoted(&all);
    a_removed_node_reports_its_removal(&mut all);
}

fn a_killed_leader_is_replaced(all: &mut Cluster) {
    let leader = all.leader(1);
    let other = all.other(leader);
    all.kill(leader);
    all.write_until(other, "after-kill", NEXT_WRITE_WITHIN);
    // the same flags, although the join token was used up long ago
    all.start_again(leader);
    all.until(
        leader,
        "/groups/after-kill",
        "the node has the missed change",
        |group| group["name"].as_str().map(drop),
    );
    all.three_voters(leader);
}

fn a_stopped_leader_is_replaced(all: &mut Cluster) {
    let leader = all.leader(1);
    let other = all.other(leader);
    all.stop(leader);
    all.write_until(other, "after-stop", NEXT_WRITE_WITHIN);
    all.start_again(leader);
    all.three_voters(other);
}

fn voters_can_be_demoted_and_promoted(all: &Cluster) {
    let leader = all.leader(1);
    let other = all.other(leader);
    let printed = all.run(leader, &["cluster", "demote", &other.to_string()]);
    assert!(printed.contains(&format!("learners  {other}")), "{printed}");
    all.until(leader, "/cluster", "the node is a learner", |view| {
        (roles(view).get(&other)?.0 == "learner").then_some(())
    });
    let printed = all.run(leader, &["cluster", "promote", &other.to_string()]);
    assert!(printed.contains("voters    1, 2, 3"), "{printed}");
    let printed = all.run(leader, &["cluster", "transfer-leader", &other.to_string()]);
    assert_eq!(printed, format!("node {other} leads\n"));
    all.until(leader, "/cluster", "the other node leads", |view| {
        (view["leader_id"] == other).then_some(())
    });
}

fn a_removed_node_reports_its_removal(all: &mut Cluster) {
    let leader = all.leader(1);
    let gone = all.other(leader);
    let printed = all.run(leader, &["cluster", "remove", &gone.to_string()]);
    assert!(printed.contains("learners  -"), "{printed}");
    let (status, log) = all.ended(gone);
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("was removed from its cluster"), "{log}");
    let (status, printed) = all.refused(gone, &[]);
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("was removed from its cluster"),
        "{printed}"
    );
    all.until(leader, "/cluster", "two nodes are left", |view| {
        (roles(view).len() == 2).then_some(())
    });
    let (status, response) =
        all.try_request(leader, reqwest::Method::DELETE, "/cluster/members/9", None);
    assert_eq!((status, &response["code"]), (404, &json!("node_not_found")));
}

#[test]
fn without_a_quorum_a_node_serves_stale_reads_and_rejects_changes() {
    let mut all = Cluster::of_three();
    all.put(1, "before");
    // from here on, only two of three voters are live
    all.kill(3);
    all.until(1, "/cluster", "node 3 has expired", |view| {
        (!roles(view).get(&3)?.1).then_some(())
    });
    let refused = all.fails(1, &["cluster", "remove", "2"]);
    assert!(
        refused.contains("leaves 2 voters of which 1 is live: quorum needs 2"),
        "{refused}"
    );
    all.kill(2);
    all.until(1, "/cluster", "the quorum is lost", |view| {
        (view["quorum"] == false).then_some(())
    });
    let view = all.run(1, &["cluster", "status"]);
    assert!(view.contains("quorum   no"), "{view}");
    assert_eq!(all.get(1, "/groups/before")["name"], "before");
    let body = json!({"selector": "a=b"});
    let (status, response) = all.try_request(1, reqwest::Method::PUT, "/groups/never", Some(&body));
    assert!(matches!(status, 503 | 504), "{response}");
    let quorum_message = "1 of 3 voters is in reach, 2 are needed";
    crate::support::eventually("an error with the number of voters", DEAD_WITHIN, || {
        let put = reqwest::Method::PUT;
        let (_, response) = all.try_request(1, put, "/groups/never", Some(&body));
        (response["detail"] == quorum_message).then_some(())
    });
    let view = all.run(1, &["status"]);
    assert!(view.contains("nodes      1 of 3 live"), "{view}");
    assert!(view.contains("none: 1 of 3 voters answers"), "{view}");
    crate::support::eventually("a log line for each outage", DEAD_WITHIN, || {
        let log = all.node(1).log();
        let outages = log.matches("has not answered for").count();
        assert!(outages <= 2 && !log.contains("openraft"), "{log}");
        (outages == 2 && log.contains(quorum_message)).then_some(())
    });
    // a single restarted node waits until another one is available
    all.start_again(2);
    all.write_until(1, "afterwards", NEXT_WRITE_WITHIN);
    all.start_again(3);
    all.until_within(
        DEAD_WITHIN,
        3,
        "/groups/afterwards",
        "the node has caught up",
        |group| group["name"].as_str().map(drop),
    );
}
