//! Tests the export of audit records and finished deliveries: each is written once, and the hash chain of the audit
//! records can still be verified.
//!
//! Every write carries a fence, a number that grows whenever the export lease changes hands. The database rejects
//! writes with an older fence.

use std::sync::Arc;

use ampora_fleet::records::{AuditRecord, AuditSubject};
use ampora_ids::{ConfigHash, DispatchId, Fence, NodeId};
use ampora_storage_history::postgres::audit::{AuditPosition, AuditQuery, audit, write_audit};
use ampora_storage_history::postgres::cursor::dispatch_key;
use ampora_storage_history::postgres::envelopes::{FinishedDelivery, read_deliveries, write_deliveries};
use ampora_storage_history::postgres::lease::LeaseFence;
use ampora_storage_history::postgres::retention::{RetentionPeriods, sweep};
use ampora_storage_history::postgres::{CursorMove, Error};
use ampora_test_kit::postgres::{Server, Version};
use ampora_time::{DeadlineTime, WallTime};

use crate::export::fixtures::{LEASE_FENCE, Store, agent};

const LINEAGE: u128 = 0xfeed;

const EXPORT_FENCE: LeaseFence = LeaseFence { lineage: LINEAGE, name: "history-export", fence: 3 };

/// Returns a cursor move to `upto` that is valid from any current position.
fn move_to(upto: u64) -> CursorMove {
    CursorMove { from: 0, upto }
}

fn move_past(records: &[Arc<AuditRecord>]) -> CursorMove {
    move_to(records.last().unwrap().seq)
}

/// Returns hash-chained audit records with all kinds of JSON values, formatted as the state machine writes them.
fn audit_chain(count: u64) -> Vec<Arc<AuditRecord>> {
    let mut previous = [0; 32];
    let mut records = Vec::new();
    for seq in 1..=count {
        let mut record = AuditRecord {
            seq,
            index: seq * 3,
            at: WallTime::from_ms(1_764_000_000_000) + seq / 2,
            deadline_time: DeadlineTime::from_ms(seq),
            actor: if seq % 2 == 0 { "admin".into() } else { "ann".into() },
            from: "127.0.0.1:5".into(),
            request_id: format!("r{seq}").into(),
            action: "group.put".into(),
            target: "edge".into(),
            before: "null".into(),
            after: r#"{"a":{"x":"\u0001é\"\\\n","z":18446744073709551615},"bb":[true,null,-5],"long key":""}"#.into(),
            previous,
            hash: [0; 32],
            team: None,
            subject: AuditSubject::default(),
        };
        if seq == 2 {
            record.before = r#"{"text":"\u0000"}"#.into();
        }
        record.hash = record.digest();
        previous = record.hash;
        records.push(Arc::new(record));
    }
    records
}

async fn all_pages(store: &Store, mut query: AuditQuery) -> Vec<AuditRecord> {
    let mut connection = store.connection().await;
    let mut all = Vec::new();
    loop {
        let page = audit(&mut connection, &query).await.unwrap();
        let Some((lineage, last)) = page.last() else {
            return all;
        };
        query.below = Some(AuditPosition { at: last.at, lineage: *lineage, seq: last.seq });
        all.extend(page.into_iter().map(|(_, record)| record));
    }
}

#[tokio::test]
async fn audit_records_are_written_once_and_can_be_verified() {
    for version in Version::ALL {
        let store = Store::new(Server::shared(version)).await;
        let mut connection = store.connection().await;
        let records = audit_chain(20);
        for (from, to, cursor) in [(0, 8, 8), (0, 8, 8), (4, 15, 15), (15, 20, 20), (0, 20, 20)] {
            let batch = &records[from..to];
            let written = write_audit(&mut connection, EXPORT_FENCE, move_past(batch), batch).await;
            assert_eq!(written.unwrap(), cursor);
        }
        // after a cursor was reset, existing records are recognized by their hashes
        store.sql("UPDATE history_cursor SET seq = 0");
        let written = write_audit(&mut connection, EXPORT_FENCE, move_past(&records), &records).await;
        assert_eq!(written.unwrap(), 20);
        let query = AuditQuery { limit: 7, ..AuditQuery::default() };
        let mut stored = all_pages(&store, query.clone()).await;
        stored.reverse();
        assert_eq!(stored.len(), 20);
        for (record, original) in stored.iter().zip(&records) {
            assert_eq!(*record, **original, "{version:?}");
            assert_eq!(record.digest(), record.hash);
        }
        let by_ann = AuditQuery {
            actor: Some("ann".to_owned()),
            since: Some(records[4].at),
            until: Some(records[9].at),
            ..query
        };
        let seqs: Vec<_> = all_pages(&store, by_ann).await.iter().map(|record| record.seq).collect();
        assert_eq!(seqs, [9, 7, 5]);
    }
}

#[tokio::test]
async fn a_write_that_would_leave_a_gap_is_rejected() {
    let store = Store::new(Server::shared(Version::Oldest)).await;
    let mut connection = store.connection().await;
    let records = audit_chain(6);
    write_audit(&mut connection, EXPORT_FENCE, move_to(4), &records[..4]).await.unwrap();
    write_deliveries(&mut connection, EXPORT_FENCE, move_to(4), &[delivery(4)]).await.unwrap();
    // replace the database by an older copy
    store.sql("UPDATE history_cursor SET seq = 2; DELETE FROM audit_events WHERE seq > 2");
    let cursor_move = CursorMove { from: 4, upto: 6 };
    let refused = write_audit(&mut connection, EXPORT_FENCE, cursor_move, &records[4..]).await;
    let is_moved_back = |error: &Error| matches!(error, Error::CursorMovedBack { known: 4, found: 2, .. });
    assert!(refused.as_ref().is_err_and(is_moved_back), "{refused:?}");
    let refused = write_deliveries(&mut connection, EXPORT_FENCE, cursor_move, &[delivery(6)]).await;
    assert!(refused.as_ref().is_err_and(is_moved_back), "{refused:?}");
    let written = write_audit(&mut connection, EXPORT_FENCE, CursorMove { from: 2, upto: 6 }, &records).await;
    assert_eq!(written.unwrap(), 6);
    assert_eq!(store.sql("SELECT count(*) FROM audit_events"), "6");
    assert_eq!(store.sql("SELECT count(*) FROM dispatch_envelopes"), "1");
}

