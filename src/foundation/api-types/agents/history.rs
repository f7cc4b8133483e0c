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
    /// Whether `coverage` has no gaps.
    pub complete: bool,
    pub coverage: Coverage,
}

/// The period for which an answer from history is complete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Coverage {
    /// The time to which history reaches back. Null unless the answer would otherwise include older events.
    pub complete_since: Option<String>,
    /// The parts of the answer's period from which events may be missing. They need not concern this agent.
    pub gaps: Vec<HistoryGap>,
}

/// A period from which events of agents are missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryGap {
    /// The start; null if it is unknown.
    pub since: Option<String>,
    /// The end; null for `unavailable`.
    pub until: Option<String>,
    pub reason: GapReason,
    /// The number of missing events of all agents; null if it is unknown, and for a caller with a team.
    pub events: Option<u64>,
    /// The gap as a sentence.
    pub text: String,
}

named_enum! {
    /// The reason why events are missing from an answer.
    GapReason {
        /// A node or Postgres has not answered. The events may still exist.
        Unavailable = "unavailable",
        /// They arrived faster than a node could write them, or while it was stopping.
        Overload = "overload",
        /// A node's disk, or its share for history, was full.
        NoSpace = "no_space",
        /// A node's files of history could not be written, or were damaged or missing.
        Damage = "damage",
        /// Postgres went back to an earlier state.
        DatabaseWentBack = "database_went_back",
        /// The node that stored them was removed from the cluster.
        NodeRemoved = "node_removed",
    }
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
    /// Whether `coverage` has no gaps.
    pub complete: bool,
    pub coverage: Coverage,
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
