//! The state that an agent's *owner*, the node that holds its session, keeps between two exports of the collector's own
//! metrics.
//!
//! A *process* is one run of the collector. The agent's *past* is the baseline with which the data gate compares a new
//! revision.

use std::{num::NonZeroU64, sync::Arc};

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::{
    buffers::Buffers,
    export::{Export, Kind, Reading},
    gate::{DEFAULT_INTERVAL_MS, Evidence, FREQUENT_INTERVAL_MS, Minutes, Past, overdue_ms},
    hour::{AgentPoint, Hour, MINUTE_MS},
    process::Process,
    report::{Delta, Report, State, Window},
    signal::{PerSignal, Signal},
    wiring::CounterSemantics,
};

/// An export arrives at most this long after it was made: the collector gives up after that.
const MAX_DELAY_MS: u64 = 30_000;
/// A pinned past expires if nobody asks for it for this long. During a rollout, the data gate asks more often.
const PINNED_PAST_MS: u64 = 60_000;
/// The most cores that a collector can use.
const MAX_CORES: f64 = 4096.0;
/// A process with a shorter interval between its exports is also followed in whole minutes.
const SHORT_INTERVAL_MS: u64 = 30_000;
/// The shortest time that counts as such a minute.
const MINUTE_MIN_MS: u64 = 55_000;

/// The present traffic of an agent, by which a rollout chooses its canaries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentTraffic {
    /// The items of all signals that its receivers accept or refuse in a minute.
    pub items_per_minute: u64,
    /// Its receivers and exporters that have had traffic in the last minutes.
    pub components: Vec<(Kind, Signal, Arc<str>)>,
}

/// The recent exports of one agent. It takes about 3 kB for a collector with three pipelines.
///
/// All instants that its methods take and return are times of the owner's clock. The agent's clock only tells
/// processes apart and measures intervals.
///
/// A track is encoded for the next owner of its agent, without the wiring and the chart of the last hour.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Track {
    watched_since: WallTime,
    interval_ms: u64,
    latest: Option<Latest>,
    process: Process,
    minutes: Option<Box<Minutes>>,
    buffers: Buffers,
    /// The time for which the current process has had traffic.
    busy_ms: u64,
    #[serde(skip)]
    wiring: Arc<CounterSemantics>,
    pinned_past: Option<Box<PinnedPast>>,
    /// The agent's own start time of the process before the current one; zero if there was none.
    previous_start: WallTime,
    /// Whether the current process may serve as a baseline; see `set_proven`.
    is_proven: bool,
    /// Whether the agent has been offered files since its current process began.
    expects_restart: bool,
    earlier: Option<Earlier>,
    #[serde(skip)]
    hour: Hour,
}

/// The latest export.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Latest {
    /// The start of the process and the time of the export, by the agent's clock.
    start: WallTime,
    at: WallTime,
    /// The same two instants by the owner's clock.
    began: WallTime,
    arrived: WallTime,
    memory_bytes: Option<NonZeroU64>,
    cpu_ms: Option<u64>,
    cpu_cores: Option<f64>,
}

/// A baseline from the current process, which is kept while the data gate keeps asking for evidence.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PinnedPast {
    past: Past,
    last_asked: WallTime,
}

/// A process that has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Earlier {
    began: WallTime,
    ended: WallTime,
    past: Past,
}

impl Track {
    /// Returns the track of an agent that this node has owned since `since`, and that has exported nothing yet.
    pub fn new(since: WallTime) -> Self {
        Self {
            watched_since: since,
            interval_ms: DEFAULT_INTERVAL_MS,
            latest: None,
            process: Process::default(),
            minutes: None,
            buffers: Buffers::default(),
            busy_ms: 0,
            wiring: Arc::default(),
            pinned_past: None,
            previous_start: WallTime::ZERO,
            is_proven: true,
            expects_restart: false,
            earlier: None,
            hour: Hour::default(),
        }
    }

    /// Says whether the current process runs a *proven* revision: the one to which the agent would roll back. Only such
    /// a process serves as a baseline, because a second attempt with the same fault would otherwise look as good as the
    /// first. Call this before each call of `record` and `evidence`.
    pub fn set_proven(&mut self, is_proven: bool) {
        self.is_proven = is_proven;
    }

