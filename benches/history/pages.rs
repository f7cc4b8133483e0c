//! Measures the latency of paginated history queries, which run one after another on one connection.

use std::time::Duration;

use ampora_ids::InstanceUid;
use ampora_storage_history::event::EventKind;
use ampora_storage_history::postgres::PooledConnection;
use ampora_storage_history::postgres::days::DAY_MS;
use ampora_storage_history::postgres::read::{fleet_at, history};
use ampora_storage_history::query::Query;
use ampora_time::WallTime;
use serde_json::{Value, json};

use crate::{Arguments, generator, now, start};

/// Number of queries of each kind.
const QUERIES: u64 = 500;

/// Number of items or agents on a page.
const LIMIT: u16 = 100;

/// Returns an element of a fixed pseudorandom sequence, so that all runs make the same queries.
fn pseudorandom(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20
}

fn percentiles(mut times: Vec<Duration>) -> Value {
    times.sort();
    let at = |percent: usize| (times[(times.len() - 1) * percent / 100].as_secs_f64() * 1e4).round() / 10.0;
    json!({"p50_ms": at(50), "p95_ms": at(95), "max_ms": at(100)})
}

async fn time_page(
    connection: &mut PooledConnection,
    arguments: &Arguments,
    number: u64,
    kinds: &[EventKind],
    until: Option<WallTime>,
) -> anyhow::Result<Duration> {
    let query = Query {
        agent: generator::agent(pseudorandom(number) % arguments.agents),
        since: None,
        until,
        kinds: kinds.to_vec(),
        below: None,
        limit: LIMIT,
    };
    let started = start();
    let items = history(connection, &query).await?;
    anyhow::ensure!(until.is_some() || !items.is_empty(), "the agent has no history");
    Ok(started.elapsed())
}

/// Times queries for an agent's history (the newest events, events of one kind, and events before a past time) and for
/// the fleet as it was at past times.
pub(crate) async fn query_pages(connection: &mut PooledConnection, arguments: &Arguments) -> anyhow::Result<Value> {
    let now = now()?;
    let past = |number: u64| now - pseudorandom(number + 7) % (arguments.days * DAY_MS - 3_600_000);
    let mut times = [const { Vec::new() }; 4];
    for number in 0..QUERIES {
        times[0].push(time_page(connection, arguments, number, &[], None).await?);
        let kind = [EventKind::Description];
        times[1].push(time_page(connection, arguments, number + QUERIES, &kind, None).await?);
        let until = Some(past(number));
        times[2].push(time_page(connection, arguments, number + 2 * QUERIES, &[], until).await?);
        let after = generator::agent(pseudorandom(number) % arguments.agents);
        let started = start();
        fleet_at(connection, past(number), Some(after), LIMIT).await?;
        times[3].push(started.elapsed());
    }
    let started = start();
    let (mut after, mut agents) = (None::<InstanceUid>, 0);
    loop {
        let (page, next) = fleet_at(connection, past(1), after, 1000).await?;
        agents += page.len();
        after = next;
        if after.is_none() {
            break;
        }
    }
    let whole_fleet_seconds = started.elapsed().as_secs_f64();
    let [newest, kind, past, fleet] = times.map(percentiles);
    Ok(json!({
        "newest_page": newest, "page_of_a_kind": kind, "past_page": past, "fleet_page": fleet,
        "whole_fleet": {"agents": agents, "seconds": (whole_fleet_seconds * 100.0).round() / 100.0},
    }))
}
