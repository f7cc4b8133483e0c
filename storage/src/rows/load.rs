//! Reads the rows of the fleet at startup. One thread reads the store while another decodes, because each takes
//! seconds for a million agents.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};

use ampora_raft::records::StringInterner;
use ampora_raft::rows::{Row, RowKey};

use super::ROWS_PREFIX;
use super::keys::{generation_key, in_memory_ranges};
use crate::codec::{EnvelopeKind, decode};
use crate::kv::Kv;
use crate::parts;

/// The number of rows that are passed from one thread to the other at a time.
const BATCH_ROWS: usize = 256;

/// The number of batches that may wait to be decoded.
const WAITING_BATCHES_MAX: usize = 8;

type EncodedRows = Vec<(RowKey, Vec<u8>)>;

/// Returns the rows of a generation in key order, except those that are only on disk.
pub(super) fn read_rows(kv: &dyn Kv, generation: u32) -> io::Result<Vec<(RowKey, Row)>> {
    std::thread::scope(|scope| {
        let (sender, batches) = sync_channel(WAITING_BATCHES_MAX);
        let builder = std::thread::Builder::new().name("load".to_owned());
        let reader = builder.spawn_scoped(scope, move || send_rows(kv, generation, &sender))?;
        let (mut rows, mut interner) = (Vec::new(), StringInterner::default());
        for (key, bytes) in batches.into_iter().flatten() {
            let mut row = decode(EnvelopeKind::Row, &bytes)?;
            interner.intern_row(&mut row);
            rows.push((key, row));
        }
        reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(rows)
    })
}

/// Sends the encoded rows. Fails if the receiver has given up.
fn send_rows(kv: &dyn Kv, generation: u32, sender: &SyncSender<EncodedRows>) -> io::Result<()> {
    let send = |batch| sender.send(batch).map_err(io::Error::other);
    let prefix = generation_key(generation);
    let end = generation.checked_add(1).map_or_else(|| vec![ROWS_PREFIX + 1], generation_key);
    let mut batch = Vec::new();
    for (from, to) in in_memory_ranges(&prefix, end) {
        parts::walk(kv, &from, &to, |kv_key, value| {
            let key = RowKey::from_bytes(kv_key.get(prefix.len()..).unwrap_or_default())
                .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "a row has an unknown key"))?;
            batch.push((key, value));
            if batch.len() == BATCH_ROWS {
                send(std::mem::take(&mut batch))?;
            }
            Ok(true)
        })?;
    }
    send(batch)
}