    /// Notes an offer that restarts the collector. The next process of a frequent reporter may have the usual interval.
    pub fn expect_restart(&mut self) {
        self.expects_restart = true;
    }

    /// Sets the meaning of the counters. Call it before each export.
    pub fn set_wiring(&mut self, wiring: &Arc<CounterSemantics>) {
        self.wiring = Arc::clone(wiring);
    }

    /// Takes an export that arrived at `now`, and returns the items since the previous one.
    ///
    /// Returns `None` for a duplicate, for an export that a later one has overtaken, for counters that fell or grew
    /// absurdly, and for the first export of a process whose earlier exports went to another owner.
    pub fn record(&mut self, export: &Export, now: WallTime) -> Option<Delta> {
        let uptime_ms = export.at.ms_since(export.start);
        let (began, elapsed_ms, cpu_before) = match self.latest {
            Some(latest) if latest.start == export.start => {
                (latest.began, Some(self.elapsed_ms(&latest, export, now)?), latest.cpu_ms)
            }
            Some(latest) if self.is_from_earlier_process(&latest, export, now) => return None,
            latest => {
                let watched_ms = now.ms_since(latest.map_or(self.watched_since, |latest| latest.arrived));
                let is_new = uptime_ms <= watched_ms.max(DEFAULT_INTERVAL_MS).saturating_add(MAX_DELAY_MS);
                self.end_process();
                (now - uptime_ms, Some(uptime_ms).filter(|ms| is_new && *ms > 0), Some(0))
            }
        };
        let cpu_cores = || Some(export.cpu_ms?.checked_sub(cpu_before?)? as f64 / elapsed_ms? as f64);
        let cpu_cores = cpu_cores().filter(|cores| *cores <= MAX_CORES);
        let Export { start, at, memory_bytes, cpu_ms, .. } = *export;
        self.latest = Some(Latest {
            start,
            at,
            began,
            arrived: now,
            memory_bytes: memory_bytes.and_then(NonZeroU64::new),
            cpu_ms,
            cpu_cores,
        });
        let readings = self.buffers.resolve(&export.readings, elapsed_ms, &self.wiring);
        if !self.process.advance(&readings, elapsed_ms) {
            self.minutes = None;
            return None;
        }
        self.follow_minutes(&readings, uptime_ms);
        if self.process.components.iter().any(|component| component.activity & 1 == 1) {
            self.busy_ms = self.busy_ms.saturating_add(self.process.lengths_ms[0]);
        }
        self.interval_ms = self.process.usual_length_ms().unwrap_or_else(|| {
            // A new process may export less often than the one before.
            self.interval_ms.max(self.process.lengths_ms[0].min(DEFAULT_INTERVAL_MS))
        });
        let delta = Window::latest(&self.process, &self.wiring).delta();
        let point = AgentPoint {
            at: now,
            signals: PerSignal::from_fn(|signal| delta.signals[signal].per_second(delta.elapsed_ms)),
            queue_share: PerSignal::from_fn(|signal| self.process.queue_share(signal)),
            memory_bytes: memory_bytes.unwrap_or(0),
            cpu_cores: cpu_cores.unwrap_or(0.0),
        };
        self.hour.record(&point, delta.elapsed_ms);
        Some(delta)
    }

    /// Adds the interval that has just been recorded to the minutes of a process that exports often.
    fn follow_minutes(&mut self, readings: &[Reading], uptime_ms: u64) {
        let elapsed_ms = self.process.lengths_ms[0];
        if let Some(minutes) = &mut self.minutes {
            minutes.pending_ms += elapsed_ms;
            if minutes.pending_ms >= MINUTE_MIN_MS {
                let length_ms = std::mem::take(&mut minutes.pending_ms);
                minutes.process.advance(readings, Some(length_ms));
            }
        } else if elapsed_ms < SHORT_INTERVAL_MS {
            let mut minutes = Minutes::default();
            if elapsed_ms == uptime_ms {
                // The interval began with the process, whose counters were zero then.
                minutes.pending_ms = elapsed_ms;
            } else {
                minutes.process.advance(readings, None);
            }
            self.minutes = Some(Box::new(minutes));
        }
    }

