//! A cluster of one node without I/O. Time passes in whole seconds.
//!
//! Sessions and the planner wake only when the real ones would, so a missing effect or deadline stalls a test.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ampora_fleet::effect::Effect;
use ampora_fleet::outcome::{OpOutcome, Outcome};
use ampora_fleet::proposal::{
    CreateVersion, Entry, Initialize, MoveRollouts, NodeBatch, NoteSilence, Origin, Proposal, RegisterNode, SessionOp,
    SilenceNote, StageBody,
};
use ampora_fleet::records::{ReleaseReason, Rollout, Silence, Synopsis, Transport};
use ampora_fleet::state::{Fleet, Restore};
use ampora_ids::{Epoch, InstanceUid, NodeId};
use ampora_time::{FleetTime, WallTime};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::agent::{Agent, Files, Flaw, Kind};
use super::fleets::Churn;
use super::referee::Referee;
use super::traffic::{Collector, Traffic};
use crate::census::{Censuses, OwnerReports};
use crate::planner::{Now, plan};
use crate::watch::Watch;

const NODE: NodeId = NodeId(1);

/// The number of versions. Each is the only version of its configuration, which is named `v1`, `v2` and so on.
pub(super) const VERSIONS: u8 = 8;

/// The wall time at the start, which is midnight before a Monday in UTC.
const MONDAY: WallTime = WallTime::from_ms(1_704_067_200_000);

/// The number of rounds of the planner in one second.
const ROUNDS: usize = 3;

/// The source of all chance in a world.
#[derive(Clone)]
pub(super) struct Dice(pub(super) SmallRng);

impl Default for Dice {
    fn default() -> Self {
        Self(SmallRng::seed_from_u64(0))
    }
}

#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) fleet: Fleet,
    pub(super) agents: Vec<Agent>,
    pub(super) referee: Referee,
    /// The seconds since the start.
    pub(super) now: u64,
    /// Whether the nodes disagree on the wall time.
    pub(super) is_wall_time_unknown: bool,
    /// The error of the wall time in log entries, in milliseconds.
    pub(super) wall_clock_error_ms: i64,
    /// Whether new agents report their own metrics.
    pub(super) has_collectors: bool,
    pub(super) traffic: Traffic,
    pub(super) churn: Churn,
    pub(super) dice: Dice,
    pub(super) index: u64,
    epoch: Epoch,
    batches: u64,
    flaws: BTreeMap<u8, Flaw>,
    planning_since: FleetTime,
    plan_at: Option<FleetTime>,
    watch: Watch,
}

/// Returns the position of an agent in [`World::agents`].
pub(super) fn index_of(uid: InstanceUid) -> usize {
    usize::try_from(u128::from_be_bytes(*uid.as_bytes()) - 1).unwrap()
}

impl World {
    pub(super) fn new() -> Self {
        let mut world = Self { now: 1, ..Self::default() };
        world.restart_node();
        world.commit(Initialize { lineage: 1, ..Initialize::default() }).check().unwrap();
        for version in 1..=VERSIONS {
            let hash = Files { version, gateway: 0 }.hash();
            world.commit(StageBody { hash, part: 0, parts: 1, bytes: vec![version].into() }).check().unwrap();
            let (configuration, synopsis) = (format!("v{version}").into(), Synopsis::default());
            let create = CreateVersion {
                configuration,
                hash,
                files: Vec::new(),
                synopsis,
                comment: "".into(),
                after: None,
                team: None,
            };
            world.commit(create).check().unwrap();
        }
        world
    }

    pub(super) fn fleet_time(&self) -> FleetTime {
        FleetTime::from_ms(self.now * 1_000)
    }

    /// Returns the wall time that many seconds from now.
    pub(super) fn wall_time_in(&self, seconds: u64) -> WallTime {
        MONDAY + (self.now + seconds) * 1_000
    }

    pub(super) fn entry(&self, proposal: impl Into<Proposal>) -> Entry {
        let origin = Origin { actor: "ada".into(), request_id: "".into(), idempotency: None, team: None, trace: None };
        let wall_time = self.wall_time_in(0).offset_by(self.wall_clock_error_ms);
        Entry { fleet_time: self.fleet_time(), wall_time, origin, proposal: proposal.into() }
    }

