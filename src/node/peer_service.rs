//! Handles calls from other nodes: Raft requests, joins, forwarded polls and reads of local data.

use std::sync::{Arc, OnceLock};

use ampora_agents::connections::forward;
use ampora_agents::flow;
use ampora_agents::identity::probe;
use ampora_agents::server::AgentServer;
use ampora_api::http::backend::ClusterUsage;
use ampora_base::tasks::Tasks;
use ampora_cluster::Peering;
use ampora_cluster::peer::{
    AgentActivity, ForwardedPoll, ForwardedReply, Hello, JoinAccepted, JoinRequest, JoinResponse, KeyHash,
    MemberAddress, NodeUsage, PeerHandler, PeerIdentity, ProbeResult,
};
use ampora_cluster::{KeySharing, origin, seeds};
use ampora_fleet::outcome::{JoinGrant, Rejection};
use ampora_fleet::proposal::RedeemJoinToken;
use ampora_fleet::records::Peer;
use ampora_fleet::state::{Feature, Fleet};
use ampora_history::reader::HistoryReader;
use ampora_ids::{BodyHash, InstanceUid, KeyId, NodeId};
use ampora_raft::{Consensus, ProposeError, RaftRequest, RaftResponse};
use ampora_secrets::Key;
use ampora_storage_history::query::{PartialPage, Query};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::usage::UsageMeter;

/// The HTTP status returned for a forwarded poll that this node cannot serve. The agent retries.
const UNAVAILABLE: u16 = 503;

/// The handler of peer calls. Its parts are set during startup, because the peer listener opens
/// before the Raft log starts.
#[derive(Debug)]
pub struct PeerService {
    /// The node ID stored in the data directory. While the log loads, this ID tells other seed nodes that this node
    /// already has data.
    stored_node_id: Option<NodeId>,
    /// The replicated log and the connections to other nodes; `None` until the log has started.
    log: watch::Sender<Option<(Consensus, Arc<Peering>)>>,
    server: OnceLock<Arc<AgentServer>>,
    history: OnceLock<Arc<HistoryReader>>,
    meter: OnceLock<Arc<UsageMeter>>,
    keys: OnceLock<KeySharing>,
}

impl PeerService {
    /// Creates the service without a log or agent server.
    #[must_use]
    pub fn new(stored_node_id: Option<NodeId>) -> Arc<Self> {
        Arc::new(Self {
            stored_node_id,
            log: watch::Sender::new(None),
            server: OnceLock::new(),
            history: OnceLock::new(),
            meter: OnceLock::new(),
            keys: OnceLock::new(),
        })
    }

    /// Starts serving the calls that need the log.
    pub fn set_log(&self, consensus: Consensus, peering: Arc<Peering>) {
        self.log.send_replace(Some((consensus, peering)));
    }

    /// Starts serving the calls about agents and their history.
    pub fn set_server(&self, server: Arc<AgentServer>, reader: Arc<HistoryReader>) {
        drop(self.history.set(reader));
        drop(self.server.set(server));
    }

    /// Starts serving the calls about the secrets key.
    pub(super) fn set_keys(&self, keys: KeySharing) {
        drop(self.keys.set(keys));
    }

    /// Starts serving the calls about resource usage.
    pub(super) fn set_meter(&self, meter: Arc<UsageMeter>) {
        drop(self.meter.set(meter));
    }

    /// Measures the resource usage of all members. Returns `None` while this node is starting.
    pub(super) async fn cluster_usage(&self) -> Option<ClusterUsage> {
        Some(self.meter.get()?.measure_cluster().await)
    }

