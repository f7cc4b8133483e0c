//! The Raft log entries that each member has confirmed.

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

/// The highest log index that each member has confirmed, as recorded by leaders.
///
/// A member whose log ends below this index has lost entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogProgress {
    /// Sorted by node, at most [`crate::state::limits::CONFIRMED_MAX`] members.
    pub confirmed: Vec<(NodeId, u64)>,
}
