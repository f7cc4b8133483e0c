//! The results of the operations in a node's batch.

use ampora_ids::Fence;
use serde::{Deserialize, Serialize};

use super::EnrollmentRefusal;
use crate::records::SessionRecord;

/// The result of one operation in a node's batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpOutcome {
    /// The node's claim to own the agent's session was granted.
    Granted {
        /// The new fence.
        fence: Fence,
        /// The last sequence number of the previous session, if it ended cleanly.
        last_sequence: Option<u64>,
        /// Whether the record was created.
        created: bool,
    },
    /// A live node owns the session.
    Conflict(SessionRecord),
    /// The release or report took effect, or there was nothing to change.
    Done,
    /// The node does not own the session.
    NotOwner,
    /// The cluster has reached its limit of agents.
    AgentLimit,
    /// The record would exceed its size limit.
    TooLarge,
    /// The agent was rejected because of its enrollment token or credential.
    NotEnrolled(EnrollmentRefusal),
}
