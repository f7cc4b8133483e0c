//! Tests retention: expired data is deleted and other data is kept. A node deletes nothing if its fence is stale,
//! which means that the retention lease has passed to another node.

use ampora_storage_history::event::{Document, EventKind};
use ampora_storage_history::export::Batch;
use ampora_storage_history::postgres::cursor::events_key;
use ampora_storage_history::postgres::days::Day;
use ampora_storage_history::postgres::export::write_events;
use ampora_storage_history::postgres::latest::write_latest;
use ampora_storage_history::postgres::lease::LeaseFence;
use ampora_storage_history::postgres::partitions::ensure_ahead;
use ampora_storage_history::postgres::retention::{DeletedCounts, RetentionPeriods, sweep};
use ampora_storage_history::postgres::{Error, Purpose};
use ampora_test_kit::postgres::{Server, Version};

use crate::export::fixtures::{CLUSTER_NUMBER, LEASE_FENCE, Store, agent, batch, event, hash, now, test_stream, write};

fn keep_days(history_days: u64) -> RetentionPeriods {
    RetentionPeriods { now: now(), history_days, audit_days: 365 }
}

const COUNT_PARTITIONS: &str = "SELECT count(*) FROM pg_inherits WHERE inhparent = 'agent_status_history'::regclass";

#[tokio::test]
async fn expired_partitions_are_dropped_unless_an_operator_created_them() {
    for version in Version::ALL {
        let store = Store::new(Server::shared(version)).await;
        let mut connection = store.connection().await;
        let today = Day::of(now());
        let events: Vec<_> =
            (0..10).map(|days_ago| event(10 - days_ago, today.before(days_ago).start(), "{}")).collect();
        let mut events = events;
        events.reverse();
        write(&mut connection, test_stream(1), &events).await.unwrap();
        let (from, to) = (today.before(40), today.before(39));
        store.sql(&format!(
            "CREATE TABLE mine PARTITION OF agent_status_history FOR VALUES FROM ('{from} 00:00+00') TO ('{to} 00:00+00')"
        ));
        // this partition is named like a daily one, but it covers two days
        let (from, to, name) = (today.before(30), today.before(28), today.before(30).partition_name());
        store.sql(&format!(
            "CREATE TABLE {name} PARTITION OF agent_status_history FOR VALUES FROM ('{from} 00:00+00') TO ('{to} 00:00+00')"
        ));
        let swept = sweep(&mut connection, LEASE_FENCE, keep_days(5)).await.unwrap();
        assert_eq!((swept.partitions, swept.busy, swept.more), (4, 0, false), "{version:?}");
        let list_remaining = "SELECT count(*), min(at) AT TIME ZONE 'UTC' FROM agent_status_history";
        assert_eq!(store.sql(list_remaining), format!("6|{} 00:00:00", today.before(5)));
        assert_eq!(store.sql(COUNT_PARTITIONS), "8");
        let again = sweep(&mut connection, LEASE_FENCE, keep_days(5)).await.unwrap();
        assert_eq!(again, DeletedCounts::default());
    }
}

#[tokio::test]
async fn a_stale_fence_changes_nothing() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    let old = [event(1, today.before(20).start(), "{}")];
    write(&mut connection, test_stream(1), &old).await.unwrap();
    let newer = LeaseFence { fence: 8, ..LEASE_FENCE };
    let swept_nothing = sweep(&mut connection, newer, keep_days(30)).await.unwrap();
    assert_eq!(swept_nothing, DeletedCounts::default());
    let stale = sweep(&mut connection, LEASE_FENCE, keep_days(5)).await;
    assert!(matches!(stale, Err(Error::StaleFence { fence: 7, .. })), "{stale:?}");
    assert_eq!(store.event_counts(), (1, 1));
    let lease = "SELECT name, fence FROM history_lease";
    assert_eq!(store.sql(lease), "history-retention|8");
    let swept = sweep(&mut connection, newer, keep_days(5)).await.unwrap();
    assert_eq!(swept.partitions, 1);
}

#[tokio::test]
async fn a_clock_that_is_ahead_deletes_nothing() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    let recent_events: Vec<_> = (1..=5).map(|seq| event(seq, today.before(seq).start(), "{}")).collect();
    write(&mut connection, test_stream(1), &recent_events).await.unwrap();
    let clock_ahead = RetentionPeriods { now: now() + 20 * 365 * 86_400_000, ..keep_days(30) };
    let swept = sweep(&mut connection, LEASE_FENCE, clock_ahead).await.unwrap();
    assert_eq!(swept, DeletedCounts::default());
    assert_eq!(store.event_counts().0, 5);
    assert_eq!(store.cursor(&events_key(test_stream(1).id)).await, 5);
}

