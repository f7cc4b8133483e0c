//! Compares the present symptoms with the recorded incidents, and plans the steps that are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::incidents::IncidentKind;
use ampora_fleet::proposal::IncidentStep;
use ampora_fleet::records::{Incident, Symptom};
use ampora_fleet::state::Fleet;
use ampora_time::{FleetTime, WallTime};

use super::{Observed, Symptoms};

/// The time after its end within which a cause that returns opens the same incident again.
const RELAPSE_MS: u64 = 30 * 60_000;

/// The time by which each relapse prolongs the wait for the end.
const PATIENCE_MS: u64 = 5 * 60_000;

/// The time for which a loss must be over. Exports come only once a minute.
const LOSS_OVER_MS: u64 = 120_000;

/// The time for which the trouble of agents must be over. A collector that crashes is healthy in between.
const TROUBLE_OVER_MS: u64 = 10_000;

/// Remembers since when the symptoms of open incidents have been absent. Its successor begins to wait anew.
#[derive(Debug, Default)]
pub struct Recorder(BTreeMap<u64, (FleetTime, WallTime)>);

impl Recorder {
    /// Returns the steps that bring the incidents of `fleet` in line with the symptoms. Figures alone cause none.
    pub fn plan(
        &mut self,
        fleet: &Fleet,
        symptoms: &Symptoms,
        now: FleetTime,
        wall_time: WallTime,
    ) -> Vec<IncidentStep> {
        let recent = fleet.incidents().filter(|it| it.until.is_none() || it.changed_at + RELAPSE_MS > now);
        let (open, closed): (Vec<_>, Vec<_>) = recent.partition(|incident| incident.until.is_none());
        let mut by_cause = BTreeMap::<_, Vec<&Arc<Incident>>>::new();
        for incident in open.iter().chain(&closed) {
            let Symptom { team, causes, .. } = &incident.symptom;
            causes.iter().for_each(|cause| by_cause.entry((team, cause)).or_default().push(incident));
        }
        let (mut steps, mut taken, mut waiting) = (Vec::new(), BTreeSet::new(), Vec::from_iter(&symptoms.all));
        // A symptom first looks for the open incident of its own cause, then for a related one, then for a closed one.
        for (is_open, is_own) in [(true, true), (true, false), (false, true), (false, false)] {
            waiting.retain(|Observed { symptom, is_ripe }| {
                let related = symptom.causes.iter().filter_map(|cause| by_cause.get(&(&symptom.team, cause))).flatten();
                let mut fitting = related.filter(|it| {
                    it.until.is_none() == is_open && (!is_own || it.symptom.causes.first() == symptom.causes.first())
                });
                // A lack of figures neither brings a silence back nor takes its text, which is the only record of it.
                let is_blind = *symptom.kind == *IncidentKind::NotListening.as_str();
                let knows_less = |it: &Incident| is_blind && it.symptom.kind != symptom.kind;
                let Some(incident) = fitting.find(|it| (is_open || *is_ripe && !knows_less(it)) && taken.insert(it.id))
                else {
                    return true;
                };
                let names = |it: &'_ Symptom| (Arc::clone(&it.kind), it.is_error, it.causes.first().cloned());
                if !is_open || *is_ripe && !knows_less(incident) && names(&incident.symptom) != names(symptom) {
                    steps.push(IncidentStep::Continue(incident.id, Box::new(symptom.clone())));
                }
                false
            });
        }
        steps.extend(
            waiting.into_iter().filter(|it| it.is_ripe).map(|it| IncidentStep::Open(Box::new(it.symptom.clone()))),
        );
        let before = std::mem::take(&mut self.0);
        for incident in open.into_iter().filter(|incident| !taken.contains(&incident.id)) {
            let (since, until) = before.get(&incident.id).copied().unwrap_or((now, wall_time));
            if let Some(wait_ms) = wait_ms(incident, symptoms.is_partial) {
                self.0.insert(incident.id, (since, until));
                steps.extend((now.ms_since(since) >= wait_ms).then_some(IncidentStep::Close(incident.id, until)));
            }
        }
        steps
    }
}

/// Returns the time for which the symptom of an incident must be absent; `None` if its absence proves nothing.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other kind is a trouble of agents")]
fn wait_ms(incident: &Incident, is_partial: bool) -> Option<u64> {
    let patience_ms = (u64::from(incident.relapses) * PATIENCE_MS).min(RELAPSE_MS);
    match IncidentKind::from(&*incident.symptom.kind) {
        IncidentKind::RolloutStopped | IncidentKind::NodeDown | IncidentKind::Drift => Some(0),
        IncidentKind::DataLoss | IncidentKind::Refused if is_partial => None,
        IncidentKind::DataLoss => Some(LOSS_OVER_MS + patience_ms),
        _ => Some(TROUBLE_OVER_MS + patience_ms),
    }
}
