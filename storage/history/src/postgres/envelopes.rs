//! Writes finished deliveries to `dispatch_envelopes` and reads them.
//!
//! A delivery is one agent's share of a *dispatch*, such as a restart. A row is identified by the dispatch, the agent
//! and the time at which the delivery was queued.

use std::time::SystemTime;

use ampora_ids::{ConfigHash, DispatchId, Fence, InstanceUid, NodeId};
use ampora_time::WallTime;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::data_errors::bigint;
use super::lease::LeaseFence;
use super::rows::{Columns, CursorMove, Parameter, TextEncoding, get, put};
use super::{Error, PooledConnection, Purpose, cursor, days};
use crate::query::PAGE_MAX;

/// A finished delivery. Times are wall times in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedDelivery {
    pub dispatch: DispatchId,
    pub agent: InstanceUid,
    /// The name of the requested action, such as `restart`.
    pub action: String,
    /// The name of the token that requested it.
    pub created_by: String,
    /// The name of the final state, such as `succeeded`.
    pub state: String,
    /// The reason of a failure.
    pub error: Option<String>,
    /// When it was queued.
    pub queued_at: WallTime,
    /// When it was sent.
    pub sent_at: Option<WallTime>,
    /// When it finished.
    pub finished_at: WallTime,
    /// The node that sent the delivery, and the fence of its session.
    pub sent_by: Option<(NodeId, Fence)>,
    /// The configuration that was sent.
    pub config_hash: Option<ConfigHash>,
}

/// Writes finished deliveries of a lineage and moves its cursor. The caller defines what the cursor counts.
///
/// # Errors
/// Fails if a query fails, or with [`Error::StaleFence`] or [`Error::CursorMovedBack`].
/// Some rows may have been written then, but the cursor has not moved.
pub async fn write_deliveries(
    connection: &mut PooledConnection,
    lease_fence: LeaseFence,
    cursor_move: CursorMove,
    deliveries: &[FinishedDelivery],
) -> Result<(), Error> {
    let lineage = lease_fence.lineage;
    let rows: Vec<_> = deliveries.iter().map(|delivery| (lineage, delivery.clone())).collect();
    let key = cursor::dispatch_key(lineage);
    put::<DeliveryColumns>(connection, lease_fence, &key, cursor_move, &rows).await
}

/// The columns of the rows to write.
#[derive(Default)]
struct DeliveryColumns {
    dispatches: Vec<i64>,
    agents: Vec<InstanceUid>,
    queued: Vec<SystemTime>,
    lineages: Vec<uuid::Uuid>,
    /// The columns `action`, `created_by` and `state`.
    texts: [Vec<String>; 3],
    errors: Vec<Option<String>>,
    sent: Vec<Option<SystemTime>>,
    finished: Vec<SystemTime>,
    nodes: Vec<Option<i64>>,
    fences: Vec<Option<i64>>,
    hashes: Vec<Option<Vec<u8>>>,
}

impl Columns for DeliveryColumns {
    type Row = (u128, FinishedDelivery);

    const NAME: &'static str = "envelopes";

    const INSERT: &'static str = "\
INSERT INTO dispatch_envelopes (dispatch_id, instance_uid, queued_at, lineage, action, created_by, state, error,
                                sent_at, finished_at, node_id, fence, config_hash)
SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13) AS x ORDER BY 1, 2, 3
ON CONFLICT (dispatch_id, instance_uid, queued_at) DO NOTHING";

    fn from_rows(rows: &[Self::Row], encoding: TextEncoding) -> Result<Self, Error> {
        let mut columns = Self::default();
        for (lineage, delivery) in rows {
            columns.dispatches.push(bigint(delivery.dispatch.0)?);
            columns.agents.push(delivery.agent);
            columns.queued.push(days::to_system_time(delivery.queued_at));
            columns.lineages.push(uuid::Uuid::from_u128(*lineage));
            let texts = [&delivery.action, &delivery.created_by, &delivery.state];
            for (column, text) in columns.texts.iter_mut().zip(texts) {
                column.push(encoding.text(text).into_owned());
            }
            columns.errors.push(delivery.error.as_ref().map(|text| encoding.text(text).into_owned()));
            columns.sent.push(delivery.sent_at.map(days::to_system_time));
            columns.finished.push(days::to_system_time(delivery.finished_at));
            columns.nodes.push(delivery.sent_by.map(|(node, _)| node.0.cast_signed()));
            let fence = delivery.sent_by.map(|(_, fence)| bigint(fence.0));
            columns.fences.push(fence.transpose()?);
            columns.hashes.push(delivery.config_hash.map(|hash| hash.0.to_vec()));
        }
        Ok(columns)
    }

    fn parameters(&self) -> Vec<Parameter<'_>> {
        let [action, created_by, state] = &self.texts;
        vec![
            (&self.dispatches, Type::INT8_ARRAY),
            (&self.agents, Type::UUID_ARRAY),
            (&self.queued, Type::TIMESTAMPTZ_ARRAY),
            (&self.lineages, Type::UUID_ARRAY),
            (action, Type::TEXT_ARRAY),
            (created_by, Type::TEXT_ARRAY),
            (state, Type::TEXT_ARRAY),
            (&self.errors, Type::TEXT_ARRAY),
            (&self.sent, Type::TIMESTAMPTZ_ARRAY),
            (&self.finished, Type::TIMESTAMPTZ_ARRAY),
            (&self.nodes, Type::INT8_ARRAY),
            (&self.fences, Type::INT8_ARRAY),
            (&self.hashes, Type::BYTEA_ARRAY),
        ]
    }
}

const SELECT_PAGE: &str = "\
SELECT dispatch_id, instance_uid, action, created_by, state, error, queued_at, sent_at, finished_at, node_id, fence,
       config_hash
FROM dispatch_envelopes
WHERE instance_uid = $1 AND finished_at <= $2 AND (finished_at, dispatch_id) < ($2, $3)
ORDER BY finished_at DESC, dispatch_id DESC LIMIT $4";

/// Returns finished deliveries to one agent, newest first. To get the next page, pass the `finished_at` and
/// `dispatch` of the previous page's last item as `below`.
///
/// # Errors
/// Fails if the query fails.
pub async fn read_deliveries(
    connection: &mut PooledConnection,
    agent: InstanceUid,
    below: Option<(WallTime, DispatchId)>,
    limit: u16,
) -> Result<Vec<FinishedDelivery>, Error> {
    let (finished_at, dispatch) = below.unwrap_or((WallTime::MAX, DispatchId(u64::MAX)));
    let finished = days::to_system_time(finished_at);
    let dispatch = bigint(dispatch.0).unwrap_or(i64::MAX);
    let limit = i64::from(limit).min(PAGE_MAX as i64);
    let parameters: [Parameter<'_>; 4] =
        [(&agent, Type::UUID), (&finished, Type::TIMESTAMPTZ), (&dispatch, Type::INT8), (&limit, Type::INT8)];
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("envelopes_page", SELECT_PAGE, &parameters).await?;
    rows.iter().map(delivery_from_row).collect()
}

fn delivery_from_row(row: &Row) -> Result<FinishedDelivery, Error> {
    let number = |at: usize| get::<i64>(row, at).map(i64::cast_unsigned);
    let node: Option<i64> = get(row, 9)?;
    let fence: Option<i64> = get(row, 10)?;
    let to_owner = |node: i64, fence: i64| (NodeId(node.cast_unsigned()), Fence(fence.cast_unsigned()));
    let hash: Option<&[u8]> = get(row, 11)?;
    let hash = hash.and_then(|bytes| bytes.try_into().ok());
    Ok(FinishedDelivery {
        dispatch: DispatchId(number(0)?),
        agent: get(row, 1)?,
        action: get(row, 2)?,
        created_by: get(row, 3)?,
        state: get(row, 4)?,
        error: get(row, 5)?,
        queued_at: days::to_wall_time(get(row, 6)?),
        sent_at: get::<Option<_>>(row, 7)?.map(days::to_wall_time),
        finished_at: days::to_wall_time(get(row, 8)?),
        sent_by: node.zip(fence).map(|(node, fence)| to_owner(node, fence)),
        config_hash: hash.map(ConfigHash),
    })
}
