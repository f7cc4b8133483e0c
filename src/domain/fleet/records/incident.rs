//! Incidents: the causes that have needed a person, each with its start and its end.
//!
//! Every node finds the symptoms by itself. The fleet records only which of them have lasted, so that all nodes give an
//! incident the same identity and it is announced once. See `docs/adr/2026-12-29-incidents.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_flow::Signal;
use ampora_ids::RolloutId;
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::NoticeKind;

/// An incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The id, which is higher than that of every earlier incident.
    pub id: u64,
    /// The symptom when it was last recorded, with the start of the first.
    pub symptom: Symptom,
    /// Wall time of the end; `None` while it is open.
    pub until: Option<WallTime>,
    /// Fleet time at which it was last opened or closed.
    pub changed_at: FleetTime,
    /// How often its cause has returned soon after the end.
    pub relapses: u32,
}

/// Something that is wrong at present. All texts are redacted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Symptom {
    /// The name of the kind in the API, such as `data_loss`.
    pub kind: Arc<str>,
    /// The finer name under which a summary lists it, such as `config_failed`.
    pub code: Arc<str>,
    /// Whether data or agents are harmed now. Otherwise it is a warning.
    pub is_error: bool,
    /// The team of the affected agents.
    pub team: Option<Arc<str>>,
    /// Whether it concerns the cluster, and so every team.
    pub is_for_all_teams: bool,
    /// Names for its possible causes, the likeliest first. Symptoms of one team that share one are the same incident.
    pub causes: Vec<Arc<str>>,
    /// The first [`crate::state::limits::NOTICE_GROUPS_MAX`] affected groups.
    pub groups: Vec<Arc<str>>,
    /// One sentence without a final stop. It contains nothing that an agent wrote.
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
    /// The destination on the way to which they are lost.
    pub destination: Option<Arc<str>>,
    /// Wall time of the start.
    pub since: WallTime,
    /// The kind of notice that tells of the same cause. A notification that wants it gets no other.
    pub twin: Option<NoticeKind>,
}

impl Symptom {
    /// Returns `true` if both symptoms belong to the same incident.
    pub fn shares_cause_with(&self, other: &Self) -> bool {
        self.team == other.team && self.causes.iter().any(|cause| other.causes.contains(cause))
    }

    /// Returns `true` if agents lose data. They go on doing so while a gate keeps the rollout that caused it paused.
    pub(crate) fn is_loss(&self) -> bool {
        self.twin == Some(NoticeKind::DataLoss)
            || self.twin == Some(NoticeKind::RolloutPaused) && !self.signals.is_empty()
    }

    /// Returns the affected group, if there is exactly one.
    pub fn only_group(&self) -> Option<&Arc<str>> {
        self.groups.first().filter(|_| self.groups.len() == 1)
    }
}
