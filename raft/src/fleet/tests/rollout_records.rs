//! Tests the record that the fleet stores for each rollout: when it starts, what it counts, and how it ends.

mod stages;

use super::rollout::{
    apply_step, assign_version, desired_versions, full_batch, report_config_status, revert, settled_log, step_proposal,
};
use super::*;
use crate::fleet::limits::{ROLLOUT_KEPT_MS, ROLLOUT_RECORDS_MAX};
use crate::outcome::Rejection;
use crate::proposal::{
    DeleteConfiguration, DeleteGroup, LiftQuarantine, NoteRollouts, RolloutCommand, RolloutMove, RolloutNote,
    SteerRollout,
};
use crate::records::{ConfigStatus, Pace, Rollout, RolloutCounts, RolloutPlan, RolloutState};

fn newest_record(log: &Log) -> Rollout {
    let mut records = log.fleet.rollouts(None);
    (**records.next().unwrap()).clone()
}

/// Returns the states of the recorded rollouts, newest first, except for the one that `settled_log` has completed.
fn states(log: &Log) -> Vec<RolloutState> {
    let records = log.fleet.rollouts(None);
    records.filter(|record| record.from.is_some() || record.to.version != 1).map(|record| record.state).collect()
}

/// Applies an operator's command to the newest rollout.
fn steer(log: &mut Log, to: RolloutCommand) -> Outcome {
    let rollout = newest_record(log).id;
    log.outcome(Proposal::SteerRollout(SteerRollout { rollout, to }))
}

/// Records that three of four agents have confirmed, and that the newest rollout is still in progress.
fn note_progress(log: &mut Log) {
    note_confirmed(log, 3, false);
}

/// Records that three of four agents have confirmed, and that the newest rollout is over.
fn note_end(log: &mut Log) {
    note_confirmed(log, 3, true);
}

/// Records how many of four agents have confirmed.
pub(super) fn note_confirmed(log: &mut Log, confirmed: u32, is_over: bool) {
    let record = newest_record(log);
    let counts = RolloutCounts { agents: 4, confirmed, ..RolloutCounts::default() };
    let note = RolloutNote { rollout: record.id, seen: record.state, counts, is_over, stages: Vec::new() };
    assert_eq!(log.outcome(Proposal::NoteRollouts(NoteRollouts { notes: vec![note] })), Outcome::Done);
}

#[test]
fn each_change_of_the_target_version_starts_one_rollout() {
    let mut log = settled_log();
    assign_version(&mut log, 1, Pace::AllAtOnce);
    assert!(states(&log).is_empty(), "the group already runs this version");
    assign_version(&mut log, 2, Pace::SlowStart);
    let first = newest_record(&log);
    assert_eq!(first.id, RolloutId(log.index));
    assert_eq!((&*first.group, &*first.started_by), ("g", "somebody"));
    assert_eq!(first.from.as_ref().map(|from| from.version), Some(1));
    assert_eq!((first.to.version, &first.plan), (2, &RolloutPlan::SlowStart));
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assert_eq!((newest_record(&log).id, states(&log).len()), (first.id, 1));
    assert_eq!(newest_record(&log).plan, RolloutPlan::AllAtOnce);
    assign_version(&mut log, 3, Pace::SlowStart);
    let expected = [RolloutState::Running, RolloutState::Replaced];
    assert_eq!(states(&log), expected);
    log.put_group("g", 0, "*", Assign::Nothing);
    assert_eq!(newest_record(&log).state, RolloutState::Cancelled);
    assert!(log.fleet.open_rollout("g").is_none());
    assign_version(&mut log, 2, Pace::SlowStart);
    log.outcome(Proposal::DeleteGroup(DeleteGroup { name: "g".into(), revision: None }));
    assert_eq!(newest_record(&log).state, RolloutState::Cancelled);
    assert_eq!(states(&log).len(), 3, "records are kept after their group is removed");
}

