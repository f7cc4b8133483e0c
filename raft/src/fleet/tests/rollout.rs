//! Tests rollouts, which move a group to another configuration version: steps, failures, quarantine and reverts.

mod quarantine;

use ampora_time::{FleetTime, WallTime};
use sha2::{Digest as _, Sha256};

use super::*;
use crate::outcome::Rejection;
use crate::proposal::{LiftQuarantine, MoveRollout, PutRolloutRules, RevertGroup, RolloutMove};
use crate::records::{ConfigReport, ConfigStatus, Group, Health, Pace, RolloutRules};

/// Creates the group `g` with four agents that run version 1 of `edge`. Versions 1 to 3 exist, and version `n` has the
/// hash `n`.
pub(super) fn settled_log() -> Log {
    let mut log = Log::with_node();
    for n in 1..=4 {
        log.add_agent(n, "prod");
        report_config_status(&mut log, n, 1, ConfigStatus::Applied);
        send_health(&mut log, n, true);
    }
    for n in 1..=3 {
        log.add_version("edge", n);
    }
    assign_version(&mut log, 1, Pace::AllAtOnce);
    super::rollout_records::note_confirmed(&mut log, 4, true);
    log.fleet_time = FleetTime::from_ms(1_000_000);
    log
}

/// Assigns this version of `edge` to the group `g`.
pub(super) fn assign_version(log: &mut Log, version: u32, pace: Pace) {
    let outcome = log.outcome(Proposal::PutGroup(PutGroup {
        name: "g".into(),
        revision: None,
        selector: Some(selector("*")),
        priority: None,
        assign: Assign::Version { configuration: "edge".into(), version: Some(version) },
        pace: Some(pace),
        rendered: None,
    }));
    assert!(matches!(outcome, Outcome::Group { .. }), "{outcome:?}");
}

pub(super) fn report_config_status(log: &mut Log, n: u64, version: u8, status: ConfigStatus) {
    let update = AgentUpdate {
        config: Some(ConfigReport { hash: hash(version).0.to_vec(), status, error: "broken pipe".into() }),
        ..AgentUpdate::default()
    };
    assert_eq!(log.apply_batch(vec![report(n, update)]), [OpOutcome::Done]);
}

fn send_health(log: &mut Log, n: u64, healthy: bool) {
    let health = Health {
        healthy,
        precedes_offer: false,
        status: "".into(),
        last_error: "exited".into(),
        since: WallTime::ZERO,
        body: None,
    };
    let update = AgentUpdate { health: Some(health), ..AgentUpdate::default() };
    assert_eq!(log.apply_batch(vec![report(n, update)]), [OpOutcome::Done]);
}

fn group(log: &Log) -> &Group {
    log.fleet.group("g").unwrap()
}

/// The desired versions of the four agents.
pub(super) fn desired_versions(log: &Log) -> [Option<u32>; 4] {
    [1, 2, 3, 4].map(|n| {
        let record = log.fleet.agent_record(uid(n)).unwrap();
        let desired = log.fleet.desired(record);
        desired.version.map(|version| version.version)
    })
}

/// Builds a rollout step for the current revision of the rollout.
pub(super) fn step_proposal(log: &Log, to: RolloutMove) -> Proposal {
    Proposal::MoveRollout(MoveRollout { group: "g".into(), seen: log.fleet.rollout("g").unwrap().revision, to })
}

/// Returns the step that offers the next version to all four agents.
pub(super) fn full_batch() -> RolloutMove {
    RolloutMove::Batch { threshold: u64::MAX, size: 4 }
}

pub(super) fn apply_step(log: &mut Log, to: RolloutMove) {
    let step = step_proposal(log, to);
    assert_eq!(log.outcome(step), Outcome::Done);
}

fn quarantined_versions(log: &Log) -> Vec<u32> {
    let rollout = log.fleet.rollout("g").unwrap();
    let quarantined = rollout.quarantined.iter();
    quarantined.map(|quarantined| quarantined.version.version).collect()
}

fn lift() -> Proposal {
    Proposal::LiftQuarantine(LiftQuarantine { name: "g".into(), revision: None })
}

pub(super) fn revert() -> Proposal {
    Proposal::RevertGroup(RevertGroup { name: "g".into(), revision: None })
}

#[test]
fn a_slow_rollout_only_advances_by_steps_that_match_its_revision() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    assert_eq!(desired_versions(&log), [Some(1); 4]);
    let stale = step_proposal(&log, full_batch());
    let revision = group(&log).revision;
    apply_step(&mut log, full_batch());
    assert_eq!(desired_versions(&log), [Some(2); 4]);
    let outcome = log.outcome(stale);
    assert_eq!(outcome, Outcome::Rejected(Rejection::StaleRollout("g".into())));
    let shrink = RolloutMove::Batch { threshold: 5, size: 1 };
    let shrink = step_proposal(&log, shrink);
    assert!(matches!(log.outcome(shrink), Outcome::Rejected(_)), "the threshold only grows");
    apply_step(&mut log, RolloutMove::Settle);
    let assignment = group(&log).assignment.clone().unwrap();
    assert_eq!(assignment.settled.map(|settled| settled.version), Some(2));
    assert!(assignment.next.is_none());
    assert_eq!(group(&log).revision, revision, "a step does not change the revision of the group");
    let second_settle = step_proposal(&log, RolloutMove::Settle);
    assert!(matches!(log.outcome(second_settle), Outcome::Rejected(_)));
}

