//! Compares paginated history queries with a scan of all events, and tests queries for the state of all agents at a
//! past time.

use ampora_ids::Fence;
use ampora_storage_history::event::{EventKind, SpooledEvent, StreamId};
use ampora_storage_history::postgres::days::DAY_MS;
use ampora_storage_history::postgres::export::write_events;
use ampora_storage_history::postgres::latest::write_latest;
use ampora_storage_history::postgres::read::{extent, fleet_at, history};
use ampora_storage_history::postgres::{PooledConnection, partitions};
use ampora_storage_history::query::{Item, Position, Query};
use ampora_test_kit::postgres::{Server, Version};
use ampora_time::WallTime;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, TestRunner};

use crate::export::fixtures::{CLUSTER_NUMBER, Store, agent, batch, event, now, pool, test_stream, write};

/// Returns a strategy for events spread over four days, many with identical timestamps. Each event is given as
/// an agent number, an index into `EventKind::ALL` and a time.
fn event_specs(base: WallTime) -> impl Strategy<Value = Vec<(u128, usize, WallTime)>> {
    let at = (0..4_u64, 0..6_u64).prop_map(move |(day, ms)| base - day * DAY_MS - ms);
    prop::collection::vec((0..3_u128, 0..7_usize, at), 120..160)
}