    pub(super) fn commit(&mut self, proposal: impl Into<Proposal>) -> Outcome {
        self.index += 1;
        let applied = self.fleet.apply(self.index, &self.entry(proposal));
        for effect in &applied.effects {
            let concerned = if let Effect::AgentChanged { uid, may_change_desired: true } = effect {
                let index = index_of(*uid);
                &mut self.agents[index..=index]
            } else if matches!(effect, Effect::GroupChanged { .. }) {
                &mut self.agents[..]
            } else {
                continue;
            };
            concerned.iter_mut().filter_map(|agent| agent.session.as_mut()).for_each(|it| it.is_outdated = true);
        }
        self.plan_at = Some(FleetTime::ZERO);
        applied.outcome
    }

    pub(super) fn batch(&mut self, ops: Vec<SessionOp>) -> Vec<OpOutcome> {
        self.batches += 1;
        let batch = NodeBatch { node: NODE, epoch: self.epoch, number: self.batches, agents_max: 10_000, ops };
        let Outcome::Batch(outcomes) = self.commit(batch) else { panic!("the batch was rejected") };
        outcomes
    }

    /// Kills the node and starts it again. Returns the agents that have lost their connection.
    pub(super) fn restart_node(&mut self) -> Vec<usize> {
        let text = Arc::<str>::from("node");
        let [name, version, opamp_address, admin_address] = [(); 4].map(|()| Arc::clone(&text));
        let register = RegisterNode { node: NODE, name, version, opamp_address, admin_address };
        let Outcome::Registered { epoch } = self.commit(register) else { panic!("the node was rejected") };
        self.forget_traffic();
        self.watch = Watch::default();
        self.referee.node_dies(&self.agents);
        (self.epoch, self.batches, self.planning_since) = (epoch, 0, self.fleet_time());
        (0..self.agents.len()).filter(|index| self.agents[*index].session.take().is_some()).collect()
    }

    /// Replaces the cluster by a backup of an earlier world, and lets the agents connect to it.
    pub(super) fn restore(&mut self, backup: &Self) {
        self.fleet = backup.fleet.clone();
        let (wall_time, backup_at) = (self.wall_time_in(0), backup.wall_time_in(0));
        let (lineage, index) = (self.index.into(), self.index);
        self.fleet.restore(&Restore { lineage, index, wall_time, backup_at, node: NODE, source: "backup".into() });
        self.referee.restored(self.now, &backup.referee);
        let connected = self.restart_node();
        self.connect(connected);
    }

    /// Adds agents that are not connected yet, and returns their indices.
    pub(super) fn create(&mut self, count: usize, kind: Kind, labels: &str) -> Range<usize> {
        let indices = self.agents.len()..self.agents.len() + count;
        let wall_time = self.wall_time_in(0);
        let new = |index| Agent {
            flaws: self.flaws.clone(),
            collector: self.has_collectors.then(|| Collector::new(wall_time, self.dice.0.random_range(10..=100))),
            ..Agent::new(index, kind, labels, self.now)
        };
        self.agents.extend(indices.clone().map(new));
        indices
    }

    /// Adds connected agents, and returns their indices.
    pub(super) fn join(&mut self, count: usize, kind: Kind, labels: &str) -> Range<usize> {
        let indices = self.create(count, kind, labels);
        self.connect(indices.clone());
        indices
    }

    pub(super) fn connect(&mut self, agents: impl IntoIterator<Item = usize>) {
        for index in agents {
            self.disconnect([index], ReleaseReason::Lost);
            let agent = &self.agents[index];
            let (uid, first) = (agent.uid, Some(Box::new(agent.full_state(self.now))));
            let stored = self.fleet.agent(uid).map(|record| Arc::clone(&record.description));
            let transport =
                if matches!(agent.kind, Kind::Poller(_) | Kind::Job) { Transport::Http } else { Transport::WebSocket };
            let claim = SessionOp::Claim { uid, expect: None, transport, first };
            let [OpOutcome::Granted { fence, .. }] = self.batch(vec![claim])[..] else { panic!("no session") };
            self.agents[index].start_session(fence, self.fleet.agent(uid).unwrap());
            if stored.as_ref() != Some(&self.agents[index].description) {
                self.referee.moved_by_itself(&self.fleet, &self.agents[index]);
            }
            self.agents[index].report(self.now);
            self.deliver_reports(index..index + 1, u64::MAX);
            self.referee.connected(&self.agents[index]);
        }
    }

