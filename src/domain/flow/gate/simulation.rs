//! A simulated rollout to collectors with one pipeline for logs, which export their own metrics once a minute.
//!
//! Times are in seconds. The collectors' counters move as those of real ones do under each fault.

use std::ops::Range;

use rand::{Rng, SeedableRng, rngs::SmallRng};

use super::{Assessment, Canary, Change, Comparison, Evidence, Judgment, Verdict};
use crate::{
    Export, Kind, Reading, Track,
    testing::{reading, second},
};

const TICK: u64 = 10;
/// The time at which the canaries are offered the revision. They restart and confirm within two ticks.
pub(super) const OFFER: u64 = 2100;
/// The gate loses patience if the verdict is still `suspect` or `backend` at this time.
pub(super) const DEADLINE: u64 = OFFER + 2 * TICK + 300;
pub(super) const END: u64 = OFFER + 480;
/// The items that an exporter can send in a tick. A large burst takes half a minute.
const THROUGHPUT: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Traffic {
    Steady,
    /// Each agent gets bursts at random, on average one in this many seconds.
    Bursts(u32),
    /// Steady until this time.
    Until(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backend {
    Up,
    /// A wrong endpoint, a TLS mismatch or status 503: items are queued, and no failure is counted.
    Unreachable,
    /// Status 401: items fail at once.
    Rejecting,
    /// It takes half of the steady traffic.
    Slow,
}

/// The behavior of a collector under one revision.
#[derive(Clone, Debug)]
pub(super) struct Revision {
    pub(super) receives: bool,
    pub(super) refuses: bool,
    pub(super) reports: bool,
    pub(super) kept_percent: u64,
    /// Whether each exporter has a pipeline whose filter drops the items of the others.
    pub(super) routes_by_filter: bool,
    /// For each exporter, the part of the requests that it gets, in percent, and its backend.
    pub(super) exporters: Vec<(Range<u64>, Backend)>,
}

impl Default for Revision {
    fn default() -> Self {
        Self {
            receives: true,
            refuses: false,
            reports: true,
            kept_percent: 100,
            routes_by_filter: false,
            exporters: vec![(0..100, Backend::Up)],
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Rollout {
    pub(super) canaries: usize,
    pub(super) others: usize,
    pub(super) traffic: Traffic,
    /// The time for which the collectors have run before the offer, up to [`OFFER`].
    pub(super) past: u64,
    /// The times in which no agent has traffic.
    pub(super) lulls: Vec<Range<u64>>,
    pub(super) old: Revision,
    pub(super) new: Revision,
    /// If set, only the first canary behaves like this.
    pub(super) first_canary: Option<Revision>,
    pub(super) change: Change,
    /// The state of the last exporter's backend for all agents, for some time.
    pub(super) outage: (Range<u64>, Backend),
    /// At this time, some agents move to an owner that knows nothing about them.
    pub(super) node_killed: Option<u64>,
    /// Bit `n` is set if agent `n` is one of them.
    pub(super) moving: u16,
    /// The time in which no export reaches an owner.
    pub(super) exports_dropped: Range<u64>,
}

impl Default for Rollout {
    fn default() -> Self {
        Self {
            canaries: 2,
            others: 2,
            traffic: Traffic::Steady,
            past: 420,
            lulls: Vec::new(),
            old: Revision::default(),
            new: Revision::default(),
            first_canary: None,
            change: Change::default(),
            outage: (0..0, Backend::Up),
            node_killed: None,
            moving: 0x5555,
            exports_dropped: 0..0,
        }
    }
}

/// Returns a canary of the current stage, which exports once a minute.
pub(super) fn canary(evidence: Evidence, confirmed_ms_ago: Option<u64>) -> Canary {
    Canary { is_in_stage: true, ..Canary::new(evidence, confirmed_ms_ago) }
}

/// Judges a whole group, at a time at which the gate's patience has not run out.
fn assess(canaries: &[Canary], control: &[Evidence], change: &Change) -> Assessment {
    Comparison { canaries, control, change, unsampled_per_minute: Some(0), has_waited: false, is_doubt_overdue: false }
        .assess()
}

pub(super) fn verdict(canaries: &[Canary], control: &[Evidence], change: &Change) -> Judgment {
    assess(canaries, control, change).judgment
}

impl Rollout {
    /// Returns the judgments from the offer on, with their times, one for every second tick.
    pub(super) fn judgments(&self, seed: u64) -> impl Iterator<Item = (u64, Judgment)> {
        self.assessments(seed).map(|(now, assessment)| (now, assessment.judgment))
    }

    /// Like [`Self::judgments`], with the verdicts on the canaries.
    pub(super) fn assessments(&self, seed: u64) -> impl Iterator<Item = (u64, Assessment)> {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut agents: Vec<Agent<'_>> =
            (0..self.canaries + self.others).map(|n| Agent::new(self, n, &mut rng)).collect();
        (OFFER - self.past + TICK..=END).step_by(10).filter_map(move |now| {
            agents.iter_mut().for_each(|agent| agent.tick(now, &mut rng));
            (now >= OFFER && now.is_multiple_of(2 * TICK)).then(|| (now, self.judge(&mut agents, now)))
        })
    }

    /// Returns the judgment on which the stage passes, stops or pauses, with its time.
    pub(super) fn decision(&self, seed: u64) -> (u64, Judgment) {
        let decides = |(now, judgment): &(u64, Judgment)| match judgment.verdict {
            Verdict::Pending => false,
            Verdict::Suspect | Verdict::Backend => *now >= DEADLINE,
            Verdict::Ok
            | Verdict::Losing
            | Verdict::TooLittleTraffic
            | Verdict::NotReporting
            | Verdict::CannotBeJudged => true,
        };
        self.judgments(seed).find(decides).unwrap_or_else(|| panic!("seed {seed} stays pending: {self:?}"))
    }

    fn judge(&self, agents: &mut [Agent<'_>], now: u64) -> Assessment {
        let evidence = |agent: &mut Agent<'_>| agent.track.evidence(second(OFFER), second(now));
        let (new, old) = agents.split_at_mut(self.canaries);
        let new = new
            .iter_mut()
            .map(|agent| canary(evidence(agent), now.checked_sub(agent.restart).map(|seconds| seconds * 1000)));
        assess(&new.collect::<Vec<_>>(), &old.iter_mut().map(evidence).collect::<Vec<_>>(), &self.change)
    }
}

struct Agent<'a> {
    rollout: &'a Rollout,
    number: usize,
    revision: &'a Revision,
    restart: u64,
    /// The time for which the agent's retries lag behind the end of an outage.
    backoff: u64,
    start: u64,
    /// The receiver, the filter and the exporters.
    readings: Vec<Reading>,
    queues: Vec<u64>,
    track: Track,
}

impl<'a> Agent<'a> {
    fn new(rollout: &'a Rollout, number: usize, rng: &mut SmallRng) -> Self {
        let began = OFFER - rollout.past;
        let mut agent = Self {
            rollout,
            number,
            revision: &rollout.old,
            restart: if number < rollout.canaries { OFFER + rng.random_range(0..=2) * TICK } else { u64::MAX },
            backoff: rng.random_range(0..=4) * TICK,
            start: 0,
            readings: Vec::new(),
            queues: Vec::new(),
            track: Track::new(second(began)),
        };
        agent.run(&rollout.old, began + rng.random_range(0..6) * TICK);
        agent
    }

    fn run(&mut self, revision: &'a Revision, start: u64) {
        self.revision = revision;
        self.start = start;
        self.queues = vec![0; revision.exporters.len()];
        self.readings = vec![reading(Kind::Receiver, "otlp", 0, 0), reading(Kind::Processor, "filter", 0, 0)];
        self.readings.extend((0..revision.exporters.len()).map(|n| Reading {
            destination: Some(format!("backend-{n}:443").into()),
            queue_capacity: 1000,
            ..reading(Kind::Exporter, &format!("otlp/{n}"), 0, 0)
        }));
    }

    fn tick(&mut self, now: u64, rng: &mut SmallRng) {
        if self.rollout.node_killed == Some(now) && self.rollout.moving >> self.number & 1 == 1 {
            self.track = Track::new(second(now));
        }
        if now <= self.start {
            return;
        }
        self.pass_items(now, rng);
        if (now - self.start).is_multiple_of(60) || now == self.restart {
            self.export(now);
        }
        if now == self.restart {
            let first = if self.number == 0 { self.rollout.first_canary.as_ref() } else { None };
            self.run(first.unwrap_or(&self.rollout.new), now);
        }
    }

    fn offered_items(&self, now: u64, rng: &mut SmallRng) -> u64 {
        if !self.revision.receives || self.rollout.lulls.iter().any(|lull| lull.contains(&now)) {
            return 0;
        }
        match self.rollout.traffic {
            Traffic::Until(end) if now > end => 0,
            Traffic::Steady | Traffic::Until(_) => rng.random_range(150..250),
            Traffic::Bursts(seconds) if rng.random_ratio(10, seconds) => rng.random_range(100..6000),
            Traffic::Bursts(_) => 0,
        }
    }

    fn pass_items(&mut self, now: u64, rng: &mut SmallRng) {
        let offered = self.offered_items(now, rng);
        let accepted = if self.revision.refuses { 0 } else { offered };
        let kept = accepted * self.revision.kept_percent / 100;
        for (reading, (incoming, passed)) in self.readings.iter_mut().zip([(offered, accepted), (accepted, kept)]) {
            reading.passed += passed;
            reading.dropped += incoming - passed;
        }
        self.readings[1].dropped += if self.revision.routes_by_filter { accepted } else { 0 };
        // A burst takes one route as a whole, and may arrive just before the export.
        let route = rng.random_range(0..100);
        let held_percent = rng.random_range(0..=100);
        let (outage, during_outage) = &self.rollout.outage;
        let lag = if *during_outage == Backend::Unreachable { self.backoff } else { 0 };
        for (n, (routes, backend)) in self.revision.exporters.iter().enumerate() {
            let is_out = n + 1 == self.queues.len() && (outage.start..outage.end + lag).contains(&now);
            let exporter = &mut self.readings[2 + n];
            let queue = &mut self.queues[n];
            let incoming = if routes.contains(&route) { kept } else { 0 };
            *queue += incoming;
            let ready = *queue - incoming * held_percent / 100;
            let (sent, failed) = match if is_out { during_outage } else { backend } {
                Backend::Up => (ready.min(THROUGHPUT), 0),
                Backend::Unreachable => (0, 0),
                Backend::Rejecting => (0, ready),
                Backend::Slow => (ready.min(100), 0),
            };
            *queue -= sent + failed;
            exporter.passed += sent;
            exporter.dropped += failed;
            exporter.queue_size = u32::try_from(queue.div_ceil(10)).unwrap();
        }
    }

    fn export(&mut self, now: u64) {
        if self.revision.reports && !self.rollout.exports_dropped.contains(&now) {
            let exists = |reading: &&Reading| reading.passed + reading.dropped > 0 || reading.queue_capacity > 0;
            let readings = self.readings.iter().filter(exists).cloned().collect();
            let sample = Export { start: second(self.start), at: second(now), readings, ..Export::default() };
            // The last export of a process arrives after the offer, and the next process begins after that.
            self.track.record(&sample, second(now) + 100);
        }
    }
}

/// Returns a rollout with each way of losing data, by name. Faults that move the same counters share an entry.
pub(super) fn faults() -> Vec<(&'static str, Rollout)> {
    let to = |backends: &[Backend]| Revision {
        exporters: backends.iter().map(|backend| (0..100, *backend)).collect(),
        ..Revision::default()
    };
    let of = |new| {
        let mut rollout = Rollout { new, ..Rollout::default() };
        rollout.change.difference.is_incomplete.logs = true;
        rollout
    };
    let one_of_two = |backend| Rollout { old: to(&[Backend::Up; 2]), ..of(to(&[Backend::Up, backend])) };
    vec![
        ("wrong endpoint or TLS mismatch", of(to(&[Backend::Unreachable]))),
        ("backend answers 401", of(to(&[Backend::Rejecting]))),
        ("filter drops all", of(Revision { kept_percent: 0, ..Revision::default() })),
        ("receiver moved", of(Revision { receives: false, ..Revision::default() })),
        ("pipeline removed", of(Revision { receives: false, ..to(&[]) })),
        ("one of two exporters is unreachable", one_of_two(Backend::Unreachable)),
        ("one of two exporters gets 401", one_of_two(Backend::Rejecting)),
        ("memory limiter refuses all", of(Revision { refuses: true, ..Revision::default() })),
        ("backend takes half of the steady traffic", of(to(&[Backend::Slow]))),
    ]
}
