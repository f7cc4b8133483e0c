//! Turns the verdicts on single agents into the verdict on the revision, and words it for the operator.

use std::collections::BTreeMap;

use ampora_text::counted;

use super::{
    AgentVerdict, Canary, Comparison,
    control::Control,
    finding::{Finding, Gap},
    judgment::{Figures, Judgment, ReportingAgent, Verdict},
    observation::{Observation, rate_of_loss},
};
use crate::{loss::Loss, signal::Signal};

/// Returns the verdict on the revision. `observations` and `agents` have one item for each canary.
pub(super) fn summarize(
    comparison: &Comparison<'_>,
    observations: &[Observation],
    agents: &[AgentVerdict],
) -> Judgment {
    let summary = Summary { comparison, observations, agents };
    let Conclusion { verdict, text, loss } = summary.conclude();
    let difference = &comparison.change.difference;
    let exported = summary.canaries().filter(|agent| matches!(agent.observation, Observation::Exported(_)));
    let new = exported.map(|agent| ReportingAgent {
        evidence: &agent.canary.evidence,
        is_losing: matches!(agent.verdict, AgentVerdict::Losing { .. }),
    });
    let old =
        Control::new(comparison.control).reporting().map(|evidence| ReportingAgent { evidence, is_losing: false });
    Judgment {
        verdict,
        text,
        loss,
        new: Figures::of(comparison.canaries.len(), &difference.new, new),
        old: Figures::of(comparison.control.len(), &difference.old, old),
    }
}

struct Summary<'a> {
    comparison: &'a Comparison<'a>,
    observations: &'a [Observation],
    agents: &'a [AgentVerdict],
}

/// A canary with what is known about it.
#[derive(Clone, Copy)]
struct JudgedCanary<'a> {
    canary: &'a Canary,
    observation: &'a Observation,
    verdict: &'a AgentVerdict,
}

struct Conclusion {
    verdict: Verdict,
    text: String,
    loss: Option<Loss>,
}

impl Conclusion {
    fn without_loss(verdict: Verdict, text: impl Into<String>) -> Self {
        Self { verdict, text: text.into(), loss: None }
    }

    fn outage(loss: &Loss) -> Self {
        let text = format!("The loss of {} looks like an outage, so the revision is not blamed: {loss}.", loss.signal);
        Self { verdict: Verdict::Backend, text, loss: Some(loss.clone()) }
    }
}

impl<'a> Summary<'a> {
    fn canaries(&self) -> impl Iterator<Item = JudgedCanary<'a>> + use<'a> {
        let agents = self.comparison.canaries.iter().zip(self.observations).zip(self.agents);
        agents.map(|((canary, observation), verdict)| JudgedCanary { canary, observation, verdict })
    }

    /// Returns the losses that `select` finds in the verdicts on the agents.
    fn losses(&self, select: impl Fn(&'a AgentVerdict) -> Option<&'a Loss>) -> Vec<&'a Loss> {
        self.agents.iter().filter_map(select).collect()
    }

    fn findings(&self, signal: Signal) -> impl Iterator<Item = &'a Finding> + use<'a> {
        self.observations.iter().filter_map(move |observation| observation.finding(signal))
    }

    fn conclude(&self) -> Conclusion {
        if self.comparison.change.flow_off {
            let text = "The change switches flow off, so its data cannot be judged.";
            return Conclusion::without_loss(Verdict::NotReporting, text);
        }
        self.on_loss()
            .or_else(|| self.on_stopped_metrics())
            .or_else(|| self.on_outage())
            .or_else(|| self.on_suspicion())
            .unwrap_or_else(|| self.without_objection())
    }

    /// Says on how many of the agents with traffic a signal is lost, and where.
    fn place(&self, loss: &Loss) -> String {
        let rate = rate_of_loss(self.observations, loss.signal);
        format!("on {} of {}, {loss}", rate.signs, counted(rate.exposure, "agent", "agents"))
    }

