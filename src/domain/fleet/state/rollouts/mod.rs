//! Stores rollouts, and makes the transitions that both operators and the planner cause.
//!
//! A group has at most one open rollout. `changes` starts rollouts, and `move_rollouts` carries out the steps of the
//! planner, which is in the crate `rollouts`.

pub(crate) mod move_rollouts;
pub(crate) mod put_rollout_rules;
pub(crate) mod reverts;
pub(super) mod teams;
mod watch;

use std::sync::Arc;

use ampora_ids::RolloutId;
use ampora_text::truncate_bytes;
use ampora_time::FleetTime;

use super::Fleet;
use super::audit::{AuditedChange, Json};
use super::context::Context;
use super::limits::{DETAIL_BYTES_MAX, ROLLOUT_KEPT_MS, ROLLOUTS_MAX};
use crate::effect::Effect;
use crate::records::{Admission, Attempt, AuditAction, AuditSubject, Group, PauseCause, Rollout, RolloutState};

/// The reason of a rollout whose state needs no explanation.
pub(super) const NO_EXPLANATION: &str = "";

/// The actor in audit records for events that no operator caused, such as the end of a rollout.
pub(super) const ROLLOUT_ACTOR: &str = "rollout";

/// The number of old rollouts that one entry can remove, in addition to as many as it starts.
const REMOVALS_MAX: usize = 16;

impl Rollout {
    /// Returns `true` if the rollout may already have reached an agent.
    pub fn may_have_offered(&self) -> bool {
        // Agents without a configuration get a group's first revision before any stage opens.
        let offers_first_revision = self.from.is_none() && self.held_until.is_none();
        !self.stages.is_empty() || self.settled_at.is_some() || self.continues != self.id || offers_first_revision
    }

    /// Makes the revision the one that all members of the group get.
    pub(super) fn settle(&mut self, group: &mut Group, now: FleetTime) {
        // The revision may have been assigned under another name since the start.
        let spec = group.assigned.clone().filter(|assigned| assigned.id == self.to.id);
        let before = group.settled.replace(spec.unwrap_or_else(|| self.to.clone()));
        if let Some(before) = before.filter(|before| before.id != self.to.id && !self.is_group_rollback) {
            group.previous = Some(before);
        }
        group.admission = Admission::All;
        self.settled_at = Some(now);
    }
}

impl Fleet {
    /// Returns the rollout with this id.
    pub fn rollout(&self, id: RolloutId) -> Option<&Arc<Rollout>> {
        self.rollouts.get(&id)
    }

    /// Iterates over the rollouts, newest first. If `before` is set, only lower ids are included.
    pub fn rollouts(&self, before: Option<RolloutId>) -> impl Iterator<Item = &Arc<Rollout>> {
        self.rollouts.before(before)
    }

    /// Returns the rollout that is responsible for an attempt: the one that made the offer, or the latest that
    /// continues it.
    pub fn rollout_of(&self, attempt: &Attempt) -> Option<&Arc<Rollout>> {
        let offering_rollout = self.rollouts.get_own_or_teamless(&attempt.rollout?)?;
        if offering_rollout.state != RolloutState::Replaced {
            return Some(offering_rollout);
        }
        let latest = self
            .rollouts
            .get_own_or_teamless(&offering_rollout.continues)?
            .continued_by
            .and_then(|id| self.rollouts.get_own_or_teamless(&id));
        latest.filter(|latest| latest.has_made(attempt)).or(Some(offering_rollout))
    }

    /// Returns the open rollout of a group.
    pub fn open_rollout(&self, group: &str) -> Option<&Arc<Rollout>> {
        self.rollouts.get_own_or_teamless(self.derived.open_rollouts.get(group)?)
    }

    /// The open rollouts of all groups, sorted by name.
    pub fn open_rollouts(&self) -> impl Iterator<Item = &Arc<Rollout>> {
        (&self.derived.open_rollouts).into_iter().filter_map(|(_, id)| self.rollouts.get(id))
    }

    /// Starts to roll an active rollout back. Returns its group as it was before the revision settled, for the caller
    /// to store.
    pub(super) fn roll_back(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, reason: &str) -> Option<Group> {
        let mut group = self.groups.get(&rollout.group).map(|group| (**group).clone());
        let had_settled = rollout.settled_at.take().is_some();
        if had_settled && let Some(group) = &mut group {
            group.settled.clone_from(&rollout.from);
            group.previous.take_if(|previous| rollout.from.as_ref().is_some_and(|from| from.id == previous.id));
            group.admission = group.admission.max(rollout.admission);
        }
        self.set_rollout_state(cx, rollout, RolloutState::RollingBack, reason);
        group
    }

    /// Stores a rollout with a new state.
    pub(super) fn set_rollout_state(
        &mut self,
        cx: &mut Context<'_>,
        rollout: Rollout,
        state: RolloutState,
        reason: &str,
    ) {
        let reason = truncate_bytes(reason, DETAIL_BYTES_MAX).into();
        let pause_cause = if state == RolloutState::Paused { rollout.pause_cause } else { None };
        self.put_rollout(
            cx,
            Rollout {
                state,
                reason,
                pause_cause,
                changed_at: cx.wall_time,
                changed_at_fleet: cx.fleet_time,
                ..rollout
            },
        );
    }

