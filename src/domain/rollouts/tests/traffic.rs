//! The collectors behind fake agents, which export their own metrics, and the readings of the data gate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock, Mutex};

use ampora_collector::topology::Topology;
use ampora_fleet::records::{AgentRecord, Offer, Rollout};
use ampora_fleet::state::Fleet;
use ampora_flow::{Difference, Export, FREQUENT_INTERVAL_MS, Track};
use ampora_test_pipelines::{Config, Edit, Outage, Pipeline, Process, Weather};
use ampora_time::{FleetTime, WallTime};
use rand::Rng;
use rand::rngs::SmallRng;

use super::world::{World, index_of};
use crate::census::Census;
use crate::data_gate::{DataReading, DataSample, Measurements, Readings};
use crate::watch;

/// The traffic of all collectors, and the memory of the task.
#[derive(Clone, Debug, Default)]
pub(super) struct Traffic {
    pub(super) pipeline: Pipeline,
    /// The edits of the pipeline that versions have.
    pub(super) edits: BTreeMap<u8, Edit>,
    pub(super) outage: Option<Outage>,
    pub(super) has_incident: bool,
    pub(super) pattern: Pattern,
    /// Whether the owners of the agents fail to answer the task.
    pub(super) are_owners_silent: bool,
    /// Whether senders leave a collector that restarts and stay away, as gRPC clients behind a balancer do.
    pub(super) has_long_connections: bool,
    /// Whether the collectors keep a [`Ledger`].
    pub(super) measures_loss: bool,
    samples: Vec<DataSample>,
    readings: Readings,
}

/// The items that reach each collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pattern {
    /// This number of items a second.
    Exactly(u64),
    /// A rate of its own, from 10 to 100 items a second, which varies by a quarter.
    Steady,
    /// The same mean in bursts, one every 15 s on average.
    Bursts,
    /// This percentage of its own [`Demand`], which varies by a quarter.
    ByDemand { percent: u64 },
}

/// What the applications of one agent send, in a group whose agents differ.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Demand {
    pub(super) items_per_minute: u64,
    pub(super) audit_items_per_second: u64,
    /// Whether none of its items match the filter of [`Edit::Filter`].
    pub(super) escapes_filter: bool,
}

/// What has become of an agent's items. Unlike the counters, this is the view of the backend.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ledger {
    /// The items that the unedited pipeline would have delivered to a working backend.
    pub(super) expected: u64,
    pub(super) arrived: u64,
    /// The items that were in a queue when the collector restarted.
    pub(super) discarded: u64,
}

/// One process of a collector.
#[derive(Clone, Debug)]
struct Launch {
    process: Process,
    /// The configuration with which it started.
    config: Config,
    /// The agent's number of offers at the start. The next offer restarts the collector.
    offers: usize,
    booted_at: u64,
    exports_metrics: bool,
    /// The time between its exports.
    interval_ms: u64,
}

impl Default for Pattern {
    fn default() -> Self {
        Self::Exactly(20)
    }
}

/// A collector, and the track that the agent's owner keeps of it.
#[derive(Clone, Debug)]
pub(super) struct Collector {
    track: Track,
    /// The mean of its items per second, if agents differ in it.
    pub(super) rate: u64,
    /// An outage that this collector alone reports.
    pub(super) outage: Option<Outage>,
    /// Outages that it has only while it runs these versions.
    pub(super) outages_by_version: BTreeMap<u8, Outage>,
    pub(super) demand: Demand,
    pub(super) ledger: Ledger,
    /// Whether its owner reports that it may lose data.
    pub(super) is_suspect: bool,
    /// A collector with the unedited pipeline that never restarts, which gives [`Ledger::expected`].
    reference: Option<Process>,
    running: Option<Launch>,
    started: WallTime,
    /// The start of the process that exported last, and the agent's offer at its first export.
    offer: Option<(WallTime, Option<Offer>)>,
}

fn topology(config: Config) -> Arc<Topology> {
    static KNOWN: LazyLock<Mutex<BTreeMap<Config, Arc<Topology>>>> = LazyLock::new(Mutex::default);
    Arc::clone(KNOWN.lock().unwrap().entry(config).or_insert_with(|| Arc::new(config.topology())))
}

impl Traffic {
    fn config(&self, version: u8) -> Config {
        Config { pipeline: self.pipeline, edit: self.edits.get(&version).copied().unwrap_or_default() }
    }

    fn difference(&self, rollout: &Rollout) -> Difference {
        let [old, new] = [rollout.from.as_ref().unwrap_or(&rollout.to), &rollout.to]
            .map(|spec| topology(self.config(spec.hash.0[0])));
        let mut difference = Difference::default();
        old.add_difference(&new, &BTreeSet::new(), &mut difference);
        difference
    }
}

