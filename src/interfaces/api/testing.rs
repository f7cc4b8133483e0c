//! Test support: the real router, with an in-memory backend that applies proposals directly to a fleet.

mod cluster;
mod enroll;
mod history;
pub(crate) mod incidents;
pub(crate) mod live;
mod provider;
mod request;
mod rollouts;
mod rows;
mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ampora_fleet::outcome::{OpOutcome, Outcome};
use ampora_fleet::proposal::{
    Entry, Initialize, NodeBatch, Origin, Proposal, ProposerKind, PutToken, RegisterNode, SessionOp,
};
use ampora_fleet::records::{
    AgentUpdate, AuditRecord, ConfigReport, ConfigStatus, DescriptionFields, LabelFields, NodeRole, ReleaseReason,
    Role, Token, Transport,
};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_history::reader::{FleetSnapshot, HistoryError, HistorySlice};
use ampora_ids::{BodyHash, ConfigHash, Epoch, InstanceUid, NodeId};
use ampora_index::flow::ClusterFlow;
use ampora_index::incidents::Alerts;
use ampora_index::index::AgentIndex;
use ampora_index::state::StateContext;
use ampora_secrets::Vault;
use ampora_storage_history::query::Query;
use ampora_time::{BootTime, DeadlineTime, FleetTime, WallTime};
use axum::Router;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::Method;
use parking_lot::Mutex;
pub(crate) use request::{TestRequest, TestResponse};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::Api;
use crate::http::backend::{
    Backend, ClusterError, Committed, MemberStep, NodeHealth, Now, Presence, Progress, ProposeError, RaftStatus,
    ReportedBodyRef, ReportedFile, ReportedKind, SubsystemHealth, View,
};
use crate::http::settings::Settings;

/// The wall time at which every test starts.
pub(crate) const WALL_TIME: WallTime = WallTime::from_ms(1_700_000_000_000);
/// The capabilities of test agents: remote configuration, restart, health and status reports.
pub(crate) const CAPABILITIES: u64 = 0x1 | 0x2 | 0x4 | 0x400 | 0x800 | 0x1000;

#[derive(Default)]
struct MemoryState {
    fleet: Fleet,
    index: u64,
    now: Now,
    stored_rows: BTreeMap<RowKey, Row>,
    files: BTreeMap<BodyHash, Vec<ReportedFile>>,
    json: BTreeMap<BodyHash, Value>,
    presence: BTreeMap<InstanceUid, Presence>,
    last_batch: u64,
    random_calls: u16,
    cluster_flow: Arc<ClusterFlow>,
    journals: Vec<Arc<ampora_index::Journal>>,
    injected_error: Option<ProposeError>,
    health: Option<NodeHealth>,
    cluster: cluster::FakeCluster,
    history: history::FakeHistory,
}

/// An in-memory backend.
#[derive(Default)]
pub(crate) struct MemoryBackend {
    state: Mutex<MemoryState>,
    vault: Arc<Vault>,
}

impl MemoryState {
    fn apply(&mut self, origin: Origin, proposal: Proposal) -> Committed {
        self.index += 1;
        let entry = Entry { fleet_time: self.now.fleet_time, wall_time: self.now.wall_time, origin, proposal };
        let applied = self.fleet.apply(self.index, &entry);
        for journal in &self.journals {
            journal.record(self.index, &applied.effects);
        }
        for (key, value) in applied.puts {
            match value {
                Some(row) => self.stored_rows.insert(key, row),
                None => self.stored_rows.remove(&key),
            };
        }
        Committed { index: self.index, outcome: applied.outcome }
    }
}

impl Backend for MemoryBackend {
    fn view(&self) -> View {
        let state = self.state.lock();
        View { fleet: state.fleet.clone(), applied_index: state.index }
    }

