//! Tests the limits on the size of a log entry and on the rows that it changes, and tests idempotency keys.

use ampora_time::FleetTime;

use super::*;
use crate::outcome::Rejection;
use crate::proposal::{ExpireDeliveries, Initialize};
use crate::records::Synopsis;
use crate::rows::RowKey;
use crate::state::limits::{
    BODY_PART_BYTES_MAX, BODY_PARTS_MAX, ENTRY_BYTES_MAX, ENTRY_HEAD_BYTES, IDEMPOTENCY_MAX, MARKS_MAX, OPS_MAX,
    RENAME_ROWS, ROWS_MAX, SELECTOR_BYTES_MAX, STAGED_BODIES_MAX,
};
use crate::state::sizes::encoded_bytes;

fn row_count(applied: &Applied) -> usize {
    applied.dirty.len() + applied.puts.len()
}

/// Builds the upload of part number `part`, out of `parts`, for the body that `n` identifies.
fn body_part(n: u32, part: u16, parts: u16, bytes: usize) -> Proposal {
    let mut digest = [0; 32];
    digest[..4].copy_from_slice(&n.to_be_bytes());
    Proposal::StageBody(StageBody { hash: ConfigHash(digest), part, parts, bytes: vec![1; bytes].into() })
}

#[test]
fn full_batches_stay_within_the_row_limit() {
    let mut log = Log::with_node();
    let op_count = OPS_MAX as u64;
    let claims: Vec<_> = (0..op_count).map(|n| claim(n, None)).collect();
    let applied = log.apply(batch(NODE, log.epoch(), 1, claims));
    assert!(row_count(&applied) <= ROWS_MAX, "{}", row_count(&applied));
    let renames: Vec<_> = (0..op_count).map(|n| SessionOp::Rename { from: uid(n), to: uid(n + 10_000) }).collect();
    let applied = log.apply(batch(NODE, log.epoch(), 2, renames.clone()));
    assert!(row_count(&applied) <= ROWS_MAX, "{}", row_count(&applied));
    let Outcome::Batch(outcomes) = applied.outcome else {
        panic!("refused");
    };
    for (n, outcome) in (0..).zip(outcomes) {
        let uids_in_use = [n, n + 10_000].map(|n| log.fleet.agent_record(uid(n)).is_some());
        let is_renamed = outcome == OpOutcome::Done;
        assert!(is_renamed || outcome == OpOutcome::TooLarge, "{outcome:?}");
        assert_eq!(uids_in_use, [!is_renamed, is_renamed]);
    }
    log.last_batch = 2;
    let fitting: Vec<_> = renames.into_iter().take(OPS_MAX / RENAME_ROWS).collect();
    assert_eq!(log.apply_batch(fitting), vec![OpOutcome::Done; OPS_MAX / RENAME_ROWS]);
    let oversized = batch(NODE, log.epoch(), 4, vec![claim(1, None); OPS_MAX + 1]);
    assert!(matches!(log.outcome(oversized), Outcome::Rejected(Rejection::TooLarge(_))));
}

#[test]
fn a_change_of_uid_with_too_many_deliveries_is_rejected() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    for _ in 0..200 {
        log.create_restart(Target::Agent(uid(1)));
    }
    let before = log.fleet.agent_record(uid(1)).cloned();
    let rename = SessionOp::Rename { from: uid(1), to: uid(2) };
    assert_eq!(log.apply_batch(vec![rename]), [OpOutcome::TooLarge]);
    assert_eq!(log.fleet.agent_record(uid(1)), before.as_ref());
}

#[test]
fn marks_are_applied_until_the_row_limit_is_reached() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let marks: Vec<_> = (0..MARKS_MAX)
        .map(|_| Mark {
            dispatch: log.create_restart(Target::Agent(uid(1))),
            agent: uid(1),
            to: MarkTo::Sent { fence, hash: None },
        })
        .collect();
    let mark_deliveries = |marks| Proposal::MarkDeliveries(MarkDeliveries { node: NODE, epoch: Epoch(1), marks });
    let applied = log.apply(mark_deliveries(marks.clone()));
    assert!(row_count(&applied) <= ROWS_MAX, "{}", row_count(&applied));
    let Outcome::Deliveries { taken, more: true } = applied.outcome else {
        panic!("{:?}", applied.outcome);
    };
    let rest = log.outcome(mark_deliveries(marks[taken.len()..].to_vec()));
    // Each mark changes two rows, so 254 of the 256 marks fit into the first entry.
    assert!(matches!(rest, Outcome::Deliveries { taken, more: false } if taken.len() == 2));
}

