//! Tests of deliveries when agents move and nodes fail.

use std::sync::Arc;
use std::time::Duration;

use ampora_agents::node::LocalNode;
use ampora_agents::ownership::timers;
use ampora_agents::testing::{TTL, TestAgent, TestNodes, run, until};
use ampora_base::tasks::Tasks;
use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{CreateDispatch, Proposal};
use ampora_fleet::records::{
    AgentRecord, Counts, DeliveryError, DeliveryState, DispatchAction, DispatchState, ReleaseReason, Target,
};
use ampora_fleet::selector::Selector;
use ampora_ids::{DispatchId, InstanceUid};
use ampora_proto::session::RESTART_CONFIRM_MS;
use ampora_time::BootTime;

use crate::leases;

async fn create_restart(nodes: &TestNodes, target: Target) -> DispatchId {
    let create = Proposal::CreateDispatch(CreateDispatch {
        action: DispatchAction::Restart,
        target,
        requires: 0,
        expires_in_ms: 600_000,
    });
    let outcome = nodes.propose(create.by_operator("".into())).await;
    let Outcome::Dispatch(dispatch) = outcome else {
        panic!("{outcome:?}");
    };
    dispatch.id
}

fn delivery_state(nodes: &TestNodes, dispatch: DispatchId, agent: InstanceUid) -> Option<DeliveryState> {
    let view = nodes.consensus.view();
    let delivery = view.fleet.delivery(dispatch, agent)?;
    Some(delivery.state.clone())
}

/// Waits until the agent's session has a delivery, which happens only after the delivery is marked as sent.
async fn wait_until_session_has_delivery(client: &TestAgent) {
    until(|| {
        let agent = client.server.sessions.registry.get(client.uid);
        agent.is_some_and(|agent| agent.with(|state| !state.session.is_idle()))
    })
    .await;
}

fn spawn_task(node: &Arc<LocalNode>, tasks: &Tasks) {
    tasks.spawn(leases::hold(node.clone(), leases::DELIVERIES, Duration::ZERO, tasks.stopping(), super::perform));
}

#[test]
fn lease_holder_fails_deliveries_of_a_dead_node_without_resending() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let tasks = Tasks::new();
        spawn_task(&nodes.node(1).node, &tasks);
        let mut client = TestAgent::new(nodes.node(2), 1, 10);
        client.send_description().await;
        client.heartbeat().await;
        until(|| nodes.owner(client.uid) == Some(2)).await;
        let dispatch = create_restart(&nodes, Target::Agent(client.uid)).await;
        let current_state = || delivery_state(&nodes, dispatch, client.uid);
        until(|| current_state() == Some(DeliveryState::Sent)).await;
        wait_until_session_has_delivery(&client).await;
        nodes.expire_lease(2).await;
        let unknown = DeliveryState::Failed(DeliveryError::OutcomeUnknown);
        until(|| current_state() == Some(unknown.clone())).await;
        nodes.resume_renewals(2);
        until(|| nodes.owner(client.uid) == Some(2)).await;
        let agent = nodes.node(2).sessions.registry.get(client.uid).unwrap();
        until(|| agent.fence().is_some()).await;
        let unsolicited = nodes.node(2).sessions.next_unsolicited(&agent, client.source.connection(), BootTime::ZERO);
        assert!(unsolicited.is_none_or(|outgoing| outgoing.message.command.is_none()));
        assert_eq!(current_state(), Some(unknown));
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}

#[test]
fn restart_succeeds_if_the_agent_reconnects_to_another_node() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut client = TestAgent::new(nodes.node(2), 1, 10);
        client.send_description().await;
        until(|| nodes.owner(client.uid) == Some(2)).await;
        let dispatch = create_restart(&nodes, Target::Agent(client.uid)).await;
        let agent = nodes.node(2).sessions.registry.get(client.uid).unwrap();
        let mut outgoing = None;
        until(|| {
            outgoing = nodes.node(2).sessions.next_unsolicited(&agent, client.source.connection(), BootTime::ZERO);
            outgoing.is_some()
        })
        .await;
        let ids = outgoing.map(|outgoing| outgoing.delivery_ids).unwrap_or_default();
        agent.with(|state| state.session.record_written(None, &ids, BootTime::ZERO));
        let mut moved_client = client.reconnect_to(nodes.node(1), 20);
        moved_client.send_description().await;
        until(|| delivery_state(&nodes, dispatch, client.uid) == Some(DeliveryState::Succeeded)).await;
    });
}

