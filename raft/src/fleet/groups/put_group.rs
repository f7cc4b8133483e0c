//! `PutGroup`: creates or changes a group. Omitted fields keep their values. If nothing changes, the revision stays
//! the same.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::context::{Context, check_length, check_selector_size};
use crate::fleet::limits::{GROUPS_MAX, KEY_BYTES_MAX};
use crate::fleet::rollouts::assignment::{DesiredAssignment, plan_assignment};
use crate::fleet::{Fleet, limit_reached};
use crate::ids::ConfigHash;
use crate::mutants::{self, Mutant};
use crate::outcome::{Rejection, StoredGroup};
use crate::proposal::{Command, ProposerKind};
use crate::records::{Group, Pace, Variables, VersionRef};
use crate::selector::Selector;

/// Creates or changes a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutGroup {
    /// The group.
    pub name: Arc<str>,
    /// The expected revision; `Some(0)` if the group must not exist.
    pub revision: Option<u64>,
    /// Selects the members; `None` keeps the current selector.
    pub selector: Option<Selector>,
    /// `None` keeps the current priority, or uses 0 for a new group.
    pub priority: Option<i32>,
    /// The change to the assignment.
    pub assign: Assign,
    /// `None` keeps the current pace.
    pub pace: Option<Pace>,
    /// The variables, and the assigned version as rendered with them; `None` keeps the current variables.
    pub rendered: Option<Box<Rendered>>,
}

/// The result of replacing the variables in a version's files (*rendering*).
///
/// `apply` cannot read files, so it checks only that the proposer rendered the right version with the right values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rendered {
    /// All variables of the group.
    pub values: Variables,
    /// Whether the values replace those of the group. If `false`, they must equal the group's current values.
    pub sets_values: bool,
    /// The hash of the assigned version before and after rendering; `None` if nothing is assigned.
    pub hashes: Option<(ConfigHash, ConfigHash)>,
}

/// How [`PutGroup`] changes the assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assign {
    /// Keeps it.
    Keep,
    /// Removes it.
    Nothing,
    /// Assigns a version.
    Version {
        /// The configuration.
        configuration: Arc<str>,
        /// The number; `None` for the newest version.
        version: Option<u32>,
    },
}

impl Command for PutGroup {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    const LEVEL: u16 = 1;
    type Output = StoredGroup;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<StoredGroup, Rejection> {
        fleet.put_group(cx, self)
    }
}

/// Returns `true`, unless the simulation injects the bug `NoSlowStart` to verify that its checks detect it.
fn is_pace_honored(_pace: &Pace) -> bool {
    !mutants::is_active(Mutant::NoSlowStart)
}

