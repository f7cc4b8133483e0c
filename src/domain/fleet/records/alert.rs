//! Alerts: problems at one moment. An alert that persists opens an [incident](super::Incident).

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_flow::Signal;
use ampora_ids::{NodeId, RevisionSpecId, RolloutId};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// Something that is wrong at present. All texts are redacted, and are only for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// The rule that has found it.
    pub code: AlertCode,
    /// Whether data or agents are harmed now. Otherwise it is a warning.
    pub is_error: bool,
    /// The team of the affected agents.
    pub team: Option<Arc<str>>,
    /// Whether it concerns the cluster, and so every team.
    pub is_for_all_teams: bool,
    /// Its possible causes, the likeliest first. Alerts of one team that share a cause are the same incident.
    pub causes: Vec<Cause>,
    /// All affected groups, sorted.
    pub groups: Vec<Arc<str>>,
    /// One sentence without a final period. It contains nothing that an agent wrote.
    pub title: Arc<str>,
    /// Further sentences, which may quote agents.
    pub detail: Arc<str>,
    /// The error of an agent, or the reason of a gate.
    pub message: Option<Arc<str>>,
    /// The most important figure, with its unit.
    pub figure: Arc<str>,
    /// The figure to compare it with.
    pub baseline: Arc<str>,
    /// The number of affected agents.
    pub agents: u32,
    /// A filter for these agents.
    pub filter: Option<Arc<str>>,
    /// The rollout that is involved.
    pub rollout: Option<RolloutId>,
    /// The signals that are lost or silent.
    pub signals: BTreeSet<Signal>,
    /// The destination that the lost data was meant for.
    pub destination: Option<Arc<str>>,
    /// Wall time of the start.
    pub since: WallTime,
}

impl Alert {
    /// Returns a warning that has nothing but its code.
    pub fn new(code: AlertCode) -> Self {
        Self {
            code,
            is_error: false,
            team: None,
            is_for_all_teams: false,
            causes: Vec::new(),
            groups: Vec::new(),
            title: Arc::default(),
            detail: Arc::default(),
            message: None,
            figure: Arc::default(),
            baseline: Arc::default(),
            agents: 0,
            filter: None,
            rollout: None,
            signals: BTreeSet::new(),
            destination: None,
            since: WallTime::ZERO,
        }
    }

    /// Returns `true` if both alerts belong to the same incident.
    pub fn shares_cause_with(&self, other: &Self) -> bool {
        if self.team != other.team {
            return false;
        }
        let causes: BTreeSet<_> = self.causes.iter().collect();
        other.causes.iter().any(|cause| causes.contains(cause))
    }

    /// Returns `true` if the alert affects a group.
    pub fn affects(&self, group: &str) -> bool {
        self.groups.binary_search_by(|name| (**name).cmp(group)).is_ok()
    }

    /// Returns the affected group, if there is exactly one.
    pub fn only_group(&self) -> Option<&Arc<str>> {
        match self.groups.as_slice() {
            [only] => Some(only),
            _ => None,
        }
    }
}

/// The rule that has found an alert. The API's `IncidentCode` has the same names.
/// New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AlertCode {
    /// The cluster has no quorum.
    NoQuorum,
    /// A member of the cluster is down.
    NodeDown,
    /// The cluster had no leader, or gets no metrics from a group, so loss and silence go unseen.
    MonitoringGap,
    /// Hosts or pods, such as clones, keep being refused when they connect or enroll.
    AgentsRefused,
    /// Groups or configurations were changed by hand, although a source owns them.
    Drift,
    /// A gate has blocked a revision.
    RevisionBlocked,
    /// A gate has kept a revision from some teams of a group.
    TeamsLeftOut,
    /// A gate has paused a rollout.
    RolloutPaused,
    /// Agents lose data.
    DataLoss,
    /// A steady signal or receiver has stopped, or a group has no agent left.
    Silence,
    /// Agents have disconnected without a disconnect message.
    AgentsLost,
    /// Connected agents no longer send heartbeats.
    AgentsStale,
    /// Agents keep a withdrawn revision, because they have nothing to go back to.
    Stranded,
    /// Agents still run a temporary part after its end.
    ExpiredPartRunning,
    /// Agents have failed to apply their configuration.
    ConfigFailed,
    /// Agents are unhealthy.
    Unhealthy,
    /// Agents lack pipelines of their configuration.
    Diverged,
    /// Agents do not accept remote configuration.
    RemoteConfigUnsupported,
    /// Agents keep their configuration until a rollout is started.
    Held,
    /// The files of agents cannot be rendered.
    CannotRender,
    /// Agents have gone back from a revision, because they lost data or their collector kept exiting.
    AgentsReverted,
    /// Collectors keep exiting, and their agents keep the revision.
    CollectorExits,
    /// The directory of a source cannot be applied.
    SourceFailing,
    /// The program that applies a source has stopped reporting.
    SourceStale,
}