fn build_events(specs: &[(u128, usize, WallTime)]) -> Vec<SpooledEvent> {
    let events = (1..).zip(specs).map(|(seq, (index, kind, at))| {
        let mut entry = event(seq, *at, &format!(r#"{{"n":{seq}}}"#));
        entry.event.agent = agent(*index);
        entry.event.kind = EventKind::ALL[*kind];
        entry.event.fence = Fence(seq);
        entry
    });
    events.collect()
}

/// Returns all matching items of an agent in page order, newest first.
fn scan(streams: &[Vec<SpooledEvent>], query: &Query) -> Vec<Item> {
    let mut items = Vec::new();
    for (number, stream) in (1..).zip(streams) {
        for entry in stream {
            let event = &entry.event;
            let position = Position { at: event.at, stream: StreamId(number), seq: entry.seq };
            let item = Item {
                position,
                node: test_stream(1).node,
                fence: event.fence,
                kind: event.kind,
                body: event.body.replace(':', ": "),
            };
            if event.agent == query.agent && query.matches(&item) {
                items.push(item);
            }
        }
    }
    items.sort_by_key(|item| std::cmp::Reverse(item.position));
    items
}

fn any_query(base: WallTime) -> impl Strategy<Value = Query> {
    let time = move || prop::option::of((0..5_u64, 0..7_u64).prop_map(move |(d, ms)| base - d * DAY_MS - ms));
    let kinds = prop::collection::vec(0..7_usize, 0..4);
    (0..4_u128, time(), time(), kinds, 1..40_u16).prop_map(|(index, since, until, kinds, limit)| Query {
        agent: agent(index),
        since,
        until,
        kinds: kinds.into_iter().map(|kind| EventKind::ALL[kind]).collect(),
        below: None,
        limit,
    })
}

async fn all_pages(connection: &mut PooledConnection, mut query: Query) -> Vec<Item> {
    let mut items = Vec::new();
    loop {
        let page = history(connection, &query).await.unwrap();
        assert!(page.len() <= usize::from(query.limit));
        let is_last = page.len() < usize::from(query.limit);
        items.extend(page);
        if is_last {
            return items;
        }
        query.below = items.last().map(|item: &Item| item.position);
    }
}

fn sample<S: Strategy>(strategy: &S, count: usize) -> Vec<S::Value> {
    let mut runner = TestRunner::new(Config::default());
    let generate = |_| strategy.new_tree(&mut runner).unwrap().current();
    (0..count).map(generate).collect()
}

#[tokio::test]
async fn pages_equal_a_scan_of_all_events() {
    for version in Version::ALL {
        let server = Server::shared(version);
        let store = Store::new(server).await;
        let base = now();
        let streams: Vec<_> = sample(&event_specs(base), 2).iter().map(|specs| build_events(specs)).collect();
        let mut connection = store.connection().await;
        partitions::ensure_ahead(&mut connection, base).await.unwrap();
        for (number, stream) in (1..).zip(&streams) {
            write(&mut connection, test_stream(number), stream).await.unwrap();
        }
        let pooler = server.pooler("transaction", 1);
        let proxied = pool(&pooler.url(&store.database.name));
        let mut proxied = proxied.primary().await.unwrap();
        for query in sample(&any_query(base), 40) {
            let expected = scan(&streams, &query);
            assert_eq!(all_pages(&mut connection, query.clone()).await, expected, "{query:?}");
            let first_page = expected.iter().take(query.limit.into());
            let page = history(&mut proxied, &query).await.unwrap();
            assert!(page.iter().eq(first_page));
        }
        let times = streams.iter().flatten().map(|entry| entry.event.at);
        let extent = extent(&mut connection).await.unwrap();
        assert_eq!(extent, times.clone().min().zip(times.max()).map(|(oldest, newest)| oldest..=newest));
    }
}

#[tokio::test]
async fn the_past_state_consists_of_the_newest_events_at_that_time() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let mut connection = store.connection().await;
    let base = now();
    let specs = sample(&event_specs(base), 1).remove(0);
    let stream = build_events(&specs);
    write(&mut connection, test_stream(1), &stream).await.unwrap();
    let written = write_latest(&mut connection, &batch(test_stream(1), &stream), CLUSTER_NUMBER).await;
    written.unwrap();
    for time in (0..5).flat_map(|day| [0, 3, 6].map(|ms| base - day * DAY_MS - ms)) {
        let mut expected = Vec::new();
        for index in 0..3 {
            let newest = EventKind::ALL.into_iter().filter_map(|kind| {
                let query = Query {
                    agent: agent(index),
                    since: None,
                    until: Some(time + 1),
                    kinds: vec![kind],
                    below: None,
                    limit: 1,
                };
                scan(std::slice::from_ref(&stream), &query).into_iter().next()
            });
            let mut newest: Vec<_> = newest.collect();
            newest.sort_by_key(|item| (item.fence, item.position));
            if !newest.is_empty() {
                expected.push((agent(index), newest));
            }
        }
        let mut found = Vec::new();
        let mut after = None;
        loop {
            let (page, next) = fleet_at(&mut connection, time, after, 2).await.unwrap();
            found.extend(page.into_iter().map(|snapshot| (snapshot.agent, snapshot.items)));
            after = next;
            if next.is_none() {
                break;
            }
        }
        assert_eq!(found, expected);
    }
}

/// Events are ordered by cluster first, because the fences of two clusters cannot be compared and the wall clocks of
/// two nodes may differ.
#[tokio::test]
async fn events_of_the_later_cluster_are_newer() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let base = now();
    let make_event = |kind, fence, at| {
        let mut entry = event(1, at, "{}");
        entry.event.kind = kind;
        entry.event.fence = Fence(fence);
        entry.event.agent = agent(1);
        [entry]
    };
    let earlier_cluster = make_event(EventKind::Disconnected, 900, base);
    let later_cluster = make_event(EventKind::Connected, 2, base - 5);
    for (stream, events, cluster) in [(1, &earlier_cluster, 1), (2, &later_cluster, 2)] {
        let batch = batch(test_stream(stream), events);
        let written = write_events(&mut connection, &batch, 30, cluster).await;
        written.unwrap();
        let written = write_latest(&mut connection, &batch, cluster).await;
        written.unwrap();
    }
    let newest_kind = async |connection: &mut PooledConnection| {
        let (found, _) = fleet_at(connection, base, None, 9).await.unwrap();
        found[0].items.last().map(|item| item.kind)
    };
    assert_eq!(newest_kind(&mut connection).await, Some(EventKind::Connected));
    // the same holds if only the latest state is left
    store.sql("DELETE FROM agent_status_history");
    assert_eq!(newest_kind(&mut connection).await, Some(EventKind::Connected));
    assert_eq!(store.sql("SELECT kind FROM agent_latest"), EventKind::Connected.as_str());
}

#[tokio::test]
async fn the_latest_state_is_used_if_the_history_is_deleted() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let old = [event(1, WallTime::from_ms(1_000), r#"{"a":"\u0000"}"#)];
    let written = write_latest(&mut connection, &batch(test_stream(1), &old), CLUSTER_NUMBER).await;
    written.unwrap();
    let (found, next) = fleet_at(&mut connection, WallTime::from_ms(1_000), None, 10).await.unwrap();
    assert_eq!(next, None);
    let [item] = &found[0].items[..] else {
        panic!("{found:?}");
    };
    assert_eq!((item.position.at, item.position.seq, &*item.body), (WallTime::from_ms(1_000), 1, r#"{"a":"\u0000"}"#));
    assert_eq!((item.position.stream, item.fence, item.node), (test_stream(1).id, Fence(1), test_stream(1).node));
    let (found, _) = fleet_at(&mut connection, WallTime::from_ms(999), None, 10).await.unwrap();
    assert_eq!(found, []);
}
