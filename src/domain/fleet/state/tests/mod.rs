//! Tests of the replicated state. Each test applies log entries and checks the resulting rows, effects and outcomes.
//!
//! Helpers take an agent as a number `n`, which stands for `uid(n)`.
#![expect(clippy::wildcard_enum_match_arm, reason = "an unexpected outcome fails the test")]

mod audit;
mod bulk;
mod changes;
mod clock;
mod cluster;
mod credentials;
mod deliveries;
mod desired;
mod digest;
mod enrollment;
mod generate;
mod group_index;
mod incidents;
mod labels;
pub(crate) mod levels;
mod limits;
mod model;
mod notifications;
mod people;
mod properties;
mod regions;
mod restore;
mod retention;
mod search;
mod secrets;
mod sessions;

use std::sync::Arc;

use ampora_ids::{ConfigHash, DispatchId, Epoch, Fence, InstanceUid, NodeId, RolloutId};
use ampora_time::{FleetTime, WallTime};

use super::{Applied, Fleet};
use crate::outcome::{OpOutcome, Outcome};
use crate::proposal::{
    Assign, CreateDispatch, CreateVersion, Edit, Entry, Idempotency, Mark, MarkDeliveries, MarkTo, NodeBatch, Origin,
    Proposal, PutGroup, RegisterNode, Retention, SessionOp, SetLabels, StageBody,
};
use crate::records::{
    AgentUpdate, DeliveryState, Description, DescriptionFields, DispatchAction, LabelFields, PlanPreset, Synopsis,
    Target, Transport,
};
use crate::selector::Selector;

/// A fleet, together with the index and time that are needed to apply the next log entry to it.
#[derive(Clone, Default)]
pub(crate) struct Log {
    pub(crate) fleet: Fleet,
    index: u64,
    fleet_time: FleetTime,
    /// The number of the last batch that `NODE` sent.
    last_batch: u64,
    /// Whether the invariants of [`model`] are checked after each entry.
    is_checked: bool,
}

fn uid(n: u64) -> InstanceUid {
    InstanceUid::from_u128(u128::from(n) + 1)
}

fn hash(n: u8) -> ConfigHash {
    ConfigHash([n; 32])
}

fn selector(text: &str) -> Selector {
    Selector::parse(text).unwrap()
}

/// Returns sorted names of the greatest length that the API allows.
fn long_names(count: usize) -> Vec<Arc<str>> {
    (0..count).map(|number| format!("{number:063}").into()).collect()
}

const NODE: NodeId = NodeId(1);

impl Log {
    /// A fleet with one node that is live in its first epoch.
    pub(crate) fn with_node() -> Self {
        let mut log = Self::default();
        log.register(NODE);
        log
    }

    /// Applies `entry` at the next log index.
    fn apply_entry(&mut self, entry: Entry) -> Applied {
        self.index += 1;
        if !self.is_checked {
            return self.fleet.apply(self.index, &entry);
        }
        let mut checked = model::CheckedLog::resume(self.fleet.clone(), self.index - 1);
        let applied = checked.apply(&entry);
        self.fleet = checked.fleet;
        applied
    }

    fn apply(&mut self, proposal: Proposal) -> Applied {
        let fleet_time = self.fleet_time;
        self.apply_entry(stamped(fleet_time, None, proposal))
    }

    /// Applies a proposal and returns only its outcome.
    fn outcome(&mut self, proposal: Proposal) -> Outcome {
        self.apply(proposal).outcome
    }

    /// Registers `node`, as at its startup, and returns its new epoch.
    fn register(&mut self, node: NodeId) -> Epoch {
        let text: Arc<str> = "node".into();
        let registered = self.outcome(Proposal::RegisterNode(RegisterNode {
            node,
            name: text.clone(),
            version: text.clone(),
            opamp_address: text.clone(),
            admin_address: text,
        }));
        match registered {
            Outcome::Registered { epoch } => {
                if node == NODE {
                    self.last_batch = 0;
                }
                epoch
            }
            other => panic!("{other:?}"),
        }
    }

    /// Returns the current epoch of `NODE`.
    fn epoch(&self) -> Epoch {
        self.fleet.node(NODE).unwrap().epoch
    }

    /// Applies `ops` as the next batch of `NODE`, and returns the outcome of each operation.
    fn apply_batch(&mut self, ops: Vec<SessionOp>) -> Vec<OpOutcome> {
        self.last_batch += 1;
        let proposal = batch(NODE, self.epoch(), self.last_batch, ops);
        match self.outcome(proposal) {
            Outcome::Batch(outcomes) => outcomes,
            other => panic!("{other:?}"),
        }
    }

    /// Makes `NODE` the owner of agent `n`, and returns the fence that identifies the new session.
    fn claim(&mut self, n: u64) -> Fence {
        let outcomes = self.apply_batch(vec![claim(n, None)]);
        match &outcomes[..] {
            [OpOutcome::Granted { fence, .. }] => *fence,
            other => panic!("{other:?}"),
        }
    }

