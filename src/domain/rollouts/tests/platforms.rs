//! The gates among agents that come and go: pods, spot machines, polling instances, jobs and bridges.

use ampora_comparison::Answer;
use ampora_fleet::records::{FORGET_AFTER_LABEL, Rollout};

use super::fleets::Platform;
use super::*;
use crate::departures::Departures;

/// Returns a world whose group `prod` has run version 1 for some minutes, without a departure.
pub(super) fn fleet(platform: Platform, size: usize) -> World {
    let mut world = World::new();
    world.churn.platform = platform;
    for _ in 0..size {
        world.boot(None, platform.kind());
    }
    world.settle(put("prod").selector("env=prod").version(1));
    world.run(300);
    world
}

/// Starts the rollout of version 2 to a fifth of the agents for 90 s, and then to all.
pub(super) fn start(world: &mut World) {
    world.edit(put("prod").version(2).start(plan([percent(20, 90), percent(100, 0)])));
}

/// Runs until the rollout no longer runs. Returns it, and the most living agents that had version 2 at one time.
pub(super) fn outcome(world: &mut World) -> (Rollout, usize) {
    let mut most = 0;
    for _ in 0..900 {
        most = most.max(world.runners(2).iter().filter(|index| world.agents[**index].ended_at.is_none()).count());
        if world.rollout("prod").state != RolloutState::Running {
            break;
        }
        world.run(1);
    }
    (world.rollout("prod").clone(), most)
}

#[track_caller]
pub(super) fn assert_succeeds(world: &mut World) {
    let (rollout, _) = outcome(world);
    assert_eq!(rollout.state, RolloutState::Succeeded, "{:?}: {rollout:#?}", world.churn.platform);
}

#[test]
fn a_version_that_gets_its_pods_evicted_is_stopped_and_does_not_spread() {
    for platform in [Platform::Deployment, Platform::DaemonSet] {
        for size in [3, 20, 100] {
            let mut world = fleet(platform, size);
            world.spoil(2, Flaw::Evicted);
            start(&mut world);
            let (rollout, most) = outcome(&mut world);
            assert_eq!((rollout.gate, rollout.current_stage), (Some(Gate::Disconnected), 0), "{platform:?} {size}");
            assert!(rollout.reason.contains("eviction"), "{}", rollout.reason);
            // A new pod may fall into the stage just after another member has filled the gap.
            assert!(most <= size.div_ceil(5) * 5 / 4 + 1, "{platform:?}: {most} of {size} agents had the version");
            // The pause comes first. The pods that leave during it prove the difference, unless there is only one.
            world.run(120);
            assert!(size == 3 || world.rollout("prod").state == RolloutState::RolledBack, "{platform:?} {size}");
        }
    }
}

#[test]
fn without_a_control_evictions_only_pause() {
    let mut world = fleet(Platform::DaemonSet, 20);
    world.spoil(2, Flaw::Evicted);
    world.edit(put("prod").version(2).start(plan([percent(100, 300)])));
    let (rollout, _) = outcome(&mut world);
    assert_eq!((rollout.state, rollout.gate), (RolloutState::Paused, Some(Gate::Disconnected)));
    assert!(world.fleet.blocked_revisions("prod").is_empty());
}

#[test]
fn the_past_is_only_as_long_as_the_retention_of_the_members() {
    let mut world = fleet(Platform::Deployment, 20);
    world.run(2_700);
    // Four pods are replaced each minute. The fleet has records only of the last ten minutes of that.
    for _ in 0..40 {
        world.replace(world.alive()[0], true);
        world.run(15);
    }
    world.edit(put("prod").version(2).start(plan([percent(100, 300)])));
    world.run(60);
    world.alive().into_iter().take(8).for_each(|index| world.end(index, true));
    let (rollout, now) = (world.rollout("prod"), world.fleet_time());
    let answer = |seconds: &str| {
        let mut departures = Departures::default();
        for agent in world.fleet.agents(None) {
            let server_labels = vec![(FORGET_AFTER_LABEL.into(), seconds.into())];
            let agent = agent.with_server_labels(server_labels);
            let attempt = agent.attempt().filter(|attempt| attempt.offered_at >= rollout.counted_since);
            departures.add(&world.fleet, rollout, &agent, attempt, now);
        }
        departures.judge(rollout, now).answer
    };
    assert_eq!(["600", "3600"].map(answer), [Answer::Same, Answer::NoControl]);
}

