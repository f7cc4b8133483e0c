//! Tests of session ownership across reconnects, node failures and conflicts.

use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{CreateDispatch, ForgetAgent, Proposal};
use ampora_fleet::records::{DeliveryState, DispatchAction, ReleaseReason, Target};
use ampora_ids::NodeId;

use crate::offers::delivery::hand_over;
use crate::ownership::transitions;
use crate::sessions::Sessions;
use crate::sessions::agent::Agent;
use crate::sessions::wake::Wakeup;
use crate::testing::{TestAgent, TestNodes, run, until};

/// The flag with which a reply requests the full state of the agent.
const FULL_STATE: u64 = 1;

/// Returns the uid that a reply assigns, if any.
fn new_uid(reply: &ampora_proto::wire::ServerToAgent) -> Option<Vec<u8>> {
    let identification = reply.agent_identification.as_ref()?;
    Some(identification.new_instance_uid.to_vec())
}

/// Returns the state that a node keeps for `client`.
fn agent(sessions: &Sessions, client: &TestAgent) -> std::sync::Arc<Agent> {
    sessions.registry.get(client.uid).unwrap()
}

#[test]
fn later_connection_wins_and_the_previous_owner_detaches() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut first = TestAgent::new(nodes.node(1), 1, 10);
        first.connect().await;
        assert_eq!(nodes.owner(first.uid), Some(1));
        let mut second = first.reconnect_to(nodes.node(2), 20);
        second.connect().await;
        assert_eq!(nodes.owner(first.uid), Some(2));
        let server_side = agent(&nodes.node(1).sessions, &first);
        until(|| server_side.with(|state| state.ownership.fence().is_none() && !state.ownership.is_connected())).await;
        until(|| first.was_woken(Wakeup::Ping)).await;
        // A late message on the old socket changes nothing.
        first.heartbeat().await;
        assert_eq!(nodes.owner(first.uid), Some(2));
        // Neither does closing that socket.
        transitions::leave(&nodes.node(1).owner, &server_side, first.source.connection(), ReleaseReason::Lost);
        assert!(nodes.node(1).sessions.registry.get(first.uid).is_none());
        assert_eq!(nodes.owner(first.uid), Some(2));
    });
}

#[test]
fn agent_that_alternates_between_nodes_keeps_its_uid() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut client = TestAgent::new(nodes.node(1), 1, 1);
        for connection in 2..8 {
            assert_eq!(new_uid(&client.send_description().await), None);
            assert_eq!(new_uid(&client.heartbeat().await), None);
            let server = client.server.clone();
            if let Some(agent) = server.sessions.registry.get(client.uid) {
                transitions::leave(&server.owner, &agent, client.source.connection(), ReleaseReason::Lost);
            }
            let next = nodes.node(if connection % 2 == 0 { 1 } else { 2 });
            client = client.reconnect_to(next, connection);
            nodes.advance(1_000);
        }
    });
}

/// Delays a claim until another node owns the session. Returns the client whose claim is late, and the client that
/// overtook it.
async fn overtake_claim(nodes: &TestNodes) -> (TestAgent, TestAgent) {
    let server = nodes.node(1);
    server.reports.batches.suspend();
    let mut late = TestAgent::new(server, 1, 10);
    late.send_description().await;
    until(|| server.reports.batches.backlog_len() == 1).await;
    let mut newer = late.reconnect_to(nodes.node(2), 20);
    newer.connect().await;
    assert_eq!(nodes.owner(late.uid), Some(2));
    server.reports.batches.resume(server.node.liveness.epoch());
    until(|| late.was_woken(Wakeup::Ping)).await;
    (late, newer)
}

#[test]
fn a_late_claim_of_a_dead_connection_gives_up() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let (late, _newer) = overtake_claim(&nodes).await;
        let agent = agent(&nodes.node(1).sessions, &late);
        until(|| agent.with(|state| !state.ownership.is_claiming())).await;
        assert_eq!(nodes.owner(late.uid), Some(2));
    });
}

