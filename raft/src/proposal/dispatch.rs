//! Proposals that create and advance a dispatch: an operator's instruction, which has one *delivery* per agent.

use serde::{Deserialize, Serialize};

use crate::ids::{ConfigHash, DispatchId, Epoch, Fence, InstanceUid, NodeId};
use crate::records::{Action, DeliveryError, StopReason, Target};

/// See [`super::Proposal::CreateDispatch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateDispatch {
    /// The action to perform.
    pub action: Action,
    /// The agents to address.
    pub target: Target,
    /// The capability bits that an agent needs.
    pub requires: u64,
    /// The time until the dispatch expires. It is clamped to between one second and seven days.
    pub expires_in_ms: u64,
}

/// See [`super::Proposal::MarkDeliveries`].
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
    /// The dispatch.
    pub dispatch: DispatchId,
    /// The agent.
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

/// A step of a bulk action. New variants must be added at the end.
///
/// A step changes at most [`crate::fleet::limits::DELIVERIES_STEP`] deliveries, and can be repeated safely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DispatchMove {
    /// Creates held deliveries for these agents, until the dispatch has one for each eligible agent.
    Add(Vec<InstanceUid>),
    /// Moves held deliveries to the queue, so that they can be sent.
    Release {
        /// The number of the batch. The current number extends the current batch; the next number opens a new batch.
        batch: u32,
        /// The agents.
        agents: Vec<InstanceUid>,
        /// The agents of all batches so far that were not healthy after their restart.
        unhealthy: Vec<InstanceUid>,
    },
    /// Fails the pending deliveries of these agents, except for agents that are connected.
    Skip(Vec<InstanceUid>),
    /// Stops releasing held deliveries, and cancels those that are pending.
    Stop {
        /// The reason. Only the first one is kept.
        reason: StopReason,
        /// All agents that were not healthy after their restart.
        unhealthy: Vec<InstanceUid>,
    },
}

impl DispatchMove {
    /// The agents whose deliveries change, and the agents that are reported as unhealthy.
    pub(crate) fn agent_lists(&self) -> (&[InstanceUid], &[InstanceUid]) {
        match self {
            Self::Add(agents) | Self::Skip(agents) => (agents, &[]),
            Self::Release {
                agents, unhealthy, ..
            } => (agents, unhealthy),
            Self::Stop { unhealthy, .. } => (&[], unhealthy),
        }
    }
}
