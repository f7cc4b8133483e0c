//! Stores the large reports of agents, called *bodies*, under their hash.
//!
//! Small bodies share append-only files called *packs*. So do bodies that differ in a few lines: the first is stored
//! whole, as a *base*, and the others as *patches* against it. Any other body is a file of its own. Writes are not
//! flushed and a damaged body is treated as missing, because the agent can report it again.

mod bases;
mod files;
mod pack;
mod packs;
mod patch;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use ampora_ids::BodyHash;
use parking_lot::Mutex;

pub use self::bases::{BASE_BYTES_MAX, BASE_BYTES_MIN, Base, Bases, CompactBody};
use self::files::BodyFiles;
use self::pack::DeltaGroup;
use self::packs::Packs;
pub use self::patch::{ChangedLine, changed_lines};
use crate::disk::{create_private_dir, remove_file};

/// The size of the largest body that is stored in a pack although no other resembles it. Creating a file costs more
/// than writing this many bytes.
const PACKED_BYTES_MAX: usize = 16 * 1024;

/// The total size at which pending bodies are appended to a pack without waiting for more. It bounds the time under the
/// lock.
const WRITE_BYTES: usize = 256 * 1024;

/// The bodies of one node. Clones share them.
#[derive(Clone, Debug)]
pub struct Bodies {
    dir: PathBuf,
    files: Arc<BodyFiles>,
    packs: Arc<Mutex<Packs>>,
}

/// The beginning of a body's hash, by which a node finds the body. A read checks the whole hash.
///
/// 96 bits resist second preimages, and save 40 MB per million bodies compared with whole hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BodyKey([u8; 12]);

impl From<BodyHash> for BodyKey {
    fn from(hash: BodyHash) -> Self {
        Self(std::array::from_fn(|at| hash.0[at]))
    }
}

/// The numbers of bodies that [`Bodies::sweep`] kept and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BodySweep {
    /// Bodies that were kept.
    pub kept_count: u64,
    /// Total size of the kept bodies.
    pub kept_bytes: u64,
    /// Bodies that were removed.
    pub removed_count: u64,
}

impl Bodies {
    /// Opens the directory, creates it if necessary, and removes temporary files of an earlier process.
    ///
    /// # Errors
    /// Fails if the directory cannot be created or read.
    pub fn open(dir: &Path) -> io::Result<Self> {
        // Bodies can contain secrets.
        create_private_dir(dir)?;
        Ok(Self {
            dir: dir.to_owned(),
            files: Arc::new(BodyFiles::open(dir)?),
            packs: Arc::new(Mutex::new(Packs::open(dir)?)),
        })
    }

    /// Returns the directory that holds the bodies.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Stores bodies under their hashes, or only marks them as recent if they are already stored. A body with a wrong hash
    /// counts as damaged.
    ///
    /// Returns for each body whether it is new, or why it cannot be written.
    pub fn put_all(&self, bodies: &[(BodyHash, CompactBody)]) -> Vec<Result<bool, Arc<io::Error>>> {
        let mut results = Vec::new();
        let mut pending = Vec::new();
        let mut pending_bytes = 0;
        for (at, (hash, body)) in bodies.iter().enumerate() {
            let family = body.base().map(|base| base.hash).filter(|base| base != hash).map(DeltaGroup::Base);
            results.push(if self.packs.lock().mark_recent(*hash) {
                Ok(false)
            } else if family.is_none() && body.whole_bytes() > PACKED_BYTES_MAX {
                self.files.put(*hash, &body.to_bytes()).map_err(Arc::new)
            } else {
                pending.push((at, (*hash, body.to_bytes(), family)));
                pending_bytes += body.whole_bytes();
                Ok(true)
            });
            if pending_bytes >= WRITE_BYTES || at + 1 == bodies.len() && !pending.is_empty() {
                let (result_indexes, batch): (Vec<_>, Vec<_>) = pending.drain(..).unzip();
                pending_bytes = 0;
                if let Err(error) = self.packs.lock().put(batch.into_iter()).map_err(Arc::new) {
                    result_indexes.into_iter().for_each(|at| results[at] = Err(Arc::clone(&error)));
                }
            }
        }
        results
    }

    /// Removes a body that [`Bodies::put_all`] reported as new. It is not an error if the body is not stored.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn remove(&self, hash: BodyHash) -> io::Result<()> {
        if self.packs.lock().remove(hash)? {
            return Ok(());
        }
        self.files.remove(hash)
    }

    /// Marks a body as recent if it is in a pack, and returns whether it is. This never waits for the disk.
    pub fn refresh(&self, hash: BodyHash) -> bool {
        self.packs.try_lock().is_some_and(|mut packs| packs.mark_recent(hash))
    }

    /// Whether a body is stored. It is not read, so it may be damaged.
    pub fn contains(&self, hash: BodyHash) -> bool {
        let is_packed = self.packs.lock().contains(hash);
        is_packed || self.files.path(hash).try_exists().is_ok_and(|exists| exists)
    }

    /// Returns a body, or `None` if it is missing or its content does not match its hash.
    ///
    /// # Errors
    /// Fails if the body exists but cannot be read.
    pub fn get(&self, hash: BodyHash) -> io::Result<Option<Vec<u8>>> {
        let packed = self.packs.lock().get(hash)?;
        packed.map_or_else(|| self.files.get(hash), |body| Ok(Some(body)))
    }

    /// Removes the bodies for which `keep` returns false, unless they were stored recently.
    ///
    /// A file is recent if it was modified at or after `cutoff`. Packs record no times, so a packed body is removed
    /// once `keep` has returned false for it in three consecutive sweeps.
    ///
    /// If the remaining bodies exceed `bytes_max`, the oldest of them are removed as well. Packs may use half of that
    /// limit.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn sweep(&self, bytes_max: u64, cutoff: SystemTime, keep: impl Fn(BodyKey) -> bool) -> io::Result<BodySweep> {
        let packed = self.packs.lock().sweep(bytes_max / 2, &keep);
        let bytes_left = bytes_max.saturating_sub(packed.kept_bytes);
        let files = self.files.sweep(bytes_left, cutoff, |hash| keep(hash.into()))?;
        // Rewriting a pack reclaims the space of its removed bodies, but first needs free space, so it comes last.
        // The lock is released after each pack.
        let pack_numbers = self.packs.lock().due_for_rewrite();
        for number in pack_numbers {
            self.packs.lock().rewrite(number)?;
        }
        Ok(BodySweep {
            kept_count: packed.kept_count + files.kept_count,
            kept_bytes: packed.kept_bytes + files.kept_bytes,
            removed_count: packed.removed_count + files.removed_count,
        })
    }

    /// Returns the modification time that a file gets now. The file system has its own clock, which may differ from cluster
    /// time, so the age of a file must be measured against this.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn file_time(&self) -> io::Result<SystemTime> {
        self.files.file_time()
    }
}

fn log_damage(hash: BodyHash) {
    tracing::warn!(body.hash = %hash, "a stored configuration body was damaged and has been removed");
}

#[cfg(test)]
mod tests;