impl AlertCode {
    /// Returns the public name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoQuorum => "no_quorum",
            Self::NodeDown => "node_down",
            Self::MonitoringGap => "monitoring_gap",
            Self::AgentsRefused => "agents_refused",
            Self::Drift => "drift",
            Self::RevisionBlocked => "revision_blocked",
            Self::TeamsLeftOut => "teams_left_out",
            Self::RolloutPaused => "rollout_paused",
            Self::DataLoss => "data_loss",
            Self::Silence => "silence",
            Self::AgentsLost => "agents_lost",
            Self::AgentsStale => "agents_stale",
            Self::Stranded => "stranded",
            Self::ExpiredPartRunning => "expired_part_running",
            Self::ConfigFailed => "config_failed",
            Self::Unhealthy => "unhealthy",
            Self::Diverged => "diverged",
            Self::RemoteConfigUnsupported => "remote_config_unsupported",
            Self::Held => "held",
            Self::CannotRender => "cannot_render",
            Self::AgentsReverted => "agents_reverted",
            Self::CollectorExits => "collector_exits",
            Self::SourceFailing => "source_failing",
            Self::SourceStale => "source_stale",
        }
    }

    /// Returns the kind under which the API, the metrics and notifications name it.
    pub fn kind(self) -> AlertKind {
        match self {
            Self::NoQuorum => AlertKind::NoQuorum,
            Self::NodeDown => AlertKind::NodeDown,
            Self::MonitoringGap => AlertKind::MonitoringGap,
            Self::AgentsRefused => AlertKind::AgentsRefused,
            Self::Drift => AlertKind::Drift,
            Self::SourceFailing | Self::SourceStale => AlertKind::SourceFailing,
            Self::RevisionBlocked | Self::TeamsLeftOut | Self::RolloutPaused => AlertKind::RolloutStopped,
            Self::DataLoss => AlertKind::DataLoss,
            Self::Silence => AlertKind::Silence,
            Self::AgentsLost | Self::AgentsStale => AlertKind::AgentsLost,
            Self::AgentsReverted => AlertKind::AgentsReverted,
            Self::Stranded
            | Self::ExpiredPartRunning
            | Self::ConfigFailed
            | Self::Unhealthy
            | Self::Diverged
            | Self::CollectorExits => AlertKind::AgentsFailing,
            Self::RemoteConfigUnsupported | Self::Held | Self::CannotRender => AlertKind::AgentsStuck,
        }
    }
}

/// The coarser class under which [`AlertCode`]s are published; see `AlertCode::kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertKind {
    NoQuorum,
    NodeDown,
    MonitoringGap,
    AgentsRefused,
    Drift,
    /// A gate has paused a rollout, or has blocked its revision for a group or for some teams.
    RolloutStopped,
    AgentsReverted,
    DataLoss,
    Silence,
    AgentsLost,
    /// Agents are unhealthy, have failed to apply their configuration, or run something other than they should.
    AgentsFailing,
    /// Agents cannot be given their configuration.
    AgentsStuck,
    /// The commits of a source do not arrive.
    SourceFailing,
}

impl AlertKind {
    /// Returns the public name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoQuorum => "no_quorum",
            Self::NodeDown => "node_down",
            Self::MonitoringGap => "monitoring_gap",
            Self::AgentsRefused => "agents_refused",
            Self::Drift => "drift",
            Self::RolloutStopped => "rollout_stopped",
            Self::AgentsReverted => "agents_reverted",
            Self::DataLoss => "data_loss",
            Self::Silence => "silence",
            Self::AgentsLost => "agents_lost",
            Self::AgentsFailing => "agents_failing",
            Self::AgentsStuck => "agents_stuck",
            Self::SourceFailing => "source_failing",
        }
    }
}

/// A possible cause of an alert. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// This node is down.
    Node(NodeId),
    /// Hosts are refused for this reason.
    Refusal(Arc<str>),
    /// Objects differ from the source of this name.
    Drift(Arc<str>),
    /// A group was given a revision.
    RevisionSpec {
        /// The name of the group.
        group: Arc<str>,
        /// The id of the revision's content.
        spec: RevisionSpecId,
    },
    /// Data is lost on the way to this destination.
    LossTo(Arc<str>),
    /// Data is lost inside the collectors of this group, or of the agents without one.
    LossWithin(Option<Arc<str>>),
    /// Agents have vanished from this group, or agents without one.
    AgentsLost(Option<Arc<str>>),
    /// Some `WatchedSource` of this group is silent.
    Silence(Arc<str>),
    /// One source of a group is silent.
    SilentSource {
        /// The name of the group.
        group: Arc<str>,
        /// The source that is silent.
        source: WatchedSource,
    },
    /// Agents have the same problem.
    Agents {
        /// The rule that applies to them.
        code: AlertCode,
        /// Their error without its details, such as numbers.
        error_pattern: Option<Arc<str>>,
    },
    /// The source of this name is not being applied.
    Source(Arc<str>),
}

/// Something in a group that is normally active, and is watched for silence. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WatchedSource {
    /// The group has a connected agent.
    Agents,
    /// Some connected agent exports its own metrics.
    OwnMetrics,
    /// The agents receive a signal, through any receiver.
    Signal(Signal),
    /// The agents receive a signal through the receiver with this id.
    Receiver(Signal, Arc<str>),
}

impl WatchedSource {
    /// Returns the signal, if this is a source of data.
    pub fn signal(&self) -> Option<Signal> {
        match self {
            Self::Agents | Self::OwnMetrics => None,
            Self::Signal(signal) | Self::Receiver(signal, _) => Some(*signal),
        }
    }
}
