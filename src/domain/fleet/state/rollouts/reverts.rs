//! Reverts single agents that lose data, and offers them the revision again.
//!
//! A revert is a failure of the agent's attempt, so `desired` returns the agent to its rollback target. The planner
//! decides when that happens. This module decides where an agent may return.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_flow::MeasuredLoss;
use ampora_ids::{InstanceUid, RevisionSpecId};
use ampora_text::{counted, truncate_bytes};
use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

use super::move_rollouts::Step;
use crate::effect::Effect;
use crate::records::{
    AgentRecord, Attempt, AuditAction, ErrorClass, Failure, Gate, GateAction, RefusedTarget, Revert, RevertOutcome,
    RevisionSpecRef, Rollout, RolloutState, StoppedTeam,
};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::{DETAIL_BYTES_MAX, STOPPED_TEAMS_MAX};

/// An agent that loses data on the revision of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LosingAgent {
    pub uid: InstanceUid,
    /// Fleet time of the offer under which it loses data. The agent is not reverted if it has had another since.
    pub offered_at: FleetTime,
    pub loss: MeasuredLoss,
    /// Whether the agent only claims the labels that put it into the group. Its revert then keeps the revision from no
    /// other agent.
    pub is_guest: bool,
}

impl Rollout {
    /// Returns the latest revert of an agent, if this rollout made it.
    pub fn revert_of<'a>(&self, agent: &'a AgentRecord) -> Option<&'a Arc<Revert>> {
        agent.rollout_history.revert.as_ref().filter(|revert| revert.rollout == self.id)
    }

    /// Returns `true` if the agent must wait for the revision until the reverts of its team are decided. The reverted agents
    /// do not wait, because their second try decides.
    pub(in crate::state) fn is_withheld_from(&self, agent: &AgentRecord) -> bool {
        self.withheld_from.iter().any(|team| team.as_ref() == agent.team())
            && self.revert_of(agent).is_none()
            && !self.is_one_way()
    }

    /// Returns `true` if this rollout made an attempt, and the agent has gone back although it had applied the revision:
    /// it has lost data, or its collector has kept exiting after the success.
    pub fn has_sent_back(&self, attempt: &Attempt) -> bool {
        let Some(failure) = &attempt.failure else { return false };
        let has_failed_in_watch = self.state == RolloutState::Succeeded
            && failure.at > self.changed_at_fleet
            && attempt.confirmed_at.is_some()
            && attempt.rollback_target.is_some();
        self.has_made(attempt) && (failure.gate == Gate::Data || has_failed_in_watch)
    }

    /// Returns `true` if the agent is asked to export its own metrics more often than once a minute.
    pub fn asks_for_frequent_metrics(&self, agent: &AgentRecord) -> bool {
        self.frequent_reporters.binary_search(&agent.uid).is_ok()
            || self.stages.first().is_some_and(|first| first.named.binary_search(&agent.uid).is_ok())
            || self.revert_of(agent).is_some()
    }
}

