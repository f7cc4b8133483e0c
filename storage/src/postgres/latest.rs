//! Writes `agent_latest`: the newest event of each kind of every agent, independent of the order in which nodes
//! write.
//!
//! Events are compared by fence, then time, sequence number and stream. The fence is a number that grows whenever an
//! agent gets a new owner. An event with a higher fence is newer, regardless of the wall clocks of the nodes. Each
//! cluster numbers its own fences, so the number of the cluster is compared first: events of a new cluster are newer
//! than those of its predecessor.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use tokio_postgres::types::Type;

use super::jsonb::Jsonb;
use super::repair::BatchBodies;
use super::rows::Parameter;
use super::{Error, PooledConnection, Purpose, cursor, days};
use crate::history::event::{EventKind, SpooledEvent};
use crate::history::export::Batch;
use ampora_raft::ids::{Fence, InstanceUid};

/// Merges the state kind by kind. `was` is the existing row. Rows are locked in the order of the key, which prevents
/// deadlocks between writers.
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
type EventRank = (Fence, u64, u64);

fn rank(spooled: &SpooledEvent) -> EventRank {
    (spooled.event.fence, spooled.event.at_ms, spooled.seq)
}

/// Writes the newest event per agent and kind of a batch, skipping events up to the cursor. Returns the new cursor.
///
/// `lineage` is the number of the cluster, see [`super::lineage::number`].
///
/// # Errors
/// Fails if a query fails. The batch was then written completely or not at all.
pub async fn write_latest(
    connection: &mut PooledConnection,
    batch: &Batch<'_>,
    lineage: u64,
) -> Result<u64, Error> {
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
    let mut agents = BTreeMap::<InstanceUid, BTreeMap<EventKind, usize>>::new();
    for (at, spooled) in batch.events.iter().enumerate() {
        if spooled.seq <= position || spooled.seq > batch.upto {
            continue;
        }
        let kinds = agents.entry(spooled.event.agent).or_default();
        let newest = kinds.entry(spooled.event.kind).or_insert(at);
        if rank(&batch.events[*newest]) < rank(spooled) {
            *newest = at;
        }
    }
    if !agents.is_empty() {
        let rows = Rows::of(batch, bodies, lineage, &agents);
        let parameters = rows.parameters();
        tx.execute("latest", UPSERT, &parameters).await?;
    }
    cursor::advance(&tx, &key, batch.upto, Some(lineage)).await?;
    tx.commit().await?;
    Ok(batch.upto)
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
        let (events, node) = (batch.events, batch.stream.node);
        let mut rows = Self::default();
        for (agent, kinds) in agents {
            let newest = kinds.values().max_by_key(|at| rank(&events[**at]));
            let Some(newest) = newest.map(|at| &events[*at].event) else {
                continue;
            };
            let configuration = kinds.get(&EventKind::EffectiveConfig);
            let document = configuration.and_then(|at| events[*at].event.document.as_ref());
            rows.agents.push(*agent);
            rows.at.push(days::to_system_time(newest.at_ms));
            rows.nodes.push(node.0.cast_signed());
            rows.kinds.push(newest.kind.as_str());
            rows.states
                .push(Jsonb(state_json(batch, bodies, lineage, kinds)));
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

fn state_json(
    batch: &Batch<'_>,
    bodies: &BatchBodies<'_>,
    lineage: u64,
    kinds: &BTreeMap<EventKind, usize>,
) -> String {
    let mut state = String::from("{");
    for (kind, at) in kinds {
        let (spooled, stream) = (&batch.events[*at], batch.stream);
        let event = &spooled.event;
        let comma = if state.len() > 1 { "," } else { "" };
        let _ = write!(
            state,
            "{comma}\"{}\":{{\"at\":\"{}\",\"node\":{},\"order\":[{},{},{},{},\"{}\"],\"body\":{}}}",
            kind.as_str(),
            days::text(event.at_ms),
            stream.node.0.cast_signed(),
            lineage,
            event.fence.0,
            event.at_ms,
            spooled.seq,
            stream.id,
            bodies.body(*at, event.at_ms),
        );
    }
    state.push('}');
    state
}
