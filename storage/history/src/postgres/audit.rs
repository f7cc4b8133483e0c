//! Writes audit records to `audit_events` and reads them. A record is identified by its hash.
//!
//! Records are numbered per *lineage*, the random ID of one continuous history of a cluster.

use std::sync::Arc;
use std::time::SystemTime;

use ampora_fleet::records::{AuditRecord, AuditSubject};
use ampora_time::{DeadlineTime, WallTime};
use serde_json::Value;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::data_errors::bigint;
use super::jsonb::Jsonb;
use super::lease::LeaseFence;
use super::rows::{Columns, CursorMove, Parameter, TextEncoding, get, put};
use super::storable::unescaped;
use super::{Error, PooledConnection, Purpose, cursor, days};
use crate::query::PAGE_MAX;

/// Writes those `records` that are not exported yet, and returns the new cursor.
///
/// The cursor is the number of the last exported record of the lineage. `records` must be sorted by number.
///
/// # Errors
/// Fails if a query fails, or with [`Error::StaleFence`] or [`Error::CursorMovedBack`].
///
/// Some records may have been written then, but the cursor has not moved.
pub async fn write_audit(
    connection: &mut PooledConnection,
    lease_fence: LeaseFence,
    cursor_move: CursorMove,
    records: &[Arc<AuditRecord>],
) -> Result<u64, Error> {
    let lineage = lease_fence.lineage;
    let key = cursor::audit_key(lineage);
    let tx = connection.begin(Purpose::Read).await?;
    let exported_seq = cursor::read(&tx, &key).await?;
    drop(tx);
    let first = records.partition_point(|record| record.seq <= exported_seq);
    let rows: Vec<_> = records[first..].iter().map(|record| (lineage, Arc::clone(record))).collect();
    if exported_seq >= cursor_move.upto {
        return Ok(exported_seq);
    }
    put::<AuditColumns>(connection, lease_fence, &key, cursor_move, &rows).await?;
    Ok(cursor_move.upto)
}

/// The columns of the rows to write.
#[derive(Default)]
struct AuditColumns {
    hashes: Vec<Vec<u8>>,
    lineages: Vec<uuid::Uuid>,
    /// `seq`, `log_index` and `deadline_ms`.
    numbers: [Vec<i64>; 3],
    at: Vec<SystemTime>,
    /// `actor`, `from_address`, `request_id`, `action` and `target`.
    texts: [Vec<String>; 5],
    /// `before` and `after`.
    json_values: [Vec<Jsonb<String>>; 2],
    previous_hashes: Vec<Vec<u8>>,
}

impl Columns for AuditColumns {
    type Row = (u128, Arc<AuditRecord>);

    const NAME: &'static str = "audit";

    const INSERT: &'static str = "\
INSERT INTO audit_events (hash, lineage, seq, log_index, deadline_ms, at, actor, from_address, request_id, action,
                          target, before, after, previous)
SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14) AS x ORDER BY 1
ON CONFLICT (hash) DO NOTHING";

    fn from_rows(rows: &[Self::Row], encoding: TextEncoding) -> Result<Self, Error> {
        let mut columns = Self::default();
        for (lineage, record) in rows {
            columns.hashes.push(record.hash.to_vec());
            columns.lineages.push(uuid::Uuid::from_u128(*lineage));
            for (column, number) in
                columns.numbers.iter_mut().zip([record.seq, record.index, record.deadline_time.as_ms()])
            {
                column.push(bigint(number)?);
            }
            columns.at.push(days::to_system_time(record.at));
            let texts = [&record.actor, &record.from, &record.request_id, &record.action, &record.target];
            for (column, text) in columns.texts.iter_mut().zip(texts) {
                column.push(encoding.text(text).into_owned());
            }
            for (column, json) in columns.json_values.iter_mut().zip([&record.before, &record.after]) {
                column.push(Jsonb(encoding.json(json).into_owned()));
            }
            columns.previous_hashes.push(record.previous.to_vec());
        }
        Ok(columns)
    }

    fn parameters(&self) -> Vec<Parameter<'_>> {
        let mut parameters: Vec<Parameter<'_>> =
            vec![(&self.hashes, Type::BYTEA_ARRAY), (&self.lineages, Type::UUID_ARRAY)];
        for column in &self.numbers {
            parameters.push((column, Type::INT8_ARRAY));
        }
        parameters.push((&self.at, Type::TIMESTAMPTZ_ARRAY));
        for column in &self.texts {
            parameters.push((column, Type::TEXT_ARRAY));
        }
        for column in &self.json_values {
            parameters.push((column, Type::JSONB_ARRAY));
        }
        parameters.push((&self.previous_hashes, Type::BYTEA_ARRAY));
        parameters
    }
}

/// The position of a record among those of all lineages. Records are sorted newest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditPosition {
    pub at: WallTime,
    pub lineage: u128,
    pub seq: u64,
}

/// A query for a page of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditQuery {
    /// Only records whose actor (the name of an API token) is exactly this.
    pub actor: Option<String>,
    /// Only records with exactly this action.
    pub action: Option<String>,
    /// Only records with exactly this target.
    pub target: Option<String>,
    /// Earliest wall time, inclusive.
    pub since: Option<WallTime>,
    /// Latest wall time, exclusive.
    pub until: Option<WallTime>,
    /// Only records older than this position. To get the next page, pass the position of the last record returned.
    pub below: Option<AuditPosition>,
    /// Maximum number of records in the page, up to [`PAGE_MAX`].
    pub limit: u16,
}