    pub(super) fn disconnect(&mut self, agents: impl IntoIterator<Item = usize>, reason: ReleaseReason) {
        for index in agents {
            self.deliver_reports(index..index + 1, u64::MAX);
            if let Some(session) = self.agents[index].session.take() {
                let uid = self.agents[index].uid;
                self.batch(vec![SessionOp::Release { uid, fence: session.fence, reason, last_sequence: None }]);
            }
        }
    }

    /// Lets agents stop sending messages while their sessions last, as a polling agent that has died.
    pub(super) fn fall_silent(&mut self, agents: impl IntoIterator<Item = usize>) {
        for index in agents {
            let (uid, since) = (self.agents[index].uid, self.wall_time_in(0));
            if let Some(session) = &mut self.agents[index].session {
                session.is_stale = true;
                let note = SilenceNote::Silent(Silence { fence: session.fence, since, is_long: false });
                self.commit(NoteSilence { notes: vec![(uid, note)] });
            }
        }
    }

    /// Changes the labels that an agent reports.
    pub(super) fn relabel(&mut self, index: usize, labels: &str) {
        self.agents[index].relabel(labels);
        self.referee.moved_by_itself(&self.fleet, &self.agents[index]);
        self.agents[index].report(self.now);
        self.exchange();
        self.deliver_reports(index..index + 1, u64::MAX);
    }

    /// Gives a version a flaw on every agent, including future ones.
    pub(super) fn spoil(&mut self, version: u8, flaw: Flaw) {
        self.flaws.insert(version, flaw);
        self.spoil_on(0..self.agents.len(), version, flaw);
    }

    pub(super) fn spoil_on(&mut self, agents: impl IntoIterator<Item = usize>, version: u8, flaw: Flaw) {
        for index in agents {
            self.agents[index].flaws.insert(version, flaw);
        }
    }

    pub(super) fn set_sick(&mut self, agents: impl IntoIterator<Item = usize>, is_sick: bool) {
        agents.into_iter().for_each(|index| self.agents[index].is_sick = is_sick);
    }

    pub(super) fn run(&mut self, seconds: u64) {
        (0..seconds).for_each(|_| self.tick());
        self.referee.check_reasons(&self.fleet, &self.agents);
    }

    /// Runs for one second.
    pub(super) fn tick(&mut self) {
        self.now += 1;
        self.replace_pods();
        self.churn();
        self.exchange();
        if self.run_collectors() {
            self.plan_at = Some(FleetTime::ZERO);
        }
        for _ in 0..ROUNDS {
            if self.plan_at.take_if(|at| at.as_ms() <= self.now * 1_000).is_some() {
                self.move_rollouts();
                self.exchange();
            }
        }
    }

    /// Runs until a condition holds, and returns the seconds that have passed.
    #[track_caller]
    pub(super) fn run_until(&mut self, seconds_max: u64, what: &str, holds: impl Fn(&Self) -> bool) -> u64 {
        let start = self.now;
        while !holds(self) {
            if self.now - start >= seconds_max {
                let open: Vec<_> =
                    self.fleet.open_rollouts().map(|it| (&it.group, it.state, &it.reason, &it.progress)).collect();
                self.referee.fail(what, &format!("not after {seconds_max} s; open are {open:?}"));
            }
            self.run(1);
        }
        self.now - start
    }

    /// Runs until every rollout has ended, and returns the seconds that have passed.
    #[track_caller]
    pub(super) fn finish(&mut self) -> u64 {
        self.run_until(900, "every rollout ends", |world| world.fleet.open_rollouts().next().is_none())
    }

    fn replace_pods(&mut self) {
        for index in 0..self.agents.len() {
            if self.agents[index].leaves_at.take_if(|at| *at <= self.now).is_some() {
                self.disconnect([index], ReleaseReason::Goodbye);
                let successor = self.create(1, Kind::Pod, "");
                self.agents[successor.start].description = Arc::clone(&self.agents[index].description);
                self.connect(successor);
            }
        }
    }

