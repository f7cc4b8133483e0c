//! `MoveOverlays`: ends the temporary parts of groups, and updates the *overlays* of agents to match their groups. An
//! overlay is the temporary parts, the tap and the renewed secrets that one agent has on top of its revision.
//!
//! The planner in the crate `rollouts` chooses the agents and the time. See `docs/adr/2026-12-27-temporary-parts.md`.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AgentRecord, AuditAction, AuditSubject, Group, Overlay, TemporaryPart};
use crate::state::Fleet;
use crate::state::audit::{AuditedChange, Json};
use crate::state::context::Context;
use crate::state::limits::{AGENTS_STEP, AUDIT_ROWS, DETAIL_BYTES_MAX, OVERLAY_PARTS_MAX, PARTS_MAX};
use crate::state::rollouts::ROLLOUT_ACTOR;

/// Ends temporary parts and updates overlays. An item that is outdated or does not fit into the entry is ignored; the
/// planner repeats it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveOverlays {
    /// The parts to remove from their groups, at most [`PARTS_MAX`].
    pub ended: Vec<EndedPart>,
    /// The agents that then get [the parts that are due](Fleet::due_parts), at most [`AGENTS_STEP`].
    pub agents: Vec<InstanceUid>,
}

/// The end of a temporary part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedPart {
    pub group: Arc<str>,
    /// The part as the planner saw it. It stays if an operator has extended it since.
    pub part: Arc<TemporaryPart>,
    /// The error of the agent on which it has failed; `None` if its time is over.
    pub failure: Option<Arc<str>>,
}

impl Command for MoveOverlays {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let is_too_long = |ended: &EndedPart| ended.failure.as_ref().is_some_and(|text| text.len() > DETAIL_BYTES_MAX);
        if self.ended.len() > PARTS_MAX || self.agents.len() > AGENTS_STEP || self.ended.iter().any(is_too_long) {
            return Err(Rejection::TooLarge("moves of overlays".into()));
        }
        for ended in &self.ended {
            if cx.rows_left() > AUDIT_ROWS {
                fleet.end_part(cx, ended);
            }
        }
        for uid in &self.agents {
            if cx.rows_left() > 1 {
                fleet.update_overlay(cx, *uid);
            }
        }
        Ok(())
    }
}

