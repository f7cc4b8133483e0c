//! Finds the groups and configurations that a declared state does not list.
//!
//! A declared state covers only the objects of the caller's team, or those without a team if the caller has none.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::apply::{ApplyResult, PlannedKind, SkippedGroup};
use ampora_fleet::records::Group;
use ampora_fleet::state::Fleet;

use super::Planner;
use super::differences::planned_deletion;
use crate::ChangeError;

impl Planner<'_> {
    /// Returns the groups to delete. A group to which another cluster is rolling out is skipped.
    pub(super) fn unlisted_groups(&mut self, listed: &BTreeSet<String>) -> Vec<Arc<Group>> {
        let mut deleted = Vec::new();
        for group in covered_groups(&self.before.fleet).filter(|group| !listed.contains(&*group.name)) {
            match self.foreign_rollout(&group.name) {
                Some(reason) => self.result.skipped.push(SkippedGroup { group: Arc::clone(&group.name), reason }),
                None => deleted.push(Arc::clone(group)),
            }
        }
        deleted
    }

    /// Refuses a declared group whose configuration or part is not listed. `after` has only listed and skipped groups.
    pub(super) fn check_assigned_are_listed(
        &self,
        after: &Fleet,
        listed: &BTreeSet<String>,
    ) -> Result<(), ChangeError> {
        let skipped: BTreeSet<_> = self.result.skipped.iter().map(|skipped| &skipped.group).collect();
        for group in covered_groups(after).filter(|group| !skipped.contains(&group.name)) {
            let used = group.assigned.iter().flat_map(|release| release.versions());
            let mut used = used.filter(|(name, ..)| after.configuration(name).is_some_and(|it| it.team == group.team));
            if let Some((unlisted, ..)) = used.find(|(name, ..)| !listed.contains(&***name)) {
                let (configuration, group) = (Arc::clone(unlisted), Arc::clone(&group.name));
                return Err(ChangeError::PrunesAssigned { configuration, group });
            }
        }
        Ok(())
    }
}

fn covered_groups(fleet: &Fleet) -> impl Iterator<Item = &Arc<Group>> {
    fleet.groups(None).filter(|group| group.team.as_ref() == fleet.scope())
}

/// Adds the deletion of each configuration that is not `listed` to `result`, or a warning if a group still needs it.
pub fn prune_configurations(fleet: &Fleet, listed: &BTreeSet<String>, result: &mut ApplyResult) {
    let covered = fleet.configurations(None).filter(|stored| stored.team.as_ref() == fleet.scope());
    for stored in covered.filter(|stored| !listed.contains(&*stored.name)) {
        let name = &stored.name;
        match stored.versions.iter().find_map(|version| fleet.group_needing(&stored.reference_to(version))) {
            Some(group) => {
                result.warnings.push(format!("the configuration {name} is kept while group {group} needs it"))
            }
            None => result.changes.push(planned_deletion(PlannedKind::Configuration, name, stored.newest.into())),
        }
    }
}
