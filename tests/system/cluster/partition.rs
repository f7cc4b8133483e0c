//! Network partitions: a leader that is isolated or cannot be called, and a follower that cannot send requests.
//!
//! Checks how both sides behave, and that the cluster recovers without help.

use ampora_api_types::agents::AgentState;
use ampora_api_types::dispatches::SHOW_DISPATCH;
use ampora_test_kit::{Agent, Cluster, eventually, runs};
use serde_json::json;

use crate::AMPORA;

/// A liveness lease that expires quickly but can still be renewed on a busy machine. A node may send offers and
/// commands to its agents only while it holds this lease.
const SETTINGS: [&str; 1] = ["dispatch.ownership_ttl_seconds=4"];

/// The log message of a node whose lease has ended.
const LEASE_LOST: &str = "cannot renew the liveness lease without a quorum";

/// Number of heartbeats that a node without a quorum must answer.
const HEARTBEATS: usize = 5;

/// Returns how often a node's liveness lease has expired.
fn lease_losses(cluster: &Cluster, slot: u64) -> usize {
    cluster[slot].log().matches(LEASE_LOST).count()
}

/// Waits until a node shows that `owner` serves the agent and that it runs this configuration.
///
/// The agent listens meanwhile, because a node that has lost reports in the partition asks for them at any time.
fn wait_for_config(cluster: &Cluster, slot: u64, agent: &mut Agent, owner: u64, hash: &str) {
    cluster[slot].until_agent(agent.uid, "the agent runs the desired configuration", |view| {
        agent.listen();
        view.owner_node == Some(owner)
            && view.state == AgentState::Connected.into()
            && runs(view, hash)
            && !view.config.outdated
    });
}

/// Connects an agent to a node and waits until it runs the desired configuration.
fn configured_agent(cluster: &Cluster, slot: u64, label: &str, hash: &str) -> Agent {
    let mut agent = Agent::connected(label, cluster[slot].opamp_addr);
    agent.wait_for_offers(1);
    agent.apply();
    wait_for_config(cluster, slot, &mut agent, slot, hash);
    agent
}

/// Waits until the other nodes report a new leader, and returns it.
fn wait_for_new_leader(cluster: &Cluster, old_leader: u64) -> u64 {
    let other = cluster.other_node(old_leader);
    let view = cluster[other]
        .until_cluster("a new leader", |view| view.quorum && view.leader_id.is_some_and(|id| id != old_leader));
    view.leader_id.unwrap()
}

/// Checks that a node without a quorum rejects changes with the right error, and still serves reads.
fn assert_rejects_changes(cluster: &Cluster, slot: u64) {
    let body = json!({"selector": "a=b"});
    cluster[slot].until_cluster("the node knows that it has no quorum", |view| !view.quorum);
    let reply = cluster[slot].put("/groups/never", &body).expect_status(503);
    assert_eq!(reply["code"], "not_leader", "{reply}");
    assert_eq!(reply["retryable"], true, "{reply}");
    assert_eq!(reply["may_have_taken_effect"], "no", "{reply}");
    let consistent = "/groups?consistent=true";
    cluster[slot].try_get(consistent).expect_status(503);
    let ampora_test_kit::Response { status, headers, body } = cluster[slot].try_get("/groups");
    assert_eq!(status, 200, "{body}");
    assert_eq!(headers["ampora-stale"], "true", "{headers:?}");
    assert!(headers.contains_key("ampora-leader-contact-ms"));
}

#[test]
fn an_isolated_leader_answers_agents_but_makes_no_offers_until_it_reconnects() {
    let cluster = AMPORA.cluster_on_a_net(&SETTINGS);
    let minority = cluster[1].leader();
    let before = cluster[1].assign("stays", "first: 1\n");
    let other = cluster[1].assign("other", "other: 1\n");
    cluster[1].assign("moves", "first: 1\n");
    let mut staying = configured_agent(&cluster, minority, "stays", &before);
    let mut relabeled = configured_agent(&cluster, minority, "stays", &before);
    let mut moving = Agent::connected("moves", cluster[minority].opamp_addr);
    moving.wait_for_offers(1);
    moving.apply();
    let losses_before = lease_losses(&cluster, minority);

    cluster.net().isolate(minority);
    let majority = wait_for_new_leader(&cluster, minority);
    eventually("the lease of the old leader has ended", || lease_losses(&cluster, minority) > losses_before);
    assert_rejects_changes(&cluster, minority);
    assert!(!cluster[majority].group_names().contains(&"never".to_owned()));

    // on the majority side: changes succeed, and an agent that reconnects there receives its new configuration
    let after = cluster[majority].assign("stays", "second: 2\n");
    let moved = cluster[majority].assign("moves", "second: 2\n");
    moving.connect(cluster[majority].opamp_addr);
    moving.send_heartbeat();
    moving.wait_for_offers(2);
    moving.apply();
    wait_for_config(&cluster, majority, &mut moving, majority, &moved);

    // on the minority side: agents get responses, but no offers even if they are due
    for _ in 0..HEARTBEATS {
        staying.send_heartbeat();
    }
    relabeled.report_label("other");
    for agent in [&mut staying, &mut relabeled] {
        agent.send_heartbeat();
        agent.listen();
        assert_eq!(agent.offers.len(), 1, "no offer after the end of the lease");
        assert_eq!(agent.renamed, 0);
    }

    cluster.net().heal();
    staying.wait_for_offers(2);
    // the new label was reported after the lease expired and was not replicated, so the agent is first offered the
    // configuration for its previous label
    relabeled.wait_for_offer_of(&other);
    for (agent, hash) in [(&mut staying, &after), (&mut relabeled, &other)] {
        agent.apply();
        for slot in [1, 2, 3] {
            wait_for_config(&cluster, slot, agent, minority, hash);
        }
        let offers = agent.offers.len();
        agent.send_heartbeat();
        agent.listen();
        assert_eq!(agent.offers.len(), offers, "the configuration is offered once");
        assert_eq!(agent.renamed, 0);
    }
    for slot in [1, 2, 3] {
        wait_for_config(&cluster, slot, &mut moving, majority, &moved);
        assert_eq!(cluster[slot].agents().len(), 3);
        cluster[slot].put_group(&format!("healed-{slot}"));
    }
    cluster[minority].wait_for_three_voters();
    // The rejected change did not happen.
    assert!(!cluster[minority].group_names().contains(&"never".to_owned()));
}