    /// Stores a rollout as paused.
    pub(super) fn set_paused(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, cause: PauseCause, reason: &str) {
        rollout.pause_cause = Some(cause);
        self.set_rollout_state(cx, rollout, RolloutState::Paused, reason);
    }

    /// Stores a rollout under a new resource version. That invalidates the steps which were planned before, and makes
    /// every node check the desired configurations of its agents. A new state is announced.
    pub(super) fn put_rollout(&mut self, cx: &mut Context<'_>, rollout: Rollout) {
        cx.effect(Effect::RolloutChanged { rollout: rollout.id });
        cx.effect(Effect::GroupChanged { name: Arc::clone(&rollout.group) });
        self.announce_rollout(cx, &rollout);
        self.derived.index_rollout(&rollout);
        self.rollouts.put(cx, rollout.id, Rollout { resource_version: cx.index, ..rollout });
    }

    /// Removes rollouts at the end of their retention, and the oldest ended ones if there are too many.
    pub(super) fn drop_old_rollouts(&mut self, cx: &mut Context<'_>, started: usize) {
        for _ in 0..REMOVALS_MAX + started {
            let Some(oldest) =
                self.rollouts.values().find(|rollout| !rollout.is_open() && !self.keeps_teams_out(rollout)).cloned()
            else {
                return;
            };
            if oldest.changed_at_fleet + ROLLOUT_KEPT_MS > cx.fleet_time && self.rollouts.len() <= ROLLOUTS_MAX {
                return;
            }
            self.rollouts.remove(cx, &oldest.id);
            cx.effect(Effect::RolloutChanged { rollout: oldest.id });
        }
    }

    /// Pauses the running rollouts after a restore. Agents that run a configuration which the backup does not know keep
    /// it until a rollout reaches them.
    pub(super) fn hold_after_restore(&mut self, cx: &mut Context<'_>) {
        let running = self.open_rollouts().filter(|open| open.state == RolloutState::Running);
        for rollout in running.cloned().collect::<Vec<_>>() {
            let reason = "paused by a restore, because it is unknown how the rollout went on after the backup";
            self.set_paused(cx, Arc::unwrap_or_clone(rollout), PauseCause::Restore, reason);
        }
        for group in self.groups.values().cloned().collect::<Vec<_>>() {
            self.put_group_record(cx, Group { admission: Admission::Restored, ..Arc::unwrap_or_clone(group) });
        }
    }

    /// Appends an audit record for an event of a rollout; see [`Self::record_event`].
    fn record_rollout_event(
        &mut self,
        cx: &mut Context<'_>,
        action: AuditAction,
        rollout: &Rollout,
        details: impl IntoIterator<Item = (&'static str, Json)>,
    ) {
        let target = format!("{} to {}", describe_change(rollout), rollout.group);
        let revision =
            self.revision_of(&rollout.group, rollout.to.id).map(|revision| ("revision_name", Json::text(revision)));
        let id = ("rollout", Json::text(rollout.id));
        let after = Json::Object(details.into_iter().chain([id]).chain(revision).collect());
        let event = AuditedChange {
            team: rollout.to.team.clone(),
            subject: self.rollout_subject(rollout),
            ..AuditedChange::event(action, &target, after)
        };
        self.record_event(cx, ROLLOUT_ACTOR, event);
    }

    /// Returns the subject of an audit record about a rollout.
    pub(super) fn rollout_subject(&self, rollout: &Rollout) -> AuditSubject {
        AuditSubject { rollout: Some(rollout.id), ..self.revision_subject(&rollout.group, rollout.to.id) }
    }
}

impl super::Derived {
    pub(super) fn index_rollout(&mut self, rollout: &Rollout) {
        if rollout.is_open() {
            self.open_rollouts.insert_cow(Arc::clone(&rollout.group), rollout.id);
        } else if self.open_rollouts.get(&rollout.group) == Some(&rollout.id) {
            self.open_rollouts.remove_cow(&rollout.group);
        }
    }
}

/// Names the configuration of a rollout, with the first parts and secrets that the rollout changes.
fn describe_change(rollout: &Rollout) -> String {
    const NAMED_MAX: usize = 3;
    let Rollout { from, to, .. } = rollout;
    let parts = to.parts().iter().filter(|part| from.as_ref().is_none_or(|from| !from.parts().contains(part)));
    let parts = parts.take(NAMED_MAX).map(|part| format!("+{}@{}", part.configuration, part.version));
    let secrets: Vec<&str> = rollout.renewed_secrets().into_iter().take(NAMED_MAX).map(|name| &**name).collect();
    let secrets = (!secrets.is_empty()).then(|| format!(" with a new value of {}", secrets.join(", ")));
    [format!("{}@{}", to.configuration, to.version)].into_iter().chain(parts).chain(secrets).collect()
}
