//! Dispatches: the restarts, pushes and custom messages of operators. Each is expanded to one delivery per agent.

use std::sync::Arc;

use ampora_ids::{ConfigHash, DispatchId, Epoch, Fence, InstanceUid, NodeId};
use ampora_time::{DeadlineTime, FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{AgentRecord, Bulk, Selection};
use crate::selector::Selector;

/// An operator's restart, push or custom message to one or more agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dispatch {
    pub id: DispatchId,
    /// The team of its creator. It then reaches only agents of that team.
    pub team: Option<Arc<str>>,
    /// The action to perform.
    pub action: DispatchAction,
    /// The agents to address.
    pub target: Target,
    /// The capability bits that an agent needs.
    pub requires: u64,
    /// Wall time of the creation, for display.
    pub created_at: WallTime,
    /// The actor that created the dispatch.
    pub created_by: Arc<str>,
    /// Deadline time at which queued deliveries expire.
    pub expires_at: DeadlineTime,
    /// The same deadline as wall time, computed at creation, for display.
    pub expires_at_wall: WallTime,
    pub state: DispatchState,
    /// The number of deliveries in each state.
    pub counts: Counts,
}

impl Dispatch {
    /// Returns `true` if the dispatch may have a delivery for the agent.
    pub fn may_reach(&self, agent: &AgentRecord) -> bool {
        self.team.is_none() || self.team.as_ref() == agent.team()
    }
}

/// The action that an agent is to perform.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DispatchAction {
    /// Restart the agent, at most once.
    Restart,
    /// Offer the desired configuration again, at least once.
    PushConfig,
    /// Send a custom message, at most once.
    CustomMessage {
        /// The capability that the message belongs to.
        capability: Arc<str>,
        /// The type of the message.
        message_type: Arc<str>,
        /// The content, as opaque bytes.
        data: Vec<u8>,
    },
}

/// The agents that a dispatch addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// One agent.
    Agent(InstanceUid),
    /// All agents that match when the expansion reaches them. The expansion proceeds in uid order.
    Selector(Selector),
    /// Agents whose deliveries are held back, and then released together or in batches.
    Bulk(Box<Bulk>),
}

impl Target {
    /// The selector that is expanded to deliveries; `None` if the agents are named by uid.
    pub fn selector(&self) -> Option<&Selector> {
        match self {
            Self::Agent(_) => None,
            Self::Selector(selector) => Some(selector),
            Self::Bulk(bulk) => match &bulk.selection {
                Selection::Selector(selector) => Some(selector),
                Selection::Agents | Selection::Filter { .. } => None,
            },
        }
    }

    /// The bulk dispatch, if this is one.
    pub fn bulk(&self) -> Option<&Bulk> {
        match self {
            Self::Bulk(bulk) => Some(bulk),
            Self::Agent(_) | Self::Selector(_) => None,
        }
    }
}

/// The state of a dispatch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DispatchState {
    /// Deliveries are being created. Agents up to and including the cursor already have their deliveries.
    Expanding {
        /// The last agent that was processed.
        cursor: Option<InstanceUid>,
    },
    /// Some deliveries are not finished.
    Active,
    /// All deliveries are finished.
    Done {
        /// Wall time of the end, for display.
        finished_at: WallTime,
        /// Fleet time of the end, for retention.
        finished_at_fleet: FleetTime,
    },
}

/// The number of deliveries of a dispatch in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Waiting to be sent, including those that are held.
    pub queued: u32,
    /// Sent to the agent.
    pub sent: u32,
    /// Completed successfully.
    pub succeeded: u32,
    /// Failed with an error.
    pub failed: u32,
    /// Not sent before the deadline.
    pub expired: u32,
    /// Cancelled before they were sent.
    pub cancelled: u32,
}

impl Counts {
    /// The number of deliveries in any state.
    pub fn total(&self) -> u32 {
        self.queued + self.sent + self.succeeded + self.failed + self.expired + self.cancelled
    }
}

/// A dispatch for one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub dispatch: DispatchId,
    pub agent: InstanceUid,
    pub state: DeliveryState,
    /// Wall time at which it was queued, for display.
    pub queued_at: WallTime,
    /// Wall time at which it was sent.
    pub sent_at: Option<WallTime>,
    /// Fleet time at which it was sent.
    pub sent_at_fleet_time: Option<FleetTime>,
    /// Wall time at which it finished.
    pub finished_at: Option<WallTime>,
    /// The session under which it was sent.
    pub sent_by: Option<(NodeId, Epoch, Fence)>,
    /// The pushed configuration, for `PushConfig`.
    pub sent_hash: Option<ConfigHash>,
}

/// The state of a delivery: `[Held →] Queued → Sent → Succeeded | Failed | Expired | Cancelled`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryState {
    /// Waiting for the agent.
    Queued,
    /// Sent. Restarts and custom messages enter this state before they are written to the agent.
    /// Pushes enter it afterwards.
    Sent,
    /// Completed successfully.
    Succeeded,
    /// Failed.
    Failed(DeliveryError),
    /// Not sent before the deadline.
    Expired,
    /// Cancelled before it was sent.
    Cancelled,
    /// Waiting for its batch. It is counted and shown as queued, but cannot be sent.
    Held,
}

impl DeliveryState {
    /// Returns `true` if the delivery is held or queued.
    pub fn is_pending(&self) -> bool {
        matches!(self, Self::Held | Self::Queued)
    }
}

/// Why a delivery failed. Each error has a stable text in the REST API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryError {
    /// The agent does not have the required capability.
    LacksCapability,
    /// The owner of the agent died after the delivery was marked as sent, so it may or may not have taken effect.
    OutcomeUnknown,
    /// The agent did not confirm the delivery in time.
    Unconfirmed,
    /// The agent reported that the pushed configuration failed.
    AgentFailed(Arc<str>),
    /// No configuration is assigned to the agent.
    NothingAssigned,
    /// The agent's queue is full.
    MailboxFull,
    /// The agent was removed from the fleet.
    AgentForgotten,
    /// The dispatch addresses only connected agents, and this agent disconnected before its delivery was sent.
    Offline,
}