    async fn wait_for_log(&self) -> (Consensus, Arc<Peering>) {
        let mut changes = self.log.subscribe();
        loop {
            let log = changes.borrow_and_update().clone();
            if let Some(log) = log {
                return log;
            }
            if changes.changed().await.is_err() {
                // Unreachable, because `self` owns the sender.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns the hash of the join token to redeem for a caller. For a seed node, which authenticates with the shared
    /// secret, a new token is created.
    async fn resolve_join_token(&self, caller: KeyHash, key: KeyHash, join: &JoinRequest) -> Result<KeyHash, String> {
        let (consensus, peering) = self.wait_for_log().await;
        if peering.shared_key().is_none_or(|shared| shared.key_hash() != caller) {
            return Ok(caller);
        }
        if self.server.get().is_none() {
            return Err("it is starting, or waiting for a quorum".to_owned());
        }
        // Check the feature level first, because `prepare_admission` may remove the member that has the same address.
        let level = join.level;
        let current = consensus.view().fleet.meta().feature_level;
        if level < current {
            return Err(describe_rejection(&Rejection::LevelTooLow { level, current }).1);
        }
        seeds::prepare_admission(&consensus, key, &join.peer_address).await
    }

    /// Redeems a join token, which adds the node with `key` to the cluster.
    async fn admit(&self, token: KeyHash, key: KeyHash, join: JoinRequest) -> JoinResponse {
        let (consensus, peering) = self.wait_for_log().await;
        let node = consensus.status().node;
        let proposal = RedeemJoinToken {
            hash: token,
            peer: Peer {
                id: join.wanted.unwrap_or_default(),
                key,
                address: join.peer_address.clone(),
                level: join.level,
            },
            name: join.name.clone(),
        };
        let proposed = consensus.propose(origin::of_node(node), proposal).await;
        let (code, message) = match proposed {
            Ok(Ok(JoinGrant { node, lineage })) => {
                // Trust the new node's key before responding.
                peering.clone().sync_now(consensus.clone()).await;
                tracing::info!(
                    joined.node = node.0,
                    joined.name = %join.name,
                    joined.address = %join.peer_address,
                    joined.version = %join.version,
                    "a node joined the cluster"
                );
                let view = consensus.view();
                return JoinResponse::Joined(JoinAccepted {
                    node,
                    cluster_id: lineage,
                    members: other_members(&view.fleet, node),
                });
            }
            Ok(Err(rejection)) => describe_rejection(&rejection),
            Err(error) => ("unavailable", describe_unavailable(&error)),
        };
        tracing::warn!(
            reason = code,
            joining.name = %join.name,
            joining.address = %join.peer_address,
            joining.version = %join.version,
            "a join request was refused: {}",
            message
        );
        JoinResponse::Refused { code: code.into(), text: message.into() }
    }
}

/// Returns all members except the joining node.
fn other_members(fleet: &Fleet, joining_node: NodeId) -> Vec<MemberAddress> {
    let others = fleet.peers().filter(|peer| peer.id != joining_node);
    let members = others.map(|peer| MemberAddress { node: peer.id, key: peer.key, address: peer.address.clone() });
    members.collect()
}

/// Returns the error code and message for a rejected join.
fn describe_rejection(rejection: &Rejection) -> (&'static str, String) {
    if let Rejection::LevelTooLow { level, current } = rejection {
        let text = format!(
            "the cluster uses feature level {current}, but this node supports at most \
             {level}: use a newer version"
        );
        return ("incompatible_version", text);
    }
    let codes = [
        (Rejection::JoinTokenUnknown, "join_token_unknown"),
        (Rejection::JoinTokenExpired, "join_token_expired"),
        (Rejection::JoinTokenSpent, "join_token_spent"),
    ];
    let code = codes.iter().find(|(candidate, _)| candidate == rejection);
    let code = match code {
        Some((_, code)) => code,
        None if matches!(rejection, Rejection::NodeIdTaken(_)) => "node_id_taken",
        None => "refused",
    };
    (code, rejection.to_string())
}

fn describe_unavailable(error: &ProposeError) -> String {
    format!("the cluster cannot accept new nodes at the moment: {error}")
}

impl PeerHandler for PeerService {
    fn raft(&self, from: NodeId, request: RaftRequest) -> BoxFuture<'_, RaftResponse> {
        async move {
            if request.needs_started_log() && self.log.borrow().is_none() {
                return RaftResponse::not_started();
            }
            let (consensus, _) = self.wait_for_log().await;
            consensus.handle(from, request).await
        }
        .boxed()
    }

    fn hello(&self, from: PeerIdentity, hello: Hello) -> BoxFuture<'_, Hello> {
        let log = self.log.borrow().clone();
        let lineage = log.as_ref().map(|(consensus, _)| consensus.view().fleet.meta().lineage);
        let cluster_id = lineage.filter(|lineage| *lineage != 0);
        if matches!(from, PeerIdentity::TokenHolder(_)) && hello.cluster_id.is_some() && hello.cluster_id != cluster_id
        {
            tracing::warn!(
                reason = "foreign_cluster",
                joining.version = %hello.version,
                "a join request was refused: its token names another cluster"
            );
        }
        let hello = Hello {
            version: env!("CARGO_PKG_VERSION").into(),
            level: Feature::newest_level(),
            cluster_id,
            node: log.map(|(consensus, _)| consensus.status().node).or(self.stored_node_id),
        };
        std::future::ready(hello).boxed()
    }

    fn join(&self, token: KeyHash, key: KeyHash, join: JoinRequest) -> BoxFuture<'_, JoinResponse> {
        async move {
            match self.resolve_join_token(token, key, &join).await {
                Ok(token) => self.admit(token, key, join).await,
                Err(why) => JoinResponse::Refused { code: "unavailable".into(), text: why.into() },
            }
        }
        .boxed()
    }

