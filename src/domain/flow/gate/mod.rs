//! The data gate, which compares the agents on a new release with their own past and with the agents on the old one.
//!
//! Each agent has one vote, whatever its traffic, so that false figures from one agent cannot outweigh the others.

mod control;
mod evidence;
#[cfg(test)]
mod false_alarms;
mod finding;
mod judgment;
#[cfg(test)]
mod simulation;
mod sources;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ampora_comparison::{Answer, Rate, Sign, compare};

pub(crate) use self::evidence::{DEFAULT_INTERVAL_MS, Past, overdue_ms};
use self::{
    control::{Control, UsualShare},
    finding::{Case, Finding, Gap},
};
pub use self::{
    evidence::Evidence,
    judgment::{Figures, Judgment, SignalFigures, Verdict},
};
use crate::{
    loss::{Cause, Loss},
    process::INTERVALS,
    signal::{PerSignal, Signal},
    wiring::CounterSemantics,
};

/// A connected agent that was offered the new release and has not failed to apply it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Canary {
    /// The agent's evidence, taken with the instant of its offer.
    pub evidence: Evidence,
    /// The time since the agent confirmed the release; `None` if it has not yet.
    pub confirmed_ms_ago: Option<u64>,
    /// Whether the agent belongs to a stage that has passed.
    pub has_passed: bool,
}

/// The properties of a change that alter what the gate expects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The percentage of each signal that the change drops on purpose, up to 100.
    pub expected_drop: PerSignal<u8>,
    /// The difference between the files.
    pub difference: Difference,
    /// Whether the change switches flow off.
    pub flow_off: bool,
}

/// The difference between the files of two releases, as far as it matters to the gate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// The receivers of each signal that were removed or have other settings.
    pub changed_receivers: PerSignal<BTreeSet<Arc<str>>>,
    /// Whether any other receiver of the signal may have changed too, because the files cannot be compared.
    pub is_incomplete: PerSignal<bool>,
    /// The meaning of the old release's counters.
    pub old: CounterSemantics,
    /// The meaning of the new release's counters.
    pub new: CounterSemantics,
}

impl Difference {
    fn touches(&self, signal: Signal) -> bool {
        self.is_incomplete[signal] || !self.changed_receivers[signal].is_empty()
    }

    fn changes(&self, signal: Signal, receiver: &str) -> bool {
        self.is_incomplete[signal] || self.changed_receivers[signal].contains(receiver)
    }
}

/// Judges a release by the agents that run it and those that still run the old one. Both may be samples.
pub fn verdict(new: &[Canary], old: &[Evidence], change: &Change) -> Judgment {
    let control = Control(old);
    let usual_shares = PerSignal::from_fn(|signal| control.usual_share(signal));
    let usual_past = new.iter().any(Canary::lacks_past).then(|| control.usual_past()).flatten();
    let votes: Vec<Vote> =
        new.iter().map(|canary| Vote::of(canary, change, control, &usual_shares, usual_past.as_ref())).collect();
    let gate = Gate { new, votes: &votes, control, change };
    let ruling = if change.flow_off {
        Ruling::plain(Verdict::NotReporting, "The change switches flow off, so its data cannot be judged.".into())
    } else {
        let objections = Signal::ALL.into_iter().filter_map(|signal| gate.on_loss(signal)).chain(gate.on_reporting());
        objections.min_by_key(Ruling::rank).unwrap_or_else(|| gate.without_objection())
    };
    let judged = new.iter().zip(&votes).filter(|(_, vote)| matches!(vote, Vote::Judged(_)));
    let Ruling { verdict, may_roll_back, text, loss } = ruling;
    Judgment {
        verdict,
        may_roll_back,
        text,
        loss,
        new: Figures::of(
            new.len(),
            &change.difference.new,
            judged.map(|(canary, vote)| (&canary.evidence, vote.loses())),
        ),
        old: Figures::of(old.len(), &change.difference.old, control.reporting().map(|evidence| (evidence, false))),
    }
}

