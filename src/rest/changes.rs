//! The types shared by all requests that can change the configuration of agents.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

/// Query parameters that preview or limit a change.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct ChangeQuery {
    /// Reports the affected agents without changing anything.
    pub dry_run: Option<bool>,
    /// Fails the request with 409 `too_many_affected` if more agents would change.
    pub max_affected: Option<usize>,
}

impl ChangeQuery {
    /// Returns whether a dry run is requested.
    pub fn is_dry_run(self) -> bool {
        self.dry_run == Some(true)
    }

    /// Sets the limit to `max_affected` from the request body, unless the query has a lower limit.
    #[must_use]
    pub fn with_max_affected(self, max_affected: Option<usize>) -> Self {
        Self { max_affected: self.max_affected.into_iter().chain(max_affected).min(), ..self }
    }
}

/// The agents that a change would affect.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct WouldChange {
    /// The first 1000 connected agents that would change, in UID order.
    #[schema(value_type = Vec<String>)]
    pub agents: Vec<Uuid>,
    /// The total number of connected agents that would change.
    pub count: usize,
    /// Agents that are not connected and would change when they reconnect.
    pub disconnected: usize,
}