#[test]
fn parts_of_bodies_arrive_in_any_order_and_are_limited() {
    let mut log = Log::default();
    let large = log.outcome(body_part(1, 0, 1, BODY_PART_BYTES_MAX + 1));
    assert!(matches!(large, Outcome::Rejected(Rejection::TooLarge(_))));
    for (part, parts) in [(0, 0), (1, 1), (u16::MAX, u16::MAX)] {
        let invalid = log.outcome(body_part(1, part, parts, 1));
        assert!(matches!(invalid, Outcome::Rejected(_)), "{part} of {parts}");
    }
    for part in (0..BODY_PARTS_MAX).rev() {
        assert_eq!(log.outcome(body_part(1, part, BODY_PARTS_MAX, 10)), Outcome::Done);
    }
    let again = log.apply(body_part(1, 3, BODY_PARTS_MAX, 99));
    assert_eq!((again.outcome, again.puts.len()), (Outcome::Done, 0));
    let mismatch = log.outcome(body_part(1, 0, 2, 10));
    assert!(matches!(mismatch, Outcome::Rejected(Rejection::BodyMismatch(_))));
    let mut parts = 0;
    while log.outcome(body_part(2, parts, BODY_PARTS_MAX, BODY_PART_BYTES_MAX)) == Outcome::Done {
        parts += 1;
    }
    assert!(parts < 8, "{parts} parts of 256 KiB were accepted");
}

#[test]
fn the_oldest_unused_upload_is_removed_with_its_rows() {
    let mut log = Log::default();
    log.outcome(body_part(0, 0, 2, 10));
    log.outcome(body_part(0, 1, 2, 10));
    log.add_version("kept", 9);
    for n in 1..u32::try_from(STAGED_BODIES_MAX).unwrap() {
        assert_eq!(log.apply(body_part(n, 0, 1, 1)).puts.len(), 1);
    }
    let last = log.apply(body_part(u32::MAX, 0, 1, 1));
    let removed: Vec<_> = last.puts.iter().filter(|(_, row)| row.is_none()).collect();
    assert_eq!(removed.len(), 2, "both parts of the first upload");
    assert!(last.dirty.contains(&RowKey::BodyMeta(ConfigHash([0; 32]))));
    assert!(log.fleet.body(&hash(9)).is_some(), "a used body is kept");
}

#[test]
fn only_content_of_the_newest_version_is_deduplicated() {
    let mut log = Log::default();
    let create = |n: u8| {
        Proposal::CreateVersion(CreateVersion {
            configuration: "edge".into(),
            hash: hash(n),
            files: Vec::new(),
            synopsis: Synopsis::default(),
            comment: "".into(),
            after: None,
            team: None,
        })
    };
    assert_eq!(log.outcome(create(1)), Outcome::Rejected(Rejection::BodyIncomplete(hash(1))));
    assert_eq!(log.add_version("edge", 1), 1);
    assert_eq!(log.add_version("edge", 2), 2);
    let mut create_version = |n: u8| match log.outcome(create(n)) {
        Outcome::Version { version, created } => (version.number, version.hash, created),
        other => panic!("{other:?}"),
    };
    assert_eq!(create_version(2), (2, hash(2), false));
    assert_eq!(create_version(1), (3, hash(1), true), "earlier content creates a new version");
    assert_eq!(create_version(1), (3, hash(1), false));
    assert_eq!(create_version(2), (4, hash(2), true), "switching back also creates a new version");
    let references = |n: u8| log.fleet.body(&hash(n)).map(|body| body.references);
    assert_eq!((references(1), references(2)), (Some(2), Some(2)));
    assert_eq!(log.fleet.configuration("edge").unwrap().newest, 4);
    assert!(Fleet::load(log.fleet.rows()) == Ok(log.fleet.clone()), "rows of versions that share a body can be loaded");
}

