//! Agents that lose data go back by themselves, and only a second try blames the revision.

use ampora_fleet::records::ChangeWindow;
use ampora_test_pipelines::{Edit as Edited, Outage};

use super::data_gate::{ROLLED_BACK, SUCCEEDED, reporting, status, until_reverted, until_stopped};
use super::*;

/// Returns the versions that an agent has been offered since its first one.
pub(super) fn versions(world: &World, index: usize) -> Vec<u8> {
    world.agents[index].offers.iter().skip(1).map(|(_, files)| files.version).collect()
}

/// Returns a group at the start of the slow start of version 2, whose endpoint is wrong.
fn misdirected(size: usize) -> World {
    let mut world = reporting(0, size);
    world.traffic.edits.insert(2, Edited::DeadPort);
    world.edit(put("prod").version(2));
    world
}

/// Returns a group whose canaries have just been offered a harmless version 2, and the first of them.
fn with_canary(size: usize) -> (World, usize) {
    let mut world = reporting(0, size);
    world.edit(put("prod").version(2));
    world.run_until(10, "the first stage opens", |world| world.reached(2) > 0);
    let canary = world.runners(2)[0];
    (world, canary)
}

#[test]
fn a_single_agent_goes_back_tries_again_and_blocks_the_revision() {
    let mut world = misdirected(1);
    assert!(until_reverted(&mut world) <= 35);
    world.run(5);
    let rollout = world.rollout("prod");
    assert_eq!((rollout.gate, rollout.progress.obstacle), (None, Some(Obstacle::Reverted)));
    world.finish();
    assert_eq!((status(&world), versions(&world, 0)), (ROLLED_BACK, vec![2, 1, 2, 1]));
}

#[test]
fn a_short_outage_of_one_canary_blames_nothing() {
    for size in [1, 2, 12] {
        for outage_seconds in [35, 200] {
            let (mut world, canary) = with_canary(size);
            world.collector(canary).outage = Some(Outage::Rejecting);
            world.run(outage_seconds);
            world.collector(canary).outage = None;
            world.finish();
            world.run(120);
            assert_eq!((status(&world), world.running(2)), (SUCCEEDED, size), "{size} agents, {outage_seconds} s");
            assert_eq!(versions(&world, canary), [2, 1, 2]);
        }
    }
}

#[test]
fn one_agent_that_always_loses_on_the_revision_neither_blocks_nor_stalls_it() {
    for size in [3, 4, 12] {
        let (mut world, liar) = with_canary(size);
        world.collector(liar).outages_by_version.insert(2, Outage::Rejecting);
        world.finish();
        assert_eq!((status(&world), world.runners(1)), (SUCCEEDED, vec![liar]), "{size} agents");
        assert_eq!(world.rollout("prod").progress.counts.failed, 1);
    }
}

#[test]
fn one_agent_that_always_loses_excuses_no_other() {
    for liar in 0..3 {
        let mut world = reporting(0, 3);
        world.collector(liar).outage = Some(Outage::Rejecting);
        world.run(200);
        world.traffic.edits.insert(2, Edited::Rejected);
        world.edit(put("prod").version(2));
        world.run(1_200);
        assert_eq!(status(&world), ROLLED_BACK, "agent {liar} lies");
    }
}