/// The contribution of one agent on the new release.
enum Vote {
    Judged(Box<PerSignal<Finding>>),
    /// Its first export under the release is still to come.
    Awaited,
    /// It was idle before, so the gate does not wait for its first export.
    Idle,
    /// It reported before the offer or after it, and no longer does.
    Stopped,
    /// It did not report before, and has not since.
    Mute,
}

impl Vote {
    fn of(
        canary: &Canary,
        change: &Change,
        control: Control<'_>,
        usual_shares: &PerSignal<Option<UsualShare>>,
        usual_past: Option<&Past>,
    ) -> Self {
        let Canary { evidence, confirmed_ms_ago, has_passed } = canary;
        let (intervals, usual_past) = (canary.intervals(), usual_past.filter(|_| canary.lacks_past()));
        let has_small_control = control.reporting().count() < 10;
        if intervals > 0 && evidence.is_fresh() {
            return Self::Judged(Box::new(PerSignal::from_fn(|signal| {
                let kept = f64::from(100u8.saturating_sub(change.expected_drop[signal])) / 100.0;
                let (usual_share, difference) = (usual_shares[signal], Some(&change.difference));
                let finding =
                    Case { evidence, signal, intervals, usual_share, usual_past, has_small_control, kept, difference }
                        .finding();
                // Without a past, only the old release can show whether the signal should have traffic.
                let is_open = finding == Finding::Quiet
                    && change.difference.touches(signal)
                    && canary.lacks_past()
                    && control.is_awaited();
                // The control has explained this share before. The agent's own past cannot revoke that.
                let is_explained = *has_passed
                    && control.is_absent()
                    && matches!(&finding, Finding::Loses(loss) | Finding::Suspect(loss) if loss.cause.may_be_intended());
                if is_open {
                    Finding::Waiting
                } else if is_explained {
                    Finding::Quiet
                } else {
                    finding
                }
            })));
        }
        let is_overdue =
            !evidence.is_fresh() && confirmed_ms_ago.is_some_and(|ms| ms >= overdue_ms(evidence.interval_ms));
        match &evidence.past {
            _ if is_overdue && (evidence.past.is_some() || evidence.restarted) => Self::Stopped,
            Some(_) if canary.was_idle() => Self::Idle,
            Some(_) => Self::Awaited,
            None if evidence.is_fresh() || evidence.is_awaited() => Self::Awaited,
            None if evidence.taken_over_ms.is_none() => Self::Mute,
            // The past was lost with an owner, so the old release shows whether the agent is likely to have reported.
            None if is_overdue && control.mostly(Evidence::is_fresh) => Self::Stopped,
            None if control.mostly(|agent| agent.is_fresh() || agent.is_awaited()) => Self::Awaited,
            None => Self::Mute,
        }
    }

    fn findings(&self) -> impl Iterator<Item = (Signal, &Finding)> {
        let findings = if let Self::Judged(findings) = self { Some(findings) } else { None };
        findings.into_iter().flat_map(|findings| findings.iter())
    }

    fn loses(&self) -> bool {
        self.findings().any(|(_, finding)| matches!(finding, Finding::Loses(_)))
    }

    fn is_waiting(&self) -> bool {
        matches!(self, Self::Awaited) || self.findings().any(|(_, finding)| *finding == Finding::Waiting)
    }
}

impl Canary {
    /// Returns `true` if the agent is known to have had no traffic before its offer.
    pub fn was_idle(&self) -> bool {
        self.evidence.past.as_ref().is_some_and(|past| !Signal::ALL.into_iter().any(|signal| past.was_active(signal)))
    }

    fn lacks_past(&self) -> bool {
        self.evidence.past.as_ref().is_none_or(|past| past.is_brief)
    }