    fn submit(&self, origin: Origin, proposal: Proposal) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        let is_audited = matches!(proposal, Proposal::ByOperator(_));
        assert!(
            is_audited || proposal.proposer() != ProposerKind::Operator || origin.idempotency.is_none(),
            "operator proposal without an audit record: {proposal:?}"
        );
        let mut state = self.state.lock();
        let result = match state.injected_error.clone() {
            Some(error) => Err(error),
            None => Ok(state.apply(origin, proposal)),
        };
        Box::pin(std::future::ready(result))
    }

    fn status(&self) -> RaftStatus {
        let state = self.state.lock();
        let index = state.index;
        let single_node = || (vec![NodeId(1)], Vec::new());
        let (voters, learners) = state.cluster.members.clone().unwrap_or_else(single_node);
        RaftStatus {
            node: NodeId(1),
            leader: Some(state.cluster.leader.unwrap_or(NodeId(1))),
            term: 3 + state.cluster.leader_transfers,
            last_log_index: index,
            committed_index: index,
            applied_index: index,
            voters,
            learners,
            quorum: true,
            leader_contact_ms: Some(0),
            ..RaftStatus::default()
        }
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        let error = self.state.lock().injected_error.clone();
        Box::pin(std::future::ready(error.map_or(Ok(()), Err)))
    }

    fn read_body(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>> {
        let state = self.state.lock();
        let body = state.fleet.body(&hash).map(|meta| {
            (0..meta.parts)
                .flat_map(|part| {
                    let key = RowKey::BodyPart(hash, part);
                    let Row::BodyPart(bytes) = &state.stored_rows[&key] else {
                        panic!("{key:?} is not a body part");
                    };
                    bytes.to_vec()
                })
                .collect()
        });
        Box::pin(std::future::ready(Ok(body)))
    }

    fn read_audit(&self, numbers: RangeInclusive<u64>) -> BoxFuture<'_, Vec<io::Result<Option<Arc<AuditRecord>>>>> {
        let state = self.state.lock();
        let records = numbers.map(|seq| match state.stored_rows.get(&RowKey::Audit(seq)) {
            Some(Row::Audit(record)) => Ok(Some(Arc::clone(record))),
            Some(_) => Err(io::Error::other("unexpected row type")),
            None => Ok(None),
        });
        Box::pin(std::future::ready(records.collect()))
    }

    fn row(&self, key: &RowKey) -> io::Result<Option<Row>> {
        Ok(self.state.lock().stored_rows.get(key).cloned())
    }

    fn reported_files(&self, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Vec<ReportedFile>>>> {
        let found = self.state.lock().files.get(&body.hash).cloned();
        Box::pin(std::future::ready(Ok(found)))
    }

    fn reported_json(&self, _: ReportedKind, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Value>>> {
        let found = self.state.lock().json.get(&body.hash).cloned();
        Box::pin(std::future::ready(Ok(found)))
    }

    fn history(&self, query: Query) -> BoxFuture<'_, Result<HistorySlice, HistoryError>> {
        let result = self.state.lock().history.query(&query);
        Box::pin(std::future::ready(result))
    }

    fn fleet_at(
        &self,
        at: WallTime,
        after: Option<InstanceUid>,
        limit: u16,
    ) -> BoxFuture<'_, Result<FleetSnapshot, HistoryError>> {
        let result = self.state.lock().history.fleet_at(at, after, limit);
        Box::pin(std::future::ready(result))
    }

    fn presence(&self, uid: InstanceUid) -> Option<Presence> {
        self.state.lock().presence.get(&uid).copied()
    }

    fn flow(&self) -> Arc<ClusterFlow> {
        Arc::clone(&self.state.lock().cluster_flow)
    }

    /// Finds the alerts anew at each call, and so no silence.
    fn alerts(&self) -> Arc<Alerts> {
        let (View { fleet, applied_index }, cluster_flow, Now { fleet_time, wall_time, .. }) =
            (self.view(), self.flow(), self.now());
        let context = StateContext { fleet_time, wall_time, ..StateContext::default() };
        let index = AgentIndex::default().advance(&fleet, applied_index, context, &cluster_flow.statuses);
        Arc::new(Alerts::find(&index, &cluster_flow, &mut Default::default(), context))
    }

    fn now(&self) -> Now {
        self.state.lock().now
    }

    fn random(&self) -> [u8; 16] {
        let mut state = self.state.lock();
        state.random_calls = state.random_calls.wrapping_add(1);
        let [high, low] = state.random_calls.to_be_bytes();
        let mut bytes = [low; 16];
        bytes[0] ^= high;
        bytes
    }

    fn health(&self) -> NodeHealth {
        self.state.lock().health.clone().unwrap_or(NodeHealth {
            started: true,
            raft: SubsystemHealth::ok(),
            storage: SubsystemHealth::ok(),
            history: SubsystemHealth::ok(),
            opamp: SubsystemHealth::ok(),
            postgres_address: None,
        })
    }

    fn vault(&self) -> &Arc<Vault> {
        &self.vault
    }

    fn metrics(&self) -> String {
        "# HELP ampora_agents Agents.\n".to_owned()
    }

    fn open_peer_listener(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(std::future::ready(self.open_listener()))
    }

    fn change_membership(&self, step: MemberStep) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.apply_step(step);
        Box::pin(std::future::ready(Ok(())))
    }

    fn responsive_nodes(&self) -> BoxFuture<'_, Result<BTreeSet<NodeId>, ProposeError>> {
        let live = self.view().fleet.nodes().filter(|node| node.live).map(|node| node.id).collect();
        Box::pin(std::future::ready(Ok(live)))
    }

    fn wait_for_role(&self, node: NodeId, role: NodeRole) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(self.apply_role(node, role)))
    }

    fn progress(&self) -> BoxFuture<'_, Option<Progress>> {
        let progress = self.state.lock().cluster.progress.clone();
        Box::pin(std::future::ready(progress))
    }

    fn join_cluster(&self, address: String, token: String) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(std::future::ready(self.record_join(address, token)))
    }
}

