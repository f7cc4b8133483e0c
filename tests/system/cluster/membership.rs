//! Tests operators' requests to change the cluster membership.
//!
//! Requests are recorded in the audit log, can be repeated safely, and stay in effect if the leader fails. Requests
//! that would lose the quorum are rejected with an explanation.

use ampora_api_types::cluster::{
    Membership, NewFeatureLevel, NewLeader, NewNodeRole, NodeRole, REMOVE_MEMBER, SET_FEATURE_LEVEL, SET_MEMBER_ROLE,
    TRANSFER_LEADER,
};
use ampora_api_types::endpoint::Call;
use ampora_api_types::problem::Code;
use ampora_test_kit::{Cluster, Node, refusal};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::AMPORA;

/// Waits until a node reports this leader.
fn wait_for_leader(node: &Node, leader: u64) {
    node.until_cluster("the node is the leader", |view| view.leader_id == Some(leader));
}

/// Makes a call once with an idempotency key, and asserts the status of its response.
#[track_caller]
fn keyed<R: DeserializeOwned + Send, Q, B>(node: &Node, call: &Call<R, Q, B>, key: &str, status: u16) -> R {
    let reply = node.attempt(call, Some(key)).unwrap();
    assert_eq!(reply.status, status, "{}", reply.json);
    reply.body
}

fn set_role(node_id: u64, role: NodeRole) -> Call<Membership, (), NewNodeRole> {
    SET_MEMBER_ROLE.call().body(&NewNodeRole { node_id, role })
}

#[test]
fn a_demoted_node_stays_a_learner_when_the_leader_is_killed() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let demoted = cluster.other_node(leader);
    // sent to the node itself, twice with the same key
    for _ in 0..2 {
        assert_eq!(keyed(&cluster[demoted], &set_role(demoted, NodeRole::Learner), "once", 200).learners, [demoted]);
    }
    let term = cluster[leader].cluster().term;
    cluster.kill(leader);
    cluster.start_again(leader);
    cluster[leader].until_cluster("a new leader", |view| view.quorum && view.term != term);
    // the demoted node would be promoted before the new node; only its hold (the mark that an operator demoted it)
    // prevents that
    cluster.start(4, &[&cluster[leader].join_setting(1)]);
    cluster[leader].until_member(4, "the new node is a voter", |node| node.role == NodeRole::Voter);
    assert!(cluster[leader].cluster().nodes.iter().any(|node| node.id == demoted && node.role == NodeRole::Learner));
    let nodes = cluster[demoted].cluster().nodes;
    assert!(nodes.iter().filter(|node| node.demoted).map(|node| node.id).eq([demoted]), "{nodes:?}");

    let records = cluster[leader].audit_of("node.demote");
    assert_eq!(records.len(), 1, "{records:?}");
    assert_eq!(*records[0].target, demoted.to_string());
    assert_eq!(records[0].before, json!({"demoted": false, "role": "voter"}));
    assert!(records[0].from.starts_with("127.0.0.") && !records[0].request_id.is_empty(), "{records:?}");
    refusal(cluster[demoted].attempt(&set_role(leader, NodeRole::Learner), Some("once")), Code::IdempotencyKeyReused);
    // the cluster already has three voters, so the promotion is deferred until one of them is removed
    keyed(&cluster[leader], &set_role(demoted, NodeRole::Voter), "back", 202);
    cluster[leader].run(&["cluster", "remove", "4"]);
    cluster[leader].until_member(demoted, "the node is a voter again", |node| node.role == NodeRole::Voter);
    assert_eq!(cluster[leader].audit_of("node.promote").len(), 1);
}

