//! Writes the table `agent_latest`, which holds every agent's newest event of each kind. The result does not depend on
//! the order in which nodes write.
//!
//! Events are compared by fence, then time, sequence number and stream. The fence is a number that grows whenever an
//! agent gets a new owner. An event with a higher fence is newer, regardless of the wall clocks of the nodes. Each
//! cluster numbers its own fences, so the number of the cluster is compared first: events of a new cluster are newer
//! than those of its predecessor.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use tokio_postgres::types::Type;

use super::jsonb::Jsonb;
use super::repair::BatchBodies;
use super::rows::{Parameter, get};
use super::storable::unescaped;
use super::{Error, PooledConnection, Purpose, Transaction, cursor, days, pool};
use crate::event::{Event, EventKind, SpooledEvent, StreamId};
use crate::export::Batch;
use crate::spool::Stream;

/// Merges new events into the state of each agent, keeping the newer event of each kind.
///
/// `was` is the existing row. `head` is true if the newest of the new events is newer than all existing ones. `stale`
/// lists the kinds whose existing event is at least as new as the new one.
///
/// Rows are locked in the order of their keys, which prevents deadlocks between writers.
const UPSERT: &str = "\
INSERT INTO agent_latest AS was (instance_uid, at, node_id, kind, state, document)
SELECT * FROM unnest($1, $2, $3, $4, $5, $6) AS x ORDER BY 1
ON CONFLICT (instance_uid) DO UPDATE SET (at, node_id, kind, state, document) = (
    SELECT CASE WHEN head THEN excluded.at ELSE was.at END,
           CASE WHEN head THEN excluded.node_id ELSE was.node_id END,
           CASE WHEN head THEN excluded.kind ELSE was.kind END,
           was.state || (excluded.state - stale),
           CASE WHEN excluded.state ? 'effective_config' AND NOT 'effective_config' = ANY (stale)
                THEN excluded.document ELSE was.document END
    FROM (SELECT was.state #> ARRAY[was.kind, 'order']
                     < excluded.state #> ARRAY[excluded.kind, 'order'] AS head,
                 ARRAY (SELECT n.key FROM jsonb_each(excluded.state) AS n
                        WHERE was.state #> ARRAY[n.key, 'order'] >= n.value -> 'order') AS stale
         ) AS compared)";

/// The sort key of an agent's events within a batch: fence, time and sequence number.
type EventRank = (Fence, WallTime, u64);

fn rank(spooled: &SpooledEvent) -> EventRank {
    (spooled.event.fence, spooled.event.at, spooled.seq)
}

/// Writes the newest event of each agent and kind in `batch`. Returns the new cursor.
///
/// The *cursor* is the sequence number up to which the stream has been written. Events up to it are skipped.
///
/// `lineage` is the number of the cluster, see [`super::lineage::number`].
///
/// # Errors
/// Fails if a query fails. The batch was then written completely or not at all.
pub async fn write_latest(connection: &mut PooledConnection, batch: &Batch<'_>, lineage: u64) -> Result<u64, Error> {
    let mut bodies = BatchBodies::of(batch.events);
    loop {
        match try_write(connection, batch, &bodies, lineage).await {
            Ok(seq) => return Ok(seq),
            Err(error) => bodies.repair(connection, error).await?,
        }
    }
}

async fn try_write(
    connection: &mut PooledConnection,
    batch: &Batch<'_>,
    bodies: &BatchBodies<'_>,
    lineage: u64,
) -> Result<u64, Error> {
    let key = cursor::latest_key(batch.stream.id);
    let tx = connection.begin(Purpose::Write).await?;
    let position = cursor::lock(&tx, &key).await?;
    if cursor::should_skip_batch(position, batch) {
        return Ok(position);
    }
    upsert(&tx, batch, bodies, lineage, position).await?;
    cursor::advance(&tx, &key, batch.upto, Some(lineage)).await?;
    tx.commit().await?;
    Ok(batch.upto)
}

/// Writes the newest event of each agent and kind among those of `batch` whose number is above `after`.
async fn upsert(
    tx: &Transaction<'_>,
    batch: &Batch<'_>,
    bodies: &BatchBodies<'_>,
    lineage: u64,
    after: u64,
) -> Result<(), Error> {
    // For each agent and kind, the index of the newest event in the batch.
    let mut agents = BTreeMap::<InstanceUid, BTreeMap<EventKind, usize>>::new();
    for (index, spooled) in batch.events.iter().enumerate() {
        if spooled.seq <= after || spooled.seq > batch.upto {
            continue;
        }
        let kinds = agents.entry(spooled.event.agent).or_default();
        let newest = kinds.entry(spooled.event.kind).or_insert(index);
        if rank(&batch.events[*newest]) < rank(spooled) {
            *newest = index;
        }
    }
    if !agents.is_empty() {
        let rows = Rows::of(batch, bodies, lineage, &agents);
        tx.execute("latest", UPSERT, &rows.parameters()).await?;
    }
    Ok(())
}

/// Writes events that belong to no stream, because they only restate what the fleet knows. Stored events that are newer stay.
///
/// # Errors
/// Fails if a query fails. The events were then written completely or not at all.
pub async fn write_corrections(
    connection: &mut PooledConnection,
    node: NodeId,
    events: Vec<Event>,
    lineage: u64,
) -> Result<(), Error> {
    let events = Vec::from_iter((1..).zip(events).map(|(seq, event)| SpooledEvent { seq, event }));
    let batch =
        Batch { stream: Stream { id: StreamId(0), node }, from: 0, upto: u64::MAX, events: &events, documents: &[] };
    let mut bodies = BatchBodies::of(&events);
    loop {
        let attempt = async {
            let tx = connection.begin(Purpose::Write).await?;
            upsert(&tx, &batch, &bodies, lineage, 0).await?;
            tx.commit().await
        };
        match attempt.await {
            Ok(()) => return Ok(()),
            Err(error) => bodies.repair(connection, error).await?,
        }
    }
}

/// The parts of a row of `agent_latest` that can be compared with the fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LatestState {
    pub agent: InstanceUid,
    /// The number of the cluster that wrote the newest event.
    pub lineage: u64,
    /// The fence of the newest event.
    pub fence: Fence,
    /// The time of the newest event.
    pub at: WallTime,
    /// Whether the newest event is anything but a disconnect.
    pub is_connected: bool,
    /// Whether a connect is stored, and no later disconnect.
    pub has_connect: bool,
    /// The body of the description, as JSON.
    pub description: Option<String>,
    pub healthy: Option<bool>,
    /// The hash and the status of the remote configuration, separated by a space.
    pub config_status: Option<String>,
    /// The keyed hash of the effective configuration.
    pub effective_hash: Option<String>,
}