/// The real router over an in-memory backend, with one token per role.
pub(crate) struct TestApp {
    pub(crate) memory: Arc<MemoryBackend>,
    pub(crate) router: Router,
    pub(crate) api: Api,
}

impl TestApp {
    pub(crate) fn new() -> TestApp {
        TestApp::with(Settings::default())
    }

    pub(crate) fn with(settings: Settings) -> TestApp {
        let memory = Arc::new(MemoryBackend::default());
        memory.state.lock().now =
            Now { boot_time: BootTime::from_ms(1_000), wall_time: WALL_TIME, fleet_time: FleetTime::from_ms(5_000) };
        let app = TestApp::with_backend(&memory, settings);
        app.apply(Proposal::Initialize(Initialize { lineage: 0xa1, ..Initialize::default() }));
        app.apply(Proposal::RegisterNode(RegisterNode {
            node: NodeId(1),
            name: Arc::from("node-one"),
            version: Arc::from("1.2.3"),
            opamp_address: Arc::from("127.0.0.1:4320"),
            admin_address: Arc::from("127.0.0.1:4321"),
        }));
        for (name, role) in [("viewer", Role::Viewer), ("operator", Role::Operator), ("admin", Role::Admin)] {
            app.add_token(name, role, None);
        }
        app
    }

    pub(crate) fn add_token(&self, name: &str, role: Role, expires_at: Option<DeadlineTime>) {
        self.apply(Proposal::PutToken(PutToken {
            token: Token {
                id: Arc::from(name),
                name: Arc::from(name),
                role,
                hash: Sha256::digest(format!("amp_{name}")).into(),
                created_at: WALL_TIME,
                expires_at,
                expires_at_wall: None,
                created_by: None,
                team: None,
                owner: None,
                creator: None,
            },
        }));
    }

    /// Applies a proposal on behalf of the node.
    #[track_caller]
    pub(crate) fn apply(&self, proposal: Proposal) -> Outcome {
        let origin = Origin {
            actor: Arc::from("node:1"),
            request_id: Arc::from("test"),
            idempotency: None,
            team: None,
            trace: None,
        };
        let outcome = self.memory.state.lock().apply(origin, proposal).outcome;
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
        outcome
    }

    pub(crate) fn batch(&self, op: SessionOp) -> OpOutcome {
        let number = {
            let mut state = self.memory.state.lock();
            state.last_batch += 1;
            state.last_batch
        };
        let outcome = self.apply(Proposal::NodeBatch(NodeBatch {
            node: NodeId(1),
            epoch: Epoch(1),
            number,
            agents_max: 1_000_000,
            ops: vec![op],
        }));
        let Outcome::Batch(mut outcomes) = outcome else {
            panic!("{outcome:?}");
        };
        outcomes.remove(0)
    }

    /// Adds a connected agent with labels, using `number` as its UID.
    pub(crate) fn add_agent(&self, number: u128, labels: &[(&str, &str)]) -> InstanceUid {
        let uid = InstanceUid::from_u128(number);
        let granted = self.batch(SessionOp::Claim { uid, expect: None, transport: Transport::WebSocket, first: None });
        assert!(matches!(granted, OpOutcome::Granted { .. }), "{granted:?}");
        self.report(
            uid,
            AgentUpdate {
                description: Some(Arc::new(
                    DescriptionFields {
                        name: format!("host-{number}").into(),
                        agent_type: "otelcol".into(),
                        agent_version: "0.120.0".into(),
                        labels: labels
                            .iter()
                            .map(|(key, value)| LabelFields {
                                key: (*key).into(),
                                value: (*value).into(),
                                scalar: true,
                            })
                            .collect(),
                        truncated: false,
                    }
                    .pack(),
                )),
                capabilities: Some(CAPABILITIES),
                ..AgentUpdate::default()
            },
        );
        self.set_presence(uid, Presence { transport: Transport::WebSocket, last_seen: WALL_TIME + 5 });
        uid
    }

