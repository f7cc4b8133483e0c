//! Tests changes and the rollouts that they start. This file has the fixture that these tests share.
//!
//! The tests play the parts of the operator, the planner and the agents. Version `n` of `edge` has `hash(n)`.

mod approval;
mod atomicity;
mod attempts;
mod audited_groups;
mod blocked_revisions;
mod flow;
mod invited;
mod moves;
mod one_way;
mod parts;
mod plans;
mod records;
mod restore;
mod rollback;
mod steps;
mod teams;
mod variables;

use super::*;
use crate::outcome::{Changed, Rejection};
use crate::proposal::{Arrival, Change, DeleteConfiguration, MoveRollouts, RolloutCommand, RolloutMove, Start, Step};
use crate::records::{
    AgentRecord, AuditRecord, ConfigReport, ConfigStatus, Gate, GateAction, Group, Health, Progress, Rollout,
    RolloutCounts, RolloutPlan, RolloutState, Stage, StageScope, StagedPlan,
};
use crate::rows::Row;

/// The step that opens a stage for all agents, unless the stage has a selector.
const OPEN: Step = Step::Open { threshold: u64::MAX, named: Vec::new(), size: 4, frequent_reporters: Vec::new() };

/// The step with which the gate for failures stops a rollout.
const STOP: Step = Step::Stop { gate: Gate::Failed, agents: 3 };

/// The command that ends the current stage.
const PROMOTE: RolloutCommand = RolloutCommand::Promote { stage_index: None };

/// Returns a plan with two stages: a manual one for `env=canary`, then one for all agents.
pub(super) fn canary_plan(on_gate: GateAction) -> Arc<StagedPlan> {
    let scopes = [StageScope::Selector(selector("env=canary")), StageScope::Percent(100)];
    let stages =
        scopes.map(|scope| Stage { name: None, is_manual: scope != StageScope::Percent(100), scope, soak_seconds: 0 });
    Arc::new(StagedPlan { stages: stages.into(), on_gate, ..StagedPlan::default() })
}

/// Returns the canary plan with a start time.
fn scheduled_plan() -> Arc<StagedPlan> {
    Arc::new(StagedPlan { start_at: Some(WallTime::MAX), ..(*canary_plan(GateAction::RollBack)).clone() })
}

/// Assigns a version of `edge` to the group `g`.
fn put(version: u32) -> PutGroup {
    PutGroup { name: "g".into(), assign: Assign::version("edge", Some(version)), ..PutGroup::default() }
}

fn unassign() -> PutGroup {
    PutGroup { assign: Assign::Nothing, ..put(0) }
}

/// Asks for a rollout of a version in the group `g`.
fn start(version: u32, plan: Option<Arc<StagedPlan>>) -> PutGroup {
    PutGroup { start: Some(Start { plan }), ..put(version) }
}

/// Creates a group that takes precedence over `g`.
fn create(name: &str, members: &str, version: u32) -> PutGroup {
    PutGroup { name: name.into(), selector: Some(selector(members)), priority: Some(1), ..put(version) }
}

fn roll_back(to: Option<u32>) -> Edit {
    Edit::RollBackGroup { name: "g".into(), resource_version: None, to: to.map(|version| put(version).assign) }
}

fn retry() -> Edit {
    Edit::RetryGroup { name: "g".into(), resource_version: None }
}

fn change_of(edits: impl IntoIterator<Item = Edit>) -> Change {
    Change { edits: edits.into_iter().collect(), ..Change::default() }
}

fn audit_records(applied: &Applied) -> Vec<&AuditRecord> {
    let rows = applied.puts.iter().filter_map(|(_, row)| row.as_ref());
    rows.filter_map(|row| if let Row::Audit(record) = row { Some(&**record) } else { None }).collect()
}

impl Log {
    /// Returns a log whose group `g` has four healthy agents that run version 1. Versions 1 to 3 exist, and agents 1 and
    /// 2 have the label `env=canary`.
    pub(super) fn settled() -> Self {
        let mut log = Self::with_node();
        for n in 1..=3 {
            log.add_version("edge", n);
        }
        log.put_group("g", 0, "*", put(1).assign);
        for n in 1..=4 {
            log.add_agent(n, if n <= 2 { "canary" } else { "prod" });
            log.report_health(n, true);
            log.follow_offer(n);
        }
        log.step(Step::End);
        Self { fleet_time: FleetTime::from_ms(1_000_000), is_checked: true, ..log }
    }

    /// Returns a log in which slow start offers version 2 to all four agents, and has not settled.
    fn offering() -> Self {
        let mut log = Self::settled();
        log.assign(2, PlanPreset::SlowStart);
        assert!(log.step(OPEN));
        log
    }

    /// Returns a log in which a staged rollout offers version 2 to agents 1 and 2.
    fn in_canary_stage(on_gate: GateAction) -> Self {
        let mut log = Self::settled();
        log.put(start(2, Some(canary_plan(on_gate)))).unwrap();
        assert_eq!(log.desired(), [1; 4]);
        assert!(log.step(OPEN));
        assert_eq!(log.desired(), [2, 2, 1, 1]);
        log
    }

