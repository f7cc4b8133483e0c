//! The *tracks* (recent exports and derived rates) of the agents that this node owns. They are kept only in memory, so
//! a new owner starts without one unless the previous owner is alive to [hand it over](handover).

pub(super) mod handover;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::flow::NotReportingCause;
use ampora_base::observability::exports::{ExportOutcome, count_exports};
use ampora_base::observability::names;
use ampora_collector::destinations::{Outlets, with_labels};
use ampora_collector::own_metrics::Obstacle;
use ampora_fleet::records::{AgentRecord, Offer, SessionRecord};
use ampora_fleet::state::Fleet;
use ampora_flow::{
    AgentTraffic, Counts, Evidence, Export, GroupKey, Kind, PerSignal, Signal, State, TAIL_SAMPLER, Track,
};
use ampora_ids::{BodyHash, InstanceUid};
use ampora_index::flow::{AgentFigures, Digest, Figures, FlowStatus, HourSums, Observations, SourceRate};
use ampora_time::{FleetTime, WallTime};
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::handover::Departures;
use super::names::{ChosenNames, WantedNames};
use super::suspects::{Suspects, WatchedAttempt};
use super::{Flow, intake, outlets, queues};
use crate::node::LocalNode;
use crate::sessions::StuckQueue;

/// The number of locks. A pass over all tracks holds one at a time.
const SHARDS: usize = 64;

/// The time that a collector needs to deliver its first rates: a restart and two export intervals.
const STARTING_MS: u64 = 150_000;

/// The longest time from sending an offer until the fleet has recorded it.
const OFFER_LAG_MS: u64 = 60_000;

/// The time after an offer within which the last export of the old process arrives.
const SHUTDOWN_MS: u64 = 15_000;

/// The amount by which the time of an offer is moved back, because it is read slightly after the offer was sent.
const CLOCK_SLACK_MS: u64 = 250;

/// The tracks by agent.
#[derive(Debug)]
pub(super) struct Tracks([Mutex<BTreeMap<InstanceUid, Box<Watched>>>; SHARDS]);

impl Default for Tracks {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Mutex::default()))
    }
}

/// The track and related state of an agent that is asked for its metrics, or that cannot be asked and sends them by
/// itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Watched {
    track: Track,
    /// The time at which the track began.
    since: WallTime,
    /// Whether the agent was asked before the track began, and so may have exported unseen.
    was_asked_before: bool,
    /// The time of this node's last offer.
    offered_at: Option<(WallTime, FleetTime)>,
    /// The arrival of the last export.
    heard_at: Option<WallTime>,
    losing_since: Option<WallTime>,
    /// The fleet time of the offer under which the last export made the agent a [suspect](super::suspects).
    suspected_offer: Option<FleetTime>,
    /// The agent's group at its last export.
    group: GroupKey,
    process: Option<Process>,
    /// For an agent that cannot be asked, the outlets in the effective configuration with this hash.
    #[serde(skip)]
    reported: Option<Box<(BodyHash, Arc<Outlets>)>>,
}

/// A collector's process, with the offer that the agent had at the first export of the process.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Process {
    start: WallTime,
    offer: Option<Offer>,
    /// Whether the agent had reported that offer's hash. If not, this may still be the process from before the offer.
    is_answered: bool,
    #[serde(skip)]
    outlets: Arc<Outlets>,
}

impl Tracks {
    fn shard(&self, uid: InstanceUid) -> &Mutex<BTreeMap<InstanceUid, Box<Watched>>> {
        &self.0[usize::from(uid.as_bytes()[15]) % SHARDS]
    }

    fn read<T>(&self, uid: InstanceUid, read: impl FnOnce(&Watched) -> T) -> Option<T> {
        self.shard(uid).lock().get(&uid).map(|watched| read(watched))
    }

    /// Changes the track of an agent, which begins `now` if there is none.
    fn update<T>(&self, uid: InstanceUid, now: WallTime, update: impl FnOnce(&mut Watched) -> T) -> T {
        let new = || {
            let track = Track::new(now);
            Box::new(Watched {
                track,
                since: now,
                was_asked_before: true,
                offered_at: None,
                heard_at: None,
                losing_since: None,
                suspected_offer: None,
                group: None,
                process: None,
                reported: None,
            })
        };
        update(self.shard(uid).lock().entry(uid).or_insert_with(new))
    }
}

