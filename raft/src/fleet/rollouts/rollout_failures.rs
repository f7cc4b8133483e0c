//! Counts the agents on which a new configuration version fails. If there are too many, the version is quarantined,
//! which means that it is no longer offered.
//!
//! An agent counts as failed if it reports that the version failed, or stays unhealthy with it. If too many agents of
//! a group fail during the rollout, the log entry that exceeds the limit also quarantines the version, so that no
//! further agent is offered it.
//!
//! A version whose failures are being counted is called the candidate of its group.
//!
//! Once the version has settled (its rollout is complete), all agents may have it, and other causes of bad health
//! become more likely, such as rebooting hosts. The failure limit then depends on the size of the group. The fleet does
//! not store that size, so the background task `rollout` includes it in its proposal.

use std::sync::Arc;

use super::{CountedFailure, ROLLOUT_ACTOR};
use crate::fleet::Fleet;
use crate::fleet::audit::{AuditedChange, Json};
use crate::fleet::context::Context;
use crate::fleet::limits::{AUDIT_ROWS, DETAIL_BYTES_MAX, FAILURES_MAX, FORGET_MAX, QUARANTINED_MAX};
use crate::ids::{ConfigHash, InstanceUid};
use crate::outcome::Rejection;
use crate::records::{
    AgentRecord, Assignment, ConfigStatus, Gate, GateAction, Group, Quarantined, Rollout, RolloutRecord, RolloutState,
};

/// The number of rows that one failure may change: the group, its [`Rollout`], the [`RolloutRecord`], and the audit
/// record of a quarantine.
const ROWS_PER_FAILURE: usize = 3 + AUDIT_ROWS;

/// A failure reported by an agent.
pub(in crate::fleet) struct ReportedFailure {
    hash: ConfigHash,
    text: Arc<str>,
    /// Whether this is the agent's first failure with this version.
    is_first: bool,
}

impl Fleet {
    /// Counts a reported failure.
    ///
    /// If the entry has reached its row limit, the failure is not counted. The rollout then waits for this agent
    /// instead of advancing.
    pub(in crate::fleet) fn record_failure(
        &mut self,
        cx: &mut Context<'_>,
        uid: InstanceUid,
        failure: &ReportedFailure,
    ) {
        self.record_failure_during_rollback(cx, uid, failure);
        let hash = failure.hash;
        if !self.is_candidate(hash) {
            return;
        }
        let agent = self.agents.get(&uid);
        let Some(group) = agent.and_then(|agent| self.desired(agent).group) else {
            return;
        };
        let rules = self.rollout_rules();
        let mut rollout = self.rollout_of(&group.name);
        let Some(candidate) = rollout.candidate.as_mut().filter(|candidate| candidate.hash == hash) else {
            return;
        };
        let is_too_late =
            candidate.settled_at.is_some_and(|settled_at| cx.fleet_time > settled_at + rules.confirm_timeout_ms);
        if is_too_late || !self.should_count_failure(&group, candidate, uid) || cx.rows_left() < ROWS_PER_FAILURE {
            return;
        }
        candidate.failed.push(uid);
        self.add_failure(cx, &group.name, &failure.to_counted(uid));
        if candidate.settled_at.is_none()
            && let Some(gate) = self.exceeded_gate(&group, candidate, 0)
        {
            self.stop_at_gate(cx, &group, &mut rollout, gate, &failure.text);
        }
        self.put_rollout(cx, rollout);
    }

    /// Adds a failure to a rollout that is already rolling back. Such failures come from offers that were in flight
    /// when the rollout was stopped.
    fn record_failure_during_rollback(&mut self, cx: &mut Context<'_>, uid: InstanceUid, failure: &ReportedFailure) {
        if !failure.is_first || self.open_rollouts().next().is_none() || cx.rows_left() < ROWS_PER_FAILURE {
            return;
        }
        let group = self.agents.get(&uid).and_then(|agent| self.group_of(agent));
        let open = group.and_then(|group| self.open_rollout(&group.name));
        if let Some(open) = open.filter(|open| open.state == RolloutState::RollingBack).cloned() {
            self.add_failure(cx, &open.group, &failure.to_counted(uid));
        }
    }

