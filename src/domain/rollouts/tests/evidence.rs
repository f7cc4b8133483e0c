//! A stage passes only on evidence.

use ampora_fleet::proposal::{PutRolloutRules, RevokeAgents};
use ampora_fleet::records::RolloutRules;

use super::*;

#[track_caller]
fn assert_stopped(world: &mut World, gate: Gate, reached: usize) {
    world.finish();
    let rollout = world.rollout("prod");
    assert_eq!((rollout.state, rollout.gate), (RolloutState::RolledBack, Some(gate)));
    assert!(world.fleet.blocked_revision("prod", rollout.to.id).is_some());
    assert_eq!((world.reached(2), world.running(2)), (reached, 0));
}

#[track_caller]
fn assert_succeeds(world: &mut World) {
    world.finish();
    assert_eq!((world.rollout("prod").state, world.running(1)), (RolloutState::Succeeded, 0));
}

#[test]
fn a_misspelt_setting_in_a_group_of_three_hurts_one_agent_for_a_second() {
    let mut world = prod(0, 3);
    world.spoil(2, Flaw::Rejected);
    world.edit(put("prod").version(2));
    world.run(2);
    assert_eq!((world.reached(2), world.running(1)), (1, 3));
    assert_stopped(&mut world, Gate::Failed, 1);
    assert_eq!(&*world.rollout("prod").reason, "1 agent failed: unknown setting");
    assert_eq!((world.rollout("prod").progress.counts.failed, world.offers()), (1, 5));
}

#[test]
fn the_soak_time_stands_still_while_all_canaries_are_away() {
    let mut world = soaking(3, 5, 60);
    world.disconnect(0..3, ReleaseReason::Goodbye);
    world.run(600);
    assert_eq!((world.reached(2), world.rollout("prod").progress.obstacle), (3, Some(Obstacle::NoAgent)));
    world.connect([0]);
    let seconds = world.run_until(70, "the next stage opens", |world| world.reached(2) > 3);
    assert!((55..=60).contains(&seconds), "{seconds}");
}

#[test]
fn canaries_that_lose_their_connection_stop_the_rollout() {
    let mut world = soaking(3, 5, 10);
    world.disconnect(0..3, ReleaseReason::Lost);
    assert_stopped(&mut world, Gate::Disconnected, 3);
    world.connect(0..3);
    world.run(1);
    assert_eq!(world.running(1), 8);
}

#[test]
fn stale_canaries_extend_the_soak_time() {
    for stale in [2, 3] {
        let mut world = soaking(3, 5, 60);
        world.fall_silent(0..stale);
        world.run(600);
        assert_eq!(world.reached(2), 3);
        world.connect(0..3);
        assert_succeeds(&mut world);
    }
}

#[test]
fn the_soak_time_waits_for_the_agents_of_a_dead_node() {
    let mut world = soaking(3, 5, 20);
    let connected = world.restart_node();
    world.run(300);
    assert_eq!((world.rollout("prod").state, world.rollout("prod").stages.len()), (RolloutState::Running, 1));
    world.connect(connected);
    assert_succeeds(&mut world);
}

#[test]
fn a_later_stage_whose_agents_all_fail_during_the_soak_stops_the_rollout() {
    let mut world = prod(64, 36);
    world.spoil_on(64..100, 2, Flaw::UnhealthyFrom(5));
    world.edit(put("prod").version(2).start(plan([canaries(0), percent(67, 60), percent(100, 0)])));
    assert_stopped(&mut world, Gate::Unhealthy, 67);
}

#[test]
fn bad_health_counts_across_reconnects() {
    let mut world = soaking(3, 5, 20);
    world.set_sick(0..3, true);
    for _ in 0..8 {
        world.run(5);
        world.disconnect(0..3, ReleaseReason::Lost);
        world.run(1);
        world.connect(0..3);
    }
    assert_eq!(world.rollout("prod").gate, Some(Gate::Unhealthy));
    assert_stopped(&mut world, Gate::Unhealthy, 3);
}

#[test]
fn a_crash_loop_does_not_pass_its_soak() {
    let mut world = prod(3, 4);
    world.spoil(2, Flaw::CrashLoop);
    world.edit(put("prod").version(2).start(canaries_first(60)));
    assert_stopped(&mut world, Gate::Unhealthy, 3);
}