#[test]
fn a_rollout_succeeds_when_it_has_settled_and_finished() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    note_end(&mut log);
    assert_eq!(newest_record(&log).state, RolloutState::Running, "the version has not settled");
    assert_eq!(newest_record(&log).counts.confirmed, 3);
    apply_step(&mut log, RolloutMove::Settle);
    note_progress(&mut log);
    assert_eq!(newest_record(&log).state, RolloutState::Running);
    note_end(&mut log);
    assert_eq!(newest_record(&log).state, RolloutState::Succeeded);
    let ended = newest_record(&log);
    assert_eq!(steer(&mut log, RolloutCommand::RollBack), Outcome::Rejected(Rejection::RolloutOver(ended.id)));
}

#[test]
fn a_superseded_rollout_counts_as_succeeded_if_it_settled_and_all_agents_confirmed() {
    for (pace, confirmed, expected) in [
        (Pace::AllAtOnce, 4, RolloutState::Succeeded),
        (Pace::AllAtOnce, 3, RolloutState::Replaced),
        (Pace::SlowStart, 4, RolloutState::Replaced),
    ] {
        let mut log = settled_log();
        assign_version(&mut log, 2, pace);
        note_confirmed(&mut log, confirmed, false);
        assign_version(&mut log, 3, pace);
        assert_eq!(states(&log), [RolloutState::Running, expected]);
    }
}

#[test]
fn a_rolled_back_rollout_keeps_its_failures() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    note_progress(&mut log);
    for n in 1..=3 {
        report_config_status(&mut log, n, 2, ConfigStatus::Failed);
    }
    let failed = newest_record(&log);
    assert_eq!(failed.state, RolloutState::RollingBack);
    assert!(failed.reason.contains("3 agents failed"), "{}", failed.reason);
    for n in 1..=3 {
        report_config_status(&mut log, n, 1, ConfigStatus::Applied);
    }
    note_end(&mut log);
    let record = newest_record(&log);
    assert_eq!(record.state, RolloutState::RolledBack);
    assert_eq!((record.counts.failed, record.counts.confirmed), (3, 3));
    let [failure] = &record.failures[..] else {
        panic!("{record:?}");
    };
    assert_eq!((&*failure.message, failure.agents), ("broken pipe", 3));
    assert_eq!(failure.examples, [uid(1), uid(2), uid(3)]);
    log.outcome(Proposal::LiftQuarantine(LiftQuarantine { name: "g".into(), revision: None }));
    assert_eq!(newest_record(&log).state, RolloutState::Running);
    assert!(newest_record(&log).id > record.id, "lifting the quarantine starts a new rollout");
}

#[test]
fn a_paused_rollout_reaches_only_agents_that_were_sent_the_version() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    report_config_status(&mut log, 2, 2, ConfigStatus::Applying);
    assert_eq!(desired_versions(&log), [Some(2); 4]);
    assert!(matches!(steer(&mut log, RolloutCommand::Pause), Outcome::Rollout(_)));
    assert_eq!(desired_versions(&log), [Some(1), Some(2), Some(1), Some(1)]);
    let settle = step_proposal(&log, RolloutMove::Settle);
    assert!(matches!(log.outcome(settle), Outcome::Rejected(_)));
    report_config_status(&mut log, 2, 2, ConfigStatus::Failed);
    assert_eq!(newest_record(&log).counts.failed, 1);
    steer(&mut log, RolloutCommand::Resume);
    assert_eq!(desired_versions(&log), [Some(2); 4]);
    let rollout = log.fleet.rollout("g").unwrap();
    let candidate = rollout.candidate.as_ref().unwrap();
    assert!(candidate.failed.is_empty(), "failures count from zero");
    apply_step(&mut log, RolloutMove::Settle);
    let settled = Outcome::Rejected(Rejection::RolloutSettled(newest_record(&log).id));
    assert_eq!(steer(&mut log, RolloutCommand::Pause), settled);
}

