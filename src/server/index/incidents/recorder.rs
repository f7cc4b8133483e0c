//! Compares the present alerts with the recorded incidents, and plans the steps that are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::proposal::IncidentStep;
use ampora_fleet::records::{Alert, AlertCode, AlertKind, Cause, Incident};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::RELAPSES_MAX;
use ampora_time::{FleetTime, WallTime};

use super::{ActiveAlert, Alerts};

/// If a cause returns within this time after its incident was closed, the same incident is reopened (a *relapse*).
const RELAPSE_MS: u64 = 30 * 60_000;

/// The time that each relapse adds to the wait before an incident is closed.
const WAIT_PER_RELAPSE_MS: u64 = 5 * 60_000;

/// The time without loss after which its incident is closed. Collectors send their metrics only once a minute.
const LOSS_OVER_MS: u64 = 120_000;

/// The time without an alert after which an incident about agents is closed. A collector in a crash loop is healthy
/// between its crashes.
const TROUBLE_OVER_MS: u64 = 10_000;

/// The time without a reverted agent after which the incident is closed, while its rollout can revert agents again. A
/// second try may take as long.
const SECOND_TRY_MS: u64 = 300_000;

/// A way in which an alert can belong to a recorded incident.
#[derive(Clone, Copy)]
struct Match {
    is_open: bool,
    /// Whether the first causes must be equal. Otherwise any shared cause is enough.
    has_same_first_cause: bool,
}

/// The kinds of match, best first. Each is tried for all alerts before the next. An incident is matched with at most
/// one alert.
const MATCHES: [Match; 4] = [
    Match { is_open: true, has_same_first_cause: true },
    Match { is_open: true, has_same_first_cause: false },
    Match { is_open: false, has_same_first_cause: true },
    Match { is_open: false, has_same_first_cause: false },
];

impl Match {
    fn applies(self, active: &ActiveAlert, incident: &Incident) -> bool {
        incident.until.is_none() == self.is_open
            && (!self.has_same_first_cause || incident.alert.causes.first() == active.alert.causes.first())
            && (self.is_open || may_replace(active, incident))
    }
}

/// The moment since which an open incident has had no alert.
#[derive(Clone, Copy, Debug)]
struct Absence {
    since: FleetTime,
    wall_time: WallTime,
}

/// Remembers since when the alerts of open incidents have been absent. This is not replicated, so the waits restart
/// when another node takes over.
#[derive(Debug, Default)]
pub struct Recorder {
    /// By the id of the incident.
    absences: BTreeMap<u64, Absence>,
}

impl Recorder {
    /// Returns the steps that bring the incidents of `fleet` in line with the alerts. A change of only the numbers in
    /// an alert causes no step.
    pub fn plan(&mut self, fleet: &Fleet, alerts: &Alerts, now: FleetTime, wall_time: WallTime) -> Vec<IncidentStep> {
        let may_return =
            |incident: &Incident| incident.changed_at + RELAPSE_MS > now && incident.relapses < RELAPSES_MAX;
        let mut by_cause = BTreeMap::<(&Option<Arc<str>>, &Cause), Vec<&Arc<Incident>>>::new();
        for incident in fleet.incidents().filter(|incident| incident.until.is_none() || may_return(incident)) {
            for cause in &incident.alert.causes {
                by_cause.entry((&incident.alert.team, cause)).or_default().push(incident);
            }
        }

        let mut steps = Vec::new();
        let mut matched = BTreeSet::new();
        let mut unmatched = Vec::from_iter(&alerts.all);
        for way in MATCHES {
            unmatched.retain(|active| {
                let alert = &active.alert;
                let mut related = alert.causes.iter().filter_map(|cause| by_cause.get(&(&alert.team, cause))).flatten();
                let Some(incident) =
                    related.find(|incident| way.applies(active, incident) && !matched.contains(&incident.id))
                else {
                    return true;
                };
                matched.insert(incident.id);
                if !way.is_open || may_replace(active, incident) && has_news(alert, &incident.alert) {
                    steps.push(IncidentStep::Continue(incident.id, Box::new(alert.clone())));
                }
                false
            });
        }
        for active in unmatched.into_iter().filter(|active| active.is_firing) {
            steps.push(IncidentStep::Open(Box::new(active.alert.clone())));
        }

        let earlier_absences = std::mem::take(&mut self.absences);
        for incident in fleet.open_incidents().filter(|incident| !matched.contains(&incident.id)) {
            let Some(wait_ms) = wait_ms(fleet, incident, alerts.is_partial, now) else { continue };
            let absence = earlier_absences.get(&incident.id).copied().unwrap_or(Absence { since: now, wall_time });
            self.absences.insert(incident.id, absence);
            if now.ms_since(absence.since) >= wait_ms {
                steps.push(IncidentStep::Close(incident.id, absence.wall_time));
            }
        }
        steps
    }
}

/// Returns `true` if an alert may take the place of the recorded one.
///
/// A `MonitoringGap` must neither reopen an incident about silence nor overwrite its text, which is the only record of
/// that silence.
fn may_replace(active: &ActiveAlert, incident: &Incident) -> bool {
    let knows_less = active.alert.code == AlertCode::MonitoringGap && incident.alert.code != AlertCode::MonitoringGap;
    active.is_firing && !knows_less
}

/// Returns `true` if an alert differs from the recorded one in more than its figures.
fn has_news(alert: &Alert, recorded: &Alert) -> bool {
    alert.code.kind() != recorded.code.kind()
        || alert.is_error != recorded.is_error
        || alert.causes.first() != recorded.causes.first()
        || alert.groups.iter().any(|group| !recorded.affects(group))
}

/// Returns the time for which the alert of an incident must be absent; `None` if its absence proves nothing.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other kind is a trouble of agents")]
fn wait_ms(fleet: &Fleet, incident: &Incident, is_partial: bool, now: FleetTime) -> Option<u64> {
    let prolonged_ms = (u64::from(incident.relapses) * WAIT_PER_RELAPSE_MS).min(RELAPSE_MS);
    match incident.alert.code.kind() {
        AlertKind::RolloutStopped | AlertKind::NodeDown | AlertKind::Drift | AlertKind::SourceFailing => Some(0),
        AlertKind::AgentsReverted => {
            let rollout = incident.alert.rollout.and_then(|id| fleet.rollout(id));
            let may_revert = rollout.is_some_and(|rollout| rollout.is_active() || fleet.is_watched(rollout, now));
            Some(if may_revert { SECOND_TRY_MS + prolonged_ms } else { 0 })
        }
        AlertKind::DataLoss | AlertKind::AgentsRefused if is_partial => None,
        AlertKind::DataLoss => Some(LOSS_OVER_MS + prolonged_ms),
        _ => Some(TROUBLE_OVER_MS + prolonged_ms),
    }
}