const SELECT_PAGE: &str = "\
SELECT lineage, seq, log_index, deadline_ms, at, actor, from_address, request_id, action, target, before, after,
       previous, hash
FROM audit_events
WHERE at >= $1 AND at < $2 AND (at, lineage, seq) < ($3, $4, $5)
  AND ($6::text IS NULL OR actor = $6) AND ($7::text IS NULL OR action = $7) AND ($8::text IS NULL OR target = $8)
ORDER BY at DESC, lineage DESC, seq DESC LIMIT $9";

/// Returns records with their lineage, newest first. Their JSON is converted back to its canonical form, so that
/// their hashes can be verified.
///
/// # Errors
/// Fails if the query fails.
pub async fn audit(connection: &mut PooledConnection, query: &AuditQuery) -> Result<Vec<(u128, AuditRecord)>, Error> {
    let above_all = AuditPosition { at: WallTime::MAX, lineage: u128::MAX, seq: u64::MAX };
    let AuditPosition { at, lineage, seq } = query.below.unwrap_or(above_all);
    let since = days::to_system_time(query.since.unwrap_or_default());
    let until = days::to_system_time(query.until.unwrap_or(WallTime::MAX));
    let at = days::to_system_time(at);
    let lineage = uuid::Uuid::from_u128(lineage);
    let seq = bigint(seq).unwrap_or(i64::MAX);
    let limit = i64::from(query.limit).min(PAGE_MAX as i64);
    let parameters: [Parameter<'_>; 9] = [
        (&since, Type::TIMESTAMPTZ),
        (&until, Type::TIMESTAMPTZ),
        (&at, Type::TIMESTAMPTZ),
        (&lineage, Type::UUID),
        (&seq, Type::INT8),
        (&query.actor, Type::TEXT),
        (&query.action, Type::TEXT),
        (&query.target, Type::TEXT),
        (&limit, Type::INT8),
    ];
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("audit_page", SELECT_PAGE, &parameters).await?;
    rows.iter().map(record_from_row).collect()
}

const SELECT_HASH: &str = "\
SELECT hash FROM audit_events WHERE lineage = $1 AND seq = $2 ORDER BY at DESC LIMIT 1";

/// Returns the hash of a record, or `None` if the record does not exist or no longer exists.
///
/// # Errors
/// Fails if the query fails.
pub async fn hash_of(connection: &mut PooledConnection, lineage: u128, seq: u64) -> Result<Option<[u8; 32]>, Error> {
    let lineage = uuid::Uuid::from_u128(lineage);
    let seq = bigint(seq)?;
    let parameters: [Parameter<'_>; 2] = [(&lineage, Type::UUID), (&seq, Type::INT8)];
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("audit_hash", SELECT_HASH, &parameters).await?;
    let Some(row) = rows.first() else {
        return Ok(None);
    };
    let bytes: &[u8] = get(row, 0)?;
    Ok(bytes.try_into().ok())
}

fn record_from_row(row: &Row) -> Result<(u128, AuditRecord), Error> {
    let number = |at: usize| get::<i64>(row, at).map(i64::cast_unsigned);
    let text = |at: usize| get::<&str>(row, at).map(Into::into);
    let json = |at: usize| get::<Jsonb<String>>(row, at).map(|stored| canonical_json(stored.0));
    let hash = |at: usize| -> Result<[u8; 32], Error> {
        let bytes: &[u8] = get(row, at)?;
        Ok(bytes.try_into().unwrap_or_default())
    };
    let lineage: uuid::Uuid = get(row, 0)?;
    let record = AuditRecord {
        seq: number(1)?,
        index: number(2)?,
        deadline_time: DeadlineTime::from_ms(number(3)?),
        at: days::to_wall_time(get(row, 4)?),
        actor: text(5)?,
        from: text(6)?,
        request_id: text(7)?,
        action: text(8)?,
        target: text(9)?,
        before: json(10)?.into(),
        after: json(11)?.into(),
        previous: hash(12)?,
        hash: hash(13)?,
        team: None,
        subject: AuditSubject::default(),
    };
    Ok((lineage.as_u128(), record))
}

/// Returns JSON in the form in which the fleet writes it into records: sorted keys, no whitespace.
fn canonical_json(stored: String) -> String {
    let json = unescaped(stored);
    serde_json::from_str::<Value>(&json).map_or(json, |value| {
        let mut text = String::new();
        write_canonical(&value, &mut text);
        text
    })
}

fn write_canonical(value: &Value, text: &mut String) {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            text.push_str(&value.to_string());
        }
        Value::Array(items) => {
            text.push('[');
            for (at, item) in items.iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "," });
                write_canonical(item, text);
            }
            text.push(']');
        }
        Value::Object(fields) => {
            let mut sorted: Vec<_> = fields.iter().collect();
            sorted.sort_by_key(|(key, _)| *key);
            text.push('{');
            for (at, (key, field)) in sorted.into_iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "," });
                text.push_str(&Value::from(key.as_str()).to_string());
                text.push(':');
                write_canonical(field, text);
            }
            text.push('}');
        }
    }
}
