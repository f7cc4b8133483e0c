//! Effects: notifications of how a Raft log entry has changed the replicated state.
//!
//! Effects wake tasks that compare the desired with the actual state. They carry no decisions, so losing or repeating
//! one is harmless.

use std::sync::Arc;

use ampora_ids::{DispatchId, Fence, InstanceUid, NodeId, RolloutId};

/// One change caused by an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The session of an agent has a new owner or none. The previous owner must detach the agent.
    SessionMoved {
        uid: InstanceUid,
        /// The previous owner.
        from: NodeId,
        /// The fence of the ended session. An agent's fence increases with each new owner.
        fence: Fence,
    },
    /// The record of an agent changed.
    AgentChanged {
        uid: InstanceUid,
        /// Whether the agent's labels, name, type, version or rollout history changed, so that its desired revision may
        /// differ.
        may_change_desired: bool,
    },
    /// A group was created, changed or removed, so that desired configurations may differ.
    GroupChanged { name: Arc<str> },
    /// A configuration has a new version.
    ConfigurationChanged { name: Arc<str> },
    /// A dispatch was created or changed.
    DispatchChanged { dispatch: DispatchId },
    /// A delivery was queued or changed.
    DeliveryChanged { dispatch: DispatchId, agent: InstanceUid },
    /// A node registered or its liveness changed.
    NodeChanged { node: NodeId },
    /// A token changed.
    TokensChanged,
    /// A named lease was granted, released or lost.
    LeaseChanged { name: Arc<str> },
    /// The trusted peers or their addresses changed.
    PeersChanged,
    /// The record of a rollout was created, changed or removed. Desired configurations depend only on groups.
    RolloutChanged { rollout: RolloutId },
}
