//! Queries of history in Postgres: pages of one agent, documents, and the state of the fleet at a past time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::SystemTime;

use ampora_ids::{BodyHash, Fence, InstanceUid, NodeId};
use ampora_time::WallTime;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::data_errors::bigint;
use super::jsonb::Jsonb;
use super::rows::{Parameter, get};
use super::storable::unescaped;
use super::{Error, PooledConnection, Purpose, days};
use crate::event::{EventKind, StreamId};
use crate::query::{AgentSnapshot, Item, PAGE_MAX, Position, Query};

/// Selects a page of one agent's events. The separate conditions on `at` let Postgres skip partitions, which the row
/// comparison alone would not.
const SELECT_PAGE: &str = "\
SELECT at, stream, seq, node_id, kind, body, fence FROM agent_status_history
WHERE instance_uid = $1 AND at >= $2 AND at < $3 AND (at, stream, seq) < ($4, $5, $6)
ORDER BY at DESC, stream DESC, seq DESC LIMIT $7";

/// Reads the newest events of each kind from the index, then merges them.
const SELECT_PAGE_BY_KINDS: &str = "\
SELECT h.* FROM unnest($8) AS k (kind) CROSS JOIN LATERAL (
    SELECT at, stream, seq, node_id, kind, body, fence FROM agent_status_history AS h
    WHERE h.instance_uid = $1 AND h.kind = k.kind AND at >= $2 AND at < $3
      AND (at, stream, seq) < ($4, $5, $6)
    ORDER BY at DESC, stream DESC, seq DESC LIMIT $7) AS h
ORDER BY at DESC, stream DESC, seq DESC LIMIT $7";

/// Returns a page of the history of one agent, newest first.
///
/// # Errors
/// Fails if the query fails.
pub async fn history(connection: &mut PooledConnection, query: &Query) -> Result<Vec<Item>, Error> {
    let end = Position { at: WallTime::MAX, stream: StreamId(u128::MAX), seq: u64::MAX };
    let below = query.below.unwrap_or(end);
    let before = query.until.unwrap_or(WallTime::MAX);
    let before = before.min(below.at + 1);
    let since = days::to_system_time(query.since.unwrap_or_default());
    let before = days::to_system_time(before);
    let below_at = days::to_system_time(below.at);
    let stream = uuid::Uuid::from_u128(below.stream.0);
    let seq = bigint(below.seq).unwrap_or(i64::MAX);
    // allow one extra item, from which the caller learns whether another page follows
    let limit = i64::from(query.limit).min(PAGE_MAX as i64 + 1);
    let mut kinds: Vec<_> = query.kinds.iter().map(|kind| kind.as_str()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    let mut parameters: Vec<Parameter<'_>> = vec![
        (&query.agent, Type::UUID),
        (&since, Type::TIMESTAMPTZ),
        (&before, Type::TIMESTAMPTZ),
        (&below_at, Type::TIMESTAMPTZ),
        (&stream, Type::UUID),
        (&seq, Type::INT8),
        (&limit, Type::INT8),
    ];
    let sql = if kinds.is_empty() {
        SELECT_PAGE
    } else {
        parameters.push((&kinds, Type::TEXT_ARRAY));
        SELECT_PAGE_BY_KINDS
    };
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("history_page", sql, &parameters).await?;
    let items = rows.iter().map(item_from_row);
    items.filter_map(Result::transpose).collect()
}

/// Converts a row to an item, or to `None` if its event kind is unknown because a newer release wrote it.
fn item_from_row(row: &Row) -> Result<Option<Item>, Error> {
    let Some(kind) = EventKind::from_name(get(row, 4)?) else {
        return Ok(None);
    };
    let body: Jsonb<String> = get(row, 5)?;
    Ok(Some(Item {
        position: Position {
            at: days::to_wall_time(get(row, 0)?),
            stream: StreamId(get::<uuid::Uuid>(row, 1)?.as_u128()),
            seq: get::<i64>(row, 2)?.cast_unsigned(),
        },
        node: NodeId(get::<i64>(row, 3)?.cast_unsigned()),
        fence: Fence(get::<i64>(row, 6)?.cast_unsigned()),
        kind,
        body: unescaped(body.0),
    }))
}

