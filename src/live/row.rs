//! The short form of an agent, for tables and events.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{Role, VersionRef};
use serde::Serialize;
use utoipa::ToSchema;

use super::index::IndexedAgent;
use super::state::{AgentState, ConfigCondition};

/// An agent as a row of a table.
#[derive(Debug, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AgentRow {
    #[schema(value_type = String, format = "uuid")]
    instance_uid: InstanceUid,
    name: Arc<str>,
    agent_type: Arc<str>,
    agent_version: Arc<str>,
    state: AgentState,
    health: Option<RowHealth>,
    config: RowConfig,
    group: Option<Arc<str>>,
    /// The labels requested with the `labels` parameter. A server label overrides a reported label with the same key.
    pub labels: BTreeMap<String, String>,
    last_change: String,
    /// The time of the agent's last message. Absent in events.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub last_seen: Option<String>,
    /// Only in events: false if the agent no longer matches the filter of the stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) matches: Option<bool>,
}

/// The health that an agent reports, redacted.
#[derive(Debug, Serialize, ToSchema)]
struct RowHealth {
    healthy: bool,
    status: Arc<str>,
    last_error: Arc<str>,
    /// The failing component, such as `exporter otlp/tempo in traces`, if it is known.
    component: Option<Arc<str>>,
}

/// The configuration that an agent should run.
#[derive(Debug, Serialize, ToSchema)]
struct RowConfig {
    why: ConfigCondition,
    desired: Option<DesiredVersion>,
    /// The redacted error if `why` is `failed`, otherwise empty.
    error: Arc<str>,
}

/// A version by name and number.
#[derive(Debug, Serialize, ToSchema)]
pub struct DesiredVersion {
    name: Arc<str>,
    version: u32,
}

impl DesiredVersion {
    pub fn of(version: &VersionRef) -> Self {
        Self { name: Arc::clone(&version.configuration), version: version.version }
    }
}

impl AgentRow {
    /// Returns the row as a role may see it, without labels. `component` is the failing component.
    pub fn of(agent: &IndexedAgent, role: Role, component: Option<Arc<str>>) -> Self {
        let description = &agent.visible_to(role).description;
        let has_failed = agent.config == ConfigCondition::Failed;
        Self {
            instance_uid: agent.uid,
            name: Arc::clone(&description.name),
            agent_type: Arc::clone(&description.agent_type),
            agent_version: Arc::clone(&description.agent_version),
            state: agent.state,
            health: agent.redacted.health.as_ref().map(|health| RowHealth {
                healthy: health.healthy,
                status: Arc::clone(&health.status),
                last_error: Arc::clone(&health.last_error),
                component,
            }),
            config: RowConfig {
                why: agent.config,
                desired: agent.assignment.desired.as_ref().map(DesiredVersion::of),
                error: if has_failed { Arc::clone(&agent.redacted.config.error) } else { Arc::default() },
            },
            group: agent.assignment.group.clone(),
            labels: BTreeMap::new(),
            last_change: rfc3339(agent.record.last_change_ms),
            last_seen: None,
            matches: None,
        }
    }
}