#[test]
fn the_first_assignment_is_only_offered_to_open_batches() {
    let mut log = Log::with_node();
    for n in 1..=4 {
        log.add_agent(n, "prod");
        report_config_status(&mut log, n, 9, ConfigStatus::Applied);
    }
    log.add_version("edge", 1);
    assign_version(&mut log, 1, Pace::SlowStart);
    assert_eq!(desired_versions(&log), [None; 4]);
    for n in 1..=3 {
        report_config_status(&mut log, n, 1, ConfigStatus::Failed);
    }
    assert_eq!(
        (quarantined_versions(&log), desired_versions(&log)),
        (vec![1], [None; 4]),
        "there is no previous version"
    );
    assert_eq!(log.outcome(revert()), Outcome::Group { group: log.fleet.group("g").unwrap().clone(), created: false });
    assert!(group(&log).assignment.is_none());
}

/// An agent without a configuration has nothing that a bad version could break, so it does not wait for its batch.
#[test]
fn agents_without_a_configuration_get_the_first_version_immediately() {
    let mut log = Log::with_node();
    for n in 1..=4 {
        log.add_agent(n, "prod");
    }
    // The bodies of agents 1 and 4 encode an effective configuration without files.
    let bodies = [(2, vec![1]), (1, vec![]), (4, vec![10, 0])];
    for (n, body) in bodies {
        let update = AgentUpdate {
            effective: Some(crate::ids::BodyHash(Sha256::digest(&body).into())),
            ..AgentUpdate::default()
        };
        assert_eq!(log.apply_batch(vec![report(n, update)]), [OpOutcome::Done]);
    }
    report_config_status(&mut log, 3, 9, ConfigStatus::Applied);
    for n in 1..=2 {
        log.add_version("edge", n);
    }
    assign_version(&mut log, 1, Pace::SlowStart);
    assert_eq!(desired_versions(&log), [Some(1), None, None, Some(1)]);
    report_config_status(&mut log, 1, 1, ConfigStatus::Applied);
    assert_eq!(desired_versions(&log), [Some(1), None, None, Some(1)], "the agent keeps its version");
    apply_step(&mut log, full_batch());
    apply_step(&mut log, RolloutMove::Settle);
    assign_version(&mut log, 2, Pace::SlowStart);
    assert_eq!(desired_versions(&log), [Some(1); 4], "only the first version skips the rollout");
}

#[test]
fn the_stored_rules_set_the_failure_limit() {
    let mut log = settled_log();
    let rules = RolloutRules { quarantine_failures: 1, confirm_timeout_ms: 5 };
    log.outcome(Proposal::PutRolloutRules(PutRolloutRules { rules }));
    assign_version(&mut log, 2, Pace::SlowStart);
    report_config_status(&mut log, 1, 2, ConfigStatus::Failed);
    assert_eq!(quarantined_versions(&log), [2]);
}

#[test]
fn a_newer_version_replaces_the_one_being_rolled_out() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    assign_version(&mut log, 3, Pace::SlowStart);
    assert_eq!(desired_versions(&log), [Some(1); 4]);
    for n in 1..=4 {
        report_config_status(&mut log, n, 2, ConfigStatus::Failed);
    }
    assert_eq!(quarantined_versions(&log), [0_u32; 0], "failures of the replaced version do not count");
    assign_version(&mut log, 1, Pace::SlowStart);
    let assignment = group(&log).assignment.clone().unwrap();
    assert!(assignment.next.is_none() && log.fleet.running_rollouts().next().is_none());
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    assign_version(&mut log, 2, Pace::SlowStart);
    assert_eq!(desired_versions(&log), [Some(2); 4], "repeating the change has no effect");
    assign_version(&mut log, 2, Pace::AllAtOnce);
    let assignment = group(&log).assignment.clone().unwrap();
    assert!(assignment.next.is_none(), "the change applies to all agents at once");
}

#[test]
fn a_change_of_members_restarts_the_rollout() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    log.put_group("g", 0, "env=prod", Assign::Keep);
    assert_eq!(desired_versions(&log), [Some(1); 4]);
    assert_eq!(log.fleet.running_rollouts().next().unwrap().2.size, 0);
}

#[test]
fn a_revert_returns_to_one_previous_version() {
    let mut log = settled_log();
    let rejected = Outcome::Rejected(Rejection::NothingToRevert("g".into()));
    assert_eq!(log.outcome(revert()), rejected);
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    log.outcome(revert());
    assert_eq!(desired_versions(&log), [Some(1); 4], "revert during a rollout");
    assert_eq!(log.outcome(revert()), rejected);
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    apply_step(&mut log, RolloutMove::Settle);
    log.outcome(revert());
    assert_eq!(desired_versions(&log), [Some(1); 4], "revert after a rollout");
    assert_eq!(log.outcome(revert()), rejected, "a second revert does not undo the first");
    log.put_group("g", 0, "*", Assign::Nothing);
    assert_eq!(desired_versions(&log), [None; 4]);
    log.outcome(revert());
    assert_eq!(desired_versions(&log), [Some(1); 4], "revert after unassigning");
}
