//! `NodeBatch`: applies one node's operations on agents, such as claiming a session, releasing it, or storing a status
//! report.
//!
//! Batches are applied strictly in the order of their numbers, so a retry cannot overtake another batch. A batch is
//! either rejected as a whole, or has one outcome per operation.

mod claim;
mod enroll;
mod release;
mod rename;
mod report;

use super::Fleet;
use super::context::Context;
use super::limits::{ENTRY_BYTES_MAX, OPS_MAX};
use super::sizes::op_bytes;
use crate::ids::{Epoch, NodeId};
use crate::mutants::{self, Mutant};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{NodeBatch, SessionOp};
use crate::records::AgentRecord;

/// The node that sent the batch. It owns the sessions that the batch changes, or is about to claim them.
#[derive(Clone, Copy)]
struct Owner {
    node: NodeId,
    epoch: Epoch,
    /// The maximum number of agents that this node allows in the fleet.
    agents_max: u32,
}

impl Owner {
    /// Returns `true` if this node owns the agent in this epoch. `node_batch` has checked that the epoch is live.
    fn owns(self, agent: &AgentRecord) -> bool {
        agent
            .session
            .is_some_and(|session| session.node == self.node && session.epoch == self.epoch)
    }
}

impl Fleet {
    pub(super) fn node_batch(
        &mut self,
        cx: &mut Context<'_>,
        batch: &NodeBatch,
    ) -> Result<Outcome, Rejection> {
        if batch.ops.len() > OPS_MAX {
            return Err(Rejection::TooLarge("operations".into()));
        }
        if batch.ops.iter().map(op_bytes).sum::<usize>() > ENTRY_BYTES_MAX {
            return Err(Rejection::TooLarge("bytes of operations".into()));
        }
        let node = match self.nodes.get(&batch.node) {
            Some(node) if node.live && node.epoch == batch.epoch => node,
            Some(node) if mutants::is_active(Mutant::FenceIgnored) => node,
            Some(_) | None => return Err(Rejection::Fenced(batch.epoch)),
        };
        if node.batch.checked_add(1) != Some(batch.number) {
            return Err(Rejection::Gap { last: node.batch });
        }
        let mut node = (**node).clone();
        node.batch = batch.number;
        self.put_node(cx, node);
        let owner = Owner {
            node: batch.node,
            epoch: batch.epoch,
            agents_max: batch.agents_max,
        };
        // An entry may only change a limited number of rows. A rename also moves deliveries, and must leave enough rows
        // for the operations that follow it.
        let mut reserved_rows: usize = batch.ops.iter().map(min_rows).sum();
        let mut outcomes = Vec::with_capacity(batch.ops.len());
        for op in &batch.ops {
            reserved_rows -= min_rows(op);
            outcomes.push(match op {
                SessionOp::Claim {
                    uid,
                    expect,
                    transport,
                } => self.claim(cx, owner, *uid, *expect, (*transport, None)),
                SessionOp::Release {
                    uid,
                    fence,
                    reason,
                    last_sequence,
                } => self.release(cx, owner, *uid, *fence, (*reason, *last_sequence)),
                SessionOp::Report { uid, update } => self.report(cx, owner, *uid, update),
                SessionOp::Rename { from, to } => self.rename(cx, owner, *from, *to, reserved_rows),
                SessionOp::Enroll {
                    uid,
                    token,
                    per_token_max,
                } => self.enroll(cx, owner, *uid, token, *per_token_max),
                SessionOp::ClaimDescribed {
                    uid,
                    expect,
                    transport,
                    first,
                } => self.claim(cx, owner, *uid, *expect, (*transport, Some(first))),
            });
        }
        Ok(Outcome::Batch(outcomes))
    }
}

/// Returns the number of rows that an operation changes if no deliveries are queued for its agent.
fn min_rows(op: &SessionOp) -> usize {
    match op {
        SessionOp::Claim { .. }
        | SessionOp::ClaimDescribed { .. }
        | SessionOp::Release { .. }
        | SessionOp::Report { .. } => 1,
        SessionOp::Rename { .. } => rename::RENAME_ROWS,
        SessionOp::Enroll { .. } => enroll::ENROLL_ROWS,
    }
}