#[test]
fn a_pause_after_the_last_stage_gives_new_pods_the_last_finished_version() {
    let mut world = fleet(Platform::Deployment, 20);
    world.spoil(2, Flaw::Evicted);
    world.edit(put("prod").version(2));
    let (rollout, _) = outcome(&mut world);
    assert!(rollout.settled_at.is_some() && rollout.gate == Some(Gate::Disconnected), "{rollout:#?}");
    world.run(120);
    assert_eq!((world.running(2), world.running(1)), (0, 20));
    world.steer("prod", RolloutCommand::Resume).unwrap();
    assert_eq!(world.running(2), 20);
}

#[test]
fn new_pods_do_not_wait_for_a_blocked_version_during_such_a_pause() {
    let mut world = fleet(Platform::Deployment, 20);
    world.spoil(3, Flaw::Rejected);
    world.settle(put("prod").version(3));
    world.spoil(2, Flaw::Evicted);
    world.edit(put("prod").version(2));
    outcome(&mut world);
    world.edit(put("prod").version(3));
    // The referee checks the reasons.
    world.run(120);
    assert_eq!(world.running(1), 20);
}

#[test]
fn a_container_that_is_killed_again_and_again_is_rolled_back_with_that_reason() {
    let mut world = fleet(Platform::DaemonSet, 5);
    world.spoil(2, Flaw::Killed);
    start(&mut world);
    let (rollout, most) = outcome(&mut world);
    assert_eq!((rollout.gate, most), (Some(Gate::Unhealthy), 1));
    assert!(rollout.reason.contains("exceeds its memory limit"), "{}", rollout.reason);
}

#[test]
fn one_replaced_pod_blames_nothing() {
    for platform in [Platform::Deployment, Platform::DaemonSet, Platform::Spot] {
        for (size, says_goodbye) in [(3, true), (3, false), (20, true), (20, false)] {
            let mut world = fleet(platform, size);
            start(&mut world);
            world.run(10);
            world.replace(world.runners(2)[0], says_goodbye);
            assert_succeeds(&mut world);
        }
    }
}

#[test]
fn an_operator_may_restart_a_canarys_collector_and_then_its_supervisor() {
    let mut world = fleet(Platform::Hosts, 3);
    start(&mut world);
    world.run(10);
    let canary = world.runners(2)[0];
    for is_sick in [true, false] {
        world.set_sick([canary], is_sick);
        world.run(5);
    }
    world.replace(canary, true);
    assert_succeeds(&mut world);
}

#[test]
fn machines_that_vanish_equally_on_both_versions_hold_nothing_back() {
    let mut world = fleet(Platform::Spot, 30);
    world.edit(put("prod").version(2).start(plan([percent(50, 120), percent(100, 0)])));
    for _ in 0..7 {
        world.run(10);
        [1, 2].into_iter().for_each(|version| world.replace(world.runners(version)[0], false));
    }
    assert!(world.run_until(120, "the second stage opens", |world| world.rollout("prod").current_stage == 1) < 60);
    assert_succeeds(&mut world);
}

#[test]
fn one_departure_from_the_control_does_not_explain_the_loss_of_all_canaries() {
    let mut world = fleet(Platform::Spot, 20);
    world.spoil(2, Flaw::CutsOff);
    world.edit(put("prod").version(2).start(plan([percent(50, 90), percent(100, 0)])));
    world.run(20);
    world.replace(world.runners(1)[0], false);
    assert_eq!((outcome(&mut world).0.gate, world.reached(2)), (Some(Gate::Disconnected), 10));
}

#[test]
fn a_canary_that_ends_while_it_has_no_node_is_replaced() {
    let mut world = fleet(Platform::Deployment, 5);
    start(&mut world);
    world.run(10);
    let (canary, displaced) = (world.runners(2)[0], world.restart_node());
    world.end(canary, false);
    world.connect(displaced.into_iter().filter(|index| *index != canary));
    assert_succeeds(&mut world);
}

