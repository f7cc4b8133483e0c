//! `/cluster/backups`: creates consistent backups and streams them from a running node.
//!
//! Creating a backup is O(1), but retaining it costs memory in proportion to later changes. Only a
//! few are retained, for a limited time, and only on the node that created them.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::backups::{Backup, CREATE_BACKUP, DOWNLOAD_BACKUP};
use ampora_api_types::paging::NoQuery;
use ampora_fleet::proposal::{BackupStep, NoteBackupAccess};
use ampora_fleet::state::Fleet;
use ampora_storage::backup::{self, ConfigBodyRemoved, Header};
use ampora_time::timestamp::rfc3339;
use ampora_time::{BootTime, WallTime};
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{Stream, stream};
use http::{HeaderValue, StatusCode, header};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;

use crate::Api;
use crate::http::backend::Backend;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route};

/// Number of chunks buffered per download, of about 256 KiB each.
const CHUNKS_BUFFERED: usize = 4;

/// The time between two attempts to add a chunk to a full download buffer.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The interval at which expired backups are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The backups that this node retains.
#[derive(Default)]
struct Backups {
    retained: Mutex<VecDeque<Arc<RetainedBackup>>>,
}

/// A backup that is held in memory until it expires or is evicted.
struct RetainedBackup {
    header: Header,
    fleet: Fleet,
    agent_count: usize,
    /// The expiry on this node's monotonic clock, `CLOCK_BOOTTIME`.
    expires_at: BootTime,
    expires_at_wall: WallTime,
}

impl Backups {
    /// Adds a backup, evicting the oldest if there are more than `max`.
    fn insert(&self, retained: Arc<RetainedBackup>, max: usize) {
        let mut backups = self.retained.lock();
        backups.push_back(retained);
        while backups.len() > max {
            backups.pop_front();
        }
    }

    fn drop_expired(&self, boot_time: BootTime) {
        self.retained.lock().retain(|retained| retained.expires_at > boot_time);
    }

    /// Drops the backups that have expired at `boot_time`, then returns the backup with the given ID.
    fn get(&self, id: &str, boot_time: BootTime) -> Option<Arc<RetainedBackup>> {
        self.drop_expired(boot_time);
        self.retained.lock().iter().find(|retained| retained.header.id == id).cloned()
    }
}

impl Api {
    /// Periodically drops expired backups until `stop` is cancelled.
    pub async fn sweep_backups(self, stop: CancellationToken) {
        let backups = self.state::<Backups>();
        let mut interval = tokio::time::interval(SWEEP_INTERVAL);
        loop {
            tokio::select! {
                _ = interval.tick() => backups.drop_expired(self.backend.now().boot_time),
                () = stop.cancelled() => return,
            }
        }
    }
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::write(CREATE_BACKUP, ADMIN, create)
            .description(
                "The responding node retains up to two backups for ten minutes each. The request \
                 is audited.",
            )
            .returns(201, "The backup")
            .response_header("Location", "The download path"),
        Route::new(DOWNLOAD_BACKUP, ADMIN, download)
            .description(
                "Must be sent to the node that created the backup. An interrupted download lacks the \
             end marker. The request is audited.",
            )
            .response_as::<String>(200, "application/octet-stream", "The backup")
            .response_header("Content-Disposition", "A suggested file name")
            .errors(&[Code::BackupNotFound])
            // The audit record of the download is written to the Raft log.
            .with_proposal_errors(),
    ]
}

/// Creates a backup. A retried request returns the same one as long as it is retained.
async fn create(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let id = backup_id(&write);
    let audit_proposal = NoteBackupAccess { id: Arc::from(&*id), step: BackupStep::Create };
    write.propose(&api, audit_proposal).await?;
    let retained = match api.state::<Backups>().get(&id, api.backend.now().boot_time) {
        Some(retained) => retained,
        None => {
            let retained = Arc::new(capture(&api, id));
            let max = api.settings.limits.backups;
            api.state::<Backups>().insert(Arc::clone(&retained), max);
            retained
        }
    };
    let location = DOWNLOAD_BACKUP.at([&retained.header.id]).request.path;
    let mut response = (StatusCode::CREATED, Json(describe_backup(&retained))).into_response();
    if let Ok(location) = HeaderValue::from_str(&location) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}

/// Derives the backup ID from the idempotency key. The ID cannot be guessed without the key.
fn backup_id(write: &WriteRequest) -> String {
    let mut sha = Sha256::new();
    if let Some(key) = &write.origin.idempotency {
        sha.update(key.digest);
        sha.update(key.key.as_bytes());
    }
    let digest: [u8; 32] = sha.finalize().into();
    hex::encode(digest.get(..16).unwrap_or_default())
}