    /// Returns the number of latest intervals in which the agent ran the new release.
    fn intervals(&self) -> usize {
        let Evidence { process, restarted, age_ms, .. } = &self.evidence;
        let (Some(confirmed_ms_ago), Some(mut age_ms)) = (self.confirmed_ms_ago, *age_ms) else {
            return 0;
        };
        if *restarted {
            return process.intervals();
        }
        // The old revision's last export follows the offer. A process that goes on exporting needed no restart.
        let began_after_confirmation = |length_ms: &&u64| {
            age_ms = age_ms.saturating_add(**length_ms);
            age_ms < confirmed_ms_ago
        };
        process.lengths_ms[..process.intervals()].iter().take_while(began_after_confirmation).count()
    }
}

struct Ruling {
    verdict: Verdict,
    may_roll_back: bool,
    text: String,
    loss: Option<Loss>,
}

impl Ruling {
    fn plain(verdict: Verdict, text: String) -> Self {
        Self { verdict, may_roll_back: false, text, loss: None }
    }

    /// Orders objections, the gravest first.
    fn rank(&self) -> (bool, bool, bool) {
        (!self.may_roll_back, self.verdict != Verdict::Losing, self.verdict != Verdict::Backend)
    }
}

struct Gate<'a> {
    new: &'a [Canary],
    votes: &'a [Vote],
    control: Control<'a>,
    change: &'a Change,
}

