//! Tests of polls that alternate between two nodes.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering;

use ampora_opamp::AgentHandler as _;
use ampora_proto::wire;
use futures_util::FutureExt as _;
use prost::Message as _;

use super::*;
use crate::connections::endpoint::AgentEndpoint;
use crate::ownership::timers;
use crate::ownership::transitions::drop_if_idle;
use crate::testing::link::{TestLink, link_nodes};
use crate::testing::{TestNodes, run, until};

/// An agent that polls over plain HTTP.
struct Poller {
    uid: InstanceUid,
    sequence: u64,
}

impl Poller {
    /// Returns the reply, or `None` if the agent is told to retry.
    async fn poll(&mut self, server: &Arc<AgentServer>) -> Option<wire::ServerToAgent> {
        self.send(server, wire::AgentToServer::default()).await
    }

    /// Like [`Self::poll`], with the additional fields of `parts`.
    async fn send(&mut self, server: &Arc<AgentServer>, parts: wire::AgentToServer) -> Option<wire::ServerToAgent> {
        let mut message = wire::AgentToServer {
            instance_uid: Bytes::copy_from_slice(self.uid.as_bytes()),
            sequence_num: self.sequence,
            capabilities: 0x1,
            ..parts
        };
        if self.sequence == 0 {
            message.agent_description = Some(wire::AgentDescription::default());
        }
        let client = ClientInfo {
            client: IpAddr::V4(Ipv4Addr::LOCALHOST),
            connection: 1,
            can_use_certificate: false,
            certificate_expiry: None,
            principal: None,
            server_url: None,
        };
        let endpoint = AgentEndpoint::new(server.clone());
        let polled = endpoint.poll(client, message.encode_to_vec().into());
        let reply = polled.await.ok()?;
        self.sequence += 1;
        Some(wire::ServerToAgent::decode(reply.bytes).unwrap())
    }

    /// Polls a node that must take the session over and serve the poll.
    ///
    /// A poll that outlasts its wait for the claim is told to retry, so this one is suspended until the grant.
    async fn take_over(&mut self, server: &Arc<AgentServer>) -> wire::ServerToAgent {
        let uid = self.uid;
        let mut poll = Box::pin(self.poll(server));
        let early_reply = (&mut poll).now_or_never();
        until(|| is_owned_here(&server.sessions, uid)).await;
        let reply = match early_reply {
            Some(reply) => reply,
            None => poll.await,
        };
        reply.expect("the poll should be served")
    }
}

fn new_poller() -> Poller {
    Poller {
        // The high bits set the version and variant of a UUIDv7.
        uid: InstanceUid::from_u128(5 | 7 << 76 | 8 << 60),
        sequence: 0,
    }
}

/// The session stays with its first owner while polls alternate between two nodes. See C-051 and C-101 in
/// `docs/internals/conformance.md`.
#[test]
fn polls_to_different_nodes_share_one_session() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let [link, _reverse_link] = link_nodes(&nodes);
        let mut agent = new_poller();
        for iteration in 0..20 {
            let server = nodes.node(if iteration % 2 == 0 { 2 } else { 1 });
            let reply = agent.poll(server).await.unwrap();
            assert!(iteration == 0 || reply.flags == 0, "{iteration}: the full state was requested again");
            // The owner refuses forwarded polls until it has seen its own grant.
            until(|| is_owned_here(&nodes.node(2).sessions, agent.uid)).await;
            assert_eq!(nodes.owner(agent.uid), Some(2));
        }
        // Half of the 20 polls reached node 1, which forwarded them.
        assert_eq!(link.forwarded_polls.load(Ordering::Relaxed), 10);
    });
}

/// A new agent's second poll reaches a node that has not seen the first claim yet. That node's own claim loses, so it
/// forwards the poll.
#[test]
fn poll_that_races_with_the_first_claim_joins_its_session() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let [link, _reverse_link] = link_nodes(&nodes);
        let (loser, winner, uid) = (nodes.node(1), nodes.node(2), new_poller().uid);
        let [mut first, mut second] = [0, 1].map(|sequence| Poller { uid, sequence });
        // The second poll queues a claim, and is suspended until the first claim has been granted.
        loser.reports.batches.set_paused(true);
        let mut second_poll = Box::pin(second.poll(loser));
        assert_eq!((&mut second_poll).now_or_never(), None);
        until(|| loser.reports.batches.backlog_len() == 1).await;
        assert_eq!(first.take_over(winner).await.flags, 0);
        loser.reports.batches.set_paused(false);
        assert_eq!(second_poll.await.expect("the poll should be served").flags, 0);
        assert_eq!(link.forwarded_polls.load(Ordering::Relaxed), 1);
        // The losing claim may end after the reply.
        until(|| loser.sessions.registry.get(uid).is_none()).await;
        assert_eq!(nodes.owner(uid), Some(2));
    });
}

