//! Implements the backend of the REST API on top of consensus, the store and the agent server.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ampora_agents::flow;
use ampora_agents::reports::body_nodes;
use ampora_agents::server::AgentServer;
use ampora_api::http::backend::{
    Backend, ClusterError, ClusterUsage, Committed, LastSeen, MemberStep, NodeHealth, Now, Presence, Progress,
    ProposeError, RaftStatus, ReportedBodyRef, ReportedFile, ReportedKind, View,
};
use ampora_base::config::Config;
use ampora_base::entropy;
use ampora_base::observability::metrics::Metrics;
use ampora_base::tasks::heavy;
use ampora_cluster::token::DecodedJoinToken;
use ampora_cluster::{JoinError, JoiningNode, KeySharing, Peering, PendingMove};
use ampora_fleet::proposal::{Origin, Proposal};
use ampora_fleet::records::{AuditRecord, NodeRole};
use ampora_fleet::rows::{Row, RowKey};
use ampora_history::reader::HistoryReader;
use ampora_history::reader::{FleetSnapshot, HistoryError, HistorySlice};
use ampora_history::reported;
use ampora_ids::{BodyHash, ConfigHash, DispatchId, InstanceUid, KeyId, NodeId};
use ampora_index::flow::{Answer, ClusterFlow, Question};
use ampora_index::incidents::Alerts;
use ampora_proto::wire;
use ampora_raft::{ClockStatus, Consensus, RowStore};
use ampora_secrets::Vault;
use ampora_storage::store::Store;
use ampora_storage_history::query::Query;
use ampora_time::{Clock, WallTime};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::catch_up::LagStatus;
use super::flush_monitor::FlushMonitor;
use super::listeners::ListenerCertificates;
use super::peer_service::PeerService;
use super::{health, spans, startup};

/// The timeout for fetching last-seen times from the nodes that agents are connected to.
const LAST_SEEN_TIMEOUT: Duration = Duration::from_millis(100);

/// The timeout for fetching replication progress from the leader.
const PROGRESS_TIMEOUT: Duration = Duration::from_millis(250);

/// The time to wait for this node to observe a leadership transfer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const LEADER_POLL: Duration = Duration::from_millis(10);

/// The components that a node creates before it starts serving agents.
pub(super) struct NodeParts {
    pub(super) consensus: Consensus,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) store: Arc<Store>,
    pub(super) flushes: FlushMonitor,
    pub(super) metrics: Metrics,
    /// The connections to other nodes.
    pub(super) peering: Arc<Peering>,
    /// The handler of peer calls.
    pub(super) peer_service: Arc<PeerService>,
    /// The configuration at startup.
    pub(super) config: Config,
    /// Whether this node lags behind the cluster.
    pub(super) lag: LagStatus,
    /// The certificates of the listeners.
    pub(super) certificates: ListenerCertificates,
    /// The secrets keys.
    pub(super) keys: KeySharing,
}

/// The backend of the admin listener.
pub struct NodeBackend {
    parts: NodeParts,
    /// The agent server, unset while the node waits for its cluster.
    server: OnceLock<Arc<AgentServer>>,
    /// The history reader, set together with the agent server.
    history: OnceLock<Arc<HistoryReader>>,
    started: AtomicBool,
    draining: AtomicBool,
    /// Cancelled when the node has joined another cluster.
    joined_other_cluster: CancellationToken,
}

impl fmt::Debug for NodeBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBackend").field("consensus", &self.parts.consensus).finish_non_exhaustive()
    }
}

impl NodeBackend {
    /// Creates the backend of a node that is not ready yet.
    pub(super) fn new(parts: NodeParts) -> Arc<Self> {
        Arc::new(Self {
            parts,
            server: OnceLock::new(),
            history: OnceLock::new(),
            started: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            joined_other_cluster: CancellationToken::new(),
        })
    }

    /// Makes agents and their history available.
    pub(super) fn set_server(&self, server: Arc<AgentServer>, history: Arc<HistoryReader>) {
        drop(self.history.set(history));
        drop(self.server.set(server));
    }

    fn reader(&self) -> Result<&HistoryReader, HistoryError> {
        let not_ready = || HistoryError::Unavailable("the node is starting".to_owned());
        self.history.get().map(|history| &**history).ok_or_else(not_ready)
    }