    /// Stops counting the failure of an agent that now runs the version and is healthy.
    ///
    /// This happens, for example, if a collector starts only after its supervisor has timed out. The rollout record
    /// keeps the error message.
    pub(in crate::fleet) fn withdraw_failure(&mut self, cx: &mut Context<'_>, uid: InstanceUid, hash: ConfigHash) {
        if cx.rows_left() < ROWS_PER_FAILURE {
            return;
        }
        let Some(group) = self.agents.get(&uid).and_then(|agent| self.desired(agent).group) else {
            return;
        };
        let Some(mut record) = self.open_rollout(&group.name).map(|open| (**open).clone()) else {
            return;
        };
        // Each withdrawal wakes all nodes, so withdrawals stop after `FAILURES_MAX` reported failures. Otherwise, an
        // agent that keeps failing and recovering could wake them forever.
        let reported_failures: u64 = record.failures.iter().map(|failure| u64::from(failure.agents)).sum();
        if record.to.hash != hash || reported_failures > FAILURES_MAX as u64 {
            return;
        }
        let mut rollout = self.rollout_of(&group.name);
        match &mut rollout.candidate {
            Some(candidate) if candidate.hash == hash && candidate.failed.contains(&uid) => {
                candidate.failed.retain(|failed| *failed != uid);
            }
            Some(_) | None => return,
        }
        self.put_rollout(cx, rollout);
        record.uncount(uid);
        self.put_rollout_record(cx, record);
    }

    /// Counts agents that stay unhealthy as failed. The failure limit depends on `members`, the number of connected
    /// agents in the group.
    pub(in crate::fleet) fn count_unhealthy_agents(
        &mut self,
        cx: &mut Context<'_>,
        group: &Group,
        mut rollout: Rollout,
        unhealthy: &[InstanceUid],
        members: u32,
    ) -> Result<(), Rejection> {
        if unhealthy.len() > FORGET_MAX {
            return Err(Rejection::TooLarge("agents".into()));
        }
        let Some(candidate) = rollout.candidate.as_mut() else {
            return Err(Rejection::StaleRollout(Arc::clone(&rollout.group)));
        };
        let mut newly_failed = Vec::new();
        for uid in unhealthy {
            if self.should_count_failure(group, candidate, *uid) {
                candidate.failed.push(*uid);
                newly_failed.push(*uid);
            }
        }
        let hash = candidate.hash;
        let last_failed = candidate.failed.last().copied();
        for uid in newly_failed {
            let text = &self.error_text(Some(uid), hash);
            let counted = CountedFailure { hash, agent: uid, text, is_unhealthy: true };
            self.add_failure(cx, &group.name, &counted);
        }
        if let Some(gate) = self.exceeded_gate(group, candidate, members) {
            let text = self.error_text(last_failed, hash);
            self.stop_at_gate(cx, group, &mut rollout, gate, &text);
        }
        self.put_rollout(cx, rollout);
        Ok(())
    }

    /// Stops a running rollout although it has not exceeded any of its failure limits (gates). If no agent has failed,
    /// changes nothing and returns `None`.
    pub(in crate::fleet) fn fail_rollout(
        &mut self,
        cx: &mut Context<'_>,
        group: &Group,
        mut rollout: Rollout,
    ) -> Option<()> {
        let candidate = rollout.candidate.as_ref()?;
        let open = self.open_rollout(&group.name).filter(|open| open.state == RolloutState::Running)?;
        let gate = open.prevailing_gate();
        let text = self.error_text(Some(*candidate.failed.last()?), candidate.hash);
        self.stop_at_gate(cx, group, &mut rollout, gate, &text);
        self.put_rollout(cx, rollout);
        Some(())
    }

    /// Pauses the rollout or quarantines its version, depending on the rollout's plan. `text` is the most recent error
    /// message.
    fn stop_at_gate(&mut self, cx: &mut Context<'_>, group: &Group, rollout: &mut Rollout, gate: Gate, text: &str) {
        let Some(candidate) = &rollout.candidate else {
            return;
        };
        let open = self.open_rollout_to(&group.name, candidate.hash);
        let record = open.map(|open| RolloutRecord { gate: Some(gate), ..(**open).clone() });
        let (failures, text) = if gate == Gate::Disconnected {
            let stages = record.iter().flat_map(|record| &record.stages);
            let counts = stages.map(|stage| stage.counted.disconnected);
            (counts.fold(0, u32::saturating_add), "the agent disconnected and did not return")
        } else {
            (u32::try_from(candidate.failed.len()).unwrap_or(u32::MAX), text)
        };
        let reason = failure_reason(failures, text);
        if let Some(record) = record {
            if record.staged_plan().is_some_and(|plan| plan.on_gate == GateAction::Pause) {
                self.set_rollout_state(cx, &record, RolloutState::Paused, &reason);
                self.record_rollout_event(cx, "rollout.gate_paused", &record, ("reason", Json::from(&reason)));
                return;
            }
            self.put_rollout_record(cx, record);
        }
        self.quarantine(cx, group, rollout, failures, reason);
    }