    /// Returns the time since the latest export of the same process; `None` if the export is not later.
    fn elapsed_ms(&self, latest: &Latest, export: &Export, now: WallTime) -> Option<u64> {
        let by_agent = export.at.ms_since(latest.at);
        let by_owner = now.ms_since(latest.arrived);
        if by_agent > 0 {
            let has_jumped = by_agent.abs_diff(by_owner) > MAX_DELAY_MS && by_owner > 0;
            return Some(if has_jumped { by_owner } else { by_agent });
        }
        // The export was overtaken, unless it comes so late that the agent's clock must have been set back.
        (export.at != latest.at && by_owner > MAX_DELAY_MS.min(self.interval_ms / 2)).then_some(by_owner)
    }

    fn is_from_earlier_process(&self, latest: &Latest, export: &Export, now: WallTime) -> bool {
        (self.previous_start == export.start && export.start > WallTime::ZERO)
            || (export.start < latest.start && now.ms_since(latest.arrived) < MAX_DELAY_MS)
    }

    fn end_process(&mut self) {
        let process = std::mem::take(&mut self.process);
        let minutes = self.minutes.take();
        self.buffers = Buffers::default();
        self.busy_ms = 0;
        self.expects_restart = false;
        self.pinned_past = None;
        let Some(latest) = self.latest else {
            return;
        };
        self.previous_start = latest.start;
        // A process that hardly ran says less about the agent than the one before it.
        if self.is_proven && (self.earlier.is_none() || process.intervals() >= 2) {
            let past = Past::with_minutes(&process, minutes.as_deref());
            self.earlier = Some(Earlier { began: latest.began, ended: latest.arrived, past });
        } else if let Some(earlier) = &mut self.earlier {
            earlier.ended = latest.arrived;
        }
    }

    /// Returns the instant at which the process of the latest export began.
    pub fn process_began(&self) -> Option<WallTime> {
        self.latest.map(|latest| latest.began)
    }

    /// Returns the time for which the current process has had traffic, as far as this node has seen it.
    pub fn busy_ms(&self) -> u64 {
        self.busy_ms
    }

    /// Returns the traffic of the last minutes; `None` if no rate is known yet, or the track is stale.
    pub fn traffic(&self, now: WallTime) -> Option<AgentTraffic> {
        self.fresh(now)?;
        let process = Minutes::baseline(self.minutes.as_deref(), &self.process);
        let known = 0..process.intervals();
        let elapsed_ms: u64 = process.lengths_ms[known.clone()].iter().sum();
        let mut traffic = AgentTraffic::default();
        for component in process.components.iter().filter(|component| component.kind != Kind::Processor) {
            let (passed, dropped) = component.items(known.clone());
            if component.kind == Kind::Receiver {
                traffic.items_per_minute += (passed + dropped) * MINUTE_MS / elapsed_ms.max(1);
            }
            if passed + dropped > 0 {
                traffic.components.push((component.kind, component.signal, Arc::clone(&component.id)));
            }
        }
        Some(traffic)
    }

    /// Returns the instant from which the track is stale, unless another export arrives: three exports are missed.
    pub fn stale_at(&self) -> Option<WallTime> {
        // An interval far below that of a frequent reporter is the host's own, which the next process has too.
        let may_slow_down = self.expects_restart && self.interval_ms >= FREQUENT_INTERVAL_MS / 2;
        let interval_ms = if may_slow_down { self.interval_ms.max(DEFAULT_INTERVAL_MS) } else { self.interval_ms };
        self.latest.map(|latest| latest.arrived + overdue_ms(interval_ms))
    }

