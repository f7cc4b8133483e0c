//! `PutGroup`: creates or changes a group. Omitted fields keep their values. If nothing changes, the revision stays
//! the same.

use std::sync::Arc;

use super::assignment::{DesiredAssignment, plan_assignment};
use super::context::{Context, check_length, check_selector_size};
use super::limits::{GROUPS_MAX, KEY_BYTES_MAX};
use super::{Fleet, limit_reached};
use crate::mutants::{self, Mutant};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Assign, PutGroup, Rendered};
use crate::records::{Group, Pace, VersionRef};

/// Returns `true`, unless the simulation has disabled slow start.
fn is_slow(_pace: &Pace) -> bool {
    !mutants::is_active(Mutant::NoSlowStart)
}

impl Fleet {
    pub(super) fn put_group(
        &mut self,
        cx: &mut Context<'_>,
        given: &PutGroup,
        rendered: Option<&Rendered>,
    ) -> Result<Outcome, Rejection> {
        check_length(&given.name, KEY_BYTES_MAX, "name")?;
        given
            .selector
            .as_ref()
            .map_or(Ok(()), check_selector_size)?;
        let known = self.groups.get(&given.name).cloned();
        check_revision(known.as_deref(), given.revision)?;
        if known.is_none() && self.groups.len() >= GROUPS_MAX {
            return Err(limit_reached("groups", GROUPS_MAX));
        }
        let selector = match (&given.selector, &known) {
            (Some(selector), _) => selector.clone(),
            (None, Some(known)) => known.selector.clone(),
            (None, None) => return Err(Rejection::SelectorMissing),
        };
        let old = known.as_deref();
        let had = old.and_then(|group| group.assignment.as_ref());
        let was_to_run = old.and_then(|group| self.eventual(group)).cloned();
        let version = match (rendered, &given.assign) {
            (Some(rendered), _) => self.rendered_version(given, rendered)?,
            (None, Assign::Keep) => old.and_then(Group::assigned).cloned(),
            (None, Assign::Nothing | Assign::Version { .. }) => self.version_to_assign(given)?,
        };
        let priority = given.priority.or(old.map(|group| group.priority));
        let pace = given.pace.or(old.map(|group| group.pace));
        // A change that keeps the version must not bypass the stages that an operator planned for it.
        let is_staged = version
            .as_ref()
            .is_some_and(|version| self.staged_rollout(&given.name, version.hash).is_some());
        let wanted = DesiredAssignment {
            version,
            pace: pace.filter(is_slow).unwrap_or_default(),
            is_staged,
            begins_again: old
                .is_some_and(|old| old.selector != selector || Some(old.priority) != priority),
            now_ms: (cx.time_ms, cx.wall_ms),
        };
        let mut rollout = self.rollout_of(&given.name);
        let assignment = match (had, &wanted.version) {
            (None, None) => None,
            (Some(_), _) | (None, Some(_)) => plan_assignment(had, &mut rollout, wanted),
        };
        let mut group = Group {
            name: Arc::clone(&given.name),
            selector,
            priority: priority.unwrap_or(0),
            assignment,
            pace: pace.unwrap_or_default(),
            revision: old.map_or(cx.index, |group| group.revision),
            changed_ms: old.map_or(cx.wall_ms, |group| group.changed_ms),
            changed_by: old.map_or(cx.actor, |group| &group.changed_by).clone(),
        };
        let variables = self.plan_variables(&group, &rollout, rendered);
        let created = known.is_none();
        if old == Some(&group) && variables.values == *self.variables(&group.name) {
            let group = Arc::new(group);
            return Ok(Outcome::Group { group, created });
        }
        group.revision = cx.index;
        group.changed_ms = cx.wall_ms;
        group.changed_by = Arc::clone(cx.actor);
        let group = Arc::new(group);
        self.audit_put_group(cx, &group, &variables.values);
        self.put_variables(cx, &group.name, variables);
        self.put_group_record(cx, Arc::clone(&group));
        if group.assignment.is_some() || self.rollouts.get(&given.name).is_some() {
            self.put_rollout(cx, rollout);
        }
        self.follow_change(cx, known.as_deref(), was_to_run, &group);
        Ok(Outcome::Group { group, created })
    }

    /// Returns the stored version that a group has after a change, with the hash of its unrendered files.
    ///
    /// # Errors
    /// If the version does not exist.
    pub fn version_to_assign(&self, given: &PutGroup) -> Result<Option<VersionRef>, Rejection> {
        let found = match &given.assign {
            Assign::Keep => {
                let kept = self.group(&given.name).and_then(|group| group.assigned());
                kept.map(|kept| self.find_version(&kept.configuration, Some(kept.version)))
            }
            Assign::Nothing => None,
            Assign::Version {
                configuration,
                version,
            } => Some(self.find_version(configuration, *version)),
        };
        found.transpose()
    }

    pub(super) fn find_version(
        &self,
        name: &Arc<str>,
        number: Option<u32>,
    ) -> Result<VersionRef, Rejection> {
        let found = self.configurations.get(name);
        let found = found.ok_or_else(|| Rejection::UnknownConfiguration(Arc::clone(name)))?;
        let number = number.unwrap_or(found.newest);
        let version = found
            .versions
            .iter()
            .find(|version| version.number == number);
        let version = version.ok_or_else(|| Rejection::UnknownVersion {
            configuration: Arc::clone(name),
            version: number,
        })?;
        Ok(VersionRef {
            configuration: Arc::clone(&found.name),
            version: number,
            hash: version.hash,
        })
    }
}

impl Fleet {
    /// Returns a group if it has the revision that the operator expects.
    pub(super) fn group_at_revision(
        &self,
        name: &Arc<str>,
        seen: Option<u64>,
    ) -> Result<Arc<Group>, Rejection> {
        let known = self.groups.get(name).cloned();
        let known = known.ok_or_else(|| Rejection::UnknownGroup(Arc::clone(name)))?;
        check_revision(Some(&known), seen)?;
        Ok(known)
    }
}

/// Rejects the change if the group has another revision. An expected revision of 0 means that the group must not
/// exist.
fn check_revision(known: Option<&Group>, seen: Option<u64>) -> Result<(), Rejection> {
    let current = known.map_or(0, |group| group.revision);
    match seen {
        Some(expected) if expected != current && !mutants::is_active(Mutant::RevisionIgnored) => {
            Err(Rejection::RevisionMismatch { current, expected })
        }
        Some(_) | None => Ok(()),
    }
}
