//! Tests of the planner for staged rollouts.

use std::sync::Arc;

use ampora_raft::records::{OpenedStage, RolloutPlan, Stage, StageScope};
use ampora_time::{FleetTime, WallTime};

use super::*;
use crate::duties::rollout::progress::tests::record;
use crate::duties::rollout::stage_census::StageTally;

const IDLE: Decision = Decision::Wait { until: None, is_complete: false };
const CLOSED: StageState = StageState::Closed { closed_at: WallTime::ZERO };

/// A rollout in three stages that starts at wall time 1000. Each stage soaks for 10 s, and each opened stage has 20
/// confirmed agents.
struct TestRollout {
    record: Rollout,
    census: StageCensus,
}

impl TestRollout {
    /// Opens one stage for each of the `states`.
    fn new(states: &[StageState]) -> Self {
        let stage =
            |percent| Stage { name: None, scope: StageScope::Percent(percent), soak_seconds: 10, is_manual: false };
        let (mut record, mut census) = (record(RolloutState::Running), StageCensus::default());
        record.plan = RolloutPlan::Staged(Arc::new(StagedPlan {
            stages: [10, 50, 100].map(stage).into(),
            start_at: Some(WallTime::from_ms(1_000)),
            ..StagedPlan::default()
        }));
        for &state in states {
            let mut opened = OpenedStage { state, ..OpenedStage::default() };
            let mut observed = StageTally { members: 20, running: 20, ..StageTally::default() };
            (opened.counts.agents, observed.tally.agents, observed.tally.confirmed) = (20, 20, 20);
            record.stages.push(opened);
            census.stages.push(observed);
        }
        Self { record, census }
    }

    fn plan_at(&self, now: FleetTime) -> Decision {
        plan(&StagedInput {
            record: &self.record,
            plan: self.record.staged_plan().unwrap(),
            census: &self.census,
            rules: RolloutRules::default(),
            since: FleetTime::ZERO,
            now,
            wall_time: WallTime::from_ms(now.as_ms()),
            offering_since: WallTime::from_ms(1),
        })
    }
}

#[test]
fn a_stage_soaks_when_its_agents_have_answered_or_timed_out_and_one_has_confirmed() {
    let mut fixture = TestRollout::new(&[CLOSED, StageState::Running]);
    assert_eq!(fixture.plan_at(FleetTime::from_ms(1_000)), step(StageMove::Soak));
    // The default confirmation timeout is 60 s.
    fixture.census.stages[1].outstanding = 1;
    assert_eq!(fixture.plan_at(FleetTime::from_ms(60_000)), wait(Some(FleetTime::from_ms(60_001)), false));
    assert_eq!(fixture.plan_at(FleetTime::from_ms(60_001)), step(StageMove::Soak));
    fixture.census.stages[1].running = 0;
    assert_eq!(fixture.plan_at(FleetTime::from_ms(60_001)), IDLE);
}

#[test]
fn a_stage_of_disconnected_agents_waits_unless_it_is_the_last() {
    for (index, members, expected) in
        [(0, 0, IDLE), (1, 5, IDLE), (1, 0, step(StageMove::Soak)), (2, 5, step(StageMove::Soak))]
    {
        let mut fixture = TestRollout::new(&[CLOSED, CLOSED, StageState::Running][2 - index..]);
        fixture.census.stages[index] = StageTally { members, ..StageTally::default() };
        assert_eq!(fixture.plan_at(FleetTime::from_ms(1_000)), expected, "{index} {members}");
    }
}

#[test]
fn the_soak_time_does_not_end_while_a_gate_is_about_to_fire() {
    let mut fixture = TestRollout::new(&[StageState::Soaking { since: FleetTime::from_ms(5_000) }]);
    assert_eq!(fixture.plan_at(FleetTime::from_ms(14_999)), wait(Some(FleetTime::from_ms(15_000)), false));
    for (unhealthy, lost, expected) in [(2, 3, step(StageMove::EndSoak)), (3, 0, IDLE), (0, 4, IDLE)] {
        let stage = &mut fixture.census.stages[0];
        (stage.newly_unhealthy, stage.lost) = (unhealthy, lost);
        assert_eq!(fixture.plan_at(FleetTime::from_ms(15_000)), expected, "{unhealthy} {lost}");
    }
}

#[test]
fn the_schedule_is_followed_during_a_pause() {
    let mut fixture = TestRollout::new(&[CLOSED; 3]);
    assert_eq!(fixture.plan_at(FleetTime::from_ms(1_000)), Decision::Move(RolloutMove::Settle));
    for state in [RolloutState::Running, RolloutState::Paused] {
        fixture.record.state = state;
        assert_eq!(fixture.plan_at(FleetTime::from_ms(400)), step(StageMove::Hold(Some(WallTime::from_ms(1_000)))));
        fixture.record.held_until = Some(WallTime::from_ms(1_000));
        assert_eq!(fixture.plan_at(FleetTime::from_ms(400)), wait(Some(FleetTime::from_ms(1_000)), false));
        assert_eq!(fixture.plan_at(FleetTime::from_ms(1_000)), step(StageMove::Hold(None)));
        fixture.record.held_until = None;
    }
    assert_eq!(fixture.plan_at(FleetTime::from_ms(1_000)), IDLE);
}

#[test]
fn the_soak_time_waits_for_the_agents_of_a_dead_node() {
    let mut fixture = TestRollout::new(&[StageState::Soaking { since: FleetTime::ZERO }]);
    fixture.census.stages[0].displaced = 1;
    assert_eq!(fixture.plan_at(FleetTime::from_ms(15_000)), wait(Some(FleetTime::from_ms(60_000)), false));
    assert_eq!(fixture.plan_at(FleetTime::from_ms(60_000)), step(StageMove::EndSoak));
}

#[test]
fn the_rollout_waits_for_agents_that_were_held_back() {
    for state in [StageState::Soaking { since: FleetTime::ZERO }, CLOSED] {
        let mut fixture = TestRollout::new(&[CLOSED, CLOSED, state]);
        fixture.census.stages[2].outstanding = 1;
        assert_eq!(fixture.plan_at(FleetTime::from_ms(15_000)), wait(Some(FleetTime::from_ms(60_000)), false));
        fixture.record.stages[2].state = StageState::Closed { closed_at: WallTime::from_ms(2) };
        assert_eq!(
            fixture.plan_at(FleetTime::from_ms(15_000)),
            Decision::Move(RolloutMove::Settle),
            "a stage that was closed after offers resumed should not be awaited"
        );
    }
}

#[test]
fn a_stage_reopens_only_if_some_of_its_agents_are_held_back() {
    let reopen = step(StageMove::Reopen);
    for state in [StageState::Soaking { since: FleetTime::ZERO }, StageState::Waiting, CLOSED] {
        for (unsent, may_reopen, should_reopen) in [(1, true, true), (0, true, false), (1, false, false)] {
            let mut fixture = TestRollout::new(&[state]);
            fixture.census.stages[0].unsent = unsent;
            fixture.record.stages[0].may_reopen = may_reopen;
            assert_ne!(fixture.plan_at(FleetTime::from_ms(1_000)), reopen, "offers are not stopped");
            fixture.record.held_until = Some(WallTime::from_ms(1_000));
            assert_eq!(fixture.plan_at(FleetTime::from_ms(400)) == reopen, should_reopen);
            (fixture.record.held_until, fixture.record.state) = (None, RolloutState::Paused);
            assert_eq!(fixture.plan_at(FleetTime::from_ms(1_000)) == reopen, should_reopen);
        }
    }
}