    pub(crate) fn report(&self, uid: InstanceUid, update: AgentUpdate) {
        let outcome = self.batch(SessionOp::Report { uid, update: Box::new(update) });
        assert_eq!(outcome, OpOutcome::Done);
    }

    /// Reports the configuration status of an agent.
    pub(crate) fn report_config(&self, uid: InstanceUid, hash: &str, status: ConfigStatus, error: &str) {
        self.report(
            uid,
            AgentUpdate {
                config: Some(ConfigReport::new(hex::decode(hash).unwrap(), status, error)),
                ..AgentUpdate::default()
            },
        );
    }

    pub(crate) fn release(&self, uid: InstanceUid, reason: ReleaseReason) {
        let view = self.memory.view();
        let session = view.fleet.agent(uid).unwrap().session.unwrap();
        let outcome = self.batch(SessionOp::Release { uid, fence: session.fence, reason, last_sequence: Some(1) });
        assert_eq!(outcome, OpOutcome::Done);
        self.memory.state.lock().presence.remove(&uid);
    }

    pub(crate) fn set_presence(&self, uid: InstanceUid, presence: Presence) {
        self.memory.state.lock().presence.insert(uid, presence);
    }

    /// Stores files as if an agent had reported them, and returns the hash of their body.
    pub(crate) fn store_files(&self, files: &[(&str, &str)]) -> BodyHash {
        let files: Vec<ReportedFile> = files
            .iter()
            .map(|(name, body)| ReportedFile {
                name: Arc::from(*name),
                content_type: Arc::from("text/yaml"),
                body: Bytes::from((*body).to_owned()),
            })
            .collect();
        let hash = BodyHash::of(format!("{files:?}").as_bytes());
        self.memory.state.lock().files.insert(hash, files);
        hash
    }

    pub(crate) fn store_json(&self, value: Value) -> BodyHash {
        let hash = BodyHash::of(value.to_string().as_bytes());
        self.memory.state.lock().json.insert(hash, value);
        hash
    }

    /// Makes subsequent proposals and consistent reads fail with `error`, or succeed again if it is `None`.
    pub(crate) fn set_error(&self, error: Option<ProposeError>) {
        self.memory.state.lock().injected_error = error;
    }

    pub(crate) fn set_flow(&self, cluster_flow: ClusterFlow) {
        self.memory.state.lock().cluster_flow = Arc::new(cluster_flow);
    }

    pub(crate) fn set_health(&self, health: NodeHealth) {
        self.memory.state.lock().health = Some(health);
    }

    pub(crate) fn request(&self, method: Method, path: &str) -> TestRequest<'_> {
        TestRequest::new(self, method, path)
    }

    /// Sends a `GET` request as a viewer. The path is relative to `/api/v1`.
    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        let path = format!("/api/v1{path}");
        self.request(Method::GET, &path).role("viewer").send().await
    }

    /// Builds a request as an operator. The path is relative to `/api/v1`.
    pub(crate) fn write(&self, method: Method, path: &str) -> TestRequest<'_> {
        self.request(method, &format!("/api/v1{path}")).role("operator")
    }

    /// Sends the dry run of `PUT /groups/{name}` with the token of `role`.
    pub(crate) async fn dry_run_of_group(&self, name: &str, role: &str, body: &Value) -> TestResponse {
        let path = format!("/api/v1/groups/{name}?dry_run=true");
        self.request(Method::PUT, &path).role(role).json(body).send().await
    }

    /// Uploads a YAML configuration version and returns the response body.
    pub(crate) async fn upload_version(&self, name: &str, body: &str) -> Value {
        let response = self
            .write(Method::POST, &format!("/configurations/{name}/versions"))
            .raw("text/yaml", body.to_owned())
            .send()
            .await;
        assert!(response.status.is_success(), "{response:?}");
        response.json()
    }
}
