//! Invariants of the cluster.
//!
//! Each invariant has a module of its own. The checks use only what an outside observer can see: entries when they are
//! applied, messages that agents and operators receive, and the fleets at the end.

mod acked_survives;
mod all_or_nothing;
mod bad_change_contained;
mod bounded;
pub mod liveness;
mod no_early_expiry;
mod objects;
mod one_holder;
mod one_owner;
mod reads_linearizable;
pub(crate) mod recovery;
mod replicas_agree;
mod reports_in_order;
mod rollback_reaches_all;
mod stages;
mod terminal_once;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use acked_survives::Acked;
pub use all_or_nothing::LINKED_GROUPS;
use ampora_agents::server::AgentServer;
use ampora_fleet::records::{Rollout, RolloutCounts};
use ampora_fleet::rows::Row;
use ampora_fleet::state::Fleet;
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_raft::{EntryChanges, View};
pub use bounded::Sizes;
pub use objects::UPGRADED_GROUP;
use parking_lot::Mutex;
pub use reads_linearizable::{Call, Op};
pub use stages::{Allowed, StageBounds};

use crate::handle::NodeHandle;
use crate::trace::Trace;

/// An action that a server message asks an agent to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Instruction {
    /// A configuration with this hash.
    Offer(Vec<u8>),
    /// A restart.
    Restart,
    /// A custom message with this content.
    Message(Vec<u8>),
}

/// Observes the cluster and checks the invariants. Clones share their state.
#[derive(Clone, Debug)]
pub struct Oracle {
    trace: Trace,
    handles: Arc<Vec<NodeHandle>>,
    state: Arc<Mutex<State>>,
}

/// The newest applied entry, and the state of all checks.
#[derive(Debug, Default)]
struct State {
    index: u64,
    fleet: Fleet,
    replicas_agree: replicas_agree::Check,
    acked_survives: acked_survives::Check,
    one_owner: one_owner::Check,
    one_holder: one_holder::Check,
    terminal_once: terminal_once::Check,
    reads_linearizable: reads_linearizable::Check,
    bad_change_contained: bad_change_contained::Check,
    rollback_reaches_all: rollback_reaches_all::Check,
    stages: stages::Check,
}

/// A row before and after an entry was applied, together with the previous state of the fleet.
struct RowChange<'a> {
    trace: &'a Trace,
    handles: &'a [NodeHandle],
    before: Option<Row>,
    after: Option<Row>,
    fleet_before: &'a Fleet,
}

impl Oracle {
    /// Creates an observer of these nodes.
    pub fn new(trace: Trace, handles: Arc<Vec<NodeHandle>>) -> Self {
        Self { trace, handles, state: Arc::default() }
    }

    /// Called when a node applies an entry.
    pub fn on_applied(&self, node: NodeId, change: &EntryChanges) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let index = change.state.index();
        let digest = state.replicas_agree.on_applied(&self.trace, node, change);
        if index != state.index + 1 {
            return;
        }
        self.trace.note(&format!("n{node}"), format_args!("applies {index} {digest:016x}"));
        let before = std::mem::replace(&mut state.fleet, change.fleet.clone());
        state.index = index;
        for key in &change.dirty {
            let changed = RowChange {
                trace: &self.trace,
                handles: &self.handles,
                before: before.row(key),
                after: change.fleet.row(key),
                fleet_before: &before,
            };
            trace_row_change(&changed);
            state.terminal_once.on_row_changed(&changed);
            reports_in_order::on_row_changed(&changed);
            state.one_owner.on_row_changed(&changed);
            no_early_expiry::on_row_changed(&changed);
            state.rollback_reaches_all.on_row_changed(&changed);
            state.stages.on_row_changed(&changed, state.bad_change_contained.bad_hashes());
        }
        all_or_nothing::check(&self.trace, &state.fleet);
        objects::check(&self.trace, &state.fleet);
    }

    /// Called when a node has sent bytes to an agent, while the agent's session is still current.
    pub fn on_sent(&self, server: &AgentServer, uid: InstanceUid, bytes: &[u8]) {
        let instructions = instructions(bytes);
        if instructions.is_empty() {
            return;
        }
        // prefer the UID in the message, because the agent may have been assigned a new one since it connected
        let uid = recipient(bytes).unwrap_or(uid);
        let node = server.node.id;
        for instruction in instructions {
            self.trace.note(&format!("n{node}"), format_args!("tells {uid} {instruction:?}"));
        }
        let handle = self.handles.iter().find(|handle| handle.node == node);
        let drift_in_bound = handle.is_some_and(NodeHandle::is_drift_in_bound);
        let state = self.state.lock();
        one_owner::check_instruction(&self.trace, server, uid, &state.fleet, drift_in_bound);
    }

    /// Called when an agent has received an instruction.
    pub fn on_received(&self, uid: InstanceUid, instruction: &Instruction) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        state.terminal_once.on_received(&self.trace, uid, instruction);
        state.bad_change_contained.on_received(&self.trace, uid, instruction);
    }

    /// Called before an operator changes which agents a staged rollout may reach.
    pub fn set_stage_bounds(&self, bounds: StageBounds) {
        self.state.lock().stages.bounds = Some(bounds);
    }

    /// Called when the agent with this number has received a configuration.
    pub fn on_offered(&self, number: usize, hash: &[u8]) {
        self.state.lock().stages.on_offered(&self.trace, number, hash);
    }

    /// Returns the configurations that fail on every agent.
    pub fn bad_hashes(&self) -> BTreeSet<Vec<u8>> {
        self.state.lock().bad_change_contained.bad_hashes().clone()
    }

    /// Marks a configuration as failing on every agent.
    pub fn mark_as_bad(&self, hash: [u8; 32]) {
        self.state.lock().bad_change_contained.mark_as_bad(hash);
    }

    /// Called when the entry at this index is acknowledged to an operator.
    pub fn check_durable(&self, index: u64) {
        let mut state = self.state.lock();
        state.acked_survives.check_durable(&self.trace, &self.handles, index);
    }

    /// Called when the creation of data is acknowledged to an operator.
    pub fn record_acked(&self, data: Acked) {
        let mut state = self.state.lock();
        state.acked_survives.record_acked(data);
    }

    /// Called when an operator's call on a register has ended.
    pub fn record_call(&self, call: Call) {
        self.state.lock().reads_linearizable.record_call(call);
    }

    /// Called when the holder of the simulated lease has written an entry.
    pub fn wrote_under_lease(&self, node: NodeId, fence: Fence, index: u64) {
        self.state.lock().one_holder.record_write(&self.trace, node, fence, index);
    }

    /// Checks that at most one of the running nodes may act under the simulated lease. Called in every step.
    pub fn check_lease_holders<'a>(&self, running: impl Iterator<Item = &'a NodeHandle>) {
        one_holder::check_holders(&self.trace, running.filter(|handle| handle.is_drift_in_bound()));
    }

    /// Checks the sizes of a node's collections.
    pub fn check_sizes(&self, sizes: &Sizes) {
        bounded::check(&self.trace, sizes);
    }

    /// Checks that a node's durable rows cover every log entry that it has purged.
    pub fn check_purge(&self, node: NodeId, purged: u64, durable: u64) {
        acked_survives::check_purge(&self.trace, node, purged, durable);
    }

    /// Returns the newest fleet of any node.
    pub fn fleet(&self) -> Fleet {
        self.state.lock().fleet.clone()
    }

    /// Checks the fleets of all nodes after recovery.
    pub fn check_at_end(&self, views: &[(NodeId, Arc<View>)]) {
        let state = self.state.lock();
        replicas_agree::check_at_end(&self.trace, views);
        state.acked_survives.check_at_end(&self.trace, views);
        state.reads_linearizable.check_at_end(&self.trace);
    }
}