impl Fleet {
    pub(in crate::fleet) fn put_group(
        &mut self,
        cx: &mut Context<'_>,
        request: &PutGroup,
    ) -> Result<StoredGroup, Rejection> {
        let rendered = request.rendered.as_deref();
        check_length(&request.name, KEY_BYTES_MAX, "name")?;
        request.selector.as_ref().map_or(Ok(()), check_selector_size)?;
        let stored = self.groups.get(&request.name).cloned();
        check_revision(stored.as_deref(), request.revision)?;
        if stored.is_none() && self.groups.len() >= GROUPS_MAX {
            return Err(limit_reached("groups", GROUPS_MAX));
        }
        let selector = match (&request.selector, &stored) {
            (Some(selector), _) => selector.clone(),
            (None, Some(stored)) => stored.selector.clone(),
            (None, None) => return Err(Rejection::SelectorMissing),
        };
        let old = stored.as_deref();
        let assignment = old.and_then(|group| group.assignment.as_ref());
        let old_target = old.and_then(|group| self.target_version(group)).cloned();
        let version = match (rendered, &request.assign) {
            (Some(rendered), _) => self.rendered_version(request, rendered)?,
            (None, Assign::Keep) => old.and_then(Group::assigned).cloned(),
            (None, Assign::Nothing | Assign::Version { .. }) => self.version_to_assign(request)?,
        };
        let priority = request.priority.or(old.map(|group| group.priority));
        let pace = request.pace.or(old.map(|group| group.pace));
        // A change that keeps the version must not bypass the stages that an operator planned for it.
        let is_staged =
            version.as_ref().is_some_and(|version| self.staged_rollout(&request.name, version.hash).is_some());
        let desired = DesiredAssignment {
            version,
            pace: pace.filter(is_pace_honored).unwrap_or_default(),
            is_staged,
            restarts_rollout: old.is_some_and(|old| old.selector != selector || Some(old.priority) != priority),
            now: (cx.fleet_time, cx.wall_time),
        };
        let mut rollout = self.rollout_of(&request.name);
        let assignment = match (assignment, &desired.version) {
            (None, None) => None,
            (Some(_), _) | (None, Some(_)) => plan_assignment(assignment, &mut rollout, desired),
        };
        let mut group = Group {
            name: Arc::clone(&request.name),
            selector,
            priority: priority.unwrap_or(0),
            assignment,
            pace: pace.unwrap_or_default(),
            variables: self.variables(&request.name).clone(),
            renderings: Vec::new(),
            revision: old.map_or(cx.index, |group| group.revision),
            changed_at: old.map_or(cx.wall_time, |group| group.changed_at),
            changed_by: old.map_or(cx.actor, |group| &group.changed_by).clone(),
        };
        self.update_variables(&mut group, &rollout, rendered);
        let created = stored.is_none();
        // Dropping a rendering that is no longer needed is not a change.
        if let Some(old) = old.filter(|old| **old == Group { renderings: old.renderings.clone(), ..group.clone() }) {
            return Ok(StoredGroup::new(old, created));
        }
        group.revision = cx.index;
        group.changed_at = cx.wall_time;
        group.changed_by = Arc::clone(cx.actor);
        let group = Arc::new(group);
        self.audit_put_group(cx, &group);
        self.put_group_record(cx, Arc::clone(&group));
        if group.assignment.is_some() || self.rollouts.get(&request.name).is_some() {
            self.put_rollout(cx, rollout);
        }
        self.record_target_change(cx, stored.as_deref(), old_target, &group);
        Ok(StoredGroup::new(&group, created))
    }

    /// Returns the version that the group would be assigned after `request`. The hash is that of the version's files
    /// before variables are replaced.
    ///
    /// # Errors
    /// If the version does not exist.
    pub fn version_to_assign(&self, request: &PutGroup) -> Result<Option<VersionRef>, Rejection> {
        let found = match &request.assign {
            Assign::Keep => {
                let current = self.group(&request.name).and_then(|group| group.assigned());
                current.map(|current| self.find_version(&current.configuration, Some(current.version)))
            }
            Assign::Nothing => None,
            Assign::Version { configuration, version } => Some(self.find_version(configuration, *version)),
        };
        found.transpose()
    }

    /// Returns a version of the configuration `name`; the newest one if `number` is `None`.
    pub(in crate::fleet) fn find_version(&self, name: &Arc<str>, number: Option<u32>) -> Result<VersionRef, Rejection> {
        let stored = self.configurations.get(name);
        let stored = stored.ok_or_else(|| Rejection::UnknownConfiguration(Arc::clone(name)))?;
        let number = number.unwrap_or(stored.newest);
        let version = stored.versions.iter().find(|version| version.number == number);
        let version =
            version.ok_or_else(|| Rejection::UnknownVersion { configuration: Arc::clone(name), version: number })?;
        Ok(stored.reference_to(version))
    }

    /// Returns a group if it has the revision that the operator expects.
    pub(in crate::fleet) fn group_at_revision(
        &self,
        name: &Arc<str>,
        expected_revision: Option<u64>,
    ) -> Result<Arc<Group>, Rejection> {
        let stored = self.groups.get(name).cloned();
        let stored = stored.ok_or_else(|| Rejection::UnknownGroup(Arc::clone(name)))?;
        check_revision(Some(&stored), expected_revision)?;
        Ok(stored)
    }
}

/// Rejects the change if the group's revision differs from the expected one. An expected revision of 0 means that the
/// group must not exist.
fn check_revision(stored: Option<&Group>, expected_revision: Option<u64>) -> Result<(), Rejection> {
    let current = stored.map_or(0, |group| group.revision);
    match expected_revision {
        Some(expected) if expected != current && !mutants::is_active(Mutant::RevisionIgnored) => {
            Err(Rejection::RevisionMismatch { current, expected })
        }
        Some(_) | None => Ok(()),
    }
}
