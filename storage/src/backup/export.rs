//! Writes the fleet (the cluster's replicated state) as a backup.
//!
//! Rows in memory come from an immutable snapshot. Rows that exist only on disk can be removed while the backup is
//! written, so they are copied first. The export fails if a required row has already been removed.

use std::io;
use std::sync::Arc;

use ampora_fleet::records::AuditHead;
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;

use super::{Header, Writer};

/// A configuration body was removed from the store during the copy. The backup must be taken again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a configuration body was removed while the snapshot was written: take another snapshot")]
pub struct ConfigBodyRemoved;

/// Passes the backup of `fleet` to `write_chunk`, chunk by chunk. `read` returns the rows that are not in memory.
///
/// Uploaded bodies that no version refers to yet are left out. A client uploads them again when it creates the version.
///
/// # Errors
/// Fails if a row cannot be read, if `write_chunk` fails, or with [`ConfigBodyRemoved`] if a row was removed.
pub fn export(
    fleet: &Fleet,
    header: &Header,
    mut read: impl FnMut(&RowKey) -> io::Result<Option<Row>>,
    mut write_chunk: impl FnMut(Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    let (mut writer, first_bytes) = Writer::begin(header)?;
    write_chunk(first_bytes)?;
    let mut write_row = |key: &RowKey, row: &Row| match writer.row(key, row)? {
        Some(chunk) => write_chunk(chunk),
        None => Ok(()),
    };
    for (hash, meta) in fleet.bodies().filter(|(_, meta)| meta.references > 0) {
        for part in 0..meta.parts {
            let key = RowKey::BodyPart(hash, part);
            let row = read(&key)?.ok_or_else(|| io::Error::other(ConfigBodyRemoved))?;
            write_row(&key, &row)?;
        }
    }
    let audit_head = write_audit_records(fleet.audit(), &mut read, &mut write_row)?;
    for (key, row) in fleet.rows() {
        if key == RowKey::AuditHead {
            write_row(&key, &Row::AuditHead(Arc::new(audit_head.clone())))?;
        } else if !matches!(&row, Row::BodyMeta(meta) if meta.references == 0) {
            write_row(&key, &row)?;
        }
    }
    write_chunk(writer.end()?)
}

/// Writes the records of the audit chain. Returns a copy of `head` whose `first` is the oldest record that was written.
fn write_audit_records(
    head: &AuditHead,
    mut read: impl FnMut(&RowKey) -> io::Result<Option<Row>>,
    mut write_row: impl FnMut(&RowKey, &Row) -> io::Result<()>,
) -> io::Result<AuditHead> {
    let mut first = None;
    for seq in head.first.max(1)..=head.last {
        let key = RowKey::Audit(seq);
        match read(&key) {
            Ok(Some(row)) => {
                first.get_or_insert(seq);
                write_row(&key, &row)?;
            }
            // retention may remove the oldest records during the copy
            Ok(None) => {}
            // a damaged record is skipped; verification of the chain later reports it as missing
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(audit.seq = seq, %error, "a damaged audit record is not included in the snapshot");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(AuditHead { first: first.unwrap_or(head.last + 1), ..head.clone() })
}
