//! The data gate: when a verdict holds a rollout back, and when it stops one.

use ampora_fleet::proposal::{Change, PutGroup};
use ampora_fleet::records::{ExpectedDrop, Gates};
use ampora_flow::Verdict;
use ampora_test_pipelines::{Edit as Leak, Outage, Pipeline};

use super::gates::{enroll, with_tokens};
use super::traffic::Pattern;
use super::*;

/// Returns a world whose group `prod` has run version 1 with flow for ten minutes.
pub(super) fn reporting(canaries: usize, others: usize) -> World {
    reporting_with(Pipeline::Otlp, canaries, others)
}

pub(super) fn reporting_with(pipeline: Pipeline, canaries: usize, others: usize) -> World {
    let mut world = World::new();
    (world.has_collectors, world.traffic.pipeline) = (true, pipeline);
    world.join(canaries, Kind::Supervisor, "env=prod,canary=yes");
    world.join(others, Kind::Supervisor, "env=prod");
    with_a_past(world)
}

fn with_a_past(mut world: World) -> World {
    world.settle(put("prod").selector("env=prod").flow().version(1));
    world.run(600);
    world
}

/// Returns [`reporting`] at the start of a rollout of version 2 to two canaries and two other agents.
fn rolling(leak: Option<Leak>, plan: StagedPlan) -> World {
    let mut world = reporting(2, 2);
    world.traffic.edits.extend(leak.map(|leak| (2, leak)));
    world.edit(put("prod").version(2).start(plan));
    world
}

/// Returns the state of the rollout, the gate that has stopped it, and the stored verdict.
pub(super) fn status(world: &World) -> (RolloutState, Option<Gate>, Option<Verdict>) {
    let rollout = world.rollout("prod");
    (rollout.state, rollout.gate, rollout.progress.data.as_ref().map(|check| check.judgment.verdict))
}

pub(super) fn until_stopped(world: &mut World) -> u64 {
    world.run_until(900, "a gate stops the rollout", |world| world.rollout("prod").gate.is_some())
}

/// Runs until agents have got version 2, and all of them have left it again. Returns the seconds that have passed.
pub(super) fn until_reverted(world: &mut World) -> u64 {
    world.run_until(900, "no agent runs the revision any more", |world| world.reached(2) > 0 && world.running(2) == 0)
}

fn pausing(plan: StagedPlan) -> StagedPlan {
    StagedPlan { on_gate: GateAction::Pause, ..plan }
}

pub(super) const SUCCEEDED: (RolloutState, Option<Gate>, Option<Verdict>) =
    (RolloutState::Succeeded, None, Some(Verdict::Ok));
pub(super) const ROLLED_BACK: (RolloutState, Option<Gate>, Option<Verdict>) =
    (RolloutState::RolledBack, Some(Gate::Data), Some(Verdict::Losing));
const PAUSED: (RolloutState, Option<Gate>, Option<Verdict>) =
    (RolloutState::Paused, Some(Gate::Data), Some(Verdict::Losing));

#[test]
fn every_stage_waits_for_its_data() {
    let mut world = rolling(None, plan([canaries(0), percent(75, 0), percent(100, 0)]));
    for agents in [2, 3] {
        world.run(10);
        assert_eq!((world.running(2), world.rollout("prod").progress.obstacle), (agents, Some(Obstacle::NoVerdict)));
        let waited = 10 + world.run_until(60, "the next stage opens", |world| world.running(2) > agents);
        assert!((20..30).contains(&waited), "{waited}");
    }
    world.finish();
    assert_eq!(status(&world), SUCCEEDED);
}

#[test]
fn the_first_stage_of_slow_start_lasts_a_minute() {
    let mut world = reporting(0, 4);
    world.edit(put("prod").version(2));
    let waited = world.run_until(90, "the second stage opens", |world| world.running(2) > 2);
    assert!((60..70).contains(&waited), "{waited}");
}

#[test]
fn a_promotion_skips_the_wait() {
    let mut world = rolling(None, canaries_first(0));
    world.run(10);
    world.steer("prod", RolloutCommand::Promote { stage_index: None }).unwrap();
    world.run(2);
    assert_eq!(world.running(2), 4);
}

#[test]
fn a_loss_is_blocked_in_the_first_stage_with_its_evidence() {
    for (leak, place) in [(Leak::Rejected, "exporter `otlp_http`"), (Leak::Filter, "processor `filter`")] {
        let mut world = rolling(Some(leak), canaries_first(0));
        assert!(until_reverted(&mut world) <= 35);
        world.finish();
        assert_eq!((status(&world), world.reached(2), world.running(1)), (ROLLED_BACK, 2, 4));
        let (rollout, reason) = (world.rollout("prod"), world.fleet.blocked_revisions("prod")[0].reason());
        assert!(*rollout.reason == reason && reason.contains("loses logs") && reason.contains(place), "{reason}");
        let check = rollout.progress.data.as_ref().unwrap();
        // The evidence is that of the second try, in which the other canary is part of the control.
        assert_eq!((check.examples.len(), check.judgment.old.reporting), (1, 3));
        assert!((1_100..=1_200).contains(&check.judgment.new.before.unwrap().logs.sent), "{check:?}");
    }
}

