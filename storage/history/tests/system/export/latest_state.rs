//! Tests that the table `agent_latest` holds the newest event of each agent and kind, regardless of the order in which
//! nodes write.

use std::collections::BTreeMap;

use ampora_ids::{Fence, InstanceUid};
use ampora_storage_history::event::{EventKind, SpooledEvent};
use ampora_storage_history::export::Batch;
use ampora_storage_history::postgres::PooledConnection;
use ampora_storage_history::postgres::latest::write_latest;
use ampora_test_kit::postgres::{Server, Version};
use ampora_time::WallTime;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use crate::export::fixtures::{CLUSTER_NUMBER, Store, agent, batch, event, hash, now, test_stream};

/// The agent number, index into `EventKind::ALL`, fence and time offset from which an event is built.
type EventSpec = (u128, usize, u64, u64);

/// Returns a strategy for events with few different agents, kinds, fences and times, so that ties are common.
fn event_spec() -> impl Strategy<Value = EventSpec> {
    (0..3_u128, 0..7_usize, 1..4_u64, 0..4_u64)
}

/// A test case: two streams of events, the cluster number of each stream, and the order of writes. Each write is a flag
/// (`true` selects the first stream) and a number of events.
type Case = ([Vec<EventSpec>; 2], [u64; 2], Vec<(bool, usize)>);

fn case() -> impl Strategy<Value = Case> {
    let stream = || prop::collection::vec(event_spec(), 1..30);
    let order = prop::collection::vec((any::<bool>(), 1..9_usize), 4..24);
    // two nodes of one cluster, or of two clusters that used the database one after the other
    let cluster_numbers = prop::sample::select(vec![[5, 5], [5, 6], [6, 5]]);
    ([stream(), stream()], cluster_numbers, order)
}

