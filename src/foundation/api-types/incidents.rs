//! `/incidents`: whatever needs a person, once for each cause.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::flow::Signal;

endpoints! {
    /// List incidents
    LIST_INCIDENTS = GET "/api/v1/incidents" query(IncidentQuery) -> IncidentList;
}

named_enum! {
    /// The kind of an incident: a class of its codes.
    IncidentKind {
        /// This node cannot reach a majority. Only this node knows the incident.
        NoQuorum = "no_quorum",
        /// Agents refuse or give up data.
        DataLoss = "data_loss",
        /// A steady signal or receiver of a group has stopped, or the group has lost all its agents.
        Silence = "silence",
        /// A gate has paused a rollout, or has blocked its revision.
        RolloutStopped = "rollout_stopped",
        /// Agents have gone back from a revision, because they lost data or their collector kept exiting.
        AgentsReverted = "agents_reverted",
        /// Agents are unhealthy, their collectors keep exiting, or their configuration has failed.
        AgentsFailing = "agents_failing",
        /// Agents have vanished without announcing their shutdown, and none have taken their place.
        AgentsLost = "agents_lost",
        /// Agents do not get their revision until someone acts.
        AgentsStuck = "agents_stuck",
        /// Hosts or pods keep being refused, such as clones.
        AgentsRefused = "agents_refused",
        /// Groups or configurations that a source owns were changed by hand.
        Drift = "drift",
        /// The commits of a source do not arrive.
        SourceFailing = "source_failing",
        /// A node of the cluster is down.
        NodeDown = "node_down",
        /// Ampora gets no figures, or was not running, and so cannot tell whether data arrives.
        MonitoringGap = "monitoring_gap",
    }
}

named_enum! {
    /// What exactly is wrong in an incident.
    IncidentCode {
        /// The cluster has no quorum.
        NoQuorum = "no_quorum",
        /// A member of the cluster is down.
        NodeDown = "node_down",
        /// The cluster had no leader, or gets no metrics from a group, so loss and silence go unseen.
        MonitoringGap = "monitoring_gap",
        /// Hosts or pods, such as clones, keep being refused when they connect or enroll.
        AgentsRefused = "agents_refused",
        /// Groups or configurations were changed by hand, although a source owns them.
        Drift = "drift",
        /// A gate has blocked a revision.
        RevisionBlocked = "revision_blocked",
        /// A gate has kept a revision from some teams of a group.
        TeamsLeftOut = "teams_left_out",
        /// A gate has paused a rollout.
        RolloutPaused = "rollout_paused",
        /// Agents lose data.
        DataLoss = "data_loss",
        /// A steady signal or receiver has stopped, or a group has no agent left.
        Silence = "silence",
        /// Agents have vanished without announcing their shutdown.
        AgentsLost = "agents_lost",
        /// Connected agents no longer send heartbeats.
        AgentsStale = "agents_stale",
        /// Agents keep a withdrawn revision, because they have nothing to go back to.
        Stranded = "stranded",
        /// Agents still run a temporary part after its end.
        ExpiredPartRunning = "expired_part_running",
        /// Agents have failed to apply their configuration.
        ConfigFailed = "config_failed",
        /// Agents are unhealthy.
        Unhealthy = "unhealthy",
        /// Agents lack pipelines of their configuration.
        Diverged = "diverged",
        /// Agents do not accept remote configuration.
        RemoteConfigUnsupported = "remote_config_unsupported",
        /// Agents keep their configuration until a rollout is started.
        Held = "held",
        /// The files of agents cannot be rendered.
        CannotRender = "cannot_render",
        /// Agents have gone back from a revision, because they lost data or their collector kept exiting.
        AgentsReverted = "agents_reverted",
        /// Collectors keep exiting, and their agents keep the revision.
        CollectorExits = "collector_exits",
        /// The directory of a source cannot be applied.
        SourceFailing = "source_failing",
        /// The program that applies a source has stopped reporting.
        SourceStale = "source_stale",
    }
}

named_enum! {
    /// How urgent an incident or a warning is.
    IncidentSeverity {
        /// Data or agents are harmed now.
        Error = "error",
        Warning = "warning",
    }
}

/// The query of `GET /incidents`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct IncidentQuery {
    /// `open`, the default, or `all`. Closed incidents are kept for 30 days.
    #[param(pattern = "^(open|all)$", example = "all")]
    pub state: Option<String>,
    /// Lists only the incidents of this group.
    #[param(example = "prod")]
    pub group: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

page!(IncidentList of Incident: "A page of incidents: the open ones first, errors before warnings, and then the newest.");

/// Something that needs a person.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Incident {
    #[schema(example = "12")]
    pub id: String,
    pub kind: IncidentKind,
    pub code: IncidentCode,
    pub severity: IncidentSeverity,
    /// The affected group. Null if there are several, or none.
    pub group: Option<Arc<str>>,
    /// All affected groups.
    pub groups: Vec<Arc<str>>,
    /// `title` and `detail` together, as notifications and the command line show them.
    pub text: String,
    /// The incident in a few words, such as `prod has fallen silent`.
    pub title: Arc<str>,
    /// Further sentences, which may quote an agent.
    pub detail: Arc<str>,
    /// The reason of a gate, or the redacted error of one agent. The errors of the other agents differ from it only in
    /// numbers, uids and addresses.
    pub message: Option<Arc<str>>,
    /// The most important figure, such as `20 % lost`; may be empty.
    pub figure: Arc<str>,
    /// The figure to compare it with, such as `usually 41 k/s`; may be empty.
    pub baseline: Arc<str>,
    /// The number of affected agents.
    pub agents: u32,
    /// A filter for these agents.
    pub filter: Option<Arc<str>>,
    /// The id of the rollout that is involved.
    pub rollout: Option<String>,
    /// The signals that are lost or silent.
    pub signals: Vec<Signal>,
    /// The time at which the cause began, which is before it was noticed.
    pub since: String,
    /// The time at which the cause ended. Null while the incident is open.
    pub until: Option<String>,
    /// Only in a summary with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}