    /// Lets the agents report, and their sessions make the offers that are due.
    pub(super) fn exchange(&mut self) {
        loop {
            for agent in self.agents.iter_mut().filter(|agent| agent.session.is_some()) {
                agent.report(self.now);
                if self.now >= agent.deferred_until
                    && let Some(files) = agent.due_offer(&self.fleet, self.now)
                {
                    self.referee.offered(self.now, &self.fleet, agent, files);
                    agent.receive(files, self.now);
                }
            }
            if !self.deliver_reports(0..self.agents.len(), self.now) {
                return;
            }
        }
    }

    /// Commits the reports that arrive by this time. Returns `true` if there were any.
    pub(super) fn deliver_reports(&mut self, agents: Range<usize>, until: u64) -> bool {
        let mut ops = Vec::new();
        for agent in &mut self.agents[agents] {
            while let Some(update) = agent.arrived_report(until) {
                ops.push(SessionOp::Report { uid: agent.uid, update: Box::new(update) });
                self.referee.reported(agent);
            }
        }
        for ops in ops.chunks(100) {
            assert!(self.batch(ops.to_vec()).iter().all(|outcome| *outcome == OpOutcome::Done));
        }
        !ops.is_empty()
    }

    /// Performs one round of the task `rollout`.
    fn move_rollouts(&mut self) {
        let is_suspect = |agent: &&Agent| {
            agent.session.is_some() && agent.collector.as_ref().is_some_and(|collector| collector.is_suspect)
        };
        let suspects = self.agents.iter().filter(is_suspect).map(|agent| agent.uid).collect();
        let watched = self.watch.due(&self.fleet, &suspects, FleetTime::from_ms(self.now * 1_000));
        if self.fleet.open_rollouts().next().is_none() && watched.is_empty() {
            return self.exchange_readings(&mut []);
        }
        let wall_time = (!self.is_wall_time_unknown).then(|| self.wall_time_in(0));
        let now = Now { fleet_time: self.fleet_time(), wall_time, planning_since: self.planning_since };
        let is_held = |uid| self.fleet.agent(uid).is_some_and(|it| self.fleet.rollout_sparing_queues(it).is_some());
        let held = self.agents.iter().filter(|agent| agent.is_stuck && is_held(agent.uid)).map(|agent| agent.uid);
        let mut censuses =
            Censuses::new(&self.fleet, now.fleet_time, OwnerReports { held: held.collect(), suspects }, &watched);
        self.fleet.agents(None).for_each(|agent| censuses.add(agent));
        let mut censuses: Vec<_> = censuses.finish().collect();
        self.exchange_readings(&mut censuses);
        let decisions: Vec<_> = censuses.iter().map(|it| plan(it, self.fleet.rollout_rules(), now)).collect();
        censuses.iter().zip(&decisions).for_each(|(census, decision)| self.watch.note(census, decision));
        self.plan_at = decisions.iter().filter_map(|decision| decision.check_at).min();
        let moves: Vec<_> = decisions.into_iter().filter_map(|decision| decision.rollout_move).collect();
        if moves.is_empty() {
            return;
        }
        self.commit(MoveRollouts { moves: moves.clone() }).check().unwrap();
        for it in moves {
            if let Some((step, rollout)) = it.step.zip(self.fleet.rollout(it.rollout)) {
                self.referee.stepped(self.now, &self.fleet, &self.agents, rollout, &step);
            }
        }
    }

    /// The latest rollout of a group.
    pub(super) fn rollout(&self, group: &str) -> &Rollout {
        self.fleet.rollouts(None).find(|rollout| *rollout.group == *group).unwrap()
    }

    /// The connected agents that were last offered this version.
    pub(super) fn runners(&self, version: u8) -> Vec<usize> {
        let runs = |agent: &Agent| agent.session.is_some() && agent.files().is_some_and(|it| it.version == version);
        (0..self.agents.len()).filter(|index| runs(&self.agents[*index])).collect()
    }

    pub(super) fn running(&self, version: u8) -> usize {
        self.runners(version).len()
    }

    /// The number of agents that were ever offered this version.
    pub(super) fn reached(&self, version: u8) -> usize {
        self.agents.iter().filter(|agent| agent.offers.iter().any(|(_, files)| files.version == version)).count()
    }

    /// The number of all offers so far.
    pub(super) fn offers(&self) -> usize {
        self.agents.iter().map(|agent| agent.offers.len()).sum()
    }
}
