//! Decides for each agent that loses data whether anything but the new revision explains that.

use ampora_comparison::{Answer, Rate, Sign, compare};

use super::{
    AgentVerdict, Canary, Comparison,
    control::Control,
    evidence::{Evidence, MIN_ITEMS},
    finding::Finding,
    observation::{Observation, rate_of_loss},
    revert::MeasuredLoss,
};
use crate::{loss::Loss, process::INTERVALS, signal::Signal};

/// The intervals of about a minute for which a stage waits for traffic on an agent that was idle before.
const IDLE_MINUTES: usize = 2;

/// An agent has taken senders over from others if it gets this many times the items that it got before.
const GAIN_FACTOR: f64 = 1.05;

/// Agents flood the backend if they send at least this many times the items of the others.
const FLOOD_FACTOR: u64 = 2;

/// Returns the verdict on each canary.
pub(super) fn judge_agents(comparison: &Comparison<'_>, observations: &[Observation]) -> Vec<AgentVerdict> {
    let attribution = Attribution { comparison, observations, control: Control::new(comparison.control) };
    attribution.canaries().map(|(canary, observation)| attribution.judge(canary, observation)).collect()
}

struct Attribution<'a> {
    comparison: &'a Comparison<'a>,
    observations: &'a [Observation],
    control: Control<'a>,
}

impl AgentVerdict {
    /// Orders the verdicts on the signals of one agent. The highest is the verdict on the agent.
    fn precedence(&self) -> u8 {
        match self {
            Self::NoEvidence => 0,
            Self::Delivers => 1,
            Self::Waiting => 2,
            Self::Excused(_) => 3,
            Self::Suspect(_) => 4,
            Self::Outage(_) => 5,
            Self::Losing { .. } => 6,
        }
    }
}

