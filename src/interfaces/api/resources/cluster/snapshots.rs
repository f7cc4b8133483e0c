//! `/cluster/snapshots`: takes consistent snapshots and streams them as backups from a running
//! node.
//!
//! Taking a snapshot is O(1), but retaining it costs memory in proportion to later changes. Only a
//! few are retained, for a limited time, and only on the node that took them.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_api_types::paging::NoQuery;
use ampora_api_types::snapshots::{READ_SNAPSHOT, Snapshot, TAKE_SNAPSHOT};
use ampora_fleet::proposal::{NoteSnapshot, SnapshotStep};
use ampora_fleet::state::Fleet;
use ampora_storage::backup::{self, BodyRemoved, Header};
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

/// The interval at which expired snapshots are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The snapshots that this node retains.
#[derive(Default)]
struct Snapshots {
    retained: Mutex<VecDeque<Arc<RetainedSnapshot>>>,
}

/// A snapshot that is held in memory until it expires or is evicted.
struct RetainedSnapshot {
    header: Header,
    fleet: Fleet,
    agent_count: usize,
    expires_at: BootTime,
    expires_at_wall: WallTime,
}

impl Snapshots {
    /// Adds a snapshot, evicting the oldest if there are more than `max`.
    fn insert(&self, retained: Arc<RetainedSnapshot>, max: usize) {
        let mut snapshots = self.retained.lock();
        snapshots.push_back(retained);
        while snapshots.len() > max {
            snapshots.pop_front();
        }
    }

    /// Drops the snapshots that have expired at `boot_time`, then returns the snapshot with the given ID.
    fn get(&self, id: &str, boot_time: BootTime) -> Option<Arc<RetainedSnapshot>> {
        let mut snapshots = self.retained.lock();
        snapshots.retain(|retained| retained.expires_at > boot_time);
        snapshots.iter().find(|retained| retained.header.id == id).cloned()
    }
}

impl Api {
    /// Periodically drops expired snapshots until `stop` is cancelled.
    pub async fn sweep_snapshots(self, stop: CancellationToken) {
        let snapshots = self.state::<Snapshots>();
        let mut interval = tokio::time::interval(SWEEP_INTERVAL);
        loop {
            tokio::select! {
                // Any lookup drops the expired snapshots.
                _ = interval.tick() => drop(snapshots.get("", self.backend.now().boot_time)),
                () = stop.cancelled() => return,
            }
        }
    }
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::write(TAKE_SNAPSHOT, ADMIN, take)
            .description(
                "The responding node retains up to two snapshots for ten minutes each. The request \
                 is audited.",
            )
            .returns(201, "The snapshot")
            .response_header("Location", "The download path"),
        Route::new(READ_SNAPSHOT, ADMIN, read)
            .description(
                "Must be sent to the node that took the snapshot. An interrupted download lacks the \
             end marker. The request is audited.",
            )
            .response_as::<String>(200, "application/octet-stream", "The backup")
            .response_header("Content-Disposition", "A suggested file name")
            .errors(&[Code::SnapshotNotFound])
            .with_proposal_errors(),
    ]
}

/// Takes a snapshot. A replayed request returns the same one as long as it is retained.
async fn take(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let id = snapshot_id(&write);
    let note = NoteSnapshot { id: Arc::from(&*id), step: SnapshotStep::Take };
    write.propose(&api, note).await?;
    let retained = match api.state::<Snapshots>().get(&id, api.backend.now().boot_time) {
        Some(retained) => retained,
        None => {
            let retained = Arc::new(capture(&api, id));
            let max = api.settings.limits.snapshots;
            api.state::<Snapshots>().insert(Arc::clone(&retained), max);
            retained
        }
    };
    let location = READ_SNAPSHOT.at([&retained.header.id]).request.path;
    let mut response = (StatusCode::CREATED, Json(describe_snapshot(&retained))).into_response();
    if let Ok(location) = HeaderValue::from_str(&location) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}

/// Derives the snapshot ID from the idempotency key. The ID cannot be guessed without the key.
fn snapshot_id(write: &WriteRequest) -> String {
    let mut sha = Sha256::new();
    if let Some(key) = &write.origin.idempotency {
        sha.update(key.digest);
        sha.update(key.key.as_bytes());
    }
    let digest: [u8; 32] = sha.finalize().into();
    hex::encode(digest.get(..16).unwrap_or_default())
}

/// Takes a snapshot of the current state of the fleet.
fn capture(api: &Api, id: String) -> RetainedSnapshot {
    let view = api.backend.view();
    let now = api.backend.now();
    let lifetime = api.settings.limits.snapshot_lifetime;
    let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
    RetainedSnapshot {
        header: Header::new(id, &view.fleet, view.applied_index, api.backend.status().node, now.wall_time),
        agent_count: view.fleet.agents_len(),
        fleet: view.fleet,
        expires_at: now.boot_time + lifetime_ms,
        expires_at_wall: now.wall_time + lifetime_ms,
    }
}

fn describe_snapshot(retained: &RetainedSnapshot) -> Snapshot {
    let header = &retained.header;
    Snapshot {
        agents: retained.agent_count,
        applied_index: header.applied_index,
        created_at: rfc3339(header.created_at),
        expires_at: rfc3339(retained.expires_at_wall),
        id: header.id.clone(),
        lineage: format!("{:032x}", header.lineage),
        node_id: header.node.0,
        state: "ready".to_owned(),
    }
}

/// Streams a snapshot in the backup format.
async fn read(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
    PathParams(id): PathParams<String>,
    reader: ReadRequest,
) -> Result<Response, Problem> {
    let snapshot = api.state::<Snapshots>().get(&id, api.backend.now().boot_time).ok_or_else(|| {
        Problem::new(
            Code::SnapshotNotFound,
            "the snapshot has expired or was not taken on this node: take a new one here",
        )
    })?;
    let permit = Arc::clone(&api.download_permits).try_acquire_owned();
    let Ok(permit) = permit else {
        return Err(Problem::new(Code::Overloaded, "too many snapshot downloads are in progress"));
    };
    let note = NoteSnapshot { id: Arc::from(&*snapshot.header.id), step: SnapshotStep::Read };
    reader.audit(&api, note).await?;
    let disposition = format!(
        "attachment; filename=\"ampora-{:08x}-{}.backup\"",
        snapshot.header.lineage >> 96,
        snapshot.header.applied_index
    );
    let stall_timeout = api.settings.limits.snapshot_stall_timeout;
    let body = Body::from_stream(stream_backup(Arc::clone(&api.backend), snapshot, permit, stall_timeout));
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

/// Streams a backup from a blocking thread, with backpressure. A stalled download is aborted so that it cannot keep the
/// snapshot in memory forever.
fn stream_backup(
    backend: Arc<dyn Backend>,
    retained: Arc<RetainedSnapshot>,
    permit: OwnedSemaphorePermit,
    stall_timeout: Duration,
) -> impl Stream<Item = io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(CHUNKS_BUFFERED);
    drop(tokio::task::spawn_blocking(move || {
        let read_row = |key: &_| backend.row(key);
        let write_chunk = |chunk| send_chunk(&sender, BackupChunk::Bytes(Bytes::from(chunk)), stall_timeout);
        let last_chunk = match backup::export(&retained.fleet, &retained.header, read_row, write_chunk) {
            Ok(()) => BackupChunk::End,
            Err(error) => {
                let is_body_removed = error.get_ref().is_some_and(|inner| inner.is::<BodyRemoved>());
                tracing::warn!(%error, snapshot.id = retained.header.id, moved = is_body_removed, "snapshot download failed");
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
