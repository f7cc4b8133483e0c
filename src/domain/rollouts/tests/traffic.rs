//! The collectors behind fake agents, which export their own metrics once a minute, and the readings of the data gate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock, Mutex};

use ampora_collector::topology::Topology;
use ampora_fleet::records::{AgentRecord, Offer};
use ampora_fleet::state::Fleet;
use ampora_flow::{Difference, Export, Track};
use ampora_test_pipelines::{Config, Edit, Outage, Pipeline, Process, Weather};
use ampora_time::{FleetTime, WallTime};
use rand::Rng;

use super::world::World;
use crate::census::Census;
use crate::data_gate::{DataReading, DataSample, Readings};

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
    /// The process with its configuration, and the agent's number of offers and its boot time when it started.
    running: Option<(Process, Config, (usize, u64))>,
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
}

impl Collector {
    pub(super) fn new(now: WallTime, rate: u64) -> Self {
        Self { track: Track::new(now), rate, outage: None, running: None, started: now, offer: None }
    }

    /// Returns the component that makes the collector unhealthy.
    pub(super) fn failing_component(&self) -> Option<&str> {
        self.running.as_ref()?.0.failing_component()
    }

    fn follow(&mut self, fleet: &Fleet, record: &AgentRecord) {
        self.track.set_proven(self.offer.is_none_or(|(_, offer)| fleet.is_offer_of_rollback_target(record, offer)));
    }

    fn export(&mut self, fleet: &Fleet, record: &AgentRecord, now: WallTime) {
        self.follow(fleet, record);
        let Some((process, config, _)) = &self.running else { return };
        self.offer.take_if(|(started, _)| *started != self.started);
        self.offer.get_or_insert((self.started, fleet.given_offer(record)));
        self.track.set_wiring(&topology(*config).wiring);
        self.track
            .record(&Export { start: self.started, at: now, readings: process.readings(), ..Export::default() }, now);
    }
}

impl World {
    /// Lets every collector work for a second, and takes the readings that are due. Returns `true` if there are any.
    pub(super) fn run_collectors(&mut self) -> bool {
        let (now, traffic, fleet) = (self.wall_time_in(0), &self.traffic, &self.fleet);
        for agent in self.agents.iter_mut().filter(|agent| agent.has_telemetry && agent.ended_at.is_none()) {
            let (files, launch) = (agent.files(), (agent.offers.len(), agent.booted_at));
            let Some((collector, files)) = agent.collector.as_mut().zip(files) else { continue };
            let Some((process, ..)) = collector.running.as_mut().filter(|(.., earlier)| *earlier == launch) else {
                collector.export(fleet, fleet.agent_record(agent.uid).unwrap(), now);
                let config = traffic.config(files.version);
                (collector.running, collector.started) = (Some((Process::start(config), config, launch)), now);
                continue;
            };
            let items = match traffic.pattern {
                Pattern::Exactly(items) => items,
                Pattern::Steady => collector.rate * self.dice.0.random_range(75..=125) / 100,
                Pattern::Bursts if self.dice.0.random_ratio(1, 15) => collector.rate * self.dice.0.random_range(1..30),
                Pattern::Bursts => 0,
            };
            process.config = traffic.config(files.version);
            process.run(Weather {
                items,
                outage: traffic.outage.or(collector.outage),
                has_incident: traffic.has_incident,
            });
            if now.ms_since(collector.started).is_multiple_of(60_000) {
                collector.export(fleet, fleet.agent_record(agent.uid).unwrap(), now);
            }
        }
        let is_due = |sample: &&DataSample| {
            let last = self.traffic.readings.get(&sample.subject());
            last.is_none_or(|last| last.next_at(&sample.rollout) <= self.fleet_time())
        };
        let due: Vec<_> = self.traffic.samples.iter().filter(is_due).cloned().collect();
        for sample in &due {
            let reading = self.read(sample);
            self.traffic.readings.insert(sample.subject(), reading);
        }
        !due.is_empty()
    }

    fn read(&mut self, sample: &DataSample) -> DataReading {
        let (now, wall_time) = (self.fleet_time(), self.wall_time_in(0));
        let ask = |(uid, offered): (_, FleetTime)| {
            let agent = self.agents.iter_mut().find(|agent| agent.uid == uid && !self.traffic.are_owners_silent)?;
            let collector = agent.collector.as_mut()?;
            collector.follow(&self.fleet, self.fleet.agent_record(uid)?);
            Some((uid, collector.track.evidence(wall_time - now.ms_since(offered), wall_time)))
        };
        let evidence = sample.agents().into_iter().filter_map(ask).collect();
        let (rollout, mut difference) = (&sample.rollout, Difference::default());
        let [old, new] = [rollout.from.as_ref().unwrap_or(&rollout.to), &rollout.to]
            .map(|release| topology(self.traffic.config(release.hash.0[0])));
        old.add_difference(&new, &BTreeSet::new(), &mut difference);
        sample.judge(evidence, difference, (now, wall_time))
    }

    /// Takes the samples of the censuses, and gives them the latest readings.
    pub(super) fn exchange_readings(&mut self, censuses: &mut [Census]) {
        self.traffic.samples =
            censuses.iter_mut().flat_map(|it| it.exchange_readings(&self.traffic.readings)).collect();
    }

    /// Forgets the tracks and the readings, which live in the memory of the node.
    pub(super) fn forget_traffic(&mut self) {
        let now = self.wall_time_in(0);
        (self.traffic.samples, self.traffic.readings) = Default::default();
        self.agents.iter_mut().filter_map(|agent| agent.collector.as_mut()).for_each(|it| it.track = Track::new(now));
    }
}
