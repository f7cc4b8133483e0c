//! Tests that bodies follow an agent to its new node.

use std::sync::atomic::Ordering;

use ampora_fleet::records::ReleaseReason;
use ampora_proto::capabilities::agent::REPORTS_AVAILABLE_COMPONENTS;
use ampora_proto::wire::{self, ServerToAgentFlags};

use super::*;
use crate::testing::link::link_nodes;
use crate::testing::{TestAgent, TestNodes, run, until};

fn full_state() -> wire::AgentToServer {
    let components = [("exporters".to_owned(), wire::ComponentDetails::default())].into();
    wire::AgentToServer {
        agent_description: Some(wire::AgentDescription::default()),
        health: Some(wire::ComponentHealth { healthy: true, ..Default::default() }),
        effective_config: Some(wire::EffectiveConfig { config_map: Some(wire::AgentConfigMap::default()) }),
        available_components: Some(wire::AvailableComponents { components, hash: "list".into() }),
        ..Default::default()
    }
}

/// Moves an agent that has reported its full state from the first node to the second, where its sequence continues.
async fn move_agent(nodes: &TestNodes) -> TestAgent {
    let mut client = TestAgent::new(nodes.node(1), 1, 10);
    client.send(full_state()).await;
    client.wait_until_owned().await;
    client.leave(ReleaseReason::Drained);
    until(|| nodes.session(client.uid).is_none()).await;
    let mut client = client.reconnect_to(nodes.node(2), 20);
    assert_eq!(client.heartbeat().await.flags, 0);
    client.wait_until_owned().await;
    client
}

fn record(client: &TestAgent) -> Arc<AgentRecord> {
    owned_record(&client.server.node, client.uid).unwrap()
}

/// Waits until the agent's node is its body node, and asserts that this node has all three bodies.
async fn wait_for_new_body_node(client: &TestAgent) {
    until(|| record(client).body_node == client.server.node.id).await;
    let record = record(client);
    for hash in [record.effective, record.profile.components, record.health.as_ref().unwrap().body] {
        assert!(client.server.reports.bodies.get(hash.unwrap()).unwrap().is_some());
    }
}

#[test]
fn the_new_owner_copies_the_bodies_without_asking_the_agent() {
    run(async {
        let nodes = TestNodes::start(2).await;
        link_nodes(&nodes);
        let mut client = move_agent(&nodes).await;
        let tasks = &client.server.node.tasks;
        tasks.spawn(drive(client.server.reports.clone(), tasks.stopping()));
        wait_for_new_body_node(&client).await;
        assert_eq!(client.heartbeat().await.flags, 0);
    });
}

#[test]
fn the_new_owner_requests_the_full_state_if_the_body_node_is_unreachable() {
    run(async {
        let nodes = TestNodes::start(2).await;
        link_nodes(&nodes)[1].is_connected.store(false, Ordering::Relaxed);
        let mut client = move_agent(&nodes).await;
        let mut unreachable = BTreeSet::new();
        collect(&client.server.reports, client.uid, &mut unreachable).await;
        assert_eq!(unreachable, [NodeId(1)].into());
        assert_eq!(client.heartbeat().await.flags, ServerToAgentFlags::ReportFullState as u64);
        client.send(full_state()).await;
        wait_for_new_body_node(&client).await;
    });
}

#[test]
fn a_partial_report_leaves_the_body_node_unchanged_and_is_readable_there() {
    run(async {
        let nodes = TestNodes::start(2).await;
        link_nodes(&nodes);
        let mut client = move_agent(&nodes).await;
        client.report_unhealthy("broken").await;
        until(|| record(&client).health.as_ref().is_some_and(|health| !health.healthy)).await;
        let record = record(&client);
        assert_eq!(record.body_node, NodeId(1));
        assert!(
            fetch(&nodes.node(1).node, record.health.as_ref().unwrap().body.unwrap(), record.body_node).await.is_some()
        );
    });
}

#[test]
fn a_list_of_components_that_only_another_node_has_is_requested() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let mut client = move_agent(&nodes).await;
        client.capabilities |= REPORTS_AVAILABLE_COMPONENTS;
        let only_hash = wire::AvailableComponents { hash: "list".into(), ..Default::default() };
        let reply = client.send(wire::AgentToServer { available_components: Some(only_hash), ..full_state() }).await;
        assert_eq!(reply.flags, ServerToAgentFlags::ReportAvailableComponents as u64);
    });
}
