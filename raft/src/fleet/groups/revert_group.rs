//! `RevertGroup`: returns a group to its previous version immediately.
//!
//! If a rollout is running or its version is quarantined, the rollout is cancelled. Otherwise, the group returns to the
//! version that it ran before its last completed rollout. Only one previous version is stored, and a second revert is
//! rejected while the rollback is in progress.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::outcome::{Rejection, StoredGroup};
use crate::proposal::{Command, ProposerKind};
use crate::records::{Assignment, Group, Rollout, RolloutState, VersionRef};

/// Reverts a group to its previously settled version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevertGroup {
    /// The group.
    pub name: Arc<str>,
    /// The revision from `If-Match`.
    pub revision: Option<u64>,
}

impl Command for RevertGroup {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    const LEVEL: u16 = 1;
    type Output = StoredGroup;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<StoredGroup, Rejection> {
        let Self { ref name, revision } = *self;
        let stored = fleet.group_at_revision(name, revision)?;
        let group = fleet.revert_to_previous(cx, "group.revert", &stored)?;
        Ok(StoredGroup::new(&group, false))
    }
}

impl Fleet {
    /// Reverts a group at an operator's request. Rolls back the open rollout, or starts one to the previous version.
    ///
    /// `action` is the name under which the change is audited, such as `group.revert`.
    pub(in crate::fleet) fn revert_to_previous(
        &mut self,
        cx: &mut Context<'_>,
        action: &'static str,
        stored: &Group,
    ) -> Result<Arc<Group>, Rejection> {
        let name = &stored.name;
        let old_target = self.target_version(stored).cloned();
        let mut rollout = self.rollout_of(name);
        let assignment = stored.assignment.as_ref();
        let has_next_version = assignment.is_some_and(|assignment| assignment.next.is_some());
        let is_rolling_back = self.open_rollout(name).is_some_and(|open| open.state == RolloutState::RollingBack);
        let settled = if has_next_version {
            assignment.and_then(|assignment| assignment.settled.clone())
        } else if is_rolling_back {
            return Err(Rejection::NothingToRevert(Arc::clone(name)));
        } else {
            let hash = old_target.as_ref().map(|version| version.hash);
            let previous = rollout.previous.take_if(|previous| self.can_offer(name, previous));
            let previous = previous.filter(|previous| Some(previous.hash) != hash);
            Some(previous.ok_or_else(|| Rejection::NothingToRevert(Arc::clone(name)))?)
        };
        Ok(self.revert_to(cx, action, stored, rollout, settled))
    }

    /// Assigns `settled` to all members of the group at once. If `settled` is `None`, removes the assignment.
    pub(in crate::fleet) fn revert_to(
        &mut self,
        cx: &mut Context<'_>,
        action: &'static str,
        stored: &Group,
        mut rollout: Rollout,
        settled: Option<VersionRef>,
    ) -> Arc<Group> {
        let old_target = self.target_version(stored).cloned();
        rollout.candidate = None;
        let assignment = settled.map(|settled| Assignment { settled: Some(settled), next: None, threshold: 0 });
        let mut group = Group { assignment, ..stored.clone() };
        self.revert_variables(&mut group);
        let group = self.record_operator_change(cx, action, stored, group);
        self.put_rollout(cx, rollout);
        let reason = format!("rolled back by {}", cx.actor);
        let hash = old_target.as_ref().map(|version| version.hash);
        // If there is no open rollout to roll back, the revert is recorded like any other change of the version.
        if !hash.is_some_and(|hash| self.start_rollback(cx, &group, hash, &reason)) {
            self.record_target_change(cx, Some(stored), old_target, &group);
        }
        group
    }
}
