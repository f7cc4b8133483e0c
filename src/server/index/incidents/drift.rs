//! The alerts about groups and configurations that were changed by hand, although a source owns them.

use std::sync::Arc;

use ampora_fleet::records::{Alert, AlertCode, ApplySource, Cause, ObjectKind};
use ampora_fleet::state::Fleet;
use ampora_time::WallTime;

use super::wording::sentences;
use super::{ActiveAlert, AlertContext, sorted_groups};

pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let fleet = &context.index.fleet;
    fleet.sources(None).filter_map(|source| of_source(fleet, source, context.now)).map(ActiveAlert::firing).collect()
}

fn of_source(fleet: &Fleet, source: &ApplySource, now: WallTime) -> Option<Alert> {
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
