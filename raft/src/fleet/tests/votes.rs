//! Tests which failures count toward the quarantine of a version. Each failure that counts is a *vote*.
//!
//! A *guest* is in a group only because of labels that it reports itself, while the other members get those labels
//! from their enrollment token. All guests of one token share one vote, so they cannot quarantine a working version on
//! their own.

use ampora_time::WallTime;

use super::*;
use crate::fleet::limits::FAILURES_MAX;
use crate::proposal::{CreateEnrollmentToken, Initialize, MoveRollout, PutRolloutRules, RolloutMove};
use crate::records::{ConfigReport, ConfigStatus, EnrollmentToken, Pace, RolloutRules};

/// Returns a log in which the group `g` has started a rollout of version 2.
///
/// Agents 1 to 4 are enrolled with the token `prod`, which gives them `env=prod` if `token_has_label` is set. The
/// tokens `other` and `third` have no labels, so their agents only report that label.
fn log_with_rollout(token_has_label: bool, selector_text: &str) -> Log {
    let mut log = Log::with_node();
    log.outcome(Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() }));
    let label = (Arc::from("env"), Arc::from("prod"));
    for (id, labels) in [("prod", vec![label]), ("other", vec![]), ("third", vec![])] {
        let token = EnrollmentToken {
            id: id.into(),
            name: id.into(),
            hash: [id.as_bytes()[0]; 32],
            uses: None,
            expires_at: None,
            expires_at_wall: None,
            labels: if token_has_label { labels } else { vec![] },
            created_at: WallTime::from_ms(1),
            created_by: "".into(),
        };
        log.outcome(Proposal::CreateEnrollmentToken(CreateEnrollmentToken { token }));
    }
    for n in 1..=4 {
        enroll_agent(&mut log, n, "prod");
    }
    for n in 1..=2 {
        log.add_version("edge", n);
    }
    for (version, pace) in [(1, Pace::AllAtOnce), (2, Pace::SlowStart)] {
        let put = log.outcome(Proposal::PutGroup(PutGroup {
            name: "g".into(),
            revision: None,
            selector: Some(selector(selector_text)),
            priority: None,
            assign: Assign::Version { configuration: "edge".into(), version: Some(version) },
            pace: Some(pace),
            rendered: None,
        }));
        assert!(matches!(put, Outcome::Group { .. }), "{put:?}");
    }
    log
}

fn enroll_agent(log: &mut Log, n: u64, token: &str) {
    let enroll = SessionOp::Enroll { uid: uid(n), token: token.into(), per_token_max: None };
    assert_eq!(log.apply_batch(vec![enroll]), [OpOutcome::Done]);
    log.apply_batch(vec![claim(n, None), report(n, env_update("prod"))]);
}

fn report_failure(log: &mut Log, n: u64) {
    report_status(log, n, ConfigStatus::Failed);
}

fn report_status(log: &mut Log, n: u64, status: ConfigStatus) {
    let update = AgentUpdate {
        config: Some(ConfigReport { hash: hash(2).0.to_vec(), status, error: "broken pipe".into() }),
        ..AgentUpdate::default()
    };
    assert_eq!(log.apply_batch(vec![report(n, update)]), [OpOutcome::Done]);
}

/// Enrolls `count` agents with the token `other`, and counts them as unhealthy in a group of `members` agents.
fn add_unhealthy_agents(log: &mut Log, count: u64, members: u32) {
    let guests = 10..10 + count;
    for n in guests.clone() {
        enroll_agent(log, n, "other");
    }
    let guests: Vec<_> = guests.map(uid).collect();
    for chunk in guests.chunks(200) {
        let step = Proposal::MoveRollout(MoveRollout {
            group: "g".into(),
            seen: log.fleet.rollout("g").unwrap().revision,
            to: RolloutMove::Count { unhealthy: chunk.to_vec(), members },
        });
        assert_eq!(log.outcome(step), Outcome::Done);
    }
}

