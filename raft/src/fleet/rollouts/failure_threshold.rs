//! Determines whether enough agents have failed to stop a rollout.
//!
//! Most groups select agents by labels that the agents report themselves. An enrollment token is *dedicated* to a group
//! if it gives its agents labels that put them into that group. If a group has such a token, members that merely report
//! those labels are *guests* of the group.
//!
//! Each failed agent is one *vote* for stopping the rollout, but all guests with the same token share one vote.
//! Otherwise three fake agents could take a working version away from the whole group.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::fleet::Fleet;
use crate::fleet::limits::{FAILURES_MAX, SETTLED_FAILURES_DIVISOR};
use crate::ids::InstanceUid;
use crate::records::{Candidate, Gate, GateAction, Gates, Group, OpenedStage, RolloutRecord, RolloutRules};

/// The count and the limit of a gate. A gate counts failed, unhealthy or disconnected agents, and stops the rollout
/// when the count reaches the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GateReading {
    /// The agents that count toward the gate.
    pub count: u32,
    /// The limit, at least 1.
    pub limit: u32,
}

impl GateReading {
    /// Computes the count and limit of a gate over the opened `stages`. The last stage is the current one.
    pub fn of(gate: Gate, gates: Gates, stages: &[OpenedStage], rules: RolloutRules) -> Self {
        let covered: u64 = stages.iter().map(|stage| u64::from(stage.counts.agents)).sum();
        let counts = stages.iter().map(|stage| stage.counted.get(gate));
        let count = counts.fold(0, u32::saturating_add);
        let share = covered.saturating_mul(gates.percent.get(gate).into()).div_ceil(100);
        let limit = share.max(rules.quarantine_failures.into()).clamp(1, FAILURES_MAX as u64);
        let mut limit = u32::try_from(limit).unwrap_or(u32::MAX);
        // In a stage with few agents, the first agent that counts toward the gate reaches the limit.
        if let Some(small_stage) = stages.last().filter(|stage| stage.counts.agents < gates.min_agents) {
            let earlier_count = count.saturating_sub(small_stage.counted.get(gate));
            limit = limit.min(earlier_count.saturating_add(1));
        }
        Self { count, limit }
    }

    /// Returns `true` if the count has reached the limit.
    pub fn is_exceeded(self) -> bool {
        self.count >= self.limit
    }
}

impl RolloutRecord {
    /// The gate that most of the failed agents count toward.
    pub(in crate::fleet) fn prevailing_gate(&self) -> Gate {
        if self.counts.unhealthy > self.counts.failed { Gate::Unhealthy } else { Gate::Failed }
    }
}

impl Fleet {
    /// Returns the exceeded gate, if any, that stops the rollout of `candidate`.
    ///
    /// `members` is the number of connected agents in the group.
    ///
    /// A rollout without stages has one limit for failed and unhealthy agents together.
    pub fn exceeded_gate(&self, group: &Group, candidate: &Candidate, members: u32) -> Option<Gate> {
        let rules = self.rollout_rules();
        let Some(open) = self.staged_rollout(&group.name, candidate.hash) else {
            let gate = self.open_rollout(&group.name).map_or(Gate::Failed, |open| open.prevailing_gate());
            return self.has_enough_votes(group, candidate, votes_needed(rules, candidate, members)).then_some(gate);
        };
        let plan = open.staged_plan()?;
        // A rollout cannot be paused if a gate has already stopped it, or if its version has settled.
        let cannot_pause = open.gate.is_some() || candidate.settled_at.is_some();
        if plan.on_gate == GateAction::Pause && cannot_pause {
            return None;
        }
        let exceeded = Gate::ALL.into_iter().find(|gate| {
            let reading = GateReading::of(*gate, plan.gates, &open.stages, rules);
            let has_enough_votes = || {
                self.has_enough_votes(group, candidate, reading.limit as usize)
                    && (reading.limit >= rules.quarantine_failures || self.has_non_guest_failure(group, candidate))
            };
            reading.is_exceeded() && (*gate == Gate::Disconnected || has_enough_votes())
        });
        // A full list of failures stops the rollout too, because further failures could not be counted.
        exceeded.or_else(|| (candidate.failed.len() >= FAILURES_MAX).then(|| open.prevailing_gate()))
    }

    /// Returns `true` if at least one failed agent is not a guest.
    pub fn has_non_guest_failure(&self, group: &Group, candidate: &Candidate) -> bool {
        let mut failed = candidate.failed.iter();
        failed.any(|uid| self.token_of_guest(group, *uid).is_none())
            || !candidate.failed.is_empty() && !self.has_dedicated_token(group)
    }

    /// Returns `true` if the agent is a guest of a group that has a dedicated enrollment token.
    pub fn is_guest(&self, group: &Group, uid: InstanceUid) -> bool {
        self.token_of_guest(group, uid).is_some() && self.has_dedicated_token(group)
    }

    /// Returns `true` if the failed agents have at least `needed` votes.
    fn has_enough_votes(&self, group: &Group, candidate: &Candidate, needed: usize) -> bool {
        if candidate.failed.len() < needed {
            return false;
        }
        let mut guest_tokens = BTreeSet::new();
        let mut votes = 0;
        for uid in &candidate.failed {
            match self.token_of_guest(group, *uid) {
                Some(token) if !guest_tokens.insert(token) => {}
                Some(_) | None => votes += 1,
            }
        }
        votes >= needed || !self.has_dedicated_token(group)
    }

    /// Returns `true` if an agent's failure should be added to the candidate's list of failures. Each agent counts
    /// once, and guests can only fill half of the list.
    pub fn should_count_failure(&self, group: &Group, candidate: &Candidate, uid: InstanceUid) -> bool {
        let failures = candidate.failed.len();
        let guest_limit = FAILURES_MAX / 2;
        let guest_limit = guest_limit.max(self.rollout_rules().quarantine_failures as usize);
        failures < FAILURES_MAX
            && !candidate.failed.contains(&uid)
            && (failures < guest_limit || !self.is_guest(group, uid))
    }

    /// Returns the enrollment token of an agent that is in the group only because of what it reports.
    fn token_of_guest(&self, group: &Group, uid: InstanceUid) -> Option<&Arc<str>> {
        let binding = self.enrollments.get(&uid)?;
        let agent = self.agents.get(&uid)?;
        let is_guest = group.selector.depends_on_reports(&agent.server_labels);
        is_guest.then_some(&binding.token)
    }

    /// Returns `true` if an enrollment token has labels that put its agents into the group, whatever they report. If
    /// there is no such token, the failures of all agents count.
    fn has_dedicated_token(&self, group: &Group) -> bool {
        let mut tokens = self.enrollment_tokens(None);
        tokens.any(|token| group.selector.matches_by_server_labels(&token.labels))
    }
}

/// The number of votes needed to quarantine a version in a group with this number of connected members.
fn votes_needed(rules: RolloutRules, candidate: &Candidate, members: u32) -> usize {
    let share = candidate.settled_at.map_or(0, |_| members.div_ceil(SETTLED_FAILURES_DIVISOR));
    (rules.quarantine_failures.max(share) as usize).clamp(1, FAILURES_MAX)
}
