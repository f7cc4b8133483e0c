//! Groups of several teams: no team can stop, pause or stall the rollout of another, or hide a fault from it.

use std::ops::Range;

use ampora_fleet::proposal::{CreateEnrollmentToken, DeleteConfiguration, PutGroup, PutRolloutRules, PutTeam};
use ampora_fleet::records::{ALL_TEAMS, Approval, RolloutRules, TEAM_LABEL};
use ampora_test_pipelines::{Edit as Leak, Outage};

use super::gates::{enroll, token};
use super::operator::Put;
use super::*;

/// The agents of the first two teams in [`two_teams`]. The second has invented most of its agents.
const QUIET: Range<usize> = 0..10;
const HOSTILE: Range<usize> = 10..50;

/// Returns a world whose group `prod` runs version 1 on teams of these sizes. They are named `t0`, `t1` and so on.
fn teams_in(mut world: World, sizes: &[usize]) -> World {
    for (number, size) in (0..).zip(sizes) {
        let name = format!("t{number}");
        world.commit(PutTeam { name: name.as_str().into(), description: None }).check().unwrap();
        world.commit(CreateEnrollmentToken { token: token(number, &name, &[(TEAM_LABEL, &name)]) }).check().unwrap();
        enroll(&mut world, *size, &name);
    }
    let group = if world.has_collectors { put("prod").flow() } else { put("prod") };
    world.settle(admitting(group.selector("env=prod").version(1)));
    world.run(600);
    world
}

fn admitting(put: Put) -> Put {
    Put(PutGroup { admitted_teams: Some(vec![ALL_TEAMS.into()]), ..put.0 })
}

fn two_teams() -> World {
    teams_in(World::new(), &[QUIET.len(), HOSTILE.len()])
}

fn reporting(sizes: &[usize]) -> World {
    let mut world = World::new();
    world.has_collectors = true;
    teams_in(world, sizes)
}

/// Returns the ways to roll version 2 out: in stages, by slow start, and all at once.
fn ways() -> [Put; 3] {
    [staged(), put("prod").version(2), put("prod").version(2).plan_preset(PlanPreset::AllAtOnce)]
}

fn staged() -> Put {
    put("prod").version(2).start(plan([percent(30, 90), percent(100, 0)]))
}

/// Runs until the rollout no longer runs or rolls back, and returns its state.
#[track_caller]
fn outcome(world: &mut World) -> RolloutState {
    let is_moving = |it: &World| matches!(it.rollout("prod").state, RolloutState::Running | RolloutState::RollingBack);
    world.run_until(1_500, "the rollout ends or pauses", |world| !is_moving(world));
    world.rollout("prod").state
}

/// Returns the teams that do not get the release, each with its gate and whether it was returned.
fn stopped(world: &World) -> Vec<(&str, Option<Gate>, bool)> {
    let stops = world.rollout("prod").teams_left_out();
    stops.map(|it| (it.team.as_deref().unwrap_or_default(), it.gate, it.is_returned)).collect()
}

fn running(world: &World, agents: Range<usize>, version: u8) -> usize {
    world.runners(version).iter().filter(|index| agents.contains(index)).count()
}

fn reached(world: &World, agents: Range<usize>) -> usize {
    world.agents[agents].iter().filter(|agent| agent.offers.iter().any(|(_, files)| files.version == 2)).count()
}

/// Asserts that the quiet team has got version 2 once and for good, and that at most the other team was stopped.
#[track_caller]
fn assert_unharmed(world: &mut World, case: &str) {
    assert_eq!(outcome(world), RolloutState::Succeeded, "{case}: {:#?}", world.rollout("prod"));
    assert!(world.agents[QUIET].iter().all(|agent| agent.offers.len() == 2), "{case}: {:?}", stopped(world));
    assert_eq!((running(world, QUIET, 2), world.fleet.blocked_revisions("prod").len()), (QUIET.len(), 0), "{case}");
    assert!(stopped(world).iter().all(|(team, ..)| *team == "t1"), "{case}: {:?}", stopped(world));
}

#[test]
fn failures_within_one_team_return_only_that_team() {
    let before = two_teams();
    for (way, edit) in ways().into_iter().enumerate() {
        let mut world = before.clone();
        world.spoil_on(HOSTILE, 2, Flaw::Rejected);
        world.edit(edit);
        assert_unharmed(&mut world, &way.to_string());
        assert_eq!((stopped(&world), running(&world, HOSTILE, 1)), (vec![("t1", Some(Gate::Failed), true)], 40));
        let reason = &world.rollout("prod").reason;
        assert!(reason.starts_with("the agents of team t1 were rolled back") && reason.contains("unknown setting"));
    }
}

#[test]
fn no_sign_of_one_team_stops_or_stalls_another() {
    let before = two_teams();
    for flaw in [Flaw::UnhealthyFrom(0), Flaw::CrashLoop, Flaw::Hangs, Flaw::Evicted, Flaw::Killed, Flaw::CutsOff] {
        for (way, edit) in ways().into_iter().enumerate() {
            let mut world = before.clone();
            world.spoil_on(HOSTILE, 2, flaw);
            world.edit(edit);
            assert_unharmed(&mut world, &format!("{flaw:?} {way}"));
            assert!(way > 0 || stopped(&world).len() == 1 && reached(&world, HOSTILE) < 40, "{flaw:?}");
        }
    }
}

