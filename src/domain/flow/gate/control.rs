//! The agents on the old release, which show whether a loss is the new release's fault.

use super::{
    evidence::{Evidence, Past, is_steady},
    finding::Case,
};
use crate::{
    loss::{Cause, Loss},
    sample::Kind,
    signal::Signal,
};

/// The state of the old release at the place where the new one loses data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// This many agents show that the old release works.
    Works(usize),
    Suffers,
    /// Its agents have had no traffic there, or may have the same backlog, or their exports are still to come.
    Unknown,
    /// No agent runs it, or none reports its metrics.
    Absent,
}

#[derive(Clone, Copy)]
pub(super) struct Control<'a>(pub(super) &'a [Evidence]);

impl<'a> Control<'a> {
    pub(super) fn reporting(self) -> impl Iterator<Item = &'a Evidence> {
        self.0.iter().filter(|evidence| evidence.is_fresh())
    }

    /// Returns whether no agent reports, but an owner may still hear from one.
    pub(super) fn is_awaited(self) -> bool {
        self.reporting().next().is_none() && self.0.iter().any(Evidence::is_awaited)
    }

    /// Returns whether something holds for more than half of the agents.
    pub(super) fn mostly(self, holds: impl Fn(&Evidence) -> bool) -> bool {
        self.0.iter().filter(|agent| holds(agent)).count() * 2 > self.0.len()
    }

    /// Returns the lower median of the agents' shares of exported items. One agent alone cannot raise it.
    pub(super) fn usual_share(self, signal: Signal) -> Option<f64> {
        let mut shares: Vec<f64> = self.reporting().filter_map(|agent| agent.past.as_ref()?.share(signal)).collect();
        shares.sort_by(f64::total_cmp);
        (shares.len() > 1).then(|| shares[(shares.len() - 1) / 2])
    }

    /// Returns a past for canaries that have lost theirs with their owner. A component is steady in it if it is, or
    /// may turn out to be, on nine of ten agents.
    pub(super) fn usual_past(self) -> Option<Past> {
        let processes = || self.reporting().map(|agent| &agent.process);
        let mut past = Past::of(processes().max_by_key(|process| process.components.len())?);
        for component in &mut past.components {
            let steady = processes().filter(|process| {
                let same = process.find(component.kind, component.signal, &component.id);
                same.is_some_and(|same| is_steady(same, process.seen) || (process.intervals() < 2 && same.passed > 0))
            });
            component.steady = steady.count() * 10 >= processes().count() * 9;
        }
        Some(past)
    }

    /// Returns whether half of the agents that reported before the offer have missed an export recently.
    pub(super) fn stopped_reporting(self) -> bool {
        let reported = || self.0.iter().filter(|agent| agent.past.is_some());
        let late = reported().filter(|agent| agent.has_missed_an_export()).count();
        late > 0 && late * 2 >= reported().count()
    }

    /// Compares at the place of a loss that has lasted for at least `lasted_ms`.
    pub(super) fn compare(self, loss: &Loss, lasted_ms: u64) -> Comparison {
        if !self.0.iter().any(|agent| agent.is_fresh() || agent.is_awaited() || agent.past.is_some()) {
            Comparison::Absent
        } else if loss.cause == Cause::Silent {
            self.compare_reception(loss)
        } else {
            self.compare_delivery(loss, lasted_ms)
        }
    }

    fn compare_delivery(self, loss: &Loss, lasted_ms: u64) -> Comparison {
        let signal = loss.signal;
        let (mut active, mut suffering, mut lagging, mut delivering) = (0, 0, 0, [0; 2]);
        for evidence in self.reporting() {
            let process = &evidence.process;
            let intervals = process.intervals();
            let case =
                Case { evidence, signal, intervals, usual_share: None, usual_past: None, kept: 1.0, touched: false };
            let suffers = case.suffers();
            active += usize::from(suffers || (0..intervals).any(|interval| case.had_traffic(interval)));
            suffering += usize::from(suffers);
            lagging += usize::from(loss.cause == Cause::Backlog && case.may_have_backlog());
            // If the old release has the same exporter, only that exporter speaks for its backend.
            let same = loss.component.as_ref().and_then(|id| process.find(Kind::Exporter, signal, id));
            let same = same.filter(|_| ![Cause::Refusing, Cause::Filtered].contains(&loss.cause));
            let is_recent = evidence.age_ms.is_some_and(|ms| ms.saturating_add(process.lengths_ms[0]) <= lasted_ms);
            for (interval, agents) in delivering.iter_mut().enumerate().take(intervals) {
                let sent =
                    same.map_or(process.counts(signal, interval).sent, |same| same.steps[interval].passed.into());
                *agents += usize::from(sent > 0 && !suffers && (is_recent || interval > 0));
            }
        }
        // Agents export at different moments. A delivery in the latest interval shows that no outage began with the
        // loss, and one in the interval before shows that none has just ended.
        match delivering {
            _ if suffering * 10 > active => Comparison::Suffers,
            _ if lagging > 0 && lagging * 2 >= active => Comparison::Unknown,
            [0, _] | [_, 0] => Comparison::Unknown,
            [latest, _] => Comparison::Works(latest),
        }
    }

    fn compare_reception(self, loss: &Loss) -> Comparison {
        let receivers = self.reporting().filter_map(|agent| {
            let receiver = agent.process.find(Kind::Receiver, loss.signal, loss.component.as_ref()?)?;
            (agent.process.intervals() > 1 && receiver.activity != 0).then_some((receiver, agent.process.seen))
        });
        let (mut all, mut steady) = (0, 0);
        for (receiver, seen) in receivers {
            all += 1;
            steady += usize::from(receiver.activity & 1 == 1 && is_steady(receiver, seen));
        }
        match all {
            0 => Comparison::Unknown,
            _ if steady * 10 >= all * 9 => Comparison::Works(steady),
            _ => Comparison::Suffers,
        }
    }
}
