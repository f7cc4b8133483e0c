//! Stores the files of packages on the nodes, and serves them to hosts.
//!
//! The fleet (the replicated state) lists the files that should exist. An upload copies a file to a majority of the
//! Raft voters before the file is added to that list. Every node then fetches the listed files that it lacks from any
//! other node, and deletes the unlisted ones. No node runs a package. See `docs/adr/2026-12-30-upgrades.md`.

mod download;
mod folder;
mod peers;
mod sync;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use ampora_base::clock::SystemClock;
use ampora_base::config::Config;
use ampora_cluster::peer::Peers;
use ampora_packaging::{Content, Digest};
use ampora_raft::Consensus;
use ampora_time::{BootTime, Clock, WallTime};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use self::download::Pacer;
use self::folder::Folder;
pub use self::upload::UploadError;

/// The bytes of a file, in order.
pub type Chunks<'a> = BoxStream<'a, io::Result<Bytes>>;

/// How long a node keeps a file that the fleet does not list, because its upload may yet succeed.
const GRACE_MS: u64 = 600_000;

/// The number of uploads that a node receives at the same time.
const UPLOADS_MAX: usize = 4;

/// The files of this node, and its access to those of the others.
#[derive(Debug)]
pub struct PackageStore {
    folder: Folder,
    consensus: Consensus,
    peers: Peers,
    /// The files of recent uploads, and those found at startup. They are kept for a while even if the fleet omits them.
    announced: Mutex<BTreeMap<Digest, Announced>>,
    /// The files that someone has asked for since they were last verified.
    unverified: Mutex<BTreeSet<Digest>>,
    /// The listed files that no node had when this node last asked, each with the wall time of the first such answer.
    lost: Mutex<BTreeMap<Digest, WallTime>>,
    /// Wakes the task that fetches files.
    wakeup: Notify,
    uploads: Semaphore,
    pacer: Pacer,
}

/// A file that may be about to be added to the fleet.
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
            unverified: Mutex::default(),
            lost: Mutex::default(),
            wakeup: Notify::new(),
            uploads: Semaphore::new(UPLOADS_MAX),
            pacer: Pacer::new(config.packages.bytes_per_second),
        };
        store.folder.list()?.into_iter().for_each(|file| store.announce(file));
        Ok(Arc::new(store))
    }

    /// Returns the size of a file; `None` unless it belongs to a package in the fleet.
    pub fn size_of(&self, sha256: Digest) -> Option<u64> {
        self.named_files().get(&sha256).copied()
    }

    /// Returns the wall time since which no node that answers has had a file; `None` if one has it.
    pub fn lost_since(&self, sha256: Digest) -> Option<WallTime> {
        self.lost.lock().get(&sha256).copied()
    }

    /// Returns the files of all packages in the fleet, with their sizes.
    fn named_files(&self) -> BTreeMap<Digest, u64> {
        let view = self.consensus.view();
        let files = view.fleet.packages(None).flat_map(|package| &package.files);
        files.map(|file| (Digest(file.sha256), file.size)).collect()
    }

    /// Protects a file from deletion for `GRACE_MS`. If this node lacks the file, the next sync fetches it.
    fn announce(&self, Content { size, sha256 }: Content) {
        self.unverified.lock().insert(sha256);
        let until = SystemClock.boot_time() + GRACE_MS;
        self.announced.lock().entry(sha256).or_insert(Announced { size, until, progress: Ok(0) }).until = until;
    }
}