#[tokio::test]
async fn records_under_a_stale_fence_are_not_written() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let records = audit_chain(2);
    write_audit(&mut connection, EXPORT_FENCE, move_past(&records[..1]), &records[..1]).await.unwrap();
    let stale = LeaseFence { fence: 2, ..EXPORT_FENCE };
    let refused = write_audit(&mut connection, stale, move_past(&records), &records).await;
    assert!(matches!(refused, Err(Error::StaleFence { fence: 2, .. })), "{refused:?}");
    let refused = write_deliveries(&mut connection, stale, move_to(9), &[delivery(1)]).await;
    assert!(matches!(refused, Err(Error::StaleFence { fence: 2, .. })), "{refused:?}");
    let counts = "SELECT (SELECT count(*) FROM audit_events), (SELECT count(*) FROM dispatch_envelopes), \
                  (SELECT string_agg(seq::text, ',') FROM history_cursor)";
    assert_eq!(store.sql(counts), "1|0|1");
    // each lease has its own fence, so a write under another lease is accepted
    write_audit(&mut connection, LEASE_FENCE, move_past(&records), &records).await.unwrap();
}

fn delivery(number: u64) -> FinishedDelivery {
    FinishedDelivery {
        dispatch: DispatchId(number),
        agent: agent(1),
        action: "push_config".to_owned(),
        created_by: "admin".to_owned(),
        state: "failed".to_owned(),
        error: Some("agent_failed: no\0pe".to_owned()),
        queued_at: WallTime::from_ms(1_764_000_000_000),
        sent_at: Some(WallTime::from_ms(1_764_000_000_001)),
        finished_at: WallTime::from_ms(1_764_000_000_002) + number / 2,
        sent_by: Some((NodeId(3), Fence(4))),
        config_hash: Some(ConfigHash([9; 32])),
    }
}

#[tokio::test]
async fn finished_deliveries_are_written_once_and_returned_in_pages() {
    for version in Version::ALL {
        let store = Store::new(Server::shared(version)).await;
        let mut connection = store.connection().await;
        let mut all: Vec<_> = (1..=9).map(delivery).collect();
        all[3] = FinishedDelivery { sent_at: None, sent_by: None, config_hash: None, error: None, ..delivery(4) };
        for (batch, seq) in [(&all[..5], 5), (&all[..5], 5), (&all[3..], 9), (&all[..2], 2)] {
            let written = write_deliveries(&mut connection, EXPORT_FENCE, move_to(seq), batch).await;
            written.unwrap();
        }
        assert_eq!(store.cursor(&dispatch_key(LINEAGE)).await, 9);
        let mut found = Vec::new();
        let mut below = None;
        loop {
            let page = read_deliveries(&mut connection, agent(1), below, 4).await.unwrap();
            let Some(last) = page.last() else { break };
            below = Some((last.finished_at, last.dispatch));
            found.extend(page);
        }
        found.reverse();
        for delivery in &mut all {
            // the column cannot store NUL
            delivery.error = delivery.error.take().map(|text| text.replace('\0', "\\u{0}"));
        }
        assert_eq!(found, all, "{version:?}");
    }
}

#[tokio::test]
async fn audit_records_and_deliveries_expire_after_the_audit_period() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let mut connection = store.connection().await;
    let records = audit_chain(6);
    write_audit(&mut connection, EXPORT_FENCE, move_past(&records), &records).await.unwrap();
    let all: Vec<_> = (1..=4).map(delivery).collect();
    write_deliveries(&mut connection, EXPORT_FENCE, move_to(4), &all).await.unwrap();
    let periods = |now| RetentionPeriods { now, history_days: 30, audit_days: 10 };
    let period_ms = 10 * ampora_storage_history::postgres::days::DAY_MS;
    let now = WallTime::from_ms(1_764_000_000_002) + period_ms;
    let swept = sweep(&mut connection, LEASE_FENCE, periods(now)).await.unwrap();
    assert_eq!((swept.audit, swept.deliveries), (3, 0));
    let swept = sweep(&mut connection, LEASE_FENCE, periods(now + 1)).await.unwrap();
    assert_eq!((swept.audit, swept.deliveries), (2, 1));
}

#[tokio::test]
async fn characters_outside_the_database_encoding_are_escaped() {
    let server = Server::shared(Version::Distribution);
    let create = "CREATE DATABASE latin_audit ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0";
    server.sql("postgres", create);
    let name = "latin_audit".to_owned();
    let url = server.url(&name);
    let store = Store::from_database(ampora_test_kit::postgres::Database { name, url }, "").await;
    let mut connection = store.connection().await;
    let mut records = audit_chain(3);
    let record = Arc::make_mut(&mut records[1]);
    record.target = "日".into();
    record.before = r#"{"a":"日"}"#.into();
    let written = write_audit(&mut connection, EXPORT_FENCE, move_past(&records), &records).await;
    assert_eq!(written.unwrap(), 3);
    let rows = "SELECT string_agg(target, ',' ORDER BY seq) FROM audit_events";
    assert_eq!(store.sql(rows), "edge,\\u{65e5},edge");
}