impl Collector {
    pub(super) fn new(now: WallTime, rate: u64) -> Self {
        Self {
            track: Track::new(now),
            rate,
            outage: None,
            outages_by_version: BTreeMap::new(),
            demand: Demand::default(),
            ledger: Ledger::default(),
            is_suspect: false,
            reference: None,
            running: None,
            started: now,
            offer: None,
        }
    }

    /// Returns the component that makes the collector unhealthy.
    pub(super) fn failing_component(&self) -> Option<&str> {
        self.running.as_ref()?.process.failing_component()
    }

    fn follow(&mut self, fleet: &Fleet, record: &AgentRecord) {
        self.track.set_proven(self.offer.is_none_or(|(_, offer)| fleet.is_offer_of_rollback_target(record, offer)));
    }

    fn export(&mut self, fleet: &Fleet, record: &AgentRecord, now: WallTime) {
        self.follow(fleet, record);
        let Some(Launch { process, config, exports_metrics: true, .. }) = &self.running else { return };
        self.offer.take_if(|(started, _)| *started != self.started);
        self.offer.get_or_insert((self.started, fleet.given_offer(record)));
        self.track.set_wiring(&topology(*config).wiring);
        self.track
            .record(&Export { start: self.started, at: now, readings: process.readings(), ..Export::default() }, now);
    }

    fn draw_items(&self, pattern: Pattern, dice: &mut SmallRng) -> u64 {
        match pattern {
            Pattern::Exactly(items) => items,
            Pattern::Steady => self.rate * dice.random_range(75..=125) / 100,
            Pattern::Bursts if dice.random_ratio(1, 15) => self.rate * dice.random_range(1..30),
            Pattern::Bursts => 0,
            Pattern::ByDemand { percent } => {
                // Rounding at random keeps the mean of a trickle.
                let divisor = 60 * 100 * 100;
                let scaled = self.demand.items_per_minute * percent * dice.random_range(75..=125);
                (scaled + dice.random_range(0..divisor)) / divisor
            }
        }
    }

    /// Runs for a second. If the collector `is_down`, it misses the items of that second.
    fn work(&mut self, traffic: &Traffic, version: u8, is_down: bool, dice: &mut SmallRng) {
        let weather = Weather {
            items: self.draw_items(traffic.pattern, dice),
            audit_items: self.demand.audit_items_per_second,
            outage: traffic.outage.or(self.outage).or(self.outages_by_version.get(&version).copied()),
            has_incident: traffic.has_incident,
            escapes_filter: self.demand.escapes_filter,
        };
        if traffic.measures_loss {
            let unedited = Config { pipeline: traffic.pipeline, edit: Edit::Nothing };
            let reference = self.reference.get_or_insert_with(|| Process::start(unedited));
            reference.run(Weather { outage: None, ..weather });
            self.ledger.expected = reference.arrived_items();
        }
        if !is_down && let Some(Launch { process, .. }) = &mut self.running {
            let arrived_before = process.arrived_items();
            process.config = traffic.config(version);
            process.run(weather);
            if traffic.measures_loss {
                self.ledger.arrived += process.arrived_items() - arrived_before;
            }
        }
    }
}

impl World {
    /// Lets every collector work for a second, and takes the readings that are due. Returns `true` if the planner has
    /// news.
    pub(super) fn run_collectors(&mut self) -> bool {
        let now = self.wall_time_in(0);
        let traffic = &self.traffic;
        let fleet = &self.fleet;
        let fleet_time = self.fleet_time();
        let mut restarted = Vec::new();
        let mut has_news = false;
        for (index, agent) in self.agents.iter_mut().enumerate().filter(|(_, agent)| agent.ended_at.is_none()) {
            let Some(files) = agent.files() else { continue };
            let is_down = traffic.measures_loss && agent.is_collector_down(self.now);
            let Some(collector) = &mut agent.collector else { continue };
            let offers = agent.offers.len();
            let booted_at = agent.booted_at;
            // A restored backup may not know the agent.
            let Some(record) = fleet.agent_record(agent.uid) else { continue };
            if collector.running.as_ref().is_some_and(|launch| (launch.offers, launch.booted_at) == (offers, booted_at))
            {
                collector.work(traffic, files.version, is_down, &mut self.dice.0);
                let uptime_ms = now.ms_since(collector.started);
                if collector.running.as_ref().is_some_and(|launch| uptime_ms.is_multiple_of(launch.interval_ms)) {
                    collector.export(fleet, record, now);
                    let is_suspect = watch::watched_attempt(fleet, record, fleet_time).is_some_and(|watched| {
                        watch::is_suspect(watched, &mut collector.track, traffic.difference(watched.0), fleet_time, now)
                    });
                    has_news |= std::mem::replace(&mut collector.is_suspect, is_suspect) != is_suspect;
                }
                continue;
            }
            collector.export(fleet, record, now);
            if let Some(ended) = &collector.running {
                collector.ledger.discarded += ended.process.queued_items();
                restarted.push(index);
            }
            let config = traffic.config(files.version);
            let exports_metrics = agent.has_telemetry;
            let latest = fleet.group_of(record).and_then(|group| fleet.rollout(group.rollout?));
            let reports_often = latest.is_some_and(|rollout| rollout.asks_for_frequent_metrics(record));
            let interval_ms = if reports_often { FREQUENT_INTERVAL_MS } else { 60_000 };
            let process = Process::start(config);
            collector.running = Some(Launch { process, config, offers, booted_at, exports_metrics, interval_ms });
            collector.is_suspect = false;
            collector.started = now;
        }
        if self.traffic.has_long_connections {
            self.move_senders(&restarted);
        }
        has_news |= self.traffic.measures_loss && self.note_stuck_queues();
        self.take_readings() || has_news
    }

