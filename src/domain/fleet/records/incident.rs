//! Incidents: the problems that have needed a person, each with its start and its end.
//!
//! Every node finds the [alerts](Alert) by itself. The fleet records only which of them have lasted, so that all nodes
//! give an incident the same identity and it is announced once. See `docs/adr/2026-12-29-incidents.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{Alert, AlertCode, NoticeKind};
use crate::state::limits::{GROUPS_MAX, NOTICE_GROUPS_MAX};

/// An alert that has lasted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The id, which is higher than that of every earlier incident.
    pub id: u64,
    /// The latest recorded alert. Its `since` is that of the first alert, and its `groups` are all that have been
    /// affected since the incident last opened.
    pub alert: Alert,
    /// Wall time of the end; `None` while it is open.
    pub until: Option<WallTime>,
    /// Fleet time at which it was last opened or closed.
    pub changed_at: FleetTime,
    /// How often its cause has returned soon after the end. At most [`crate::state::limits::RELAPSES_MAX`].
    pub relapses: u32,
    /// The code of the alert with which it last opened. The end is announced with the kinds of notices that match this
    /// code.
    pub opened_as: AlertCode,
    /// The groups that were affected before a relapse, sorted. Their timelines keep the incident.
    pub earlier_groups: Vec<Arc<str>>,
    /// Each time that it opened or closed, oldest first. These are its rows in the timeline, and never change.
    pub events: Vec<Arc<IncidentEvent>>,
    /// The groups that were not affected when it first opened. Their timelines lack the earlier events. At most
    /// [`GROUPS_MAX`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub late_groups: BTreeMap<Arc<str>, LateGroup>,
}

/// The point at which an incident first affected a group that it did not begin with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateGroup {
    /// The index in [`Incident::events`] of the latest opening at that time.
    pub opening: usize,
    /// Wall time at which the open incident spread to the group; `None` if that opening already included the group.
    pub spread_at: Option<WallTime>,
}

/// The opening or the closing of an incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentEvent {
    pub transition: Transition,
    /// Wall time at which the cause began or ended.
    pub at: WallTime,
    /// The alert at that time, for display: without its causes, and with at most [`NOTICE_GROUPS_MAX`] groups.
    pub alert: Alert,
}

/// A change between open and closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transition {
    /// The incident has begun, or has returned.
    Opened,
    /// Its cause has ended.
    Closed,
}

impl Incident {
    /// Returns an incident that `alert` has just opened.
    pub fn opened(id: u64, alert: Alert, now: FleetTime) -> Self {
        let since = alert.since;
        let mut incident = Self {
            id,
            opened_as: alert.code,
            alert,
            until: None,
            changed_at: now,
            relapses: 0,
            earlier_groups: Vec::new(),
            events: Vec::new(),
            late_groups: BTreeMap::new(),
        };
        incident.add_event(Transition::Opened, since);
        incident
    }

    /// Closes the incident as of a wall time.
    pub fn close(&mut self, until: WallTime, now: FleetTime) {
        let until = self.add_event(Transition::Closed, until);
        self.until = Some(until);
        self.changed_at = now;
    }

    /// Opens the incident again, because its cause has been back since a wall time.
    pub(crate) fn reopen(&mut self, since: WallTime, now: FleetTime) {
        self.add_event(Transition::Opened, since);
        self.until = None;
        self.changed_at = now;
        self.relapses = self.relapses.saturating_add(1);
        self.opened_as = self.alert.code;
    }

    /// Records the groups that the open incident affects, and that `old`, its previous state, has never affected.
    pub(crate) fn add_late_groups(&mut self, old: &Self, now: WallTime) {
        let opened_at = self.events.last().map_or(now, |opening| opening.at);
        let spread_at = if old.until.is_none() { Some(now.max(opened_at)) } else { None };
        let late = LateGroup { opening: self.events.len().saturating_sub(1), spread_at };
        for group in &self.alert.groups {
            let was_affected = old.alert.affects(group) || old.earlier_groups.binary_search(group).is_ok();
            if !was_affected && self.late_groups.len() < GROUPS_MAX {
                self.late_groups.entry(Arc::clone(group)).or_insert(late);
            }
        }
    }

    /// Returns the time of the new event, which is not before that of the last one.
    fn add_event(&mut self, transition: Transition, at: WallTime) -> WallTime {
        let at = self.events.last().map_or(at, |last| last.at.max(at));
        let groups = self.alert.groups.iter().take(NOTICE_GROUPS_MAX).cloned().collect();
        let alert = Alert { causes: Vec::new(), groups, ..self.alert.clone() };
        self.events.push(Arc::new(IncidentEvent { transition, at, alert }));
        at
    }

    /// Returns `true` if agents lose data. That includes a rollout that a gate has paused because of loss, since its
    /// agents keep the revision, and any incident about a revision that has turned into one about a loss.
    pub(crate) fn is_loss(&self) -> bool {
        let may_become_loss = matches!(
            self.opened_as,
            AlertCode::RolloutPaused
                | AlertCode::AgentsReverted
                | AlertCode::RevisionBlocked
                | AlertCode::TeamsLeftOut
                | AlertCode::CollectorExits
                | AlertCode::ConfigFailed
                | AlertCode::Unhealthy
        );
        self.opened_as == AlertCode::DataLoss || may_become_loss && !self.alert.signals.is_empty()
    }

    /// Returns the kinds of the other notices that announce the same start or end, in their order of precedence.
    /// Nothing takes the place of the notice of a loss, which can begin during a pause and go on after it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "nothing else has a notice of its own")]
    pub(super) fn equivalent_notices(&self) -> impl Iterator<Item = NoticeKind> + use<> {
        let specific = match self.opened_as {
            // The notice of a rollout reaches only its own group.
            _ if self.alert.groups.len() > 1 => None,
            AlertCode::NodeDown => Some((NoticeKind::NodeDown, NoticeKind::NodeUp)),
            AlertCode::RolloutPaused => Some((NoticeKind::RolloutPaused, NoticeKind::RolloutResumed)),
            AlertCode::RevisionBlocked => Some((NoticeKind::RolloutRollingBack, NoticeKind::RolloutRolledBack)),
            _ => None,
        };
        let loss = self.is_loss().then_some((NoticeKind::DataLoss, NoticeKind::DataLossEnded));
        let is_open = self.until.is_none();
        loss.into_iter().chain(specific).map(move |(start, end)| if is_open { start } else { end })
    }
}