    /// Adds agent `n`, owned by `NODE`, with the label `env` and all capabilities. Returns the fence of its session.
    pub(crate) fn add_agent(&mut self, n: u64, env: &str) -> Fence {
        let fence = self.claim(n);
        let outcomes = self.apply_batch(vec![report(n, env_update(env))]);
        assert_eq!(outcomes, [OpOutcome::Done]);
        fence
    }

    /// Adds a version with `hash(n)` to the configuration `name`, and returns the version number.
    fn add_version(&mut self, name: &str, n: u8) -> u32 {
        self.outcome(Proposal::StageBody(StageBody { hash: hash(n), part: 0, parts: 1, bytes: vec![n; 10].into() }));
        let outcome = self.outcome(Proposal::CreateVersion(CreateVersion {
            configuration: name.into(),
            hash: hash(n),
            files: Vec::new(),
            synopsis: Synopsis::default(),
            comment: "".into(),
            after: None,
            team: None,
        }));
        match outcome {
            Outcome::Version { version, .. } => version.number,
            other => panic!("{other:?}"),
        }
    }

    /// Creates or changes a group whose plan is all-at-once. Panics if the change is rejected.
    fn put_group(&mut self, name: &str, priority: i32, selector_text: &str, assign: Assign) {
        let (selector, priority) = (Some(selector(selector_text)), Some(priority));
        let plan_preset = Some(PlanPreset::AllAtOnce);
        let put = PutGroup { name: name.into(), selector, priority, assign, plan_preset, ..PutGroup::default() };
        self.outcome(Edit::PutGroup(put).into()).check().unwrap();
    }

    /// Creates a restart that expires in one hour.
    fn create_restart(&mut self, target: Target) -> DispatchId {
        match self.outcome(dispatch(target, 3_600_000)) {
            Outcome::Dispatch(dispatch) => dispatch.id,
            other => panic!("{other:?}"),
        }
    }

    /// Proposes a state change for the delivery to agent `n`. Returns `true` if the change was applied.
    fn mark(&mut self, dispatch: DispatchId, n: u64, to: MarkTo) -> bool {
        let marks = vec![Mark { dispatch, agent: uid(n), to }];
        let marked = self.outcome(Proposal::MarkDeliveries(MarkDeliveries { node: NODE, epoch: self.epoch(), marks }));
        match marked {
            // `taken` lists the indices of the marks that took effect.
            Outcome::Deliveries { taken, .. } => taken == [0],
            other => panic!("{other:?}"),
        }
    }

    /// Returns the state of the delivery to agent `n`.
    fn delivery_state(&self, dispatch: DispatchId, n: u64) -> Option<DeliveryState> {
        let delivery = self.fleet.delivery(dispatch, uid(n))?;
        Some(delivery.state.clone())
    }
}

/// Wraps a proposal in a log entry with the given fleet time.
fn stamped(fleet_time: FleetTime, idempotency: Option<Idempotency>, proposal: Proposal) -> Entry {
    Entry {
        fleet_time,
        wall_time: WallTime::from_ms(1_000_000) + fleet_time.as_ms(),
        origin: Origin { actor: "somebody".into(), request_id: "request".into(), idempotency, team: None, trace: None },
        proposal,
    }
}

/// Builds an idempotency key. `digest` stands for the content of the request.
fn key(key: &str, digest: u8) -> Idempotency {
    Idempotency { key: key.into(), digest: [digest; 32] }
}

fn batch(node: NodeId, epoch: Epoch, number: u64, ops: Vec<SessionOp>) -> Proposal {
    Proposal::NodeBatch(NodeBatch { node, epoch, number, agents_max: 10_000, ops })
}

/// Builds a claim of agent `n`.
fn claim(n: u64, expected_fence: Option<Fence>) -> SessionOp {
    SessionOp::Claim { uid: uid(n), expect: expected_fence, transport: Transport::WebSocket, first: None }
}

/// Builds a claim of the new agent `n` that includes `first`, the agent's first report.
fn claim_described(n: u64, first: AgentUpdate) -> SessionOp {
    SessionOp::Claim { uid: uid(n), expect: None, transport: Transport::WebSocket, first: Some(Box::new(first)) }
}

fn report(n: u64, update: AgentUpdate) -> SessionOp {
    SessionOp::Report { uid: uid(n), update: Box::new(update) }
}

/// Builds a description with the name `web-1` and no labels.
fn web_description() -> Description {
    DescriptionFields { name: "web-1".into(), ..DescriptionFields::default() }.pack()
}

/// Builds a report with all capabilities and a description that has the label `env`.
fn env_update(env: &str) -> AgentUpdate {
    let label = LabelFields { key: "env".into(), value: env.into(), scalar: true };
    AgentUpdate {
        description: Some(Arc::new(DescriptionFields { labels: vec![label], ..web_description().unpack() }.pack())),
        capabilities: Some(u64::MAX),
        ..AgentUpdate::default()
    }
}

fn delete_group(name: &str) -> Edit {
    Edit::DeleteGroup { name: name.into(), resource_version: None }
}

/// Builds the proposal to restart `target`.
fn dispatch(target: Target, expires_in_ms: u64) -> Proposal {
    Proposal::CreateDispatch(CreateDispatch { action: DispatchAction::Restart, target, requires: 1, expires_in_ms })
}
