//! Reads the rows of the fleet from the journal at startup. One thread reads the store while another decodes, because
//! each takes seconds for a million agents.

use std::collections::HashSet;
use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Interner;
use bytes::Bytes;

use super::journal::{JournalSize, PAGE_OVERHEAD_BYTES, RowsHeader, take_row};
use super::keys::position_key;
use crate::codec::{EnvelopeKind, decode};
use crate::kv::Kv;
use crate::parts;

/// The number of pages that may wait to be decoded.
const WAITING_PAGES_MAX: usize = 32;

type EncodedRows = Vec<(RowKey, Bytes)>;

/// Returns the rows in key order, except those that are only on disk.
pub(super) fn read_rows(kv: &dyn Kv, header: &RowsHeader) -> io::Result<(Vec<(RowKey, Row)>, JournalSize)> {
    std::thread::scope(|scope| {
        let (sender, pages) = sync_channel(WAITING_PAGES_MAX);
        let builder = std::thread::Builder::new().name("load".to_owned());
        let reader = builder.spawn_scoped(scope, move || send_rows(kv, header, &sender))?;
        let mut rows = Vec::new();
        let mut interner = Interner::default();
        for (key, bytes) in pages.into_iter().flatten() {
            let mut row = decode(EnvelopeKind::Row, &bytes)?;
            interner.intern_row(&mut row);
            rows.push((key, row));
        }
        let size = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        rows.sort_by(|(first, _), (second, _)| RowKey::cmp(first, second));
        Ok((rows, size))
    })
}

/// Sends the newest version of each row, so that no replaced one is decoded. Fails if the receiver has given up.
fn send_rows(kv: &dyn Kv, header: &RowsHeader, sender: &SyncSender<EncodedRows>) -> io::Result<JournalSize> {
    let mut seen = HashSet::new();
    let mut size = JournalSize::default();
    for position in (header.first.max(1)..=header.last).rev() {
        let damaged =
            |what| io::Error::new(io::ErrorKind::InvalidData, format!("position {position} of the rows {what}"));
        let [from, to] = [position, position + 1].map(|position| position_key(header.generation, position));
        let total_before = size.total;
        parts::walk(kv, &from, &to, |_, page| {
            size.total += page.len() + PAGE_OVERHEAD_BYTES;
            let page = Bytes::from(page);
            let mut rest = &page[..];
            let mut rows = Vec::new();
            while !rest.is_empty() {
                let (key, row) = take_row(&mut rest).ok_or_else(|| damaged("has an incomplete row"))?;
                let decoded_key = RowKey::from_bytes(key).ok_or_else(|| damaged("has an unknown key"))?;
                if seen.insert(decoded_key.clone()) && !row.is_empty() {
                    size.live += key.len() + row.len();
                    rows.push((decoded_key, page.slice_ref(row)));
                }
            }
            sender.send(rows).map(|()| true).map_err(io::Error::other)
        })?;
        if size.total == total_before {
            return Err(damaged("is missing"));
        }
    }
    Ok(size)
}