#[test]
fn an_outage_or_stuck_queues_of_one_team_only_end_its_offers() {
    let mut outage = two_teams();
    let mut stuck = outage.clone();
    outage.edit(staged());
    outage.run(10);
    outage.set_sick(HOSTILE, true);
    assert_unharmed(&mut outage, "outage");
    assert_eq!(stopped(&outage), [("t1", Some(Gate::Unhealthy), false)]);
    assert!((1..40).contains(&running(&outage, HOSTILE, 2)));

    stuck.agents[HOSTILE].iter_mut().for_each(|agent| agent.is_stuck = true);
    stuck.edit(staged());
    assert_unharmed(&mut stuck, "stuck");
    assert_eq!((stopped(&stuck), reached(&stuck, HOSTILE)), (vec![("t1", None, false)], 0));
    // Once that team alone is left, the operator decides about its queues.
    stuck.edit(retry("prod"));
    assert_eq!(outcome(&mut stuck), RolloutState::Paused);
    stuck.steer("prod", RolloutCommand::Resume).unwrap();
    assert_eq!((outcome(&mut stuck), stuck.running(2)), (RolloutState::Succeeded, 50));
}

#[test]
fn data_that_one_team_loses_stops_only_that_team() {
    let mut world = reporting(&[10, 12]);
    world.edit(staged());
    for index in 10..22 {
        world.collector(index).outages_by_version.insert(2, Outage::Rejecting);
    }
    assert_unharmed(&mut world, "data");
    assert!(matches!(stopped(&world)[..], [("t1", Some(Gate::Data), _)]), "{:?}", stopped(&world));
}

#[test]
fn a_team_hides_no_fault_by_working_or_by_faking_an_outage() {
    let before = two_teams();
    for flaw in [Flaw::Rejected, Flaw::UnhealthyFrom(5), Flaw::Evicted, Flaw::Hangs] {
        for fakes_outage in [false, true] {
            let mut world = before.clone();
            world.spoil_on(QUIET, 2, flaw);
            world.edit(staged());
            world.run(2);
            let canaries = reached(&world, QUIET);
            let control = world.runners(1).into_iter().filter(|index| fakes_outage && HOSTILE.contains(index));
            world.set_sick(control.collect::<Vec<_>>(), true);
            world.run_until(1_200, "the team is stopped", |world| !stopped(world).is_empty());
            assert_eq!(stopped(&world)[0].0, "t0", "{flaw:?}");
            outcome(&mut world);
            assert!(
                canaries < 6 && reached(&world, QUIET) <= canaries + usize::from(flaw == Flaw::Evicted) * 4,
                "{flaw:?}"
            );
            assert!(flaw == Flaw::Hangs || flaw == Flaw::Evicted || running(&world, QUIET, 1) == 10, "{flaw:?}");
        }
    }
}

#[test]
fn a_team_hides_no_loss_by_faking_one_in_the_control() {
    let mut world = reporting(&[10, 12]);
    world.traffic.edits.insert(2, Leak::Rejected);
    world.agents[10..].iter_mut().for_each(|agent| agent.collector.as_mut().unwrap().outage = Some(Outage::Rejecting));
    world.edit(staged());
    world.run_until(240, "the team is stopped", |world| !stopped(world).is_empty());
    assert!(matches!(stopped(&world)[..], [("t0", Some(Gate::Data), _)]), "{:?}", stopped(&world));
}

#[test]
fn the_token_of_one_team_makes_no_guests_of_another() {
    let mut world = two_teams();
    let token = token(9, "dedicated", &[(TEAM_LABEL, "t1"), ("env", "prod")]);
    world.commit(CreateEnrollmentToken { token }).check().unwrap();
    world.spoil_on(QUIET, 2, Flaw::Rejected);
    world.edit(staged());
    world.run(10);
    assert_eq!(stopped(&world), [("t0", Some(Gate::Failed), true)]);
}

#[test]
fn a_version_that_is_bad_for_all_teams_is_stopped_in_its_first_stage() {
    for sizes in [&[10, 10][..], &[2, 30, 5, 5, 5], &[2; 40]] {
        let before = teams_in(World::new(), sizes);
        for (flaw, edit) in [Flaw::Rejected, Flaw::CrashLoop].into_iter().zip(ways().into_iter().take(2).rev()) {
            let mut world = before.clone();
            world.spoil(2, flaw);
            world.edit(edit);
            assert_eq!(outcome(&mut world), RolloutState::RolledBack, "{sizes:?} {flaw:?}");
            assert_eq!((world.rollout("prod").current_stage, world.fleet.blocked_revisions("prod").len()), (0, 1));
            assert_eq!(world.running(1), world.agents.len());
        }
    }
}

