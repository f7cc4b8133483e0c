//! Turns the measurements of a sample into a reading.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::proposal::LosingAgent;
use ampora_fleet::records::{DataCheck, Rollout};
use ampora_fleet::state::limits::FAILURE_EXAMPLES_MAX;
use ampora_flow::{
    AfterRevert, AgentVerdict, Assessment, Canary, Change, Comparison, Difference, Evidence, Judgment, PerSignal,
    Verdict,
};
use ampora_ids::InstanceUid;
use ampora_time::{FleetTime, WallTime};

use super::{DataReading, DataSample, Doubt, Memory, PATIENCE_AFTER_REVERT_MS, PATIENCE_MS, Revertible, STAGE_WAIT_MS};
use crate::kinds::Survey;

/// Once this many agents have ended before their second export, new agents are expected to do so too.
const EARLY_ENDS_MIN: u32 = 2;

/// The answers of the owners of the agents about a [`DataSample`].
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// The evidence of [`DataSample::agents`]. The gate waits for an agent whose evidence is missing.
    pub evidence: BTreeMap<InstanceUid, Evidence>,
    /// The traffic of [`DataSample::surveyed_agents`].
    pub survey: Survey,
    /// The comparison of the rollout's files with those of [`DataSample::earlier_revisions`].
    pub difference: Difference,
}

/// Returns what the gate must know about the change that a rollout makes.
pub(crate) fn change_of(rollout: &Rollout, difference: Difference) -> Change {
    Change {
        // A group rollback returns to the filters that the group had before, however much they drop.
        expected_drop: if rollout.is_group_rollback { PerSignal::from_fn(|_| 100) } else { rollout.expected_drop },
        difference,
        flow_off: !rollout.to.flow && rollout.from.as_ref().is_some_and(|from| from.flow),
        unrelated_drops: Vec::new(),
    }
}

impl DataSample {
    /// Judges the agents by the measurements that were taken at `now`, which is `wall_time` on this node's clock.
    pub fn judge(&self, measurements: Measurements, now: FleetTime, wall_time: WallTime) -> DataReading {
        let Measurements { mut evidence, survey, difference } = measurements;
        let rollout = &self.rollout;
        let change = Change { unrelated_drops: self.unrelated_drops.clone(), ..change_of(rollout, difference) };
        let mut take =
            |uid| evidence.remove(uid).unwrap_or_else(|| Evidence::none(wall_time, WallTime::ZERO, wall_time));
        let canaries = self.offered().map(|agent| Canary {
            evidence: take(&agent.uid),
            confirmed_ms_ago: agent.confirmed_at.map(|at| now.ms_since(at)),
            is_in_stage: agent.is_in_stage,
            reports_often: agent.reports_often,
            is_second_try: agent.is_second_try,
        });
        let canaries: Vec<_> = canaries.collect();
        let mut control: Vec<_> = self.control.iter().map(&mut take).collect();

        let untouched = control.len();
        let mut after_reverts = BTreeMap::new();
        for (uid, revert) in self.reverted.iter() {
            let evidence = take(uid);
            let shown = revert.loss.after_revert(&evidence, &control[..untouched], &change);
            after_reverts.insert(*uid, shown);
            let is_control = match shown {
                AfterRevert::Recovered => revert.loss.is_load_comparable(&evidence),
                AfterRevert::Persists | AfterRevert::Worse => true,
                AfterRevert::Waiting | AfterRevert::Idle => false,
            };
            if is_control {
                control.push(evidence);
            }
        }

        let first_at = self.memory.first_at.unwrap_or(now);
        let waited_ms = now.ms_since(rollout.offering_since.max(first_at).max(self.last_offer_at.unwrap_or(first_at)));
        let comparison = Comparison {
            canaries: &canaries,
            control: &control,
            change: &change,
            unsampled_per_minute: if change.declares_drop() { self.unsampled_per_minute() } else { None },
            has_waited: waited_ms >= STAGE_WAIT_MS,
            is_doubt_overdue: false,
        };
        let mut assessment = comparison.assess();
        let doubt = self.follow_doubt(assessment.judgment.verdict, now);
        if doubt.is_some_and(|doubt| now >= doubt.since + PATIENCE_MS) {
            assessment = Comparison { is_doubt_overdue: true, ..comparison }.assess();
        }
        let Assessment { judgment, agents } = assessment;
        let judgment = self.in_context(judgment, &change, self.is_patience_over(&agents, waited_ms, now));

        let verdicts = || self.offered().zip(&agents);
        let losing = || verdicts().filter(|(_, verdict)| matches!(verdict, AgentVerdict::Losing { .. }));
        let revertible = losing().filter(|(agent, _)| agent.can_revert).filter_map(|(agent, verdict)| {
            let AgentVerdict::Losing { loss, delivering_control } = verdict else { return None };
            let is_guest = self.subject.is_of_guests;
            let agent = LosingAgent { uid: agent.uid, offered_at: agent.offered_at, loss: loss.clone(), is_guest };
            Some(Revertible { agent, has_control: *delivering_control > 0 })
        });
        let second_tries = verdicts().filter(|(agent, _)| agent.is_second_try);
        let delivering = agents.iter().filter(|verdict| **verdict == AgentVerdict::Delivers).count();
        let is_in_doubt = matches!(judgment.verdict, Verdict::Suspect | Verdict::Backend);
        let check = DataCheck {
            judgment,
            examples: losing().map(|(agent, _)| agent.uid).take(FAILURE_EXAMPLES_MAX).collect(),
            at: wall_time,
            at_fleet: now,
            doubted_since: if is_in_doubt { doubt.map(|doubt| doubt.since) } else { None },
        };
        // After an operator has accepted a loss, the gate has nothing to say until further agents get the revision.
        let is_moot = !self.has_agents() || canaries.is_empty() && rollout.loss_accepted_at().is_some();
        let survey = self.memory.survey.clone().or_else(|| self.awaits_survey().then(|| Arc::new(survey)));
        DataReading {
            resource_version: rollout.resource_version,
            at: now,
            check: (!is_moot).then(|| Arc::new(check)),
            revertible: revertible.collect(),
            is_loss_widespread: losing().count() >= delivering,
            waited_ms,
            after_reverts,
            second_tries: second_tries.map(|(agent, verdict)| (agent.uid, verdict.clone())).collect(),
            memory: Memory { first_at: Some(first_at), doubt, survey },
        }
    }