#[test]
fn a_late_claim_of_a_live_connection_wins() {
    run(async {
        let nodes = TestNodes::start(2).await;
        nodes.freeze_clock();
        let (late, _newer) = overtake_claim(&nodes).await;
        let agent = agent(&nodes.node(1).sessions, &late);
        nodes.advance(1);
        late.wake.record_pong(None, nodes.node(1).node.clock.boot_time());
        until(|| nodes.owner(late.uid) == Some(1)).await;
        until(|| agent.with(|state| state.ownership.is_owned())).await;
    });
}

#[test]
fn node_declared_dead_starts_a_new_epoch_and_reclaims_its_agents() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let (mut staying, mut moving) = (TestAgent::new(nodes.node(2), 1, 10), TestAgent::new(nodes.node(2), 2, 11));
        staying.connect().await;
        moving.connect().await;
        let old_epoch = nodes.node(2).node.liveness.epoch();
        nodes.expire_lease(2).await;
        assert_eq!(nodes.owner(staying.uid), None);
        assert!(!nodes.node(2).node.may_act());
        // One agent has moved to another node in the meantime.
        let mut elsewhere = moving.reconnect_to(nodes.node(1), 30);
        elsewhere.connect().await;
        assert_eq!(nodes.owner(moving.uid), Some(1));
        nodes.resume_renewals(2);
        until(|| nodes.owner(staying.uid) == Some(2)).await;
        let epoch = nodes.node(2).node.liveness.epoch();
        assert!(epoch > old_epoch, "{epoch:?}");
        assert_eq!(nodes.session(staying.uid).map(|s| s.epoch), Some(epoch));
        until(|| nodes.node(2).node.may_act()).await;
        assert_eq!(nodes.owner(moving.uid), Some(1));
        let moved = agent(&nodes.node(2).sessions, &moving);
        until(|| moved.with(|state| !state.ownership.is_connected())).await;
        // Reports are committed again.
        staying.report_health("well").await;
        until(|| {
            let view = nodes.consensus.view();
            let record = view.fleet.agent_record(staying.uid).unwrap();
            record.health.as_ref().is_some_and(|h| &*h.status == "well")
        })
        .await;
    });
}

#[test]
fn pending_reports_are_dropped_when_the_session_moves() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut first = TestAgent::new(nodes.node(1), 1, 10);
        first.connect().await;
        first.report_health("one").await;
        let status = || {
            let view = nodes.consensus.view();
            let record = view.fleet.agent_record(first.uid)?;
            record.health.as_ref().map(|health| health.status.to_string())
        };
        until(|| status().as_deref() == Some("one")).await;
        until(|| nodes.node(1).reports.batches.is_idle()).await;
        // This report is throttled for a minute.
        first.report_health("old").await;
        let mut second = first.reconnect_to(nodes.node(2), 20);
        second.send_description().await;
        let server_side = agent(&nodes.node(1).sessions, &first);
        until(|| server_side.with(|state| !state.ownership.is_connected())).await;
        transitions::leave(
            &nodes.node(2).owner,
            &agent(&nodes.node(2).sessions, &second),
            second.source.connection(),
            ReleaseReason::Lost,
        );
        until(|| nodes.session(first.uid).is_none()).await;
        let mut third = first.reconnect_to(nodes.node(1), 11);
        let reply = third.heartbeat().await;
        assert_eq!(reply.flags & FULL_STATE, FULL_STATE, "the full state is requested");
        until(|| nodes.owner(first.uid) == Some(1)).await;
        nodes.advance(120_000);
        // A new agent triggers a batch, which includes all due reports.
        let mut other = TestAgent::new(nodes.node(1), 2, 12);
        other.send_description().await;
        until(|| nodes.owner(other.uid) == Some(1)).await;
        let view = nodes.consensus.view();
        let record = view.fleet.agent_record(first.uid).unwrap();
        assert_eq!(record.health.as_ref().map(|h| h.status.to_string()).as_deref(), Some("one"));
    });
}

