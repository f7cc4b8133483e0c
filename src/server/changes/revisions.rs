//! Compares the revisions of a group, and finds the versions that have failed in any group.

use std::sync::Arc;

use ampora_api_types::revisions::{RevisionDiff, VersionFailure};
use ampora_fleet::records::{BlockedRevision, Group, Revision};
use ampora_fleet::state::Fleet;
use ampora_time::timestamp::rfc3339;
use futures_util::future::BoxFuture;

use crate::{Bodies, content};

/// Returns the difference between two revisions. With `hides_values`, it does not depend on a secret in the files.
pub fn compare<'a>(
    bodies: &'a dyn Bodies,
    fleet: &'a Fleet,
    (from, to): (Option<&'a Revision>, &'a Revision),
    hides_values: bool,
) -> BoxFuture<'a, RevisionDiff> {
    Box::pin(async move {
        let specs = (from.map(|revision| &revision.spec), &to.spec);
        let (mut text, notes) = content::compare_specs(bodies, fleet, specs, hides_values).await;
        // Naming the changed variables is safe: the summaries of revisions name them too, and the caller supplies no
        // value to compare.
        if hides_values {
            for (name, value) in &to.spec.variables {
                if from.and_then(|from| from.spec.variables.get(name)).is_some_and(|old| old != value) {
                    text.insert_str(0, &format!("# variable {name} changed\n"));
                }
            }
        }
        let has_flow = to.spec.reference.flow;
        if from.is_some_and(|from| from.spec.reference.flow != has_flow) {
            text.insert_str(0, if has_flow { "# flow switched on\n" } else { "# flow switched off\n" });
        }
        RevisionDiff { from: from.map(|revision| revision.number), to: to.number, text, notes }
    })
}

/// Iterates over the failures that still block a version in some group. `only` restricts them to one configuration.
pub fn version_failures<'a>(fleet: &'a Fleet, only: Option<&'a str>) -> impl Iterator<Item = VersionFailure> + 'a {
    let of_groups = fleet
        .groups(None)
        .flat_map(|group| fleet.blocked_revisions(&group.name).iter().map(move |blocked| (group, blocked)));
    of_groups.flat_map(move |(group, blocked)| {
        let suspects =
            suspects(fleet, group, blocked).filter(move |(name, _)| only.is_none_or(|only| only == &***name));
        suspects.map(move |(name, version)| VersionFailure {
            configuration: Arc::clone(name),
            version,
            group: Arc::clone(&group.name),
            revision_number: fleet.revision_of(&group.name, blocked.spec.id).map(|revision| revision.number),
            reason: ampora_redact::text(&blocked.reason()).into_owned(),
            since: rfc3339(blocked.since),
        })
    })
}

/// Iterates over the versions that may have caused a revision to be blocked. Versions that already worked in the group
/// are left out.
fn suspects<'a>(
    fleet: &'a Fleet,
    group: &'a Group,
    blocked: &'a BlockedRevision,
) -> impl Iterator<Item = (&'a Arc<str>, u32)> {
    let stopped = fleet.rollouts(None).find(|rollout| rollout.to.id == blocked.spec.id && rollout.gate.is_some());
    let working = [stopped.and_then(|rollout| rollout.from.as_ref()), group.settled.as_ref()];
    let versions = blocked.spec.versions().map(|used| (used.name, used.number));
    versions.filter(move |(name, version)| !working.iter().flatten().any(|spec| spec.uses(name, *version)))
}
