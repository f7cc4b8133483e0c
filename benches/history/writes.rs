//! Compares three ways of writing events to the same table: Ampora's export, a plain COPY, and single inserts.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use ampora_ids::{InstanceUid, NodeId};
use ampora_storage_history::event::{EventKind, SpooledEvent, StreamId};
use ampora_storage_history::export::Batch;
use ampora_storage_history::postgres::PooledConnection;
use ampora_storage_history::postgres::days::DAY_MS;
use ampora_storage_history::postgres::export::write_events;
use ampora_storage_history::postgres::latest::write_latest;
use ampora_storage_history::spool::Stream;
use ampora_time::WallTime;
use serde_json::{Value, json};
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::{Json, ToSql, Type};
use tokio_postgres::{Client, NoTls};
use uuid::Uuid;

use crate::{Arguments, generator, now, start};

/// Number of events in a batch, as in the export.
const BATCH: u64 = 10_000;
/// Number of batches after which each agent's latest state is updated, as in the export.
const BATCHES_PER_ROUND: u64 = 8;

/// Number of single inserts in a round.
const SINGLE_INSERTS: u64 = 2_000;

/// Retention in days.
const RETENTION_DAYS: u64 = 30;

/// The lineage: the number that identifies the cluster's history in the database.
const LINEAGE: u64 = 1_700_000_000_000;

/// Opens a connection outside of the pool.
pub(crate) async fn connect_unpooled(url: &str) -> anyhow::Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    #[expect(clippy::disallowed_methods, reason = "the task ends with this program")]
    tokio::spawn(connection);
    Ok(client)
}

fn stream(number: u128) -> Stream {
    Stream { id: StreamId(number), node: NodeId(1) }
}

/// Returns the events of one round, with timestamps just before the current time.
fn round_events(agents: u64, first: u64) -> anyhow::Result<Vec<SpooledEvent>> {
    let now = now()?;
    let event = |n| generator::event(first + n, agents, now - BATCH * BATCHES_PER_ROUND + n);
    Ok((1..=BATCH * BATCHES_PER_ROUND).map(event).collect())
}

/// Returns the newest event for each pair of agent and kind, as the export does.
fn newest(events: &[SpooledEvent]) -> Vec<SpooledEvent> {
    let mut newest = BTreeMap::<(InstanceUid, EventKind), &SpooledEvent>::new();
    for spooled in events {
        newest.insert((spooled.event.agent, spooled.event.kind), spooled);
    }
    let mut newest: Vec<_> = newest.into_values().cloned().collect();
    newest.sort_by_key(|spooled| spooled.seq);
    newest
}

/// Writes events as the export does. Returns the time taken to write the events, and the total time, which includes
/// updating each agent's latest state.
async fn export(
    connection: &mut PooledConnection,
    stream: Stream,
    events: &[SpooledEvent],
    from: u64,
) -> anyhow::Result<(Duration, Duration)> {
    let started = start();
    let mut at = from;
    for chunk in events.chunks(usize::try_from(BATCH)?) {
        let batch = Batch { stream, from: at, upto: at + chunk.len() as u64, events: chunk, documents: &[] };
        at = write_events(connection, &batch, RETENTION_DAYS, LINEAGE).await?;
    }
    let events_took = started.elapsed();
    let batch = Batch { stream, from, upto: at, events: &newest(events), documents: &[] };
    write_latest(connection, &batch, LINEAGE).await?;
    Ok((events_took, started.elapsed()))
}

const TYPES: [Type; 8] =
    [Type::TIMESTAMPTZ, Type::UUID, Type::INT8, Type::INT8, Type::UUID, Type::TEXT, Type::INT8, Type::JSONB];

const COLUMNS: &str = "at, stream, seq, node_id, instance_uid, kind, fence, body";

/// Writes the same rows with a plain COPY, one transaction per batch. Parsing the JSON is not part of the measured
/// time.
async fn copy(client: &Client, stream: Stream, events: &[SpooledEvent]) -> anyhow::Result<Duration> {
    let stream = Uuid::from_u128(stream.id.0);
    let sql = format!("COPY agent_status_history ({COLUMNS}) FROM STDIN (FORMAT binary)");
    let mut took = Duration::ZERO;
    for chunk in events.chunks(usize::try_from(BATCH)?) {
        let bodies = chunk.iter().map(|spooled| serde_json::from_str(&spooled.event.body).map(Json));
        let bodies: Vec<Json<Value>> = bodies.collect::<Result<_, _>>()?;
        let started = start();
        let sink = client.copy_in(&sql).await?;
        let mut writer = pin!(BinaryCopyInWriter::new(sink, &TYPES));
        for (spooled, body) in chunk.iter().zip(&bodies) {
            let at = std::time::UNIX_EPOCH + Duration::from_millis(spooled.event.at.as_ms());
            let (seq, kind) = (spooled.seq.cast_signed(), spooled.event.kind.as_str());
            let row: [&(dyn ToSql + Sync); 8] = [&at, &stream, &seq, &1_i64, &spooled.event.agent, &kind, &1_i64, body];
            writer.as_mut().write(&row).await?;
        }
        writer.finish().await?;
        took += started.elapsed();
    }
    Ok(took)
}

/// Writes each row with a prepared insert in a transaction of its own.
async fn insert_one_by_one(client: &Client, stream: Stream, events: &[SpooledEvent]) -> anyhow::Result<Duration> {
    let stream = Uuid::from_u128(stream.id.0);
    let sql = format!("INSERT INTO agent_status_history ({COLUMNS}) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)");
    let statement = client.prepare(&sql).await?;
    let started = start();
    for spooled in events {
        let at = std::time::UNIX_EPOCH + Duration::from_millis(spooled.event.at.as_ms());
        let (seq, kind) = (spooled.seq.cast_signed(), spooled.event.kind.as_str());
        let body: Json<Value> = Json(serde_json::from_str(&spooled.event.body)?);
        let row: [&(dyn ToSql + Sync); 8] = [&at, &stream, &seq, &1_i64, &spooled.event.agent, &kind, &1_i64, &body];
        client.execute(&statement, &row).await?;
    }
    Ok(started.elapsed())
}

