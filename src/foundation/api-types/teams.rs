//! `/teams`: the owners of agents, groups, configurations, secrets and tokens.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::PageQuery;

endpoints! {
    /// List teams by name
    LIST_TEAMS = GET "/api/v1/teams" query(PageQuery) -> TeamList;
    /// Get a team
    SHOW_TEAM = GET "/api/v1/teams/{name}" -> Team;
    /// Create or update a team
    PUT_TEAM = PUT "/api/v1/teams/{name}" body(PutTeam) -> Team;
    /// Delete a team
    DELETE_TEAM = DELETE "/api/v1/teams/{name}";
}

/// A request to create or update a team. Omitted fields are unchanged.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutTeam {
    /// A text for people, of at most 512 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 512)]
    pub description: Option<Arc<str>>,
}

page!(TeamList of Team: "A page of teams, sorted by name.");

/// A team.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Team {
    /// The number of its agents.
    pub agents: usize,
    pub created_at: String,
    pub created_by: Arc<str>,
    pub description: Arc<str>,
    pub name: Arc<str>,
}
