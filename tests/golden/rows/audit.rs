//! A sample audit record.

use ampora_time::{DeadlineTime, WallTime};

use super::{Arc, AuditRecord};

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
        team: None,
    };
    record.hash = record.digest();
    record
}
