//! Tests how failures of a version are counted. After too many, the version is *quarantined*: it is no longer offered.

use super::*;
use crate::effect::Effect;
use crate::fleet::limits::QUARANTINED_MAX;
use crate::proposal::{DeleteGroup, ForgetFailures};
use crate::rows::Row;

#[test]
fn the_entry_that_reaches_the_failure_limit_quarantines_the_version() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    for n in [1, 1, 2] {
        for status in [ConfigStatus::Failed, ConfigStatus::Applying, ConfigStatus::Failed] {
            report_config_status(&mut log, n, 2, status);
        }
        assert_eq!(desired_versions(&log), [Some(2); 4], "{n}: each agent counts once");
    }
    log.last_batch += 1;
    let update = AgentUpdate {
        config: Some(ConfigReport {
            hash: hash(2).0.to_vec(),
            status: ConfigStatus::Failed,
            error: "no such exporter".into(),
        }),
        ..AgentUpdate::default()
    };
    let third_failure = log.apply(batch(NODE, log.epoch(), log.last_batch, vec![report(3, update)]));
    assert_eq!(desired_versions(&log), [Some(1); 4]);
    assert!(third_failure.effects.contains(&Effect::GroupChanged { name: "g".into() }));
    let rollout = log.fleet.rollout("g").unwrap();
    let quarantined = &rollout.quarantined[0];
    assert_eq!(quarantined.failures, 3);
    assert!(quarantined.reason.contains("no such exporter"));
    assert!(log.fleet.is_next_quarantined(group(&log)));
    assert!(rollout.candidate.is_none() && log.fleet.running_rollouts().next().is_none());
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assert_eq!(desired_versions(&log), [Some(1); 4], "the pace does not matter");
    assign_version(&mut log, 1, Pace::AllAtOnce);
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assert_eq!((quarantined_versions(&log), desired_versions(&log)), (vec![2], [Some(1); 4]));
}

/// Builds the step that counts these agents as unhealthy in a group with `members` connected agents.
fn count_step(unhealthy: &[u64], members: u32) -> RolloutMove {
    RolloutMove::Count { unhealthy: unhealthy.iter().map(|n| uid(*n)).collect(), members }
}

/// A health report alone does not count as a failure. Agents that stay unhealthy count once the background task
/// `rollout` lists them in a `Count` step.
#[test]
fn unhealthy_agents_fail_only_when_a_count_step_lists_them() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    for n in 1..=4 {
        report_config_status(&mut log, n, 2, ConfigStatus::Applied);
        send_health(&mut log, n, false);
    }
    assert_eq!(quarantined_versions(&log), [0_u32; 0]);
    apply_step(&mut log, count_step(&[1, 2, 1], 4));
    apply_step(&mut log, count_step(&[2], 4));
    assert_eq!(quarantined_versions(&log), [0_u32; 0], "each agent counts once");
    let stale = step_proposal(&log, count_step(&[3], 4));
    apply_step(&mut log, count_step(&[3], 4));
    assert_eq!((quarantined_versions(&log), desired_versions(&log)), (vec![2], [Some(1); 4]));
    assert!(matches!(log.outcome(stale), Outcome::Rejected(_)));
    let rollout = log.fleet.rollout("g").unwrap();
    let reason = &rollout.quarantined[0].reason;
    assert!(reason.contains("exited"), "{reason}");
}

/// A few hosts that reboot must not cause the rollback of a version that all agents run.
#[test]
fn the_failure_limit_of_a_settled_version_grows_with_the_group() {
    for pace in [Pace::AllAtOnce, Pace::SlowStart] {
        let mut log = settled_log();
        assign_version(&mut log, 2, pace);
        if pace == Pace::SlowStart {
            apply_step(&mut log, full_batch());
            apply_step(&mut log, RolloutMove::Settle);
        }
        assert_eq!(desired_versions(&log), [Some(2); 4]);
        for n in 1..=3 {
            report_config_status(&mut log, n, 2, ConfigStatus::Failed);
        }
        assert_eq!(quarantined_versions(&log), [0_u32; 0], "a single report does not reveal the size of the group");
        apply_step(&mut log, count_step(&[], 61));
        assert_eq!(quarantined_versions(&log), [0_u32; 0], "three of 61 are less than 5 %");
        apply_step(&mut log, count_step(&[], 60));
        assert_eq!((quarantined_versions(&log), desired_versions(&log)), (vec![2], [Some(1); 4]));
    }
}

#[test]
fn failures_of_a_settled_version_are_counted_for_a_limited_time() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::AllAtOnce);
    // A *candidate* is a version whose failures are being counted.
    let ends_at = log.fleet_time + RolloutRules::default().confirm_timeout_ms;
    assert_eq!(log.fleet.candidates(ends_at).count(), 1);
    assert_eq!(log.fleet.candidates(ends_at + 1).count(), 0);
    log.fleet_time = ends_at + 1;
    report_config_status(&mut log, 1, 2, ConfigStatus::Failed);
    let rollout = log.fleet.rollout("g").unwrap();
    assert!(rollout.candidate.as_ref().unwrap().failed.is_empty());
}