impl Watched {
    fn asked_at(&self) -> WallTime {
        self.offered_at.map_or(self.since, |(at, _)| at)
    }

    /// Tells the track whether the process of the latest export runs the agent's rollback target (is *proven*).
    fn update_proven(&mut self, fleet: &Fleet, agent: &AgentRecord) {
        self.track.set_proven(
            self.process.as_ref().is_none_or(|process| fleet.is_offer_of_rollback_target(agent, process.offer)),
        );
    }

    /// Returns the start of the current process, if it runs a revision that the agent was offered at `since` or later.
    fn restarted_at(&self, fleet: &Fleet, agent: &AgentRecord, since: FleetTime) -> Option<WallTime> {
        let process = self.process.as_ref().filter(|process| process.is_answered)?;
        let attempt = agent.attempt()?;
        // The offer of the rollback target follows the failure, and begins no attempt of its own.
        let offered_at = match &attempt.failure {
            Some(failure) if agent.rollout_history.spec != Some(attempt.spec) => failure.at,
            Some(_) | None => attempt.offered_at,
        };
        let runs_offer = offered_at >= since && process.offer == fleet.given_offer(agent);
        if runs_offer { self.track.process_began() } else { None }
    }

    /// Returns the earliest sign of an offer that the fleet recorded at `since`: its sending, or the restart after it.
    fn offer_seen_at(&self, fleet: &Fleet, uid: InstanceUid, since: FleetTime) -> Option<WallTime> {
        let sent = self.offered_at.filter(|(_, at)| *at + OFFER_LAG_MS > since).map(|(at, _)| at);
        let restarted = fleet.agent_record(uid).and_then(|agent| self.restarted_at(fleet, agent, since));
        sent.into_iter().chain(restarted).min()
    }

    /// Decides whether the export that was just recorded makes the agent a suspect.
    fn update_suspicion(
        &mut self,
        fleet: &Fleet,
        uid: InstanceUid,
        attempt: Option<WatchedAttempt<'_>>,
        now: WallTime,
    ) {
        self.suspected_offer = None;
        let Some(attempt) = attempt else { return };
        let offered_at = attempt.offered_at();
        let offer_seen_at = self.offer_seen_at(fleet, uid, offered_at);
        if attempt.may_lose_data(&mut self.track, offer_seen_at, now) {
            self.suspected_offer = Some(offered_at);
        }
    }

    fn is_heard(&self, now: WallTime) -> bool {
        self.track.stale_at().is_some_and(|stale_at| now < stale_at)
    }

    /// Records a sample, and returns the items since the previous one. `current` describes the sample's process, if
    /// that is new.
    fn record(
        &mut self,
        agent: &AgentRecord,
        mut sample: Export,
        current: Process,
        now: WallTime,
    ) -> Option<PerSignal<Counts>> {
        // The last export of a process arrives when the agent already has its next configuration.
        self.process.take_if(|process| process.start != current.start);
        if let Some(process) = self.process.as_mut().filter(|process| *process.outlets == Outlets::default()) {
            process.outlets = Arc::clone(&current.outlets);
        }
        let outlets = &self.process.get_or_insert(current).outlets;
        let wiring = &outlets.topology.wiring;
        sample
            .readings
            .retain(|reading| !outlets.generated.matches(&reading.id) && !wiring.connectors.contains(&reading.id));
        for reading in &mut sample.readings {
            if reading.kind == Kind::Exporter && reading.destination.is_none() {
                let address = outlets.destination(&reading.id, reading.signal.name());
                reading.destination = address.and_then(|address| address_for(agent, address));
            } else if let Some(id) = &wiring.tail_sampler
                && *reading.id == *TAIL_SAMPLER
            {
                reading.id = Arc::clone(id);
            }
        }
        self.track.set_wiring(wiring);
        let delta = self.track.record(&sample, now);
        self.heard_at = Some(now);
        let is_losing = self.track.state(now) == Some(State::Losing);
        self.losing_since = is_losing.then(|| self.losing_since.unwrap_or(now));
        delta.map(|delta| delta.signals)
    }