#[test]
fn an_idempotency_key_replays_its_outcome_and_rejects_other_requests() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let restart_request = || dispatch(Target::Agent(uid(1)), 5_000);
    let first = log.apply_entry(stamped(FleetTime::ZERO, Some(key("k", 1)), restart_request())).outcome;
    let count_before = log.fleet.dispatches(None).count();
    let again = log.apply_entry(stamped(FleetTime::ZERO, Some(key("k", 1)), restart_request()));
    assert_eq!(again.outcome, first);
    assert_eq!(again.dirty, []);
    assert_eq!(log.fleet.dispatches(None).count(), count_before);
    let other = log.apply_entry(stamped(FleetTime::ZERO, Some(key("k", 2)), restart_request())).outcome;
    assert_eq!(other, Outcome::Rejected(Rejection::KeyReused));
    // Rejections are not stored: the next attempt may succeed.
    let unknown = dispatch(Target::Agent(uid(5)), 5_000);
    let refused = log.apply_entry(stamped(FleetTime::ZERO, Some(key("l", 3)), unknown.clone())).outcome;
    assert!(matches!(refused, Outcome::Rejected(_)));
    log.add_agent(5, "prod");
    let outcome = log.apply_entry(stamped(FleetTime::ZERO, Some(key("l", 3)), unknown)).outcome;
    assert!(matches!(outcome, Outcome::Dispatch(_)));
}

#[test]
fn the_oldest_idempotency_key_is_removed_at_the_limit() {
    let mut log = Log::default();
    let expire = || Proposal::ExpireDeliveries(ExpireDeliveries { limit: 1 });
    for n in 0..IDEMPOTENCY_MAX {
        log.apply_entry(stamped(FleetTime::ZERO, Some(key(&n.to_string(), 1)), expire()));
    }
    let last = log.apply_entry(stamped(FleetTime::ZERO, Some(key("last", 1)), expire()));
    assert!(last.dirty.contains(&RowKey::Idempotency("0".into())));
    // Only a stored key makes the fleet reject a different request with that key.
    let is_key_stored = |log: &mut Log, name: &str| {
        let other = log.apply_entry(stamped(FleetTime::ZERO, Some(key(name, 2)), expire())).outcome;
        other == Outcome::Rejected(Rejection::KeyReused)
    };
    assert!(is_key_stored(&mut log, "last") && is_key_stored(&mut log, "1"));
    assert!(!is_key_stored(&mut log, "0"));
}

#[test]
fn an_oversized_selector_is_rejected() {
    let mut log = Log::default();
    let mut large = selector("env=prod");
    large.source = "x".repeat(SELECTOR_BYTES_MAX).into();
    let put = PutGroup { name: "g".into(), selector: Some(large.clone()), ..PutGroup::default() };
    let too_large = Outcome::Rejected(Rejection::TooLarge("selector".into()));
    assert_eq!(log.outcome(Edit::PutGroup(put).into()), too_large);
    let restart_request = dispatch(Target::Selector(large), 1);
    assert_eq!(log.outcome(restart_request), too_large);
}

#[test]
fn the_log_accepts_every_entry_that_the_fleet_accepts() {
    let ops = vec![claim(1, None); OPS_MAX];
    let part = body_part(1, 0, 1, BODY_PART_BYTES_MAX);
    for proposal in [batch(NODE, Epoch(1), 1, ops), part] {
        let bytes = encoded_bytes(&stamped(FleetTime::ZERO, Some(key("k", 1)), proposal));
        assert!(bytes <= ENTRY_BYTES_MAX + ENTRY_HEAD_BYTES, "{bytes}");
    }
}

#[test]
fn a_fleet_can_be_initialized_only_once() {
    let mut log = Log::default();
    assert_eq!(log.outcome(Proposal::Initialize(Initialize { lineage: 7, ..Initialize::default() })), Outcome::Done);
    assert_eq!(
        log.outcome(Proposal::Initialize(Initialize { lineage: 8, ..Initialize::default() })),
        Outcome::Rejected(Rejection::AlreadyInitialized)
    );
    assert_eq!(log.fleet.meta().lineage, 7);
}
