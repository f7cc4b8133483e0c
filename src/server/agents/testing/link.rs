//! Test support: sockets and calls between two agent servers, without a network.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ampora_cluster::peer::{AgentActivity, ForwardedPoll, ForwardedReply, ProbeResult};
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_opamp::{AgentHandler, ClientInfo};
use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::TestNodes;
use crate::connections::endpoint::{AgentEndpoint, AgentSocket};
use crate::connections::forward::serve_poll;
use crate::identity::probe;
use crate::node::remote::RemoteNodes;
use crate::server::AgentServer;

/// An in-memory link to another node.
pub(crate) struct TestLink {
    to: Arc<AgentServer>,
    pub(crate) is_connected: AtomicBool,
    pub(crate) forwarded_polls: AtomicU64,
}

impl TestLink {
    fn reach(&self) -> io::Result<&Arc<AgentServer>> {
        self.is_connected.load(Ordering::Relaxed).then_some(&self.to).ok_or(io::ErrorKind::NotConnected.into())
    }
}

impl RemoteNodes for TestLink {
    fn exchange(
        &self,
        node: NodeId,
        exchange: ForwardedPoll,
        _: Duration,
    ) -> BoxFuture<'_, io::Result<ForwardedReply>> {
        assert_eq!(node, self.to.node.id);
        self.forwarded_polls.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move { Ok(serve_poll(self.reach()?, exchange).await) })
    }

    fn last_seen(
        &self,
        _: NodeId,
        _: Vec<InstanceUid>,
        _: Duration,
    ) -> BoxFuture<'_, io::Result<Vec<Option<AgentActivity>>>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
    }

    fn probe(
        &self,
        _: NodeId,
        uid: InstanceUid,
        within_ms: u64,
        _: Duration,
    ) -> BoxFuture<'_, io::Result<ProbeResult>> {
        Box::pin(async move { self.reach().map(|to| probe::answer(&to.sessions, uid, within_ms)) })
    }

    fn body(&self, _: NodeId, hash: BodyHash, _: Duration) -> BoxFuture<'_, io::Result<Option<Bytes>>> {
        Box::pin(async move { Ok(self.reach()?.reports.bodies.get(hash)?.map(Bytes::from)) })
    }
}

/// Links two nodes in both directions.
pub(crate) fn link_nodes(nodes: &TestNodes) -> [Arc<TestLink>; 2] {
    [(1, 2), (2, 1)].map(|(from, to)| {
        let link = Arc::new(TestLink {
            to: nodes.node(to).clone(),
            is_connected: AtomicBool::new(true),
            forwarded_polls: AtomicU64::new(0),
        });
        assert!(nodes.node(from).node.remote_nodes.set(link.clone()).is_ok());
        link
    })
}

/// Opens a WebSocket from `client`, as the transport would.
pub(crate) fn open_socket(server: &Arc<AgentServer>, client: IpAddr) -> AgentSocket {
    let peer = ClientInfo {
        client,
        connection: 1,
        can_use_certificate: false,
        certificate_expiry: None,
        principal: None,
        server_url: None,
    };
    AgentEndpoint::new(server.clone()).connect(peer)
}
