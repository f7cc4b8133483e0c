//! `NodeBatch`: applies one node's operations on agents, such as claiming a session, releasing it, or storing a status
//! report.
//!
//! Batches are applied strictly in the order of their numbers, so a retry cannot overtake another batch. A batch is
//! either rejected as a whole, or has one outcome per operation.

mod claim;
pub(in crate::state) mod enroll;
mod release;
mod rename;
mod report;

use ampora_ids::{Epoch, Fence, InstanceUid, NodeId};
use serde::{Deserialize, Serialize};

use crate::mutants::{self, Mutant};
use crate::outcome::{OpOutcome, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AgentRecord, AgentUpdate, Principal, ReleaseReason, Transport};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{ENTRY_BYTES_MAX, OPS_MAX, RENAME_ROWS};
use crate::state::sizes::encoded_bytes;

/// Claims, releases and reports of one node, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeBatch {
    /// The node that sends the batch.
    pub node: NodeId,
    /// The node's epoch. The batch is rejected unless this epoch is live.
    pub epoch: Epoch,
    /// The number of the batch. Numbers start at 1 in each epoch and have no gaps.
    pub number: u64,
    /// The limit of agents in the cluster (`agents.max`). Further new agents are rejected.
    pub agents_max: u32,
    /// The operations, at most [`crate::state::limits::OPS_MAX`], with at most
    /// [`crate::state::limits::ENTRY_BYTES_MAX`] bytes in total.
    pub ops: Vec<SessionOp>,
}

/// One operation of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionOp {
    /// Claims the session of an agent. Creates the record of a new agent.
    Claim {
        uid: InstanceUid,
        /// The fence of the session that the node expects to replace, if any.
        expect: Option<Fence>,
        /// The agent's transport.
        transport: Transport,
        /// The agent's first report, so that a new agent is never visible without a description. It is ignored if the
        /// fleet already has a description, because a report from another node may be newer.
        first: Option<Box<AgentUpdate>>,
    },
    /// Releases the session of an agent.
    Release {
        uid: InstanceUid,
        /// The session's fence. A release with a different fence has no effect.
        fence: Fence,
        /// Why the session ended.
        reason: ReleaseReason,
        /// The last sequence number received.
        last_sequence: Option<u64>,
    },
    /// Updates the reported state of an agent. Accepted only if this node owns the session in this epoch.
    Report {
        uid: InstanceUid,
        /// The changes.
        update: Box<AgentUpdate>,
    },
    /// Changes the uid of an agent (C-068 in `docs/internals/conformance.md`).
    ///
    /// The record, its labels and its queued deliveries move. Deliveries that were already sent keep the old uid. The
    /// result is `Done`, `NotOwner` or `TooLarge`.
    Rename {
        /// The current uid, owned by this node.
        from: InstanceUid,
        /// The new uid, which must be unused.
        to: InstanceUid,
    },
    /// Enrolls an agent with an enrollment token, or records that it uses its credential. Creates the record of a
    /// new agent.
    Enroll {
        uid: InstanceUid,
        /// The party as which the connection has authenticated.
        principal: Principal,
        /// The limit of agents per token (`agents.max_per_token`). Further agents are rejected.
        per_token_max: Option<u32>,
    },
}

impl Command for NodeBatch {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = Vec<OpOutcome>;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Vec<OpOutcome>, Rejection> {
        if self.ops.len() > OPS_MAX {
            return Err(Rejection::TooLarge("operations".into()));
        }
        if self.ops.iter().map(encoded_bytes).sum::<usize>() > ENTRY_BYTES_MAX {
            return Err(Rejection::TooLarge("bytes of operations".into()));
        }
        let node = match fleet.nodes.get(&self.node) {
            Some(node) if node.live && node.epoch == self.epoch => node,
            Some(node) if mutants::is_active(Mutant::FenceIgnored) => node,
            Some(_) | None => return Err(Rejection::Fenced(self.epoch)),
        };
        if node.batch.checked_add(1) != Some(self.number) {
            return Err(Rejection::Gap { last: node.batch });
        }
        let mut node = (**node).clone();
        node.batch = self.number;
        fleet.put_node(cx, node);
        let owner = Owner { node: self.node, epoch: self.epoch, agents_max: self.agents_max };
        // An entry may only change a limited number of rows. An operation may also change deliveries or a rollout, and
        // must leave enough rows for the operations that follow it.
        let mut reserved_rows: usize = self.ops.iter().map(min_rows).sum();
        let mut outcomes = Vec::with_capacity(self.ops.len());
        for op in &self.ops {
            reserved_rows -= min_rows(op);
            cx.reserve(reserved_rows);
            outcomes.push(match op {
                SessionOp::Claim { uid, expect, transport, first } => {
                    fleet.claim(cx, owner, *uid, *expect, *transport, first.as_deref())
                }
                SessionOp::Release { uid, fence, reason, last_sequence } => {
                    fleet.release_session(cx, owner, *uid, *fence, *reason, *last_sequence)
                }
                SessionOp::Report { uid, update } => fleet.report(cx, owner, *uid, update),
                SessionOp::Rename { from, to } => fleet.rename(cx, owner, *from, *to),
                SessionOp::Enroll { uid, principal, per_token_max } => {
                    fleet.enroll(cx, owner, *uid, principal, *per_token_max)
                }
            });
        }
        Ok(outcomes)
    }
}

/// The node that sent the batch. It owns the sessions that the batch changes, or is about to claim them.
#[derive(Clone, Copy)]
struct Owner {
    node: NodeId,
    epoch: Epoch,
    /// The maximum number of agents that this node allows in the fleet.
    agents_max: u32,
}

impl Owner {
    /// Returns `true` if this node owns the agent in this epoch. `NodeBatch::apply` has checked that the epoch is live.
    fn owns(self, agent: &AgentRecord) -> bool {
        agent.session.is_some_and(|session| session.node == self.node && session.epoch == self.epoch)
    }
}

/// Returns the number of rows that an operation needs if no deliveries are queued for its agent.
fn min_rows(op: &SessionOp) -> usize {
    match op {
        SessionOp::Claim { .. } | SessionOp::Release { .. } | SessionOp::Report { .. } => 1,
        SessionOp::Rename { .. } => RENAME_ROWS,
        SessionOp::Enroll { principal: Principal::Token(_), .. } => enroll::ENROLL_ROWS,
        SessionOp::Enroll { principal: Principal::Agent(_), .. } => enroll::CREDENTIAL_ROWS,
    }
}
