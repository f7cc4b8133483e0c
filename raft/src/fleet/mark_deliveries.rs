//! `MarkDeliveries`: changes the state of deliveries, as reported by nodes.
//!
//! A delivery is an operator's instruction to one agent, and a mark is a requested change of its state. A mark is
//! ignored if the delivery's state or the agent's owner has changed since the mark was proposed.

use std::sync::Arc;

use super::Fleet;
use super::context::Context;
use super::limits::{DETAIL_BYTES_MAX, MARKS_MAX};
use crate::ids::{ConfigHash, Epoch, Fence, NodeId};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Mark, MarkDeliveries, MarkTo};
use crate::records::{Delivery, DeliveryError, DeliveryState};

/// Rows that one mark may change: the delivery and its dispatch.
const ROWS_PER_MARK: usize = 2;

impl Fleet {
    pub(super) fn mark_deliveries(
        &mut self,
        cx: &mut Context<'_>,
        proposal: &MarkDeliveries,
    ) -> Result<Outcome, Rejection> {
        if proposal.marks.len() > MARKS_MAX {
            return Err(Rejection::TooLarge("marks".into()));
        }
        if !self.is_live(proposal.node, proposal.epoch) {
            return Err(Rejection::Fenced(proposal.epoch));
        }
        let proposer = (proposal.node, proposal.epoch);
        // The positions of the marks that took effect.
        let mut taken = Vec::new();
        for (index, mark) in (0_u16..).zip(&proposal.marks) {
            if cx.rows_left() < ROWS_PER_MARK {
                return Ok(Outcome::Deliveries { taken, more: true });
            }
            if let Some(delivery) = self.delivery_after_mark(cx, proposer, mark) {
                self.put_delivery(cx, delivery);
                taken.push(index);
            }
        }
        Ok(Outcome::Deliveries { taken, more: false })
    }

    /// Returns the delivery with the mark applied, or `None` if the mark is not allowed.
    fn delivery_after_mark(
        &self,
        cx: &Context<'_>,
        proposer: (NodeId, Epoch),
        mark: &Mark,
    ) -> Option<Delivery> {
        let delivery = self.delivery(mark.dispatch, mark.agent)?;
        let owner_fence = self.fence_if_owner(proposer, mark);
        match (&delivery.state, &mark.to) {
            (DeliveryState::Queued, MarkTo::Sent { fence, hash }) => {
                let is_before_deadline =
                    self.dispatch(mark.dispatch)?.expires_at_ms > cx.deadline_ms;
                let sender = (proposer.0, proposer.1, *fence);
                (is_before_deadline && owner_fence == Some(*fence))
                    .then(|| sent(delivery, cx, sender, *hash))
            }
            (DeliveryState::Queued, MarkTo::Failed(error)) => {
                let may_fail = owner_fence.is_some() || self.agent_record(mark.agent).is_none();
                may_fail.then(|| finished(delivery, cx, failed(error)))
            }
            (DeliveryState::Sent, MarkTo::Succeeded) => self
                .may_finish(proposer, delivery, owner_fence)
                .then(|| finished(delivery, cx, DeliveryState::Succeeded)),
            (DeliveryState::Sent, MarkTo::Failed(error)) => self
                .may_finish(proposer, delivery, owner_fence)
                .then(|| finished(delivery, cx, failed(error))),
            (DeliveryState::Queued, MarkTo::Succeeded)
            | (DeliveryState::Sent, MarkTo::Sent { .. })
            | (
                DeliveryState::Held
                | DeliveryState::Succeeded
                | DeliveryState::Failed(_)
                | DeliveryState::Expired
                | DeliveryState::Cancelled,
                _,
            ) => None,
        }
    }

    /// Returns the fence of the agent's session if the proposing node owns the session.
    fn fence_if_owner(&self, proposer: (NodeId, Epoch), mark: &Mark) -> Option<Fence> {
        let session = self.valid_session(self.agent_record(mark.agent)?)?;
        ((session.node, session.epoch) == proposer).then_some(session.fence)
    }

    /// Returns `true` if the node may finish the delivery.
    ///
    /// The node that sent the delivery and the node that owns the agent may finish it. If the sender has restarted or
    /// died since then, any node may.
    fn may_finish(
        &self,
        proposer: (NodeId, Epoch),
        delivery: &Delivery,
        owner_fence: Option<Fence>,
    ) -> bool {
        let sender = delivery.sent_by.map(|(node, epoch, _)| (node, epoch));
        let is_sender_live = sender.is_some_and(|(node, epoch)| self.is_live(node, epoch));
        owner_fence.is_some() || sender == Some(proposer) || !is_sender_live
    }
}

/// Returns a copy of the delivery in the state `Sent`.
fn sent(
    delivery: &Delivery,
    cx: &Context<'_>,
    sender: (NodeId, Epoch, Fence),
    hash: Option<ConfigHash>,
) -> Delivery {
    Delivery {
        state: DeliveryState::Sent,
        sent_ms: Some(cx.wall_ms),
        sent_at_ms: Some(cx.time_ms),
        sent_by: Some(sender),
        sent_hash: hash,
        ..delivery.clone()
    }
}

/// Returns a copy of the delivery in the given final state.
pub(super) fn finished(delivery: &Delivery, cx: &Context<'_>, state: DeliveryState) -> Delivery {
    Delivery {
        state,
        finished_ms: Some(cx.wall_ms),
        ..delivery.clone()
    }
}

/// Returns the state `Failed`, with the error text truncated to the size limit.
fn failed(error: &DeliveryError) -> DeliveryState {
    DeliveryState::Failed(match error {
        DeliveryError::AgentFailed(text) if text.len() > DETAIL_BYTES_MAX => {
            let cut = text.floor_char_boundary(DETAIL_BYTES_MAX);
            DeliveryError::AgentFailed(Arc::from(&text[..cut]))
        }
        DeliveryError::AgentFailed(_)
        | DeliveryError::LacksCapability
        | DeliveryError::OutcomeUnknown
        | DeliveryError::Unconfirmed
        | DeliveryError::NothingAssigned
        | DeliveryError::MailboxFull
        | DeliveryError::Offline
        | DeliveryError::AgentForgotten => error.clone(),
    })
}
