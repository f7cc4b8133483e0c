//! Sample rows for rollouts.

use std::sync::Arc;

use ampora_raft::ids::RolloutId;
use ampora_raft::outcome::{Outcome, Rejection};
use ampora_raft::records::*;
use ampora_raft::rows::Row;
use ampora_time::{FleetTime, WallTime};

use super::{hash, uid};

/// Returns the rollout state of a group, once filled in and once empty, and the rollout rules.
pub(super) fn group_states_and_rules() -> [Row; 3] {
    let reference =
        ReleaseRef { configuration: "conf".into(), version: 3, hash: hash(2), synopsis: Synopsis::default() };
    let candidate = Candidate {
        base: 1 << 40,
        size: 10,
        opened_at_fleet: FleetTime::from_ms(300),
        opened_at: WallTime::from_ms(400),
        settled_at: Some(FleetTime::from_ms(70_000)),
        failed: vec![uid(1), uid(2)],
        ..Candidate::new(hash(2))
    };
    let quarantined =
        Quarantined { version: reference.clone(), reason: "no".into(), failures: 3, since: WallTime::from_ms(5) };
    let rollout = Rollout {
        group: "edge".into(),
        revision: 12,
        previous: Some(reference),
        candidate: Some(candidate),
        quarantined: vec![quarantined],
    };
    let empty = Rollout { previous: None, candidate: None, quarantined: Vec::new(), ..rollout.clone() };
    [
        Row::Rollout(Arc::new(rollout)),
        Row::Rollout(Arc::new(empty)),
        Row::RolloutRules(Arc::new(RolloutRules { quarantine_failures: 3, confirm_timeout_ms: 60_000 })),
    ]
}

pub(crate) const ROLLOUT_STATES: [RolloutState; 7] = [
    RolloutState::Running,
    RolloutState::Paused,
    RolloutState::RollingBack,
    RolloutState::Succeeded,
    RolloutState::RolledBack,
    RolloutState::Cancelled,
    RolloutState::Replaced,
];

/// Returns a rollout record in every state, and idempotency rows with the outcomes of requests about rollouts.
pub(crate) fn records_and_outcomes() -> Vec<Row> {
    let version =
        |version| ReleaseRef { configuration: "conf".into(), version, hash: hash(2), synopsis: Synopsis::default() };
    let records = ROLLOUT_STATES.map(|state| {
        let is_slow_start = state == RolloutState::Running;
        Arc::new(Rollout {
            id: RolloutId(300),
            group: "edge".into(),
            from: is_slow_start.then(|| version(1)),
            to: version(2),
            plan: if is_slow_start { RolloutPlan::SlowStart } else { RolloutPlan::AllAtOnce },
            started_by: "admin".into(),
            started_at: WallTime::from_ms(5),
            state,
            reason: "why".into(),
            changed_at: WallTime::from_ms(6),
            changed_at_fleet: FleetTime::from_ms(7),
            counts: RolloutCounts { agents: 70_000, confirmed: 300, failed: 3, unhealthy: 2, silent: 1 },
            failures: vec![RolloutFailure {
                message: "no such exporter".into(),
                agents: 3,
                examples: vec![uid(1), uid(2)],
            }],
            first_batch: vec![uid(1)],
            stages: Vec::new(),
            held_until: None,
            gate: None,
            inherits_offers: false,
        })
    });
    let outcomes = [
        Outcome::Rollout(Arc::clone(&records[0])),
        Outcome::Rejected(Rejection::UnknownRollout(RolloutId(300))),
        Outcome::Rejected(Rejection::RolloutOver(RolloutId(300))),
        Outcome::Rejected(Rejection::RolloutSettled(RolloutId(300))),
        Outcome::Rejected(Rejection::ConfigurationInUse { configuration: "conf".into(), group: "edge".into() }),
    ];
    let outcomes = outcomes.map(|outcome| {
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    });
    let records = records.into_iter().map(Row::Rollout);
    records.chain(outcomes).collect()
}
