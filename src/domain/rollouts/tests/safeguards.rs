//! Going back without an operator must never be the greater harm.

use ampora_fleet::proposal::{Change, MoveRollouts, RolloutMove, Step};
use ampora_fleet::records::{ChangeWindow, RefusalCause, RefusedTarget};
use ampora_test_pipelines::Edit as Edited;

use super::data_gate::{reporting, until_stopped};
use super::reverts::versions;
use super::traffic::Pattern;
use super::*;

/// Does what the task does when it finds that the agents of `prod` must not return to the previous revision.
fn refuse_return(world: &mut World, cause: RefusalCause) {
    let rollout = world.rollout("prod");
    let rollout_move = RolloutMove {
        rollout: rollout.id,
        resource_version: rollout.resource_version,
        failures_seen: rollout.failures_seen,
        progress: rollout.progress.clone(),
        step: Some(Step::RefuseTarget(RefusedTarget { spec: rollout.from.as_ref().unwrap().id, cause })),
    };
    world.commit(MoveRollouts { moves: vec![rollout_move] }).check().unwrap();
}

#[track_caller]
fn assert_paused_by_data(world: &World, cause: &str) {
    let rollout = world.rollout("prod");
    assert_eq!((rollout.state, rollout.gate), (RolloutState::Paused, Some(Gate::Data)));
    assert!(rollout.reason.contains(cause) && rollout.reason.contains("loses logs"), "{}", rollout.reason);
    assert!(world.fleet.blocked_revisions("prod").is_empty());
}

#[test]
fn a_one_way_change_that_loses_data_pauses_and_returns_no_agent() {
    for plan_preset in [PlanPreset::SlowStart, PlanPreset::AllAtOnce] {
        let mut world = reporting(0, 6);
        world.traffic.edits.insert(2, Edited::DeadPort);
        let edit = Edit::from(put("prod").version(2).plan_preset(plan_preset));
        world.change(Change { is_one_way: true, ..edit.into() }).unwrap();
        until_stopped(&mut world);
        world.run(400);
        assert_paused_by_data(&world, "one-way");
        assert_eq!(world.running(2), world.reached(2), "{plan_preset:?}");
    }
}

#[test]
fn a_policy_that_arrives_during_or_after_the_second_try_turns_the_block_into_a_pause() {
    for offered in [&[2_u8, 1, 2][..], &[2, 1, 2, 1]] {
        let mut world = reporting(0, 2);
        world.traffic.edits.insert(2, Edited::DeadPort);
        world.edit(put("prod").version(2));
        world.run_until(10, "the first stage opens", |world| world.reached(2) > 0);
        let canary = world.runners(2)[0];
        world.run_until(300, "the second try has come so far", |world| versions(world, canary) == offered);
        refuse_return(&mut world, RefusalCause::Policy("tls".into()));
        until_stopped(&mut world);
        world.run(600);
        assert_paused_by_data(&world, "the policy tls");
        assert_eq!(versions(&world, canary), offered);
    }
}

#[test]
fn after_the_success_not_even_repeated_exits_return_an_agent_across_a_new_mask() {
    let mut world = prod(0, 2);
    world.spoil(2, Flaw::ExitsAfter(150));
    world.edit(put("prod").version(2));
    world.run_until(100, "the revision settles", |world| world.rollout("prod").settled_at.is_some());
    refuse_return(&mut world, RefusalCause::NewMask);
    world.finish();
    world.run(400);
    assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Succeeded, 2));
}

#[test]
fn a_closed_window_holds_the_second_try_after_the_success_too() {
    let mut world = reporting(0, 6);
    world.traffic.pattern = Pattern::Exactly(0);
    world.run(600);
    world.traffic.edits.insert(2, Edited::DropAll);
    let window = ChangeWindow { days: [true; 7], from_minute: 0, to_minute: 60, time_zone: "UTC".into() };
    world.edit(put("prod").version(2).start(StagedPlan { window: Some(window), ..plan([percent(100, 0)]) }));
    world.finish();
    world.run(3_700 - world.now);
    world.traffic.pattern = Pattern::Exactly(20);
    world.run(900);
    assert_eq!(world.rollout("prod").state, RolloutState::Succeeded);
    assert!(world.running(1) > 0);
    assert!((0..6).all(|index| versions(&world, index).len() <= 2));
}

#[test]
fn a_second_change_returns_no_agent_from_a_one_way_change() {
    let mut world = reporting(2, 4);
    let first = put("prod").version(2).start(plan([percent(50, 600), percent(100, 0)]));
    world.change(Change { is_one_way: true, ..Edit::from(first).into() }).unwrap();
    world.run(25);
    assert_eq!(world.running(2), 3);
    assert_eq!(world.edit(put("prod").version(3)).at_once, 0);
    world.run(25);
    world.edit(put("prod").version(4));

    let mut withdrawn = world.clone();
    withdrawn.steer("prod", RolloutCommand::RollBack).unwrap();
    withdrawn.finish();
    assert_eq!(withdrawn.running(1), 6, "an operator can still go back");

    world.finish();
    assert_eq!(world.running(4), 6);
    assert!((0..6).all(|index| !versions(&world, index).contains(&1)));
}