#[test]
fn a_rollback_and_a_revert_end_the_same_rollout() {
    for uses_revert in [true, false] {
        for has_settled in [true, false] {
            let mut log = settled_log();
            assign_version(&mut log, 2, Pace::SlowStart);
            apply_step(&mut log, full_batch());
            if has_settled {
                apply_step(&mut log, RolloutMove::Settle);
            }
            if uses_revert {
                log.outcome(revert());
            } else {
                steer(&mut log, RolloutCommand::RollBack);
            }
            assert_eq!(desired_versions(&log), [Some(1); 4]);
            assert_eq!(states(&log), [RolloutState::RollingBack]);
            assert_eq!(&*newest_record(&log).reason, "rolled back by somebody");
        }
    }
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::AllAtOnce);
    note_end(&mut log);
    log.outcome(revert());
    let record = newest_record(&log);
    assert_eq!((record.to.version, record.state), (1, RolloutState::Running));
    assert_eq!(states(&log).len(), 2, "the first rollout had ended");
}

#[test]
fn old_or_excess_rollouts_are_removed() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assign_version(&mut log, 3, Pace::AllAtOnce);
    log.fleet_time += ROLLOUT_KEPT_MS;
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assert_eq!(states(&log).len(), 2, "the first ended long ago");
    for _ in 0..ROLLOUT_RECORDS_MAX / 2 {
        assign_version(&mut log, 3, Pace::AllAtOnce);
        assign_version(&mut log, 2, Pace::AllAtOnce);
    }
    assert_eq!(states(&log).len(), ROLLOUT_RECORDS_MAX);
    assert!(log.fleet.open_rollout("g").is_some());
}

#[test]
fn a_configuration_can_be_removed_unless_a_group_uses_it() {
    let mut log = settled_log();
    let delete = || Proposal::DeleteConfiguration(DeleteConfiguration { name: "edge".into() });
    let in_use = Rejection::ConfigurationInUse { configuration: "edge".into(), group: "g".into() };
    assert_eq!(log.outcome(delete()), Outcome::Rejected(in_use));
    log.put_group("g", 0, "*", Assign::Nothing);
    let all_removed = Outcome::Removed { count: 3, more: false };
    assert_eq!(log.outcome(delete()), all_removed);
    assert!(log.fleet.configuration("edge").is_none() && log.fleet.body(&hash(1)).is_none());
    assert!(matches!(log.outcome(revert()), Outcome::Rejected(_)));
    assert_eq!(log.add_version("edge", 1), 1);
}

#[test]
fn only_the_named_agents_are_in_the_first_batch() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    let first_batch = |numbers: &[u64]| RolloutMove::FirstBatch(numbers.iter().copied().map(uid).collect());
    apply_step(&mut log, first_batch(&[3, 1]));
    assert_eq!(desired_versions(&log), [2, 1, 2, 1].map(Some));
    apply_step(&mut log, first_batch(&[1, 2]));
    assert_eq!(desired_versions(&log), [2, 2, 1, 1].map(Some));
    // The first batch can have at most 80 agents.
    let too_many = log.outcome(step_proposal(&log, first_batch(&[1; 81])));
    assert!(matches!(too_many, Outcome::Rejected(Rejection::TooLarge(_))));

    apply_step(&mut log, RolloutMove::Batch { threshold: 2, size: 2 });
    let late = log.outcome(step_proposal(&log, first_batch(&[3])));
    assert!(matches!(late, Outcome::Rejected(Rejection::StaleRollout(_))));
    assert_eq!(desired_versions(&log), [2, 2, 1, 1].map(Some));
}

#[test]
fn resuming_removes_disconnected_agents_from_the_first_batch() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, RolloutMove::FirstBatch(vec![uid(1), uid(9)]));
    steer(&mut log, RolloutCommand::Pause);
    steer(&mut log, RolloutCommand::Resume);
    assert_eq!(newest_record(&log).first_batch, [uid(1)]);
}