fn per_second(events: u64, took: Duration) -> f64 {
    (events as f64 / took.as_secs_f64()).round()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Runs all three ways of writing in each round and returns their median rates. The first round is a warm-up and is not
/// counted.
pub(crate) async fn compare(
    connection: &mut PooledConnection,
    client: &Client,
    arguments: &Arguments,
) -> anyhow::Result<Value> {
    let mut rates = [const { Vec::new() }; 4];
    for round in 0..=arguments.rounds {
        let from = round * BATCH * BATCHES_PER_ROUND;
        let events = round_events(arguments.agents, from)?;
        let count = events.len() as u64;
        let (events_took, took) = export(connection, stream(1), &events, from).await?;
        let copied = copy(client, stream(2), &events).await?;
        let first_events = &events[..usize::try_from(SINGLE_INSERTS)?];
        let inserted = insert_one_by_one(client, stream(3), first_events).await?;
        if round > 0 {
            rates[0].push(per_second(count, took));
            rates[1].push(per_second(count, events_took));
            rates[2].push(per_second(count, copied));
            rates[3].push(per_second(SINGLE_INSERTS, inserted));
        }
    }
    let [export, events, copy, single] = rates.map(median);
    Ok(json!({
        "export_per_second": export,
        "events_alone_per_second": events,
        "copy_per_second": copy,
        "single_per_second": single,
        "export_to_copy_ratio": export / copy,
        "export_to_single_insert_ratio": export / single,
    }))
}

/// Fills the table with the requested number of events, spread over the days, and writes the latest states.
pub(crate) async fn fill(client: &Client, arguments: &Arguments) -> anyhow::Result<Value> {
    let (count, agents) = (arguments.events, arguments.agents);
    let now = now()?;
    let span_ms = arguments.days * DAY_MS;
    let started = start();
    let mut day = u64::MAX;
    let batches = count.div_ceil(BATCH);
    for batch in 0..batches {
        let at = |n: u64| now - span_ms + (batch * BATCH + n) * span_ms / (batches * BATCH);
        if at(BATCH).as_ms() / DAY_MS != day {
            day = at(BATCH).as_ms() / DAY_MS;
            create_partition(client, at(0)).await?;
            create_partition(client, at(BATCH)).await?;
        }
        let events: Vec<_> = (0..BATCH).map(|n| generator::event(batch * BATCH + n + 1, agents, at(n))).collect();
        copy(client, stream(4), &events).await?;
    }
    client.batch_execute(WRITE_LATEST_SQL).await?;
    client.batch_execute("VACUUM (ANALYZE)").await?;
    Ok(json!({"seconds": started.elapsed().as_secs()}))
}

/// Computes each agent's latest state from the stored events. `fill` needs this because it bypasses the export.
const WRITE_LATEST_SQL: &str = "\
INSERT INTO agent_latest (instance_uid, at, node_id, kind, state)
SELECT instance_uid, max(at), 1, 'health', jsonb_object_agg(kind, state) FROM (
    SELECT DISTINCT ON (instance_uid, kind) instance_uid, kind, at,
        jsonb_build_object('at', to_char(at AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.MS\"Z\"'), 'node', 1, 'body', body,
            'order', jsonb_build_array(fence, (extract(epoch FROM at) * 1000)::bigint, seq, replace(stream::text, '-', ''))) AS state
    FROM agent_status_history ORDER BY instance_uid, kind, at DESC) AS newest
GROUP BY instance_uid ON CONFLICT (instance_uid) DO UPDATE SET state = excluded.state";

async fn create_partition(client: &Client, at: WallTime) -> anyhow::Result<()> {
    let day = ampora_storage_history::postgres::days::Day::of(at);
    let (name, next) = (day.partition_name(), day.after(1));
    let sql = format!(
        "CREATE TABLE IF NOT EXISTS {name} PARTITION OF agent_status_history \
         FOR VALUES FROM ('{day} 00:00+00') TO ('{next} 00:00+00')"
    );
    Ok(client.batch_execute(&sql).await?)
}

/// Returns sizes in bytes: of an event's row, of its index entries, and of an agent's latest state.
pub(crate) async fn sizes(client: &Client) -> anyhow::Result<Value> {
    let sql = "\
SELECT (SELECT count(*) FROM agent_status_history),
       (SELECT sum(pg_table_size(inhrelid))::bigint FROM pg_inherits WHERE inhparent = 'agent_status_history'::regclass),
       (SELECT sum(pg_indexes_size(inhrelid))::bigint FROM pg_inherits WHERE inhparent = 'agent_status_history'::regclass),
       (SELECT count(*) FROM agent_latest), pg_total_relation_size('agent_latest'),
       (SELECT avg(pg_column_size(body))::bigint FROM (SELECT body FROM agent_status_history LIMIT 100000) AS few)";
    let row = client.query_one(sql, &[]).await?;
    let number = |at: usize| row.get::<_, i64>(at) as f64;
    Ok(json!({
        "events": number(0),
        "table_bytes_per_event": (number(1) / number(0)).round(),
        "index_bytes_per_event": (number(2) / number(0)).round(),
        "body_bytes": number(5),
        "latest_bytes_per_agent": (number(4) / number(3)).round(),
    }))
}
