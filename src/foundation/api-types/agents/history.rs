//! The events of an agent, and the past states that follow from them.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use super::{AgentState, DesiredVersion};
use crate::OrOther;

/// The query of `GET /agents/{uid}/history`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// The inclusive start time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-24T17:00:00Z")]
    pub since: Option<String>,
    /// The exclusive end time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-25T17:00:00Z")]
    pub until: Option<String>,
    /// A comma-separated list of `connected`, `disconnected`, `health`, `description`,
    /// `config_status`, `effective_config` and `packages`.
    #[param(
        pattern = "^(connected|disconnected|health|description|config_status|effective_config|packages)(,(connected|disconnected|health|description|config_status|effective_config|packages))*$",
        example = "health"
    )]
    pub kind: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// A page of history, newest first.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HistoryList {
    pub items: Vec<HistoryItem>,
    pub r#continue: Option<String>,
    pub applied_index: u64,
    /// Whether every store that holds part of the history responded.
    pub complete: bool,
}

/// An event in an agent's history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HistoryItem {
    pub at: String,
    /// The node that the agent was connected to.
    pub node: u64,
    /// The sequence number of the event within its stream.
    pub seq: u64,
    /// Identifies the process that recorded the event. A node starts a new stream each time it starts.
    pub stream: String,
    pub kind: String,
    /// The event data. Its structure depends on `kind`.
    #[schema(value_type = std::collections::BTreeMap<String, Value>)]
    pub body: Value,
    /// The version that the hash of a `config_status` event stood for at that time. Omitted if it was unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<DesiredVersion>,
}

/// A page of agents at a past time, in UID order.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PastAgentList {
    pub items: Vec<PastAgent>,
    pub r#continue: Option<String>,
    pub applied_index: u64,
    /// Whether the store was up to date. False for a replica whose primary is unreachable.
    pub complete: bool,
    /// The requested time.
    pub at: String,
}

/// The state of an agent at a past time, reconstructed from history.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PastAgent {
    #[schema(value_type = String, format = "uuid")]
    pub instance_uid: Uuid,
    pub name: Option<String>,
    pub agent_type: Option<String>,
    pub agent_version: Option<String>,
    /// `connected` or `disconnected`, according to the agent's most recent owner.
    #[schema(value_type = AgentState)]
    pub state: OrOther<AgentState>,
    pub transport: Option<String>,
    pub owner_node: Option<u64>,
    #[schema(value_type = std::collections::BTreeMap<String, Value>)]
    pub reported_labels: Value,
    /// The last reported health, in the format of history events.
    #[schema(value_type = Option<std::collections::BTreeMap<String, Value>>)]
    pub health: Option<Value>,
    #[schema(value_type = Option<std::collections::BTreeMap<String, Value>>)]
    pub config_status: Option<Value>,
    #[schema(value_type = Option<std::collections::BTreeMap<String, Value>>)]
    pub effective_config: Option<Value>,
    #[schema(value_type = Option<std::collections::BTreeMap<String, Value>>)]
    pub packages: Option<Value>,
    /// The time of the most recent event.
    pub last_change: String,
}