    fn record_address(&self, from: NodeId, address: Arc<str>) -> BoxFuture<'_, Vec<MemberAddress>> {
        async move {
            let log = self.log.borrow().clone();
            let Some((consensus, peering)) = log else {
                return Vec::new();
            };
            if let Some(key) = peering.keys().get(&from) {
                peering.clone().update_address(from, *key, address).await;
            }
            peering.changed_addresses(consensus.status().node).await
        }
        .boxed()
    }

    fn exchange(&self, _from: NodeId, exchange: ForwardedPoll) -> BoxFuture<'_, ForwardedReply> {
        async move {
            match self.server.get() {
                Some(server) => forward::serve_poll(server, exchange).await,
                None => ForwardedReply { status: UNAVAILABLE, headers: Vec::new(), body: Bytes::new() },
            }
        }
        .boxed()
    }

    fn last_seen(&self, _from: NodeId, uids: Vec<InstanceUid>) -> BoxFuture<'_, Vec<Option<AgentActivity>>> {
        let server = self.server.get();
        let seen = uids.into_iter().map(|uid| {
            let server = server?;
            let presence = server.sessions.presence(uid)?;
            Some(AgentActivity { seen_at: presence.seen_at, silent_ms: presence.silent_ms })
        });
        std::future::ready(seen.collect()).boxed()
    }

    fn probe(&self, uid: InstanceUid, within_ms: u64) -> ProbeResult {
        self.server.get().map_or(ProbeResult::Silent, |server| probe::answer(&server.sessions, uid, within_ms))
    }

    fn telemetry(&self, from: NodeId, message: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        async move { flow::serve(&self.server.get()?.flow, from, message).await }.boxed()
    }

    fn packages(&self, message: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        async move { self.server.get()?.offers.package_store.get()?.serve(message).await }.boxed()
    }

    fn fetch_key(&self, id: KeyId) -> Option<Key> {
        self.keys.get()?.vault.share(id)
    }

    fn acquire_key(&self, id: KeyId) -> BoxFuture<'_, bool> {
        async move {
            match self.keys.get() {
                Some(keys) => keys.acquire(id).await,
                None => false,
            }
        }
        .boxed()
    }

    fn usage(&self) -> BoxFuture<'_, Option<NodeUsage>> {
        async move { self.meter.get()?.measure_local().await }.boxed()
    }

    fn history(&self, _from: NodeId, query: Query) -> BoxFuture<'_, PartialPage> {
        async move {
            let Some(reader) = self.history.get() else {
                return PartialPage::default();
            };
            reader.read_local(query).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "history could not be read for another node");
                PartialPage::default()
            })
        }
        .boxed()
    }

    fn body(&self, _from: NodeId, hash: BodyHash) -> BoxFuture<'_, Option<Bytes>> {
        async move {
            let server = self.server.get()?.clone();
            // Reading the file blocks.
            let read = Tasks::new().spawn_blocking(move || server.reports.bodies.get(hash)).await;
            match read.map_err(std::io::Error::other).and_then(|read| read) {
                Ok(body) => body.map(Bytes::from),
                Err(error) => {
                    tracing::warn!(%error, "a reported body could not be read for another node");
                    None
                }
            }
        }
        .boxed()
    }
}
