//! The limits of the gates, and the agents that count toward them.

use ampora_fleet::outcome::OpOutcome;
use ampora_fleet::proposal::{
    CreateEnrollmentToken, DeleteEnrollmentToken, EnrollmentGrant, IssueCredential, PutRolloutRules, SessionOp,
};
use ampora_fleet::records::{EnrollmentToken, Proof, RolloutRules};
use ampora_time::WallTime;

use super::*;

fn is_blocked(world: &World) -> bool {
    !world.fleet.blocked_revisions("prod").is_empty()
}

/// Returns `true` if a release that fails on some agents of a group is blocked.
fn is_stopped_by(mut world: World, failures: usize) -> bool {
    world.spoil_on(0..failures, 2, Flaw::Rejected);
    world.settle(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    is_blocked(&world)
}

#[test]
fn the_limit_is_five_percent_but_at_least_the_setting() {
    for (agents, block_after_failures, limit) in [(10, 3, 3), (10, 1, 1), (20, 6, 6), (100, 3, 5)] {
        let mut world = prod(0, agents);
        world.commit(PutRolloutRules { rules: RolloutRules { block_after_failures, ..RolloutRules::default() } });
        assert!(!is_stopped_by(world.clone(), limit - 1), "{agents} agents");
        assert!(is_stopped_by(world, limit), "{agents} agents");
    }
}

#[test]
fn all_at_once_in_a_tiny_group_is_stopped_only_if_all_agents_fail() {
    assert!(is_stopped_by(prod(0, 1), 1) && is_stopped_by(prod(0, 2), 2));
    let mut world = prod(0, 2);
    world.spoil_on([0], 2, Flaw::Rejected);
    world.edit(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    world.run(300);
    assert_eq!((is_blocked(&world), world.runners(2)), (false, vec![1]));
}

#[test]
fn one_failure_stops_a_stage_only_below_min_agents() {
    for (canaries, state) in [(2, RolloutState::RolledBack), (3, RolloutState::Succeeded)] {
        let mut world = prod(canaries, 5);
        world.spoil_on([0], 2, Flaw::Rejected);
        world.settle(put("prod").version(2).start(canaries_first(10)));
        assert_eq!((world.rollout("prod").state, world.agents[0].offers.len()), (state, 3));
    }
}

#[test]
fn failed_and_unhealthy_agents_are_also_counted_together() {
    let mut world = prod(10, 5);
    world.spoil_on([0], 2, Flaw::Rejected);
    world.spoil_on([1], 2, Flaw::UnhealthyFrom(2));
    world.edit(put("prod").version(2).start(canaries_first(120)));
    world.run(5);
    world.disconnect([2], ReleaseReason::Lost);
    world.run(60);
    assert!(!is_blocked(&world));
    world.set_sick([3], true);
    world.finish();
    assert_eq!((is_blocked(&world), world.reached(2)), (true, 10));
}

#[test]
fn the_soak_time_does_not_end_while_a_gate_is_about_to_fire() {
    let mut world = soaking(10, 5, 70);
    world.run(55);
    world.set_sick(0..3, true);
    world.run(20);
    assert_eq!((world.reached(2), world.rollout("prod").progress.obstacle), (10, Some(Obstacle::GateAtRisk)));
    world.set_sick([0], false);
    world.run(2);
    assert_eq!(world.reached(2), 15);
}

#[test]
fn a_gate_can_pause_and_counts_from_zero_after_the_resume() {
    let mut world = prod(8, 5);
    world.spoil_on(0..3, 2, Flaw::Rejected);
    world.edit(put("prod").version(2).start(StagedPlan { on_gate: GateAction::Pause, ..canaries_first(10) }));
    world.run(300);
    assert_eq!((world.rollout("prod").state, world.running(2), world.running(1)), (RolloutState::Paused, 5, 8));
    let promoted = world.steer("prod", RolloutCommand::Promote { stage_index: None });
    assert!(matches!(promoted, Err(Rejection::GateExceeded(_))));
    world.steer("prod", RolloutCommand::Resume).unwrap();
    let resumed = world.rollout("prod");
    assert_eq!((resumed.gate, resumed.counted_since, is_blocked(&world)), (None, world.fleet_time(), false));
    world.finish();
    assert_eq!((world.rollout("prod").state, world.runners(1)), (RolloutState::Succeeded, vec![0, 1, 2]));
}

#[test]
fn the_census_groups_errors_and_keeps_its_counts_during_the_rollback() {
    let mut world = prod(0, 6);
    world.spoil(2, Flaw::Rejected);
    world.settle(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    let progress = &world.rollout("prod").progress;
    assert_eq!((progress.counts.agents, progress.counts.failed, progress.counts.confirmed), (6, 6, 0));
    let failures: Vec<_> = progress.failures.iter().map(|it| (&*it.message, it.agents)).collect();
    assert_eq!(failures, [("unknown setting", 6)]);
}

/// Returns a world with the tokens `own`, `other` and `third`. Only the first has labels.
pub(super) fn with_tokens(labels: &[(&str, &str)]) -> World {
    let mut world = World::new();
    for (number, id) in (0..).zip(["own", "other", "third"]) {
        let token = token(number, id, if id == "own" { labels } else { &[] });
        world.commit(CreateEnrollmentToken { token }).check().unwrap();
    }
    world
}

pub(super) fn token(number: u8, id: &str, labels: &[(&str, &str)]) -> EnrollmentToken {
    EnrollmentToken {
        id: id.into(),
        name: id.into(),
        hash: [number; 32],
        max_uses: None,
        expires_at: None,
        exchange_only: false,
        exchanges: 0,
        expires_at_wall: None,
        labels: labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        created_at: WallTime::ZERO,
        created_by: "".into(),
    }
}

/// Returns [`with_tokens`] with a group, and with eight agents that `own` has enrolled.
fn enrolled(labels: &[(&str, &str)], selector: &str) -> World {
    let mut world = with_tokens(labels);
    enroll(&mut world, 8, "own");
    world.settle(put("prod").selector(selector).version(1));
    world
}

pub(super) fn enroll(world: &mut World, count: usize, token: &str) -> std::ops::Range<usize> {
    let agents = world.create(count, Kind::Supervisor, "env=prod");
    for index in agents.clone() {
        let enroll = SessionOp::Enroll { uid: world.agents[index].uid, principal: token.into(), per_token_max: None };
        assert_eq!(world.batch(vec![enroll]), [OpOutcome::Done]);
    }
    world.connect(agents.clone());
    world.run(2);
    agents
}

#[test]
fn the_guests_of_one_token_have_one_vote() {
    let mut world = enrolled(&[("env", "prod")], "env=prod");
    let guests = enroll(&mut world, 20, "other");
    world.spoil_on(guests, 2, Flaw::Rejected);
    assert!(!is_stopped_by(world.clone(), 1), "one token and one member");
    assert!(is_stopped_by(world.clone(), 2), "one token and two members");
    let guest = enroll(&mut world, 1, "third");
    world.spoil_on(guest, 2, Flaw::Rejected);
    assert!(is_stopped_by(world, 1), "two tokens and one member");
}

#[test]
fn guests_keep_their_one_vote_with_credentials_that_outlive_their_tokens() {
    let mut world = enrolled(&[("env", "prod")], "env=prod");
    let guests = enroll(&mut world, 20, "other");
    for index in 0..guests.end {
        let token = if guests.contains(&index) { "other" } else { "own" };
        let (agent, grant) = (world.agents[index].uid, Some(EnrollmentGrant::Token(token.into())));
        let issue = IssueCredential { agent, proof: Proof::Secret([1; 32]), certificate: None, grant, presented: None };
        world.commit(issue).check().unwrap();
    }
    world.commit(DeleteEnrollmentToken { id: "own".into() }).check().unwrap();
    world.spoil_on(guests, 2, Flaw::Rejected);
    assert!(!is_stopped_by(world.clone(), 1) && is_stopped_by(world, 2));
}

#[test]
fn guests_neither_stop_nor_block_slow_start() {
    let mut world = enrolled(&[("env", "prod")], "env=prod");
    let guests = enroll(&mut world, 10, "other");
    for version in 2..8 {
        world.spoil_on(guests.clone(), version, Flaw::Rejected);
        world.settle(put("prod").version(version));
        assert_eq!((world.rollout("prod").state, world.running(version)), (RolloutState::Succeeded, 8));
    }
}

#[test]
fn all_failures_count_if_no_token_puts_agents_into_the_group() {
    let label = &[("env", "prod")][..];
    for (labels, selector) in [(&[][..], "env=prod"), (label, "*"), (label, "reported.env=prod")] {
        let mut world = enrolled(labels, selector);
        let others = enroll(&mut world, 3, "other");
        world.spoil_on(others, 2, Flaw::Rejected);
        assert!(is_stopped_by(world, 0), "{selector}");
    }
}