    fn on_loss(&self) -> Option<Conclusion> {
        let losses =
            self.losses(|agent| if let AgentVerdict::Losing { loss, .. } = agent { Some(&loss.loss) } else { None });
        let loss = commonest(&losses)?;
        let controls = self.agents.iter().filter_map(|agent| {
            if let AgentVerdict::Losing { delivering_control, .. } = agent { Some(*delivering_control) } else { None }
        });
        let comparison = match controls.max().unwrap_or(0) {
            0 => "No agent on the old revision gives a comparison yet.".to_owned(),
            delivering => format!("The old revision works on {}.", agents(delivering as usize)),
        };
        let advice = loss.advice(self.comparison.change.expected_drop[loss.signal]);
        let text = format!("The new revision loses {}: {}. {comparison} {advice}", loss.signal, self.place(loss));
        Some(Conclusion { verdict: Verdict::Losing, text, loss: Some(loss.clone()) })
    }

    fn on_outage(&self) -> Option<Conclusion> {
        let losses = self.losses(|agent| if let AgentVerdict::Outage(loss) = agent { Some(loss) } else { None });
        commonest(&losses).map(Conclusion::outage)
    }

    fn on_suspicion(&self) -> Option<Conclusion> {
        let losses = self.losses(|agent| if let AgentVerdict::Suspect(loss) = agent { Some(loss) } else { None });
        let loss = commonest(&losses)?;
        let text = format!("The new revision may lose {}: {}. More exports are needed.", loss.signal, self.place(loss));
        Some(Conclusion { verdict: Verdict::Suspect, text, loss: Some(loss.clone()) })
    }

    /// Concludes if half of the agents that reported their metrics have stopped. It objects only if the control goes on
    /// reporting, because the network is otherwise as likely a cause as the revision.
    fn on_stopped_metrics(&self) -> Option<Conclusion> {
        let stopped = self.observations.iter().filter(|agent| matches!(agent, Observation::Stopped)).count();
        let expected = self.observations.iter().filter(|agent| !matches!(agent, Observation::NeverReported)).count();
        if stopped == 0 || stopped * 2 < expected {
            return None;
        }
        let text = format!("Own metrics have stopped on {stopped} of {} with the new revision", agents(expected));
        let control = Control::new(self.comparison.control);
        if control.stopped_reporting() {
            let text = format!("{text}, and on the old revision too. Check that the collectors can reach Ampora.");
            return Some(Conclusion::without_loss(Verdict::Suspect, text));
        }
        let hint =
            "Check that the collectors can reach Ampora, and that `service.telemetry.metrics` has no `level: none`.";
        let text = format!("{text}, so a loss would not be seen. {hint}");
        if control.reporting().next().is_some() {
            Some(Conclusion::without_loss(Verdict::Losing, text))
        } else {
            (stopped == expected).then(|| Conclusion::without_loss(Verdict::NotReporting, text))
        }
    }

    /// Returns `true` while the stage waits for its data.
    ///
    /// It waits for all of its busy agents that report often, because they were chosen to stand for the group. If it has
    /// none, it waits for most of its busy agents, or else for most of all its agents.
    fn awaits_data(&self) -> bool {
        let in_stage = self.canaries().filter(|agent| agent.canary.is_in_stage);
        let mut awaited: Vec<_> =
            in_stage.filter(|agent| !matches!(agent.observation, Observation::NeverReported)).collect();
        let is_busy = |agent: &JudgedCanary<'_>| agent.canary.evidence.may_be_busy();
        let is_chosen = |agent: &JudgedCanary<'_>| agent.canary.reports_often && is_busy(agent);
        let has_chosen = awaited.iter().any(is_chosen);
        if has_chosen {
            awaited.retain(is_chosen);
        } else if awaited.iter().any(is_busy) {
            awaited.retain(is_busy);
        }
        let waiting = awaited.iter().filter(|agent| *agent.verdict == AgentVerdict::Waiting).count();
        let delivering = awaited.iter().filter(|agent| *agent.verdict == AgentVerdict::Delivers).count();
        waiting > 0 && (has_chosen && !self.comparison.has_waited || waiting >= delivering)
    }