#[test]
fn an_outage_of_all_teams_pauses_the_rollout_and_a_resume_continues_it_for_all() {
    let mut world = two_teams();
    world.edit(staged());
    world.run(10);
    world.set_sick(0..50, true);
    assert_eq!((outcome(&mut world), world.fleet.blocked_revisions("prod").len()), (RolloutState::Paused, 0));
    world.set_sick(0..50, false);
    world.steer("prod", RolloutCommand::Resume).unwrap();
    assert_eq!((outcome(&mut world), world.running(2)), (RolloutState::Succeeded, 50));
}

#[test]
fn the_first_stage_takes_an_agent_of_every_team() {
    let before = teams_in(World::new(), &[1, 1, 60]);
    for edit in [put("prod").version(2), put("prod").version(2).start(plan([percent(1, 90), percent(100, 0)]))] {
        let mut world = before.clone();
        world.edit(edit);
        world.run(1);
        assert_eq!(reached(&world, 0..2), 2);
        assert!((1..=4).contains(&reached(&world, 2..62)));
        assert_eq!((outcome(&mut world), world.running(2)), (RolloutState::Succeeded, 62));
    }
}

#[test]
fn a_returned_team_counts_as_one_failure_but_never_suffices() {
    for (block_after_failures, failures, expected) in
        [(3, 1, RolloutState::Succeeded), (3, 2, RolloutState::RolledBack), (1, 0, RolloutState::Succeeded)]
    {
        let mut world = two_teams();
        let rules = RolloutRules { block_after_failures, ..RolloutRules::default() };
        world.commit(PutRolloutRules { rules }).check().unwrap();
        world.spoil_on(HOSTILE.chain(0..failures), 2, Flaw::Rejected);
        world.edit(put("prod").version(2).start(plan([percent(100, 30)])));
        assert_eq!(outcome(&mut world), expected, "{failures} of {block_after_failures}");
    }
}

#[test]
fn a_returned_team_stays_without_the_version_until_it_is_retried() {
    let mut world = two_teams();
    world.spoil_on(10..13, 2, Flaw::Rejected);
    world.settle(put("prod").version(2).start(plan([percent(100, 30)])));
    let new = enroll(&mut world, 1, "t1");
    assert_eq!((running(&world, 10..new.end, 1), world.running(2)), (41, 10));

    let mut renamed = world.clone();
    renamed.apply([delete("prod"), admitting(put("base").selector("env=prod").version(2)).into()]);
    renamed.run(100);
    assert_eq!(renamed.running(2), 10);

    let mut later = world.clone();
    later.settle(put("prod").version(3).start(plan([percent(10, 30), percent(100, 0)])));
    assert_eq!((later.running(3), reached(&later, new)), (51, 0));
    assert!(later.agents[HOSTILE].iter().all(|agent| agent.offers.len() == 4));

    let mut twice = world.clone();
    twice.spoil_on(10..51, 3, Flaw::Rejected);
    twice.settle(put("prod").version(3).start(plan([percent(100, 30)])));
    let deletion = twice.commit(DeleteConfiguration { name: "v1".into() }).check();
    assert!(matches!(deletion, Err(Rejection::ConfigurationInUse { .. })), "the team still runs it");
    let newest = enroll(&mut twice, 1, "t1");
    assert_eq!((running(&twice, 10..newest.end, 1), twice.running(3)), (42, 10));

    let mut protected = world.clone();
    protected.edit(Put(PutGroup { approval: Some(Approval::Always), ..put("prod").0 }));
    assert!(matches!(protected.try_edit(retry("prod")), Err(Rejection::Approval(_))));

    let mut unmended = world.clone();
    unmended.spoil_on(10..51, 2, Flaw::Rejected);
    unmended.edit(retry("prod"));
    assert_unharmed(&mut unmended, "unmended");
    assert_eq!((stopped(&unmended).len(), unmended.running(1)), (1, 41));

    world.agents.iter_mut().for_each(|agent| agent.flaws.clear());
    world.edit(retry("prod"));
    world.run(1);
    assert!(world.running(2) < 20, "the team follows the plan");
    assert_eq!((outcome(&mut world), world.running(2)), (RolloutState::Succeeded, 51));
    assert!(matches!(world.try_edit(retry("prod")), Err(Rejection::NothingBlocked(_))));
}

#[test]
fn a_retry_during_the_rollout_offers_the_version_again() {
    let mut world = two_teams();
    world.spoil_on(HOSTILE, 2, Flaw::Rejected);
    world.edit(staged());
    world.run(20);
    assert_eq!(stopped(&world).len(), 1);
    world.agents.iter_mut().for_each(|agent| agent.flaws.clear());
    world.edit(retry("prod"));
    assert_eq!((outcome(&mut world), world.running(2)), (RolloutState::Succeeded, 50));
}

#[test]
fn a_single_team_is_judged_as_a_whole() {
    let mut world = teams_in(World::new(), &[10]);
    world.spoil_on(0..3, 2, Flaw::Rejected);
    world.edit(put("prod").version(2).start(plan([percent(100, 30)])));
    assert_eq!((outcome(&mut world), stopped(&world).len()), (RolloutState::RolledBack, 0));
}
