//! Tests which faults of the control excuse a new revision, with false reports, lasting errors and earlier faults.

use ampora_fleet::records::ErrorFingerprint;

use super::agent::Wellness;
use super::fleets::Platform;
use super::platforms::{assert_succeeds, fleet, outcome, start};
use super::*;

fn start_with(world: &mut World, shares: &[u32], soak_seconds: u32) {
    world.edit(put("prod").version(2).start(plan(Vec::from_iter(shares.iter().map(|it| percent(*it, soak_seconds))))));
    world.run(1);
}

fn blocked_count(world: &World) -> usize {
    world.fleet.blocked_revisions("prod").len()
}

#[test]
fn one_agent_that_claims_many_pods_blocks_no_stage_for_long() {
    for (platform, seconds) in [(Platform::Hosts, 60), (Platform::StandaloneBridges, 3_600)] {
        let mut world = fleet(platform, 20);
        start(&mut world);
        world.run(5);
        let liar = world.runners(2)[0];
        world.agents[liar].claim = Some(Wellness::Pods(1_000_000));
        world.run(seconds);
        assert_succeeds(&mut world);
    }
}

#[test]
fn one_agent_that_was_ill_before_excuses_no_others() {
    let ill = Some(Wellness::Ill(ErrorFingerprint::default().with_component("exporter:kafka")));
    let mut world = fleet(Platform::Hosts, 20);
    world.agents[0].claim = ill;
    world.run(5);
    start_with(&mut world, &[100], 90);
    world.agents.iter_mut().for_each(|agent| agent.claim = ill);
    world.run(60);
    assert_eq!(blocked_count(&world), 1);
}

#[test]
fn one_host_that_is_always_down_excuses_no_canaries() {
    let mut world = fleet(Platform::Hosts, 15);
    world.set_sick([14], true);
    world.spoil(2, Flaw::UnhealthyFrom(5));
    world.run(5);
    start_with(&mut world, &[10, 100], 90);
    world.run(60);
    assert_eq!(blocked_count(&world), 1);
}

#[test]
fn a_restart_beside_a_canary_that_is_always_ill_is_no_outage() {
    let mut world = prod(2, 10);
    world.set_sick([0], true);
    world.run(5);
    world.edit(put("prod").version(2).start(canaries_first(900)));
    world.run(400);
    world.replace(1, true);
    assert_succeeds(&mut world);
}

#[test]
fn departures_that_are_not_proven_never_add_up_to_a_blocked_revision() {
    for (shares, sick, lost) in [(&[100][..], 1, 3), (&[40, 100], 1, 2), (&[90, 100], 0, 4)] {
        let mut world = fleet(Platform::Hosts, 20);
        start_with(&mut world, shares, 300);
        world.run(10);
        let canaries = world.runners(2);
        world.set_sick(canaries[..sick].to_vec(), true);
        canaries[sick..sick + lost].iter().for_each(|index| world.end(*index, false));
        world.run(600);
        assert_eq!(blocked_count(&world), 0, "{shares:?}");
    }
}

#[test]
fn a_few_jobs_among_hosts_switch_no_gate_off() {
    for flaw in [Flaw::CutsOff, Flaw::Hangs] {
        let mut world = fleet(Platform::Hosts, 20);
        for _ in 0..5 {
            let job = world.boot(None, Kind::Job);
            world.end(job, false);
        }
        world.run(300);
        world.spoil(2, flaw);
        start_with(&mut world, &[100], 90);
        assert_ne!(outcome(&mut world).0.state, RolloutState::Succeeded, "{flaw:?}");
    }
}

#[test]
fn earlier_restarts_do_not_explain_canaries_that_never_return() {
    let mut world = fleet(Platform::Hosts, 20);
    world.run(3_000);
    (0..20).for_each(|index| world.replace(index, true));
    world.run(60);
    start_with(&mut world, &[20, 100], 1_800);
    world.run(1_200);
    world.runners(2).into_iter().for_each(|index| world.end(index, false));
    assert_eq!((outcome(&mut world).0.gate, world.reached(2)), (Some(Gate::Disconnected), 4));
}

