//! Invariants of the cluster.
//!
//! Each invariant has a module of its own. It is checked by what an outside observer can see: entries when they are
//! applied, messages that agents and operators receive, and the fleets at the end.

mod acked_survives;
mod bad_change_contained;
mod bounded;
pub mod liveness;
mod no_early_expiry;
mod one_holder;
mod one_owner;
mod reads_linearizable;
pub(crate) mod recovery;
mod replicas_agree;
mod reports_in_order;
mod stages;
mod terminal_once;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora::agents::server::AgentServer;
use ampora_raft::consensus::{EntryChanges, View};
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{Fence, InstanceUid, NodeId};
use ampora_raft::rows::Row;
use parking_lot::Mutex;

pub use acked_survives::Acked;
pub use bounded::Sizes;
pub use reads_linearizable::{Call, Op};
pub use stages::StageBounds;

use crate::clients::AgentState;
use crate::handle::NodeHandle;
use crate::trace::Trace;

/// A request of the server to an agent, in addition to a plain response.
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
    stage: Option<StageBounds>,
}

/// A row before and after an entry, with the fleet before it.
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
        Self {
            trace,
            handles,
            state: Arc::default(),
        }
    }

    /// Called when a node applies an entry.
    pub fn applied(&self, node: NodeId, change: &EntryChanges) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let index = change.state.index();
        let digest = state.replicas_agree.applied(&self.trace, node, change);
        if index != state.index + 1 {
            return;
        }
        self.trace.note(
            &format!("n{node}"),
            format_args!("applies {index} {digest:016x}"),
        );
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
            note(&changed);
            state.terminal_once.changed(&changed);
            reports_in_order::changed(&changed);
            state.one_owner.changed(&changed);
            no_early_expiry::changed(&changed);
        }
    }

    /// Called when a node has sent bytes to an agent, while the agent's session is still current.
    pub fn written(&self, server: &AgentServer, uid: InstanceUid, bytes: &[u8]) {
        let instructions = instructions(bytes);
        if instructions.is_empty() {
            return;
        }
        // the agent may have received another instance UID on this connection
        let uid = addressee(bytes).unwrap_or(uid);
        let node = server.proposer.node;
        for instruction in instructions {
            self.trace.note(
                &format!("n{node}"),
                format_args!("tells {uid} {instruction:?}"),
            );
        }
        let handle = self.handles.iter().find(|handle| handle.node == node);
        let within_bound = handle.is_some_and(NodeHandle::is_within_bound);
        let state = self.state.lock();
        one_owner::acted(&self.trace, server, uid, &state.fleet, within_bound);
    }

    /// Called when an agent has received an instruction.
    pub fn received(&self, uid: InstanceUid, instruction: &Instruction) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        state.terminal_once.received(&self.trace, uid, instruction);
        state
            .bad_change_contained
            .received(&self.trace, uid, instruction);
    }

    /// Called before an operator changes which agents a staged rollout may reach.
    pub fn set_stage_bounds(&self, bounds: StageBounds) {
        self.state.lock().stage = Some(bounds);
    }

    /// Called when the agent with this number has received a configuration.
    pub fn offered(&self, number: usize, hash: &[u8]) {
        if let Some(stage) = self.state.lock().stage {
            stage.offered(&self.trace, number, hash);
        }
    }

    /// Checks the agents after the cluster has recovered from a staged rollout that failed.
    pub fn rolled_back(&self, agents: &[AgentState]) {
        if let Some(stage) = self.state.lock().stage {
            stage.rolled_back(&self.trace, agents);
        }
    }

    /// Returns the configurations that fail on every agent.
    pub fn bad(&self) -> BTreeSet<Vec<u8>> {
        self.state.lock().bad_change_contained.bad().clone()
    }

    /// Marks a configuration as failing on every agent.
    pub fn mark_as_bad(&self, hash: [u8; 32]) {
        self.state.lock().bad_change_contained.mark_as_bad(hash);
    }

    /// Called when the entry at this index is acknowledged to an operator.
    pub fn acknowledged(&self, index: u64) {
        let mut state = self.state.lock();
        state
            .acked_survives
            .acknowledged(&self.trace, &self.handles, index);
    }

    /// Called when the creation of data is acknowledged to an operator.
    pub fn acked(&self, what: Acked) {
        let mut state = self.state.lock();
        state.acked_survives.acked(what);
    }

    /// Called when an operator's call on a register has ended.
    pub fn called(&self, call: Call) {
        self.state.lock().reads_linearizable.called(call);
    }

    /// Called when the holder of the simulated lease has written an entry.
    pub fn wrote_under_lease(&self, node: NodeId, fence: Option<Fence>, index: u64) {
        if let Some(fence) = fence {
            let mut state = self.state.lock();
            state.one_holder.wrote(&self.trace, node, fence, index);
        }
    }

    /// Checks that at most one of the running nodes may act under the simulated lease. Called in every step.
    pub fn check_lease_holders<'a>(&self, running: impl Iterator<Item = &'a NodeHandle>) {
        one_holder::inspect(
            &self.trace,
            running.filter(|handle| handle.is_within_bound()),
        );
    }

    /// Checks the sizes of a node's collections.
    pub fn sizes(&self, sizes: &Sizes) {
        bounded::check(&self.trace, sizes);
    }

    /// Checks that the rows on disk of a node cover its purged log entries.
    pub fn purged(&self, node: NodeId, purged: u64, durable: u64) {
        acked_survives::purged(&self.trace, node, purged, durable);
    }

    /// Returns the newest fleet of any node.
    pub fn fleet(&self) -> Fleet {
        self.state.lock().fleet.clone()
    }

    /// Checks the fleets of all nodes after recovery.
    pub fn at_end(&self, views: &[(NodeId, Arc<View>)]) {
        let state = self.state.lock();
        replicas_agree::at_end(&self.trace, views);
        state.acked_survives.at_end(&self.trace, views);
        state.reads_linearizable.at_end(&self.trace);
    }
}

