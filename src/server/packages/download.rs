//! Streams a package file to a host at a limited rate, from this node's disk or else from another node.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::observability::names;
use ampora_packaging::Digest;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use tokio::sync::Mutex;

use crate::{Chunks, PackageStore, folder};

/// The size of the parts that are sent. Each download holds about one of them in memory.
const CHUNK_BYTES: u32 = 64 * 1024;

/// How far downloads may run ahead of their rate. Timers have no finer resolution.
const AHEAD_MICROS: u64 = 1_000;

/// A rate limiter that all downloads of a node share.
#[derive(Debug)]
pub(crate) struct Pacer {
    bytes_per_second: u64,
    /// The time by which the rate allows all bytes sent so far. The lock is fair, so it also queues the downloads.
    paid_at_micros: Mutex<u64>,
}

impl Pacer {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, paid_at_micros: Mutex::new(0) }
    }

    async fn wait(&self, bytes: u32) {
        let mut paid_at = self.paid_at_micros.lock().await;
        let now = SystemClock.micros();
        let ahead = paid_at.saturating_sub(now);
        *paid_at =
            (*paid_at).max(now.saturating_sub(AHEAD_MICROS)) + u64::from(bytes) * 1_000_000 / self.bytes_per_second;
        if ahead > AHEAD_MICROS {
            tokio::time::sleep(Duration::from_micros(ahead - AHEAD_MICROS)).await;
        }
    }
}

/// Divides a range into offsets and lengths.
pub(crate) fn parts(range: Range<u64>, length: u32) -> impl Stream<Item = (u64, u32)> {
    let end = range.end;
    let part = move |offset| (offset, u32::try_from(end - offset).map_or(length, |rest| rest.min(length)));
    stream::iter(range.step_by(length as usize).map(part))
}

impl PackageStore {
    /// Returns a range of a file; `None` if no node that answers has the file.
    pub async fn read(self: &Arc<Self>, sha256: Digest, range: Range<u64>) -> Option<Chunks<'static>> {
        self.unverified.lock().insert(sha256);
        // `Ok` is the local file, and `Err` another node that has it.
        let source = match self.folder.file(sha256).await {
            Ok(file) => Ok(file),
            Err(_) => Err(*self.holders().await.get(&sha256)?.first()?),
        };
        let store = Arc::clone(self);
        let chunks = parts(range, CHUNK_BYTES).then(move |(offset, length)| {
            let store = Arc::clone(&store);
            let source = source.clone();
            async move {
                store.pacer.wait(length).await;
                match source {
                    Ok(file) => folder::read(file, offset, length).await,
                    Err(node) => store.read_from(node, sha256, offset, length).await,
                }
            }
        });
        let sent = metrics::counter!(names::PACKAGE_BYTES_SENT);
        Some(chunks.inspect_ok(move |chunk| sent.increment(chunk.len() as u64)).boxed())
    }
}
