//! Moves rollouts and their agents in tests, where neither the planner nor a session runs by itself.

use ampora_fleet::proposal::{MoveRollouts, RolloutMove, Step};
use ampora_fleet::records::{AgentUpdate, ConfigStatus};
use ampora_ids::InstanceUid;
use ampora_rollouts::census::{Censuses, OwnerReports};
use ampora_rollouts::data_gate::{DataSample, Measurements, Readings};
use ampora_rollouts::overlays::OverlayPlanner;
use ampora_rollouts::planner::{Now, plan};

use super::TestApp;
use crate::http::backend::Backend;

impl TestApp {
    /// Lets the planner record one census of each open rollout, and take the step that is due. The data gate gets a
    /// reading in which no agent has reported its metrics.
    pub(crate) fn plan_rollouts(&self) {
        self.plan_rollouts_since(self.memory.now().fleet_time);
    }

    /// Like [`Self::plan_rollouts`], for a planner that has worked since this time.
    pub(crate) fn plan_rollouts_since(&self, planning_since: ampora_time::FleetTime) {
        let (fleet, now) = (self.memory.view().fleet, self.memory.now());
        let mut censuses = Censuses::new(&fleet, now.fleet_time, OwnerReports::default(), &[].into());
        fleet.agents(None).for_each(|agent| censuses.add(agent));
        let read = |sample: &DataSample| {
            (sample.subject().clone(), sample.judge(Measurements::default(), now.fleet_time, now.wall_time))
        };
        let time = Now { fleet_time: now.fleet_time, wall_time: Some(now.wall_time), planning_since };
        let moves = censuses.finish().filter_map(|mut census| {
            let readings: Readings = census.exchange_readings(&Readings::new()).iter().map(read).collect();
            census.exchange_readings(&readings);
            plan(&census, fleet.rollout_rules(), time).rollout_move
        });
        self.apply(MoveRollouts { moves: moves.collect() }.into());
    }

    /// Lets the planner move temporary parts once.
    pub(crate) fn plan_overlays(&self, planner: &mut OverlayPlanner) {
        let (fleet, now) = (self.memory.view().fleet, self.memory.now());
        let outdated: Vec<_> = fleet.agents(None).filter(|agent| !fleet.has_due_parts(agent)).map(|it| &**it).collect();
        for moves in planner.plan(&fleet, &outdated, (now.fleet_time, Some(now.wall_time))) {
            self.apply(moves.into());
        }
    }

    /// Records a census of the latest rollout of a group, also during its watch. Takes no step.
    pub(crate) fn record_census(&self, group: &str) {
        let fleet = self.memory.view().fleet;
        let time = self.memory.now();
        let id = fleet.group(group).unwrap().rollout.unwrap();
        let mut censuses = Censuses::new(&fleet, time.fleet_time, OwnerReports::default(), &[id].into());
        fleet.agents(None).for_each(|agent| censuses.add(agent));
        let census = censuses.finish().find(|census| census.rollout.id == id).unwrap();
        let now = Now { fleet_time: time.fleet_time, wall_time: Some(time.wall_time), planning_since: time.fleet_time };
        if let Some(planned) = plan(&census, fleet.rollout_rules(), now).rollout_move {
            self.apply(MoveRollouts { moves: vec![RolloutMove { step: None, ..planned }] }.into());
        }
    }

    /// Takes a step in the open rollout of a group, or else in its latest one, whether it is due or not.
    pub(crate) fn take_step(&self, group: &str, step: Step) {
        let fleet = self.memory.view().fleet;
        let open = fleet.open_rollout(group).or_else(|| fleet.rollout(fleet.group(group)?.rollout?)).unwrap();
        let (rollout, resource_version, failures_seen) = (open.id, open.resource_version, open.failures_seen);
        let step =
            RolloutMove { rollout, resource_version, failures_seen, progress: open.progress.clone(), step: Some(step) };
        self.apply(MoveRollouts { moves: vec![step] }.into());
    }

    /// Opens a stage that covers all members of a group.
    pub(crate) fn open_to_all(&self, group: &str, size: u32) {
        self.take_step(
            group,
            Step::Open { threshold: u64::MAX, named: Vec::new(), size, frequent_reporters: Vec::new() },
        );
    }

    /// Adds a file to the package `NAME@VERSION`, without its content.
    pub(crate) fn add_package(&self, id: &str, platform: &str) {
        let (sha256, zeros) = (ampora_ids::BodyHash::of(format!("{id} {platform}").as_bytes()), "0".repeat(64));
        let signature = format!("ampora-package-1 {id} {platform} 9000000 {sha256} 1 {sha256} {zeros} {zeros}{zeros}");
        self.apply(ampora_fleet::proposal::PutPackage { signature: signature.into() }.into()).check().unwrap();
    }

    /// Returns the version that an agent should run, as `NAME@NUMBER`.
    pub(crate) fn desired_version(&self, uid: InstanceUid) -> Option<String> {
        let fleet = self.memory.view().fleet;
        let spec = fleet.desired(fleet.agent(uid)?).version?;
        Some(format!("{}@{}", spec.configuration, spec.version))
    }

    /// Sends each agent the revision that it should run, and lets it answer.
    pub(crate) fn answer_offers(&self, agents: &[InstanceUid], status: ConfigStatus, error: &str) {
        for uid in agents {
            let fleet = self.memory.view().fleet;
            let agent = fleet.agent(*uid).unwrap();
            let hash = agent.hash_of(&fleet.desired(agent).version.unwrap());
            self.report(*uid, AgentUpdate { sent_hash: Some(hash), ..AgentUpdate::default() });
            self.report_config(*uid, &hash.to_string(), status, error);
        }
    }
}