#[test]
fn a_bridge_is_judged_by_its_pods() {
    for platform in [Platform::OperatorBridges, Platform::StandaloneBridges] {
        let mut world = fleet(platform, 5);
        for ready in [0, 11] {
            let mut world = world.clone();
            world.spoil(2, Flaw::ReadyPods(ready));
            start(&mut world);
            let (rollout, most) = outcome(&mut world);
            assert_eq!((rollout.gate, most), (Some(Gate::Unhealthy), 1), "{platform:?}");
            assert!(rollout.reason.contains(&format!("only {ready}/12 pods")), "{}", rollout.reason);
        }
        start(&mut world);
        world.run(50);
        assert_eq!((world.running(2), world.rollout("prod").progress.obstacle), (1, Some(Obstacle::Updating)));
        assert_succeeds(&mut world);
    }
}

#[test]
fn instances_that_have_ended_hold_nothing_back() {
    let mut world = World::new();
    world.join(180, Kind::Poller(5), "env=prod");
    let living = world.join(20, Kind::Poller(5), "env=prod");
    world.settle(put("prod").selector("env=prod").version(1).plan_preset(PlanPreset::AllAtOnce));
    (0..180).for_each(|index| world.end(index, false));
    world.edit(put("prod").version(2).plan_preset(PlanPreset::SlowStart));
    world.run_until(75, "the living instances have the version", |world| {
        world.runners(2) == Vec::from_iter(living.clone())
    });
    assert_succeeds(&mut world);
}

/// Runs a job each second. Returns the number of those that were offered a version.
fn run_jobs(world: &mut World, seconds: usize, version: u8) -> usize {
    let before = world.reached(version);
    for _ in 0..seconds {
        let job = world.boot(None, Kind::Job);
        world.exchange();
        world.end(job, false);
        world.run(1);
    }
    world.reached(version) - before
}

#[test]
fn short_jobs_get_the_first_version_at_once_and_later_ones_by_time() {
    let mut world = World::new();
    world.edit(put("prod").selector("env=prod").version(1));
    world.run(1);
    assert_eq!(run_jobs(&mut world, 300, 1), 300);
    assert_eq!(world.rollout("prod").state, RolloutState::Succeeded);

    world.edit(put("prod").version(2));
    run_jobs(&mut world, 30, 2);
    assert_eq!(world.rollout("prod").progress.obstacle, Some(Obstacle::NoConfirmation));
    run_jobs(&mut world, 200, 2);
    assert_eq!((world.rollout("prod").state, run_jobs(&mut world, 10, 2)), (RolloutState::Succeeded, 10));
}

#[test]
fn a_stage_with_all_short_lived_pods_of_a_group_of_hosts_is_not_taken_for_evictions() {
    let mut world = World::new();
    world.join(3, Kind::Pod, "env=prod,canary=yes");
    world.join(9, Kind::Supervisor, "env=prod");
    world.settle(put("prod").selector("env=prod").version(1));
    world.run(900);
    world.edit(put("prod").version(2).start(canaries_first(300)));
    assert_succeeds(&mut world);
}

/// Returns a world whose group `prod` has hosts, and pods that live for 40 s. It has run version 1 for some minutes.
fn hosts_and_pods(hosts: usize, pods: usize, has_flow: bool) -> World {
    let mut world = World::new();
    world.has_collectors = has_flow;
    world.join(hosts, Kind::Supervisor, "env=prod");
    world.join(pods, Kind::Pod, "env=prod");
    let group = put("prod").selector("env=prod").version(1).plan_preset(PlanPreset::AllAtOnce);
    world.settle(if has_flow { group.flow() } else { group });
    world.edit(put("prod").plan_preset(PlanPreset::SlowStart));
    world.run(300);
    world
}

