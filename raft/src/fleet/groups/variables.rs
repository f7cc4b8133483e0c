//! The variables of groups.
//!
//! The files of a version may refer to variables. *Rendering* replaces these references with the values of a group. The
//! unrendered version is called the *template*.
//!
//! An assignment refers to a version by the hash of its rendered files. Rollouts, quarantines and agents therefore
//! treat a changed value like any other new version.

use std::sync::Arc;

use crate::fleet::Fleet;
use crate::fleet::audit::Json;
use crate::fleet::context::Context;
use crate::fleet::limits::{VARIABLES_BYTES_MAX, VARIABLES_MAX};
use crate::ids::ConfigHash;
use crate::outcome::Rejection;
use crate::proposal::{PutGroup, Rendered};
use crate::records::{Group, Rendering, Rollout, Variables, VersionRef};

/// Checks the number and the total size of a group's variables.
///
/// # Errors
/// If they exceed [`VARIABLES_MAX`] or [`VARIABLES_BYTES_MAX`].
pub fn check_variables_size(values: &Variables) -> Result<(), Rejection> {
    let sizes = values.iter().map(|(name, value)| name.len() + value.len());
    if values.len() > VARIABLES_MAX || sizes.sum::<usize>() > VARIABLES_BYTES_MAX {
        return Err(Rejection::TooLarge("set of variables".into()));
    }
    Ok(())
}

impl Fleet {
    /// The variables of a group; empty if the group does not exist.
    pub fn variables(&self, group: &str) -> &Variables {
        static NONE: Variables = Variables::new();
        self.groups.get(group).map_or(&NONE, |group| &group.variables)
    }

    /// Returns the renderings that have this hash and a stored template. Visits every group.
    pub fn renderings(&self, hash: ConfigHash) -> impl Iterator<Item = &Rendering> {
        self.groups
            .values()
            .flat_map(|group| &group.renderings)
            .filter(move |rendering| rendering.hash == hash)
            .filter(|rendering| self.body(&rendering.template).is_some_and(|body| body.is_complete()))
    }

    /// Returns `true` if the version still exists, and the group has what is needed to render it.
    pub(in crate::fleet) fn can_offer(&self, group: &str, version: &VersionRef) -> bool {
        // If the hashes are equal, rendering changed nothing, and the stored files are offered as they are.
        self.template_hash_of(version) == Some(version.hash) || self.rendering_of(group, version).is_some()
    }

    /// Returns the hash of the version before rendering, or `None` if the version no longer exists.
    fn template_hash_of(&self, version: &VersionRef) -> Option<ConfigHash> {
        let found = self.find_version(&version.configuration, Some(version.version));
        found.ok().map(|found| found.hash)
    }

    fn rendering_of(&self, group: &str, version: &VersionRef) -> Option<&Rendering> {
        let mut renderings = self.groups.get(group)?.renderings.iter();
        let template = self.template_hash_of(version)?;
        renderings.find(|rendering| rendering.hash == version.hash && rendering.template == template)
    }

    /// Returns the version to assign, with the hash of its rendered files. Fails if the proposer rendered an outdated
    /// version or used outdated values.
    pub(in crate::fleet) fn rendered_version(
        &self,
        request: &PutGroup,
        rendered: &Rendered,
    ) -> Result<Option<VersionRef>, Rejection> {
        check_variables_size(&rendered.values)?;
        let are_values_current = rendered.sets_values || rendered.values == *self.variables(&request.name);
        match (self.version_to_assign(request)?, rendered.hashes) {
            (None, None) if are_values_current => Ok(None),
            (Some(version), Some((template, hash))) if are_values_current && version.hash == template => {
                Ok(Some(VersionRef { hash, ..version }))
            }
            _ => Err(Rejection::RenderingOutdated(Arc::clone(&request.name))),
        }
    }

    /// Sets the variables and renderings of a changed group before it is stored.
    ///
    /// Only the renderings of the next, settled and previous versions are kept. No others are needed, because
    /// rollouts and reverts only switch between these versions until the group is changed again.
    pub(in crate::fleet) fn update_variables(&self, group: &mut Group, rollout: &Rollout, rendered: Option<&Rendered>) {
        if let Some(rendered) = rendered {
            group.variables = rendered.values.clone();
        }
        let hashes = rendered.and_then(|rendered| rendered.hashes);
        let new_rendering = hashes.filter(|(template, hash)| template != hash).map(|(template, hash)| Rendering {
            hash,
            template,
            values: group.variables.clone(),
        });
        let mut renderings = Vec::from_iter(new_rendering);
        let assignment = group.assignment.iter();
        let versions = assignment.flat_map(|assignment| assignment.next.iter().chain(&assignment.settled));
        for version in versions.chain(&rollout.previous) {
            let kept = self
                .rendering_of(&group.name, version)
                .filter(|old| !renderings.iter().any(|new| new.hash == old.hash && new.template == old.template));
            renderings.extend(kept.cloned());
        }
        group.renderings = renderings;
    }

    /// After a revert, resets the group's variables to the values with which its version was rendered. Otherwise the
    /// next assignment would reuse the values that were just reverted.
    pub(in crate::fleet) fn revert_variables(&self, group: &mut Group) {
        if let Some(rendering) = group.assigned().and_then(|version| self.rendering_of(&group.name, version)) {
            group.variables = rendering.values.clone();
        }
    }

    /// Audits a group change before it is stored. Values may be secret, so only the variable names are recorded.
    pub(in crate::fleet) fn audit_put_group(&self, cx: &mut Context<'_>, group: &Group) {
        let (old, values) = (self.variables(&group.name), &group.variables);
        let removed = old.keys().filter(|name| !values.contains_key(*name));
        let added_or_updated = values.keys().filter(|name| old.get(*name) != values.get(*name));
        let changed: Vec<&str> = added_or_updated.chain(removed).map(|name| &**name).collect();
        let mut after = Json::from(group);
        if let Json::Object(fields) = &mut after
            && !changed.is_empty()
        {
            fields.insert("changed_variables", Json::Text(changed.join(", ")));
        }
        let before = Json::or_null(self.group(&group.name).map(|old| &**old));
        cx.audit("group.put", &group.name, before, after);
    }
}