fn build_events(specs: &[EventSpec], base: WallTime) -> Vec<SpooledEvent> {
    let events = (1..).zip(specs).map(|(seq, (index, kind, fence, offset_ms))| {
        let mut item = event(seq, base + *offset_ms, &format!(r#"{{"n":{seq}}}"#));
        item.event.agent = agent(*index);
        item.event.kind = EventKind::ALL[*kind];
        item.event.fence = Fence(*fence);
        if item.event.kind == EventKind::EffectiveConfig {
            item.event.document = Some(hash(u8::try_from(seq).unwrap()));
        }
        item
    });
    events.collect()
}

/// The sort key of an event: cluster number, fence, time, sequence number and stream. The highest is the newest.
type EventRank = (u64, u64, u64, u64, u128);

/// Returns the rank of the newest event of each agent and kind.
fn newest_ranks(
    streams: &[Vec<SpooledEvent>; 2],
    cluster_numbers: [u64; 2],
) -> BTreeMap<InstanceUid, BTreeMap<&'static str, EventRank>> {
    let mut ranks = BTreeMap::<InstanceUid, BTreeMap<_, EventRank>>::new();
    for ((number, stream), cluster_number) in (1_u128..).zip(streams).zip(cluster_numbers) {
        for item in stream {
            let event = &item.event;
            let rank = (cluster_number, event.fence.0, event.at.as_ms(), item.seq, number);
            let by_kind = ranks.entry(event.agent).or_default();
            let newest = by_kind.entry(event.kind.as_str()).or_insert(rank);
            *newest = rank.max(*newest);
        }
    }
    ranks
}

/// Returns the expected table in the output format of psql.
fn expected_table(streams: &[Vec<SpooledEvent>; 2], cluster_numbers: [u64; 2]) -> String {
    let mut lines = Vec::new();
    for (agent, kinds) in newest_ranks(streams, cluster_numbers) {
        let (newest_kind, _) = kinds.iter().max_by_key(|(_, rank)| **rank).unwrap();
        let document = kinds.get("effective_config").map(|(_, _, _, seq, _)| format!("{seq:02x}"));
        let document = document.unwrap_or_default().repeat(32);
        for (kind, (cluster_number, fence, at_ms, seq, stream)) in &kinds {
            let order = format!("[{cluster_number}, {fence}, {at_ms}, {seq}, \"{stream:032x}\"]");
            lines.push(format!("{agent}|{newest_kind}|{document}|{kind}|{order}|{{\"n\": {seq}}}"));
        }
    }
    lines.join("\n")
}

const SELECT_LATEST: &str = "SELECT instance_uid, kind, encode(document, 'hex'), key, value -> 'order', value -> 'body' \
                    FROM agent_latest, jsonb_each(state) ORDER BY instance_uid, key COLLATE \"C\"";

async fn write_twice(
    connection: &mut PooledConnection,
    stream_index: usize,
    cluster_number: u64,
    events: &[SpooledEvent],
) {
    let stream = test_stream(stream_index as u128 + 1);
    // write twice, as after a lost response
    for _ in 0..2 {
        let batch = batch(stream, events);
        let written = write_latest(connection, &batch, cluster_number).await;
        assert_eq!(written.unwrap(), batch.upto);
    }
}

async fn check(store: &Store, (stream_specs, cluster_numbers, order): Case) {
    store.sql("TRUNCATE agent_latest, history_cursor");
    let base = now();
    let streams = stream_specs.map(|specs| build_events(&specs, base));
    let mut connection = store.connection().await;
    let mut unwritten = [&streams[0][..], &streams[1][..]];
    let final_writes = [(true, 30), (false, 30)];
    for (is_first, count) in order.into_iter().chain(final_writes) {
        let stream_index = usize::from(!is_first);
        let (chunk, later) = unwritten[stream_index].split_at(count.min(unwritten[stream_index].len()));
        unwritten[stream_index] = later;
        if !chunk.is_empty() {
            write_twice(&mut connection, stream_index, cluster_numbers[stream_index], chunk).await;
        }
    }
    assert_eq!(store.sql(SELECT_LATEST), expected_table(&streams, cluster_numbers));
}

#[test]
fn the_newest_event_wins_in_any_order_of_writes() {
    // psql blocks this thread, so the connections need a worker thread
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build();
    let runtime = runtime.unwrap();
    for version in [Version::Oldest, Version::Newest] {
        let store = runtime.block_on(Store::new(Server::shared(version)));
        let config = Config { cases: 24, failure_persistence: None, max_shrink_iters: 200, ..Config::default() };
        let result = TestRunner::new(config).run(&case(), |case| {
            runtime.block_on(check(&store, case));
            Ok(())
        });
        result.unwrap();
    }
}

#[tokio::test]
async fn concurrent_writes_for_the_same_agents_do_not_deadlock() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let run_node = |number: u128| {
        let store = &store;
        async move {
            let mut connection = store.connection().await;
            for round in 0..20 {
                let events: Vec<_> = (1..=40_u64)
                    .map(|n| {
                        let mut item = event(round * 40 + n, WallTime::from_ms(1_000 + round), "{}");
                        // the other node writes the agents in reverse order
                        let index = if number == 1 { n } else { 41 - n };
                        item.event.agent = agent(index.into());
                        item
                    })
                    .collect();
                let written = write_latest(&mut connection, &batch(test_stream(number), &events), CLUSTER_NUMBER).await;
                written.unwrap();
            }
        }
    };
    tokio::join!(run_node(1), run_node(2));
    assert_eq!(store.sql("SELECT count(*), min(state #>> '{health,order,3}') FROM agent_latest"), "40|781");
}

#[tokio::test]
async fn name_time_node_and_kind_have_their_own_columns() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let at = WallTime::from_ms(1_764_201_599_999);
    let mut description = event(1, at, r#"{"name":"edge-1","labels":{"env":"prod"}}"#);
    description.event.kind = EventKind::Description;
    let healthy = event(2, at + 1, r#"{"healthy":true}"#);
    let events = [description, healthy];
    let batch = Batch { upto: 5, ..batch(test_stream(1), &events) };
    assert_eq!(write_latest(&mut connection, &batch, CLUSTER_NUMBER).await.unwrap(), 5);
    let row = store.sql(
        "SELECT name, at AT TIME ZONE 'UTC', node_id, kind, state #>> '{health,body,healthy}', \
         state #>> '{health,at}' FROM agent_latest",
    );
    assert_eq!(row, "edge-1|2025-11-27 00:00:00|3|health|true|2025-11-27T00:00:00.000Z");
}