impl Fleet {
    /// Returns the temporary parts that an agent should have: those of its group that apply to it, each once.
    pub fn due_parts<'a>(&'a self, agent: &AgentRecord) -> Vec<&'a Arc<TemporaryPart>> {
        if !agent.accepts_config() {
            return Vec::new();
        }
        let mut due: Vec<&Arc<TemporaryPart>> = Vec::new();
        let group = self
            .group_of(agent)
            .filter(|group| group.assigned.as_ref().is_some_and(|assigned| agent.has_kind_for(assigned)));
        for temporary in group.into_iter().flat_map(|group| &group.temporary) {
            let is_new =
                due.len() < OVERLAY_PARTS_MAX && due.iter().all(|other| !other.part.adds_same_as(&temporary.part));
            if is_new && temporary.part.applies_to(agent) && agent.missing_label_for(&temporary.part.source).is_none() {
                due.push(temporary);
            }
        }
        due
    }

    /// Returns `true` if the overlay of an agent has just the [parts](Self::due_parts), the tap and the renewal that are due.
    pub fn has_due_parts(&self, agent: &AgentRecord) -> bool {
        let present = agent.rollout_history.overlay.as_ref().map_or(&[][..], |overlay| &overlay.parts);
        let due = self.due_parts(agent);
        let tap = agent.rollout_history.overlay.as_ref().and_then(|overlay| overlay.tap);
        let renewal = agent.rollout_history.overlay.as_ref().and_then(|overlay| overlay.renewal.as_ref());
        tap == self.due_tap(agent)
            && renewal == self.due_renewal(agent).as_ref()
            && present.len() == due.len()
            && present.iter().zip(due).all(|(present, due)| present.part.adds_same_as(&due.part))
    }

    /// Returns `true` if an agent has refused the files that it should run, and its temporary parts are not the cause.
    pub fn is_failing(&self, agent: &AgentRecord) -> bool {
        agent.rollout_history.overlay.as_ref().is_some_and(|overlay| overlay.was_failing)
            || self.desired(agent).version.is_some_and(|spec| agent.has_failed_to_apply(&spec) && !agent.runs(&spec))
    }

    /// Iterates over the agents whose overlay is not empty, in the order of their UIDs.
    pub fn agents_with_overlay(&self) -> impl Iterator<Item = &Arc<AgentRecord>> {
        (&self.derived.with_overlay).into_iter().filter_map(|uid| self.agents.get(uid))
    }

    fn end_part(&mut self, cx: &mut Context<'_>, EndedPart { group, part, failure }: &EndedPart) {
        let Some(stored) = self.groups.get(group).filter(|stored| stored.temporary.contains(part)) else {
            return;
        };
        // The resource version changes, so that a request which was based on the old list does not bring the part back.
        let mut remaining = Group { resource_version: cx.index, ..Group::clone(stored) };
        remaining.temporary.retain(|temporary| temporary != part);
        let team = remaining.team.clone();
        self.put_group_record(cx, remaining);
        let action = if failure.is_some() { AuditAction::PartFailed } else { AuditAction::PartExpired };
        let target = format!("{}@{} in {group}", part.part.configuration, part.part.version);
        let after = Json::object([("reason", Json::or_null(failure.as_ref()))]);
        let subject = AuditSubject::group(group);
        self.record_event(
            cx,
            ROLLOUT_ACTOR,
            AuditedChange { team, subject, ..AuditedChange::event(action, &target, after) },
        );
    }

    fn update_overlay(&mut self, cx: &mut Context<'_>, uid: InstanceUid) {
        let Some(before) = self.agents.get(&uid).filter(|agent| !self.has_due_parts(agent)).cloned() else {
            return;
        };
        let parts = self.due_parts(&before).into_iter().cloned().collect();
        let mut agent = (*before).clone();
        let rollout_history = Arc::make_mut(&mut agent.rollout_history);
        let key = self.meta.hash_key.for_offers();
        let was_failing = self.is_failing(&before);
        let sent = before.rollout_history.overlay.as_ref().map(|old| old.sent.clone()).unwrap_or_default();
        let tap = self.due_tap(&before);
        let renewal = self.due_renewal(&before);
        rollout_history.overlay =
            Some(Arc::new(Overlay { key, parts, failure: None, was_failing, sent, tap, renewal }));
        if let Some(attempt) = &mut rollout_history.attempt {
            attempt.bad_health.expects_restart = true;
        }
        // An earlier failure with the same parts must not count against this attempt.
        if agent.has_active_overlay()
            && self.desired(&agent).version.is_some_and(|spec| agent.has_failed_to_apply(&spec))
        {
            Arc::make_mut(&mut agent.config).clear_failure();
        }
        self.follow_overlay(&mut agent);
        self.put_agent_and_update_rollout(cx, &before, agent);
    }

    /// Withdraws the temporary parts from an agent that has failed with `error`. The parts are suspected first: if the
    /// revision is at fault, it fails again without them. Returns `false` if the agent has no such parts.
    pub(in crate::state) fn fail_overlay(agent: &mut AgentRecord, error: Arc<str>) -> bool {
        let has_parts = agent.has_active_overlay();
        if has_parts && let Some(overlay) = &mut Arc::make_mut(&mut agent.rollout_history).overlay {
            Arc::make_mut(overlay).failure = Some(error);
        }
        has_parts
    }

    /// Notes which parts an agent was sent. Removes an empty overlay once the agent has confirmed its files, and
    /// withdraws the parts if it has refused them.
    pub(in crate::state) fn follow_overlay(&self, agent: &mut AgentRecord) {
        let Some(overlay) = agent.rollout_history.overlay.clone() else {
            return;
        };
        let Some(spec) = self.offered_spec(agent) else {
            return;
        };
        let is_confirmed = agent.stays_on(&spec);
        if is_confirmed || agent.config.sent_hash == Some(agent.hash_of(&spec)) {
            let sent = overlay.active().iter().map(|temporary| temporary.part.source.hash).collect();
            let followed = Overlay { was_failing: overlay.was_failing && !is_confirmed, sent, ..(*overlay).clone() };
            Arc::make_mut(&mut agent.rollout_history).overlay = Some(Arc::new(followed));
        }
        if overlay.is_empty() && is_confirmed {
            Arc::make_mut(&mut agent.rollout_history).overlay = None;
        } else if agent.has_failed_to_apply(&spec) && (!overlay.parts.is_empty() || agent.tap_in(&spec).is_some()) {
            let error = Arc::clone(&agent.config.error);
            Self::fail_overlay(agent, error);
        } else if agent.has_failed_to_apply(&spec) && agent.renewal_in(&spec).is_some() {
            let refused = Overlay { failure: Some(Arc::clone(&agent.config.error)), ..(*overlay).clone() };
            Arc::make_mut(&mut agent.rollout_history).overlay = Some(Arc::new(refused));
        }
    }
}
