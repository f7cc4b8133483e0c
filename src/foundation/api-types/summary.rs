//! `/summary`: an overview of the fleet.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::NoQuery;
use crate::regions::MissingRegion;

endpoints! {
    /// Show counts, problems and the trend of the fleet
    SHOW_SUMMARY = GET "/api/v1/summary" query(NoQuery) -> FleetSummary;
}

named_enum! {
    /// How urgent a problem is.
    ConcernSeverity {
        Error = "error",
        Warning = "warning",
    }
}

named_enum! {
    /// The kind of a problem.
    ConcernCode {
        NoQuorum = "no_quorum",
        ConfigFailed = "config_failed",
        Unhealthy = "unhealthy",
        NodeDown = "node_down",
        Quarantined = "quarantined",
        RolloutPaused = "rollout_paused",
        ChangeRequest = "change_request",
        AgentsStale = "agents_stale",
        BackupOverdue = "backup_overdue",
        RemoteConfigUnsupported = "remote_config_unsupported",
        Diverged = "diverged",
        Held = "held",
        CannotRender = "cannot_render",
        Stranded = "stranded",
        ExpiredPartRunning = "expired_part_running",
        DataLoss = "data_loss",
        Silence = "silence",
        AgentsLost = "agents_lost",
        AgentsRefused = "agents_refused",
        MonitoringGap = "monitoring_gap",
        SecretsKeyMissing = "secrets_key_missing",
        SecretsKeyNotExported = "secrets_key_not_exported",
        SecretsLost = "secrets_lost",
        SecretsRevoked = "secrets_revoked",
        SecretsOutdated = "secrets_outdated",
        NotificationFailing = "notification_failing",
        Drift = "drift",
    }
}

/// The state of the fleet.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FleetSummary {
    pub agents: AgentTotals,
    /// Numbers of agents by the values of the filter key `config`.
    pub config: BTreeMap<String, usize>,
    /// Numbers of agents by the values of the filter key `config_state`.
    pub config_states: BTreeMap<String, usize>,
    pub rollouts: RolloutTotals,
    /// The number of open change requests.
    pub change_requests: usize,
    pub cluster: ClusterSummary,
    /// At most 50 open incidents, and other things that wait for an operator. The most severe come first.
    pub attention: Vec<Concern>,
    /// Data points for the last 24 hours, or since this node started if that is shorter. Empty in the event stream.
    pub trend: Vec<TrendPoint>,
    pub applied_index: u64,
    /// With `region`: the regions whose data is missing.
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
    pub stale: usize,
    pub disconnected: usize,
    /// Those of `disconnected` that have said goodbye.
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

/// A problem that an operator has to solve.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Concern {
    pub code: ConcernCode,
    pub severity: ConcernSeverity,
    /// The problem in one sentence.
    pub text: String,
    /// The reason of a pause, or the redacted message of one agent. The messages of the other agents differ from it only
    /// in numbers, uids and addresses.
    pub message: Option<Arc<str>>,
    pub agents: usize,
    /// At most 10 of the affected groups.
    pub groups: Vec<Arc<str>>,
    pub since: String,
    /// A filter for the affected agents.
    pub filter: Option<String>,
    /// The incident. Omitted for anything else, such as a change request or an overdue backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incident: Option<crate::incidents::Incident>,
    /// The id of the change request that waits for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub change_request: Option<String>,
    /// With `region`: the name of the cluster.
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
