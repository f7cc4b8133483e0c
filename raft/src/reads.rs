//! Linearizable reads, and reads of rows that are only on disk.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::records::AuditRecord;
use ampora_fleet::rows::{Row, RowKey};
use ampora_ids::{ConfigHash, NodeId};
use futures_util::future::BoxFuture;
use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};

use crate::handle::Consensus;
use crate::offload::offload;
use crate::ports::RowStore;
use crate::propose::{PROPOSE_DEADLINE, unexpected_response};
use crate::wire::{ProposeError, RaftRequest, Request, Response};

impl Consensus {
    /// Waits until this node has applied every change that any node acknowledged before this call. Returns the log
    /// index that it waited for.
    ///
    /// # Errors
    /// If no leader has a quorum. Reads have no side effects.
    pub fn read_barrier(&self) -> BoxFuture<'_, Result<u64, ProposeError>> {
        Box::pin(async move {
            if mutants::is_active(Mutant::LocalReads) {
                return Ok(self.view.load().applied_index);
            }
            let index = self.committed_index().await?;
            self.wait_applied(index).await;
            if self.view.load().applied_index < index {
                return Err(ProposeError::Unavailable(
                    "this node has not caught up with the committed entries".to_owned(),
                ));
            }
            Ok(index)
        })
    }

    /// Returns a log index that covers every change that any node acknowledged before this call.
    ///
    /// A quorum has confirmed the index, but this node may not have applied it yet.
    ///
    /// # Errors
    /// If no leader has a quorum. Reads have no side effects.
    pub async fn committed_index(&self) -> Result<u64, ProposeError> {
        match self.remote_leader() {
            None => self.read_index().await,
            Some(leader) => {
                let request = RaftRequest(Request::ReadIndex);
                let response = self.call(leader, request).await;
                let response = response.map_err(|error| match error {
                    // A read has no side effects, so its outcome is never unknown.
                    ProposeError::OutcomeUnknown => timeout_error(),
                    other @ (ProposeError::NotLeader { .. }
                    | ProposeError::Unavailable(_)
                    | ProposeError::Overloaded
                    | ProposeError::Stopped) => other,
                })?;
                if let Response::ReadIndex(index) = response {
                    return index;
                }
                Err(unexpected_response(&response))
            }
        }
    }

    /// Returns the index that a read must wait for, after a quorum has confirmed that this node is the leader.
    pub(super) async fn read_index(&self) -> Result<u64, ProposeError> {
        let result = self.raft.get_read_log_id(ReadPolicy::ReadIndex);
        let result = tokio::time::timeout(PROPOSE_DEADLINE, result).await;
        match result {
            Ok(Ok((log_id, _))) => Ok(log_id.index()),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                Err(ProposeError::not_leader(forward.leader_id.map(NodeId)))
            }
            Ok(Err(RaftError::APIError(_no_quorum))) => Err(timeout_error()),
            Ok(Err(RaftError::Fatal(_))) => Err(ProposeError::Stopped),
            Err(_elapsed) => Err(timeout_error()),
        }
    }

    /// Reads the canonical bytes of a configuration body. Returns `None` if it is incomplete.
    ///
    /// # Errors
    /// If a row cannot be read.
    pub fn read_body(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>> {
        Box::pin(async move {
            let Some(meta) = self.view().fleet.body(&hash).cloned() else {
                return Ok(None);
            };
            let store = self.store.clone();
            // The rows are usually in the page cache, but a read from disk would block the thread.
            offload(move || {
                let mut body = Vec::new();
                for part in 0..meta.parts {
                    match store.read(&RowKey::BodyPart(hash, part))? {
                        Some(Row::BodyPart(bytes)) => body.extend_from_slice(&bytes),
                        Some(_) | None => return Ok(None),
                    }
                }
                Ok(Some(body))
            })
            .await?
        })
    }

    /// Reads the audit records with these numbers. Returns one result per number, in order.
    ///
    /// A result is `None` if there is no such record. An unreadable record fails only its own result.
    pub fn read_audit(&self, numbers: RangeInclusive<u64>) -> BoxFuture<'_, Vec<io::Result<Option<Arc<AuditRecord>>>>> {
        Box::pin(async move {
            let store = self.store.clone();
            let to_read = numbers.clone();
            let read = move || to_read.map(|seq| read_record(&*store, seq)).collect();
            let results = offload(read).await;
            results.unwrap_or_else(|error| {
                let failed = |_| Err(io::Error::other(error.to_string()));
                numbers.map(failed).collect()
            })
        })
    }
}

fn timeout_error() -> ProposeError {
    ProposeError::Unavailable("no leader with a quorum responded in time".to_owned())
}

fn read_record(store: &dyn RowStore, seq: u64) -> io::Result<Option<Arc<AuditRecord>>> {
    match store.read(&RowKey::Audit(seq))? {
        None => Ok(None),
        Some(Row::Audit(record)) => Ok(Some(record)),
        Some(_) => Err(io::Error::new(io::ErrorKind::InvalidData, "the row does not contain an audit record")),
    }
}