impl Attribution<'_> {
    fn canaries(&self) -> impl Iterator<Item = (&Canary, &Observation)> {
        self.comparison.canaries.iter().zip(self.observations)
    }

    fn judge(&self, canary: &Canary, observation: &Observation) -> AgentVerdict {
        let findings = match observation {
            Observation::Exported(findings) => findings,
            Observation::Awaited => return AgentVerdict::Waiting,
            Observation::Stopped | Observation::NeverReported => return AgentVerdict::NoEvidence,
        };
        if findings.iter().all(|(_, finding)| *finding == Finding::Quiet) {
            // Without a past, a dry source shows only after all intervals.
            let minutes_needed = if canary.evidence.past.is_some() { IDLE_MINUTES } else { INTERVALS };
            return if canary.minutes() < minutes_needed { AgentVerdict::Waiting } else { AgentVerdict::NoEvidence };
        }
        let verdicts = findings.iter().map(|(_, finding)| match finding {
            Finding::Loses(loss) => self.judge_loss(&canary.evidence, loss, true),
            Finding::Suspect(loss) => self.judge_loss(&canary.evidence, loss, false),
            Finding::Delivers | Finding::Unjudged(_) => AgentVerdict::Delivers,
            Finding::Waiting => AgentVerdict::Waiting,
            Finding::Quiet => AgentVerdict::NoEvidence,
        });
        verdicts.max_by_key(AgentVerdict::precedence).unwrap_or(AgentVerdict::NoEvidence)
    }

    /// Applies the explanations of a loss in order. It `is_confirmed` if two successive intervals show it.
    fn judge_loss(&self, evidence: &Evidence, loss: &Loss, is_confirmed: bool) -> AgentVerdict {
        if loss.cause.may_be_intended() && self.is_declared(loss.signal) {
            return AgentVerdict::Delivers;
        }
        let control = self.control.rate(loss, evidence.lasted_ms(loss));
        let is_source = loss.cause.source().is_some();
        let have_senders_stopped = is_source && u64::from(control.signs) * 2 > control.exposure;
        if have_senders_stopped
            || is_source && self.have_senders_moved(evidence, loss.signal)
            || self.comparison.change.unrelated_drops.iter().any(|unrelated| unrelated.is_like(loss))
        {
            return AgentVerdict::NoEvidence;
        }

        let affected = rate_of_loss(self.observations, loss.signal);
        let is_minority = u64::from(affected.signs) * 2 < affected.exposure;
        let delivering_control = u32::try_from(control.exposure).unwrap_or(u32::MAX) - control.signs;
        let has_outage_ended =
            delivering_control > 0 && self.control.mostly(|agent| agent.had_loss_before(loss.signal));
        if !loss.cause.may_be_intended() && evidence.had_loss_before(loss.signal) && !has_outage_ended {
            return AgentVerdict::Excused(loss.clone());
        }

        let is_interrupted = evidence.is_interrupted(loss);
        let is_outage = if delivering_control == 0 && (is_interrupted || self.are_others_interrupted(loss)) {
            true
        } else {
            !is_source && self.is_shared_with_control(affected, control)
        };
        // An exporter that has worked and then stops or slows down has most likely lost its backend, and a restart would
        // discard its queue. So the gate waits for as long as the exporter retries.
        let is_doubtful = !is_confirmed || is_interrupted;
        let is_overdue = self.comparison.is_doubt_overdue;
        if is_overdue && is_minority && (is_outage || !is_confirmed) {
            AgentVerdict::Excused(loss.clone())
        } else if is_outage {
            AgentVerdict::Outage(loss.clone())
        } else if is_doubtful && !is_overdue {
            AgentVerdict::Suspect(loss.clone())
        } else if evidence.has_exporter_resumed(loss) {
            // Only the whole minutes still show the loss. The queue may take long to drain, and a restart would discard it.
            AgentVerdict::Waiting
        } else {
            AgentVerdict::Losing { loss: MeasuredLoss::of(evidence, loss), delivering_control }
        }
    }

    fn is_shared_with_control(&self, canaries: Rate, control: Rate) -> bool {
        control.signs >= self.comparison.agreeing_agents_min()
            && compare(Sign::Fault, canaries, control) == Answer::Same
    }

    /// Returns `true` if the exporter has delivered on other canaries, and has stopped there too.
    fn are_others_interrupted(&self, loss: &Loss) -> bool {
        let is_interrupted = |(canary, observation): &(&Canary, &Observation)| {
            observation.losses().any(|other| other.component == loss.component && canary.evidence.is_interrupted(other))
        };
        self.canaries().filter(is_interrupted).count() >= self.comparison.agreeing_agents_min() as usize
    }

    /// Returns `true` if a drop is declared for the signal, and the group as a whole keeps to it. A cut of 30 % can remove
    /// nearly all items of the few agents that flood the backend.
    fn is_declared(&self, signal: Signal) -> bool {
        let declared_percent = self.comparison.change.expected_drop[signal];
        if declared_percent == 0 {
            return false;
        }
        let exceeds = |observation: &Observation| {
            observation.finding(signal).and_then(Finding::loss).is_some_and(|loss| loss.cause.may_be_intended())
        };
        let exceeding = || self.canaries().filter(|(_, observation)| exceeds(observation));
        let drops_all = exceeding().all(|(canary, _)| canary.evidence.per_minute(signal).exported() == 0);
        let is_majority = exceeding().count() as u64 * 2 > rate_of_loss(self.observations, signal).exposure;
        let exported_before = |evidence: &Evidence| evidence.past_per_minute(signal).exported();
        let exceeding_rates: Vec<_> = exceeding().map(|(canary, _)| exported_before(&canary.evidence)).collect();
        let other_canaries = self.canaries().filter(|(_, observation)| !exceeds(observation));
        let others = other_canaries.map(|(canary, _)| &canary.evidence).chain(self.comparison.control);
        let other_rates: Vec<_> = others.map(exported_before).collect();
        // Most canaries stand for the whole group, unless they are the agents that the cut aims at.
        if is_majority && (drops_all || exceeding_rates.len() > 1 && !are_flooding(&exceeding_rates, &other_rates)) {
            return false;
        }
        let Some(unsampled) = self.comparison.unsampled_per_minute else {
            return true;
        };
        let before = unsampled.saturating_add(exceeding_rates.iter().chain(&other_rates).sum());
        let lost = self.canaries().map(|(canary, observation)| {
            let now = canary.evidence.per_minute(signal);
            let decrease = exported_before(&canary.evidence).saturating_sub(now.exported());
            // An agent that keeps to the declaration may also have less traffic than before.
            if exceeds(observation) { decrease } else { decrease.min(now.filtered) }
        });
        // As for a single agent, half of what is declared to remain is enough.
        let kept_percent = u64::from(100u8.saturating_sub(declared_percent));
        (before - lost.sum::<u64>()).saturating_mul(200) >= before.saturating_mul(kept_percent)
    }

    /// Returns `true` if most other agents have gained the items that an agent no longer receives. Senders with long
    /// connections leave a gateway that restarts, and stay away.
    fn have_senders_moved(&self, evidence: &Evidence, signal: Signal) -> bool {
        let is_dry = |observation: &Observation| observation.losses().any(|loss| loss.cause.source().is_some());
        let other_canaries = self.canaries().filter(|(_, observation)| !is_dry(observation));
        let others = other_canaries.map(|(canary, _)| &canary.evidence).chain(self.control.reporting());
        let mut agents = 0;
        let mut gaining_agents = 0;
        let mut gained_items = 0;
        for other in others {
            let now = other.per_minute(signal).accepted;
            agents += usize::from(now > 0);
            if let Some(before) = other.accepted_before_gain(signal)
                && now as f64 > before as f64 * GAIN_FACTOR
            {
                gaining_agents += 1;
                gained_items += now - before;
            }
        }
        let before = evidence.past_per_minute(signal).accepted;
        let lost_items = before.saturating_sub(evidence.per_minute(signal).accepted);
        lost_items > 0 && gaining_agents * 2 > agents && gained_items * 2 >= lost_items
    }
}

/// Returns `true` if some agents are at most half of those with traffic, and send far more than the `others` on
/// average. Each agent is given as its items per minute.
fn are_flooding(rates: &[u64], others: &[u64]) -> bool {
    let busy_others: Vec<_> = others.iter().copied().filter(|rate| *rate >= MIN_ITEMS).collect();
    let mean = |rates: &[u64]| rates.iter().sum::<u64>() / rates.len().max(1) as u64;
    rates.len() <= busy_others.len() && mean(rates) >= mean(&busy_others).saturating_mul(FLOOD_FACTOR)
}
