//! `NoteIncidents`: opens and closes incidents, and announces that.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::Fleet;
use super::context::Context;
use super::limits::{INCIDENT_KEPT_MS, INCIDENTS_MAX, INCIDENTS_STEP, SYMPTOM_BYTES_MAX};
use super::sizes::encoded_bytes;
use crate::mutants::{self, Mutant};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{Incident, NoticeKind, Subject, Symptom};

/// Records the starts and ends of incidents. Repeating the proposal announces nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteIncidents {
    /// At most [`INCIDENTS_STEP`] steps.
    pub steps: Vec<IncidentStep>,
}

/// The change of one incident. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncidentStep {
    /// Opens an incident, unless an open one has the same first cause.
    Open(Box<Symptom>),
    /// Gives the incident with this id another symptom, and opens it again if it was closed.
    Continue(u64, Box<Symptom>),
    /// Closes the incident with this id as of a wall time.
    Close(u64, WallTime),
}

impl Command for NoteIncidents {
    const PROPOSER: ProposerKind = ProposerKind::System;
    const LEVEL: u16 = 2;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.steps.len() > INCIDENTS_STEP || self.steps.iter().any(|it| encoded_bytes(it) > SYMPTOM_BYTES_MAX) {
            return Err(Rejection::TooLarge("incidents".into()));
        }
        for step in &self.steps {
            match step {
                IncidentStep::Open(symptom) => {
                    let is_same =
                        |it: &Symptom| (&it.team, it.causes.first()) == (&symptom.team, symptom.causes.first());
                    if !fleet.open_incidents().any(|open| is_same(&open.symptom))
                        || mutants::is_active(Mutant::IncidentRepeated)
                    {
                        let opened = fleet.add_incident(cx, Symptom::clone(symptom), None);
                        opened.inspect(|incident| fleet.announce_incident(cx, incident));
                    }
                }
                IncidentStep::Continue(id, symptom) => fleet.continue_incident(cx, *id, symptom),
                IncidentStep::Close(id, until) => {
                    if let Some(open) = fleet.incidents.get(id).filter(|it| it.until.is_none()) {
                        let until = Some(open.symptom.since.max(*until));
                        let closed = Arc::new(Incident { until, changed_at: cx.fleet_time, ..Incident::clone(open) });
                        fleet.incidents.put(cx, *id, Arc::clone(&closed));
                        fleet.announce_incident(cx, &closed);
                    }
                }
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
    pub(super) fn note_not_listening(&mut self, cx: &mut Context<'_>, since: WallTime, until: WallTime) {
        let symptom = Symptom {
            kind: "not_listening".into(),
            code: "not_listening".into(),
            is_for_all_teams: true,
            title: "Ampora was not listening".into(),
            detail: "The cluster had no leader, so it may have missed losses and silence.".into(),
            since,
            ..Symptom::default()
        };
        self.add_incident(cx, symptom, Some(until));
    }

    /// Removes an incident, and announces its end if it was open.
    pub(super) fn remove_incident(&mut self, cx: &mut Context<'_>, id: u64) {
        if let Some(open) = self.incidents.get(&id).filter(|it| it.until.is_none()) {
            let closed = Arc::new(Incident { until: Some(cx.wall_time), ..Incident::clone(open) });
            self.announce_incident(cx, &closed);
        }
        self.incidents.remove(cx, &id);
    }

    /// Stores a new incident, unless there are too many open ones. Removes one that has expired or whose room is needed.
    fn add_incident(
        &mut self,
        cx: &mut Context<'_>,
        symptom: Symptom,
        until: Option<WallTime>,
    ) -> Option<Arc<Incident>> {
        let id = self.incidents().next().map_or(0, |newest| newest.id.saturating_add(1)).max(cx.index);
        let closed = || self.incidents.values().filter(|it| it.until.is_some());
        let mut spare = closed().next().filter(|oldest| oldest.changed_at + INCIDENT_KEPT_MS <= cx.fleet_time);
        if spare.is_none() && self.incidents.len() >= INCIDENTS_MAX {
            let mut teams = BTreeMap::new();
            closed().for_each(|it| teams.entry(&it.symptom.team).or_insert((0_usize, it)).0 += 1);
            spare = Some(teams.into_values().max_by_key(|(count, _)| *count)?.1);
        }
        if let Some(spare) = spare.map(|it| it.id) {
            self.incidents.remove(cx, &spare);
        }
        let incident = Arc::new(Incident { id, symptom, until, changed_at: cx.fleet_time, relapses: 0 });
        self.incidents.put(cx, id, Arc::clone(&incident));
        Some(incident)
    }

    fn continue_incident(&mut self, cx: &mut Context<'_>, id: u64, symptom: &Symptom) {
        let Some(old) = self.incidents.get(&id).filter(|old| old.symptom.team == symptom.team).cloned() else {
            return;
        };
        let mut new = Incident { symptom: Symptom { since: old.symptom.since, ..symptom.clone() }, ..(*old).clone() };
        if new.until.take().is_some() {
            (new.changed_at, new.relapses) = (cx.fleet_time, old.relapses.saturating_add(1));
            self.announce_incident(cx, &Arc::new(new.clone()));
        } else {
            // Those who have heard of the start must hear of the end in the same way.
            new.symptom.twin = old.symptom.twin;
            match (old.symptom.is_loss(), new.symptom.is_loss()) {
                (true, false) => new.symptom.signals.clone_from(&old.symptom.signals),
                (false, true) => self.announce_as(cx, NoticeKind::DataLoss, &Arc::new(new.clone())),
                _ => {}
            }
        }
        self.incidents.put(cx, id, new);
    }

    fn announce_incident(&mut self, cx: &mut Context<'_>, incident: &Arc<Incident>) {
        let (kind, of_loss) = match incident.until {
            None => (NoticeKind::IncidentOpened, NoticeKind::DataLoss),
            Some(_) => (NoticeKind::IncidentClosed, NoticeKind::DataLossEnded),
        };
        self.announce_as(cx, kind, incident);
        // Rollouts and nodes announce themselves.
        if incident.symptom.is_loss() {
            self.announce_as(cx, of_loss, incident);
        }
    }

    fn announce_as(&mut self, cx: &mut Context<'_>, kind: NoticeKind, incident: &Arc<Incident>) {
        let (symptom, subject) = (&incident.symptom, Subject::Incident(Arc::clone(incident)));
        self.announce(cx, kind, symptom.team.clone(), symptom.only_group().cloned(), subject);
    }
}