/// Records changes of sessions, health and deliveries in the trace, because they often explain a violation.
fn note(changed: &RowChange<'_>) {
    let trace = changed.trace;
    match (&changed.before, &changed.after) {
        (before, Some(Row::Delivery(after))) => {
            let was = match before {
                Some(Row::Delivery(before)) => Some(&before.state),
                Some(_) | None => None,
            };
            let by = after.sent_by.map(|(node, epoch, _)| (node.0, epoch.0));
            trace.note(
                "fleet",
                format_args!(
                    "delivery {} of {}: {was:?} -> {:?} by {by:?}",
                    after.dispatch, after.agent, after.state
                ),
            );
        }
        (before, Some(Row::Agent(after))) => {
            let was = match before {
                Some(Row::Agent(before)) => before.session,
                Some(_) | None => None,
            };
            if was != after.session {
                let is = after.session.map(|s| (s.node.0, s.epoch.0, s.fence.0));
                trace.note("fleet", format_args!("{} is owned by {is:?}", after.uid));
            }
            let health = after.health.as_ref().map(|h| (h.healthy, &*h.status));
            let had = match before {
                Some(Row::Agent(before)) => before.health.as_ref(),
                Some(_) | None => None,
            };
            if health != had.map(|h| (h.healthy, &*h.status)) {
                trace.note("fleet", format_args!("{} is {health:?}", after.uid));
            }
        }
        (_, Some(_) | None) => {}
    }
}

/// Returns the receiver of a server message.
fn addressee(bytes: &[u8]) -> Option<InstanceUid> {
    use ampora_proto::wire::ServerToAgent;
    use prost::Message;
    let message = ServerToAgent::decode(bytes.get(1..)?).ok()?;
    InstanceUid::from_slice(&message.instance_uid).ok()
}

/// Returns the instructions in a server message.
pub fn instructions(bytes: &[u8]) -> Vec<Instruction> {
    use ampora_proto::wire::ServerToAgent;
    use prost::Message;
    let Some(message) = bytes
        .get(1..)
        .and_then(|body| ServerToAgent::decode(body).ok())
    else {
        return Vec::new();
    };
    let offer = message.remote_config;
    let mut instructions: Vec<_> = offer
        .map(|offer| Instruction::Offer(offer.config_hash.to_vec()))
        .into_iter()
        .collect();
    instructions.extend(message.command.map(|_| Instruction::Restart));
    let custom = message.custom_message;
    instructions.extend(custom.map(|custom| Instruction::Message(custom.data.to_vec())));
    instructions
}
