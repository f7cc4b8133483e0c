//! `/regions`: the other clusters that this one may call, and those that may call it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A region whose data is missing from an answer.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MissingRegion {
    pub region: Arc<str>,
    pub reason: String,
    /// The start of the outage, or the time of this request if only this request failed.
    pub since: String,
}
