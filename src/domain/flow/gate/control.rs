//! The agents on the old release, which show whether a loss is the new release's fault.

use ampora_comparison::Rate;

use super::{
    evidence::{Evidence, MIN_ITEMS, Past, is_steady},
    finding::Case,
};
use crate::{
    export::Kind,
    loss::{Cause, Loss},
    signal::Signal,
};

/// The middle of the shares of exported items on the old release. One agent alone can move neither end past the others.
#[derive(Clone, Copy, Debug)]
pub(super) struct UsualShare {
    /// The lower median; `None` with a single agent.
    pub(super) low: Option<f64>,
    /// The upper median.
    pub(super) high: f64,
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

    /// Returns whether more than half of the agents report, and show no loss of a signal.
    pub(super) fn mostly_works(self, signal: Signal) -> bool {
        self.mostly(|agent| agent.is_fresh() && !suffers(agent, signal))
    }

    /// Returns the current share of exported items among the agents that deliver a signal.
    pub(super) fn usual_share(self, signal: Signal) -> Option<UsualShare> {
        let delivering = self.reporting().filter(|agent| !suffers(agent, signal));
        let shares = delivering.filter_map(|agent| {
            let process = agent.baseline();
            let known = (0..process.intervals()).map(|interval| process.counts(signal, interval));
            let complete = known.filter(|it| it.accepted >= MIN_ITEMS && it.filtered > 0 && it.is_accounted_for());
            let recent = complete.map(|it| it.exported() as f64 / it.accepted as f64);
            recent.chain(agent.past.as_ref()?.share(signal)).reduce(f64::min)
        });
        let mut shares: Vec<f64> = shares.collect();
        shares.sort_by(f64::total_cmp);
        let high = *shares.get(shares.len() / 2)?;
        Some(UsualShare { low: (shares.len() > 1).then(|| shares[(shares.len() - 1) / 2]), high })
    }

    /// Returns a past for canaries that have none: a new pod, or an agent whose owner has died. A component is steady
    /// in it if it is, or may turn out to be, on nine of ten agents. Its rates are those of a quiet agent.
    pub(super) fn usual_past(self) -> Option<Past> {
        let processes = || self.reporting().map(Evidence::baseline);
        let mut past = Past::of(processes().max_by_key(|process| process.components.len())?);
        for component in &mut past.components {
            let steady = processes().filter(|process| {
                let same = process.find(component.kind, component.signal, &component.id);
                same.is_some_and(|same| {
                    is_steady(same, process.seen_intervals) || (process.intervals() < 2 && same.passed > 0)
                })
            });
            component.steady = steady.count() * 10 >= processes().count() * 9;
        }
        let pasts: Vec<_> = processes().filter(|process| process.intervals() > 0).map(Past::of).collect();
        for signal in Signal::ALL {
            let mut rates: Vec<_> = pasts.iter().map(|past| past.per_minute[signal]).collect();
            rates.sort_by_key(|rates| rates.traffic());
            past.per_minute[signal] = rates.get(rates.len() / 10).copied().unwrap_or_default();
        }
        Some(past)
    }

    /// Returns whether half of the agents that reported before the offer have missed an export recently.
    pub(super) fn stopped_reporting(self) -> bool {
        let reported = || self.0.iter().filter(|agent| agent.past.is_some());
        let late = reported().filter(|agent| agent.has_missed_an_export()).count();
        late > 0 && late * 2 >= reported().count()
    }

    /// Counts the agents that show a loss, among those that could. The loss has lasted for at least `lasted_ms`.
    pub(super) fn rate(self, loss: &Loss, lasted_ms: u64) -> Rate {
        match loss.cause.source() {
            Some(kind) => self.rate_at_source(loss, kind),
            None => self.rate_of_delivery(loss, lasted_ms),
        }
    }

    fn rate_of_delivery(self, loss: &Loss, lasted_ms: u64) -> Rate {
        let signal = loss.signal;
        let mut suffering = 0;
        let mut lagging = 0;
        let mut delivering = [0; 2];
        for evidence in self.reporting() {
            let process = &evidence.process;
            // A slow backend fills the queues of all agents, and those of the busiest overflow first.
            let lags = [Cause::Backlog, Cause::Failing, Cause::Refusing].contains(&loss.cause)
                && Case::of_control(evidence, evidence.baseline(), signal).may_have_backlog();
            let suffers = lags || suffers(evidence, signal);
            suffering += u32::from(suffers);
            lagging += u32::from(lags);
            // If the old release has the same exporter, only that exporter speaks for its backend.
            let same = loss.component.as_ref().and_then(|id| process.find(Kind::Exporter, signal, id));
            let same = same.filter(|_| ![Cause::Refusing, Cause::Filtered].contains(&loss.cause));
            let is_recent = evidence.age_ms.is_some_and(|ms| ms.saturating_add(process.lengths_ms[0]) <= lasted_ms);
            for (interval, agents) in delivering.iter_mut().enumerate().take(process.intervals()) {
                let sent =
                    same.map_or(process.counts(signal, interval).sent, |same| same.steps[interval].passed.into());
                *agents += u32::from(sent > 0 && !suffers && (is_recent || interval > 0));
            }
        }
        // Agents export at different moments. A delivery in the latest interval shows that no outage began with the
        // loss, and one in the interval before shows that none has just ended.
        let working = delivering[0].min(delivering[1]);
        // A backlog takes minutes to show, so the other agents may be about to have it too.
        Rate::among(suffering, suffering + if lagging * 2 >= working { 0 } else { working })
    }

    fn rate_at_source(self, loss: &Loss, kind: Kind) -> Rate {
        let sources = self.reporting().filter_map(|agent| {
            let process = agent.baseline();
            let source = process.find(kind, loss.signal, loss.component.as_ref()?)?;
            let items = |interval: usize| u64::from(source.steps[interval].passed);
            let before = agent
                .past
                .as_ref()
                .and_then(|past| Some(past.expected(past.find(kind, loss.signal, &source.id)?, process.lengths_ms[0])));
            // The latest export of this agent may show only the beginning of a fall.
            let has_held = if loss.cause == Cause::Fallen {
                process.is_even(0..process.intervals(), items)
                    && before.is_none_or(|before| items(0) as f64 * 1.5 >= before)
            } else {
                loss.cause == Cause::Silent || before.is_none_or(|before| items(0) as f64 * 2.0 >= before)
            };
            let flows = source.activity & 1 == 1 && is_steady(source, process.seen_intervals);
            (process.intervals() > 1 && source.activity != 0).then_some(flows && has_held)
        });
        sources.fold(Rate::default(), |rate, flows| Rate {
            signs: rate.signs + u32::from(!flows),
            exposure: rate.exposure + 1,
        })
    }
}

/// Returns `true` if an agent on the old revision loses a signal, or did so in the last minutes.
fn suffers(agent: &Evidence, signal: Signal) -> bool {
    [&agent.process, agent.baseline()].into_iter().any(|process| Case::of_control(agent, process, signal).suffers())
}
