//! The rollback target belongs to the agent: rollbacks of rollouts and groups, and restores.

use ampora_fleet::proposal::{DeleteConfiguration, Step};

use super::agent::Files;
use super::*;
use crate::census::Censuses;
use crate::planner::{self, Now};
use crate::status::AgentStatus;

/// Returns the version that the fleet wants an agent to run.
fn desired(world: &World, agent: usize) -> Option<u8> {
    let release = world.fleet.desired(world.fleet.agent(world.agents[agent].uid)?).version?;
    Some(Files::of(release.hash).version)
}

fn is_deletable(world: &World, configuration: &str) -> bool {
    world.clone().commit(DeleteConfiguration { name: configuration.into() }).check().is_ok()
}

#[test]
fn an_agent_that_fails_returns_at_once_and_is_not_offered_the_release_again() {
    let mut world = prod(0, 10);
    world.spoil_on([0], 2, Flaw::Rejected);
    world.edit(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    world.run(1);
    assert_eq!(world.runners(1), [0]);
    world.finish();
    world.connect([0]);
    world.run(120);
    assert_eq!((world.rollout("prod").state, world.agents[0].offers.len()), (RolloutState::Succeeded, 3));
}

#[test]
fn the_rollback_target_cannot_be_deleted_while_the_gates_watch() {
    let mut world = prod(0, 6);
    world.edit(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    assert!(!is_deletable(&world, "v1"));
    world.run(30);
    assert!(!is_deletable(&world, "v1"));
    world.finish();
    assert!(is_deletable(&world, "v1"));
}

#[test]
fn the_agents_of_a_new_group_return_to_what_their_former_group_gave_them() {
    let split = |plan_preset| put("canary").selector("canary=yes").priority(1).version(2).plan_preset(plan_preset);
    for (plan_preset, reached) in [(PlanPreset::AllAtOnce, 4), (PlanPreset::SlowStart, 2)] {
        let (mut gated, mut rolled_back) = (prod(4, 4), prod(4, 4));
        gated.spoil(2, Flaw::Rejected);
        gated.edit(split(plan_preset));
        gated.edit(delete("prod"));
        assert!(!is_deletable(&gated, "v1"));
        rolled_back.edit(split(plan_preset));
        rolled_back.run(2);
        rolled_back.edit(roll_back("canary", None));
        for mut world in [gated, rolled_back] {
            world.finish();
            let state = world.rollout("canary").state;
            assert_eq!((state, world.reached(2), world.running(1)), (RolloutState::RolledBack, reached, 8));
        }
    }
}

#[test]
fn a_rollback_without_a_rollback_target_ends_as_failed() {
    let mut world = World::new();
    world.join(4, Kind::Supervisor, "env=prod");
    world.spoil(2, Flaw::UnhealthyFrom(2));
    world.settle(put("prod").selector("env=prod").version(2));
    let rollout = world.rollout("prod");
    assert_eq!((rollout.state, rollout.progress.counts.stranded), (RolloutState::Failed, 4));
}

#[test]
fn only_an_agent_that_has_failed_returns_to_a_revision_that_its_group_has_blocked() {
    let mut world = prod(0, 3);
    let others = world.join(3, Kind::Supervisor, "env=test");
    world.spoil_on(others, 1, Flaw::Rejected);
    world.settle(put("test").selector("env=test").version(1));
    assert_eq!(world.fleet.blocked_revisions("test").len(), 1);
    let take_over = put("test").selector("*").priority(1).version(2).start(plan([percent(100, 60)]));

    let mut failing = world.clone();
    failing.spoil_on([0], 2, Flaw::Rejected);
    failing.edit(take_over.clone());
    failing.run(5);
    assert_eq!(desired(&failing, 0), Some(1));

    world.edit(take_over);
    world.run(5);
    world.steer("test", RolloutCommand::RollBack).unwrap();
    assert_eq!((desired(&world, 0), world.running(2)), (None, 6));
}

#[test]
fn a_rollback_fails_if_an_agent_rejects_or_ignores_its_rollback_target() {
    for flaw in [Flaw::Rejected, Flaw::Hangs] {
        let mut world = soaking(3, 3, 60);
        world.spoil_on([0], 1, flaw);
        world.steer("prod", RolloutCommand::RollBack).unwrap();
        world.finish();
        let rollout = world.rollout("prod");
        assert_eq!((rollout.state, rollout.progress.counts.stranded), (RolloutState::Failed, 1), "{flaw:?}");
    }
}

#[test]
fn a_rollback_returns_the_canaries_that_have_left_the_group() {
    let mut world = soaking(3, 3, 60);
    (0..3).for_each(|index| world.relabel(index, "env=other"));
    assert_eq!(desired(&world, 0), None);
    assert_eq!(world.steer("prod", RolloutCommand::RollBack).unwrap().changed, 3);
    world.finish();
    assert_eq!((world.rollout("prod").state, world.running(1)), (RolloutState::RolledBack, 6));
}

#[test]
fn a_rollback_returns_an_agent_whose_offer_reaches_the_log_late() {
    let mut world = prod(1, 2);
    world.agents[0].lag = 5;
    world.edit(put("prod").version(2).start(canaries_first(60)));
    world.run(1);
    world.edit(delete("prod"));
    world.run(20);
    assert_eq!((world.reached(2), world.running(1)), (1, 3));
}

#[test]
fn an_agent_keeps_an_offer_that_a_pause_overtakes_on_its_way_to_the_log() {
    let mut world = prod(1, 2);
    world.agents[0].lag = 2;
    world.edit(put("prod").version(2).start(canaries_first(60)));
    world.run(2);
    let offers = world.offers();
    world.edit(Edit::PauseAll);
    world.run(60);
    assert_eq!((world.offers(), world.running(2)), (offers, 1));
}

#[test]
fn deleting_or_unassigning_a_group_rolls_its_canaries_back() {
    for edit in [delete("prod"), put("prod").unassigned().into()] {
        let mut world = soaking(3, 3, 60);
        assert_eq!(world.edit(edit).changed, 3);
        assert_eq!((desired(&world, 3), is_deletable(&world, "v1")), (None, false));
        world.finish();
        assert_eq!((world.rollout("prod").state, world.running(1)), (RolloutState::RolledBack, 6));
    }
}

/// Asserts that the agents run this version, and that a group rollback has nothing to return to, now or later.
#[track_caller]
fn assert_nothing_to_roll_back(mut world: World, version: u8) {
    for seconds in [0, 300] {
        world.run(seconds);
        assert!(matches!(world.try_edit(roll_back("prod", None)), Err(Rejection::NothingToRollBack(_))));
        assert_eq!((world.running(version), world.fleet.group("prod").unwrap().next()), (6, None));
    }
}

#[test]
fn a_group_rollback_ends_an_open_rollout_as_a_rollout_rollback_does() {
    for (plan_preset, reached) in [(PlanPreset::SlowStart, 2), (PlanPreset::AllAtOnce, 6)] {
        let mut world = prod(0, 6);
        world.settle(put("prod").version(2));
        world.edit(put("prod").version(3).plan_preset(plan_preset));
        world.run(1);
        let (rollout, withdrawn) = (world.rollout("prod").id, world.rollout("prod").to.id);
        for edit in [roll_back("prod", None), Edit::Steer { rollout, command: RolloutCommand::RollBack }] {
            let mut world = world.clone();
            assert_eq!(world.edit(edit).changed, reached);
            let ended = world.rollout("prod");
            assert_eq!((ended.state, &*ended.reason), (RolloutState::RollingBack, "rolled back by ada"));
            assert_eq!(world.fleet.group("prod").unwrap().withdrawn, Some(withdrawn));
            assert_nothing_to_roll_back(world.clone(), 2);
            world.edit(roll_back("prod", Some(1)));
            assert_eq!(world.running(1), 6);
        }
    }
}

#[test]
fn a_rollback_undoes_the_last_release_or_its_removal_once() {
    let mut world = prod(2, 4);
    assert_nothing_to_roll_back(world.clone(), 1);
    world.settle(put("prod").version(2).standing_plan(canaries_first(60)));
    world.edit(roll_back("prod", None));
    assert_nothing_to_roll_back(world.clone(), 1);
    world.settle(put("prod").unassigned());
    assert_eq!(desired(&world, 0), None);
    world.edit(roll_back("prod", None));
    assert_eq!(desired(&world, 0), Some(1));
}

#[test]
fn a_group_rollback_ignores_the_plan_but_not_a_blocked_revision() {
    let mut world = prod(2, 4);
    world.settle(put("prod").version(2).standing_plan(canaries_first(60)));
    world.spoil(3, Flaw::Rejected);
    world.settle(put("prod").version(3));
    let mut given_up = world.clone();
    given_up.edit(roll_back("prod", None));
    assert_nothing_to_roll_back(given_up, 2);
    assert_eq!(world.try_edit(roll_back("prod", Some(3))).err(), Some(Rejection::NothingToRollBack("prod".into())));
    assert_eq!(world.edit(roll_back("prod", Some(1))).at_once, 6);
    assert!(matches!(world.try_edit(roll_back("prod", Some(3))), Err(Rejection::RevisionBlocked(_))));
}

#[test]
fn a_second_try_does_not_reach_the_canaries_of_the_first() {
    let mut world = prod(3, 3);
    world.edit(put("prod").version(2).start(canaries_first(60)));
    world.run(1);
    world.disconnect(0..3, ReleaseReason::Lost);
    world.steer("prod", RolloutCommand::RollBack).unwrap();
    world.finish();
    for index in 0..3 {
        // The agent went down before it had stored the offer.
        world.agents[index].offers.pop();
        world.connect([index]);
        world.relabel(index, "env=prod");
    }
    world.relabel(3, "env=prod,canary=yes");
    world.edit(put("prod").version(2).start(canaries_first(60)));
    world.run(30);
    assert_eq!(world.runners(2), [3]);
}

#[test]
fn a_restored_rollout_is_paused() {
    let mut world = soaking(3, 3, 60);
    let backup = world.clone();
    world.steer("prod", RolloutCommand::RollBack).unwrap();
    world.finish();
    world.restore(&backup);
    world.run(600);
    assert_eq!((world.rollout("prod").state, world.running(1)), (RolloutState::Paused, 6));
    world.steer("prod", RolloutCommand::Resume).unwrap();
    world.finish();
    assert_eq!(world.running(2), 6);
}

#[test]
fn the_effect_counts_agents_that_have_been_away_since_a_restore() {
    let mut world = prod(0, 3);
    world.disconnect([0], ReleaseReason::Lost);
    world.restore(&world.clone());
    let impact = world.edit(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    assert_eq!((impact.changed, impact.offline, impact.ahead_of_backup), (2, 1, 0));
}

#[test]
fn after_a_restore_agents_keep_a_newer_version_until_an_operator_starts_a_rollout() {
    let mut world = prod(0, 6);
    let backup = world.clone();
    world.join(2, Kind::Supervisor, "env=prod");
    world.settle(put("prod").version(2));
    world.restore(&backup);
    world.join(1, Kind::Supervisor, "env=prod");
    world.run(600);
    assert_eq!((world.running(2), world.runners(1)), (8, vec![8]));
    let impact = world.edit(put("prod").version(1).start(None));
    assert_eq!((impact.changed, impact.ahead_of_backup), (8, 8));
    world.run(1);
    assert_eq!(world.running(2), 6);
    world.finish();
    assert_eq!(world.running(1), 9);
}

#[test]
fn a_rollback_after_a_restore_returns_the_agents_that_the_rollout_has_reached_since() {
    let mut world = soaking(1, 3, 30);
    let backup = world.clone();
    world.finish();
    world.restore(&backup);
    world.run(5);
    assert_eq!((world.rollout("prod").state, desired(&world, 0), world.running(2)), (RolloutState::Paused, Some(2), 4));
    world.steer("prod", RolloutCommand::RollBack).unwrap();
    world.finish();
    assert_eq!((world.rollout("prod").state, world.running(1)), (RolloutState::RolledBack, 4));
}

#[test]
fn slow_start_begins_with_an_agent_that_has_a_rollback_target() {
    for has_confirmed in 0..3 {
        let mut world = World::new();
        world.join(3, Kind::Supervisor, "env=prod");
        world.spoil_on((0..3).filter(|agent| *agent != has_confirmed), 1, Flaw::Hangs);
        world.edit(put("prod").selector("env=prod").version(1).plan_preset(PlanPreset::AllAtOnce));
        world.run(5);
        world.edit(put("prod").version(2).plan_preset(PlanPreset::SlowStart));
        world.run_until(5, "the first batch runs the version", |world| world.running(2) > 0);
        assert_eq!(world.runners(2), [has_confirmed]);
    }
}

#[test]
fn a_huge_rollback_waits_longer_for_its_agents() {
    let mut world = soaking(3, 3, 60);
    world.spoil_on([0], 1, Flaw::Hangs);
    world.steer("prod", RolloutCommand::RollBack).unwrap();
    let began = world.rollout("prod").changed_at_fleet;
    for (agents, limit_ms) in [(10, 300_000), (200_000, 600_000)] {
        let mut census = Censuses::new(&world.fleet, began, Default::default(), &[].into()).finish().next().unwrap();
        (0..agents).for_each(|_| census.unstaged.add(AgentStatus::Works, None, true));
        census.rollback.pending = 1;
        let step_after = |ms: u64| {
            let now = Now { fleet_time: began + ms, wall_time: None, planning_since: began };
            planner::plan(&census, world.fleet.rollout_rules(), now).rollout_move.and_then(|it| it.step)
        };
        assert_eq!((step_after(limit_ms - 1), step_after(limit_ms)), (None, Some(Step::End)), "{agents}");
    }
}

#[test]
fn a_rollback_takes_back_a_late_offer_although_the_former_group_has_that_release() {
    let mut world = prod(1, 2);
    world.agents[0].lag = 2;
    let first = put("first").selector("canary=yes").priority(1).version(2);
    world.apply([first.into(), put("prod").version(2).into()]);
    world.run(1);
    world.steer("first", RolloutCommand::RollBack).unwrap();
    world.finish();
    assert_eq!(world.runners(1), [0]);
}

#[test]
fn a_new_agent_that_has_failed_is_not_shown_as_waiting_for_the_same_release() {
    let mut world = prod(0, 2);
    world.join(1, Kind::Supervisor, "env=dev");
    world.settle(put("dev").selector("env=dev").version(2));
    world.apply([delete("dev"), put("prod").selector("*").standing_plan(canaries_first(60)).into()]);
    let new = world.join(1, Kind::Supervisor, "env=prod");
    world.spoil_on(new.clone(), 1, Flaw::Rejected);
    world.run(5);
    assert!(world.fleet.desired(world.fleet.agent(world.agents[new.start].uid).unwrap()).has_failed());
}

#[test]
fn a_pause_leaves_an_agent_alone_that_has_run_the_release_since_before_a_restore() {
    let mut world = prod(0, 1);
    let backup = world.clone();
    world.settle(put("prod").version(2));
    world.restore(&backup);
    world.edit(roll_back("prod", Some(2)));
    world.join(2, Kind::Pod, "env=prod");
    world.run_until(300, "departures pause the rollout", |world| world.rollout("prod").gate.is_some());
    world.run(5);
    assert!(world.runners(2).contains(&0));
}

#[test]
fn a_deleted_group_takes_back_a_late_offer_although_the_former_group_starts_that_release() {
    let mut world = prod(1, 2);
    world.agents[0].lag = 2;
    world.edit(put("first").selector("canary=yes").priority(1).version(2));
    world.run(1);
    world.apply([delete("first"), put("prod").selector("env=prod,canary!=yes").version(2).into()]);
    world.run(60);
    assert_eq!((world.reached(2), world.runners(1)), (3, vec![0]));
}

#[test]
fn a_release_that_was_withdrawn_and_then_settled_is_a_rollback_target() {
    let mut world = World::new();
    world.edit(put("dev").selector("env=dev").version(2).standing_plan(plan([percent(100, 60)])));
    world.join(1, Kind::Supervisor, "env=dev");
    world.run(5);
    world.edit(delete("dev"));
    world.edit(put("dev").selector("env=dev").version(2).plan_preset(PlanPreset::AllAtOnce));
    world.edit(put("dev").version(3).standing_plan(plan([percent(100, 60)])));
    world.run(5);
    assert_eq!(world.running(3), 1);
    world.edit(put("dev").unassigned());
    world.run(10);
    assert_eq!(world.running(2), 1);
}

#[test]
fn an_agent_that_has_missed_a_rollback_follows_the_others_although_a_newcomer_has_blocked_their_version() {
    for is_stopped_by_gate in [true, false] {
        let mut world = prod(1, 2);
        let newcomer = world.join(1, Kind::Supervisor, "env=dev").start;
        world.settle(put("dev").selector("env=dev").version(3));
        let absent = world.join(1, Kind::Supervisor, "env=prod,canary=yes").start;
        world.run(5);
        world.spoil_on([0], 2, Flaw::UnhealthyFrom(8));
        world.edit(put("prod").version(2).start(canaries_first(120)));
        world.run(5);
        world.disconnect([absent], ReleaseReason::Goodbye);
        if !is_stopped_by_gate {
            world.edit(put("prod").version(1));
        }
        world.finish();

        world.spoil_on([newcomer], 1, Flaw::Rejected);
        world.apply([delete("dev"), put("prod").selector("*").version(1).into()]);
        world.finish();
        assert_eq!(world.fleet.blocked_revisions("prod").len(), 1 + usize::from(is_stopped_by_gate));
        world.connect([absent]);
        world.run(5);
        assert!(world.runners(1).contains(&absent));
    }
}
