//! Finds the groups and configurations that a declared state does not list.
//!
//! A declared state covers the objects of its source. Without a source, it covers those that no source owns, and that
//! belong to the caller's team, or to none if the caller has none.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::apply::{ApplyResult, PlannedKind, SkippedGroup};
use ampora_fleet::records::{Group, Object, ObjectKind};
use ampora_fleet::state::Fleet;

use super::Planner;
use super::differences::planned_deletion;
use crate::ChangeError;
use crate::sources::NamedSource;

impl Planner<'_> {
    /// Returns the groups to delete. A group to which another cluster is rolling out is skipped.
    pub(super) fn unlisted_groups(&mut self) -> Vec<Arc<Group>> {
        let fleet = &self.before.fleet;
        let mut deleted = Vec::new();
        for group in fleet.groups(None) {
            if is_pruned(
                fleet,
                self.source,
                &self.kept,
                &ObjectKind::Group.named(Arc::clone(&group.name)),
                group.team.as_ref(),
            ) {
                match self.foreign_rollout(&group.name) {
                    Some(reason) => self.result.skipped.push(SkippedGroup { group: Arc::clone(&group.name), reason }),
                    None => deleted.push(Arc::clone(group)),
                }
            }
        }
        deleted
    }

    /// Refuses a declared group whose configuration or part would be pruned.
    pub(super) fn check_assigned_are_listed(&self, after: &Fleet) -> Result<(), ChangeError> {
        let skipped: BTreeSet<_> = self.result.skipped.iter().map(|skipped| &skipped.group).collect();
        let declared =
            self.listed.iter().filter(|object| object.kind == ObjectKind::Group && !skipped.contains(&object.name));
        for group in declared.filter_map(|object| after.group(&object.name)) {
            let used = group.assigned.iter().flat_map(|spec| spec.versions());
            for stored in used.filter_map(|version| after.configuration(version.name)) {
                let object = ObjectKind::Configuration.named(Arc::clone(&stored.name));
                if is_pruned(after, self.source, &self.kept, &object, stored.team.as_ref()) {
                    return Err(ChangeError::PrunesAssigned {
                        configuration: object.name,
                        group: Arc::clone(&group.name),
                    });
                }
            }
        }
        Ok(())
    }
}

/// Returns `true` if pruning covers an object of `team`, and the object is not listed.
fn is_pruned(
    fleet: &Fleet,
    source: Option<&NamedSource>,
    listed: &BTreeSet<Object>,
    object: &Object,
    team: Option<&Arc<str>>,
) -> bool {
    !listed.contains(object)
        && match (source, fleet.source_of(object)) {
            (Some(own), Some(owner)) => (&own.name, fleet.scope()) == (&owner.name, owner.team.as_ref()),
            (None, None) => team == fleet.scope(),
            (Some(_), None) | (None, Some(_)) => false,
        }
}

/// Adds the deletion of each configuration that is not `listed` to `result`, or a warning if a group still needs it.
pub fn prune_configurations(
    fleet: &Fleet,
    source: Option<&NamedSource>,
    listed: &BTreeSet<Object>,
    result: &mut ApplyResult,
) {
    for stored in fleet.configurations(None) {
        let name = &stored.name;
        if !is_pruned(fleet, source, listed, &ObjectKind::Configuration.named(Arc::clone(name)), stored.team.as_ref()) {
            continue;
        }
        match stored.versions.iter().find_map(|version| fleet.group_needing(&stored.reference_to(version))) {
            Some(group) => {
                result.warnings.push(format!("the configuration {name} is kept while group {group} needs it"))
            }
            None => result.changes.push(planned_deletion(PlannedKind::Configuration, name, stored.newest.into())),
        }
    }
}