#[test]
fn a_node_with_an_expired_lease_acknowledges_messages_but_sends_no_deliveries() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut client = TestAgent::new(nodes.node(2), 1, 10);
        client.connect().await;
        nodes.stop_renewals(2).await;
        nodes.advance(9_500);
        assert!(!nodes.node(2).node.may_act());
        assert!(nodes.node(1).node.liveness.epoch().0 > 0);
        let reply = client.heartbeat().await;
        assert_eq!(&reply.instance_uid[..], client.uid.as_bytes());
        assert_eq!(nodes.owner(client.uid), Some(2), "the session is kept");
        let restart = Proposal::CreateDispatch(CreateDispatch {
            action: DispatchAction::Restart,
            target: Target::Agent(client.uid),
            requires: 0,
            expires_in_ms: 600_000,
        });
        let outcome = nodes.propose(restart.by_operator("".into())).await;
        let Outcome::Dispatch(dispatch) = outcome else {
            panic!("{outcome:?}");
        };
        let state = || {
            let view = nodes.consensus.view();
            let delivery = view.fleet.delivery(dispatch.id, client.uid);
            delivery.map(|delivery| delivery.state.clone())
        };
        hand_over(&nodes.node(2).offers, client.uid).await;
        assert_eq!(state(), Some(DeliveryState::Queued));
        nodes.resume_renewals(2);
        until(|| nodes.node(2).node.may_act()).await;
        until(|| state() == Some(DeliveryState::Sent)).await;
        assert_eq!(
            nodes.consensus.view().fleet.node(NodeId(2)).map(|n| n.epoch),
            Some(nodes.node(2).node.liveness.epoch())
        );
    });
}

#[test]
fn forgotten_agent_is_detached() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let mut client = TestAgent::new(nodes.node(1), 1, 10);
        client.connect().await;
        let fence = nodes.session(client.uid).map(|session| session.fence);
        let forget = Proposal::ForgetAgent(ForgetAgent { agent: client.uid, fence });
        nodes.propose(forget.by_operator("".into())).await;
        until(|| client.was_woken(Wakeup::Detached(client.uid))).await;
        until(|| nodes.node(1).sessions.registry.get(client.uid).is_none()).await;
    });
}

#[test]
fn reports_ignored_before_the_grant_are_requested_again() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut first = TestAgent::new(nodes.node(1), 1, 10);
        first.send_description().await;
        until(|| nodes.owner(first.uid) == Some(1)).await;
        let server = nodes.node(2);
        // Simulate a recent takeover, so that node 2 delays its claim.
        let later = server.node.clock.boot_time() + 600_000;
        server.owner.takeovers.record(first.uid, later);
        let mut second = first.reconnect_to(server, 20);
        second.send_description().await;
        until(|| server.reports.batches.is_idle()).await;
        let reply = second.send_description().await;
        assert_eq!(reply.flags & FULL_STATE, 0, "the agent has just sent its full state");
        second.report_health("sent too early").await;
        until(|| server.reports.batches.is_idle()).await;
        assert_eq!(nodes.owner(first.uid), Some(1));
        let reply = second.heartbeat().await;
        assert_eq!(reply.flags & FULL_STATE, FULL_STATE, "the fleet ignored the report");
    });
}

fn health_status(nodes: &TestNodes, client: &TestAgent) -> Option<String> {
    let view = nodes.consensus.view();
    let record = view.fleet.agent_record(client.uid)?;
    record.health.as_ref().map(|h| h.status.to_string())
}