    /// Returns the flow status. `obstacle` returns what is known to keep the agent's metrics from arriving.
    fn status(&self, now: WallTime, obstacle: impl FnOnce() -> Option<Obstacle>) -> FlowStatus {
        if let Some(state) = self.track.state(now) {
            return state.into();
        }
        let was_heard = self.heard_at.is_some_and(|heard_at| heard_at > self.asked_at() + SHUTDOWN_MS);
        FlowStatus::Silent(match obstacle() {
            _ if self.is_heard(now) => NotReportingCause::Starting,
            Some(Obstacle::LevelNone | Obstacle::EmptyKey) => NotReportingCause::MetricsOff,
            Some(Obstacle::CustomReadersOnly) => NotReportingCause::OwnReaders,
            None if was_heard => NotReportingCause::Stopped,
            None if now.ms_since(self.asked_at()) < STARTING_MS => NotReportingCause::Starting,
            None if self.heard_at.is_some() => NotReportingCause::Stopped,
            None => NotReportingCause::Unreachable,
        })
    }

    /// Returns the flow status and the queue, if a restart would discard a stuck in-memory queue.
    fn stuck_queue(
        &self,
        flow: &Flow,
        fleet: &Fleet,
        agent: &AgentRecord,
        now: WallTime,
    ) -> Option<(FlowStatus, StuckQueue)> {
        if !agent.sent_telemetry() {
            return None;
        }
        let topology = &self.process.as_ref()?.outlets.topology;
        let stuck: Vec<_> = self.track.stuck_exporters(now).filter(|id| topology.has_memory_queue(id)).collect();
        (!stuck.is_empty()).then(|| queues::stuck_status(flow, fleet, agent, topology, &stuck))
    }

    /// Adds the rates of the configured receivers. Receivers that another receiver creates at run time come and go, so
    /// they count only toward the total of their signal.
    fn add_sources(&self, observations: &mut Observations, now: WallTime) {
        let Some(counted) = self.track.receivers(now) else { return };
        let Some(group) = &self.group else { return };
        let Some(process) = &self.process else { return };
        let age_ms = now.ms_since(self.heard_at.unwrap_or(now));
        let mut rates = Vec::new();
        for signal in Signal::ALL {
            let rate = |id: Option<&Arc<str>>| {
                let counted = counted
                    .iter()
                    .filter(|receiver| receiver.signal == signal && id.is_none_or(|id| receiver.id == *id));
                (
                    (signal, id.cloned()),
                    SourceRate { rate: counted.map(|receiver| receiver.accepted + receiver.refused).sum(), age_ms },
                )
            };
            let configured = process.outlets.topology.receivers(signal);
            let before = rates.len();
            let is_unknown = configured.is_none();
            rates.extend(configured.into_iter().flatten().map(|id| rate(Some(id))));
            rates.extend((is_unknown || rates.len() > before).then(|| rate(None)));
        }
        observations.add_sources(group, rates);
    }

    fn add_to(&self, figures: &mut Figures, uid: InstanceUid, now: WallTime, names: Option<&ChosenNames>) {
        figures.at = figures.at.max(self.heard_at);
        if let Some(mut delta) = self.track.delta(now) {
            names.inspect(|names| names.apply(&mut delta));
            figures.add(uid, self.group.as_ref(), &delta, self.losing_since.unwrap_or(now));
        }
    }
}

/// Records that this node has sent an offer that restarts the collector. An offer of own telemetry starts a track.
pub(crate) fn note_offer(flow: &Flow, uid: InstanceUid, offers_telemetry: bool) {
    let tracks = &flow.tracks;
    let at = flow.node.clock.wall_time() - CLOCK_SLACK_MS;
    let is_first = offers_telemetry && !is_asked(&flow.node.consensus.view().fleet, uid);
    if offers_telemetry || tracks.read(uid, |_| ()).is_some() {
        let fleet_time = flow.node.consensus.fleet_time();
        tracks.update(uid, at, |watched| {
            watched.offered_at = Some((at, fleet_time));
            watched.track.expect_restart();
            watched.was_asked_before &= !is_first;
            watched.suspected_offer = None;
        });
    }
}

fn is_asked(fleet: &Fleet, uid: InstanceUid) -> bool {
    fleet.agent_record(uid).is_some_and(|record| record.sent_telemetry())
}

/// Returns an address from an agent's files, with the agent's labels in place of the references to them.
fn address_for(agent: &AgentRecord, address: &Arc<str>) -> Option<Arc<str>> {
    if !address.contains('$') {
        return Some(Arc::clone(address));
    }
    with_labels(address, |key| agent.label(key).flatten()).map(Arc::from)
}

