//! The symptoms of groups and configurations that were changed by hand, although a source owns them.

use ampora_api_types::incidents::IncidentKind;
use ampora_api_types::summary::ConcernCode;
use ampora_fleet::records::{ApplySource, ObjectKind, Symptom};
use ampora_fleet::state::Fleet;
use ampora_time::WallTime;

use super::words::{self, sentences};
use super::{Observed, Scene, symptom};

pub(super) fn drifted(scene: &Scene<'_>) -> Vec<Observed> {
    let fleet = &scene.index.fleet;
    let symptoms = fleet.sources(None).filter_map(|source| of_source(fleet, source, scene.now));
    symptoms.map(|symptom| Observed { symptom, is_ripe: true }).collect()
}

fn of_source(fleet: &Fleet, source: &ApplySource, now: WallTime) -> Option<Symptom> {
    let drifted: Vec<_> = source.objects.keys().filter(|object| fleet.has_drifted(source, object)).collect();
    let groups = drifted.iter().filter(|it| it.kind == ObjectKind::Group).map(|it| &it.name);
    let last_edited = groups.clone().filter_map(|name| fleet.group(name)).max_by_key(|group| group.revision);
    let subject = match drifted[..] {
        [] => return None,
        [only] => format!("The {only} differs from its"),
        _ => format!("{} objects differ from their", drifted.len()),
    };
    Some(Symptom {
        team: source.team.clone(),
        causes: vec![format!("source/{}", source.name).into()],
        groups: words::listed(groups),
        title: format!("{subject} source {}", source.name).into(),
        detail: sentences([
            last_edited.map(|group| format!("The last edit of {} was by {}", group.name, group.changed_by)),
            Some("Commit the change to the directory, or apply the directory again".to_owned()),
        ]),
        since: last_edited.map_or(now, |group| group.changed_at),
        ..symptom(&IncidentKind::Drift, &ConcernCode::Drift)
    })
}