#[test]
fn membership_requests_are_audited_once_and_all_nodes_report_lag() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let other = cluster.other_node(leader);
    for slot in [1, 2, 3] {
        cluster[slot].until_cluster("the lag of all nodes", |view| {
            view.nodes.iter().filter(|node| node.lag.is_some()).count() == 3
        });
    }
    // sent through a follower, twice with the same key; the leadership is not transferred back in between
    let transfer_to = |node| TRANSFER_LEADER.call().body(&NewLeader { node_id: Some(node) });
    for _ in 0..2 {
        keyed(&cluster[other], &transfer_to(other), "lead", 200);
        wait_for_leader(&cluster[other], other);
    }
    cluster[other].try_call(&transfer_to(leader)).unwrap();
    wait_for_leader(&cluster[leader], leader);
    wait_for_leader(&cluster[other], leader);
    // idempotency keys are scoped to the API token, so this is a repetition of the first transfer
    let late = keyed(&cluster[other], &transfer_to(other), "lead", 200);
    assert_eq!(late.leader_id, Some(leader), "a late repetition changes nothing");
    assert_eq!(cluster[leader].audit_of("leader.transfer").len(), 2);

    let removed = [1, 2, 3].into_iter().find(|node| *node != leader && *node != other);
    let removed = removed.unwrap();
    for _ in 0..2 {
        let members = keyed(&cluster[other], &REMOVE_MEMBER.at([&removed.to_string()]), "remove", 200);
        assert!(members.learners.is_empty(), "{members:?}");
    }
    let (status, log) = cluster.wait_for_exit(removed);
    assert_eq!(status.code(), Some(1), "{log}");
    for (action, count) in [("node.remove", 1), ("node.demote", 1), ("node.join", 2)] {
        assert_eq!(cluster[other].audit_of(action).len(), count, "{action}");
    }
    for _ in 0..2 {
        keyed(&cluster[leader], &SET_FEATURE_LEVEL.call().body(&NewFeatureLevel { level: None }), "level", 200);
    }
    // the level was raised when the cluster was founded, so nothing changes
    assert_eq!(cluster[leader].audit_of("feature_level.set").len(), 0);
    let verified = cluster[leader].run(&["admin", "audit", "verify"]);
    assert!(verified.contains("chain    intact"), "{verified}");
}

#[test]
fn requests_that_would_lose_the_quorum_are_rejected_with_an_explanation() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    let assert_refused = |cluster: &Cluster, args: &[&str], reason: &str| {
        let printed = cluster[1].try_run(&[&["cluster"], args].concat()).failed(1);
        assert!(printed.contains(reason), "{args:?}: {printed}");
    };
    let only_voter = "node 1 is the only voter: a cluster needs at least one";
    assert_refused(&cluster, &["demote", "1"], only_voter);
    assert_refused(&cluster, &["remove", "1"], only_voter);
    assert_refused(&cluster, &["transfer-leader"], "1 voter, 1 live: no other node could lead");
    for verb in ["demote", "promote", "remove", "transfer-leader"] {
        assert_refused(&cluster, &[verb, "9"], "no node 9 belongs to this cluster");
    }
    let join = cluster[1].join_setting(2);
    cluster.start(2, &[&join]);
    assert_refused(&cluster, &["promote", "2"], "2 voters would tolerate no more failures than 1");
    assert_refused(
        &cluster,
        &["transfer-leader", "2"],
        "1 voter, 1 live; node 2 does not vote: only a live voter can lead",
    );
    cluster.start(3, &[&join]);
    cluster[1].wait_for_three_voters();
    cluster.kill(3);
    cluster[1].until_member(3, "node 3 has expired", |node| !node.live);
    let no_quorum = "3 voters, 2 live; demoting node 2 leaves 2 voters of which 1 is live: quorum needs 2";
    assert_refused(&cluster, &["demote", "2"], no_quorum);
    let problem = refusal(cluster[1].try_call(&set_role(2, NodeRole::Learner)), Code::QuorumWouldBeLost);
    assert_eq!(problem.detail, no_quorum);
    assert_refused(&cluster, &["remove", "2"], "removing node 2 leaves 2 voters of which 1 is live: quorum needs 2");
    assert_refused(
        &cluster,
        &["transfer-leader", "3"],
        "3 voters, 2 live; node 3 is not live: only a live voter can lead",
    );
    // rejected requests are not recorded
    for action in ["node.demote", "node.promote", "node.remove", "leader.transfer"] {
        assert_eq!(cluster[1].audit_of(action).len(), 0, "{action}");
    }
    // the dead node can be removed
    cluster[1].run(&["cluster", "remove", "3"]);
    refusal(cluster[2].try_call(&REMOVE_MEMBER.at(["3"])), Code::NodeNotFound);
}
