//! `/cluster/snapshots`: takes consistent snapshots and streams them as backups from a running
//! node.
//!
//! Taking a snapshot is O(1), but retaining it costs memory in proportion to later changes. Only a
//! few are retained, for a limited time, and only on the node that took them.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_raft::fleet::Fleet;
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{NoteSnapshot, Proposal, SnapshotStep};
use ampora_storage::backup::{self, BodyRemoved, Header};
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{Stream, stream};
use http::{HeaderValue, Method, StatusCode, header};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;

use super::NoQuery;
use crate::api::Api;
use crate::api::backend::Backend;
use crate::api::extract::{Params, Reader, Segments, Write};
use crate::api::openapi::Operation;
use crate::api::problem::{Code, Problem};
use crate::api::reject::refused;
use crate::api::settings::Limits;
use crate::view::timestamp::rfc3339;

/// Number of chunks buffered per download, of about 256 KiB each.
const CHUNKS_WAITING: usize = 4;

/// The interval at which a full download buffer is polled.
const LOOK: Duration = Duration::from_millis(5);

/// The interval at which expired snapshots are dropped.
const SWEEP: Duration = Duration::from_secs(10);

/// The snapshots that this node retains.
pub(crate) struct Snapshots {
    held: Mutex<VecDeque<Arc<Held>>>,
    readers: Arc<Semaphore>,
}

struct Held {
    header: Header,
    fleet: Fleet,
    agents: usize,
    until_boot_ms: u64,
    until_wall_ms: u64,
}

impl Snapshots {
    /// Creates an empty store.
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            held: Mutex::default(),
            readers: Arc::new(Semaphore::new(limits.snapshot_readers)),
        }
    }

    /// Adds a snapshot, evicting the oldest if there are more than `max`.
    fn keep(&self, held: Arc<Held>, max: usize) {
        let mut all = self.held.lock();
        all.push_back(held);
        while all.len() > max {
            all.pop_front();
        }
    }

    fn get(&self, id: &str, boot_ms: u64) -> Option<Arc<Held>> {
        let mut all = self.held.lock();
        all.retain(|held| held.until_boot_ms > boot_ms);
        all.iter().find(|held| held.header.id == id).cloned()
    }
}

/// Periodically drops expired snapshots until `stop` is cancelled.
pub(crate) async fn sweep(api: Api, stop: CancellationToken) {
    let mut tick = tokio::time::interval(SWEEP);
    loop {
        tokio::select! {
            _ = tick.tick() => drop(api.snapshots.get("", api.backend.now().boot_ms)),
            () = stop.cancelled() => return,
        }
    }
}

/// The optional body of `POST /cluster/snapshots`: an empty object.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

/// A snapshot that can be downloaded.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Snapshot {
    /// The number of agents in the snapshot.
    agents: usize,
    /// The index of the last log entry in the snapshot.
    applied_index: u64,
    created_at: String,
    /// The time at which the snapshot is dropped, unless newer ones evict it earlier.
    expires_at: String,
    id: String,
    lineage: String,
    /// The node that holds it.
    node_id: u64,
    /// Always `ready`.
    state: &'static str,
}

const ALL: &str = "/api/v1/cluster/snapshots";

/// Returns the OpenAPI operations of this module.
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::write(Method::POST, ALL, "take_snapshot", "Take a snapshot")
            .says(
                "The responding node retains up to two snapshots for ten minutes each. The request \
                 is audited.",
            )
            .query::<NoQuery>()
            .fails(&[Code::InvalidJson, Code::ValidationFailed])
            .answers::<Snapshot>(201, "The snapshot")
            .with("Location", "The download path"),
        Operation::get(
            "/api/v1/cluster/snapshots/{id}",
            "read_snapshot",
            "Download a snapshot as a backup",
        )
        .says(
            "Must be sent to the node that took the snapshot. An interrupted download lacks the \
             end marker. The request is audited.",
        )
        .query::<NoQuery>()
        .answers_as::<String>(200, "application/octet-stream", "The backup")
        .with("Content-Disposition", "A suggested file name")
        .fails(&[Code::SnapshotNotFound])
        .asks_the_log(),
    ]
}

/// `POST /cluster/snapshots`.
///
/// A replayed request returns the same snapshot as long as it is retained.
pub(crate) async fn take(
    State(api): State<Api>,
    Params(NoQuery {}): Params<NoQuery>,
    write: Write,
) -> Result<Response, Problem> {
    if !write.body.is_empty() {
        let Nothing {} = write.json()?;
    }
    let id = id(&write);
    let note = NoteSnapshot {
        id: Arc::from(&*id),
        step: SnapshotStep::Take,
    };
    let committed = write.ask(&api, Proposal::NoteSnapshot(note)).await?;
    if committed.outcome != Outcome::Done {
        return Err(refused(committed.outcome));
    }
    let held = match api.snapshots.get(&id, api.backend.now().boot_ms) {
        Some(held) => held,
        None => {
            let held = Arc::new(copy(&api, id));
            let max = api.settings.limits.snapshots;
            api.snapshots.keep(Arc::clone(&held), max);
            held
        }
    };
    let location = format!("/api/v1/cluster/snapshots/{}", held.header.id);
    let mut response = (StatusCode::CREATED, Json(shown(&held))).into_response();
    if let Ok(location) = HeaderValue::from_str(&location) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}