#[tokio::test]
async fn fences_of_different_clusters_are_independent() {
    let store = Store::new(Server::shared(Version::Oldest)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    let old: Vec<_> = (1..=8).map(|seq| event(seq, today.before(20 + seq).start(), "{}")).collect();
    write(&mut connection, test_stream(1), &old).await.unwrap();
    sweep(&mut connection, LEASE_FENCE, keep_days(300)).await.unwrap();
    let other_lineage = LeaseFence { lineage: 0xbeef, fence: 1, ..LEASE_FENCE };
    let mut other = store.connection().await;
    let (first, second) =
        tokio::join!(sweep(&mut connection, LEASE_FENCE, keep_days(5)), sweep(&mut other, other_lineage, keep_days(5)));
    let (first, second) = (first.unwrap(), second.unwrap());
    assert!(first.partitions + second.partitions <= 8, "{first:?} {second:?}");
    // one sweep may have dropped a partition that the other one waited for
    let third = sweep(&mut other, other_lineage, keep_days(5)).await.unwrap();
    assert_eq!(first.partitions + second.partitions + third.partitions, 8);
    assert_eq!(store.event_counts().0, 0);
    let leases = "SELECT string_agg(fence::text, ',' ORDER BY fence) FROM history_lease";
    assert_eq!(store.sql(leases), "1,7");
}

#[tokio::test]
async fn a_partition_that_is_in_use_is_dropped_later() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    let old = [event(1, today.before(20).start(), "{}")];
    write(&mut connection, test_stream(1), &old).await.unwrap();
    let mut reader = store.connection().await;
    let read_transaction = reader.begin(Purpose::Read).await.unwrap();
    let rows = read_transaction.query("read", "SELECT seq FROM agent_status_history", &[]).await;
    assert_eq!(rows.unwrap().len(), 1);
    let swept = sweep(&mut connection, LEASE_FENCE, keep_days(5)).await.unwrap();
    assert_eq!((swept.partitions, swept.busy), (0, 1));
    drop(read_transaction);
    drop(reader);
    let swept = sweep(&mut connection, LEASE_FENCE, keep_days(5)).await.unwrap();
    assert_eq!((swept.partitions, swept.busy), (1, 0));
}

#[tokio::test]
async fn documents_are_deleted_when_neither_an_event_nor_an_agent_refers_to_them() {
    let store = Store::new(Server::shared(Version::Oldest)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    ensure_ahead(&mut connection, today.start()).await.unwrap();
    let config_event = |seq: u64, days_ago: u64, document: u8, index: u128| {
        let mut spooled = event(seq, today.before(days_ago).start(), "{}");
        spooled.event.agent = agent(index);
        spooled.event.kind = EventKind::EffectiveConfig;
        spooled.event.document = Some(hash(document));
        spooled
    };
    // document 1 is old, 2 is old but referred to again, 3 is old but still in use by an agent
    let events =
        [config_event(1, 20, 1, 1), config_event(2, 20, 2, 1), config_event(3, 20, 3, 2), config_event(4, 1, 2, 1)];
    let documents = [1, 2, 3].map(|number| Document { hash: hash(number), body: "{}".into() });
    for (first, last) in [(0, 3), (3, 4)] {
        let batch = Batch {
            documents: if first == 0 { &documents } else { &[] },
            ..batch(test_stream(1), &events[first..last])
        };
        write_events(&mut connection, &batch, 30, CLUSTER_NUMBER).await.unwrap();
    }
    let batch_at = |from: u64, spooled| Batch { from, ..batch(test_stream(1), spooled) };
    write_latest(&mut connection, &batch_at(0, &events[2..3]), CLUSTER_NUMBER).await.unwrap();
    let swept = sweep(&mut connection, LEASE_FENCE, keep_days(5)).await.unwrap();
    assert_eq!(swept.documents, 1);
    let list_remaining = "SELECT string_agg(left(encode(hash, 'hex'), 2), ',' ORDER BY hash) FROM history_documents";
    assert_eq!(store.sql(list_remaining), "02,03");
    // the agent with document 3 now runs another configuration
    let other = [config_event(5, 1, 2, 2)];
    write_latest(&mut connection, &batch_at(3, &other), CLUSTER_NUMBER).await.unwrap();
    assert_eq!(sweep(&mut connection, LEASE_FENCE, keep_days(5)).await.unwrap().documents, 1);
    assert_eq!(store.sql(list_remaining), "02");
}

#[tokio::test]
async fn disconnected_agents_and_finished_streams_are_deleted() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    let make_event = |seq: u64, days_ago: u64, kind: EventKind| {
        let mut spooled = event(seq, today.before(days_ago).start(), "{}");
        spooled.event.agent = agent(seq.into());
        spooled.event.kind = kind;
        spooled
    };
    let events = [
        make_event(1, 20, EventKind::Disconnected),
        make_event(2, 20, EventKind::Health),
        make_event(3, 1, EventKind::Disconnected),
    ];
    write_latest(&mut connection, &batch(test_stream(1), &events), CLUSTER_NUMBER).await.unwrap();
    store.sql(
        "INSERT INTO history_cursor (stream, seq, updated_at) VALUES \
         ('events:old', 5, now() - interval '500 days'), ('audit:old', 5, now() - interval '500 days'), \
         ('events:less', 5, now() - interval '300 days')",
    );
    let swept = sweep(&mut connection, LEASE_FENCE, keep_days(5)).await.unwrap();
    assert_eq!((swept.agents, swept.cursors), (1, 1));
    assert_eq!(store.sql("SELECT count(*) FROM agent_latest"), "2");
    assert_eq!(store.sql("SELECT count(*) FROM history_cursor"), "3");
}
