//! The watch after the success of a rollout.

use ampora_test_pipelines::{Edit as Edited, Outage};

use super::data_gate::{ROLLED_BACK, SUCCEEDED, reporting, status};
use super::reverts::versions;
use super::traffic::Pattern;
use super::*;

/// Returns 20 agents without traffic, on which version 2 has succeeded with this edit.
fn at_night(edit: Edited, plan: Option<StagedPlan>) -> World {
    let mut world = reporting(0, 20);
    world.traffic.pattern = Pattern::Exactly(0);
    world.run(600);
    world.traffic.edits.insert(2, edit);
    world.edit(put("prod").version(2).start(plan));
    world.finish();
    assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Succeeded, 20));
    world
}

fn dawn(world: &mut World) {
    world.traffic.pattern = Pattern::Exactly(20);
}

#[test]
fn a_loss_that_shows_hours_later_reverts_one_agent_first_and_ends_in_a_rollback() {
    let mut world = at_night(Edited::DropAll, None);
    world.run(6 * 3_600);
    dawn(&mut world);
    world.run_until(40, "an agent is reverted", |world| world.running(1) > 0);
    assert_eq!(world.running(1), 1);
    world.run(300);
    assert_eq!((status(&world), world.running(1)), (ROLLED_BACK, 20));
    assert_eq!(world.fleet.blocked_revisions("prod").len(), 1);
}

#[test]
fn the_watch_ends_after_a_day_and_with_on_gate_pause_there_is_none() {
    let pausing = StagedPlan { on_gate: GateAction::Pause, ..plan([percent(100, 0)]) };
    for (plan, night_seconds) in [(None, 24 * 3_600), (Some(pausing), 0)] {
        let mut world = at_night(Edited::DeadPort, plan);
        world.run(night_seconds);
        dawn(&mut world);
        world.run(600);
        assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Succeeded, 20));
    }
}

#[test]
fn a_watch_in_which_nothing_happens_writes_nothing() {
    let mut world = reporting(0, 6);
    world.settle(put("prod").version(2));
    let index = world.index;
    world.run(1_800);
    assert_eq!((status(&world), world.index), (SUCCEEDED, index));
}

#[test]
fn a_backend_that_fails_or_slows_down_after_the_success_restarts_no_agent() {
    for outage in [Outage::Unreachable, Outage::Rejecting, Outage::Throttling { percent: 16 }] {
        for size in [1, 40] {
            let mut world = reporting(0, size);
            world.settle(put("prod").version(2));
            world.run(130);
            let offers = world.offers();
            world.traffic.outage = Some(outage);
            world.run(900);
            world.traffic.outage = None;
            world.run(300);
            assert_eq!((status(&world), world.offers()), (SUCCEEDED, offers), "{outage:?}, {size} agents");
        }
    }
}

#[test]
fn a_new_agent_that_is_harmed_returns_to_the_previous_revision_of_its_group() {
    let mut world = reporting(0, 6);
    world.settle(put("prod").version(2));
    let pod = world.join(1, Kind::Supervisor, "env=prod").start;
    world.collector(pod).outages_by_version.insert(2, Outage::Unreachable);
    world.run(900);
    assert_eq!((versions(&world, pod), world.runners(1)), (vec![1, 2, 1], vec![pod]));
    let rollout = world.rollout("prod");
    assert_eq!((rollout.state, rollout.progress.counts.failed), (RolloutState::Succeeded, 1));
}

#[test]
fn a_new_agent_gets_the_previous_revision_while_reverts_are_undecided() {
    for (is_harmful, expected) in [(true, &[1][..]), (false, &[1, 2])] {
        let mut world = at_night(if is_harmful { Edited::DropAll } else { Edited::Nothing }, None);
        world.collector(0).outages_by_version.insert(2, Outage::Rejecting);
        dawn(&mut world);
        world.run_until(300, "an agent is reverted", |world| world.running(1) > 0);
        let pod = world.join(1, Kind::Supervisor, "env=prod").start;
        world.run(900);
        let offers: Vec<_> = world.agents[pod].offers.iter().map(|(_, files)| files.version).collect();
        assert_eq!(offers, expected);
    }
}

#[test]
fn new_agents_that_refuse_the_revision_block_it_only_in_the_first_hour() {
    for (seconds, is_blocked) in [(60, true), (3_600, false)] {
        let mut world = prod(0, 6);
        world.settle(put("prod").version(2));
        world.run(seconds);
        let pods = world.create(3, Kind::Supervisor, "env=prod");
        world.spoil_on(pods.clone(), 2, Flaw::Rejected);
        world.connect(pods);
        world.run(400);
        let rollout = world.rollout("prod");
        assert_eq!(rollout.is_withdrawn(), is_blocked, "{:?}", rollout.state);
    }
}

#[test]
fn collectors_that_keep_exiting_after_the_success_roll_the_revision_back() {
    for size in [2, 30] {
        let mut world = prod(0, size);
        world.spoil(2, Flaw::ExitsAfter(150));
        world.settle(put("prod").version(2));
        assert_eq!(world.rollout("prod").state, RolloutState::Succeeded);
        world.run(400);
        let rollout = world.rollout("prod");
        assert_eq!(
            (rollout.state, rollout.gate, world.running(1)),
            (RolloutState::RolledBack, Some(Gate::Unhealthy), size)
        );
    }
}

/// Returns a group after the success of a harmless version 2, in which agent 0 was reverted and has passed its second try.
fn after_a_needless_revert() -> World {
    let mut world = at_night(Edited::Nothing, None);
    world.collector(0).outages_by_version.insert(2, Outage::Rejecting);
    dawn(&mut world);
    world.run_until(200, "the agent is reverted", |world| world.running(1) == 1);
    world.collector(0).outages_by_version.clear();
    world.run(600);
    assert_eq!(versions(&world, 0), [2, 1, 2]);
    world
}

#[test]
fn new_agents_get_the_revision_once_a_second_try_has_passed() {
    let mut world = after_a_needless_revert();
    world.join(1, Kind::Supervisor, "env=prod");
    world.run(5);
    assert_eq!(world.running(2), 21);
}

#[test]
fn an_agent_that_leaves_after_passing_its_second_try_leaves_no_proof_against_the_revision() {
    let mut world = after_a_needless_revert();
    world.disconnect([0], ReleaseReason::Goodbye);
    let newcomers = world.join(3, Kind::Supervisor, "env=prod");
    for index in newcomers.clone() {
        world.collector(index).outages_by_version.insert(2, Outage::Rejecting);
    }
    // Each has an outage that happens to end when it is reverted.
    for _ in 0..1_200 {
        world.run(1);
        for index in world.runners(1) {
            world.collector(index).outages_by_version.clear();
        }
    }
    assert!(newcomers.into_iter().any(|index| versions(&world, index).contains(&1)));
    assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Succeeded, 22));
}