impl Gate<'_> {
    fn count(&self, counts: impl Fn(&Vote) -> bool) -> usize {
        self.votes.iter().filter(|vote| counts(vote)).count()
    }

    fn findings(&self, signal: Signal) -> impl Iterator<Item = &Finding> {
        self.votes.iter().flat_map(Vote::findings).filter(move |(of, _)| *of == signal).map(|(_, finding)| finding)
    }

    /// Objects if half of the agents that give evidence on a signal seem to lose it.
    fn on_loss(&self, signal: Signal) -> Option<Ruling> {
        let (mut confirmed, mut suspected, mut delivering, mut waiting) = (Vec::new(), Vec::new(), 0, 0);
        for finding in self.findings(signal) {
            match finding {
                Finding::Loses(loss) => confirmed.push(loss),
                Finding::Suspect(loss) => suspected.push(loss),
                Finding::Delivers | Finding::Unjudged(_) => delivering += 1,
                Finding::Waiting => waiting += 1,
                Finding::Quiet => {}
            }
        }
        let (affected, active) = (confirmed.len() + suspected.len(), confirmed.len() + suspected.len() + delivering);
        let loss = commonest(&confirmed).or_else(|| commonest(&suspected)).filter(|_| affected >= delivering)?;
        let lasted_ms = self.affected(signal).map(|evidence| evidence.lasted_ms(loss)).min().unwrap_or(0);
        let control = self.control.rate(loss, lasted_ms);
        let is_absent = self.control.is_absent();
        let answer = match compare(Sign::Fault, Rate::among(whole(affected), whole(active)), control) {
            Answer::NoControl if is_absent && self.suffered_before(signal) => Answer::Same,
            // Senders that have stopped for all agents are no fault of a backend.
            Answer::Same if loss.cause.source().is_some() && u64::from(control.signs) * 2 > control.exposure => {
                return None;
            }
            // A few agents with a low interval explain nothing yet.
            Answer::Same if loss.cause.source().is_some() => Answer::NoControl,
            answer @ (Answer::Worse | Answer::Unproven | Answer::Same | Answer::NoControl) => answer,
        };
        // A single agent's word stops a rollout only when no other agent is about to give evidence.
        let undecided = suspected.len() + waiting + self.count(|vote| matches!(vote, Vote::Awaited));
        // Chance can make one agent slower or quieter for a while, so that proves nothing beside one that delivers.
        let is_contradicted = delivering > 0 && matches!(loss.cause, Cause::Backlog | Cause::Fallen);
        let is_confirmed = confirmed.len() * 2 >= active && (confirmed.len() > 1 || undecided == 0 && !is_contradicted);
        let place = format!("on {affected} of {}, {loss}", agents(active));
        let (verdict, comparison) = match answer {
            Answer::Same => {
                let text = format!("Both versions lose {signal}, so neither is blamed: {loss}.");
                return Some(Ruling { loss: Some(loss.clone()), ..Ruling::plain(Verdict::Backend, text) });
            }
            _ if !is_confirmed => (Verdict::Suspect, "More exports are needed.".to_owned()),
            Answer::NoControl if !is_absent => {
                (Verdict::Suspect, "The old revision gives no comparison yet.".to_owned())
            }
            Answer::NoControl => {
                let doubt = if loss.cause.may_be_intended() { "" } else { ", so this may be an outage of the backend" };
                (Verdict::Losing, format!("No agent on the old revision gives a comparison{doubt}."))
            }
            Answer::Worse | Answer::Unproven => {
                let working = usize::try_from(control.exposure - u64::from(control.signs)).unwrap_or(usize::MAX);
                (Verdict::Losing, format!("The old revision works on {}.", agents(working)))
            }
        };
        let loses = if verdict == Verdict::Losing { "loses" } else { "may lose" };
        let mut text = format!("The new revision {loses} {signal}: {place}. {comparison}");
        let witnesses = confirmed.iter().filter(|loss| loss.cause.source().is_none()).count();
        let may_roll_back =
            verdict == Verdict::Losing && answer == Answer::Worse && loss.cause.source().is_none() && witnesses > 1;
        if verdict == Verdict::Losing {
            let weakness = if may_roll_back { "" } else { " The evidence is too weak for an automatic rollback." };
            text = format!("{text} {}{weakness}", advice(loss.cause, self.change.expected_drop[signal]));
        }
        Some(Ruling { verdict, may_roll_back, text, loss: Some(loss.clone()) })
    }

    /// Returns the evidence of the agents that lose a signal, or seem to.
    fn affected(&self, signal: Signal) -> impl Iterator<Item = &Evidence> {
        let affected = self.new.iter().zip(self.votes).filter(move |(_, vote)| {
            vote.findings().any(|(of, found)| of == signal && matches!(found, Finding::Loses(_) | Finding::Suspect(_)))
        });
        affected.map(|(canary, _)| &canary.evidence)
    }

    /// Returns whether most agents that lose a signal already lost it before the offer.
    fn suffered_before(&self, signal: Signal) -> bool {
        let suffered = |evidence: &&Evidence| evidence.past.as_ref().is_some_and(|past| past.suffered[signal]);
        self.affected(signal).filter(suffered).count() * 2 > self.affected(signal).count()
    }

    /// Objects if half of the agents that reported their metrics have stopped.
    fn on_reporting(&self) -> Option<Ruling> {
        let stopped = self.count(|vote| matches!(vote, Vote::Stopped));
        let expected = self.count(|vote| !matches!(vote, Vote::Mute));
        if stopped == 0 || stopped * 2 < expected {
            return None;
        }
        let text = format!("Own metrics have stopped on {stopped} of {} with the new revision", agents(expected));
        Some(if self.control.stopped_reporting() {
            Ruling::plain(Verdict::Suspect, format!("{text}, and on the old revision too."))
        } else {
            let hint = "Its `service.telemetry.metrics` may have `readers` or `level: none`.";
            Ruling::plain(Verdict::Losing, format!("{text}, so a loss would not be seen. {hint}"))
        })
    }

    fn without_objection(&self) -> Ruling {
        let delivers =
            |vote: &Vote| vote.findings().any(|(_, it)| matches!(it, Finding::Delivers | Finding::Unjudged(_)));
        let delivering = self.count(|vote| delivers(vote) && !vote.is_waiting());
        let waiting = self.count(Vote::is_waiting) + self.unproven();
        if delivering > waiting {
            let is_delivered = |signal: &Signal| self.findings(*signal).any(|finding| *finding == Finding::Delivers);
            let signals: Vec<&str> = Signal::ALL.into_iter().filter(is_delivered).map(Signal::name).collect();
            if let Some(text) = self.gap(signals.is_empty()) {
                return Ruling::plain(Verdict::CannotBeJudged, text);
            }
            let signals = match signals.as_slice() {
                [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
                _ => signals.concat(),
            };
            let exception = match self.count(Vote::loses) {
                0 => String::new(),
                losing => format!(" Data is lost on {}, too few to blame the version.", agents(losing)),
            };
            let is_declared = Signal::ALL.into_iter().any(|signal| self.change.expected_drop[signal] > 0);
            let but = if is_declared { ", apart from the expected drop" } else { "" };
            let agents = agents(delivering);
            let text = format!("The new revision delivers {signals} as expected on {agents}{but}.{exception}");
            Ruling::plain(Verdict::Ok, text)
        } else if waiting > 0 || self.votes.is_empty() {
            Ruling::plain(Verdict::Pending, "The gate waits for the own metrics of the new revision.".into())
        } else if self.count(|vote| matches!(vote, Vote::Judged(_) | Vote::Idle)) > 0 {
            Ruling::plain(
                Verdict::TooLittleTraffic,
                "The data cannot be judged: the new revision has too little traffic.".into(),
            )
        } else {
            Ruling::plain(
                Verdict::NotReporting,
                "The data cannot be judged: no agent on the new revision has reported its own metrics yet.".into(),
            )
        }
    }

    /// Explains why half of the agents with a signal cannot show its loss. A signal that no exporter counts may only
    /// feed a connector, so it matters only if it `is_alone`.
    fn gap(&self, is_alone: bool) -> Option<String> {
        let sentences = Signal::ALL.into_iter().filter_map(|signal| {
            let gaps =
                self.findings(signal).filter_map(|it| if let Finding::Unjudged(gap) = it { Some(gap) } else { None });
            let gaps: Vec<_> = gaps.filter(|gap| is_alone || **gap != Gap::Uncounted).collect();
            let delivering = self.findings(signal).filter(|finding| **finding == Finding::Delivers).count();
            let reason = match commonest(&gaps).filter(|_| gaps.len() >= delivering)? {
                Gap::Unconfirmed(id, reason) => format!("exporter `{id}` {reason}"),
                Gap::Unknown(id) => format!("items vanish, and `{id}` is an unknown component without counters"),
                Gap::Uncounted => "no exporter counts them".to_owned(),
            };
            Some(format!("The delivery of {signal} cannot be judged: {reason}."))
        });
        sentences.reduce(|text, sentence| format!("{text} {sentence}"))
    }

    /// Counts the agents without a known past that have shown nothing yet, but have not made three exports either.
    fn unproven(&self) -> usize {
        let is_unproven = |(canary, vote): &(&Canary, &Vote)| {
            let is_quiet =
                matches!(vote, Vote::Judged(_)) && vote.findings().all(|(_, found)| *found == Finding::Quiet);
            is_quiet && canary.evidence.past.is_none() && canary.intervals() < INTERVALS
        };
        self.new.iter().zip(self.votes).filter(is_unproven).count()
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

fn whole(agents: usize) -> u32 {
    u32::try_from(agents).unwrap_or(u32::MAX)
}

/// Returns the place where an operator should look first. `declared` is the percentage that may be dropped.
fn advice(cause: Cause, declared: u8) -> String {
    let advice = match cause {
        Cause::Failing => "Check the exporter's credentials, path and queue size.",
        Cause::Stuck => "Check the exporter's endpoint and TLS settings.",
        Cause::Refusing => "Check the memory limiter and the exporters' queue sizes.",
        Cause::Backlog => "Check the exporter's batch size and number of consumers.",
        _ if cause.may_be_intended() && declared > 0 => {
            return format!("That is more than the expected drop of {declared} %.");
        }
        Cause::Filtered | Cause::Missing => "If that is intended, declare it as an expected drop.",
        Cause::Silent => "Check the receiver's endpoint and its pipelines.",
        Cause::Fallen => {
            "Check the receiver's targets and parsers. If that is intended, declare it as an expected drop."
        }
        Cause::Unmade => "Check the connectors and their input. If that is intended, declare it as an expected drop.",
    };
    advice.to_owned()
}

fn agents(count: usize) -> String {
    if count == 1 { "1 agent".into() } else { format!("{count} agents") }
}
