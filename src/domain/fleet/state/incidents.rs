//! `NoteIncidents`: opens and closes incidents, and announces that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::Fleet;
use super::context::Context;
use super::limits::{
    GROUPS_MAX, INCIDENT_KEPT_MS, INCIDENT_STEPS_BYTES_MAX, INCIDENTS_MAX, INCIDENTS_STEP, RELAPSES_MAX,
};
use super::sizes::encoded_bytes;
use crate::mutants::{self, Mutant};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{Alert, AlertCode, Incident, Notice, NoticeKind, Subject};

/// Records the starts and ends of incidents. Repeating the proposal announces nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteIncidents {
    /// At most [`INCIDENTS_STEP`] steps.
    pub steps: Vec<IncidentStep>,
}

impl NoteIncidents {
    /// Distributes steps over as many proposals as their number and their size require.
    pub fn batches(steps: Vec<IncidentStep>) -> Vec<Self> {
        let mut batches: Vec<Self> = Vec::new();
        let mut bytes = 0;
        for step in steps {
            let step_bytes = encoded_bytes(&step);
            match batches.last_mut() {
                Some(last) if last.steps.len() < INCIDENTS_STEP && bytes + step_bytes <= INCIDENT_STEPS_BYTES_MAX => {
                    last.steps.push(step);
                    bytes += step_bytes;
                }
                Some(_) | None => {
                    batches.push(Self { steps: vec![step] });
                    bytes = step_bytes;
                }
            }
        }
        batches
    }
}

/// The change of one incident. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncidentStep {
    /// Opens an incident, unless an open one has the same first cause.
    Open(Box<Alert>),
    /// Gives the incident with this id another alert, and opens it again if it was closed.
    Continue(u64, Box<Alert>),
    /// Closes the incident with this id as of a wall time.
    Close(u64, WallTime),
}

impl Command for NoteIncidents {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let bytes: usize = self.steps.iter().map(encoded_bytes).sum();
        if self.steps.len() > INCIDENTS_STEP || bytes > INCIDENT_STEPS_BYTES_MAX {
            return Err(Rejection::TooLarge("incidents".into()));
        }
        for step in &self.steps {
            match step {
                IncidentStep::Open(alert) => fleet.open_incident(cx, alert),
                IncidentStep::Continue(id, alert) => fleet.continue_incident(cx, *id, alert),
                IncidentStep::Close(id, until) => fleet.close_incident(cx, *id, *until),
            }
        }
        Ok(())
    }
}

impl Fleet {
    /// Iterates over the incidents, newest first.
    pub fn incidents(&self) -> impl Iterator<Item = &Arc<Incident>> {
        self.incidents.values().rev()
    }

    /// Iterates over the open incidents, newest first. Visits every incident.
    pub fn open_incidents(&self) -> impl Iterator<Item = &Arc<Incident>> {
        self.incidents().filter(|incident| incident.until.is_none())
    }

    /// Records that no node was serving from `since` until now, so that nobody mistakes the gap for silence.
    pub(super) fn note_monitoring_gap(&mut self, cx: &mut Context<'_>, since: WallTime, until: WallTime) {
        let alert = Alert {
            is_for_all_teams: true,
            title: "Ampora was not listening".into(),
            detail: "The cluster had no leader, so it may have missed losses and silence.".into(),
            since,
            ..Alert::new(AlertCode::MonitoringGap)
        };
        if let Some(mut incident) = self.new_incident(cx, alert) {
            incident.close(until, cx.fleet_time);
            self.incidents.put(cx, incident.id, incident);
        }
    }

    /// Removes an incident, and announces its end if it was open.
    pub(super) fn remove_incident(&mut self, cx: &mut Context<'_>, id: u64) {
        self.close_incident(cx, id, cx.wall_time);
        self.incidents.remove(cx, &id);
    }

    fn open_incident(&mut self, cx: &mut Context<'_>, alert: &Alert) {
        let is_same = |open: &Alert| open.team == alert.team && open.causes.first() == alert.causes.first();
        if self.open_incidents().any(|open| is_same(&open.alert)) && !mutants::is_active(Mutant::IncidentRepeated) {
            return;
        }
        if let Some(incident) = self.new_incident(cx, alert.clone()) {
            self.announce_incident(cx, &incident, None);
            self.incidents.put(cx, incident.id, incident);
        }
    }