#[test]
fn takeover_from_an_unresponsive_owner_happens_at_most_once_a_minute() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let links = link_nodes(&nodes);
        let mut agent = new_poller();
        assert!(agent.poll(nodes.node(2)).await.is_some());
        until(|| nodes.owner(agent.uid) == Some(2)).await;
        for link in &links {
            link.is_connected.store(false, Ordering::Relaxed);
        }
        agent.take_over(nodes.node(1)).await;
        until(|| nodes.owner(agent.uid) == Some(1)).await;
        let former_owner = nodes.node(2);
        until(|| former_owner.sessions.registry.get(agent.uid).is_none()).await;
        // The other node may take the session back once.
        agent.take_over(former_owner).await;
        until(|| nodes.owner(agent.uid) == Some(2)).await;
        let former_owner = nodes.node(1);
        until(|| former_owner.sessions.registry.get(agent.uid).is_none()).await;
        assert!(agent.poll(former_owner).await.is_none(), "the agent is told to retry");
        assert_eq!(nodes.owner(agent.uid), Some(2));
        nodes.advance(60_000);
        agent.take_over(former_owner).await;
        until(|| nodes.owner(agent.uid) == Some(1)).await;
    });
}

/// Returns an agent that node 2 owns. Node 1 can neither reach node 2 over `link` nor commit a claim.
async fn prepare_slow_takeover(nodes: &TestNodes, link: &TestLink) -> Poller {
    let mut agent = new_poller();
    assert!(agent.poll(nodes.node(2)).await.is_some());
    until(|| is_owned_here(&nodes.node(2).sessions, agent.uid)).await;
    link.is_connected.store(false, Ordering::Relaxed);
    nodes.node(1).reports.batches.set_paused(true);
    agent
}

#[test]
fn takeover_that_outlasts_its_poll_keeps_the_session() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let [link, _reverse_link] = link_nodes(&nodes);
        let mut agent = prepare_slow_takeover(&nodes, &link).await;
        let server = nodes.node(1);
        assert!(agent.poll(server).await.is_none(), "the agent is told to retry");
        server.reports.batches.set_paused(false);
        until(|| is_owned_here(&server.sessions, agent.uid)).await;
        assert_eq!(nodes.owner(agent.uid), Some(1));
        assert!(agent.poll(server).await.is_some());
    });
}

#[test]
fn goodbye_during_a_slow_takeover_disconnects_the_agent() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let [link, _reverse_link] = link_nodes(&nodes);
        let mut agent = prepare_slow_takeover(&nodes, &link).await;
        let server = nodes.node(1);
        let goodbye =
            wire::AgentToServer { agent_disconnect: Some(wire::AgentDisconnect::default()), ..Default::default() };
        assert!(agent.send(server, goodbye).await.is_none());
        assert_eq!(server.sessions.registry.transport(agent.uid), None);
    });
}

#[test]
fn forwarded_poll_is_never_forwarded_again() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let exchange = ForwardedPoll {
            client: IpAddr::V4(Ipv4Addr::LOCALHOST),
            principal: None,
            headers: Vec::new(),
            body: wire::AgentToServer {
                instance_uid: Bytes::copy_from_slice(new_poller().uid.as_bytes()),
                ..Default::default()
            }
            .encode_to_vec()
            .into(),
        };
        let reply = serve_poll(nodes.node(1), exchange.clone()).await;
        assert_eq!(reply.status, MISDIRECTED);
        let malformed = ForwardedPoll { body: Bytes::from_static(&[0xff]), ..exchange };
        assert_eq!(serve_poll(nodes.node(1), malformed).await.status, BAD_REQUEST);
        assert_eq!(nodes.owner(new_poller().uid), None);
    });
}

/// The agent times out once, before its polling interval is known.
#[test]
fn agent_that_polls_every_ten_minutes_times_out_only_once() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let server = nodes.node(1);
        let mut agent = new_poller();
        for iteration in 0..4 {
            until(|| server.node.may_act()).await;
            assert!(agent.poll(server).await.is_some());
            until(|| is_owned_here(&server.sessions, agent.uid)).await;
            // The first timeout comes after three minutes, and the node estimates the interval from the time of it.
            let checked_after_ms = if iteration == 0 { 200_000 } else { 600_000 };
            nodes.advance(checked_after_ms);
            timers::sweep(&server.owner).await;
            let presence = server.sessions.presence(agent.uid);
            let is_connected = presence.is_some_and(|presence| presence.connected && presence.silent_ms < 90_000);
            assert_eq!(is_connected, iteration > 0, "after poll {iteration}: {presence:?}");
            if iteration == 0 {
                until(|| nodes.owner(agent.uid).is_none()).await;
                drop_if_idle(&server.sessions, agent.uid);
                assert!(server.sessions.registry.get(agent.uid).is_none());
                nodes.advance_with_ticks(600_000 - checked_after_ms).await;
            }
        }
        // The agent does time out after three of its intervals, which is 30 minutes.
        nodes.advance(1_300_000);
        timers::sweep(&server.owner).await;
        until(|| nodes.owner(agent.uid).is_none()).await;
    });
}
