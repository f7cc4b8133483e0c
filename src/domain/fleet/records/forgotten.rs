//! The part of an agent that outlasts its record.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// The labels of an agent whose record was removed, and whether changes to the agent needed approval.
///
/// Only an agent that had labels from a person, or was protected by approval, gets such a row. The row has no meaning
/// while the uid has a record with a description.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgottenAgent {
    pub agent: InstanceUid,
    /// The id of the token or the name of the rule that had admitted it; empty if there was none.
    pub account: Arc<str>,
    /// All its server labels, sorted by key.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// The labels that it had from its token or credential, sorted by key.
    pub granted: Vec<(Arc<str>, Arc<str>)>,
    /// See [`super::RolloutHistory::was_protected`].
    pub was_protected: bool,
    /// See [`super::RolloutHistory::team_since`].
    pub team_since: WallTime,
    /// The index of the Raft log entry that removed the record.
    pub removed_index: u64,
}

impl ForgottenAgent {
    /// Iterates over the labels that operators had set, as opposed to those from the agent's token or credential.
    pub fn operator_labels(&self) -> impl Iterator<Item = &(Arc<str>, Arc<str>)> {
        self.labels.iter().filter(|label| !self.granted.contains(label))
    }
}