    /// Returns a new incident, unless there are too many open ones. Removes the oldest closed incident if it has
    /// expired, or some closed incident if the table is full.
    fn new_incident(&mut self, cx: &mut Context<'_>, alert: Alert) -> Option<Incident> {
        let id = self.incidents().next().map_or(0, |newest| newest.id.saturating_add(1)).max(cx.index);
        let closed = || self.incidents.values().filter(|incident| incident.until.is_some());
        let mut evicted = closed().next().filter(|oldest| oldest.changed_at + INCIDENT_KEPT_MS <= cx.fleet_time);
        if evicted.is_none() && self.incidents.len() >= INCIDENTS_MAX {
            // The team with the most closed incidents loses its oldest.
            let mut teams = BTreeMap::new();
            for incident in closed() {
                let (count, _oldest) = teams.entry(&incident.alert.team).or_insert((0_usize, incident));
                *count += 1;
            }
            let (_, oldest) = teams.into_values().max_by_key(|(count, _)| *count)?;
            evicted = Some(oldest);
        }
        if let Some(removed) = evicted.map(|incident| incident.id) {
            self.incidents.remove(cx, &removed);
        }
        Some(Incident::opened(id, alert, cx.fleet_time))
    }

    fn continue_incident(&mut self, cx: &mut Context<'_>, id: u64, alert: &Alert) {
        let Some(old) = self.incidents.get(&id).filter(|old| old.alert.team == alert.team).cloned() else {
            return;
        };
        let mut new = Incident::clone(&old);
        new.alert = Alert { since: old.alert.since, ..alert.clone() };
        if old.until.is_some() {
            if old.relapses >= RELAPSES_MAX {
                return self.open_incident(cx, alert);
            }
            new.earlier_groups = union_of_groups(&old.earlier_groups, &old.alert.groups);
            new.reopen(alert.since, cx.fleet_time);
            self.announce_incident(cx, &new, None);
        } else {
            new.alert.groups = union_of_groups(&old.alert.groups, &alert.groups);
            let becomes_loss = !old.is_loss() && new.is_loss();
            if old.is_loss() && !new.is_loss() {
                // Keep the signals, so that the end of the incident is also announced as the end of a data loss.
                new.alert.signals.clone_from(&old.alert.signals);
            } else if becomes_loss {
                let notice = self.incident_notice(cx, NoticeKind::DataLoss, &new);
                self.record_notice(cx, notice);
            }
            let new_groups: Vec<_> = alert.groups.iter().filter(|group| !old.alert.affects(group)).cloned().collect();
            if !new_groups.is_empty() && becomes_loss {
                // The notice of the loss goes to the new groups too.
                let notice = self.incident_notice(cx, NoticeKind::IncidentOpened, &new);
                self.record_notice(cx, Notice { only_for_groups: Some(new_groups), ..notice });
            } else if !new_groups.is_empty() {
                self.announce_incident(cx, &new, Some(&new_groups));
            }
        }
        new.add_late_groups(&old, cx.wall_time);
        self.incidents.put(cx, id, new);
    }

    fn close_incident(&mut self, cx: &mut Context<'_>, id: u64, until: WallTime) {
        if let Some(open) = self.incidents.get(&id).filter(|incident| incident.until.is_none()) {
            let mut closed = Incident::clone(open);
            closed.close(until, cx.fleet_time);
            self.announce_incident(cx, &closed, None);
            self.incidents.put(cx, id, closed);
        }
    }

    /// Announces that an incident has opened or closed. Rollouts and nodes have separate notices of their own in
    /// addition.
    fn announce_incident(&mut self, cx: &mut Context<'_>, incident: &Incident, only_for_groups: Option<&[Arc<str>]>) {
        let (kind, kind_of_loss) = match incident.until {
            None => (NoticeKind::IncidentOpened, NoticeKind::DataLoss),
            Some(_) => (NoticeKind::IncidentClosed, NoticeKind::DataLossEnded),
        };
        for kind in [kind].into_iter().chain(incident.is_loss().then_some(kind_of_loss)) {
            let mut notice = self.incident_notice(cx, kind, incident);
            notice.only_for_groups = only_for_groups.map(<[_]>::to_vec);
            self.record_notice(cx, notice);
        }
    }

    fn incident_notice(&self, cx: &Context<'_>, kind: NoticeKind, incident: &Incident) -> Notice {
        let alert = &incident.alert;
        let subject = Subject::Incident(Arc::new(Incident {
            earlier_groups: Vec::new(),
            events: Vec::new(),
            late_groups: BTreeMap::new(),
            ..incident.clone()
        }));
        self.next_notice(cx, kind, alert.team.clone(), alert.only_group().cloned(), subject)
    }
}

/// Returns the sorted union of two lists of groups, or only `new` if the union has more than `GROUPS_MAX`.
fn union_of_groups(old: &[Arc<str>], new: &[Arc<str>]) -> Vec<Arc<str>> {
    let all: BTreeSet<_> = old.iter().chain(new).collect();
    if all.len() > GROUPS_MAX { new.to_vec() } else { all.into_iter().cloned().collect() }
}