    /// Marks the agents whose stuck queue the open rollout would discard without repairing the exporter. Returns `true`
    /// if they are others than before.
    fn note_stuck_queues(&mut self) -> bool {
        let now = self.wall_time_in(0);
        let Some(open) = self.fleet.open_rollouts().next() else { return false };
        let new_config = self.traffic.config(open.to.hash.0[0]);
        let mut has_changed = false;
        for agent in &mut self.agents {
            let Some(Collector { track, running: Some(launch), .. }) = &agent.collector else { continue };
            let is_stuck = track.stuck_exporters(now).any(|exporter| {
                let old = topology(launch.config);
                old.has_memory_queue(exporter)
                    && !old.alters_exporter(&topology(new_config), &BTreeSet::new(), exporter)
            });
            has_changed |= agent.is_stuck != is_stuck;
            agent.is_stuck = is_stuck;
        }
        has_changed
    }

    /// Divides the traffic of the collectors that restart among the others. If all restart, it stays where it is.
    fn move_senders(&mut self, restarted: &[usize]) {
        let others: Vec<_> = self.alive().into_iter().filter(|index| !restarted.contains(index)).collect();
        if others.is_empty() {
            return;
        }
        let moved: u64 =
            restarted.iter().map(|index| std::mem::take(&mut self.collector(*index).demand.items_per_minute)).sum();
        for index in &others {
            self.collector(*index).demand.items_per_minute += moved / others.len() as u64;
        }
    }

    pub(super) fn collector(&mut self, index: usize) -> &mut Collector {
        self.agents[index].collector.as_mut().unwrap()
    }

    fn take_readings(&mut self) -> bool {
        let is_due = |sample: &&DataSample| {
            let last = self.traffic.readings.get(sample.subject());
            last.is_none_or(|last| last.next_at(&sample.rollout) <= self.fleet_time())
        };
        let due: Vec<_> = self.traffic.samples.iter().filter(is_due).cloned().collect();
        for sample in &due {
            let reading = self.read(sample);
            self.traffic.readings.insert(sample.subject().clone(), reading);
        }
        !due.is_empty()
    }

    fn read(&mut self, sample: &DataSample) -> DataReading {
        let (now, wall_time) = (self.fleet_time(), self.wall_time_in(0));
        let difference = self.traffic.difference(&sample.rollout);
        if self.traffic.are_owners_silent {
            return sample.judge(Measurements { difference, ..Measurements::default() }, now, wall_time);
        }
        let evidence_of = |(uid, offered): (_, FleetTime)| {
            let collector = self.agents[index_of(uid)].collector.as_mut()?;
            collector.follow(&self.fleet, self.fleet.agent_record(uid)?);
            Some((uid, collector.track.evidence(wall_time - now.ms_since(offered), wall_time)))
        };
        let evidence = sample.agents().into_iter().filter_map(evidence_of).collect();
        let traffic_of = |uid| Some((uid, self.agents[index_of(uid)].collector.as_ref()?.track.traffic(wall_time)?));
        let survey = sample.surveyed_agents().iter().copied().filter_map(traffic_of).collect();
        sample.judge(Measurements { evidence, survey, difference }, now, wall_time)
    }

    /// Takes the samples of the censuses, and gives them the latest readings.
    pub(super) fn exchange_readings(&mut self, censuses: &mut [Census]) {
        self.traffic.samples =
            censuses.iter_mut().flat_map(|it| it.exchange_readings(&self.traffic.readings)).collect();
        let Traffic { samples, readings, .. } = &mut self.traffic;
        readings.retain(|subject, _| samples.iter().any(|sample| sample.subject() == subject));
    }

    /// Forgets the tracks and the readings, which live in the memory of the node.
    pub(super) fn forget_traffic(&mut self) {
        let now = self.wall_time_in(0);
        (self.traffic.samples, self.traffic.readings) = Default::default();
        for collector in self.agents.iter_mut().filter_map(|agent| agent.collector.as_mut()) {
            collector.track = Track::new(now);
            collector.is_suspect = false;
        }
    }
}