#[test]
fn a_crash_loop_is_taken_back_after_slow_start_has_settled_it() {
    let mut world = prod(0, 7);
    world.spoil(2, Flaw::CrashLoop);
    world.edit(put("prod").version(2));
    assert_stopped(&mut world, Gate::Unhealthy, 7);
}

#[test]
fn the_restart_that_applies_a_version_and_one_reboot_do_not_count() {
    let mut world = soaking(1, 5, 120);
    world.set_sick([0], true);
    world.run(25);
    world.set_sick([0], false);
    world.run(5);
    let mut with_second_reboot = world.clone();
    assert_succeeds(&mut world);
    with_second_reboot.set_sick([0], true);
    with_second_reboot.run(1);
    with_second_reboot.set_sick([0], false);
    assert_stopped(&mut with_second_reboot, Gate::Unhealthy, 1);
}

#[test]
fn bad_health_that_begins_within_the_watch_counts_after_its_end() {
    for (confirm_timeout_ms, unhealthy_from) in [(15_000, 2), (60_000, 50)] {
        let mut world = prod(0, 6);
        world.commit(PutRolloutRules { rules: RolloutRules { confirm_timeout_ms, ..RolloutRules::default() } });
        world.spoil(2, Flaw::UnhealthyFrom(unhealthy_from));
        world.edit(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
        assert_stopped(&mut world, Gate::Unhealthy, 6);
    }
}

#[test]
fn earlier_bad_health_counts_on_neither_side() {
    let mut world = prod(3, 5);
    world.set_sick(0..2, true);
    world.run(1);
    world.edit(put("prod").version(2).start(canaries_first(10)));
    let mut without_a_witness = world.clone();
    assert_succeeds(&mut world);
    without_a_witness.disconnect([2], ReleaseReason::Goodbye);
    without_a_witness.run(600);
    let rollout = without_a_witness.rollout("prod");
    assert_eq!((rollout.stages.len(), rollout.state, rollout.gate), (1, RolloutState::Paused, Some(Gate::Unhealthy)));
}

#[test]
fn a_few_clean_departures_only_delay_a_stage() {
    let mut world = soaking(5, 5, 60);
    world.disconnect(0..4, ReleaseReason::Goodbye);
    world.run(100);
    assert_eq!((world.reached(2), world.rollout("prod").progress.obstacle), (5, Some(Obstacle::Departures)));
    assert_succeeds(&mut world);
}

#[test]
fn working_agents_must_outnumber_the_failed_ones() {
    let mut world = prod(4, 5);
    world.spoil_on(0..2, 2, Flaw::Rejected);
    world.edit(put("prod").version(2).start(canaries_first(10)));
    world.run(300);
    assert_eq!((world.reached(2), world.running(2)), (4, 2));
    assert_eq!(world.rollout("prod").progress.obstacle, Some(Obstacle::Outnumbered));
}

#[test]
fn a_canary_that_leaves_the_group_is_no_witness() {
    let mut world = prod(0, 2);
    world.edit(put("prod").version(2).start(plan([percent(50, 30), percent(100, 0)])));
    world.run(5);
    let canary = world.runners(2)[0];
    world.disconnect([1 - canary], ReleaseReason::Goodbye);
    world.relabel(canary, "env=other");
    world.run(300);
    assert_eq!(world.rollout("prod").stages.len(), 1);
}

#[test]
fn other_members_replace_canaries_that_left_cleanly() {
    let mut world = prod(0, 10);
    world.edit(put("prod").version(2).start(plan([percent(20, 60), percent(100, 0)])));
    world.run(10);
    world.disconnect(world.runners(2), ReleaseReason::Goodbye);
    world.run(10);
    assert_eq!((world.running(2), world.running(1)), (2, 6));
    assert_succeeds(&mut world);
}

#[test]
fn an_unhealthy_member_replaces_an_absent_canary_if_there_is_no_other() {
    let mut world = prod(0, 10);
    let change = || put("prod").version(2).start(plan([percent(10, 30), percent(100, 0)]));
    let mut trial = world.clone();
    trial.edit(change());
    trial.run(5);
    world.disconnect(trial.runners(2), ReleaseReason::Goodbye);
    world.spoil(1, Flaw::UnhealthyFrom(0));
    world.run(60);
    let mut incurable = world.clone();
    world.edit(change());
    assert_succeeds(&mut world);
    assert_eq!(world.running(2), 9);

    incurable.spoil(2, Flaw::UnhealthyFrom(0));
    incurable.edit(change());
    incurable.run(600);
    assert_eq!(incurable.reached(2), 1);
}

#[test]
fn other_members_replace_canaries_that_were_revoked() {
    let mut world = prod(0, 10);
    world.edit(put("prod").version(2).start(plan([percent(20, 60), percent(100, 0)])));
    world.run(10);
    let revoked = world.runners(2);
    let agents = revoked.iter().map(|index| world.agents[*index].uid).collect();
    world.commit(RevokeAgents { agents }).check().unwrap();
    world.disconnect(revoked, ReleaseReason::Lost);
    world.run(10);
    assert_eq!((world.running(2), world.running(1)), (2, 6));
    assert_succeeds(&mut world);
}

#[test]
fn other_members_replace_canaries_whose_token_was_revoked() {
    let mut world = prod(0, 10);
    world.edit(put("prod").version(2).start(plan([percent(20, 60), percent(100, 0)])));
    world.run(10);
    world.disconnect(world.runners(2), ReleaseReason::Revoked);
    world.run(10);
    assert_eq!((world.running(2), world.running(1)), (2, 6));
    assert_succeeds(&mut world);
}

#[test]
fn a_release_that_shuts_agents_down_does_not_reach_them_all() {
    let mut world = prod(0, 15);
    world.edit(put("prod").version(2));
    for _ in 0..100 {
        world.run(1);
        world.disconnect(world.runners(2), ReleaseReason::Goodbye);
    }
    assert_eq!((world.reached(2), world.running(1)), (4, 11));
}

#[test]
fn pods_that_live_shorter_than_the_soak_time_complete_a_rollout() {
    let mut world = prod_of(Kind::Pod, 0, 6);
    world.edit(put("prod").version(2).start(plan([percent(1, 300), percent(100, 0)])));
    assert!(world.finish() < 420);
    assert_succeeds(&mut world);
}

#[test]
fn sdks_without_health_or_status_complete_a_rollout() {
    for kind in [Kind::WithoutHealth, Kind::WithoutStatus] {
        let mut world = prod_of(kind, 2, 4);
        world.edit(put("prod").version(2).start(canaries_first(30)));
        assert_succeeds(&mut world);
    }
}

#[test]
fn a_supervisors_timeout_counts_only_if_the_agent_has_not_started_within_the_confirmation_timeout() {
    let started_at = |seconds| {
        let mut world = prod(0, 3);
        world.spoil(2, Flaw::StartsAt(seconds));
        world.edit(put("prod").version(2));
        world
    };
    assert_succeeds(&mut started_at(55));
    assert_stopped(&mut started_at(65), Gate::Failed, 1);
}

#[test]
fn a_version_that_no_agent_confirms_does_not_settle() {
    let mut world = prod(0, 30);
    world.spoil(2, Flaw::Hangs);
    world.edit(put("prod").version(2));
    world.run(600);
    let progress = &world.rollout("prod").progress;
    assert_eq!((world.reached(2), progress.counts.silent, progress.obstacle), (3, 3, Some(Obstacle::NoWorkingAgent)));
}

#[test]
fn a_rollout_in_an_empty_group_stays_open_until_an_agent_works() {
    for plan_preset in [PlanPreset::SlowStart, PlanPreset::AllAtOnce] {
        let mut world = World::new();
        world.edit(put("prod").selector("env=prod").version(2).plan_preset(plan_preset));
        world.run(600);
        assert_eq!(world.rollout("prod").progress.obstacle, Some(Obstacle::NoAgent));
        world.join(3, Kind::Supervisor, "env=prod");
        world.run(1);
        assert_eq!(world.running(2), 3, "agents without a configuration have nothing to lose");
        assert_succeeds(&mut world);
    }
}
