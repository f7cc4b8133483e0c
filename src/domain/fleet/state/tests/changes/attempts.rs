//! Tests when a revision has failed on one agent, and where the agent goes then.

use super::*;
use crate::proposal::{DispatchMove, ExpandDispatch, MoveDispatch};
use crate::records::ReleaseReason;

/// Returns a log in which agent 1 has confirmed version 2.
fn confirmed() -> Log {
    let mut log = Log::offering();
    log.follow_offer(1);
    log
}

fn failure(log: &Log) -> Option<Gate> {
    Some(log.agent(1).attempt()?.failure.as_ref()?.gate)
}

/// Lets time pass, and returns the failure of agent 1 after the planner has asked to record it.
fn failure_after(log: &mut Log, ms: u64) -> Option<Gate> {
    log.fleet_time += ms;
    log.step(Step::MarkFailed(vec![uid(1)]));
    failure(log)
}

#[test]
fn an_agent_that_fails_returns_at_once_and_counts_once() {
    let mut log = Log::offering();
    log.fail_offer(1, 2);
    for status in [ConfigStatus::Applying, ConfigStatus::Failed] {
        log.report_status(1, 2, status);
        assert_eq!((log.desired(), log.newest().failures_seen), ([1, 2, 2, 2], 1));
    }
    log.follow_offer(1);
    assert!(log.step(Step::Settle) && log.step(Step::End));
    assert_eq!((log.desired(), failure(&log)), ([1, 2, 2, 2], Some(Gate::Failed)));
    assert!(log.fleet.desired(log.agent(1)).has_failed());
}

#[test]
fn a_rollback_does_not_send_an_agent_to_a_settled_revision_that_failed_on_it() {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::AllAtOnce);
    log.fail_offer(1, 2);
    log.follow_offer(1);
    log.step(Step::End);
    log.assign(3, PlanPreset::AllAtOnce);
    log.follow_offer(1);
    log.steer(RolloutCommand::RollBack).unwrap();
    assert_eq!(log.desired(), [1, 2, 2, 2]);
    log.follow_offer(1);
    assert_eq!(log.desired(), [1, 2, 2, 2]);
}

#[test]
fn the_rollback_target_skips_revisions_that_never_settled() {
    let mut log = confirmed();
    log.assign(3, PlanPreset::SlowStart);
    log.step(OPEN);
    log.fail_offer(1, 3);
    assert_eq!(log.desired(), [1, 3, 3, 3]);
}

#[test]
fn a_confirmation_that_is_merged_with_the_next_offer_sets_the_rollback_target() {
    let mut log = Log::settled();
    log.assign(2, PlanPreset::AllAtOnce);
    log.record_offer(1, 2);
    log.assign(3, PlanPreset::AllAtOnce);
    log.update(1, AgentUpdate { sent_hash: Some(hash(3)), ..status_update(2, ConfigStatus::Applied, "") });
    log.report_status(1, 3, ConfigStatus::Failed);
    assert_eq!(log.desired(), [2, 3, 3, 3]);
}

#[test]
fn a_push_tries_a_failed_revision_again() {
    for target in [Target::Agent(uid(1)), crate::state::tests::bulk::target(Some(selector("*")), 4)] {
        let mut log = Log::offering();
        log.fail_offer(1, 2);
        log.follow_offer(1);
        let push = CreateDispatch { action: DispatchAction::PushConfig, target, requires: 0, expires_in_ms: 60_000 };
        let Outcome::Dispatch(dispatch) = log.outcome(push.into()) else { panic!("rejected") };
        if dispatch.target.bulk().is_some() {
            log.apply(ExpandDispatch { dispatch: dispatch.id, cursor: None }.into());
            assert_eq!(log.desired_version(1), 1, "its turn has not come");
            log.apply(
                MoveDispatch {
                    dispatch: dispatch.id,
                    to: DispatchMove::Release { batch: 1, agents: vec![uid(1)], unhealthy: Vec::new() },
                }
                .into(),
            );
        }
        assert_eq!(log.desired_version(1), 2);
        log.fail_offer(1, 2);
        assert_eq!((log.desired_version(1), log.newest().failures_seen), (1, 2));
    }
}

#[test]
fn an_answer_stands_for_an_offer_that_was_never_recorded() {
    let mut log = Log::offering();
    log.report_status(1, 2, ConfigStatus::Failed);
    log.report_status(2, 2, ConfigStatus::Applied);
    log.steer(RolloutCommand::Pause).unwrap();
    log.record_offer(3, 2);
    assert_eq!((log.desired(), log.newest().failures_seen), ([1, 2, 2, 1], 1), "the pause overtook an offer");
}

#[test]
fn an_agent_that_the_rollout_has_not_reached_cannot_fail_it() {
    let mut log = Log::in_canary_stage(GateAction::RollBack);
    log.report_status(3, 2, ConfigStatus::Failed);
    assert_eq!(log.newest().failures_seen, 0);
}