#[test]
fn with_on_gate_pause_no_agent_is_reverted() {
    for leak in [Leak::Rejected, Leak::DrySource] {
        let mut world = rolling(Some(leak), pausing(canaries_first(0)));
        assert!(until_stopped(&mut world) <= 200);
        let evidence = world.rollout("prod").progress.data.clone();
        world.run(400);
        assert_eq!((status(&world), world.reached(2), world.running(2)), (PAUSED, 2, 2));
        assert_eq!(world.rollout("prod").progress.data, evidence);
    }
}

#[test]
fn a_resumed_rollout_is_stopped_only_by_agents_that_it_reaches_afterwards() {
    let stages = pausing(plan([canaries(0), percent(50, 600), percent(100, 0)]));
    let mut world = reporting(1, 7);
    world.traffic.edits.insert(2, Leak::Rejected);
    world.edit(put("prod").version(2).start(stages));
    until_stopped(&mut world);
    world.steer("prod", RolloutCommand::Resume).unwrap();
    world.run(15);
    assert_eq!((world.rollout("prod").gate, world.running(2)), (None, 4));
    until_stopped(&mut world);
    assert_eq!((status(&world), world.reached(2)), (PAUSED, 4));
}

#[test]
fn a_pause_of_the_data_gate_does_not_keep_other_gates_from_rolling_back() {
    // The agents have no earlier revision, so the gate cannot revert them.
    let mut world = World::new();
    world.has_collectors = true;
    world.join(2, Kind::Supervisor, "env=prod");
    world.traffic.edits.insert(2, Leak::Rejected);
    world.edit(put("prod").selector("env=prod").flow().version(2));
    until_stopped(&mut world);
    assert_eq!(status(&world), PAUSED);
    world.set_sick(0..2, true);
    world.run_until(60, "the blocked revision", |world| !world.fleet.blocked_revisions("prod").is_empty());
    assert_eq!(world.rollout("prod").gate, Some(Gate::Unhealthy));
}

#[test]
fn a_backend_that_is_down_for_all_holds_the_stage_until_it_is_back() {
    let mut world = rolling(None, canaries_first(60));
    world.run(30);
    world.traffic.outage = Some(Outage::Rejecting);
    let offers = world.offers();
    world.run(1_800);
    assert_eq!((status(&world), world.offers()), ((RolloutState::Running, None, Some(Verdict::Backend)), offers));
    world.traffic.outage = None;
    world.finish();
    assert_eq!((status(&world), world.offers()), (SUCCEEDED, offers + 2));
}

#[test]
fn a_short_outage_late_in_a_soak_pauses_nothing() {
    let mut world = rolling(None, canaries_first(1_200));
    world.run(600);
    world.traffic.outage = Some(Outage::Rejecting);
    world.run(130);
    assert_eq!(status(&world), (RolloutState::Running, None, Some(Verdict::Backend)));
    world.traffic.outage = None;
    world.finish();
    assert_eq!(status(&world), SUCCEEDED);
}

#[test]
fn a_loss_that_begins_after_the_first_verdict_is_stopped() {
    let mut world = rolling(None, canaries_first(1_200));
    world.run(600);
    world.traffic.edits.insert(2, Leak::Rejected);
    world.finish();
    assert_eq!((status(&world), world.reached(2)), (ROLLED_BACK, 2));
}

#[test]
fn without_traffic_a_stage_passes_after_two_minutes_unless_the_plan_requires_data() {
    let mut world = reporting(2, 2);
    world.traffic.pattern = Pattern::Exactly(0);
    world.run(600);
    let mut strict = world.clone();
    world.edit(put("prod").version(2).start(canaries_first(0)));
    assert!((120..140).contains(&world.run_until(200, "all agents have it", |world| world.running(2) == 4)));
    world.finish();
    assert_eq!(status(&world), (RolloutState::Succeeded, None, Some(Verdict::TooLittleTraffic)));

    let gates = Gates { requires_data: true, ..Gates::default() };
    strict.edit(put("prod").version(2).start(StagedPlan { gates, ..canaries_first(0) }));
    strict.run(600);
    assert_eq!((strict.running(2), strict.rollout("prod").progress.obstacle), (2, Some(Obstacle::NoData)));
}