#[test]
fn a_good_version_reaches_every_mix_of_hosts_and_short_lived_pods_in_time() {
    for (hosts, pods) in [(0, 3), (1, 1), (1, 2), (2, 2), (3, 1), (3, 3), (6, 2)] {
        for has_flow in [false, true] {
            let origin = hosts_and_pods(hosts, pods, has_flow);
            // Each version has other canaries.
            for version in 2..=5 {
                let mut world = origin.clone();
                let stages = (version % 2 == 0).then(|| plan([percent(1, 60), percent(50, 10), percent(100, 0)]));
                world.edit(put("prod").version(version).start(stages));
                let what = format!("version {version} succeeds on {hosts} hosts and {pods} pods");
                world.run_until(720, &what, |world| world.rollout("prod").state == RolloutState::Succeeded);
            }
        }
    }
}

#[test]
fn short_lived_pods_do_not_explain_the_eviction_of_the_others() {
    let mut world = fleet(Platform::Deployment, 20);
    world.join(3, Kind::Pod, "env=prod");
    world.run(600);
    world.spoil(2, Flaw::Evicted);
    start(&mut world);
    let (rollout, _) = outcome(&mut world);
    assert_eq!((rollout.gate, rollout.current_stage), (Some(Gate::Disconnected), 0), "{rollout:#?}");
}

#[test]
fn a_wall_clock_that_jumps_changes_no_offer() {
    let origin = hosts_and_pods(3, 3, true);
    for seconds_before_jump in [0, 10] {
        let offers_with = |error_ms: i64| {
            let mut world = origin.clone();
            world.wall_clock_error_ms = if seconds_before_jump == 0 { error_ms } else { 0 };
            world.edit(put("prod").version(2));
            world.run(seconds_before_jump);
            world.wall_clock_error_ms = error_ms;
            world.finish();
            (world.now, Vec::from_iter(world.agents.into_iter().map(|agent| agent.offers)))
        };
        let expected = offers_with(0);
        assert_eq!([-3_600_000, 3_600_000].map(offers_with), [expected.clone(), expected]);
    }
}

#[test]
fn pods_that_usually_say_goodbye_do_not_explain_those_that_are_cut_off() {
    let mut world = fleet(Platform::Hosts, 9);
    world.join(6, Kind::Pod, "env=prod,canary=yes");
    world.run(600);
    world.edit(put("prod").version(2).start(canaries_first(300)));
    // They vanish just before their usual end, so the rate of ends stays the same.
    for _ in 0..200 {
        let is_due = |index: &usize| world.agents[*index].leaves_at == Some(world.now + 1);
        world.disconnect(Vec::from_iter(world.runners(2).into_iter().filter(is_due)), ReleaseReason::Lost);
        world.run(1);
    }
    assert_eq!(world.rollout("prod").gate, Some(Gate::Disconnected));
}

#[test]
fn frequent_deployments_do_not_explain_evictions_that_the_control_lacks() {
    let mut world = fleet(Platform::Deployment, 100);
    for _ in 0..4 {
        world.run(600);
        world.alive().into_iter().for_each(|index| world.replace(index, true));
    }
    world.run(10);
    world.edit(put("prod").version(2).start(plan([percent(20, 400), percent(100, 0)])));
    world.run(240);
    world.runners(2).into_iter().for_each(|index| world.replace(index, true));
    let (rollout, _) = outcome(&mut world);
    assert_eq!((rollout.gate, rollout.current_stage), (Some(Gate::Disconnected), 0));
}

#[test]
fn the_replacements_of_evicted_hosts_do_not_hide_among_short_lived_pods() {
    for (hosts, pods) in [(3, 2), (10, 3), (20, 20)] {
        let mut world = hosts_and_pods(hosts, pods, true);
        world.churn.platform = Platform::Deployment;
        world.edit(put("prod").version(2));
        while world.rollout("prod").state == RolloutState::Running && world.now < 2_000 {
            for index in world.runners(2) {
                let agent = &world.agents[index];
                if agent.kind != Kind::Pod && agent.offers.last().is_some_and(|(at, _)| at + 20 == world.now) {
                    world.replace(index, true);
                }
            }
            world.tick();
        }
        assert_eq!(world.rollout("prod").gate, Some(Gate::Disconnected), "{hosts} hosts and {pods} pods");
    }
}
