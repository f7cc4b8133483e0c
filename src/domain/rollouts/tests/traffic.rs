//! The collectors behind fake agents, which export their own metrics once a minute, and the readings of the data gate.

use std::collections::BTreeMap;

use ampora_fleet::records::Offer;
use ampora_flow::{Kind as Component, PerSignal, Reading, Sample, Signal, Track};
use ampora_ids::RolloutId;
use ampora_time::{FleetTime, WallTime};

use super::world::World;
use crate::census::Census;
use crate::data_gate::{DataReading, DataSample};

/// What a version does to the log records of a collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leak {
    /// Every export fails.
    Fails,
    /// A filter drops nine records out of ten.
    Filters,
    /// The receiver has moved, so nothing arrives.
    IsDeaf,
}

/// The traffic of all collectors, and the memory of the duty.
#[derive(Clone, Debug, Default)]
pub(super) struct Traffic {
    pub(super) leaks: BTreeMap<u8, Leak>,
    pub(super) is_backend_down: bool,
    pub(super) is_idle: bool,
    /// Whether the owners of the agents fail to answer the duty.
    pub(super) are_owners_silent: bool,
    samples: Vec<DataSample>,
    readings: BTreeMap<RolloutId, DataReading>,
}

/// A collector, and the track that the agent's owner keeps of it.
#[derive(Clone, Debug)]
pub(super) struct Collector {
    track: Track,
    /// The number of offers that the agent had when this process started.
    offers: usize,
    started: WallTime,
    /// The start of the process that exported last, and the agent's offer at its first export.
    offer: Option<(WallTime, Option<Offer>)>,
    /// The log records that it has accepted, filtered, sent and failed to send.
    counters: [u64; 4],
}

impl Collector {
    pub(super) fn new(now: WallTime) -> Self {
        Self { track: Track::new(now), offers: 0, started: now, offer: None, counters: [0; 4] }
    }

    fn export(&mut self, offer: Option<Offer>, now: WallTime) {
        self.offer.take_if(|(started, _)| *started != self.started);
        self.offer.get_or_insert((self.started, offer));
        let [accepted, filtered, sent, failed] = self.counters;
        let reading = |kind, id, passed, dropped| Reading { passed, dropped, ..Reading::new(kind, Signal::Logs, id) };
        let readings = vec![
            reading(Component::Receiver, "otlp", accepted, 0),
            reading(Component::Processor, "filter", accepted - filtered, filtered),
            reading(Component::Exporter, "otlp_http", sent, failed),
        ];
        self.track.record(&Sample { start: self.started, at: now, readings, ..Sample::default() }, now);
    }
}

impl World {
    /// Lets every collector work for a second, and takes the readings that are due. Returns `true` if there are any.
    pub(super) fn run_collectors(&mut self) -> bool {
        let (now, traffic) = (self.wall_time_in(0), &self.traffic);
        for agent in &mut self.agents {
            let leak = agent.files().and_then(|files| traffic.leaks.get(&files.version));
            let Some(collector) = agent.collector.as_mut().filter(|_| agent.has_telemetry) else {
                continue;
            };
            let record = self.fleet.agent_record(agent.uid).unwrap();
            collector.track.set_proven(collector.offer.is_none_or(|(_, it)| self.fleet.is_proven_on(record, it)));
            if collector.offers < agent.offers.len() {
                if collector.offers > 0 {
                    collector.export(self.fleet.given_offer(record), now);
                }
                (collector.offers, collector.started, collector.counters) = (agent.offers.len(), now, [0; 4]);
                continue;
            }
            let accepted = if traffic.is_idle || leak == Some(&Leak::IsDeaf) { 0 } else { 20 };
            let filtered = if leak == Some(&Leak::Filters) { accepted * 9 / 10 } else { 0 };
            let failed = if traffic.is_backend_down || leak == Some(&Leak::Fails) { accepted - filtered } else { 0 };
            let added = [accepted, filtered, accepted - filtered - failed, failed];
            collector.counters.iter_mut().zip(added).for_each(|(counter, added)| *counter += added);
            if now.ms_since(collector.started).is_multiple_of(60_000) {
                collector.export(self.fleet.given_offer(record), now);
            }
        }
        let is_due = |sample: &&DataSample| {
            let last = self.traffic.readings.get(&sample.rollout.id);
            last.is_none_or(|last| last.next_at(&sample.rollout) <= self.fleet_time())
        };
        let taken: Vec<_> =
            self.traffic.samples.iter().filter(is_due).map(|it| (it.rollout.id, self.read(it))).collect();
        let has_news = !taken.is_empty();
        self.traffic.readings.extend(taken);
        has_news
    }

    fn read(&self, sample: &DataSample) -> DataReading {
        let (now, wall_time) = (self.fleet_time(), self.wall_time_in(0));
        let ask = |(uid, offered): (_, FleetTime)| {
            let agent = self.agents.iter().find(|agent| agent.uid == uid && !self.traffic.are_owners_silent)?;
            Some((uid, agent.collector.as_ref()?.track.evidence(wall_time - now.ms_since(offered), wall_time)))
        };
        let moves_receiver = self.traffic.leaks.get(&sample.rollout.to.hash.0[0]) == Some(&Leak::IsDeaf);
        let evidence = sample.agents().into_iter().filter_map(ask).collect();
        sample.judge(evidence, PerSignal::from_fn(|_| moves_receiver), (now, wall_time))
    }

    /// Takes the samples of the censuses, and gives them the latest readings.
    pub(super) fn exchange_readings(&mut self, censuses: &mut [Census]) {
        self.traffic.samples = censuses.iter().filter_map(Census::data_sample).cloned().collect();
        for census in censuses {
            census.data_reading = self.traffic.readings.get(&census.rollout.id).cloned();
        }
    }

    /// Forgets the tracks and the readings, which live in the memory of the node.
    pub(super) fn forget_traffic(&mut self) {
        let now = self.wall_time_in(0);
        (self.traffic.samples, self.traffic.readings) = Default::default();
        self.agents.iter_mut().filter_map(|agent| agent.collector.as_mut()).for_each(|it| it.track = Track::new(now));
    }
}