/// Returns a redacted body that events refer to, as JSON.
///
/// # Errors
/// Fails if the query fails.
pub async fn document(connection: &mut PooledConnection, hash: &BodyHash) -> Result<Option<String>, Error> {
    let sql = "SELECT body FROM history_documents WHERE hash = $1";
    let tx = connection.begin(Purpose::Read).await?;
    let parameters: [Parameter<'_>; 1] = [(&&hash.0[..], Type::BYTEA)];
    let rows = tx.query("document", sql, &parameters).await?;
    let body: Option<Jsonb<String>> = rows.first().map(|row| get(row, 0)).transpose()?;
    Ok(body.map(|body| unescaped(body.0)))
}

/// Returns the times from the oldest to the newest event, or `None` if there are no events.
///
/// # Errors
/// Fails if the query fails.
pub async fn extent(connection: &mut PooledConnection) -> Result<Option<RangeInclusive<WallTime>>, Error> {
    // partitions are small and sorted by time, so each subquery stops at the first non-empty one
    let sql = "SELECT (SELECT at FROM agent_status_history ORDER BY at LIMIT 1),
                      (SELECT at FROM agent_status_history ORDER BY at DESC LIMIT 1)";
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("history_extent", sql, &[]).await?;
    let Some(row) = rows.first() else {
        return Ok(None);
    };
    let oldest: Option<SystemTime> = get(row, 0)?;
    let newest: Option<SystemTime> = get(row, 1)?;
    Ok(oldest.zip(newest).map(|(oldest, newest)| days::to_wall_time(oldest)..=days::to_wall_time(newest)))
}

/// Selects a page of agents, and for each agent and kind the newest event up to a time. That is the event in `agent_latest` if
/// history no longer has an event, or has lost the newest one.
const SELECT_FLEET_AT: &str = "\
SELECT coalesce(n.at, h.at), coalesce(n.stream, h.stream), coalesce(n.seq, h.seq), coalesce(n.node_id, h.node_id),
       k.kind, coalesce(n.body, h.body), coalesce(n.fence, h.fence), a.instance_uid, coalesce(n.lineage, c.lineage, 0)
FROM (SELECT instance_uid, state FROM agent_latest WHERE instance_uid > $1 ORDER BY 1 LIMIT $2) AS a
CROSS JOIN LATERAL jsonb_each(a.state) AS k (kind, newest)
LEFT JOIN LATERAL (
    SELECT at, stream, seq, node_id, body, fence FROM agent_status_history AS h
    WHERE h.instance_uid = a.instance_uid AND h.kind = k.kind AND h.at <= $3
    ORDER BY at DESC, stream DESC, seq DESC LIMIT 1) AS h ON true
LEFT JOIN LATERAL (
    SELECT (newest ->> 'at')::timestamptz AS at, (newest #>> '{order,4}')::uuid AS stream,
           (newest #>> '{order,3}')::bigint AS seq, (newest ->> 'node')::bigint AS node_id,
           newest -> 'body' AS body, (newest #>> '{order,1}')::bigint AS fence,
           (newest #>> '{order,0}')::bigint AS lineage) AS n ON n.at <= $3 AND (h.seq IS NULL OR n.at > h.at)
LEFT JOIN history_cursor AS c ON c.stream = 'events:' || replace(h.stream::text, '-', '')
ORDER BY a.instance_uid, k.kind";

/// Returns a page of the fleet at a past time, and the agent after which the next page starts, or `None` after the
/// last page.
///
/// Agents that were unknown at that time are left out. A page may therefore be shorter than the limit, or even empty,
/// although another page follows.
///
/// # Errors
/// Fails if the query fails.
pub async fn fleet_at(
    connection: &mut PooledConnection,
    time: WallTime,
    after: Option<InstanceUid>,
    limit: u16,
) -> Result<(Vec<AgentSnapshot>, Option<InstanceUid>), Error> {
    let limit = usize::from(limit).min(PAGE_MAX + 1);
    let after = after.unwrap_or(InstanceUid::nil());
    let time = days::to_system_time(time);
    let rows_max = limit as i64;
    let parameters: [Parameter<'_>; 3] = [(&after, Type::UUID), (&rows_max, Type::INT8), (&time, Type::TIMESTAMPTZ)];
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("fleet_at", SELECT_FLEET_AT, &parameters).await?;
    let mut fleet = BTreeMap::<InstanceUid, Vec<(i64, Item)>>::new();
    for row in &rows {
        let events = fleet.entry(get(row, 7)?).or_default();
        // `seq` is NULL if the agent had no event of this kind at that time
        if get::<Option<i64>>(row, 2)?.is_some() {
            let lineage = get(row, 8)?;
            events.extend(item_from_row(row)?.map(|item| (lineage, item)));
        }
    }
    let is_last_page = fleet.len() < limit;
    let last_agent = fleet.last_key_value().map(|(agent, _)| *agent);
    let with_events = fleet.into_iter().filter(|(_, events)| !events.is_empty());
    let snapshots = with_events.map(|(agent, mut items)| {
        items.sort_by_key(|(lineage, item)| (*lineage, item.fence, item.position));
        let items = items.into_iter().map(|(_, item)| item).collect();
        AgentSnapshot { agent, items }
    });
    Ok((snapshots.collect(), if is_last_page { None } else { last_agent }))
}