fn is_quarantined(log: &Log) -> bool {
    let rollout = log.fleet.rollout("g").unwrap();
    !rollout.quarantined.is_empty()
}

#[test]
fn guests_of_one_token_have_one_vote() {
    let mut log = log_with_rollout(true, "env=prod");
    for n in 10..30 {
        enroll_agent(&mut log, n, "other");
        report_failure(&mut log, n);
    }
    report_failure(&mut log, 1);
    assert!(!is_quarantined(&log), "one guest and one member");
    let mut with_third_token = log.clone();
    enroll_agent(&mut with_third_token, 40, "third");
    report_failure(&mut with_third_token, 40);
    assert!(is_quarantined(&with_third_token), "two tokens and a member");
    report_failure(&mut log, 2);
    assert!(is_quarantined(&log), "two members and a guest");
}

#[test]
fn all_failures_count_if_no_token_puts_agents_into_the_group() {
    for (token_has_label, selector_text) in [(false, "env=prod"), (true, "*"), (true, "reported.env=prod")] {
        let mut log = log_with_rollout(token_has_label, selector_text);
        for n in 10..13 {
            assert!(!is_quarantined(&log));
            enroll_agent(&mut log, n, "other");
            report_failure(&mut log, n);
        }
        assert!(is_quarantined(&log), "{token_has_label} {selector_text}");
    }
}

#[test]
fn failures_of_guests_leave_space_for_members() {
    let mut log = log_with_rollout(true, "env=prod");
    add_unhealthy_agents(&mut log, FAILURES_MAX as u64, 1_004);
    let failure_count = |log: &Log| {
        let rollout = log.fleet.rollout("g").unwrap();
        rollout.candidate.as_ref().map(|candidate| candidate.failed.len())
    };
    assert_eq!(failure_count(&log), Some(FAILURES_MAX / 2));
    report_failure(&mut log, 1);
    assert_eq!(failure_count(&log), Some(FAILURES_MAX / 2 + 1));
    report_failure(&mut log, 2);
    assert!(is_quarantined(&log));
}

#[test]
fn the_settings_determine_the_number_of_votes() {
    let mut log = log_with_rollout(true, "env=prod");
    let rules = RolloutRules { quarantine_failures: 1, ..RolloutRules::default() };
    log.outcome(Proposal::PutRolloutRules(PutRolloutRules { rules }));
    enroll_agent(&mut log, 10, "other");
    report_failure(&mut log, 10);
    assert!(is_quarantined(&log), "one vote is enough");
}

#[test]
fn a_large_group_without_its_own_token_can_quarantine_a_settled_version() {
    let mut log = log_with_rollout(false, "env=prod");
    let settle = Proposal::MoveRollout(MoveRollout {
        group: "g".into(),
        seen: log.fleet.rollout("g").unwrap().revision,
        to: RolloutMove::Settle,
    });
    assert_eq!(log.outcome(settle), Outcome::Done);
    add_unhealthy_agents(&mut log, 600, 12_000);
    assert!(is_quarantined(&log));
}

#[test]
fn agents_that_recover_no_longer_count_as_failed() {
    let mut log = log_with_rollout(true, "env=prod");
    report_failure(&mut log, 1);
    for n in 2..=4 {
        report_failure(&mut log, n);
        report_status(&mut log, n, ConfigStatus::Applied);
    }
    assert!(!is_quarantined(&log));
    assert_eq!(log.fleet.open_rollout("g").unwrap().counts.failed, 1);
    report_failure(&mut log, 2);
    report_failure(&mut log, 3);
    assert!(is_quarantined(&log), "a new failure counts again");
}

#[test]
fn an_agent_that_keeps_failing_and_recovering_ends_up_failed() {
    let mut log = log_with_rollout(true, "env=prod");
    for _ in 0..=FAILURES_MAX {
        report_failure(&mut log, 1);
        report_status(&mut log, 1, ConfigStatus::Applied);
    }
    assert_eq!(log.fleet.open_rollout("g").unwrap().counts.failed, 1);
}
