//! The batches in which a node takes ownership of agents (*claims*), gives it up (*releases*), and passes on their
//! reports.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::SAFETY_LEVEL;
use crate::ids::{Epoch, Fence, InstanceUid, NodeId};
use crate::records::{AgentUpdate, ReleaseReason, Transport};

/// See [`crate::proposal::Proposal::NodeBatch`].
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
    /// The operations, at most [`crate::fleet::limits::OPS_MAX`], with at most
    /// [`crate::fleet::limits::ENTRY_BYTES_MAX`] bytes in total.
    pub ops: Vec<SessionOp>,
}

impl NodeBatch {
    /// The lowest feature level at which every voter can apply this batch.
    pub(super) fn level(&self) -> u16 {
        let is_described_claim = |op: &SessionOp| matches!(op, SessionOp::ClaimDescribed { .. });
        if self.ops.iter().any(is_described_claim) {
            SAFETY_LEVEL
        } else {
            1
        }
    }
}

/// One operation of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionOp {
    /// Claims the session of an agent. Creates the record of a new agent.
    Claim {
        /// The agent.
        uid: InstanceUid,
        /// The fence of the session that the node expects to replace, if any.
        expect: Option<Fence>,
        /// The agent's transport.
        transport: Transport,
    },
    /// Releases the session of an agent.
    Release {
        /// The agent.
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
        /// The agent.
        uid: InstanceUid,
        /// The changes.
        update: Box<AgentUpdate>,
    },
    /// Changes the uid of an agent (C-068 in `docs/conformance.md`).
    ///
    /// The record, its labels and its queued deliveries move. Deliveries that were already sent keep the old uid. The
    /// result is `Done`, `NotOwner` or `TooLarge`.
    Rename {
        /// The current uid, owned by this node.
        from: InstanceUid,
        /// The new uid, which must be unused.
        to: InstanceUid,
    },
    /// Enrolls an agent with an enrollment token. Creates the record of a new agent.
    Enroll {
        /// The agent.
        uid: InstanceUid,
        /// The id of the token.
        token: Arc<str>,
        /// The limit of agents per token (`agents.max_per_token`). Further agents are rejected.
        per_token_max: Option<u32>,
    },
    /// Claims an agent that has no description yet, and applies its first report in the same step.
    ///
    /// The agent is therefore never visible in the fleet without a description. Requires
    /// [`crate::fleet::SAFETY_LEVEL`].
    ClaimDescribed {
        /// The agent.
        uid: InstanceUid,
        /// The fence of the session that the node expects to replace, if any.
        expect: Option<Fence>,
        /// The agent's transport.
        transport: Transport,
        /// The agent's first report. It is ignored if the fleet already has a description, because a report from
        /// another node may be newer.
        first: Box<AgentUpdate>,
    },
}
