//! Stores configuration bodies that agents reported, as files named by their SHA-256.
//!
//! Files are not flushed and a damaged file is treated as missing, because the agent can report a lost body again.

use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use ampora_raft::ids::BodyHash;
use sha2::{Digest, Sha256};

/// The body files of one node. Clones share them.
#[derive(Clone, Debug)]
pub struct Bodies {
    dir: PathBuf,
    /// Number of the next temporary file.
    next_temp_number: Arc<AtomicU64>,
}

/// The numbers of files that [`Bodies::sweep`] kept and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BodySweep {
    /// Files that were kept.
    pub kept: u64,
    /// Total size of the kept files.
    pub kept_bytes: u64,
    /// Files that were removed.
    pub removed: u64,
}

impl Bodies {
    /// Opens the directory, creates it if necessary, and removes temporary files of an earlier process.
    ///
    /// # Errors
    /// Fails if the directory cannot be created or read.
    pub fn open(dir: &Path) -> io::Result<Self> {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)?;
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "new") {
                remove(&path)?;
            }
        }
        Ok(Self {
            dir: dir.to_owned(),
            next_temp_number: Arc::default(),
        })
    }

    /// Returns the hash that names a body.
    pub fn hash(body: &[u8]) -> BodyHash {
        BodyHash(Sha256::digest(body).into())
    }

    /// Returns the directory that holds the files.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn path(&self, hash: BodyHash) -> PathBuf {
        let name = hash.to_string();
        self.dir.join(&name[..2]).join(&name[2..])
    }

    /// Stores a body, or only updates the modification time if the file exists. Returns the hash of the body, and
    /// whether the file is new.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn put(&self, body: &[u8]) -> io::Result<(BodyHash, bool)> {
        let hash = Self::hash(body);
        let path = self.path(hash);
        if path.try_exists()? {
            touch(&path)?;
            return Ok((hash, false));
        }
        if let Some(parent) = path.parent() {
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(parent)?;
        }
        let number = self.next_temp_number.fetch_add(1, Ordering::Relaxed);
        let temporary = self.dir.join(format!("{number}.new"));
        let written = write(&temporary, body).and_then(|()| std::fs::rename(&temporary, path));
        if written.is_err() {
            // otherwise each attempt on a full disk would leave a partial file
            drop(std::fs::remove_file(&temporary));
        }
        written.map(|()| (hash, true))
    }

    /// Removes a body. It is not an error if the body is not stored.
    ///
    /// # Errors
    /// Fails if the file cannot be removed.
    pub fn remove(&self, hash: BodyHash) -> io::Result<()> {
        remove(&self.path(hash))
    }

    /// Returns a body, or `None` if the file is missing or its content does not match its hash.
    ///
    /// # Errors
    /// Fails if the file exists but cannot be read.
    pub fn get(&self, hash: BodyHash) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(hash);
        match std::fs::read(&path) {
            Ok(body) if Self::hash(&body) == hash => Ok(Some(body)),
            Ok(_damaged) => {
                tracing::warn!(body.hash = %hash, "a stored configuration body was damaged and has been removed");
                remove(&path)?;
                Ok(None)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes every body that is older than `older_than` and for which `keep` returns false.
    ///
    /// If the remaining bodies exceed `bytes_max`, the oldest of them are removed as well.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn sweep(
        &self,
        bytes_max: u64,
        older_than: SystemTime,
        keep: impl Fn(BodyHash) -> bool,
    ) -> io::Result<BodySweep> {
        let mut swept = BodySweep::default();
        let mut retained = Vec::new();
        for shard in std::fs::read_dir(&self.dir)? {
            let shard = shard?;
            if !shard.file_type()?.is_dir() {
                continue;
            }
            for file in std::fs::read_dir(shard.path())? {
                let file = file?;
                let metadata = file.metadata()?;
                let modified = metadata.modified()?;
                let hash = hash_from_path(&shard.path(), &file.path());
                if modified >= older_than || hash.is_some_and(&keep) {
                    retained.push((modified, metadata.len(), file.path()));
                } else {
                    remove(&file.path())?;
                    swept.removed += 1;
                }
            }
        }
        retained.sort();
        swept.kept_bytes = retained.iter().map(|(_, bytes, _)| bytes).sum();
        swept.kept = retained.len() as u64;
        for (_, bytes, path) in retained {
            if swept.kept_bytes <= bytes_max {
                break;
            }
            remove(&path)?;
            swept.kept_bytes -= bytes;
            swept.kept -= 1;
            swept.removed += 1;
        }
        Ok(swept)
    }
}

/// Removes a file. It is not an error if another thread has removed or renamed it.
fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Updates the modification time, so that the next sweep does not remove a body that is about to be referenced.
fn touch(path: &Path) -> io::Result<()> {
    use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT, utimensat};
    let at = |nanos| Timespec {
        tv_sec: 0,
        tv_nsec: nanos,
    };
    let times = Timestamps {
        last_access: at(UTIME_OMIT),
        last_modification: at(UTIME_NOW),
    };
    Ok(utimensat(CWD, path, &times, AtFlags::empty())?)
}

fn write(path: &Path, body: &[u8]) -> io::Result<()> {
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(body)
}

/// Returns the hash that is encoded in the path of a file.
fn hash_from_path(shard: &Path, file: &Path) -> Option<BodyHash> {
    let mut name = shard.file_name()?.to_str()?.to_owned();
    name.push_str(file.file_name()?.to_str()?);
    let bytes = hex::decode(name).ok()?;
    Some(BodyHash(bytes.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_body_is_treated_as_missing() {
        let dir = tempfile::tempdir().expect("a temporary directory should be created");
        let bodies = Bodies::open(dir.path()).expect("opening should succeed");
        let (hash, is_new) = bodies
            .put(b"effective: yes")
            .expect("the write should succeed");
        assert!(
            is_new
                && !bodies
                    .put(b"effective: yes")
                    .expect("the write should succeed")
                    .1
        );
        assert_eq!(
            bodies.get(hash).expect("the read should succeed"),
            Some(b"effective: yes".to_vec())
        );
        std::fs::write(bodies.path(hash), b"something else").expect("the write should succeed");
        assert_eq!(bodies.get(hash).expect("the read should succeed"), None);
        assert_eq!(
            bodies
                .get(Bodies::hash(b"never"))
                .expect("the read should succeed"),
            None
        );
    }

    #[test]
    fn a_sweep_keeps_referenced_bodies_within_the_size_limit() {
        let dir = tempfile::tempdir().expect("a temporary directory should be created");
        let bodies = Bodies::open(dir.path()).expect("opening should succeed");
        let hashes: Vec<_> = (0..4_u8)
            .map(|n| bodies.put(&[n; 100]).expect("the write should succeed").0)
            .collect();
        let swept = bodies
            .sweep(u64::MAX, SystemTime::UNIX_EPOCH, |_| false)
            .expect("the read should succeed");
        assert_eq!((swept.kept, swept.removed), (4, 0), "all bodies are recent");
        let far_future = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(10_000_000_000);
        let swept = bodies
            .sweep(250, far_future, |hash| hash != hashes[0])
            .expect("the read should succeed");
        assert_eq!((swept.kept, swept.kept_bytes, swept.removed), (2, 200, 2));
        assert_eq!(
            bodies.get(hashes[0]).expect("the read should succeed"),
            None
        );
    }
}