/// The audit record explains why the version changed, although no operator changed it.
#[test]
fn a_quarantine_leaves_an_audit_record() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    apply_step(&mut log, count_step(&[1, 2], 4));
    let previous_seq = log.fleet.audit().last;
    let step = step_proposal(&log, count_step(&[3], 4));
    let applied = log.apply(step);
    let mut records = applied.puts.iter().filter_map(|(_, row)| match row {
        Some(Row::Audit(record)) => Some(record),
        _ => None,
    });
    let record = records.next().unwrap();
    assert_eq!((record.seq, records.next()), (previous_seq + 1, None));
    assert_eq!((&*record.actor, &*record.target), ("rollout", "g"));
    assert_eq!(&*record.action, "group.quarantine");
    assert!(record.after.contains("3 agents failed"), "{}", record.after);
}

/// A supervisor reports APPLIED for an unchanged hash, even while its collector crashes.
#[test]
fn the_status_applied_clears_a_failure_only_if_the_agent_is_healthy() {
    let failed_hash = |log: &Log| {
        let record = log.fleet.agent(uid(1)).unwrap();
        record.config.failed_hash
    };
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    send_health(&mut log, 1, false);
    report_config_status(&mut log, 1, 2, ConfigStatus::Failed);
    for _ in 0..2 {
        report_config_status(&mut log, 1, 2, ConfigStatus::Applied);
        assert_eq!(failed_hash(&log), Some(hash(2)));
        log.apply(Proposal::ForgetFailures(ForgetFailures { hash: hash(2), agents: vec![uid(1)] }));
        assert_eq!(failed_hash(&log), None);
        report_config_status(&mut log, 1, 2, ConfigStatus::Failed);
    }
    report_config_status(&mut log, 1, 2, ConfigStatus::Applied);
    assert_eq!(failed_hash(&log), Some(hash(2)));
    send_health(&mut log, 1, true);
    assert_eq!(failed_hash(&log), None, "good health clears the failure");
    send_health(&mut log, 1, false);
    assert_eq!(failed_hash(&log), None, "bad health alone is not a failure");
}

/// The agent starts to apply a version, then falls back to the previous one without reporting a failure.
#[test]
fn an_agent_that_returns_to_the_previous_version_has_failed() {
    let record_offer = |log: &mut Log, version: u8| {
        let update = AgentUpdate { sent_hash: Some(hash(version)), ..AgentUpdate::default() };
        assert_eq!(log.apply_batch(vec![report(1, update)]), [OpOutcome::Done]);
    };
    let failed_hash = |log: &Log| {
        let record = log.fleet.agent(uid(1)).unwrap();
        record.config.failed_hash
    };
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::SlowStart);
    apply_step(&mut log, full_batch());
    record_offer(&mut log, 2);
    report_config_status(&mut log, 1, 2, ConfigStatus::Applying);
    let mut reverted = log.clone();
    report_config_status(&mut log, 1, 1, ConfigStatus::Applied);
    assert_eq!(failed_hash(&log), Some(hash(2)));
    let rollout = log.fleet.rollout("g").unwrap();
    assert_eq!(rollout.candidate.as_ref().unwrap().failed, [uid(1)]);
    record_offer(&mut reverted, 1);
    report_config_status(&mut reverted, 1, 1, ConfigStatus::Applied);
    assert_eq!(failed_hash(&reverted), None, "the server offered version 1");
}

#[test]
fn lifting_a_quarantine_restarts_the_rollout_at_the_first_batch() {
    let mut log = settled_log();
    let rejected = Outcome::Rejected(Rejection::NothingQuarantined("g".into()));
    assert_eq!(log.outcome(lift()), rejected);
    assign_version(&mut log, 2, Pace::SlowStart);
    for n in 1..=3 {
        report_config_status(&mut log, n, 2, ConfigStatus::Failed);
    }
    let old_revision = group(&log).revision;
    assert!(matches!(log.outcome(lift()), Outcome::Group { .. }));
    assert!(group(&log).revision > old_revision, "a lift changes the revision");
    assert_eq!(desired_versions(&log), [Some(1); 4], "no batch is open yet");
    let (_, _, candidate) = log.fleet.running_rollouts().next().unwrap();
    assert_eq!((candidate.size, candidate.failed.len()), (0, 0));
    let forgotten =
        log.apply(Proposal::ForgetFailures(ForgetFailures { hash: hash(2), agents: vec![uid(1), uid(4), uid(77)] }));
    let effects: Vec<_> = forgotten.effects.iter().collect();
    assert_eq!(effects.len(), 2, "{effects:?}");
    assert_eq!(log.fleet.agent_record(uid(1)).unwrap().config.failed_hash, None);
    apply_step(&mut log, full_batch());
    assert_eq!(desired_versions(&log), [Some(2); 4]);
    for n in 1..=3 {
        assert_eq!(desired_versions(&log), [Some(2); 4]);
        report_config_status(&mut log, n, 2, ConfigStatus::Applying);
        report_config_status(&mut log, n, 2, ConfigStatus::Failed);
    }
    assert_eq!((quarantined_versions(&log), desired_versions(&log)), (vec![2], [Some(1); 4]));
}

#[test]
fn quarantined_versions_and_failures_are_limited() {
    let mut log = settled_log();
    for n in 4..=40 {
        log.add_version("edge", n);
        assign_version(&mut log, u32::from(n), Pace::SlowStart);
        for agent in 1..=3 {
            report_config_status(&mut log, agent, n, ConfigStatus::Failed);
        }
        assert_eq!(desired_versions(&log), [Some(1); 4]);
    }
    assert_eq!(quarantined_versions(&log).len(), QUARANTINED_MAX);
    log.outcome(Proposal::DeleteGroup(DeleteGroup { name: "g".into(), revision: None }));
    assert!(log.fleet.rollout("g").is_none());
}
