//! Finds the files that a dry run shows to the collector versions of a group.

use std::collections::BTreeSet;

use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, Layer};
use ampora_fleet::records::Group;
use ampora_fleet::state::Fleet;
use ampora_proto::config::Files;

use crate::in_use::{Members, layers_of, resolve_spec};
use crate::replays::read_layers;
use crate::{Bodies, ChangeError, Planned};

/// The new files of one group, and the collectors that will read them.
#[derive(Debug, Default)]
pub struct GroupFiles {
    /// The versions that connected members report.
    pub versions: BTreeSet<String>,
    /// The layers of each combination of parts that a member has.
    pub combinations: Vec<Vec<Layer>>,
}

impl Planned {
    /// Returns the groups whose connected members get new files. Going back is left out, because nothing may hinder it.
    pub fn groups_with_new_files(&self, before: &Fleet) -> Vec<&Group> {
        let after = &self.after.fleet;
        let has_new_files = |group: &&Group| {
            let Some(new) = &group.assigned else { return false };
            let Some(old) = before.group(&group.name) else { return true };
            let goes_back =
                group.rollout.and_then(|id| after.rollout(id)).is_some_and(|rollout| rollout.is_group_rollback);
            group.temporary.iter().any(|part| !old.temporary.contains(part))
                || !goes_back && !old.specs().any(|spec| spec.has_inputs_of(new))
        };
        self.impact
            .changed_by_group
            .keys()
            .filter_map(|name| Some(&**after.group(name)?))
            .filter(has_new_files)
            .collect()
    }

    /// Scans the members of a group after the change.
    pub async fn files_of(&self, group: &Group) -> GroupFiles {
        let fleet = &self.after.fleet;
        let Some(spec) = group.assigned.as_ref().and_then(|reference| resolve_spec(fleet, reference)) else {
            return GroupFiles::default();
        };
        let Members { versions, combinations, .. } =
            Members::of(fleet, &group.name, &spec.reference, &group.temporary).await;
        let combinations = combinations.into_iter().map(|combination| layers_of(&spec, &group.temporary, combination));
        GroupFiles { versions, combinations: combinations.collect() }
    }

    /// Merges layers. Labels and secrets stay references.
    ///
    /// # Errors
    /// Fails if their files cannot be read or merged.
    pub async fn compose(&self, bodies: &dyn Bodies, layers: &[Layer]) -> Result<Files, ChangeError> {
        let with_files = read_layers(bodies, &self.new_files, layers.to_vec()).await?;
        let composed = heavy(move || Composition::new(&with_files)).await.map_err(ChangeError::check_failed)?;
        Ok(composed.map_err(|error| ChangeError::invalid("/parts", error))?.into_merged().files)
    }
}