#[test]
fn unwritten_delivery_fails_when_the_agent_moves_to_another_node() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let tasks = Tasks::new();
        tasks.spawn(timers::drive(nodes.node(2).owner.clone(), tasks.stopping()));
        let mut client = TestAgent::new(nodes.node(2), 1, 10);
        client.send_description().await;
        until(|| nodes.owner(client.uid) == Some(2)).await;
        let dispatch = create_restart(&nodes, Target::Agent(client.uid)).await;
        let current_state = || delivery_state(&nodes, dispatch, client.uid);
        until(|| current_state() == Some(DeliveryState::Sent)).await;
        wait_until_session_has_delivery(&client).await;
        client.leave(ReleaseReason::Lost);
        until(|| nodes.owner(client.uid).is_none()).await;
        let mut moved_client = client.reconnect_to(nodes.node(1), 20);
        moved_client.send_description().await;
        let unconfirmed = DeliveryState::Failed(DeliveryError::Unconfirmed);
        until(|| current_state() == Some(unconfirmed.clone())).await;
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}

/// Dispatches a restart to an agent on node 1 and waits until the delivery is marked as sent.
async fn send_restart(nodes: &TestNodes, client: &TestAgent) -> DispatchId {
    let dispatch = create_restart(nodes, Target::Agent(client.uid)).await;
    let agent = nodes.node(1).sessions.registry.get(client.uid).unwrap();
    let mut outgoing = None;
    until(|| {
        outgoing = nodes.node(1).sessions.next_unsolicited(
            &agent,
            client.source.connection(),
            nodes.node(1).node.clock.boot_time(),
        );
        outgoing.is_some()
    })
    .await;
    let (ids, now) =
        (outgoing.map(|outgoing| outgoing.delivery_ids).unwrap_or_default(), nodes.node(1).node.clock.boot_time());
    agent.with(|state| state.session.record_written(None, &ids, now));
    until(|| delivery_state(nodes, dispatch, client.uid) == Some(DeliveryState::Sent)).await;
    dispatch
}

#[test]
fn error_of_an_unconfirmed_restart_names_the_cause() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        let tasks = Tasks::new();
        tasks.spawn(timers::drive(server.owner.clone(), tasks.stopping()));
        for (number, expected) in [
            (1, "not healthy again within 120 s: out of disk"),
            (2, "came back as another agent"),
            (3, "no restart was seen"),
        ] {
            let mut client = TestAgent::new(server, number, 10 * u64::try_from(number).unwrap());
            client.connect().await;
            let dispatch = send_restart(&nodes, &client).await;
            match number {
                1 => {
                    client.report_unhealthy("out of disk").await;
                    let is_unhealthy =
                        |record: &AgentRecord| record.health.as_ref().is_some_and(|health| !health.healthy);
                    let view = || nodes.consensus.view();
                    until(|| view().fleet.agent(client.uid).is_some_and(|record| is_unhealthy(record))).await;
                }
                2 => {
                    client.leave(ReleaseReason::Lost);
                    TestAgent::new(server, 99, 99).connect().await;
                    until(|| nodes.owner(client.uid).is_none()).await;
                }
                _ => drop(client.heartbeat().await),
            }
            nodes.advance(RESTART_CONFIRM_MS);
            let mut last_state = None;
            until(|| {
                last_state = delivery_state(&nodes, dispatch, client.uid);
                matches!(last_state, Some(DeliveryState::Failed(_)))
            })
            .await;
            let Some(DeliveryState::Failed(DeliveryError::AgentFailed(text))) = &last_state else {
                panic!("{last_state:?}");
            };
            assert!(text.contains(expected), "{text}");
        }
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}

#[test]
fn a_selector_is_expanded_by_the_holder_and_delivered_by_the_owners() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let tasks = Tasks::new();
        spawn_task(&nodes.node(1).node, &tasks);
        let mut clients = Vec::new();
        for (node_number, uid) in [(1, 1_u64), (2, 2), (2, 3)] {
            let mut client = TestAgent::new(nodes.node(node_number), u128::from(uid), 10 + uid);
            client.send_description().await;
            until(|| nodes.owner(client.uid) == Some(uid.min(2))).await;
            clients.push(client);
        }
        let dispatch = create_restart(&nodes, Target::Selector(Selector::everyone())).await;
        nodes.node(2).offers.accepted.add(dispatch);
        until(|| {
            let clients = clients.iter();
            clients.filter(|client| delivery_state(&nodes, dispatch, client.uid) == Some(DeliveryState::Sent)).count()
                == 3
        })
        .await;
        let view = nodes.consensus.view();
        let record = view.fleet.dispatch(dispatch).unwrap();
        assert_eq!(record.state, DispatchState::Active);
        assert_eq!(record.counts, Counts { sent: 3, ..Counts::default() });
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}