impl Fleet {
    /// Returns the revision to which an agent returns if it loses data on the revision of a rollout. Returns `None` if
    /// going back without an operator could be the greater harm.
    pub fn revert_target<'a>(&'a self, rollout: &Rollout, agent: &AgentRecord) -> Option<&'a RevisionSpecRef> {
        let attempt = agent.attempt().filter(|attempt| rollout.has_made(attempt) && attempt.failure.is_none())?;
        // After the success, the old value of a secret may no longer work, and a collector may have migrated its state.
        let is_final = rollout.state == RolloutState::Succeeded
            && (rollout.changes_collector() || !rollout.renewed_secrets().is_empty());
        if is_final || rollout.on_gate() == GateAction::Pause || rollout.is_group_rollback {
            return None;
        }
        // A new agent has run nothing else, so it gets what the group had before.
        let id = attempt.rollback_target.or(rollout.from.as_ref().map(|from| from.id))?;
        let target = &self.revision_spec(id)?.reference;
        let is_blocked = self.blocked_revisions(&rollout.group).iter().any(|blocked| blocked.spec.id == id)
            || rollout.stop_of(agent.team(), id).is_some()
            || rollout.refuses(id);
        let has_other_files = agent.hash_of(target) != agent.hash_of(&rollout.to);
        (has_other_files && !is_blocked && self.may_return_to(agent, target)).then_some(target)
    }

    /// Returns the revisions to which a step would return agents because of lost data. Policies must allow them.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other step returns agents for lost data")]
    pub fn targets_for_lost_data(&self, rollout: &Rollout, step: &Step) -> BTreeSet<RevisionSpecId> {
        match step {
            Step::Revert(losing) => {
                let agents = losing.iter().filter_map(|losing| self.agents.get(&losing.uid));
                agents.filter_map(|agent| self.revert_target(rollout, agent)).map(|target| target.id).collect()
            }
            Step::Halt { gate: Gate::Data, may_roll_back: true, .. }
            | Step::StopTeam(StoppedTeam { gate: Some(Gate::Data), is_returned: true, .. }) => {
                rollout.from.iter().map(|from| from.id).chain(rollout.rollback_targets.iter().copied()).collect()
            }
            _ => BTreeSet::new(),
        }
    }

    /// Records that the gates must not return agents to a revision. Those that have already returned to it keep it.
    pub(super) fn refuse_target(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, refused: &RefusedTarget) {
        if rollout.is_one_way() || rollout.refuses(refused.spec) {
            return;
        }
        let detail = ("reason", Json::Text(refused.cause.to_string()));
        self.record_rollout_event(cx, AuditAction::RolloutTargetRefused, &rollout, [detail]);
        rollout.refused_targets.push(refused.clone());
        self.put_rollout(cx, rollout);
    }

    /// Reverts the agents that still have the offer under which they lost data.
    pub(super) fn revert_agents(&mut self, cx: &mut Context<'_>, rollout: &Rollout, agents: &[LosingAgent]) {
        let mut reverted = Vec::new();
        for losing in agents {
            if self.revert_agent(cx, rollout, losing).is_some() {
                reverted.push(losing);
            }
        }
        if let Some(first) = reverted.first() {
            let reason = format!("{} lost data: {}", counted(reverted.len(), "agent", "agents"), first.loss.loss);
            let uids = reverted.iter().map(|losing| Json::text(losing.uid)).collect();
            let details = [("reason", Json::Text(reason)), ("agents", Json::List(uids))];
            self.record_rollout_event(cx, AuditAction::RolloutAgentsReverted, rollout, details);
        }
    }

    fn revert_agent(&mut self, cx: &mut Context<'_>, rollout: &Rollout, losing: &LosingAgent) -> Option<()> {
        let before = Arc::clone(self.agents.get(&losing.uid)?);
        let target = self.revert_target(rollout, &before)?.id;
        let first_outcome = rollout.revert_of(&before).map(|first| first.outcome.unwrap_or(RevertOutcome::Unknown));
        let mut agent = AgentRecord::clone(&before);
        let history = Arc::make_mut(&mut agent.rollout_history);
        let attempt = history.attempt.as_mut().filter(|attempt| attempt.offered_at == losing.offered_at)?;
        attempt.rollback_target = Some(target);
        attempt.rollout = Some(rollout.id);
        attempt.failure = Some(Box::new(Failure {
            gate: Gate::Data,
            hash: before.hash_of(&rollout.to),
            at: cx.fleet_time,
            message: truncate_bytes(&format!("reverted because it lost data: {}", losing.loss.loss), DETAIL_BYTES_MAX)
                .into(),
            error_class: ErrorClass::default(),
        }));
        history.revert = Some(Arc::new(Revert {
            rollout: rollout.id,
            offered_at: losing.offered_at,
            at: cx.fleet_time,
            loss: losing.loss.clone(),
            outcome: None,
            offered_again_at: None,
            first_outcome,
        }));
        self.put_agent_and_update_rollout(cx, &before, agent);
        let withheld_from = &mut self.rollouts.get_mut(cx, &rollout.id)?.withheld_from;
        let team = before.team().cloned();
        if !losing.is_guest && !withheld_from.contains(&team) && withheld_from.len() < STOPPED_TEAMS_MAX {
            withheld_from.push(team);
            cx.effect(Effect::RolloutChanged { rollout: rollout.id });
        }
        Some(())
    }

    /// Records the outcome of an agent's revert, unless it has one.
    pub(super) fn note_revert_outcome(
        &mut self,
        cx: &mut Context<'_>,
        rollout: &Rollout,
        uid: InstanceUid,
        outcome: RevertOutcome,
    ) {
        let Some(before) = self.agents.get(&uid).cloned() else { return };
        let Some(revert) = rollout.revert_of(&before).filter(|revert| revert.outcome.is_none()) else { return };
        let mut agent = AgentRecord::clone(&before);
        let revert = Revert { outcome: Some(outcome), ..Revert::clone(revert) };
        Arc::make_mut(&mut agent.rollout_history).revert = Some(Arc::new(revert));
        self.put_agent_and_update_rollout(cx, &before, agent);
    }

    /// Ends the first revert of an agent. It then gets the revision like a member that has never had it, so a pause, the
    /// change window and a stuck queue delay the offer.
    pub(super) fn offer_again(&mut self, cx: &mut Context<'_>, rollout: &Rollout, uid: InstanceUid) {
        let Some(before) = self.agents.get(&uid).cloned() else { return };
        let Some(revert) = rollout.revert_of(&before).filter(|revert| revert.allows_second_try()) else { return };
        if before.rollout_history.spec == Some(rollout.to.id) {
            return;
        }
        let mut agent = AgentRecord::clone(&before);
        let history = Arc::make_mut(&mut agent.rollout_history);
        history.attempt = None;
        history.revert = Some(Arc::new(Revert { offered_again_at: Some(cx.fleet_time), ..Revert::clone(revert) }));
        self.put_agent_and_update_rollout(cx, &before, agent);
    }
}