#[test]
fn bad_health_adds_up_across_reconnects_but_not_while_the_agent_is_away() {
    let mut log = confirmed();
    log.report_health(1, false);
    for _ in 0..4 {
        assert_eq!(failure_after(&mut log, 6_000), None);
        let fence = log.agent(1).session.unwrap().fence;
        log.apply_batch(vec![SessionOp::Release {
            uid: uid(1),
            fence,
            reason: ReleaseReason::Lost,
            last_sequence: None,
        }]);
        assert_eq!(failure_after(&mut log, 60_000), None);
        log.claim(1);
        log.report_health(1, false);
    }
    assert_eq!(failure_after(&mut log, 5_999), None);
    assert_eq!(failure_after(&mut log, 1), Some(Gate::Unhealthy));
    assert_eq!((log.desired_version(1), log.newest().failures_seen), (1, 1));
    assert_eq!(&*log.agent(1).attempt().unwrap().failure.as_ref().unwrap().message, "exited");
}

#[test]
fn the_restart_and_one_reboot_are_no_failure_but_a_third_period_of_bad_health_is() {
    let mut log = Log::offering();
    log.record_offer(1, 2);
    for _ in 0..2 {
        log.report_health(1, false);
        assert_eq!(failure_after(&mut log, 20_000), None);
        log.report_health(1, true);
        log.report_status(1, 2, ConfigStatus::Applied);
    }
    let mut ended = log.clone();
    log.report_health(1, false);
    assert_eq!((failure(&log), log.desired_version(1)), (Some(Gate::Unhealthy), 1));
    assert!(ended.step(Step::Settle) && ended.step(Step::End));
    let mut an_hour_later = ended.clone();
    ended.report_health(1, false);
    assert_eq!((failure(&ended), ended.desired_version(1)), (Some(Gate::Unhealthy), 1), "the watch goes on");
    an_hour_later.fleet_time += 3_600_000;
    an_hour_later.report_health(1, false);
    assert_eq!(failure(&an_hour_later), None, "the rollout no longer watches the agent");
}

#[test]
fn bad_health_from_before_the_offer_does_not_count() {
    let mut log = Log::offering();
    log.report_health(1, false);
    log.follow_offer(1);
    log.claim(1);
    assert_eq!(failure_after(&mut log, 60_000), None);
    log.report_health(1, true);
    log.report_health(1, false);
    assert_eq!(failure_after(&mut log, 30_000), Some(Gate::Unhealthy));
}

#[test]
fn a_timeout_of_the_supervisor_counts_only_if_the_agent_stays_unhealthy() {
    for (recovers, expected) in [(true, None), (false, Some(Gate::Failed))] {
        let mut log = Log::offering();
        log.record_offer(1, 2);
        log.report_health(1, false);
        log.update(1, status_update(2, ConfigStatus::Failed, "Config apply timeout exceeded"));
        assert_eq!(failure_after(&mut log, 29_999), None);
        log.report_health(1, recovers);
        assert_eq!(failure_after(&mut log, 1), expected);
    }
}

/// An offer of telemetry repairs a collector whose files had failed. Its supervisor confirms them before it is healthy.
/// An agent that keeps the error that it had before the offer is no evidence against the revision.
#[test]
fn an_agent_that_takes_an_earlier_failure_back_has_time_to_become_healthy() {
    for (error, recovers, expected) in
        [("the port is in use", true, None), ("the port is in use", false, Some(Gate::Failed)), ("exited", false, None)]
    {
        let mut log = Log::offering();
        log.report_health(1, false);
        log.fail_offer(1, 2);
        log.step(STOP);
        log.change(retry()).unwrap();
        log.step(OPEN);
        log.record_offer(1, 2);
        let health = Health::new(false, "", error);
        log.update(1, AgentUpdate { health: Some(health), ..AgentUpdate::default() });
        log.report_status(1, 2, ConfigStatus::Applied);
        assert_eq!(failure_after(&mut log, 29_999), None);
        if recovers {
            log.report_health(1, true);
        }
        assert_eq!(failure_after(&mut log, 1), expected, "{error}");
    }
}

/// A supervisor reports APPLIED for an unchanged hash, even while its collector crashes.
#[test]
fn the_status_applied_clears_a_failure_only_if_the_agent_is_healthy() {
    let mut log = Log::offering();
    log.report_health(1, false);
    log.fail_offer(1, 2);
    log.report_status(1, 2, ConfigStatus::Applied);
    assert_eq!((log.agent(1).config.failed_hash, failure(&log)), (Some(hash(2)), Some(Gate::Failed)));
    for healthy in [true, false] {
        log.report_health(1, healthy);
        assert_eq!((log.agent(1).config.failed_hash, failure(&log)), (None, None));
    }
}

/// The agent starts to apply a revision, then falls back to the previous one without reporting a failure.
#[test]
fn an_agent_that_goes_back_by_itself_has_failed() {
    let mut log = Log::offering();
    log.record_offer(1, 2);
    log.report_status(1, 2, ConfigStatus::Applying);
    let mut rolled_back = log.clone();
    log.report_status(1, 1, ConfigStatus::Applied);
    assert_eq!((log.agent(1).config.failed_hash, failure(&log)), (Some(hash(2)), Some(Gate::Failed)));
    rolled_back.change(roll_back(None)).unwrap();
    rolled_back.follow_offer(1);
    assert_eq!((rolled_back.agent(1).config.failed_hash, failure(&rolled_back)), (None, None));
}
