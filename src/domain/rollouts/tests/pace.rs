//! The pace of a rollout: the stages of slow start and of plans, pauses, start times and change windows.

use ampora_fleet::records::{ChangeWindow, Stage, StageState};

use super::*;

/// Rolls version 2 out, and returns the number of agents that have it after each batch or stage.
fn steps(mut world: World, plan: Option<StagedPlan>) -> Vec<usize> {
    world.edit(put("prod").version(2).start(plan));
    let mut steps = Vec::new();
    for _ in 0..300 {
        world.run(1);
        steps.push(world.reached(2));
    }
    assert_eq!(world.rollout("prod").state, RolloutState::Succeeded);
    steps.dedup();
    steps
}

#[test]
fn slow_start_takes_a_few_agents_and_then_a_tenth_half_and_all() {
    let expected: [&[usize]; 7] =
        [&[1], &[1, 2], &[1, 2, 3], &[2, 5, 10], &[3, 10, 20], &[3, 10, 50, 100], &[3, 40, 200, 400]];
    for sizes in expected {
        assert_eq!(steps(prod(0, sizes[sizes.len() - 1]), None), sizes);
    }
}

#[test]
fn no_stage_of_slow_start_restarts_more_than_half_of_a_group() {
    for size in 2..=24 {
        let mut world = World::new();
        for zone in 0..size {
            world.join(1, Kind::Supervisor, &format!("env=prod,cloud.availability_zone={}", zone % 9));
        }
        world.settle(put("prod").selector("env=prod").version(1));
        let reached = [vec![0], steps(world, None)].concat();
        assert!(reached.windows(2).all(|pair| pair[1] - pair[0] <= size / 2), "{reached:?}");
    }
}

#[test]
fn the_first_stages_cover_each_zone_and_platform() {
    let mut world = prod(0, 37);
    let rare = ["cloud.availability_zone=b", "os.type=windows", "service.version=0.149.0"];
    let rare = rare.map(|label| world.join(1, Kind::Supervisor, &format!("env=prod,{label}")).start);
    world.run(5);
    world.edit(put("prod").version(2));
    world.run(1);
    let canaries = world.runners(2);
    assert!(canaries.len() <= 4 && rare.iter().all(|index| canaries.contains(index)), "{canaries:?}");
}

#[test]
fn a_canary_is_replaced_by_an_agent_of_the_same_kind() {
    let mut world = prod(0, 96);
    let zone = world.join(4, Kind::Supervisor, "env=prod,cloud.availability_zone=b");
    world.run(5);
    world.edit(put("prod").version(2));
    world.run(1);
    let canaries_in_zone =
        |world: &World| -> Vec<usize> { world.runners(2).into_iter().filter(|index| zone.contains(index)).collect() };
    let leaving = canaries_in_zone(&world);
    assert!(!leaving.is_empty());
    world.disconnect(leaving, ReleaseReason::Revoked);
    world.run(1);
    assert_eq!((world.rollout("prod").stages.len(), world.running(2)), (1, 3));
    assert!(!canaries_in_zone(&world).is_empty());
}

#[test]
fn the_gates_watch_a_release_for_as_long_as_its_offers_go_out() {
    for edit in [put("prod").plan_preset(PlanPreset::AllAtOnce), put("prod").start(plan([percent(100, 10)]))] {
        let mut world = prod(0, 40);
        for (agent, at) in world.agents.iter_mut().zip((world.now..).step_by(10)) {
            agent.deferred_until = at;
        }
        world.spoil_on(20..40, 2, Flaw::Rejected);
        world.edit(edit.version(2));
        world.run(190);
        let rollout = world.rollout("prod");
        assert!(rollout.stages.iter().all(|stage| stage.state == StageState::Running), "{:?}", rollout.stages);
        world.finish();
        assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::RolledBack, 0));
    }
}

