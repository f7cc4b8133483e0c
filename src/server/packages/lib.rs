//! Keeps the files of packages on the nodes, and reads them for hosts.
//!
//! The fleet says which files exist. An upload brings a file to a majority of the voters before the fleet learns of it.
//! Every node then fetches the files that it lacks from any other, and deletes those that the fleet does not name. No
//! node runs a package. See `docs/adr/2026-12-30-upgrades.md`.

mod download;
mod folder;
mod peers;
mod sync;
mod upload;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ampora_base::clock::SystemClock;
use ampora_base::config::Config;
use ampora_cluster::peer::Peers;
use ampora_packaging::{Content, Digest};
use ampora_raft::Consensus;
use ampora_time::{BootTime, Clock};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use self::download::Pacer;
use self::folder::Folder;
pub use self::upload::UploadError;

/// The bytes of a file, in order.
pub type Chunks<'a> = BoxStream<'a, io::Result<Bytes>>;

/// The time for which a node keeps a file that the fleet does not name, because its upload may yet succeed.
const GRACE_MS: u64 = 600_000;

/// The number of uploads that a node receives at the same time.
const UPLOADS_MAX: usize = 4;

/// The files of this node, and its access to those of the others.
#[derive(Debug)]
pub struct PackageStore {
    folder: Folder,
    consensus: Consensus,
    peers: Peers,
    /// The files of recent uploads, and those that were found at the start, until the fleet names them.
    announced: Mutex<BTreeMap<Digest, Announced>>,
    /// Wakes the task that fetches files.
    wakeup: Notify,
    uploads: Semaphore,
    pacer: Pacer,
}

/// A file that the fleet may be about to name.
#[derive(Debug)]
struct Announced {
    size: u64,
    until: BootTime,
    /// The number of bytes that this node has fetched, or the reason why it has given up.
    progress: Result<u64, String>,
}

impl PackageStore {
    /// Opens the folder `packages` of the data directory, and removes what a crash has left in it.
    ///
    /// # Errors
    /// If the folder cannot be created or read.
    pub fn open(config: &Config, consensus: Consensus, peers: Peers) -> io::Result<Arc<Self>> {
        let store = Self {
            folder: Folder::open(config.node.data_dir.join("packages"))?,
            consensus,
            peers,
            announced: Mutex::default(),
            wakeup: Notify::new(),
            uploads: Semaphore::new(UPLOADS_MAX),
            pacer: Pacer::new(config.packages.bytes_per_second),
        };
        store.folder.list()?.into_iter().for_each(|file| store.announce(file));
        Ok(Arc::new(store))
    }

    /// Returns the size of a file that the fleet names.
    pub fn size_of(&self, sha256: Digest) -> Option<u64> {
        self.named_files().get(&sha256).copied()
    }

    /// Returns the files that the fleet names, with their sizes.
    fn named_files(&self) -> BTreeMap<Digest, u64> {
        let view = self.consensus.view();
        let files = view.fleet.packages(None).flat_map(|package| &package.files);
        files.map(|file| (Digest(file.sha256), file.size)).collect()
    }

    /// Keeps a file for a while, or fetches it.
    fn announce(&self, Content { size, sha256 }: Content) {
        let until = SystemClock.boot_time() + GRACE_MS;
        self.announced.lock().entry(sha256).or_insert(Announced { size, until, progress: Ok(0) }).until = until;
    }
}
