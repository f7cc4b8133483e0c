//! Proposals that create and advance a dispatch.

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
    /// The time until it expires, 1 to 604800 s. Values outside are clamped.
    pub expires_in_ms: u64,
}

/// See [`super::Proposal::MarkDeliveries`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkDeliveries {
    /// The node that sends the marks.
    pub node: NodeId,
    /// The epoch. A node with another epoch is fenced.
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
    /// Queued deliveries become sent. Rejected unless `fence` belongs to the agent's current session.
    Sent {
        /// The fence of the session.
        fence: Fence,
        /// The pushed configuration, if any.
        hash: Option<ConfigHash>,
    },
    /// Sent deliveries succeed.
    Succeeded,
    /// Queued or sent deliveries fail.
    Failed(DeliveryError),
}

/// A step of a bulk action. Variants are only appended.
///
/// A step changes at most [`crate::fleet::limits::DELIVERIES_STEP`] deliveries, and can be repeated safely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DispatchMove {
    /// Creates held deliveries for these agents, until the dispatch has one for each eligible agent.
    Add(Vec<InstanceUid>),
    /// Queues held deliveries.
    Release {
        /// The number of the current batch, which is extended, or of the next one, which is opened.
        batch: u32,
        /// The agents.
        agents: Vec<InstanceUid>,
        /// All agents so far that were not healthy after their restart.
        unhealthy: Vec<InstanceUid>,
    },
    /// Fails the pending deliveries of these agents, unless they are connected.
    Skip(Vec<InstanceUid>),
    /// Releases nothing more, and cancels pending deliveries.
    Stop {
        /// The reason. Only the first one is kept.
        reason: StopReason,
        /// All agents that were not healthy after their restart.
        unhealthy: Vec<InstanceUid>,
    },
}

impl DispatchMove {
    /// The agents whose deliveries change, and the agents that are reported as unhealthy.
    pub(crate) fn lists(&self) -> (&[InstanceUid], &[InstanceUid]) {
        match self {
            Self::Add(agents) | Self::Skip(agents) => (agents, &[]),
            Self::Release {
                agents, unhealthy, ..
            } => (agents, unhealthy),
            Self::Stop { unhealthy, .. } => (&[], unhealthy),
        }
    }
}
