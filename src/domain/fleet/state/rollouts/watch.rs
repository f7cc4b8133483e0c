//! The *watch*: the time after the success of a rollout in which the gates still judge its agents.
//!
//! Some faults show late, such as a wrong filter at night or a collector that runs out of memory after minutes. The
//! rollout reports its success all the same, and costs nothing until an agent fails or seems to lose data. A newer
//! revision ends the watch early, and so does an operator who *accepts* the revision by resuming the rollout.

use std::sync::Arc;

use ampora_time::FleetTime;

use crate::records::{Attempt, Gate, GateAction, Group, RemainingWatch, Rollout, RolloutState};
use crate::state::Fleet;
use crate::state::context::Context;

/// The longest time for which the data of agents is watched: a day, so that it includes the daily peak.
const DATA_WATCH_MS: u64 = 24 * 3_600_000;

/// The time for which the exits of collectors count against a revision that has succeeded.
const EXIT_WATCH_MS: u64 = 3_600_000;

impl Rollout {
    /// Returns `true` if the rollout has succeeded, and failures still count against its revision as long as it is watched.
    /// They never return a group to the old value of a secret, which may have been withdrawn at its source by now.
    pub fn counts_late_failures(&self, now: FleetTime) -> bool {
        self.state == RolloutState::Succeeded
            && now < self.changed_at_fleet + EXIT_WATCH_MS
            && self.renewed_secrets().is_empty()
    }
}

impl Fleet {
    /// Returns the latest rollout of a group if it has succeeded, and the gates still watch its agents. That needs the
    /// files of the previous revision, which an operator may delete.
    pub fn watched_rollout(&self, group: &Group, now: FleetTime) -> Option<&Arc<Rollout>> {
        let assigned = group.assigned.as_ref()?;
        self.watched_or_suspended_rollout(group, now).filter(|rollout| rollout.to.id == assigned.id)
    }

    /// Like [`Self::watched_rollout`], even if another revision is assigned that has started no rollout, such as a blocked
    /// one. The watch goes on when the rollout's own revision is assigned again.
    pub(in crate::state) fn watched_or_suspended_rollout(
        &self,
        group: &Group,
        now: FleetTime,
    ) -> Option<&Arc<Rollout>> {
        let rollout = self.rollouts.get_own_or_teamless(&group.rollout?)?;
        let is_watched = rollout.state == RolloutState::Succeeded
            && (now < rollout.changed_at_fleet + DATA_WATCH_MS || !rollout.withheld_from.is_empty())
            && rollout.accepted_at.is_none()
            && rollout.on_gate() == GateAction::RollBack
            && !rollout.is_group_rollback
            && rollout.from.as_ref().is_some_and(|from| from.id != rollout.to.id)
            && rollout.from.iter().all(|from| self.has_versions_of(from) && self.revision_spec(from.id).is_some());
        is_watched.then_some(rollout)
    }

    /// Returns `true` if this is the [watched rollout](Self::watched_rollout) of its group.
    pub fn is_watched(&self, rollout: &Rollout, now: FleetTime) -> bool {
        let watched = self.groups.get(&rollout.group).and_then(|group| self.watched_rollout(group, now));
        watched.is_some_and(|watched| watched.id == rollout.id)
    }

    /// Returns `true` if a rollout has succeeded, and a collector that keeps exiting still returns from its revision.
    pub(in crate::state) fn watches_exits(&self, rollout: &Rollout, now: FleetTime) -> bool {
        rollout.counts_late_failures(now) && self.is_watched(rollout, now)
    }

    /// Returns what is left of a rollout's watch; `None` if no agent goes back by itself any more.
    pub fn remaining_watch(&self, rollout: &Rollout, now: FleetTime) -> Option<RemainingWatch> {
        let covers_data = rollout.to.flow && !rollout.changes_collector() && rollout.renewed_secrets().is_empty();
        if covers_data && self.is_watched(rollout, now) {
            Some(RemainingWatch { until: rollout.changed_at + DATA_WATCH_MS, covers_data: true })
        } else if self.watches_exits(rollout, now) {
            Some(RemainingWatch { until: rollout.changed_at + EXIT_WATCH_MS, covers_data: false })
        } else {
            None
        }
    }

    /// Returns `true` if accepting the revision of a rollout would end its watch, or the reverts that have outlasted it.
    pub fn can_accept(&self, rollout: &Rollout, now: FleetTime) -> bool {
        let settled = self.groups.get(&rollout.group).and_then(|group| group.settled.as_ref());
        let keeps_agents_back = rollout.state == RolloutState::Succeeded
            && rollout.progress.reverts.kept > 0
            && settled.is_some_and(|settled| settled.id == rollout.to.id);
        keeps_agents_back || self.is_watched(rollout, now)
    }

    /// Ends the watch of a rollout, and the reverts that are in effect. No census follows, so this corrects the counts.
    pub(in crate::state) fn accept_revision(&mut self, cx: &mut Context<'_>, mut rollout: Rollout) {
        let progress = &mut rollout.progress;
        progress.counts.failed = progress.counts.failed.saturating_sub(progress.reverts.kept);
        progress.reverts.kept = 0;
        rollout.accepted_at = Some(cx.fleet_time);
        rollout.withheld_from = Vec::new();
        self.put_rollout(cx, rollout);
    }

    /// Returns `true` if an attempt has ended in a revert, and an operator has accepted its revision since.
    pub(in crate::state) fn is_revert_overruled(&self, attempt: &Attempt) -> bool {
        attempt.failure.as_ref().is_some_and(|failure| failure.gate == Gate::Data)
            && self.rollout_of(attempt).is_some_and(|rollout| rollout.accepted_at.is_some())
    }
}