#[test]
fn late_grant_drops_reports_from_a_closed_connection() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut live = TestAgent::new(nodes.node(1), 1, 10);
        live.send_description().await;
        until(|| nodes.owner(live.uid) == Some(1)).await;
        // The first message is read late, and the claim is slow.
        let slow_node = nodes.node(2);
        slow_node.reports.batches.set_paused(true);
        let mut dead = live.reconnect_to(slow_node, 20);
        dead.report_health("old").await;
        until(|| slow_node.reports.batches.backlog_len() == 1).await;
        let server_side = agent(&slow_node.sessions, &dead);
        transitions::leave(&slow_node.owner, &server_side, dead.source.connection(), ReleaseReason::Lost);
        live.report_health("new").await;
        until(|| health_status(&nodes, &dead).as_deref() == Some("new")).await;
        slow_node.reports.batches.set_paused(false);
        until(|| server_side.with(|state| !state.ownership.is_claiming())).await;
        // If the first node notices the takeover only after the release, it claims the agent again.
        until(|| nodes.owner(dead.uid) != Some(2)).await;
        assert_eq!(health_status(&nodes, &dead).as_deref(), Some("new"));
    });
}

#[test]
fn next_owner_requests_full_state_after_reports_were_dropped() {
    run(async {
        let nodes = TestNodes::start(3).await;
        let mut client = TestAgent::new(nodes.node(1), 1, 10);
        client.connect().await;
        transitions::leave(
            &nodes.node(1).owner,
            &agent(&nodes.node(1).sessions, &client),
            client.source.connection(),
            ReleaseReason::Lost,
        );
        until(|| nodes.session(client.uid).is_none()).await;
        let slow_node = nodes.node(2);
        slow_node.reports.batches.set_paused(true);
        let mut client = client.reconnect_to(slow_node, 20);
        client.report_health("dropped").await;
        let server_side = agent(&slow_node.sessions, &client);
        transitions::leave(&slow_node.owner, &server_side, client.source.connection(), ReleaseReason::Lost);
        slow_node.reports.batches.set_paused(false);
        until(|| server_side.with(|state| !state.ownership.is_claiming())).await;
        until(|| nodes.session(client.uid).is_none()).await;
        let mut client = client.reconnect_to(nodes.node(3), 30);
        let reply = client.heartbeat().await;
        assert_eq!(reply.flags & FULL_STATE, FULL_STATE, "the full state is requested");
        assert_eq!(health_status(&nodes, &client), None);
    });
}

#[test]
fn held_reports_are_committed_after_a_late_grant() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let slow_node = nodes.node(1);
        slow_node.reports.batches.set_paused(true);
        let mut client = TestAgent::new(slow_node, 1, 10);
        client.send_description().await;
        until(|| slow_node.reports.batches.backlog_len() == 1).await;
        client.report_health("early").await;
        slow_node.reports.batches.set_paused(false);
        until(|| health_status(&nodes, &client).as_deref() == Some("early")).await;
    });
}

#[test]
fn reports_dropped_when_an_earlier_session_moves_are_requested_again() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let slow_node = nodes.node(1);
        let mut client = TestAgent::new(slow_node, 1, 10);
        client.connect().await;
        slow_node.reports.batches.set_paused(true);
        let on_node_1 = agent(&slow_node.sessions, &client);
        transitions::leave(&slow_node.owner, &on_node_1, client.source.connection(), ReleaseReason::Lost);
        let mut returned = client.reconnect_to(slow_node, 11);
        returned.report_health("back").await;
        // Another node takes the session before the release is committed.
        let mut on_node_2 = client.reconnect_to(nodes.node(2), 20);
        on_node_2.send_description().await;
        until(|| nodes.owner(client.uid) == Some(2)).await;
        until(|| on_node_1.with(|state| state.session.resumable_sequence().is_none())).await;
        let server_side = agent(&nodes.node(2).sessions, &on_node_2);
        let connection = on_node_2.source.connection();
        transitions::leave(&nodes.node(2).owner, &server_side, connection, ReleaseReason::Lost);
        until(|| nodes.session(client.uid).is_none()).await;
        slow_node.reports.batches.set_paused(false);
        until(|| nodes.owner(client.uid) == Some(1)).await;
        let reply = returned.heartbeat().await;
        assert_eq!(reply.flags & FULL_STATE, FULL_STATE, "the full state is requested");
    });
}