    fn fresh(&self, now: WallTime) -> Option<Window<'_>> {
        if now < self.stale_at()? { Window::current(&self.process, &self.wiring) } else { None }
    }

    /// Returns the current rates of the receivers; `None` if no rate is known yet, or the track is stale.
    pub fn receivers(&self, now: WallTime) -> Option<Vec<crate::ReceiverRates>> {
        self.fresh(now).map(Window::receivers)
    }

    /// Returns the state; `None` if no rate is known yet, or the track is stale.
    pub fn state(&self, now: WallTime) -> Option<State> {
        self.fresh(now).map(Window::state)
    }

    /// Returns the IDs of the exporters that hold a queue and send nothing; none whenever [`Self::state`] is `None`.
    pub fn stuck_exporters(&self, now: WallTime) -> impl Iterator<Item = &Arc<str>> {
        self.fresh(now).into_iter().flat_map(Window::stuck).map(|exporter| &exporter.id)
    }

    /// Returns the items behind the current rates, for [`Sums`](crate::Sums); `None` whenever [`Self::state`] is.
    pub fn delta(&self, now: WallTime) -> Option<Delta> {
        self.fresh(now).map(Window::delta)
    }

    /// Returns the last known rates, even if they are stale.
    pub fn report(&self, now: WallTime) -> Option<Report> {
        let latest = self.latest?;
        let window = Window::current(&self.process, &self.wiring)?;
        Some(Report {
            state: window.state(),
            loss: Signal::ALL.into_iter().find_map(|signal| window.loss(signal)),
            at: latest.arrived,
            stale: self.fresh(now).is_none(),
            interval_ms: self.interval_ms,
            signals: PerSignal::from_fn(|signal| window.counts(signal).per_second(window.elapsed_ms())),
            receivers: window.receivers(),
            processors: window.processors(),
            exporters: window.exporters(),
            memory_bytes: latest.memory_bytes.map(NonZeroU64::get),
            cpu_cores: latest.cpu_cores,
        })
    }

    /// Returns the minutes of the last hour, oldest first. A minute without an export is left out.
    pub fn series(&self, now: WallTime) -> Vec<AgentPoint> {
        self.hour.points(now)
    }

    /// Returns the evidence for the data gate.
    ///
    /// A process that began before `offered` is the agent's past, so `offered` must not be later than the restart
    /// that applied the revision. For an agent on the old revision, pass the start of the stage: its past is then the
    /// time before the gate began to ask, so that a source which falls for all agents shows on both sides.
    pub fn evidence(&mut self, offered: WallTime, now: WallTime) -> Evidence {
        let nothing = Evidence::none(self.watched_since, offered, now);
        let Some(latest) = self.latest else {
            return nothing;
        };
        let restarted = latest.began >= offered;
        let was_reporting = |ended: WallTime| ended + overdue_ms(self.interval_ms) > offered;
        let past = if restarted {
            let earlier = self.earlier.as_ref().filter(|earlier| earlier.began < offered);
            earlier.filter(|earlier| was_reporting(earlier.ended)).map(|earlier| earlier.past.clone())
        } else {
            let proven = if self.is_proven { None } else { self.earlier.as_ref().map(|earlier| earlier.past.clone()) };
            was_reporting(latest.arrived).then(|| proven.unwrap_or_else(|| self.pin_past(now)))
        };
        Evidence {
            process: self.process.clone(),
            restarted,
            uptime_ms: latest.arrived.ms_since(latest.began),
            age_ms: Some(now.ms_since(latest.arrived)),
            interval_ms: self.interval_ms,
            memory_bytes: latest.memory_bytes.map(NonZeroU64::get),
            past,
            minutes: self.minutes.clone(),
            ..nothing
        }
    }

    /// Returns a baseline from the current process. Once that covers enough intervals, it stays the same while the data
    /// gate keeps asking.
    fn pin_past(&mut self, now: WallTime) -> Past {
        let pinned = self.pinned_past.take();
        let kept = pinned.filter(|pinned| !pinned.past.is_brief && now.ms_since(pinned.last_asked) < PINNED_PAST_MS);
        let past =
            kept.map_or_else(|| Past::with_minutes(&self.process, self.minutes.as_deref()), |pinned| pinned.past);
        self.pinned_past = Some(Box::new(PinnedPast { past: past.clone(), last_asked: now }));
        past
    }
}

#[cfg(test)]
mod tests;
