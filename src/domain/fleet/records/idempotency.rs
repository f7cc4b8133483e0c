//! The stored outcomes of requests, which make retries safe.

use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

use crate::outcome::Outcome;

/// The outcome of a request with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyRow {
    /// The digest of the request.
    pub digest: [u8; 32],
    pub outcome: Outcome,
    /// The Raft log index of the entry. If there are too many keys, the oldest are removed first.
    pub index: u64,
    /// Fleet time of the entry, for retention.
    pub at: FleetTime,
}