    /// Returns the doubt that a verdict begins or continues. The end of an outage begins a new one, because exporters
    /// recover at different times.
    fn follow_doubt(&self, verdict: Verdict, now: FleetTime) -> Option<Doubt> {
        let earlier = self.memory.doubt.filter(|doubt| doubt.verdict == verdict);
        matches!(verdict, Verdict::Suspect | Verdict::Backend).then(|| earlier.unwrap_or(Doubt { verdict, since: now }))
    }

    /// Returns `true` if a stage no longer waits for a verdict.
    fn is_patience_over(&self, verdicts: &[AgentVerdict], waited_ms: u64, now: FleetTime) -> bool {
        let patience_ms = if self.will_awaited_agents_end_early(verdicts, now) { STAGE_WAIT_MS } else { PATIENCE_MS };
        waited_ms >= patience_ms && self.last_revert_at.is_none_or(|at| now >= at + PATIENCE_AFTER_REVERT_MS)
    }

    /// Returns `true` if agents keep ending before their second export, and all that lack a verdict are as young.
    fn will_awaited_agents_end_early(&self, verdicts: &[AgentVerdict], now: FleetTime) -> bool {
        let mut waiting = self.offered().zip(verdicts).filter(|(_, verdict)| **verdict == AgentVerdict::Waiting);
        self.early_ends >= EARLY_ENDS_MIN && waiting.all(|(agent, _)| now < agent.arrived_at + STAGE_WAIT_MS)
    }

    /// Replaces a verdict that the metrics alone get wrong, or leave open for too long.
    fn in_context(&self, judgment: Judgment, change: &Change, is_patience_over: bool) -> Judgment {
        let Rollout { from, to, .. } = &*self.rollout;
        let only_switches_flow_on = from.as_ref().is_some_and(|from| from.hash == to.hash && !from.flow);
        let has_no_agent = self.offered().next().is_none() && self.reverted.iter().next().is_none();
        let (verdict, text) = if has_no_agent && !change.flow_off {
            let text = "The data cannot be judged: no agent on the new revision is asked for its own metrics, or only \
                        guests are.";
            (Verdict::NotReporting, text)
        } else if only_switches_flow_on && judgment.loss.is_some() {
            let text = "The change only switches flow on. The agents seem to lose data, but they reported nothing \
                        before, so the change is not blamed.";
            (Verdict::NotReporting, text)
        } else if judgment.verdict == Verdict::Pending && is_patience_over {
            let text = "The data cannot be judged: the agents have not reported their metrics twice in five minutes, or \
                        they end before that.";
            (Verdict::CannotBeJudged, text)
        } else {
            return judgment;
        };
        Judgment { verdict, text: text.to_owned(), loss: None, ..judgment }
    }
}