/// Copies the current state of the fleet.
fn capture(api: &Api, id: String) -> RetainedBackup {
    let view = api.backend.view();
    let now = api.backend.now();
    let lifetime = api.settings.limits.backup_lifetime;
    let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
    RetainedBackup {
        header: Header::new(id, &view.fleet, view.applied_index, api.backend.status().node, now.wall_time),
        agent_count: view.fleet.agents_len(),
        fleet: view.fleet,
        expires_at: now.boot_time + lifetime_ms,
        expires_at_wall: now.wall_time + lifetime_ms,
    }
}

fn describe_backup(retained: &RetainedBackup) -> Backup {
    let header = &retained.header;
    Backup {
        agents: retained.agent_count,
        applied_index: header.applied_index,
        cluster_id: format!("{:032x}", header.lineage),
        created_at: rfc3339(header.created_at),
        expires_at: rfc3339(retained.expires_at_wall),
        id: header.id.clone(),
        node_id: header.node.0,
        state: "ready".to_owned(),
    }
}

/// Streams a retained backup.
async fn download(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
    PathParams(id): PathParams<String>,
    reader: ReadRequest,
) -> Result<Response, Problem> {
    let retained = api.state::<Backups>().get(&id, api.backend.now().boot_time).ok_or_else(|| {
        Problem::new(
            Code::BackupNotFound,
            "the backup has expired or was not created on this node: create a new one here",
        )
    })?;
    let permit = Arc::clone(&api.download_permits).try_acquire_owned();
    let Ok(permit) = permit else {
        return Err(Problem::new(Code::Overloaded, "too many backup downloads are in progress"));
    };
    let audit_proposal = NoteBackupAccess { id: Arc::from(&*retained.header.id), step: BackupStep::Download };
    reader.audit(&api, audit_proposal).await?;
    let disposition = format!(
        "attachment; filename=\"ampora-{:08x}-{}.backup\"",
        retained.header.lineage >> 96,
        retained.header.applied_index
    );
    let stall_timeout = api.settings.limits.backup_stall_timeout;
    let body = Body::from_stream(stream_backup(Arc::clone(&api.backend), retained, permit, stall_timeout));
    let headers =
        [(header::CONTENT_TYPE, "application/octet-stream".to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, body).into_response())
}

/// A message that the export thread sends to the response body.
enum BackupChunk {
    Bytes(Bytes),
    End,
    Failed(io::Error),
}

/// Streams a backup from a blocking thread, with backpressure. A stalled download is aborted so that it cannot keep its
/// copy of the fleet in memory forever.
fn stream_backup(
    backend: Arc<dyn Backend>,
    retained: Arc<RetainedBackup>,
    permit: OwnedSemaphorePermit,
    stall_timeout: Duration,
) -> impl Stream<Item = io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(CHUNKS_BUFFERED);
    drop(tokio::task::spawn_blocking(move || {
        // The files of configurations are not in memory, but in the node's own store.
        let read_stored_row = |key: &_| backend.row(key);
        let write_chunk = |chunk| send_chunk(&sender, BackupChunk::Bytes(Bytes::from(chunk)), stall_timeout);
        let last_chunk = match backup::export(&retained.fleet, &retained.header, read_stored_row, write_chunk) {
            Ok(()) => BackupChunk::End,
            Err(error) => {
                let is_body_removed = error.get_ref().is_some_and(|inner| inner.is::<ConfigBodyRemoved>());
                let id = &retained.header.id;
                tracing::warn!(%error, backup.id = id.as_str(), is_body_removed, "backup download failed");
                BackupChunk::Failed(error)
            }
        };
        // This fails only if the client has disconnected or stalled.
        drop(send_chunk(&sender, last_chunk, stall_timeout));
        drop(permit);
    }));
    stream::unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        match receiver.recv().await {
            Some(BackupChunk::Bytes(bytes)) => Some((Ok(bytes), Some(receiver))),
            Some(BackupChunk::End) => None,
            Some(BackupChunk::Failed(error)) => Some((Err(error), None)),
            None => Some((Err(io::Error::other("the export was aborted")), None)),
        }
    })
}

/// Sends a chunk, blocking while the buffer is full. Fails if the client disconnects or stalls for too long.
fn send_chunk(sender: &mpsc::Sender<BackupChunk>, chunk: BackupChunk, stall_timeout: Duration) -> io::Result<()> {
    let mut chunk = chunk;
    let mut waited = Duration::ZERO;
    loop {
        match sender.try_send(chunk) {
            Ok(()) => return Ok(()),
            Err(mpsc::error::TrySendError::Closed(_)) => {
                return Err(io::Error::other("the reader is gone"));
            }
            Err(mpsc::error::TrySendError::Full(_)) if waited >= stall_timeout => {
                return Err(io::Error::other("the reader stalled for too long"));
            }
            Err(mpsc::error::TrySendError::Full(unsent)) => chunk = unsent,
        }
        std::thread::park_timeout(POLL_INTERVAL);
        waited += POLL_INTERVAL;
    }
}

#[cfg(test)]
mod tests;