    /// Waits until the node has joined another cluster.
    pub(super) async fn wait_for_move(&self) {
        self.joined_other_cluster.cancelled().await;
    }

    /// Marks the node as started.
    pub fn set_started(&self) {
        self.started.store(true, Ordering::Release);
    }

    /// Marks the node as draining.
    pub fn set_draining(&self) {
        self.draining.store(true, Ordering::Release);
    }

    /// Adds to an error why there is no leader, if that is its cause.
    fn explain_error(&self, mut error: ProposeError) -> ProposeError {
        if let ProposeError::NotLeader { why, .. } = &mut error {
            *why = ampora_cluster::explain_no_leader(&self.consensus().status(), &self.unreachable_members());
        }
        error
    }

    fn consensus(&self) -> &Consensus {
        &self.parts.consensus
    }

    /// Reads the body of a large report from the local disk, or from another node.
    async fn fetch_body(&self, reported: ReportedBodyRef) -> io::Result<Option<Vec<u8>>> {
        let Some(server) = self.server.get() else {
            return Ok(None);
        };
        let bodies = server.reports.bodies.clone();
        if let Some(body) = heavy(move || bodies.get(reported.hash)).await?? {
            return Ok(Some(body));
        }
        Ok(body_nodes::fetch(&server.node, reported.hash, reported.body_node).await.map(Vec::from))
    }

    /// Opens the peer listener and announces its address to the cluster.
    async fn open_and_announce(&self) -> Result<(), ClusterError> {
        let node = self.consensus().status().node;
        let parts = &self.parts;
        let opened = parts.peering.open(Some(node), None, &parts.peer_service).await;
        opened.map_err(|error| ClusterError::Listener(error_chain(&error)))?;
        let announced = startup::announce(self.consensus(), &parts.peering, node).await;
        announced.map_err(|error| ClusterError::Failed(error_chain(&error)))?;
        parts.peering.clone().sync_now(self.consensus().clone()).await;
        Ok(())
    }

    async fn apply_member_step(&self, step: MemberStep) -> Result<(), ProposeError> {
        let old_leader = self.consensus().status().leader;
        let is_transfer = matches!(step, MemberStep::TransferLeadership(_));
        let result = self.consensus().change_membership(step).await;
        result.map_err(|error| self.explain_error(error))?;
        // Wait, so that later requests to this node see the new leader.
        let mut waited = Duration::ZERO;
        while is_transfer && waited < LEADER_TIMEOUT {
            let leader = self.consensus().status().leader;
            if leader.is_some() && leader != old_leader {
                break;
            }
            tokio::time::sleep(LEADER_POLL).await;
            waited += LEADER_POLL;
        }
        Ok(())
    }

    async fn join_other_cluster(&self, address: String, token: String) -> Result<(), ClusterError> {
        let token = DecodedJoinToken::decode(&token).map_err(|error| ClusterError::Token(error_chain(&error)))?;
        let parts = &self.parts;
        let given_address = Some(address.as_str()).filter(|address| !address.is_empty());
        let peer_address = given_address.or_else(|| token.addresses.first().map(|address| &**address));
        let own_id = self.consensus().status().node;
        let opened = parts.peering.open(Some(own_id), peer_address, &parts.peer_service).await;
        let own_address = opened.map_err(|error| ClusterError::Listener(error_chain(&error)))?;
        let joining_node = JoiningNode {
            key: parts.peering.key.clone(),
            address: own_address,
            name: ampora_cluster::node_name(&parts.config),
            requested_id: parts.config.node.id.map(NodeId),
        };
        let joined = ampora_cluster::request_join(&token, given_address, &joining_node, Duration::ZERO).await;
        let joined = joined.map_err(|error| match error {
            JoinError::Unreachable { .. } => ClusterError::Unreachable(error_chain(&error)),
            JoinError::Token(_)
            | JoinError::File { .. }
            | JoinError::NoToken
            | JoinError::Refused { .. }
            | JoinError::UnknownToken { .. }
            | JoinError::Key(_)
            | JoinError::OtherCluster { .. } => ClusterError::Refused(error_chain(&error)),
        })?;
        let pending_move = PendingMove::new(&joined, &joining_node, parts.clock.wall_time());
        let saved = pending_move.save(&parts.config.node.data_dir);
        saved.map_err(|error| ClusterError::Failed(error_chain(&error)))?;
        self.joined_other_cluster.cancel();
        Ok(())
    }
}