fn owned_record<'a>(node: &LocalNode, fleet: &'a Fleet, uid: InstanceUid) -> Option<&'a Arc<AgentRecord>> {
    let is_own = |session: SessionRecord| session.node == node.id;
    fleet.agent_record(uid).filter(|record| fleet.valid_session(record).is_some_and(is_own))
}

/// Records the metrics exports of this node's agents.
pub(super) async fn record(flow: &Flow, samples: Vec<(InstanceUid, Export)>) {
    let fleet = flow.node.consensus.view().fleet.clone();
    let now = flow.node.clock.wall_time();
    let fleet_time = flow.node.consensus.fleet_time();
    let mut items = BTreeMap::<GroupKey, PerSignal<Counts>>::new();
    for (uid, sample) in samples {
        let Some(record) = owned_record(&flow.node, &fleet, uid) else {
            count_exports(ExportOutcome::NoOwner, 1);
            continue;
        };
        let group = fleet.group_of(record);
        // The first export can overtake the Raft log entry that records the offer.
        if record.reports_own_metrics() && !record.sent_telemetry() && !group.is_some_and(|group| group.flow) {
            count_exports(ExportOutcome::Unwanted, 1);
            continue;
        }
        let group = group.map(|group| Arc::clone(&group.name));
        let outlets = outlets_of(flow, &fleet, record, now).await;
        let offer = fleet.given_offer(record);
        let is_answered = offer.is_some_and(|offer| record.config.reported() == Some(offer.hash));
        let process = Process { start: sample.start, offer, is_answered, outlets };
        let attempt = WatchedAttempt::of(flow, &fleet, record, fleet_time);
        let counts = flow.tracks.update(uid, now, |watched| {
            watched.group.clone_from(&group);
            watched.update_proven(&fleet, record);
            let counts = watched.record(record, sample, process, now);
            watched.update_suspicion(&fleet, uid, attempt, now);
            counts
        });
        count_exports(ExportOutcome::Used, 1);
        let counts = counts.unwrap_or_default();
        let sums = items.entry(group).or_default();
        Signal::ALL.into_iter().for_each(|signal| sums[signal] += counts[signal]);
    }
    items.iter().for_each(|(group, counts)| count_items(group.as_ref(), counts));
}

/// Returns the outlets of the configuration that an agent was given. For an agent that cannot be asked for its metrics,
/// returns those of its effective configuration.
async fn outlets_of(flow: &Flow, fleet: &Fleet, agent: &AgentRecord, now: WallTime) -> Arc<Outlets> {
    if agent.reports_own_metrics() {
        return outlets::load(flow, fleet, agent).await;
    }
    let Some(effective) = agent.effective else { return Arc::default() };
    let known = flow.tracks.read(agent.uid, |watched| watched.reported.clone()).flatten();
    if let Some(known) = known.filter(|known| known.0 == effective) {
        return known.1;
    }
    let Some(outlets) = outlets::load_reported(flow, effective).await else { return Arc::default() };
    flow.tracks.update(agent.uid, now, |watched| watched.reported = Some(Box::new((effective, Arc::clone(&outlets)))));
    outlets
}

fn count_items(group: Option<&Arc<str>>, counts: &PerSignal<Counts>) {
    for (signal, counts) in counts.iter().filter(|(_, counts)| **counts != Counts::default()) {
        for (outcome, items) in Counts::NAMES.into_iter().zip(counts.into_array()) {
            // Prometheus treats an empty label as an absent one.
            let group = group.cloned().unwrap_or_default();
            metrics::counter!(names::FLOW_ITEMS, "group" => group, "signal" => signal.name(), "outcome" => outcome)
                .increment(items);
        }
    }
}

