//! The requests that this node sends to other nodes in order to serve agents.

use std::io;
use std::time::Duration;

use ampora_cluster::peer::{AgentActivity, ForwardedPoll, ForwardedReply, Peers, ProbeResult};
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use bytes::Bytes;
use futures_util::future::BoxFuture;

/// The requests that this node sends to other nodes in order to serve agents.
pub trait RemoteNodes: Send + Sync + 'static {
    /// Forwards a poll to the owner of the session.
    ///
    /// # Errors
    /// Fails if the node does not answer in time.
    fn exchange(
        &self,
        node: NodeId,
        poll: ForwardedPoll,
        timeout: Duration,
    ) -> BoxFuture<'_, io::Result<ForwardedReply>>;

    /// Asks a node when it last saw the given agents.
    ///
    /// # Errors
    /// Fails if the node does not answer in time.
    fn last_seen(
        &self,
        node: NodeId,
        uids: Vec<InstanceUid>,
        timeout: Duration,
    ) -> BoxFuture<'_, io::Result<Vec<Option<AgentActivity>>>>;

    /// Asks a node whether one of its agents has proven to be alive in the last `within_ms`.
    ///
    /// # Errors
    /// Fails if the node does not answer in time.
    fn probe(
        &self,
        node: NodeId,
        uid: InstanceUid,
        within_ms: u64,
        timeout: Duration,
    ) -> BoxFuture<'_, io::Result<ProbeResult>>;

    /// Fetches a body that an agent reported to a node. Returns `None` if the node does not have it.
    ///
    /// # Errors
    /// Fails if the node does not answer in time.
    fn body(&self, node: NodeId, hash: BodyHash, timeout: Duration) -> BoxFuture<'_, io::Result<Option<Bytes>>>;
}

impl RemoteNodes for Peers {
    fn exchange(
        &self,
        node: NodeId,
        poll: ForwardedPoll,
        timeout: Duration,
    ) -> BoxFuture<'_, io::Result<ForwardedReply>> {
        Box::pin(Peers::exchange(self, node, poll, timeout))
    }

    fn last_seen(
        &self,
        node: NodeId,
        uids: Vec<InstanceUid>,
        timeout: Duration,
    ) -> BoxFuture<'_, io::Result<Vec<Option<AgentActivity>>>> {
        Box::pin(Peers::last_seen(self, node, uids, timeout))
    }

    fn probe(
        &self,
        node: NodeId,
        uid: InstanceUid,
        within_ms: u64,
        timeout: Duration,
    ) -> BoxFuture<'_, io::Result<ProbeResult>> {
        Box::pin(Peers::probe(self, node, uid, within_ms, timeout))
    }

    fn body(&self, node: NodeId, hash: BodyHash, timeout: Duration) -> BoxFuture<'_, io::Result<Option<Bytes>>> {
        Box::pin(Peers::body(self, node, hash, timeout))
    }
}