/// Formats an error and its sources on one line.
fn error_chain(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}

impl Backend for NodeBackend {
    fn view(&self) -> View {
        View::clone(&self.consensus().view())
    }

    fn submit(&self, origin: Origin, proposal: Proposal) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        async move {
            let committed = spans::submit(self.consensus(), origin, proposal).await;
            committed.map_err(|error| self.explain_error(error))
        }
        .boxed()
    }

    fn status(&self) -> RaftStatus {
        self.consensus().status()
    }

    fn unreachable_members(&self) -> BTreeSet<NodeId> {
        self.parts.peering.peers.unreachable()
    }

    fn dispatch_accepted(&self, dispatch: DispatchId) {
        if let Some(server) = self.server.get() {
            server.offers.accepted.add(dispatch);
            // The deliveries of the dispatch may already exist, so check for them now.
            server.node.changes.check_dispatches();
        }
    }

    fn last_seen(&self, owners: BTreeMap<NodeId, Vec<InstanceUid>>) -> BoxFuture<'_, BTreeMap<InstanceUid, LastSeen>> {
        async move {
            let Some(remote) = self.server.get().and_then(|server| server.node.remote_nodes.get()) else {
                return BTreeMap::new();
            };
            let queries = owners.into_iter().map(|(node, uids)| async move {
                let query = remote.last_seen(node, uids.clone(), LAST_SEEN_TIMEOUT);
                let seen = tokio::time::timeout(LAST_SEEN_TIMEOUT, query).await;
                let seen = seen.ok().and_then(Result::ok).unwrap_or_default();
                uids.into_iter().zip(seen).filter_map(|(uid, seen)| {
                    seen.map(|seen| {
                        let last_seen = LastSeen { last_seen: seen.seen_at };
                        (uid, last_seen)
                    })
                })
            });
            join_all(queries).await.into_iter().flatten().collect()
        }
        .boxed()
    }

    fn flow(&self) -> Arc<ClusterFlow> {
        self.server.get().map(|server| server.flow.cluster_flow()).unwrap_or_default()
    }

    fn alerts(&self) -> Arc<Alerts> {
        self.server.get().map(|server| Arc::clone(&server.flow.alerts.read())).unwrap_or_default()
    }

    fn ask_owner(&self, owner: NodeId, question: Question) -> BoxFuture<'_, Option<Answer>> {
        async move { flow::ask(&self.server.get()?.flow, owner, question).await }.boxed()
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        async move {
            let waited = self.consensus().read_barrier().await;
            waited.map(|_index| ()).map_err(|error| {
                // A write request waits for the read barrier before it is proposed, so this error must explain a
                // missing quorum as the proposal's error would.
                let lacks_quorum = matches!(error, ProposeError::Unavailable(_)) && !self.consensus().status().quorum;
                self.explain_error(if lacks_quorum { ProposeError::not_leader(None) } else { error })
            })
        }
        .boxed()
    }

    fn read_body(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>> {
        self.consensus().read_body(hash).boxed()
    }

    fn read_audit(&self, numbers: RangeInclusive<u64>) -> BoxFuture<'_, Vec<io::Result<Option<Arc<AuditRecord>>>>> {
        self.consensus().read_audit(numbers).boxed()
    }

    fn row(&self, key: &RowKey) -> io::Result<Option<Row>> {
        self.parts.store.rows().read(key)
    }

    fn reported_files(&self, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Vec<ReportedFile>>>> {
        async move {
            let Some(body) = self.fetch_body(body).await? else {
                return Ok(None);
            };
            let files = heavy(move || reported::files(body)).await??;
            Ok(Some(files.into_iter().map(reported_file).collect()))
        }
        .boxed()
    }

    fn history_config(&self, agent: InstanceUid, hash: BodyHash) -> BoxFuture<'_, Option<String>> {
        async move { self.reader().ok()?.effective_config(agent, hash).await }.boxed()
    }

    fn reported_json(&self, kind: ReportedKind, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Value>>> {
        let decode = match kind {
            ReportedKind::Health => reported::health,
            ReportedKind::Components => reported::components,
        };
        async move {
            let Some(body) = self.fetch_body(body).await? else {
                return Ok(None);
            };
            heavy(move || decode(body)).await?.map(Some)
        }
        .boxed()
    }

    fn packages(&self) -> Option<Arc<ampora_packages::PackageStore>> {
        self.server.get()?.offers.package_store.get().cloned()
    }

    fn history(&self, query: Query) -> BoxFuture<'_, Result<HistorySlice, HistoryError>> {
        async move { self.reader()?.page(query).await }.boxed()
    }

    fn fleet_at(
        &self,
        at: WallTime,
        after: Option<InstanceUid>,
        limit: u16,
    ) -> BoxFuture<'_, Result<FleetSnapshot, HistoryError>> {
        async move { self.reader()?.fleet_at(at, after, limit).await }.boxed()
    }

    fn presence(&self, uid: InstanceUid) -> Option<Presence> {
        let server = self.server.get()?;
        let presence = server.sessions.presence(uid)?;
        Some(Presence { transport: presence.transport, last_seen: presence.seen_at })
    }

    fn now(&self) -> Now {
        Now {
            boot_time: self.parts.clock.boot_time(),
            wall_time: self.parts.clock.wall_time(),
            fleet_time: self.consensus().fleet_time(),
        }
    }

    fn clock_status(&self) -> ClockStatus {
        self.consensus().clock_status()
    }

    fn random(&self) -> [u8; 16] {
        entropy::bytes()
    }

    fn health(&self) -> NodeHealth {
        let certificates = self.parts.certificates.date_problems(self.parts.clock.wall_time());
        let status = self.consensus().status();
        let missing_key = self.vault().missing_key(&self.consensus().view().fleet);
        let listeners = || health::listeners(certificates, self.server.get().map(Arc::as_ref));
        let lease_lost_at = self.server.get().and_then(|server| server.node.liveness.lost_at());
        health::of(health::Observations {
            without_lease_ms: lease_lost_at.map_or(0, |at| self.parts.clock.boot_time().ms_since(at)),
            status: &status,
            unreachable: &self.unreachable_members(),
            disk: self.parts.store.disk(),
            flush_duration: self.parts.flushes.running_for(),
            history_error: self.history.get().and_then(|history| history.last_error()),
            postgres_address: self.history.get().and_then(|history| history.postgres_address()),
            lag_reason: self.parts.lag.reason(),
            listeners: missing_key.map_or_else(listeners, |key| health::without_key(key, &status)),
            started: self.started.load(Ordering::Acquire),
            draining: self.draining.load(Ordering::Acquire),
        })
    }

    fn vault(&self) -> &Arc<Vault> {
        &self.parts.keys.vault
    }

    fn distribute_key(&self, key: KeyId) -> BoxFuture<'_, Result<(), Vec<NodeId>>> {
        self.parts.keys.spread(key).boxed()
    }

    fn usage(&self) -> BoxFuture<'_, Option<ClusterUsage>> {
        self.parts.peer_service.cluster_usage().boxed()
    }

    fn metrics(&self) -> String {
        self.parts.metrics.render()
    }

    fn open_peer_listener(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        self.open_and_announce().boxed()
    }

    fn change_membership(&self, step: MemberStep) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.apply_member_step(step).boxed()
    }

    fn responsive_nodes(&self) -> BoxFuture<'_, Result<BTreeSet<NodeId>, ProposeError>> {
        async { self.consensus().responsive_nodes().await.map_err(|error| self.explain_error(error)) }.boxed()
    }

    fn wait_for_role(&self, node: NodeId, role: NodeRole) -> BoxFuture<'_, bool> {
        ampora_cluster::wait_for_role(self.consensus(), node, role).boxed()
    }

    fn progress(&self) -> BoxFuture<'_, Option<Progress>> {
        self.consensus().progress(PROGRESS_TIMEOUT).boxed()
    }

    fn join_cluster(&self, address: String, token: String) -> BoxFuture<'_, Result<(), ClusterError>> {
        self.join_other_cluster(address, token).boxed()
    }
}

fn reported_file((name, file): (String, wire::AgentConfigFile)) -> ReportedFile {
    ReportedFile { name: name.into(), content_type: file.content_type.into(), body: file.body }
}