/// Begins the tracks of new agents, drops those of agents that have gone, and sums up the rest. Takes some microseconds
/// for each agent. The tracks of agents that another node now owns go to `departures`.
pub(super) fn sweep(flow: &Flow, fleet: &Fleet, has_flow: bool, departures: &mut Departures) -> (Digest, Observations) {
    let tracks = &flow.tracks;
    let now = flow.node.clock.wall_time();
    let needs_track = |uid: &InstanceUid| {
        tracks.read(*uid, |_| ()).is_none()
            && owned_record(&flow.node, fleet, *uid).is_some_and(|record| record.sent_telemetry())
    };
    if has_flow {
        flow.sessions.registry.uids().into_iter().filter(needs_track).for_each(|uid| tracks.update(uid, now, |_| ()));
    }
    let mut digest = Digest::default();
    let mut observations = Observations::default();
    let mut queues = BTreeMap::new();
    let mut suspects = Suspects::default();
    let fleet_time = flow.node.consensus.fleet_time();
    for shard in &tracks.0 {
        shard.lock().retain(|uid, watched| {
            let is_watched = |record: &&Arc<AgentRecord>| record.sent_telemetry() || !record.reports_own_metrics();
            let Some(record) = owned_record(&flow.node, fleet, *uid).filter(is_watched) else {
                if let Some(owner) = intake::owner(fleet, *uid).filter(|owner| *owner != flow.node.id) {
                    departures.add(owner, *uid, watched, now);
                    return false;
                }
                // The fleet may not have recorded the offer yet, or the agent may be reconnecting.
                let active_at = watched.asked_at().max(watched.heard_at.unwrap_or_default());
                queues.extend(flow.sessions.stuck_queues.read().get(uid).map(|queue| (*uid, *queue)));
                return now.abs_diff(active_at) < OFFER_LAG_MS;
            };
            let spec = || if record.reports_own_metrics() { outlets::spec_of(fleet, record) } else { None };
            let outlets = || flow.outlets.get_or_request(&spec()?.reference, record);
            let status = watched.status(now, || outlets::obstacle(fleet, record, &*outlets()?));
            let stuck_queue =
                if status == FlowStatus::Losing { watched.stuck_queue(flow, fleet, record, now) } else { None };
            let (stuck, queue) = stuck_queue.unzip();
            let status = stuck.unwrap_or(status);
            digest.statuses.push((*uid, status));
            queues.extend(queue.map(|queue| (*uid, queue)));
            if let Some(offered_at) = watched.suspected_offer
                && watched.is_heard(now)
            {
                suspects.add_if_watched(fleet, record, offered_at, fleet_time);
            }
            // Another team may take the name of a deleted group, and must not see these figures under it.
            let is_foreign = |name: &str| fleet.group(name).is_none_or(|group| !group.admits(record.team()));
            if watched.group.as_deref().is_some_and(is_foreign) {
                watched.group = None;
            }
            watched.add_to(&mut digest.figures, *uid, now, None);
            watched.add_sources(&mut observations, now);
            true
        });
    }
    queues::tell_sessions(flow, &queues);
    digest.suspects = suspects.choose();
    if digest.figures.is_at_destination_limit() {
        digest.figures = sum_with_shared_names(tracks, fleet, digest.statuses.iter().map(|(uid, _)| *uid), now);
    }
    digest.figures.note_teams(fleet);
    (digest, observations)
}

/// Sums the current rates of some agents, and their complete minutes of the last hour if `with_hour` is set.
pub(super) fn sum(flow: &Flow, uids: &[InstanceUid], with_hour: bool) -> (Figures, HourSums) {
    let now = flow.node.clock.wall_time();
    let mut figures = Figures::default();
    let mut hour = HourSums::default();
    for uid in uids {
        flow.tracks.read(*uid, |watched| {
            watched.add_to(&mut figures, *uid, now, None);
            let points = if with_hour { watched.track.series(now) } else { Vec::new() };
            // Some of the agents have not yet exported in the current minute.
            points.iter().filter(|point| point.at + 60_000 <= now).for_each(|point| hour.add(1, point));
        });
    }
    if figures.is_at_destination_limit() {
        figures = sum_with_shared_names(&flow.tracks, &flow.node.consensus.view().fleet, uids.iter().copied(), now);
    }
    (figures, hour)
}

/// Sums the current rates of agents that export to too many destinations. The destinations that are listed by name are
/// shared fairly among quota keys.
fn sum_with_shared_names(
    tracks: &Tracks,
    fleet: &Fleet,
    uids: impl Iterator<Item = InstanceUid> + Clone,
    now: WallTime,
) -> Figures {
    let mut wanted = WantedNames::default();
    for uid in uids.clone() {
        if let Some(delta) = tracks.read(uid, |watched| watched.track.delta(now)).flatten() {
            let names = delta.exporters.iter().filter_map(|exporter| exporter.destination.as_ref());
            wanted.add(&fleet.quota_key(Some(uid), None, None), names);
        }
    }
    let names = wanted.choose();
    let mut figures = Figures::default();
    for uid in uids {
        tracks.read(uid, |watched| watched.add_to(&mut figures, uid, now, Some(&names)));
    }
    figures
}