/// Records changes of sessions, health, deliveries and rollouts in the trace, because they often explain a violation.
fn trace_row_change(changed: &RowChange<'_>) {
    let trace = changed.trace;
    match (&changed.before, &changed.after) {
        (before, Some(Row::Delivery(after))) => {
            let previous = match before {
                Some(Row::Delivery(before)) => Some(&before.state),
                Some(_) | None => None,
            };
            let sender = after.sent_by.map(|(node, epoch, _)| (node.0, epoch.0));
            trace.note(
                "fleet",
                format_args!(
                    "delivery {} of {}: {previous:?} -> {:?} by {sender:?}",
                    after.dispatch, after.agent, after.state
                ),
            );
        }
        (before, Some(Row::Agent(after))) => {
            let previous = match before {
                Some(Row::Agent(before)) => before.session,
                Some(_) | None => None,
            };
            if previous != after.session {
                let owner = after.session.map(|s| (s.node.0, s.epoch.0, s.fence.0));
                trace.note("fleet", format_args!("{} is owned by {owner:?}", after.uid));
            }
            let health = after.health.as_ref().map(|h| (h.healthy, &*h.status));
            let previous_health = match before {
                Some(Row::Agent(before)) => before.health.as_ref(),
                Some(_) | None => None,
            };
            if health != previous_health.map(|h| (h.healthy, &*h.status)) {
                trace.note("fleet", format_args!("{} is {health:?}", after.uid));
            }
        }
        (_, Some(Row::Rollout(rollout))) => trace.note("fleet", format_args!("{}", describe(rollout))),
        (_, Some(_) | None) => {}
    }
}

/// Says in one line how far a rollout has come.
pub(crate) fn describe(rollout: &Rollout) -> String {
    let Rollout { id, state, current_stage, progress, .. } = rollout;
    let RolloutCounts { agents, confirmed, failed, unhealthy, .. } = progress.counts;
    let place = match (rollout.settled_at, rollout.stages.last()) {
        (Some(_), _) => "its revision has settled".to_owned(),
        (None, Some(stage)) => format!("stage {current_stage} is {:?}", stage.state),
        (None, None) => "no stage is open".to_owned(),
    };
    let obstacle = progress.obstacle.map(|obstacle| format!(", blocked by {obstacle:?}")).unwrap_or_default();
    let counts = format!("{confirmed} of {agents} confirmed, {failed} failed, {unhealthy} unhealthy");
    format!("rollout {id} is {state:?}, {place}, {counts}{obstacle}")
}

/// Returns the receiver of a server message.
fn recipient(bytes: &[u8]) -> Option<InstanceUid> {
    use ampora_proto::wire::ServerToAgent;
    use prost::Message;
    let message = ServerToAgent::decode(bytes.get(1..)?).ok()?;
    InstanceUid::from_slice(&message.instance_uid).ok()
}

/// Returns the instructions in a server message.
pub fn instructions(bytes: &[u8]) -> Vec<Instruction> {
    use ampora_proto::wire::ServerToAgent;
    use prost::Message;
    let Some(message) = bytes.get(1..).and_then(|body| ServerToAgent::decode(body).ok()) else {
        return Vec::new();
    };
    let offer = message.remote_config;
    let mut instructions: Vec<_> =
        offer.map(|offer| Instruction::Offer(offer.config_hash.to_vec())).into_iter().collect();
    instructions.extend(message.command.map(|_| Instruction::Restart));
    let custom = message.custom_message;
    instructions.extend(custom.map(|custom| Instruction::Message(custom.data.to_vec())));
    instructions
}