#[test]
fn a_revision_that_reaches_all_at_once_is_rolled_back_without_a_control() {
    let mut world = reporting(0, 20);
    world.traffic.edits.insert(2, Edited::DeadPort);
    world.edit(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    world.run_until(200, "an agent is reverted", |world| world.reached(2) == 20 && world.running(1) > 0);
    assert_eq!(world.running(1), 1);
    world.finish();
    assert_eq!((status(&world), world.running(1)), (ROLLED_BACK, 20));
}

#[test]
fn a_pause_holds_the_second_try_but_not_the_revert() {
    let mut world = misdirected(2);
    world.run(10);
    world.steer("prod", RolloutCommand::Pause).unwrap();
    until_reverted(&mut world);
    let offers = world.offers();
    world.run(900);
    assert_eq!(world.offers(), offers);
    world.steer("prod", RolloutCommand::Resume).unwrap();
    world.finish();
    assert_eq!((status(&world), world.reached(2)), (ROLLED_BACK, 1));
}

#[test]
fn a_closed_window_holds_the_second_try_but_not_the_revert() {
    let mut world = reporting(2, 2);
    world.traffic.edits.insert(2, Edited::DeadPort);
    world.run(1_180 - world.now);
    let window = ChangeWindow { days: [true; 7], from_minute: 0, to_minute: 20, time_zone: "UTC".into() };
    world.edit(put("prod").version(2).start(StagedPlan { window: Some(window), ..canaries_first(0) }));
    until_reverted(&mut world);
    assert!(world.rollout("prod").held_until.is_some());
    world.run(3_600);
    assert_eq!((versions(&world, 0), versions(&world, 1)), (vec![2, 1], vec![2, 1]));
}

#[test]
fn the_only_canary_of_a_selector_goes_back_and_the_rollout_asks_for_an_operator() {
    let mut world = reporting(1, 7);
    world.traffic.edits.insert(2, Edited::DeadPort);
    world.edit(put("prod").version(2).start(canaries_first(0)));
    until_stopped(&mut world);
    assert_eq!((world.rollout("prod").state, world.running(1)), (RolloutState::Paused, 8));
    assert!(world.rollout("prod").reason.contains("second try"), "{}", world.rollout("prod").reason);

    world.steer("prod", RolloutCommand::Resume).unwrap();
    world.run(60);
    assert_eq!(world.rollout("prod").state, RolloutState::Running, "the same evidence pauses only once");
}

#[test]
fn a_node_that_dies_at_any_point_repeats_no_restart() {
    let origin = misdirected(2);
    for killed_at in (1..120).step_by(3) {
        let mut world = origin.clone();
        world.run(killed_at);
        let agents = world.restart_node();
        world.run(3);
        world.connect(agents);
        world.finish();
        assert_eq!((status(&world), world.running(1)), (ROLLED_BACK, 2), "killed after {killed_at} s");
        assert!((0..2).all(|index| versions(&world, index).len() <= 4), "killed after {killed_at} s");
    }
}

#[test]
fn a_rollout_that_has_paused_for_stuck_queues_goes_on_when_they_drain() {
    let mut world = prod(0, 10);
    world.agents[..3].iter_mut().for_each(|agent| agent.is_stuck = true);
    world.edit(put("prod").version(2));
    world.run(600);
    assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Paused, 7));
    world.agents.iter_mut().for_each(|agent| agent.is_stuck = false);
    // The task polls while queues are stuck.
    world.connect([0]);
    world.finish();
    assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Succeeded, 10));
}

#[test]
fn a_second_change_begins_with_the_canaries_of_the_first_and_judges_them_afresh() {
    for seconds in [5, 25, 45] {
        let mut world = misdirected(4);
        world.run(seconds);
        let canaries: Vec<_> = (0..4).filter(|index| !versions(&world, *index).is_empty()).collect();
        let mut repaired = world.clone();
        repaired.edit(put("prod").version(3));
        repaired.run(10);
        assert_eq!(repaired.runners(3), canaries, "after {seconds} s");

        world.traffic.edits.insert(3, Edited::DeadPort);
        world.edit(put("prod").version(3));
        world.finish();
        assert_eq!((status(&world), world.reached(3)), (ROLLED_BACK, canaries.len()), "after {seconds} s");
    }
}

#[test]
fn a_second_change_in_a_later_stage_begins_with_only_a_few_of_the_earlier_agents() {
    let mut world = prod(0, 24);
    world.edit(put("prod").version(2));
    world.run_until(60, "half of the group has the revision", |world| world.running(2) == 12);
    let earlier = world.runners(2);
    world.edit(put("prod").version(3));
    world.run_until(10, "the first stage opens", |world| world.running(3) > 0);
    assert_eq!(world.running(3), 3);
    assert!(world.runners(3).iter().all(|index| earlier.contains(index)));
}

#[test]
fn a_canary_is_not_reverted_while_its_queue_drains_after_an_outage() {
    let (origin, canary) = with_canary(12);
    for outage_seconds in (130..250).step_by(20) {
        let mut world = origin.clone();
        // The exporter delivers, but not for a whole interval.
        world.run(4);
        world.collector(canary).outage = Some(Outage::Unreachable);
        world.run(outage_seconds);
        world.collector(canary).outage = Some(Outage::Throttling { percent: 200 });
        world.finish();
        assert_eq!((status(&world), versions(&world, canary)), (SUCCEEDED, vec![2]), "{outage_seconds} s");
    }
}

#[test]
fn a_second_try_does_not_pass_while_the_owners_are_silent() {
    let mut world = misdirected(12);
    let is_second_try = |world: &World| (0..12).any(|index| versions(world, index) == [2, 1, 2]);
    world.run_until(200, "the second try begins", is_second_try);
    world.traffic.are_owners_silent = true;
    let offers = world.offers();
    world.run(200);
    assert_eq!((world.offers(), world.rollout("prod").progress.obstacle), (offers, Some(Obstacle::Reverted)));
    world.traffic.are_owners_silent = false;
    world.finish();
    assert_eq!((status(&world), world.running(1)), (ROLLED_BACK, 12));
}