/// Returns the figures of one agent.
pub(super) async fn agent_figures(flow: &Flow, uid: InstanceUid) -> Option<AgentFigures> {
    let fleet = flow.node.consensus.view().fleet.clone();
    let now = flow.node.clock.wall_time();
    let asked = Some(fleet.agent_record(uid)?).filter(|agent| agent.reports_own_metrics());
    let outlets = OptionFuture::from(asked.map(|agent| outlets::load(flow, &fleet, agent))).await;
    flow.tracks.read(uid, |watched| AgentFigures {
        status: watched.status(now, || outlets::obstacle(&fleet, asked?, outlets.as_deref()?)),
        report: watched.track.report(now),
        losing_since: watched.losing_since,
        hour: watched.track.series(now),
    })
}

/// Returns the time for which the collector of one of this node's agents has had traffic since its last offer.
pub fn busy_ms(flow: &Flow, uid: InstanceUid) -> u64 {
    let fleet = &flow.node.consensus.view().fleet;
    let offer = fleet.agent_record(uid).and_then(|record| fleet.given_offer(record));
    // Until the first export after the restart, the track is that of the earlier process.
    let read = |watched: &Watched| (watched.process.as_ref()?.offer == offer).then(|| watched.track.busy_ms());
    flow.tracks.read(uid, read).flatten().unwrap_or(0)
}

/// Returns the traffic of those of some agents whose rates are known.
pub(super) fn traffic(flow: &Flow, uids: &[InstanceUid]) -> Vec<(InstanceUid, AgentTraffic)> {
    let now = flow.node.clock.wall_time();
    let traffic_of = |uid| flow.tracks.read(uid, |watched| watched.track.traffic(now)).flatten();
    uids.iter().filter_map(|uid| Some((*uid, traffic_of(*uid)?))).collect()
}

/// Returns the data gate's evidence for an agent. The baseline is the time before an offer that the fleet recorded at
/// `since`.
pub(super) fn evidence(flow: &Flow, uid: InstanceUid, since: FleetTime) -> Evidence {
    let now = flow.node.clock.wall_time();
    let recorded = now - flow.node.consensus.fleet_time().ms_since(since);
    // The gate waits for an agent's first export only if the agent may have exported before this node began its track.
    let unheard = |awaited_since: Option<WallTime>| Evidence::none(awaited_since.unwrap_or_default(), recorded, now);
    let fleet = flow.node.consensus.view().fleet.clone();
    let known = flow.tracks.shard(uid).lock().get_mut(&uid).map(|watched| {
        if watched.heard_at.is_none() {
            return unheard(watched.was_asked_before.then_some(watched.since));
        }
        if let Some(agent) = fleet.agent_record(uid) {
            watched.update_proven(&fleet, agent);
        }
        // Fleet time stands still while there is no leader, so `recorded` can be too late. The process that runs the
        // new revision must not become part of the baseline, so use the earliest sign of the offer.
        let offered = watched.offer_seen_at(&fleet, uid, since).map_or(recorded, |seen_at| seen_at.min(recorded));
        watched.track.evidence(offered, now)
    });
    known.unwrap_or_else(|| unheard(is_asked(&fleet, uid).then_some(now)))
}

#[cfg(test)]
mod tests {
    use ampora_flow::{Canary, Change, Comparison, Verdict};

    use super::*;
    use crate::testing::{TestNodes, run};

    #[test]
    fn the_gate_waits_for_an_agent_that_has_just_arrived_but_not_for_one_that_is_first_asked() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let (server, [arrived, first_asked]) = (nodes.node(1), [1, 2].map(InstanceUid::from_u128));
            server.flow.tracks.update(arrived, server.node.clock.wall_time() - 10_000, |_| ());
            note_offer(&server.flow, arrived, false);
            note_offer(&server.flow, first_asked, true);
            let verdict_of = |uid| {
                let evidence = evidence(&server.flow, uid, server.node.consensus.fleet_time());
                let comparison = Comparison {
                    canaries: &[Canary { is_in_stage: true, ..Canary::new(evidence, Some(0)) }],
                    control: &[],
                    change: &Change::default(),
                    unsampled_per_minute: Some(0),
                    has_waited: false,
                    is_doubt_overdue: false,
                };
                comparison.assess().judgment.verdict
            };
            assert_eq!([arrived, first_asked].map(verdict_of), [Verdict::Pending, Verdict::NotReporting]);
        });
    }
}