#[test]
fn the_lost_canaries_of_all_stages_add_up() {
    let mut world = fleet(Platform::Hosts, 40);
    start_with(&mut world, &[15, 30, 100], 120);
    for stage in 0..2 {
        world.run_until(600, "the stage opens", |world| world.rollout("prod").current_stage == stage);
        world.run(10);
        world.runners(2)[..2].iter().for_each(|index| world.end(*index, false));
    }
    let (rollout, _) = outcome(&mut world);
    assert_eq!((rollout.gate, rollout.current_stage), (Some(Gate::Disconnected), 1));
}

#[test]
fn departures_do_not_stall_the_watch_of_a_plan_that_can_only_pause() {
    let mut world = fleet(Platform::DaemonSet, 3);
    world.edit(put("prod").version(2).start(StagedPlan { on_gate: GateAction::Pause, ..plan([percent(100, 0)]) }));
    world.run_until(100, "the release settles", |world| world.rollout("prod").settled_at.is_some());
    for index in [0, 1, 2, 0] {
        world.replace(index, true);
        world.run(7);
    }
    assert_succeeds(&mut world);
}

#[test]
fn one_agent_that_keeps_leaving_stops_no_stage_of_min_agents() {
    let mut world = fleet(Platform::Hosts, 20);
    start(&mut world);
    world.run(5);
    let liar = world.runners(2)[0];
    for _ in 0..15 {
        world.replace(liar, true);
        world.run(5);
    }
    assert_succeeds(&mut world);
}

#[test]
fn one_agent_of_the_control_protects_no_version() {
    for flaw in [Flaw::Evicted, Flaw::UnhealthyFrom(5)] {
        let mut world = fleet(Platform::Hosts, 20);
        world.spoil(2, flaw);
        start(&mut world);
        world.run(2);
        let liar = world.runners(1)[0];
        world.set_sick([liar], true);
        while world.rollout("prod").state == RolloutState::Running && world.rollout("prod").current_stage == 0 {
            world.run(10);
            world.replace(liar, true);
        }
        world.finish();
        assert_eq!((world.rollout("prod").state, world.reached(2) < 12), (RolloutState::RolledBack, true), "{flaw:?}");
    }
}

#[test]
fn ill_health_that_the_control_shares_pauses_and_blocks_nothing() {
    let mut world = fleet(Platform::Hosts, 20);
    start(&mut world);
    world.run(10);
    world.set_sick(0..20, true);
    world.run(200);
    assert_eq!(world.rollout("prod").progress.obstacle, Some(Obstacle::Outage));
    let (rollout, most) = outcome(&mut world);
    assert_eq!((rollout.state, most, world.fleet.blocked_revisions("prod").len()), (RolloutState::Paused, 4, 0));
    assert!(rollout.reason.contains("not blamed: the collector is down"), "{}", rollout.reason);
    world.set_sick(0..20, false);
    world.steer("prod", RolloutCommand::Resume).unwrap();
    assert_succeeds(&mut world);
}

#[test]
fn pods_that_were_offered_nothing_are_no_short_jobs() {
    let mut world = World::new();
    let pods = world.join(5, Kind::Supervisor, "env=prod");
    world.disconnect(pods, ReleaseReason::Goodbye);
    world.edit(put("prod").selector("env=prod"));
    world.edit(put("prod").version(1).start(plan([percent(10, 0), percent(100, 0)])));
    world.run(300);
    assert_eq!(world.rollout("prod").progress.obstacle, Some(Obstacle::NoAgent));
}

#[test]
fn pods_that_fail_with_the_old_release_are_no_short_jobs() {
    let mut world = prod(0, 1);
    world.relabel(0, "env=dev");
    world.spoil(1, Flaw::Rejected);
    world.join(5, Kind::Pod, "env=prod");
    world.run(120);
    world.edit(put("prod").version(2).start(canaries_first(0)));
    world.run(300);
    assert_eq!(world.reached(2), 0, "no canary has tried it");
}
