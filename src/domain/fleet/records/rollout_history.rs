//! The rollout history of an agent: the revision that it was given, the result, and its rollback target.

use std::sync::{Arc, LazyLock};

use ampora_ids::{ConfigHash, RevisionSpecId, RolloutId};
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{ClassifiedError, ErrorClass, ErrorFingerprint, Gate, Overlay, Revert, TelemetryOffer, Unrenderable};

/// What the fleet has given an agent. It belongs to the agent, and so stays true when the agent changes groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutHistory {
    /// The group that last gave the agent a revision, or the group that the agent has since entered by a change of its
    /// own labels.
    pub group: Option<Arc<str>>,
    /// Whether the agent entered `group` by itself, as a new agent or because its own labels changed, and has yet to be
    /// given a revision there.
    pub is_native: bool,
    /// Whether the record comes from a backup, and the agent has not yet said what it runs.
    pub is_unverified: bool,
    /// Whether the agent may still have files that it got after the backup, with secrets that the fleet does not know.
    pub has_unknown_files: bool,
    /// Whether the agent may still have files from before it changed its team, which can hold another team's secrets.
    pub has_foreign_files: bool,
    /// The revision that the agent was given last; `None` if it runs none, or an unknown one.
    pub spec: Option<RevisionSpecId>,
    /// The latest attempt to move the agent to another revision. A return to the rollback target is not an attempt.
    pub attempt: Option<Attempt>,
    /// The last offer of own telemetry that was sent to the agent, unless it has been withdrawn.
    pub telemetry: Option<Arc<TelemetryOffer>>,
    /// The temporary parts and the tap that the agent has. It stays, empty, until the agent has confirmed their
    /// removal.
    pub overlay: Option<Arc<Overlay>>,
    /// The latest offers that could not be rendered, at most [`crate::state::limits::UNRENDERABLE_MAX`].
    pub unrenderable: Box<[Unrenderable]>,
    /// Wall time at which the agent got or lost a team. Its team does not see the history before that.
    pub team_since: WallTime,
    /// The fleet times at which the agent last disconnected and later came back, newest first. At most
    /// [`crate::state::limits::DEPARTURES_MAX`].
    pub departures: Box<[FleetTime]>,
    /// Whether the agent has changed its description, or was forgotten, while in a group that demands approval. Its
    /// present description may then come from an impostor that uses its uid, so changes to its server labels need
    /// approval whatever it reports.
    pub was_protected: bool,
    /// Whether such a change of the description has moved the agent into another group. The revisions of that group may
    /// have gone to an impostor.
    pub has_strayed: bool,
    /// The latest time that the agent was reverted because it lost data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revert: Option<Arc<Revert>>,
    /// The fleet times at which the collector last exited while it ran `spec`, newest first. At most
    /// [`crate::state::limits::EXITS_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exits: Vec<FleetTime>,
}

impl RolloutHistory {
    /// Returns the rollout history of an agent that was never given anything. All such agents share it.
    pub(crate) fn blank() -> &'static Arc<Self> {
        static BLANK: LazyLock<Arc<RolloutHistory>> = LazyLock::new(Arc::default);
        &BLANK
    }
}

/// An attempt to move an agent to a revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub spec: RevisionSpecId,
    /// The rollout that made the offer; `None` if the revision had long settled, and is no longer watched.
    pub rollout: Option<RolloutId>,
    /// The last revision that the agent ran before.
    pub rollback_target: Option<RevisionSpecId>,
    /// Fleet time of the offer.
    pub offered_at: FleetTime,
    /// Fleet time at which the agent first confirmed the revision.
    pub confirmed_at: Option<FleetTime>,
    /// The agent's bad health since the offer.
    pub bad_health: BadHealth,
    /// Fleet time at which a supervisor reported that its collector was too slow. That can be the fault of the previous
    /// revision, so it is not a failure yet.
    pub timed_out_at: Option<FleetTime>,
    /// The failure of the revision on this agent.
    pub failure: Option<Box<Failure>>,
}

/// The bad health of an agent since an offer, across reconnects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadHealth {
    /// Whether the agent has been unhealthy since before the offer.
    pub precedes_offer: bool,
    /// Whether the agent has been healthy with the revision. Until then, bad health is the restart that applies it.
    pub has_worked: bool,
    /// Whether a restart is expected that is not the revision's, as after an offer that changes only the agent's own
    /// telemetry or its overlay. The next bad health then counts only if it lasts.
    pub expects_restart: bool,
    /// How often bad health has begun. The restart that applies the revision counts, but no other clean start.
    pub episodes: u8,
    /// The duration of earlier bad health while the agent was connected, in milliseconds.
    pub past_ms: u64,
    /// Fleet time since which the agent has been in its present condition, in its current session. For a healthy agent
    /// it is `None`, unless the agent is an operator bridge.
    pub since: Option<FleetTime>,
    /// The agent's error at the time of the offer, which does not count against the revision. It is cleared when the
    /// agent recovers, unless it names components: a restarted exporter looks healthy until it first fails to reach its
    /// backend.
    pub error_before: Option<ErrorFingerprint>,
    /// Whether the previous session ended without a goodbye, and the agent has reported no health since.
    pub was_lost: bool,
}

/// The failure of a revision on one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// [`Gate::Failed`], [`Gate::Unhealthy`], or [`Gate::Data`] for a [`Revert`].
    pub gate: Gate,
    /// The hash of the offer that failed.
    pub hash: ConfigHash,
    /// Fleet time at which the failure was recorded.
    pub at: FleetTime,
    /// The agent's error, at most 512 bytes.
    pub message: Arc<str>,
    /// The classification of `message`, if that is the agent's own text.
    pub error_class: ErrorClass,
}

impl Failure {
    /// Returns the message with its class.
    pub fn error(&self) -> ClassifiedError<'_> {
        ClassifiedError { text: &self.message, class: self.error_class }
    }
}