#[test]
fn silent_agents_delay_a_stage() {
    let mut world = prod(0, 40);
    world.edit(put("prod").version(2));
    world.run(1);
    world.spoil_on(world.runners(2).into_iter().take(1), 2, Flaw::Hangs);
    let seconds = world.run_until(70, "the second stage opens", |world| world.reached(2) > 3);
    assert_eq!((seconds, world.reached(2)), (62, 20));
}

#[test]
fn agents_that_were_unhealthy_before_delay_no_batch() {
    let seconds_with = |unhealthy| {
        let mut world = prod(0, 100);
        world.set_sick(0..unhealthy, true);
        world.run(1);
        world.edit(put("prod").version(2));
        world.run_until(600, "the release settles", |world| world.rollout("prod").settled_at.is_some())
    };
    // They do not count as working, so the batches grow more slowly.
    let (without, with) = (seconds_with(0), seconds_with(30));
    assert!(with <= 2 * without, "{with} s instead of {without} s");
}

#[test]
fn agents_that_are_away_are_not_awaited_and_get_the_release_when_they_return() {
    let mut world = prod(0, 30);
    world.disconnect(0..20, ReleaseReason::Lost);
    world.fall_silent(20..25);
    assert_eq!(steps(world.clone(), None), [2, 3, 5]);
    world.settle(put("prod").version(2));
    world.connect(0..25);
    world.run(1);
    assert_eq!(world.running(2), 30);
}

#[test]
fn the_first_batch_does_not_cover_agents_that_connect_later() {
    let mut world = prod(0, 30);
    world.disconnect(1..30, ReleaseReason::Lost);
    world.spoil(2, Flaw::Hangs);
    world.edit(put("prod").version(2));
    world.run(5);
    world.connect(1..30);
    world.run(30);
    assert_eq!(world.reached(2), 1);
}

#[test]
fn percentages_include_the_earlier_stages() {
    let stages = plan([canaries(5), percent(10, 5), percent(50, 5), percent(100, 0)]);
    assert_eq!(steps(prod(2, 38), Some(stages.clone())), [2, 4, 20, 40]);
    assert_eq!(steps(prod(8, 32), Some(stages)), [8, 20, 40], "a stage that adds nobody relies on the earlier ones");
}

#[test]
fn a_stage_of_disconnected_agents_waits_unless_it_is_the_last() {
    let mut world = prod(2, 3);
    let mut last = world.clone();
    world.disconnect(0..2, ReleaseReason::Lost);
    world.edit(put("prod").version(2).start(canaries_first(5)));
    world.run(300);
    assert_eq!((world.reached(2), world.rollout("prod").progress.obstacle), (0, Some(Obstacle::NoAgent)));
    last.disconnect(2..5, ReleaseReason::Lost);
    assert_eq!(steps(last, Some(canaries_first(5))), [2]);
}

#[test]
fn a_new_agent_gets_the_settled_release_unless_an_opened_stage_covers_it() {
    let mut world = soaking(2, 3, 60);
    world.join(1, Kind::Supervisor, "env=prod");
    world.join(1, Kind::Supervisor, "env=prod,canary=yes");
    world.relabel(2, "env=prod,canary=yes");
    world.run(1);
    assert_eq!((world.runners(2), world.runners(1)), (vec![0, 1, 2, 6], vec![3, 4, 5]));
    world.relabel(0, "env=prod");
    world.agents[3].deferred_until = world.now + 1;
    world.relabel(3, "env=prod,canary=yes");
    world.relabel(3, "env=prod");
    world.run(1);
    assert_eq!(world.runners(2), [0, 1, 2, 6], "an agent that leaves its stage keeps only a release that it was sent");
}

#[test]
fn a_manual_stage_waits_and_a_repeated_promotion_skips_nothing() {
    let mut world = prod(2, 8);
    let stages = plan([Stage { is_manual: true, ..canaries(5) }, percent(50, 3_600), percent(100, 0)]);
    world.edit(put("prod").version(2).start(stages));
    world.run(300);
    assert_eq!((world.reached(2), world.rollout("prod").stages[0].state), (2, StageState::Waiting));
    for _ in 0..2 {
        world.steer("prod", RolloutCommand::Promote { stage_index: Some(0) }).unwrap();
        world.run(10);
        assert_eq!(world.reached(2), 5);
    }
}

