//! Fetches the files that this node lacks, and deletes those that are no longer needed or are damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::observability::names;
use ampora_ids::NodeId;
use ampora_packaging::{Content, Digest};
use ampora_time::Clock;
use futures_util::{StreamExt, TryStreamExt};
use tokio_util::sync::CancellationToken;

use crate::download::parts;
use crate::folder::blocking;
use crate::peers::CHUNK_BYTES;
use crate::{PackageStore, UploadError};

/// The time between two comparisons with the fleet.
const PERIOD: Duration = Duration::from_secs(2);

/// The time after which a file that could not be fetched is tried again, unless it is being uploaded.
const RETRY_MS: u64 = 30_000;

/// The pause after verifying files, as a multiple of the time that it took.
const VERIFY_PAUSE_FACTOR: u32 = 50;

/// The number of chunks that are requested concurrently, to hide the network's latency.
const PARTS_IN_FLIGHT: usize = 4;

impl PackageStore {
    /// Keeps this node's files in line with the fleet until `stop` is cancelled.
    pub async fn drive(self: Arc<Self>, stop: CancellationToken) {
        let syncing = async {
            let mut retry_at = BTreeMap::new();
            loop {
                if let Err(error) = self.sync(&mut retry_at).await {
                    tracing::warn!(%error, "cannot use the folder of packages");
                }
                drop(tokio::time::timeout(PERIOD, self.wakeup.notified()).await);
            }
        };
        stop.run_until_cancelled(async { tokio::join!(syncing, self.remove_damaged()) }).await;
    }

    /// Verifies each file at startup, and again after it was sent or uploaded. A damaged one is then fetched again,
    /// instead of failing on every host.
    async fn remove_damaged(&self) {
        loop {
            let began_at = SystemClock.boot_time();
            let due = std::mem::take(&mut *self.unverified.lock());
            for sha256 in due {
                if self.folder.is_damaged(sha256).await && self.size_of(sha256).is_some() {
                    tracing::warn!(%sha256, "the file of a package is damaged, and is fetched again");
                    drop(self.folder.remove(sha256).await);
                }
            }
            let spent = Duration::from_millis(SystemClock.boot_time().ms_since(began_at));
            tokio::time::sleep(PERIOD.max(spent * VERIFY_PAUSE_FACTOR)).await;
        }
    }

    /// Deletes all files that are not needed, and fetches one missing file. Files that are being uploaded come first.
    async fn sync(&self, retry_at: &mut BTreeMap<Digest, ampora_time::BootTime>) -> io::Result<()> {
        // List the folder first. A file is announced before it appears there, so a new upload is never deleted below.
        let present: BTreeSet<_> = self.folder.files().await?.into_iter().map(|file| file.sha256).collect();
        let named = self.named_files();
        let now = SystemClock.boot_time();
        let (kept, uploads): (BTreeSet<_>, Vec<_>) = {
            let mut announced = self.announced.lock();
            announced.retain(|sha256, upload| {
                now < upload.until && !(named.contains_key(sha256) && present.contains(sha256))
            });
            let uploads = announced.iter().filter(|(_, upload)| upload.progress.is_ok());
            (announced.keys().copied().collect(), uploads.map(|(sha256, upload)| (*sha256, upload.size)).collect())
        };
        for sha256 in present.iter().filter(|sha256| !named.contains_key(sha256) && !kept.contains(sha256)) {
            self.folder.remove(*sha256).await?;
        }
        metrics::gauge!(names::PACKAGE_FILES_MISSING)
            .set(named.keys().filter(|sha256| !present.contains(sha256)).count() as f64);
        self.lost.lock().retain(|sha256, _| named.contains_key(sha256) && !present.contains(sha256));
        retry_at.retain(|_, at| now < *at);
        let others = named.into_iter().filter(|(sha256, _)| !retry_at.contains_key(sha256));
        let Some((sha256, size)) = uploads.into_iter().chain(others).find(|(sha256, _)| !present.contains(sha256))
        else {
            return Ok(());
        };
        if let Err(reason) = self.fetch(Content { size, sha256 }).await {
            tracing::warn!(%sha256, reason, "cannot fetch the file of a package");
            retry_at.insert(sha256, SystemClock.boot_time() + RETRY_MS);
            self.note_progress(sha256, Err(reason));
        }
        self.wakeup.notify_one();
        Ok(())
    }

    async fn fetch(&self, file: Content) -> Result<(), String> {
        let mut reason = "no node that answers has it; `ampora admin packages put` restores it".to_owned();
        let holders = self.holders().await.remove(&file.sha256).unwrap_or_default();
        if holders.is_empty() {
            self.lost.lock().entry(file.sha256).or_insert(self.consensus.clock().wall_time());
        } else {
            self.lost.lock().remove(&file.sha256);
        }
        for node in holders {
            match self.copy(node, file).await {
                Ok(()) => return Ok(()),
                Err(error) => reason = error.to_string(),
            }
        }
        Err(reason)
    }

    async fn copy(&self, node: NodeId, file: Content) -> Result<(), UploadError> {
        let reads =
            parts(0..file.size, CHUNK_BYTES).map(|(offset, length)| self.read_from(node, file.sha256, offset, length));
        let mut fetched = 0;
        let chunks = reads.buffered(PARTS_IN_FLIGHT).inspect_ok(|chunk| {
            fetched += chunk.len() as u64;
            self.note_progress(file.sha256, Ok(fetched));
        });
        let received = self.folder.receive(file, chunks.boxed()).await?;
        Ok(blocking(move || received.commit()).await?)
    }

    fn note_progress(&self, sha256: Digest, progress: Result<u64, String>) {
        if let Some(announced) = self.announced.lock().get_mut(&sha256) {
            announced.progress = progress;
        }
    }
}
