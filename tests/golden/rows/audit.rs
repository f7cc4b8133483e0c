//! A sample audit record, and the size of the largest.

use std::sync::Arc;

use ampora_fleet::records::{AuditComment, AuditRecord, AuditSubject, RevisionName};
use ampora_fleet::rows::Row;
use ampora_fleet::state::limits::{AUDIT_VALUE_BYTES_MAX, DETAIL_BYTES_MAX, TEXT_BYTES_MAX};
use ampora_ids::{ChangeRequestId, RolloutId};
use ampora_storage::codec::{EnvelopeKind, encode};
use ampora_time::{DeadlineTime, WallTime};

use crate::proposals::uid;

fn subject() -> AuditSubject {
    AuditSubject {
        groups: vec!["core".into(), "edge".into()],
        agent: Some(uid(1)),
        agent_name: Some("host".into()),
        revision: Some(RevisionName { number: 7, summary: "added part cut".into() }),
        revision_created_by: Some("mara".into()),
        rollout: Some(RolloutId(301)),
        change_request: Some(ChangeRequestId(302)),
        version: Some(("conf".into(), 3)),
        comment: Some(AuditComment { text: "why".into(), is_for_team: true }),
        renamed_action: Some("group.retry".into()),
        renamed_fields: vec![("old".into(), "new".into())],
    }
}

/// Returns a record whose actor, client address, request ID and target are each `bytes` long.
pub(super) fn record(bytes: usize) -> AuditRecord {
    let text: Arc<str> = "x".repeat(bytes).into();
    let mut record = AuditRecord {
        seq: 300,
        index: 1_000_000,
        at: WallTime::from_ms(1_700_000_000_000),
        deadline_time: DeadlineTime::from_ms(5_000),
        actor: text.clone(),
        from: text.clone(),
        request_id: text.clone(),
        action: "group.put".into(),
        target: text,
        before: "null".into(),
        after: "{\"priority\":5}".into(),
        previous: [1; 32],
        hash: [0; 32],
        team: Some("pay".into()),
        subject: subject(),
    };
    record.hash = record.digest();
    record
}

/// No real subject has an agent, a revision and a version at once.
#[test]
fn the_largest_audit_record_fits_into_one_stored_value() {
    let text = |bytes: usize| Arc::<str>::from("x".repeat(bytes));
    let name = text(63);
    let subject = AuditSubject {
        // The names of the groups fit into the target.
        groups: vec![text(TEXT_BYTES_MAX)],
        agent_name: Some(text(TEXT_BYTES_MAX)),
        // A summary names three differences.
        revision: Some(RevisionName { number: u32::MAX, summary: text(3 * TEXT_BYTES_MAX) }),
        revision_created_by: Some(text(TEXT_BYTES_MAX)),
        rollout: Some(RolloutId(u64::MAX)),
        change_request: Some(ChangeRequestId(u64::MAX)),
        version: Some((name.clone(), u32::MAX)),
        comment: Some(AuditComment { text: text(DETAIL_BYTES_MAX), is_for_team: true }),
        ..subject()
    };
    let record = AuditRecord {
        seq: u64::MAX,
        index: u64::MAX,
        at: WallTime::MAX,
        action: name.clone(),
        before: text(AUDIT_VALUE_BYTES_MAX),
        after: text(AUDIT_VALUE_BYTES_MAX),
        team: Some(name),
        subject,
        ..record(TEXT_BYTES_MAX)
    };
    let bytes = encode(EnvelopeKind::Row, &Row::Audit(Arc::new(record))).unwrap();
    assert!(bytes.len() <= AuditRecord::BYTES_MAX, "{}", bytes.len());
}