#[test]
fn a_follower_that_cannot_send_requests_makes_no_offers() {
    let cluster = AMPORA.cluster_on_a_net(&SETTINGS);
    let leader = cluster[1].leader();
    let follower = cluster.other_node(leader);
    let before = cluster[leader].assign("stays", "first: 1\n");
    let mut agent = configured_agent(&cluster, follower, "stays", &before);
    let losses_before = lease_losses(&cluster, follower);

    cluster.net().block_outbound(follower);
    eventually("the lease of the follower has ended", || lease_losses(&cluster, follower) > losses_before);
    let after = cluster[leader].assign("stays", "second: 2\n");
    // the follower still receives the log, which determines the desired configuration
    cluster[follower].until_agent(agent.uid, "the follower knows the new configuration", |view| {
        view.config.desired_hash.as_ref() == Some(&after)
    });
    for _ in 0..HEARTBEATS {
        agent.send_heartbeat();
        agent.listen();
        assert_eq!(agent.offers.len(), 1, "no offer after the end of the lease");
    }
    let dispatch = cluster[leader].restart(agent.uid);
    cluster[follower].call_until(&SHOW_DISPATCH.at([&dispatch]), "the follower knows the restart", |_| true);
    for _ in 0..HEARTBEATS {
        agent.send_heartbeat();
        agent.listen();
        assert_eq!(agent.restarts, 0, "no command after the end of the lease");
    }

    cluster.net().heal();
    agent.wait_for_offers(2);
    agent.apply();
    for slot in [1, 2, 3] {
        wait_for_config(&cluster, slot, &mut agent, follower, &after);
    }
    agent.wait_until("the restart", |agent| agent.restarts > 0);
    agent.send_heartbeat();
    agent.listen();
    assert_eq!((agent.offers.len(), agent.restarts), (2, 1), "each is delivered once");
}

#[test]
fn a_leader_that_nobody_can_call_gives_way_and_loses_its_lease() {
    let cluster = AMPORA.cluster_on_a_net(&[]);
    let old_leader = cluster[1].leader();
    let follower = cluster.other_node(old_leader);
    let before = cluster[old_leader].assign("stays", "first: 1\n");
    let mut served = configured_agent(&cluster, follower, "stays", &before);

    cluster.net().block_inbound(old_leader);
    let new_leader = wait_for_new_leader(&cluster, old_leader);
    let after = cluster[follower].assign("stays", "second: 2\n");
    served.wait_for_offer_of(&after);
    // The old leader can still call the new one, but must not keep its lease without the log.
    cluster[new_leader].until_member(old_leader, "the old leader has expired", |node| !node.live);
    assert!(cluster[old_leader].log().contains("check that they can connect to its peer address"));

    cluster.net().heal();
    cluster[new_leader].until_member(old_leader, "the old leader is back", |node| node.live);
    cluster[old_leader].put_group("healed");
}

#[test]
fn a_node_that_is_cut_off_marks_its_answers_and_sends_its_agents_away() {
    let cluster = AMPORA.cluster_on_a_net(&SETTINGS);
    let leader = cluster[1].leader();
    let cut_off = cluster.other_node(leader);
    let before = cluster[leader].assign("moves", "first: 1\n");
    let mut agent = configured_agent(&cluster, cut_off, "moves", &before);
    agent.next_address = Some(cluster[leader].opamp_addr);
    let fleet_gauge = "\nampora_agents{";
    eventually("the figures of the fleet", || cluster[cut_off].metrics().contains(fleet_gauge));

    cluster.net().isolate(cut_off);
    let after = cluster[leader].assign("moves", "second: 2\n");
    cluster[cut_off].until_cluster("the node knows that it has no quorum", |view| !view.quorum);
    let printed = cluster[cut_off].try_run(&["agents", "list"]).printed();
    assert!(printed.contains("connected") && printed.contains("warning: this may be outdated"), "{printed}");
    let metrics = cluster[cut_off].metrics();
    assert!(!metrics.contains(fleet_gauge) && metrics.contains("\nampora_raft_term "), "{metrics}");

    agent.wait_for_offer_of(&after);
    assert_eq!(agent.times_shed, 1);
    assert_eq!(cluster[cut_off].readiness().0, 200, "operators can still reach the node");
}
