//! Tests that tell an agent that moves between nodes from two agents that share a uid.

use super::*;
use crate::sessions::wake::Wakeup;
use crate::testing::link::link_nodes;
use crate::testing::{TestAgent, TestNodes, run, until};

/// Starts two linked nodes whose clock is frozen, and moves an agent from the first to the second. Returns its sockets.
async fn start_with_a_move() -> (TestNodes, TestAgent, TestAgent) {
    let nodes = TestNodes::start(2).await;
    link_nodes(&nodes);
    nodes.freeze_clock();
    let mut first = TestAgent::new(nodes.node(1), 1, 10);
    first.connect().await;
    let mut second = first.reconnect_to(nodes.node(2), 20);
    second.connect().await;
    wait_until_displaced(&first).await;
    (nodes, first, second)
}

async fn wait_until_displaced(client: &TestAgent) {
    let agent = client.server.sessions.registry.get(client.uid).unwrap();
    until(|| !agent.lock().ownership.is_connected()).await;
}

#[test]
fn duplicate_uid_stays_with_the_first_agent_and_the_second_gets_a_new_uid() {
    run(async {
        let (nodes, mut first, mut second) = start_with_a_move().await;
        first.answer_ping().await;
        // The first heartbeat may have been in flight during the move. Two more prove that the first agent is alive.
        for (pause_ms, owner) in [(0, 2), (2_000, 2), (2_000, 1)] {
            nodes.advance(pause_ms);
            assert_eq!(first.heartbeat().await.agent_identification, None);
            until(|| nodes.owner(first.uid) == Some(owner)).await;
        }
        first.was_woken(Wakeup::Ping);
        assert!(!second.answer_ping().await, "the first agent has not answered the probe yet");
        assert!(!first.answer_ping().await);
        assert!(second.answer_ping().await);
        let assigned = second.heartbeat().await.agent_identification.unwrap().new_instance_uid;
        assert_eq!(nodes.owner(first.uid), Some(1));
        assert_eq!(first.heartbeat().await.agent_identification, None);
        let uid = InstanceUid::from_slice(&assigned).unwrap();
        until(|| nodes.owner(uid) == Some(2)).await;
    });
}

#[test]
fn agent_keeps_its_uid_if_the_claim_of_an_abandoned_socket_displaces_it() {
    run(async {
        let (nodes, _first, second) = start_with_a_move().await;
        let mut abandoned = second.reconnect_to(nodes.node(1), 11);
        let mut last = second.reconnect_to(nodes.node(2), 21);
        last.send_description().await;
        abandoned.connect().await;
        assert!(!last.answer_ping().await);
        // A node takes over the same session only once in five seconds.
        nodes.advance(5_000);
        assert!(!last.answer_ping().await, "the abandoned socket has not answered the probe");
        last.wait_until_owned().await;
        assert_eq!(last.heartbeat().await.agent_identification, None);
    });
}

#[test]
fn late_messages_on_the_old_socket_do_not_take_the_session_back() {
    run(async {
        let (nodes, mut first, mut second) = start_with_a_move().await;
        for _ in 0..3 {
            nodes.advance(1_500);
            first.heartbeat().await;
        }
        assert!(!nodes.node(1).sessions.registry.get(first.uid).unwrap().lock().ownership.is_connected());
        assert_eq!(second.heartbeat().await.agent_identification, None);
    });
}

#[test]
fn the_pong_of_a_gateway_counts_only_with_a_later_message_of_the_agent() {
    run(async {
        let nodes = TestNodes::start(1).await;
        nodes.freeze_clock();
        let server = nodes.node(1);
        let mut client = TestAgent::new(server, 1, 10);
        client.connect().await;
        let uid = client.uid;
        assert_eq!(answer(&server.sessions, uid, 1_000), ProbeResult::Silent);
        assert!(client.was_woken(Wakeup::Ping));
        client.heartbeat().await;
        assert_eq!(answer(&server.sessions, uid, 1_000), ProbeResult::Silent, "the message may be late");
        let now = server.node.clock.boot_time();
        client.wake.record_pong(Some(now), now);
        assert_eq!(answer(&server.sessions, uid, 1_000), ProbeResult::Undecided);
        client.heartbeat().await;
        assert_eq!(answer(&server.sessions, uid, 1_000), ProbeResult::Alive);
        nodes.advance(1_001);
        assert_eq!(answer(&server.sessions, uid, 1_000), ProbeResult::Silent, "the ping preceded the takeover");
    });
}