/// Derives the snapshot ID from the idempotency key. It cannot be guessed without the key.
fn id(write: &Write) -> String {
    let mut sha = Sha256::new();
    if let Some(key) = &write.origin.idempotency {
        sha.update(key.digest);
        sha.update(key.key.as_bytes());
    }
    let digest: [u8; 32] = sha.finalize().into();
    hex::encode(digest.get(..16).unwrap_or_default())
}

fn copy(api: &Api, id: String) -> Held {
    let (view, now) = (api.backend.view(), api.backend.now());
    let kept = api.settings.limits.snapshot_kept;
    let kept_ms = u64::try_from(kept.as_millis()).unwrap_or(u64::MAX);
    let meta = view.fleet.meta();
    Held {
        header: Header {
            id,
            lineage: meta.lineage,
            applied_index: view.applied_index,
            fleet_time_ms: meta.time_ms,
            created_ms: now.wall_ms,
            node: api.backend.status().node,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level: meta.feature_level,
        },
        agents: view.fleet.agents_len(),
        fleet: view.fleet,
        until_boot_ms: now.boot_ms.saturating_add(kept_ms),
        until_wall_ms: now.wall_ms.saturating_add(kept_ms),
    }
}

fn shown(held: &Held) -> Snapshot {
    let header = &held.header;
    Snapshot {
        agents: held.agents,
        applied_index: header.applied_index,
        created_at: rfc3339(header.created_ms),
        expires_at: rfc3339(held.until_wall_ms),
        id: header.id.clone(),
        lineage: format!("{:032x}", header.lineage),
        node_id: header.node.0,
        state: "ready",
    }
}

/// `GET /cluster/snapshots/{id}`: streams a snapshot in the backup format.
pub(crate) async fn read(
    State(api): State<Api>,
    Params(NoQuery {}): Params<NoQuery>,
    Segments(id): Segments<String>,
    reader: Reader,
) -> Result<Response, Problem> {
    let held = api
        .snapshots
        .get(&id, api.backend.now().boot_ms)
        .ok_or_else(|| {
            Problem::new(
                Code::SnapshotNotFound,
                "the snapshot has expired or was not taken on this node: take a new one here",
            )
        })?;
    let permit = Arc::clone(&api.snapshots.readers).try_acquire_owned();
    let Ok(permit) = permit else {
        return Err(Problem::new(
            Code::Overloaded,
            "too many snapshot downloads are in progress",
        ));
    };
    let note = NoteSnapshot {
        id: Arc::from(&*held.header.id),
        step: SnapshotStep::Read,
    };
    let committed = reader.note(&api, Proposal::NoteSnapshot(note)).await?;
    if committed.outcome != Outcome::Done {
        return Err(refused(committed.outcome));
    }
    let name = format!(
        "attachment; filename=\"ampora-{:08x}-{}.backup\"",
        held.header.lineage >> 96,
        held.header.applied_index
    );
    let stall = api.settings.limits.snapshot_stall;
    let body = Body::from_stream(chunks(Arc::clone(&api.backend), held, permit, stall));
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, name),
    ];
    Ok((headers, body).into_response())
}

enum Piece {
    Bytes(Bytes),
    End,
    Failed(io::Error),
}

/// Streams a backup from a blocking thread, with backpressure. A stalled download is aborted so
/// that it cannot pin the snapshot forever.
fn chunks(
    backend: Arc<dyn Backend>,
    held: Arc<Held>,
    permit: OwnedSemaphorePermit,
    stall: Duration,
) -> impl Stream<Item = io::Result<Bytes>> {
    let (pieces, made) = mpsc::channel(CHUNKS_WAITING);
    drop(tokio::task::spawn_blocking(move || {
        let read = |key: &_| backend.row(key);
        let out = |chunk| hand_over(&pieces, Piece::Bytes(Bytes::from(chunk)), stall);
        let ended = match backup::export(&held.fleet, &held.header, read, out) {
            Ok(()) => Piece::End,
            Err(error) => {
                let moved = error
                    .get_ref()
                    .is_some_and(|inner| inner.is::<BodyRemoved>());
                tracing::warn!(%error, snapshot.id = held.header.id, moved, "snapshot download failed");
                Piece::Failed(error)
            }
        };
        // This fails only if the client has disconnected or stalled.
        drop(hand_over(&pieces, ended, stall));
        drop(permit);
    }));
    stream::unfold(Some(made), |made| async move {
        let mut made = made?;
        match made.recv().await {
            Some(Piece::Bytes(bytes)) => Some((Ok(bytes), Some(made))),
            Some(Piece::End) => None,
            Some(Piece::Failed(error)) => Some((Err(error), None)),
            None => Some((Err(io::Error::other("the export was aborted")), None)),
        }
    })
}

fn hand_over(pieces: &mpsc::Sender<Piece>, piece: Piece, stall: Duration) -> io::Result<()> {
    let mut piece = piece;
    let mut waited = Duration::ZERO;
    loop {
        match pieces.try_send(piece) {
            Ok(()) => return Ok(()),
            Err(mpsc::error::TrySendError::Closed(_)) => {
                return Err(io::Error::other("the reader is gone"));
            }
            Err(mpsc::error::TrySendError::Full(_)) if waited >= stall => {
                return Err(io::Error::other("the reader stalled for too long"));
            }
            Err(mpsc::error::TrySendError::Full(back)) => piece = back,
        }
        std::thread::park_timeout(LOOK);
        waited += LOOK;
    }
}

#[cfg(test)]
mod tests;
