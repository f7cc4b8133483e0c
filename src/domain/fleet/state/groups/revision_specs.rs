//! Stores the revision specs that groups and agents refer to, and removes the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::{ConfigHash, RevisionSpecId};

use crate::outcome::Rejection;
use crate::records::{AgentRecord, Group, RevisionSpec, RevisionSpecRef, Variables};
use crate::state::context::Context;
use crate::state::limits::{REVISION_SPECS_MAX, REVISION_SPECS_STEP, VARIABLES_BYTES_MAX, VARIABLES_MAX};
use crate::state::{Derived, Fleet, limit_reached};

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

    /// Returns a spec if its files can still be rendered.
    pub fn revision_spec(&self, id: RevisionSpecId) -> Option<&Arc<RevisionSpec>> {
        self.revision_specs.get(&id).filter(|spec| self.has_files(spec))
    }

    /// Returns a spec whose rendered files have this hash. Visits every spec.
    pub fn spec_with_hash(&self, hash: ConfigHash) -> Option<&Arc<RevisionSpec>> {
        self.revision_specs.values().find(|spec| spec.reference.hash == hash && self.has_files(spec))
    }

    /// Returns a spec in which the stored files `template` are rendered to the files `hash`. Visits every spec.
    pub fn rendering(&self, template: ConfigHash, hash: ConfigHash) -> Option<&Arc<RevisionSpec>> {
        let mut specs = self.revision_specs.values();
        specs.find(|spec| (spec.reference.template, spec.reference.hash) == (template, hash) && self.has_files(spec))
    }

    fn has_files(&self, spec: &RevisionSpec) -> bool {
        spec.reference.versions().all(|used| self.body(&used.template).is_some_and(|body| body.references > 0))
    }

    /// Returns the spec that an agent was given last, or the settled one of its group if the agent runs that. An agent
    /// is not offered a spec that changes nothing for it, so the one that it was given can be much older.
    pub fn spec_of(&self, agent: &AgentRecord) -> Option<RevisionSpecId> {
        let given = agent.rollout_history.spec?;
        let group =
            self.group_of(agent).filter(|group| group.assigned.as_ref().is_none_or(|assigned| assigned.id != given));
        let settled = group.and_then(|group| group.settled.as_ref());
        Some(
            settled
                .filter(|settled| settled.id != given && agent.stays_on(settled))
                .map_or(given, |settled| settled.id),
        )
    }

    /// Returns `true` if every version of a spec is still stored under its name and number.
    pub(in crate::state) fn has_versions_of(&self, spec: &RevisionSpecRef) -> bool {
        spec.versions().all(|used| self.has_version(used.name, used.number, used.template))
    }

    pub(in crate::state) fn has_version(&self, name: &Arc<str>, number: u32, template: ConfigHash) -> bool {
        self.find_version(name, Some(number)).is_ok_and(|found| found.template == template)
    }

    /// Returns a version of the configuration `name`, as a spec without variables; the newest one if `number` is
    /// `None`.
    ///
    /// # Errors
    /// If the version does not exist.
    pub fn find_version(&self, name: &Arc<str>, number: Option<u32>) -> Result<RevisionSpecRef, Rejection> {
        let stored = self.configurations.get(name);
        let stored = stored.ok_or_else(|| Rejection::UnknownConfiguration(Arc::clone(name)))?;
        let number = number.unwrap_or(stored.newest);
        let version = stored.versions.iter().find(|version| version.number == number);
        let version =
            version.ok_or_else(|| Rejection::UnknownVersion { configuration: Arc::clone(name), version: number })?;
        Ok(stored.reference_to(version))
    }

    /// Returns a group that needs `version`: it runs the version or is rolling it out, perhaps as a part, or
    /// the version is the rollback target of agents in its open rollout.
    pub fn group_needing(&self, version: &RevisionSpecRef) -> Option<&Arc<str>> {
        let is_version = |spec: &RevisionSpecRef| spec.uses(&version.configuration, version.version);
        let is_temporary = |group: &Group| {
            let mut parts = group.temporary.iter().map(|temporary| &temporary.part);
            parts.any(|part| part.configuration == version.configuration && part.version == version.version)
        };
        let mut groups = self.groups.values();
        let running = groups.find(|group| self.running_specs(group).any(is_version) || is_temporary(group));
        running.map(|group| &group.name).or_else(|| {
            // Another team may have equal files under its own name.
            let owner = self.configuration(&version.configuration).and_then(|stored| stored.team.as_ref());
            let mut candidates = self.open_rollouts().filter(|open| owner.is_none() || open.to.team.as_ref() == owner);
            let open = candidates.find(|open| {
                let rollback_targets = open.rollback_targets.iter().filter_map(|id| self.revision_specs.get(id));
                let mut files = rollback_targets.flat_map(|target| target.reference.versions());
                open.from.iter().any(is_version) || files.any(|used| used.template == version.template)
            });
            open.map(|open| &open.group)
        })
    }

    pub(in crate::state) fn put_spec(&mut self, cx: &mut Context<'_>, mut spec: RevisionSpec) -> Result<(), Rejection> {
        check_variables_size(&spec.variables)?;
        if let Some(stored) = self.revision_specs.get(&spec.reference.id) {
            // Other rules would give its agents other files without a rollout.
            spec.reader_rules = stored.reader_rules;
        }
        match self.revision_specs.get(&spec.reference.id) {
            Some(stored) if **stored == spec => {}
            None if self.revision_specs.len() >= REVISION_SPECS_MAX => {
                return Err(limit_reached("revisions in use", REVISION_SPECS_MAX));
            }
            Some(_) | None => drop(self.revision_specs.put(cx, spec.reference.id, spec)),
        }
        Ok(())
    }

    /// Removes some of the specs that are no longer needed. They may contain secrets. The number is limited, but
    /// exceeds that of the specs which the entry has `added`.
    pub(in crate::state) fn drop_unused_specs(&mut self, cx: &mut Context<'_>, added: usize) {
        let of_groups = self.groups.values().flat_map(|group| self.running_specs(group).chain(&group.previous));
        let of_rollouts = self.open_rollouts().flat_map(|open| open.from.iter().chain([&open.to]));
        let rollback_targets = self.open_rollouts().flat_map(|open| open.rollback_targets.iter().copied());
        let used: BTreeSet<_> = of_groups.chain(of_rollouts).map(|spec| spec.id).chain(rollback_targets).collect();
        // A repeated request for secrets is compared with the spec that a group has withdrawn.
        let withdrawn: BTreeSet<_> = self.groups.values().filter_map(|group| group.withdrawn).collect();
        let unused = self.revision_specs.iter().filter(|(id, spec)| {
            let is_given = self.derived.spec_users.get(*id).is_some();
            // An agent may report the secrets of a spec even after its files have been deleted.
            let has_secrets = spec.reference.secrets().next().is_some();
            let is_kept =
                if has_secrets { is_given || withdrawn.contains(*id) } else { is_given && self.has_files(spec) };
            !used.contains(*id) && !is_kept
        });
        let unused: Vec<_> = unused.map(|(id, _)| *id).take(REVISION_SPECS_STEP + added).collect();
        for id in unused {
            self.revision_specs.remove(cx, &id);
        }
    }
}