#[test]
fn an_idle_canary_does_not_let_a_loss_reach_the_whole_group() {
    for stages in [None, Some(plan([percent(10, 0), percent(20, 0), percent(100, 0)]))] {
        let mut world = reporting(0, 10);
        world.traffic.pattern = Pattern::Steady;
        world.traffic.edits.insert(2, Leak::DeadPort);
        let mut trial = world.clone();
        trial.edit(put("prod").version(2).start(stages.clone()));
        trial.run(10);
        world.agents[trial.runners(2)[0]].collector.as_mut().unwrap().rate = 0;
        world.run(600);
        world.edit(put("prod").version(2).start(stages));
        world.finish();
        assert!(status(&world) == ROLLED_BACK && world.reached(2) <= 3, "{:?} {}", status(&world), world.reached(2));
    }
}

#[test]
fn a_group_without_flow_has_no_verdict_unless_its_plan_requires_data() {
    let mut world = prod(2, 2);
    assert_eq!(status(&world).2, None);
    let gates = Gates { requires_data: true, ..Gates::default() };
    world.edit(put("prod").version(2).start(StagedPlan { gates, ..canaries_first(0) }));
    world.run(60);
    assert_eq!((world.running(2), status(&world).2), (2, Some(Verdict::NotReporting)));
}

#[test]
fn agents_that_have_no_own_metrics_get_no_verdict() {
    let mut world = prod(2, 2);
    world.settle(put("prod").flow().version(2));
    assert_eq!(status(&world), (RolloutState::Succeeded, None, None));
}

#[test]
fn a_declared_drop_passes_and_belongs_to_its_release() {
    let expected_drop = ExpectedDrop { logs: 90, ..ExpectedDrop::default() };
    let declaring = |put: Edit| Change { expected_drop: Some(expected_drop), ..put.into() };
    let mut world = rolling(Some(Leak::Filter), StagedPlan { on_gate: GateAction::Pause, ..canaries_first(300) });
    until_stopped(&mut world);
    world.change(declaring(put("prod").into())).unwrap();
    world.run(10);
    assert_eq!(status(&world), (RolloutState::Running, None, Some(Verdict::Ok)));

    world.change(Change { replaces: vec![world.rollout("prod").id], ..Edit::from(put("prod")).into() }).unwrap();
    assert_eq!(world.rollout("prod").expected_drop, expected_drop);
    world.finish();
    assert_eq!(status(&world), SUCCEEDED);
    world.edit(put("prod").version(3));
    assert_eq!(world.rollout("prod").expected_drop, ExpectedDrop::default());
}

#[test]
fn a_second_attempt_with_the_same_fault_is_stopped_too() {
    for (leak, on_gate, expected) in [
        (Leak::Filter, GateAction::RollBack, ROLLED_BACK),
        (Leak::Filter, GateAction::Pause, PAUSED),
        (Leak::DrySource, GateAction::Pause, PAUSED),
    ] {
        let plan = StagedPlan { on_gate, ..canaries_first(0) };
        let mut world = rolling(Some(leak), plan.clone());
        world.traffic.edits.insert(4, leak);
        until_stopped(&mut world);
        world.run(if on_gate == GateAction::Pause { 900 } else { 10 });
        world.edit(put("prod").version(4).standing_plan(plan));
        until_stopped(&mut world);
        world.run(10);
        assert_eq!((status(&world), world.reached(4)), (expected, 2), "{leak:?}");
    }
}

#[test]
fn a_declared_drop_becomes_the_past_as_soon_as_it_has_settled_and_a_rollback_may_bring_it_back() {
    let mut world = reporting(2, 2);
    world.traffic.edits.extend([(2, Leak::Filter), (4, Leak::Filter)]);
    let expected_drop = Some(ExpectedDrop { logs: 90, ..ExpectedDrop::default() });
    let start = put("prod").version(2).standing_plan(canaries_first(0));
    world.change(Change { expected_drop, ..Edit::from(start).into() }).unwrap();
    world.run_until(300, "it settles", |world| world.rollout("prod").settled_at.is_some());
    for edit in [put("prod").version(4).into(), put("prod").version(6).into(), roll_back("prod", None)] {
        world.edit(edit);
        world.finish();
        assert_eq!(status(&world), SUCCEEDED);
        world.run(300);
    }
}

#[test]
fn switching_flow_off_does_not_release_the_files_that_the_gate_has_stopped() {
    let mut world = rolling(Some(Leak::DrySource), pausing(canaries_first(0)));
    until_stopped(&mut world);
    let off = Edit::PutGroup(PutGroup { flow: Some(false), ..put("prod").0 });
    assert_eq!(world.try_edit(off.clone()).err(), Some(Rejection::BlindsDataGate(world.rollout("prod").id)));
    world.steer("prod", RolloutCommand::RollBack).unwrap();
    world.edit(off);
}