#[test]
fn a_pause_stops_offers_and_the_resume_awaits_the_agents_that_were_held_back() {
    let mut world = prod(4, 3);
    world.disconnect(1..4, ReleaseReason::Lost);
    world.spoil_on(1..4, 2, Flaw::Rejected);
    world.edit(put("prod").version(2).start(canaries_first(30)));
    world.run(5);
    world.edit(Edit::PauseAll);
    world.connect(1..4);
    world.run(300);
    assert_eq!((world.rollout("prod").state, world.runners(2)), (RolloutState::Paused, vec![0]));
    world.steer("prod", RolloutCommand::Resume).unwrap();
    world.finish();
    assert_eq!((world.rollout("prod").state, world.reached(2)), (RolloutState::RolledBack, 4));
}

#[test]
fn the_gates_work_during_a_pause() {
    let mut world = soaking(3, 3, 60);
    world.steer("prod", RolloutCommand::Pause).unwrap();
    world.set_sick(0..3, true);
    world.run(35);
    assert_eq!((world.rollout("prod").gate, world.running(1)), (Some(Gate::Unhealthy), 6));
}

#[test]
fn a_rollout_starts_at_the_time_on_which_the_nodes_agree() {
    let mut world = prod(2, 3);
    let start_at = Some(world.wall_time_in(100));
    world.edit(put("prod").version(2).start(StagedPlan { start_at, ..canaries_first(5) }));
    let (mut promoted, mut without_agreement) = (world.clone(), world.clone());
    assert_eq!(world.run_until(200, "the rollout starts", |world| world.reached(2) > 0), 100);
    without_agreement.is_wall_time_unknown = true;
    without_agreement.run(200);
    assert_eq!(without_agreement.reached(2), 0);
    promoted.steer("prod", RolloutCommand::Promote { stage_index: Some(-1) }).unwrap();
    promoted.run(1);
    assert_eq!(promoted.reached(2), 2);
}

/// Returns a plan whose window is open from minute 5 to minute 10 after the start of the world.
fn windowed(soak_seconds: u32) -> StagedPlan {
    let window = ChangeWindow { days: [true; 7], from_minute: 5, to_minute: 10, time_zone: "UTC".into() };
    StagedPlan { window: Some(window), ..canaries_first(soak_seconds) }
}

#[test]
fn offers_are_made_only_within_the_window() {
    let mut world = prod(2, 3);
    world.edit(put("prod").version(2).start(windowed(400)));
    world.run_until(300, "the window opens", |world| world.reached(2) > 0);
    assert_eq!(world.now, 300);
    world.run(24 * 3_600 - 1);
    assert_eq!(world.reached(2), 2);
    world.run(1);
    assert_eq!(world.reached(2), 5);
}

#[test]
fn a_resume_outside_the_window_makes_no_offer() {
    let mut world = prod(2, 3);
    world.edit(put("prod").version(2).start(windowed(60)));
    world.run_until(300, "the window opens", |world| world.reached(2) > 0);
    world.steer("prod", RolloutCommand::Pause).unwrap();
    world.relabel(2, "env=prod,canary=yes");
    world.run(400);
    world.steer("prod", RolloutCommand::Resume).unwrap();
    world.run(400);
    assert_eq!(world.reached(2), 2);
}

#[test]
fn one_failure_in_a_later_stage_of_a_small_group_neither_blocks_nor_stalls_the_revision() {
    for size in 3..=5 {
        let mut origin = prod(0, size);
        origin.edit(put("prod").version(2));
        origin.run_until(10, "the first stage opens", |world| world.reached(2) > 0);
        for failing in origin.runners(1) {
            let mut world = origin.clone();
            world.spoil_on([failing], 2, Flaw::Rejected);
            world.finish();
            assert_eq!((world.rollout("prod").state, world.runners(1)), (RolloutState::Succeeded, vec![failing]));
        }
    }
}