impl Derived {
    /// Counts the agents that have each spec, or have it as their rollback target, and lists those with temporary
    /// parts.
    pub(in crate::state) fn index_rollout_history(&mut self, old: Option<&AgentRecord>, new: Option<&AgentRecord>) {
        let has_parts =
            |agent: &&AgentRecord| agent.rollout_history.overlay.as_ref().is_some_and(|overlay| !overlay.is_empty());
        if let Some(old) = old.filter(has_parts) {
            self.with_overlay.remove_cow(&old.uid);
        }
        if let Some(new) = new.filter(has_parts) {
            self.with_overlay.insert_cow(new.uid);
        }
        let [old, new] = [old, new].map(|agent| {
            agent.map_or([None; 2], |agent| {
                [agent.rollout_history.spec, agent.attempt().and_then(|attempt| attempt.rollback_target)]
            })
        });
        if old == new {
            return;
        }
        for id in new.into_iter().flatten() {
            let users = self.spec_users.get(&id).copied().unwrap_or(0);
            self.spec_users.insert_cow(id, users.saturating_add(1));
        }
        for id in old.into_iter().flatten() {
            if let Some(users @ 2..) = self.spec_users.remove_cow(&id) {
                self.spec_users.insert_cow(id, users - 1);
            }
        }
    }
}
