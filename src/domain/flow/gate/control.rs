//! The agents on the old revision, which show whether a loss is the new revision's fault.

use ampora_comparison::Rate;

use super::{
    evidence::{Evidence, MIN_ITEMS},
    finding::SignalCheck,
    past::{Past, is_steady},
};
use crate::{
    export::Kind,
    loss::{Cause, Loss},
    signal::Signal,
};

/// The share of their accepted items that agents on the old revision usually export. Both bounds are medians, so that a
/// single agent cannot distort them.
#[derive(Clone, Copy, Debug)]
pub(super) struct UsualShare {
    /// The lower median; `None` with a single agent.
    pub(super) low: Option<f64>,
    /// The upper median.
    pub(super) high: f64,
}

/// The evidence of the agents on the old revision.
#[derive(Clone, Copy)]
pub(super) struct Control<'a> {
    agents: &'a [Evidence],
}

impl<'a> Control<'a> {
    pub(super) fn new(agents: &'a [Evidence]) -> Self {
        Self { agents }
    }

    /// Iterates over the agents that have exported recently.
    pub(super) fn reporting(self) -> impl Iterator<Item = &'a Evidence> {
        self.agents.iter().filter(|evidence| evidence.is_fresh())
    }

    /// Returns whether no agent reports, but an owner may still hear from one.
    pub(super) fn is_awaited(self) -> bool {
        self.reporting().next().is_none() && self.agents.iter().any(Evidence::is_awaited)
    }

    /// Returns whether something holds for more than half of the agents.
    pub(super) fn mostly(self, holds: impl Fn(&Evidence) -> bool) -> bool {
        self.agents.iter().filter(|agent| holds(agent)).count() * 2 > self.agents.len()
    }

    /// Returns whether more than half of the agents report, and show no loss of a signal.
    pub(super) fn mostly_works(self, signal: Signal) -> bool {
        self.mostly(|agent| agent.is_fresh() && !has_loss(agent, signal))
    }

    /// Returns the current share of exported items among the agents that deliver a signal.
    pub(super) fn usual_share(self, signal: Signal) -> Option<UsualShare> {
        let delivering = self.reporting().filter(|agent| !has_loss(agent, signal));
        let shares = delivering.filter_map(|agent| {
            let process = agent.baseline();
            let known = (0..process.intervals()).map(|interval| process.counts(signal, interval));
            let complete =
                known.filter(|counts| counts.accepted >= MIN_ITEMS && counts.filtered > 0 && counts.is_accounted_for());
            let recent = complete.map(|counts| counts.exported() as f64 / counts.accepted as f64);
            recent.chain(agent.past.as_ref()?.share(signal)).reduce(f64::min)
        });
        let mut shares: Vec<f64> = shares.collect();
        shares.sort_by(f64::total_cmp);
        let high = *shares.get(shares.len() / 2)?;
        Some(UsualShare { low: (shares.len() > 1).then(|| shares[(shares.len() - 1) / 2]), high })
    }

    /// Returns a substitute past for canaries that have none, such as a new pod, or an agent whose owner has died.
    ///
    /// A component counts as steady if nine of ten agents have steady traffic in it, or have traffic and too few
    /// intervals to tell. The rates are those of a quiet agent, at the tenth percentile.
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
        let reported = || self.agents.iter().filter(|agent| agent.past.is_some());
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

    /// Counts the agents that lose the signal after it has arrived, among those and the ones that deliver it.
    fn rate_of_delivery(self, loss: &Loss, lasted_ms: u64) -> Rate {
        let signal = loss.signal;
        // A slow backend fills the queues of all agents, and those of the busiest overflow first.
        let may_be_slow_backend = matches!(loss.cause, Cause::Backlog | Cause::Failing | Cause::Refusing);
        let mut losing = 0;
        let mut lagging = 0;
        let mut delivering_in_latest = 0;
        let mut delivering_in_previous = 0;
        for agent in self.reporting() {
            if may_be_slow_backend && SignalCheck::of_control(agent, agent.baseline(), signal).may_have_backlog() {
                lagging += 1;
                losing += 1;
            } else if has_loss(agent, signal) {
                losing += 1;
            } else {
                let latest_ms = agent.process.lengths_ms[0];
                let is_within_loss = agent.age_ms.is_some_and(|age_ms| age_ms.saturating_add(latest_ms) <= lasted_ms);
                delivering_in_latest += u32::from(is_within_loss && has_delivered(agent, loss, 0));
                delivering_in_previous += u32::from(has_delivered(agent, loss, 1));
            }
        }
        // Agents export at different moments. A delivery in the latest interval shows that no outage began with the
        // loss, and one in the interval before shows that none has just ended.
        let delivering = u32::min(delivering_in_latest, delivering_in_previous);
        // A backlog takes minutes to show, so the other agents may be about to have it too.
        let unaffected = if lagging * 2 >= delivering { 0 } else { delivering };
        Rate::among(losing, losing + unaffected)
    }

    /// Counts the agents on which the source of a loss has dried up too, among those that have that source.
    fn rate_at_source(self, loss: &Loss, kind: Kind) -> Rate {
        let mut rate = Rate::default();
        for is_flowing in self.reporting().filter_map(|agent| is_source_flowing(agent, loss, kind)) {
            rate.signs += u32::from(!is_flowing);
            rate.exposure += 1;
        }
        rate
    }
}

/// Returns `true` if an agent on the old revision has sent, in this interval, the items that a canary loses.
fn has_delivered(agent: &Evidence, loss: &Loss, interval: usize) -> bool {
    let process = &agent.process;
    if interval >= process.intervals() {
        return false;
    }
    // If the old revision has the same exporter, only that exporter shows whether its backend works.
    if !matches!(loss.cause, Cause::Refusing | Cause::Filtered)
        && let Some(id) = &loss.component
        && let Some(exporter) = process.find(Kind::Exporter, loss.signal, id)
    {
        return exporter.steps[interval].passed > 0;
    }
    process.counts(loss.signal, interval).sent > 0
}

/// Returns whether a source that is dry on a canary has its usual traffic on an agent of the control. Returns `None` if
/// the agent lacks the source, or cannot tell.
fn is_source_flowing(agent: &Evidence, loss: &Loss, kind: Kind) -> Option<bool> {
    let process = agent.baseline();
    let source = process.find(kind, loss.signal, loss.component.as_ref()?)?;
    if process.intervals() <= 1 || source.activity == 0 {
        return None;
    }
    let items = |interval: usize| u64::from(source.steps[interval].passed);
    let expected = agent
        .past
        .as_ref()
        .and_then(|past| Some(past.expected(past.find(kind, loss.signal, &source.id)?, process.lengths_ms[0])));
    let has_kept_its_rate = if loss.cause == Cause::Fallen {
        // The latest export of this agent may show only the beginning of a fall, so the limit is stricter.
        process.is_even(0..process.intervals(), items)
            && expected.is_none_or(|expected| items(0) as f64 * 1.5 >= expected)
    } else {
        loss.cause == Cause::Silent || expected.is_none_or(|expected| items(0) as f64 * 2.0 >= expected)
    };
    let has_traffic_now = source.activity & 1 == 1;
    Some(has_traffic_now && is_steady(source, process.seen_intervals) && has_kept_its_rate)
}

/// Returns `true` if an agent on the old revision loses a signal, or did so in the last minutes.
fn has_loss(agent: &Evidence, signal: Signal) -> bool {
    [&agent.process, agent.baseline()]
        .into_iter()
        .any(|process| SignalCheck::of_control(agent, process, signal).has_loss())
}
