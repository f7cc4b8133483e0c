//! `/summary`: an overview of the fleet.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::incidents::{Incident, IncidentSeverity};
use crate::paging::NoQuery;
use crate::regions::MissingRegion;

endpoints! {
    /// Show counts, problems and the trend of the fleet
    SHOW_SUMMARY = GET "/api/v1/summary" query(NoQuery) -> FleetSummary;
}

named_enum! {
    /// What a warning is about.
    WarningCode {
        /// The scheduled backup is overdue.
        BackupOverdue = "backup_overdue",
        /// This node lacks the secrets key.
        SecretsKeyMissing = "secrets_key_missing",
        /// The secrets key has not been exported, and no backup contains it.
        SecretsKeyNotExported = "secrets_key_not_exported",
        /// Secrets must be set again, because their key is gone.
        SecretsLost = "secrets_lost",
        /// Agents keep a revoked value of a secret.
        SecretsRevoked = "secrets_revoked",
        /// Agents have returned to an earlier value of a secret.
        SecretsOutdated = "secrets_outdated",
        /// A notification cannot deliver its messages.
        NotificationFailing = "notification_failing",
        /// No node has a file of a package.
        PackageLost = "package_lost",
        /// A rollout is paused, and not by a gate.
        RolloutPaused = "rollout_paused",
        /// A change request waits for approval.
        ChangeRequest = "change_request",
    }
}

/// The state of the fleet.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FleetSummary {
    pub agents: AgentTotals,
    /// Numbers of agents by the detailed state of their configuration, such as `held`. These are the values of the
    /// filter key `config_reason`.
    pub config_reasons: BTreeMap<String, usize>,
    /// Numbers of agents by the values of the filter key `config_state`.
    pub config_states: BTreeMap<String, usize>,
    pub rollouts: RolloutTotals,
    /// The number of open change requests.
    pub change_requests: usize,
    pub cluster: ClusterSummary,
    /// At most 50 open incidents. The most severe come first.
    pub incidents: Vec<Incident>,
    /// At most 50 other things that wait for an operator. The most severe come first.
    pub warnings: Vec<Warning>,
    /// Data points for the last 24 hours, or since this node started if that is shorter. Empty in the event stream.
    pub trend: Vec<TrendPoint>,
    pub applied_index: u64,
    /// Only with the query parameter `region`: the regions whose data is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// Numbers of agents by the values of the filter key `state`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentTotals {
    pub total: usize,
    pub healthy: usize,
    pub unhealthy: usize,
    pub unknown: usize,
    /// Agents that have stopped sending messages or have lost their node, but do not count as disconnected yet.
    pub stale: usize,
    pub disconnected: usize,
    /// Agents that have announced their shutdown with `AgentDisconnect`. They are not in `disconnected`.
    pub left: usize,
}

/// Numbers of open rollouts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RolloutTotals {
    pub running: usize,
    pub paused: usize,
}

/// The state of the cluster, as seen from this node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClusterSummary {
    /// Null while the cluster has no name.
    pub name: Option<Arc<str>>,
    pub quorum: bool,
    pub nodes: usize,
    pub live: usize,
    /// The name of the leader.
    pub leader: Option<Arc<str>>,
}

/// Something that waits for an operator, and is no incident.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Warning {
    pub code: WarningCode,
    pub severity: IncidentSeverity,
    /// The warning in one sentence.
    pub text: String,
    /// Further details, such as the reason why a rollout is paused, or the title of a change request.
    pub message: Option<Arc<str>>,
    /// At most 10 of the affected groups, but all groups of a change request.
    pub groups: Vec<Arc<str>>,
    pub since: String,
    /// The id of the change request that waits for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub change_request: Option<String>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// The agent counts for a period, taken from the minute with the most unhealthy and disconnected agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrendPoint {
    /// The beginning of the period.
    pub at: String,
    pub healthy: usize,
    pub unhealthy: usize,
    pub disconnected: usize,
}
