//! Writes documents: large bodies, such as configurations, that are stored once and that events refer to by hash.
//!
//! Documents are written before the events, in a transaction of their own. A document without an event does no harm and
//! expires like any other.

use std::collections::{BTreeMap, BTreeSet};

use ampora_ids::BodyHash;
use ampora_time::WallTime;
use tokio_postgres::types::Type;

use super::days;
use super::jsonb::Jsonb;
use super::rows::{Parameter, get};
use super::storable::{escaped, storable};
use super::{Error, PooledConnection, Purpose};
use crate::event::{Document, SpooledEvent};

/// Selects those of the given hashes whose documents are already stored.
const SELECT_EXISTING: &str = "SELECT hash FROM history_documents WHERE hash = ANY ($1)";

/// Extends the lifetime of documents that newer events refer to, at most once a day each. Rows are locked in the
/// order of the hash, which prevents deadlocks between writers.
const EXTEND_LIFETIME: &str = "\
UPDATE history_documents AS d SET last_at = x.at
FROM (SELECT d.hash, x.at FROM history_documents AS d
      JOIN unnest($1, $2) AS x (hash, at) USING (hash)
      WHERE d.last_at < x.at - interval '1 day' ORDER BY d.hash FOR UPDATE OF d) AS x
WHERE d.hash = x.hash";

const INSERT: &str = "\
INSERT INTO history_documents (hash, body, last_at)
SELECT * FROM unnest($1, $2, $3) AS x ORDER BY 1
ON CONFLICT (hash) DO NOTHING";

/// Writes missing documents, and records when each one was last referred to.
pub(super) async fn put(
    connection: &mut PooledConnection,
    events: &[SpooledEvent],
    documents: &[Document],
) -> Result<(), Error> {
    let mut last_referenced = BTreeMap::<BodyHash, WallTime>::new();
    for event in events.iter().map(|spooled| &spooled.event) {
        if let Some(hash) = event.document {
            let at = last_referenced.entry(hash).or_default();
            *at = event.at.max(*at);
        }
    }
    let newest_at = events.iter().map(|spooled| spooled.event.at).max();
    for document in documents {
        let entry = last_referenced.entry(document.hash);
        entry.or_insert(newest_at.unwrap_or_default());
    }
    if last_referenced.is_empty() {
        return Ok(());
    }
    let hashes: Vec<&[u8]> = last_referenced.keys().map(|hash| &hash.0[..]).collect();
    let times: Vec<_> = last_referenced.values().map(|at| days::to_system_time(*at)).collect();
    let tx = connection.begin(Purpose::Write).await?;
    let parameters: [Parameter<'_>; 1] = [(&hashes, Type::BYTEA_ARRAY)];
    let rows = tx.query("documents_known", SELECT_EXISTING, &parameters).await?;
    let existing = rows.iter().map(|row| get(row, 0));
    let existing = existing.collect::<Result<BTreeSet<Vec<u8>>, _>>()?;
    if !existing.is_empty() {
        let parameters: [Parameter<'_>; 2] = [(&hashes, Type::BYTEA_ARRAY), (&times, Type::TIMESTAMPTZ_ARRAY)];
        tx.execute("documents_named", EXTEND_LIFETIME, &parameters).await?;
    }
    tx.commit().await?;
    let missing: Vec<&Document> =
        documents.iter().filter(|document| !existing.contains(&document.hash.0[..])).collect();
    insert_all(connection, &missing, &last_referenced).await
}

/// Inserts documents. If the server rejects the batch, retries one by one and escapes the rejected bodies.
async fn insert_all(
    connection: &mut PooledConnection,
    documents: &[&Document],
    last_referenced: &BTreeMap<BodyHash, WallTime>,
) -> Result<(), Error> {
    let rows = documents.iter().map(|document| (*document, storable(&document.body)));
    let rows: Vec<_> = rows.collect();
    match insert(connection, &rows, last_referenced).await {
        Err(error) if error.is_data_error() => {}
        result => return result,
    }
    for (document, body) in rows {
        match insert(connection, &[(document, body)], last_referenced).await {
            Err(error) if error.is_data_error() => {
                let body = escaped(&document.body, None).into();
                insert(connection, &[(document, body)], last_referenced).await?;
            }
            result => result?,
        }
    }
    Ok(())
}

async fn insert(
    connection: &mut PooledConnection,
    rows: &[(&Document, std::borrow::Cow<'_, str>)],
    last_referenced: &BTreeMap<BodyHash, WallTime>,
) -> Result<(), Error> {
    if rows.is_empty() {
        return Ok(());
    }
    let mut hashes: Vec<&[u8]> = Vec::with_capacity(rows.len());
    let mut bodies = Vec::with_capacity(rows.len());
    let mut times = Vec::with_capacity(rows.len());
    for (document, body) in rows {
        hashes.push(&document.hash.0);
        bodies.push(Jsonb(body));
        let at = last_referenced.get(&document.hash).copied().unwrap_or_default();
        times.push(days::to_system_time(at));
    }
    let parameters: [Parameter<'_>; 3] =
        [(&hashes, Type::BYTEA_ARRAY), (&bodies, Type::JSONB_ARRAY), (&times, Type::TIMESTAMPTZ_ARRAY)];
    let tx = connection.begin(Purpose::Write).await?;
    tx.execute("documents", INSERT, &parameters).await?;
    tx.commit().await
}