const SELECT_STATES: &str = "\
SELECT instance_uid, (state #>> ARRAY[kind, 'order', '0'])::bigint, (state #>> ARRAY[kind, 'order', '1'])::bigint, at,
       kind <> 'disconnected',
       coalesce(state #> '{connected,order}' > state #> '{disconnected,order}', state ? 'connected'),
       state #>> '{description,body}', state #>> '{health,body,healthy}' = 'true',
       (state #>> '{config_status,body,hash}') || ' ' || (state #>> '{config_status,body,status}'),
       state #>> '{effective_config,body,hash}'
FROM agent_latest WHERE instance_uid > $1 ORDER BY 1 LIMIT $2";

/// Returns up to `limit` rows whose UIDs follow `after`, in the order of the UIDs.
///
/// # Errors
/// Fails if the query fails.
pub async fn read_states(
    connection: &mut PooledConnection,
    after: InstanceUid,
    limit: u16,
) -> Result<Vec<LatestState>, Error> {
    let tx = connection.begin(Purpose::Read).await?;
    let limit = i64::from(limit);
    let rows = tx.query("latest_states", SELECT_STATES, &[(&after, Type::UUID), (&limit, Type::INT8)]).await?;
    let to_state = |row| {
        Ok(LatestState {
            agent: get(row, 0)?,
            lineage: get::<i64>(row, 1)?.cast_unsigned(),
            fence: Fence(get::<i64>(row, 2)?.cast_unsigned()),
            at: days::to_wall_time(get(row, 3)?),
            is_connected: get(row, 4)?,
            has_connect: get(row, 5)?,
            description: get::<Option<String>>(row, 6)?.map(unescaped),
            healthy: get(row, 7)?,
            config_status: get(row, 8)?,
            effective_hash: get(row, 9)?,
        })
    };
    rows.iter().map(to_state).collect()
}

/// Returns the path of the table's file on the server. It changes whenever the table is truncated, or restored from a dump.
///
/// # Errors
/// Fails if the query fails.
pub async fn file_path(connection: &mut PooledConnection) -> Result<String, Error> {
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("schema", "SELECT pg_relation_filepath('agent_latest')", &[]).await?;
    pool::single_value(&rows, "schema")
}

/// The columns of the rows to write.
#[derive(Default)]
struct Rows<'a> {
    agents: Vec<InstanceUid>,
    at: Vec<std::time::SystemTime>,
    nodes: Vec<i64>,
    kinds: Vec<&'static str>,
    states: Vec<Jsonb<String>>,
    documents: Vec<Option<&'a [u8]>>,
}

impl<'a> Rows<'a> {
    fn of(
        batch: &Batch<'a>,
        bodies: &BatchBodies<'_>,
        lineage: u64,
        agents: &BTreeMap<InstanceUid, BTreeMap<EventKind, usize>>,
    ) -> Self {
        let events = batch.events;
        let node = batch.stream.node;
        let mut rows = Self::default();
        for (agent, kinds) in agents {
            let newest = kinds.values().max_by_key(|index| rank(&events[**index]));
            let Some(newest) = newest.map(|index| &events[*index].event) else {
                continue;
            };
            let configuration = kinds.get(&EventKind::EffectiveConfig);
            let document = configuration.and_then(|index| events[*index].event.document.as_ref());
            rows.agents.push(*agent);
            rows.at.push(days::to_system_time(newest.at));
            rows.nodes.push(node.0.cast_signed());
            rows.kinds.push(newest.kind.as_str());
            rows.states.push(Jsonb(state_json(batch, bodies, lineage, kinds)));
            rows.documents.push(document.map(|hash| &hash.0[..]));
        }
        rows
    }

    fn parameters(&self) -> [Parameter<'_>; 6] {
        [
            (&self.agents, Type::UUID_ARRAY),
            (&self.at, Type::TIMESTAMPTZ_ARRAY),
            (&self.nodes, Type::INT8_ARRAY),
            (&self.kinds, Type::TEXT_ARRAY),
            (&self.states, Type::JSONB_ARRAY),
            (&self.documents, Type::BYTEA_ARRAY),
        ]
    }
}

/// Returns the `state` column of one agent. `kinds` maps each kind to the index of its newest event in the batch.
fn state_json(batch: &Batch<'_>, bodies: &BatchBodies<'_>, lineage: u64, kinds: &BTreeMap<EventKind, usize>) -> String {
    let mut state = String::from("{");
    for (kind, index) in kinds {
        let spooled = &batch.events[*index];
        let stream = batch.stream;
        let event = &spooled.event;
        let comma = if state.len() > 1 { "," } else { "" };
        let _ = write!(
            state,
            "{comma}\"{}\":{{\"at\":\"{}\",\"node\":{},\"order\":[{},{},{},{},\"{}\"],\"body\":{}}}",
            kind.as_str(),
            rfc3339(event.at),
            stream.node.0.cast_signed(),
            lineage,
            event.fence.0,
            event.at.as_ms(),
            spooled.seq,
            stream.id,
            bodies.body(*index, event.at),
        );
    }
    state.push('}');
    state
}
