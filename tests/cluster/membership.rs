//! Tests operators' requests to change the cluster membership.
//!
//! Requests are recorded in the audit log, can be repeated safely, and stay in effect if the leader fails. Requests
//! that would lose the quorum are rejected with an explanation.

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::cluster::{Cluster, roles};

impl Cluster {
    /// Waits until a node reports this leader.
    fn wait_for_leader(&self, slot: u64, leader: u64) {
        self.until(slot, "/cluster", "the node is the leader", |view| (view["leader_id"] == leader).then_some(()));
    }

    /// Fetches the audit records for `action` from the node in `slot`.
    fn audit_records(&self, slot: u64, action: &str) -> Vec<Value> {
        let found = self.get(slot, &format!("/audit?action={action}"));
        found["items"].as_array().unwrap().clone()
    }

    fn role_of(&self, slot: u64, node: u64) -> String {
        let view = self.get(slot, "/cluster");
        roles(&view)[&node].0.clone()
    }

    /// Requests a role with an idempotency key. Returns the membership.
    fn request_role(&self, slot: u64, node: u64, role: &str, key: &str) -> Value {
        let body = json!({"node_id": node, "role": role});
        let (status, response) = self.keyed(slot, Method::POST, "/cluster/members", Some(&body), key);
        assert_eq!(status, 200, "{response}");
        response
    }
}

#[test]
fn a_demoted_node_stays_a_learner_when_the_leader_is_killed() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader(1);
    let demoted = cluster.other_node(leader);
    // sent to the node itself, twice with the same key
    for _ in 0..2 {
        let members = cluster.request_role(demoted, demoted, "learner", "once");
        assert_eq!(members["learners"], json!([demoted]));
    }
    let term = cluster.get(leader, "/cluster")["term"].clone();
    cluster.kill(leader);
    cluster.start_again(leader);
    cluster.until(leader, "/cluster", "a new leader", |view| {
        (view["quorum"] == true && view["term"] != term).then_some(())
    });
    // the demoted node would be promoted before the new node; only its hold (the mark that an operator demoted it)
    // prevents that
    let token = cluster.join_token(leader, &json!({}));
    cluster.start(4, &["--set", &format!("cluster.join={token}")]);
    cluster
        .until(leader, "/cluster", "the new node is a voter", |view| (roles(view).get(&4)?.0 == "voter").then_some(()));
    assert_eq!(cluster.role_of(leader, demoted), "learner");
    let view = cluster.get(demoted, "/cluster");
    let nodes = view["nodes"].as_array().unwrap();
    let held = nodes.iter().filter(|node| node["held"] == true);
    assert!(held.map(|node| &node["id"]).eq([&json!(demoted)]), "{view}");

    let records = cluster.audit_records(leader, "node.demote");
    assert_eq!(records.len(), 1, "{records:?}");
    assert_eq!(records[0]["target"], demoted.to_string());
    assert_eq!(records[0]["before"], json!({"held": false, "role": "voter"}));
    assert!(records[0]["from"].as_str().is_some_and(|from| from.starts_with("127.0.0.")));
    assert!(records[0]["request_id"].as_str().is_some_and(|id| !id.is_empty()));
    let body = json!({"node_id": leader, "role": "learner"});
    let (status, reused) = cluster.keyed(demoted, Method::POST, "/cluster/members", Some(&body), "once");
    assert_eq!((status, &reused["code"]), (409, &json!("idempotency_key_reused")));
    // the cluster already has three voters, so the promotion is deferred until one of them is removed
    let body = json!({"node_id": demoted, "role": "voter"});
    let (status, accepted) = cluster.keyed(leader, Method::POST, "/cluster/members", Some(&body), "back");
    assert_eq!(status, 202, "{accepted}");
    cluster.run(leader, &["cluster", "remove", "4"]);
    cluster.until(leader, "/cluster", "the node is a voter again", |view| {
        (roles(view).get(&demoted)?.0 == "voter").then_some(())
    });
    assert_eq!(cluster.audit_records(leader, "node.promote").len(), 1);
}