    fn apply_change(&mut self, change: impl Into<Change>) -> Applied {
        self.apply(Proposal::from(change.into()).by_operator("".into()))
    }

    pub(super) fn change(&mut self, change: impl Into<Change>) -> Result<Changed, Rejection> {
        self.apply_change(change).outcome.into_result()
    }

    fn put(&mut self, put: PutGroup) -> Result<Changed, Rejection> {
        self.change(Edit::PutGroup(put))
    }

    pub(super) fn assign(&mut self, version: u32, plan_preset: PlanPreset) {
        self.put(PutGroup { plan_preset: Some(plan_preset), ..put(version) }).unwrap();
    }

    /// Applies an operator's command to the newest rollout.
    pub(super) fn steer(&mut self, command: RolloutCommand) -> Result<Changed, Rejection> {
        self.change(Edit::Steer { rollout: self.newest().id, command })
    }

    fn delete_configuration(&mut self, name: &str) -> Result<(), Rejection> {
        self.outcome(DeleteConfiguration { name: name.into() }.into()).check()
    }

    /// States that agents come from the group `source`, and have its settled revision.
    fn arrival(&self, group: &str, source: &str) -> Edit {
        let specs = vec![self.fleet.group(source).unwrap().settled.as_ref().map(|settled| settled.id)];
        Edit::Arrive(Arrival {
            group: group.into(),
            sources: vec![source.into()],
            only_source: Some(source.into()),
            specs,
        })
    }

    /// Plans a step of the newest rollout from its current state.
    fn plan_step(&self, step: Step) -> RolloutMove {
        let Rollout { id, resource_version, failures_seen, progress, .. } = self.newest();
        RolloutMove { rollout: id, resource_version, failures_seen, progress, step: Some(step) }
    }

    /// Returns `true` if the step of the move was taken.
    fn make_move(&mut self, planned: RolloutMove) -> bool {
        let id = planned.rollout;
        assert_eq!(self.outcome(MoveRollouts { moves: vec![planned] }.into()), Outcome::Done);
        self.fleet.rollout(id).unwrap().resource_version == self.index
    }

    /// Proposes a step of the newest rollout. Returns `true` if it was taken.
    pub(super) fn step(&mut self, step: Step) -> bool {
        self.make_move(self.plan_step(step))
    }

    /// Records a census of the newest rollout.
    fn count(&mut self, counts: RolloutCounts) {
        let progress = Progress { counts, ..Progress::default() };
        self.make_move(RolloutMove { progress, step: None, ..self.plan_step(Step::End) });
    }

    fn update(&mut self, n: u64, update: AgentUpdate) {
        assert_eq!(self.apply_batch(vec![report(n, update)]), [OpOutcome::Done]);
    }

    fn record_offer(&mut self, n: u64, version: u8) {
        self.update(n, AgentUpdate { sent_hash: Some(hash(version)), ..AgentUpdate::default() });
    }

    fn report_status(&mut self, n: u64, version: u8, status: ConfigStatus) {
        self.update(n, status_update(version, status, "broken pipe"));
    }

    /// Sends an agent its desired version, which it applies.
    fn follow_offer(&mut self, n: u64) {
        let version = self.fleet.desired(self.agent(n)).version.unwrap().hash.0[0];
        self.record_offer(n, version);
        self.report_status(n, version, ConfigStatus::Applied);
    }

    /// Sends an agent a version that fails.
    fn fail_offer(&mut self, n: u64, version: u8) {
        self.record_offer(n, version);
        self.report_status(n, version, ConfigStatus::Failed);
    }

    fn report_health(&mut self, n: u64, healthy: bool) {
        let health = Health::new(healthy, "", "exited");
        self.update(n, AgentUpdate { health: Some(health), ..AgentUpdate::default() });
    }

    fn agent(&self, n: u64) -> &AgentRecord {
        self.fleet.agent_record(uid(n)).unwrap()
    }

    fn group(&self) -> &Group {
        self.fleet.group("g").unwrap()
    }

    fn newest(&self) -> Rollout {
        (**self.fleet.rollouts(None).next().unwrap()).clone()
    }

    /// The states of the rollouts, newest first, without the one that [`Log::settled`] has completed.
    fn states(&self) -> Vec<RolloutState> {
        let rollouts = self.fleet.rollouts(None).filter(|rollout| rollout.started_at > WallTime::from_ms(1_000_000));
        rollouts.map(|rollout| rollout.state).collect()
    }

    /// The number of the version that an agent should run; 0 if nothing is offered.
    pub(super) fn desired_version(&self, n: u64) -> u32 {
        self.fleet.desired(self.agent(n)).version.map_or(0, |spec| spec.version)
    }

    /// The desired versions of the four agents.
    fn desired(&self) -> [u32; 4] {
        [1, 2, 3, 4].map(|n| self.desired_version(n))
    }

    fn blocked_versions(&self, group: &str) -> Vec<u32> {
        self.fleet.blocked_revisions(group).iter().map(|blocked| blocked.spec.version).collect()
    }
}

fn status_update(version: u8, status: ConfigStatus, error: &str) -> AgentUpdate {
    let config = ConfigReport::new(hash(version).0.to_vec(), status, error);
    AgentUpdate { config: Some(config), ..AgentUpdate::default() }
}
