//! `MarkDeliveries`: changes the state of deliveries, as reported by nodes.
//!
//! A delivery is one agent's share of a dispatch, and a mark is a requested change of its state. A mark is
//! ignored if the delivery's state or the agent's owner has changed since the mark was proposed.

use std::sync::Arc;

use ampora_ids::{ConfigHash, DispatchId, Epoch, Fence, InstanceUid, NodeId};
use ampora_text::truncate_bytes;
use serde::{Deserialize, Serialize};

use crate::outcome::{ChangedDeliveries, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{Delivery, DeliveryError, DeliveryState};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{DETAIL_BYTES_MAX, MARKS_MAX};

/// Rows that one mark may change: the delivery and its dispatch.
const ROWS_PER_MARK: usize = 2;

/// Changes the state of deliveries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkDeliveries {
    /// The node that sends the marks.
    pub node: NodeId,
    /// The node's epoch. The marks are rejected unless this epoch is live.
    pub epoch: Epoch,
    /// The marks, at most 256.
    pub marks: Vec<Mark>,
}

/// The new state of one delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub dispatch: DispatchId,
    pub agent: InstanceUid,
    /// The new state.
    pub to: MarkTo,
}

/// The states that a node can set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MarkTo {
    /// Marks a queued delivery as sent. Rejected unless `fence` belongs to the agent's current session.
    Sent {
        /// The fence of the session.
        fence: Fence,
        /// The pushed configuration, if any.
        hash: Option<ConfigHash>,
    },
    /// Marks a sent delivery as succeeded.
    Succeeded,
    /// Marks a queued or sent delivery as failed.
    Failed(DeliveryError),
}

impl Command for MarkDeliveries {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ChangedDeliveries;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<ChangedDeliveries, Rejection> {
        if self.marks.len() > MARKS_MAX {
            return Err(Rejection::TooLarge("marks".into()));
        }
        if !fleet.is_live(self.node, self.epoch) {
            return Err(Rejection::Fenced(self.epoch));
        }
        let proposer = (self.node, self.epoch);
        // The positions of the marks that took effect.
        let mut taken = Vec::new();
        for (index, mark) in (0_u16..).zip(&self.marks) {
            if cx.rows_left() < ROWS_PER_MARK {
                return Ok(ChangedDeliveries { taken, more: true });
            }
            if let Some(delivery) = fleet.delivery_after_mark(cx, proposer, mark) {
                fleet.put_delivery(cx, delivery);
                taken.push(index);
            }
        }
        Ok(ChangedDeliveries { taken, more: false })
    }
}

impl Fleet {
    /// Returns the delivery with the mark applied, or `None` if the mark is not allowed.
    fn delivery_after_mark(&self, cx: &Context<'_>, proposer: (NodeId, Epoch), mark: &Mark) -> Option<Delivery> {
        let delivery = self.delivery(mark.dispatch, mark.agent)?;
        let owner_fence = self.fence_if_owner(proposer, mark);
        match (&delivery.state, &mark.to) {
            (DeliveryState::Queued, MarkTo::Sent { fence, hash }) => {
                let is_before_deadline = self.dispatch(mark.dispatch)?.expires_at > cx.deadline_time;
                let sender = (proposer.0, proposer.1, *fence);
                (is_before_deadline && owner_fence == Some(*fence)).then(|| sent(delivery, cx, sender, *hash))
            }
            (DeliveryState::Queued, MarkTo::Failed(error)) => {
                let may_fail = owner_fence.is_some() || self.agent_record(mark.agent).is_none();
                may_fail.then(|| finished(delivery, cx, failed(error)))
            }
            (DeliveryState::Sent, MarkTo::Succeeded) => self
                .may_finish(proposer, delivery, owner_fence)
                .then(|| finished(delivery, cx, DeliveryState::Succeeded)),
            (DeliveryState::Sent, MarkTo::Failed(error)) => {
                self.may_finish(proposer, delivery, owner_fence).then(|| finished(delivery, cx, failed(error)))
            }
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
    fn may_finish(&self, proposer: (NodeId, Epoch), delivery: &Delivery, owner_fence: Option<Fence>) -> bool {
        let sender = delivery.sent_by.map(|(node, epoch, _)| (node, epoch));
        let is_sender_live = sender.is_some_and(|(node, epoch)| self.is_live(node, epoch));
        owner_fence.is_some() || sender == Some(proposer) || !is_sender_live
    }
}

/// Returns a copy of the delivery in the state `Sent`.
fn sent(delivery: &Delivery, cx: &Context<'_>, sender: (NodeId, Epoch, Fence), hash: Option<ConfigHash>) -> Delivery {
    Delivery {
        state: DeliveryState::Sent,
        sent_at: Some(cx.wall_time),
        sent_at_fleet_time: Some(cx.fleet_time),
        sent_by: Some(sender),
        sent_hash: hash,
        ..delivery.clone()
    }
}

/// Returns a copy of the delivery in the given final state.
pub(in crate::state) fn finished(delivery: &Delivery, cx: &Context<'_>, state: DeliveryState) -> Delivery {
    Delivery { state, finished_at: Some(cx.wall_time), ..delivery.clone() }
}

/// Returns the state `Failed`, with the error text truncated to the size limit.
fn failed(error: &DeliveryError) -> DeliveryState {
    DeliveryState::Failed(match error {
        DeliveryError::AgentFailed(text) if text.len() > DETAIL_BYTES_MAX => {
            DeliveryError::AgentFailed(Arc::from(truncate_bytes(text, DETAIL_BYTES_MAX)))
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
