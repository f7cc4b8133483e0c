//! Stores each large body in a file that is named by its hash.

use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use ampora_ids::BodyHash;

use super::{BodySweep, create_private_dir, log_damage, remove_file};

/// The bodies that are stored as files. A body with the hexadecimal hash `abcdef…` has the path `ab/cdef…`.
#[derive(Debug)]
pub(super) struct BodyFiles {
    dir: PathBuf,
    /// Number of the next temporary file.
    next_temp_number: AtomicU64,
}

impl BodyFiles {
    /// Opens the directory, and removes the temporary files of an earlier process.
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "new") {
                remove_file(&path)?;
            }
        }
        Ok(Self { dir: dir.to_owned(), next_temp_number: AtomicU64::default() })
    }

    pub(super) fn path(&self, hash: BodyHash) -> PathBuf {
        let name = hash.to_string();
        self.dir.join(&name[..2]).join(&name[2..])
    }

    /// Stores a body, or only updates the modification time if the file exists. Returns whether the file is new.
    pub(super) fn put(&self, hash: BodyHash, body: &[u8]) -> io::Result<bool> {
        let path = self.path(hash);
        if path.try_exists()? {
            touch(&path)?;
            return Ok(false);
        }
        if let Some(parent) = path.parent() {
            create_private_dir(parent)?;
        }
        let number = self.next_temp_number.fetch_add(1, Ordering::Relaxed);
        let temporary = self.dir.join(format!("{number}.new"));
        #[expect(clippy::disallowed_methods, reason = "no file is replaced, and a crash may lose a body")]
        let result = write(&temporary, body).and_then(|()| std::fs::rename(&temporary, path));
        if result.is_err() {
            // otherwise each attempt on a full disk would leave a partial file
            drop(std::fs::remove_file(&temporary));
        }
        result.map(|()| true)
    }

    pub(super) fn remove(&self, hash: BodyHash) -> io::Result<()> {
        remove_file(&self.path(hash))
    }

    /// Returns a body, or `None` if the file is missing or damaged.
    pub(super) fn get(&self, hash: BodyHash) -> io::Result<Option<Vec<u8>>> {
        match std::fs::read(self.path(hash)) {
            Ok(body) if BodyHash::of(&body) == hash => Ok(Some(body)),
            Ok(_damaged) => {
                log_damage(hash);
                self.remove(hash).map(|()| None)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the modification time that a file gets now.
    pub(super) fn file_time(&self) -> io::Result<SystemTime> {
        touch(&self.dir)?;
        self.dir.metadata()?.modified()
    }

    /// Removes every body that was last modified before `cutoff` and for which `keep` returns false.
    ///
    /// If the remaining bodies exceed `bytes_max`, the oldest of them are removed as well.
    pub(super) fn sweep(
        &self,
        bytes_max: u64,
        cutoff: SystemTime,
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
                if modified >= cutoff || hash.is_some_and(&keep) {
                    retained.push((modified, metadata.len(), file.path()));
                } else {
                    remove_file(&file.path())?;
                    swept.removed_count += 1;
                }
            }
        }
        retained.sort();
        swept.kept_bytes = retained.iter().map(|(_, bytes, _)| bytes).sum();
        swept.kept_count = retained.len() as u64;
        for (_, bytes, path) in retained {
            if swept.kept_bytes <= bytes_max {
                break;
            }
            remove_file(&path)?;
            swept.kept_bytes -= bytes;
            swept.kept_count -= 1;
            swept.removed_count += 1;
        }
        Ok(swept)
    }
}

/// Updates the modification time, so that the next sweep does not remove a body that is about to be referenced.
fn touch(path: &Path) -> io::Result<()> {
    use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT, utimensat};
    let at = |nanos| Timespec { tv_sec: 0, tv_nsec: nanos };
    let times = Timestamps { last_access: at(UTIME_OMIT), last_modification: at(UTIME_NOW) };
    Ok(utimensat(CWD, path, &times, AtFlags::empty())?)
}

fn write(path: &Path, body: &[u8]) -> io::Result<()> {
    let mut file = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(body)
}

/// Returns the hash that is encoded in the path of a file.
fn hash_from_path(shard: &Path, file: &Path) -> Option<BodyHash> {
    let mut name = shard.file_name()?.to_str()?.to_owned();
    name.push_str(file.file_name()?.to_str()?);
    let bytes = hex::decode(name).ok()?;
    Some(BodyHash(bytes.try_into().ok()?))
}