    /// Concludes when no agent shows a loss that could be the fault of the revision.
    fn without_objection(&self) -> Conclusion {
        if self.agents.is_empty() || self.awaits_data() {
            return Conclusion::without_loss(
                Verdict::Pending,
                "The gate waits for the own metrics of the new revision.",
            );
        }
        let excused = self.losses(|agent| if let AgentVerdict::Excused(loss) = agent { Some(loss) } else { None });
        let delivering = self.agents.iter().filter(|agent| **agent == AgentVerdict::Delivers).count();
        if delivering > 0 {
            self.on_delivery(delivering, excused.len())
        } else if let Some(loss) = commonest(&excused) {
            self.on_excused_loss(loss)
        } else if self.observations.iter().any(|agent| matches!(agent, Observation::Exported(_))) {
            let text = "The data cannot be judged: the new revision has too little traffic.";
            Conclusion::without_loss(Verdict::TooLittleTraffic, text)
        } else {
            let text = "The data cannot be judged: no agent on the new revision has reported its own metrics yet.";
            Conclusion::without_loss(Verdict::NotReporting, text)
        }
    }

    /// Concludes about canaries that all lost data before the offer. The stage waits only if most other agents lose it
    /// too. Otherwise one faulty host could hold up every rollout.
    fn on_excused_loss(&self, loss: &Loss) -> Conclusion {
        if !Control::new(self.comparison.control).mostly_works(loss.signal) {
            return Conclusion::outage(loss);
        }
        let text =
            format!("The data cannot be judged: the agents on the new revision lost data before it too: {loss}.");
        Conclusion::without_loss(Verdict::CannotBeJudged, text)
    }

    fn on_delivery(&self, delivering: usize, excused: usize) -> Conclusion {
        let has_traffic =
            |finding: &Finding| !matches!(finding, Finding::Unjudged(_) | Finding::Waiting | Finding::Quiet);
        let is_delivered = |signal: &Signal| self.findings(*signal).any(has_traffic);
        let signals: Vec<&str> = Signal::ALL.into_iter().filter(is_delivered).map(Signal::name).collect();
        if let Some(text) = self.describe_gaps(signals.is_empty()) {
            return Conclusion::without_loss(Verdict::CannotBeJudged, text);
        }
        let signals = match signals.as_slice() {
            [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
            _ => signals.concat(),
        };
        let drop = if self.comparison.change.declares_drop() { ", apart from the expected drop" } else { "" };
        let mut text = format!("The new revision delivers {signals} as expected on {}{drop}.", agents(delivering));
        if excused > 0 {
            text += &format!(" Data is lost on {}, for which the revision is not blamed.", agents(excused));
        }
        Conclusion::without_loss(Verdict::Ok, text)
    }

    /// Explains which signals cannot be judged on at least half of the agents that have them. A signal that no exporter
    /// counts may only feed a connector, so it is mentioned only if nothing else is delivered.
    fn describe_gaps(&self, delivers_nothing: bool) -> Option<String> {
        let sentences = Signal::ALL.into_iter().filter_map(|signal| {
            let gaps = self
                .findings(signal)
                .filter_map(|finding| if let Finding::Unjudged(gap) = finding { Some(gap) } else { None });
            let gaps: Vec<_> = gaps.filter(|gap| delivers_nothing || **gap != Gap::Uncounted).collect();
            let delivering = self.findings(signal).filter(|finding| **finding == Finding::Delivers).count();
            if gaps.len() < delivering {
                return None;
            }
            let reason = match commonest(&gaps)? {
                Gap::Unconfirmed(id, reason) => format!("exporter `{id}` {reason}"),
                Gap::Unknown(id) => format!("items vanish, and `{id}` is an unknown component without counters"),
                Gap::Uncounted => "no exporter counts them".to_owned(),
            };
            Some(format!("The delivery of {signal} cannot be judged: {reason}."))
        });
        sentences.reduce(|text, sentence| format!("{text} {sentence}"))
    }
}

/// Returns the finding that most agents show.
fn commonest<'a, T: Ord>(findings: &[&'a T]) -> Option<&'a T> {
    let mut counts = BTreeMap::new();
    for finding in findings {
        *counts.entry(*finding).or_insert(0usize) += 1;
    }
    counts.into_iter().rev().max_by_key(|(_, count)| *count).map(|(finding, _)| finding)
}

fn agents(count: usize) -> String {
    counted(count, "agent", "agents")
}
