//! Lists and counts of agents, and suggestions for filters.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use super::{Agent, AgentState, ConfigCondition, ConfigState, DesiredVersion, PastAgentList};
use crate::flow::FlowState;
use crate::regions::MissingRegion;

/// The query of `GET /agents`. An agent is listed if it meets all conditions.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct AgentListQuery {
    /// A selector that can also use the keys `state`, `config_reason`, `flow`, `group`, `configuration`, `rollout`,
    /// `offered_in`, `failed_in`, `error` and `text`.
    #[param(format = "ampora-selector", max_length = 4096, example = "state=unhealthy, env=prod")]
    pub filter: Option<String>,
    /// `uid` (the default), `name`, `state` or `config_reason` (worst first), `group`, `agent_version`, `last_change`
    /// or a label.
    ///
    /// A leading `-` sorts in descending order. An agent whose value changes between two pages may be listed twice or
    /// skipped.
    #[param(pattern = "^-?[^-]", example = "-last_change")]
    pub sort: Option<String>,
    /// At most 200 instance uids, separated by commas.
    #[param(pattern = "^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}(,|$))*$")]
    pub uids: Option<String>,
    /// `row` returns the short form of each agent.
    #[param(pattern = "^row$", example = "row")]
    pub fields: Option<String>,
    /// The labels to include in rows: at most 32 keys, separated by commas.
    #[param(example = "env,region")]
    pub labels: Option<String>,
    /// A selector over labels, such as `env in (prod,staging), !legacy`.
    #[param(format = "ampora-selector", min_length = 1, max_length = 4096, example = "env=prod")]
    pub selector: Option<String>,
    /// A part of the name, uid, type or version, ignoring case.
    #[param(example = "edge")]
    pub text: Option<String>,
    /// `connected`, `stale` or `disconnected`.
    #[param(pattern = "^(connected|stale|disconnected)$", example = "connected")]
    pub state: Option<String>,
    /// The exact name of a group.
    #[param(example = "edge")]
    pub group: Option<String>,
    /// Lists agents from the history, as they were at this RFC 3339 time. Allows only `limit` and `continue`.
    #[param(format = DateTime, example = "2026-11-24T17:00:00Z")]
    pub at: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// Current or past agents.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub enum AgentPage {
    /// Without `at`.
    Current(AgentList),
    /// With `at`.
    Past(PastAgentList),
}

/// A page of agents.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct AgentList {
    pub items: Vec<AgentItem>,
    pub r#continue: Option<String>,
    pub applied_index: u64,
    /// The number of agents, if the list is not filtered.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub total: Option<usize>,
    /// Only with the query parameter `region`: the regions whose data is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// An agent in full, or in its short form if `fields=row` is set.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub enum AgentItem {
    Full(Box<Agent>),
    Row(Box<AgentRow>),
}

/// An [`AgentPage`] as a client reads it if it has set neither `fields` nor `at`.
#[derive(Clone, Debug, Deserialize)]
pub struct FullAgentList {
    pub items: Vec<Agent>,
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// An [`AgentPage`] as a client reads it if it has set `fields=row`.
#[derive(Clone, Debug, Deserialize)]
pub struct AgentRowList {
    pub items: Vec<AgentRow>,
    pub r#continue: Option<String>,
    pub total: Option<usize>,
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// An agent as a row of a table.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AgentRow {
    #[schema(value_type = String, format = "uuid")]
    pub instance_uid: Uuid,
    pub name: Arc<str>,
    pub agent_type: Arc<str>,
    pub agent_version: Arc<str>,
    pub state: AgentState,
    /// Whether the agent has announced its shutdown with `AgentDisconnect`. It is then `disconnected`, and has no
    /// `health`. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub left: bool,
    pub health: Option<RowHealth>,
    pub config: RowConfig,
    /// The error of `config`, or else that of `health`, as one line that begins with the cause. Omitted unless that
    /// error reports a crash and includes the collector's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error_summary: Option<String>,
    /// Omitted unless the agent's group names a collector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub collector: Option<crate::packages::AgentCollector>,
    pub flow: FlowState,
    pub group: Option<Arc<str>>,
    /// The labels requested with the `labels` parameter. A server label overrides a reported label with the same key.
    pub labels: BTreeMap<String, String>,
    pub last_change: String,
    /// The time of the agent's last message. Absent in events.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub last_seen: Option<String>,
    /// Only in events: false if the agent no longer matches the filter of the stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub matches: Option<bool>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// The health that an agent reports, redacted.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RowHealth {
    pub healthy: bool,
    pub status: Arc<str>,
    pub last_error: Arc<str>,
    /// The failing component, such as `exporter otlp/tempo in traces`, if it is known.
    pub component: Option<Arc<str>>,
}

/// The configuration that an agent should run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RowConfig {
    pub state: ConfigState,
    pub reason: ConfigCondition,
    pub desired: Option<DesiredVersion>,
    /// The revision of its group that the agent should run. Omitted if it has no number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub revision_number: Option<u32>,
    /// The revision that is assigned to the agent's group, if the agent is not offered it. `reason` says why. Null if
    /// the agent keeps that revision because it could not roll back.
    pub withheld: Option<DesiredVersion>,
    /// The redacted error if `reason` is `failed`, otherwise empty.
    pub error: Arc<str>,
}

/// The query of `GET /agents/counts`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct CountsQuery {
    /// The agents to count, as in `GET /agents`.
    #[param(format = "ampora-selector", max_length = 4096, example = "env=prod")]
    pub filter: Option<String>,
    /// At most 8 keys of the filter language, separated by commas.
    #[param(example = "state,config_reason")]
    pub by: Option<String>,
    /// If true, the node ignores the filter's conditions on `state` when it counts by `state`. The same holds for every
    /// key.
    pub facets: Option<bool>,
}

/// The number of matching agents, in total and by key.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CountsByKey {
    /// The agents that match the whole filter.
    pub total: usize,
    /// For each key, the counts of its 50 most frequent values. The remaining values are summed as `others`. Agents
    /// without the key are not counted.
    pub by: BTreeMap<String, BTreeMap<String, usize>>,
    pub applied_index: u64,
    /// Only with the query parameter `region`: the regions whose data is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// The query of `GET /agents/suggestions`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct SuggestionsQuery {
    /// The finished part of the filter. Only matching agents are considered.
    #[param(format = "ampora-selector", max_length = 4096, example = "env=prod")]
    pub filter: Option<String>,
    /// The text being typed: part of a key, part of a value, or `KEY=` followed by part of a value. After `KEY<`, `<=`,
    /// `>` or `>=`, the values are versions.
    #[param(example = "region=eu")]
    pub text: Option<String>,
}

/// At most 12 values, the most frequent first, followed by at most 12 keys.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SuggestionList {
    pub items: Vec<Suggestion>,
    pub applied_index: u64,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// A suggested completion of a filter.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Suggestion {
    /// A comparison, and the number of agents that it matches.
    Value {
        key: String,
        /// `<`, `<=`, `>` or `>=` if the comparison is one of versions. Omitted for `=`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        operator: Option<String>,
        value: String,
        count: usize,
    },
    /// A key, and the number of its different values, counted up to 1000.
    Key { key: String, values: usize },
}