#[test]
fn membership_requests_are_audited_once_and_all_nodes_report_lag() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader(1);
    let other = cluster.other_node(leader);
    for slot in [1, 2, 3] {
        cluster.until(slot, "/cluster", "the lag of all nodes", |view| {
            let nodes = view["nodes"].as_array()?;
            let known = nodes.iter().filter(|node| node["lag"].is_u64());
            (known.count() == 3).then_some(())
        });
    }
    // sent through a follower, twice with the same key; the leadership is not transferred back in between
    let body = json!({"node_id": other});
    for _ in 0..2 {
        let (status, transfer) = cluster.keyed(other, Method::POST, "/cluster/leader", Some(&body), "lead");
        assert_eq!(status, 200, "{transfer}");
        cluster.wait_for_leader(other, other);
    }
    let (status, back) = cluster.post(other, "/cluster/leader", &json!({"node_id": leader}));
    assert_eq!(status, 200, "{back}");
    cluster.wait_for_leader(leader, leader);
    cluster.wait_for_leader(other, leader);
    // idempotency keys are scoped to the API token, so this is a repetition of the first transfer
    let (_, late) = cluster.keyed(other, Method::POST, "/cluster/leader", Some(&body), "lead");
    assert_eq!(late["leader_id"], leader, "a late repetition changes nothing");
    assert_eq!(cluster.audit_records(leader, "leader.transfer").len(), 2);

    let removed = [1, 2, 3].into_iter().find(|node| *node != leader && *node != other);
    let removed = removed.unwrap();
    for _ in 0..2 {
        let path = format!("/cluster/members/{removed}");
        let (status, members) = cluster.keyed(other, Method::DELETE, &path, None, "remove");
        assert_eq!(status, 200, "{members}");
        assert_eq!(members["learners"], json!([]), "{members}");
    }
    let (status, log) = cluster.wait_for_exit(removed);
    assert_eq!(status.code(), Some(1), "{log}");
    for (action, count) in [("node.remove", 1), ("node.demote", 1), ("node.join", 2)] {
        assert_eq!(cluster.audit_records(other, action).len(), count, "{action}");
    }
    for _ in 0..2 {
        let body = json!({});
        let (status, level) = cluster.keyed(leader, Method::POST, "/cluster/feature-level", Some(&body), "level");
        assert_eq!(status, 200, "{level}");
    }
    // the level was raised when the cluster was founded, so nothing changes
    assert_eq!(cluster.audit_records(leader, "feature_level.set").len(), 0);
    let verified = cluster.run(leader, &["audit", "verify"]);
    assert!(verified.contains("chain    intact"), "{verified}");
}

#[test]
fn requests_that_would_lose_the_quorum_are_rejected_with_an_explanation() {
    let mut cluster = Cluster::of_one();
    let assert_refused = |cluster: &Cluster, args: &[&str], reason: &str| {
        let printed = cluster.run_failing(1, &[&["cluster"], args].concat());
        assert!(printed.contains(reason), "{args:?}: {printed}");
    };
    let only_voter = "node 1 is the only voter: a cluster needs at least one";
    assert_refused(&cluster, &["demote", "1"], only_voter);
    assert_refused(&cluster, &["remove", "1"], only_voter);
    assert_refused(&cluster, &["transfer-leader"], "1 voter, 1 live: no other node could lead");
    for verb in ["demote", "promote", "remove", "transfer-leader"] {
        assert_refused(&cluster, &[verb, "9"], "no node 9 belongs to this cluster");
    }
    let token = cluster.join_token(1, &json!({"uses": 2}));
    let join = format!("cluster.join={token}");
    cluster.start(2, &["--set", &join]);
    assert_refused(&cluster, &["promote", "2"], "2 voters would tolerate no more failures than 1");
    assert_refused(
        &cluster,
        &["transfer-leader", "2"],
        "1 voter, 1 live; node 2 does not vote: only a live voter can lead",
    );
    cluster.start(3, &["--set", &join]);
    cluster.wait_for_three_voters(1);
    cluster.kill(3);
    cluster.until(1, "/cluster", "node 3 has expired", |view| (!roles(view).get(&3)?.1).then_some(()));
    let no_quorum = "3 voters, 2 live; demoting node 2 leaves 2 voters of which 1 is live: quorum needs 2";
    assert_refused(&cluster, &["demote", "2"], no_quorum);
    let (status, printed) = cluster.post(1, "/cluster/members", &json!({"node_id": 2, "role": "learner"}));
    assert_eq!((status, &printed["code"]), (409, &json!("quorum_would_be_lost")));
    assert_eq!(printed["detail"], no_quorum);
    assert_refused(&cluster, &["remove", "2"], "removing node 2 leaves 2 voters of which 1 is live: quorum needs 2");
    assert_refused(
        &cluster,
        &["transfer-leader", "3"],
        "3 voters, 2 live; node 3 is not live: only a live voter can lead",
    );
    // rejected requests are not recorded
    for action in ["node.demote", "node.promote", "node.remove", "leader.transfer"] {
        assert_eq!(cluster.audit_records(1, action).len(), 0, "{action}");
    }
    // the dead node can be removed
    cluster.run(1, &["cluster", "remove", "3"]);
    let (status, printed) = cluster.try_request(2, Method::DELETE, "/cluster/members/3", None);
    assert_eq!((status, &printed["code"]), (404, &json!("node_not_found")));
}
