//! `/activity`: changes by operators and events of the fleet.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// List activity, newest first
    LIST_ACTIVITY = GET "/api/v1/activity" query(ActivityQuery) -> ActivityList;
}

/// The query of `GET /activity`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct ActivityQuery {
    /// The exact name of the actor.
    #[param(example = "admin")]
    pub actor: Option<String>,
    /// The part of `action` before the dot.
    #[param(example = "group")]
    pub kind: Option<String>,
    /// The inclusive start time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-24T17:00:00Z")]
    pub since: Option<String>,
    /// The exclusive end time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-25T17:00:00Z")]
    pub until: Option<String>,
    /// A case-insensitive text in the actor, the action, the target, the agent's name or the message.
    #[param(example = "prod")]
    pub text: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

page!(ActivityList of Activity: "A page of activity, newest first.");

/// A change by an operator, or an event of the fleet.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Activity {
    /// The action, such as `group.put`.
    pub action: Arc<str>,
    /// The person, or else the name of the token or the subject of the JWT; null for fleet events.
    pub actor: Option<Arc<str>>,
    /// The state after the change. Only for admins.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub after: Option<Value>,
    /// The name of the agent that the entry concerns, while that agent is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub agent_name: Option<Arc<str>>,
    pub at: String,
    /// The state before the change. Only for admins.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub before: Option<Value>,
    /// The client's address. Only for admins.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub from: Option<Arc<str>>,
    /// The `seq` of its audit record.
    #[schema(example = "812")]
    pub id: String,
    /// The reason for a fleet event, if any.
    pub message: Option<String>,
    /// The affected resource.
    pub target: Arc<str>,
    /// The entry in words, which follow the name of the actor if there is one. Version 0.3.0 omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sentence: Option<String>,
}