#[test]
fn switching_flow_on_is_not_blamed_for_the_loss_that_it_reveals() {
    let mut world = World::new();
    world.has_collectors = true;
    world.join(4, Kind::Supervisor, "env=prod");
    world.settle(put("prod").selector("env=prod").version(1));
    world.traffic.outage = Some(Outage::Rejecting);
    world.edit(put("prod").flow().start(plan([percent(50, 400), percent(100, 0)])));
    world.finish();
    assert_eq!(status(&world), (RolloutState::Succeeded, None, Some(Verdict::NotReporting)));
}

#[test]
fn agents_that_are_moved_into_a_group_cannot_block_its_settled_release() {
    let mut world = reporting(2, 2);
    world.traffic.edits.insert(2, Leak::Filter);
    world.join(2, Kind::Supervisor, "env=test");
    world.settle(put("test").selector("env=test").flow().version(2));
    world.edit(put("test").selector("*").priority(1).standing_plan(canaries_first(0)));
    world.run(600);
    assert_eq!((world.rollout("test").gate, world.fleet.blocked_revisions("test").len()), (Some(Gate::Data), 0));
}

#[test]
fn a_killed_node_blames_nothing_and_hides_no_loss() {
    for (leak, expected) in [(None, SUCCEEDED), (Some(Leak::Rejected), ROLLED_BACK)] {
        for killed_at in [5, 70, 130] {
            let mut world = rolling(leak, canaries_first(150));
            world.run(killed_at);
            let agents = world.restart_node();
            world.run(5);
            world.connect(agents);
            world.finish();
            assert_eq!(status(&world), expected, "killed after {killed_at} s");
        }
    }
}

#[test]
fn owners_that_do_not_answer_revert_no_agent_and_the_rollout_says_that_it_cannot_judge() {
    let mut world = rolling(None, canaries_first(0));
    world.traffic.are_owners_silent = true;
    let offers = world.offers();
    world.run(290);
    assert_eq!((status(&world), world.running(2)), ((RolloutState::Running, None, Some(Verdict::Pending)), 2));
    world.finish();
    assert_eq!(status(&world), (RolloutState::Succeeded, None, Some(Verdict::CannotBeJudged)));
    assert_eq!(world.offers(), offers + 4);
}

#[test]
fn guests_cannot_stop_a_rollout_with_their_metrics() {
    let mut world = with_tokens(&[("env", "prod")]);
    world.has_collectors = true;
    enroll(&mut world, 4, "other");
    let mut world = with_a_past(world);
    world.traffic.edits.insert(2, Leak::Rejected);
    world.edit(put("prod").version(2).start(plan([percent(50, 300), percent(100, 0)])));
    world.run(1_200);
    assert_eq!((world.rollout("prod").gate, world.reached(2) > 0), (None, true));
    assert!(world.fleet.blocked_revisions("prod").is_empty());
}

#[test]
fn guests_that_lose_data_go_back_and_the_other_members_get_the_revision() {
    let mut world = with_tokens(&[("env", "prod")]);
    world.has_collectors = true;
    let members = enroll(&mut world, 4, "own");
    let guests = enroll(&mut world, 8, "other");
    let mut world = with_a_past(world);
    world.edit(put("prod").version(2));
    for index in guests.clone() {
        world.collector(index).outages_by_version.insert(2, Outage::Rejecting);
    }
    world.finish();
    world.run(900);
    assert_eq!((status(&world), world.runners(2)), (SUCCEEDED, Vec::from_iter(members)));
    assert_eq!(world.rollout("prod").progress.reverts.kept as usize, guests.len());
}

#[test]
fn a_large_group_is_judged_by_a_sample_and_a_steady_verdict_is_stored_every_thirty_seconds() {
    let mut world = reporting(0, 120);
    world.edit(put("prod").version(2).start(plan([percent(50, 3_600), percent(100, 0)])));
    world.run(200);
    let judgment = &world.rollout("prod").progress.data.as_ref().unwrap().judgment;
    assert_eq!((judgment.verdict, judgment.new.agents, judgment.old.agents), (Verdict::Ok, 50, 50));
    let before = world.index;
    world.run(300);
    assert_eq!(world.index - before, 10);
}

#[test]
fn one_agent_of_a_small_control_that_claims_a_loss_protects_no_version() {
    let mut world = reporting(3, 6);
    world.traffic.edits.insert(2, Leak::Rejected);
    world.agents[8].collector.as_mut().unwrap().outage = Some(Outage::Rejecting);
    world.edit(put("prod").version(2).start(canaries_first(0)));
    assert!(until_stopped(&mut world) <= 200);
    world.finish();
    assert_eq!((status(&world), world.reached(2)), (ROLLED_BACK, 3));
}
