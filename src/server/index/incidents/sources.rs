//! The alerts about sources: those that are not being applied, and those whose objects were changed by hand.

use std::sync::Arc;

use ampora_fleet::records::{Alert, AlertCode, ApplySource, Cause, ObjectKind};
use ampora_fleet::state::Fleet;
use ampora_time::WallTime;

use super::wording::sentences;
use super::{ActiveAlert, AlertContext, sorted_groups};

/// How long a source must have been failing at least. Its next attempt often succeeds.
const FAILING_MIN_MS: u64 = 60_000;

pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let fleet = &context.index.fleet;
    let mut alerts = Vec::new();
    for source in fleet.sources(None).filter(|source| source.suspension.is_none()) {
        alerts.extend(failure(context, source));
        alerts.extend(drift(fleet, source, context.now).map(ActiveAlert::firing));
    }
    alerts
}

fn failure(context: &AlertContext<'_>, source: &ApplySource) -> Option<ActiveAlert> {
    let attempt = source.last_attempt.as_ref()?;
    let name = &source.name;
    let alert =
        |code| Alert { team: source.team.clone(), causes: vec![Cause::Source(Arc::clone(name))], ..Alert::new(code) };
    if attempt.is_stale(context.fleet_time) {
        return Some(ActiveAlert::firing(Alert {
            title: format!("The source {name} has stopped reporting").into(),
            detail: "Its commits and secrets do not arrive. Check that `ampora apply --every` is running, reaches the \
                     cluster and has a valid token."
                .into(),
            since: context.wall_time_of(attempt.awaited_since),
            ..alert(AlertCode::SourceStale)
        }));
    }
    let error = attempt.report.error.as_ref()?;
    let alert = Alert {
        title: format!("The source {name} cannot be applied").into(),
        detail: sentences([
            Some(error.replace('\n', "; ")),
            Some("Correct the directory, or suspend the source".to_owned()),
        ]),
        message: Some(Arc::clone(error)),
        since: context.wall_time_of(attempt.outcome_since),
        ..alert(AlertCode::SourceFailing)
    };
    // A loop must have failed twice. A single run, as in a pipeline, gets no second attempt.
    let is_confirmed = attempt.report.interval_seconds.is_none() || attempt.awaited_since > attempt.outcome_since;
    let has_lasted = context.fleet_time.ms_since(attempt.outcome_since) >= FAILING_MIN_MS;
    Some(ActiveAlert { is_firing: is_confirmed && has_lasted, alert })
}

fn drift(fleet: &Fleet, source: &ApplySource, now: WallTime) -> Option<Alert> {
    let drifted: Vec<_> = source.objects.keys().filter(|object| fleet.has_drifted(source, object)).collect();
    let subject = match drifted[..] {
        [] => return None,
        [only] => format!("The {only} differs from its"),
        _ => format!("{} objects differ from their", drifted.len()),
    };
    let groups = drifted.iter().filter(|object| object.kind == ObjectKind::Group).map(|object| &object.name);
    let last_edited = groups.clone().filter_map(|name| fleet.group(name)).max_by_key(|group| group.resource_version);
    Some(Alert {
        team: source.team.clone(),
        causes: vec![Cause::Drift(Arc::clone(&source.name))],
        groups: sorted_groups(groups),
        title: format!("{subject} source {}", source.name).into(),
        detail: sentences([
            last_edited.map(|group| format!("The last edit of {} was by {}", group.name, group.changed_by)),
            Some("Commit the change to the directory, or apply the directory again".to_owned()),
        ]),
        since: last_edited.map_or(now, |group| group.changed_at),
        ..Alert::new(AlertCode::Drift)
    })
}