    /// Returns the most specific error message that a failed agent has reported.
    fn error_text(&self, uid: Option<InstanceUid>, hash: ConfigHash) -> Arc<str> {
        let agent = uid.and_then(|uid| self.agents.get(&uid));
        let health = agent.and_then(|agent| agent.health.as_ref());
        let failed = agent.filter(|agent| agent.config.failed_hash == Some(hash));
        let texts = [
            failed.map(|agent| &agent.config.error),
            health.map(|health| &health.last_error),
            health.map(|health| &health.status),
        ];
        let mut texts = texts.into_iter().flatten();
        let text = texts.find(|text| !text.is_empty()).cloned();
        text.unwrap_or_else(|| "unhealthy".into())
    }

    /// Returns `true` if the version with this hash is the candidate of any group.
    fn is_candidate(&self, hash: ConfigHash) -> bool {
        let from = (hash, Arc::<str>::from(""));
        let mut found = self.derived.candidates.range::<(ConfigHash, Arc<str>), _>(from..);
        found.next().is_some_and(|(found, _)| *found == hash)
    }

    /// Quarantines the candidate version. The group returns to its settled version, or to its previous version if the
    /// candidate itself had already settled.
    fn quarantine(
        &mut self,
        cx: &mut Context<'_>,
        group: &Group,
        rollout: &mut Rollout,
        failures: u32,
        reason: Arc<str>,
    ) {
        let Some(candidate) = rollout.candidate.take() else {
            return;
        };
        let Some(assignment) = group.assignment.clone() else {
            return;
        };
        let is_candidate = |version: &crate::records::VersionRef| version.hash == candidate.hash;
        let (settled, failed_version) = if assignment.next.as_ref().is_some_and(is_candidate) {
            (assignment.settled, assignment.next)
        } else if assignment.settled.as_ref().is_some_and(is_candidate) {
            // `previous` can be the candidate itself, if that version was quarantined and then assigned again.
            let previous = rollout
                .previous
                .take()
                .filter(|previous| previous.hash != candidate.hash && self.can_offer(&group.name, previous));
            (previous, assignment.settled)
        } else {
            return;
        };
        let Some(version) = failed_version else {
            return;
        };
        rollout.quarantined.retain(|quarantine| quarantine.version.hash != candidate.hash);
        if rollout.quarantined.len() >= QUARANTINED_MAX {
            rollout.quarantined.remove(0);
        }
        let new_group = Group {
            assignment: Some(Assignment { settled, next: Some(version.clone()), threshold: 0 }),
            ..group.clone()
        };
        let change = AuditedChange {
            action: "group.quarantine",
            target: Arc::clone(&group.name),
            before: Json::from(group),
            after: Json::object([("group", Json::from(&new_group)), ("reason", Json::from(&reason))]),
        };
        self.append_to_audit_chain(cx, ROLLOUT_ACTOR.into(), "".into(), change);
        rollout.quarantined.push(Quarantined { version, reason: Arc::clone(&reason), failures, since: cx.wall_time });
        let new_group = Arc::new(new_group);
        self.put_group_record(cx, Arc::clone(&new_group));
        self.start_rollback(cx, &new_group, candidate.hash, &reason);
    }
}

impl ReportedFailure {
    /// Returns the new failure, if any, that a report added to the agent's record.
    ///
    /// A version has failed if the agent reported FAILED for it, or went back to another version instead of applying
    /// it. A repeated report is not a new failure.
    pub(in crate::fleet) fn of(before: &AgentRecord, after: &AgentRecord) -> Option<Self> {
        let (old, new) = (&before.config, &after.config);
        let hash = new.failed_hash?;
        let is_new_report = new.status == ConfigStatus::Failed
            && (old.status != ConfigStatus::Failed || old.reported_hash != new.reported_hash);
        (is_new_report || old.failed_hash != Some(hash)).then(|| Self {
            hash,
            text: Arc::clone(&new.error),
            is_first: old.failed_hash != Some(hash),
        })
    }

    fn to_counted(&self, agent: InstanceUid) -> CountedFailure<'_> {
        CountedFailure { hash: self.hash, agent, text: &self.text, is_unhealthy: false }
    }
}

/// Converts a reported hash, if it has the length of this server's hashes.
pub(in crate::fleet) fn to_config_hash(hash: Option<&[u8]>) -> Option<ConfigHash> {
    <[u8; 32]>::try_from(hash?).ok().map(ConfigHash)
}

fn failure_reason(failures: u32, text: &str) -> Arc<str> {
    let agents = if failures == 1 { "agent" } else { "agents" };
    let prefix = Quarantined::LAST_ERROR_PREFIX;
    let reason = format!("{failures} {agents} failed, {prefix}{text}");
    let end = reason.floor_char_boundary(DETAIL_BYTES_MAX.min(reason.len()));
    reason[..end].into()
}
