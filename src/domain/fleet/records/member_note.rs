//! Exceptional states of nodes: demoted by an operator, or removed.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// The role of a member in consensus.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeRole {
    /// Takes part in elections and decisions.
    Voter,
    /// Receives the Raft log without voting.
    Learner,
}

impl NodeRole {
    /// The name in the REST API and the audit log.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
        }
    }
}

/// An exceptional state of a node. Most nodes have none. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberNote {
    /// An operator demoted the node. It does not vote until an operator promotes it.
    Demoted,
    /// The node was removed.
    ///
    /// With this record, the cluster can notify a node that was offline during its removal. The number of such records
    /// is at most [`crate::state::limits::REMOVED_MAX`].
    Removed {
        /// The key of the node; see [`super::Peer::key`].
        key: [u8; 32],
        /// The name of the node; empty if it never registered.
        name: Arc<str>,
        /// Wall time of the removal, for display.
        removed_at: WallTime,
    },
}
