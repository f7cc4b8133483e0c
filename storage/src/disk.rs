//! Monitors free disk space. A node refuses writes when the free space falls below a limit, the *watermark*.
//!
//! sled does not survive a full disk, so writes stop before the disk is full.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use ampora_fleet::state::Feature;

use crate::format;

/// Largest default watermark. On a small disk, the default is a tenth of the disk size.
const WATERMARK_BYTES_MAX: u64 = 256 * 1024 * 1024;
const WATERMARK_DIVISOR: u64 = 10;

/// Data that can be requested again is stored only while the free space is at least this many times the watermark.
const SPARE_FACTOR: u64 = 3;

/// The disk that holds a directory.
#[derive(Clone, Debug)]
pub struct Disk {
    path: PathBuf,
    watermark: Option<u64>,
    /// The highest feature level that the `format` file is known to require.
    format_level: Arc<AtomicU16>,
}

/// Free space and watermark of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskState {
    /// Bytes that all files on the disk occupy.
    pub used_bytes: u64,
    /// Bytes that can still be written.
    pub free_bytes: u64,
    /// Writes are refused if fewer bytes are free.
    pub watermark_bytes: u64,
}

impl Disk {
    /// Creates a handle for the disk that holds `path`. `watermark` replaces the default watermark.
    pub fn new(path: &Path, watermark: Option<u64>) -> Self {
        Self { path: path.to_owned(), watermark, format_level: Arc::new(Feature::Base.level().into()) }
    }

    /// Marks the directory as requiring a feature level. Call this before writing rows of that level.
    pub(crate) fn raise_format(&self, level: u16) -> io::Result<()> {
        if level > self.format_level.load(Ordering::Relaxed) {
            format::write(&self.path, level)?;
            self.format_level.store(level, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Reads the free space.
    ///
    /// # Errors
    /// Fails if the file system cannot be queried.
    pub fn state(&self) -> io::Result<DiskState> {
        let stat = rustix::fs::statvfs(&self.path)?;
        let default_watermark = (stat.f_blocks * stat.f_frsize / WATERMARK_DIVISOR).min(WATERMARK_BYTES_MAX);
        Ok(DiskState {
            used_bytes: stat.f_blocks.saturating_sub(stat.f_bfree) * stat.f_frsize,
            free_bytes: stat.f_bavail * stat.f_frsize,
            watermark_bytes: self.watermark.unwrap_or(default_watermark),
        })
    }

    /// Returns whether there is space for data that can be requested again.
    ///
    /// Such data is refused well before the watermark is reached, which leaves space for the log.
    pub fn has_spare_space(&self) -> bool {
        let state = self.state();
        state.is_ok_and(|state| state.free_bytes >= state.watermark_bytes.saturating_mul(SPARE_FACTOR))
    }

    /// Returns why writes are refused, or `None` if they are allowed.
    pub fn refusal(&self) -> Option<String> {
        match self.state() {
            Ok(state) => state.refusal(),
            Err(error) => Some(format!("the disk does not answer: {error}")),
        }
    }
}

impl DiskState {
    /// Returns why writes are refused, or `None` if they are allowed.
    pub fn refusal(&self) -> Option<String> {
        (self.free_bytes < self.watermark_bytes).then(|| {
            format!(
                "the disk is almost full: {} MiB are free, changes are refused below {} MiB",
                self.free_bytes >> 20,
                self.watermark_bytes >> 20
            )
        })
    }
}

/// Creates a directory that only this user can read, with any missing parents.
pub fn create_private_dir(dir: &Path) -> io::Result<()> {
    let mut builder = std::fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(dir)
}

/// Removes a file. It is not an error if the file does not exist.
pub fn remove_file(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_refused_only_below_the_watermark() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Disk::new(dir.path(), Some(1)).refusal(), None);
        let refusal = Disk::new(dir.path(), Some(u64::MAX)).refusal().unwrap();
        assert!(refusal.contains("almost full"), "{refusal}");
        assert!(Disk::new(dir.path(), Some(1)).has_spare_space());
        let free = Disk::new(dir.path(), None).state().unwrap().free_bytes;
        let half = Disk::new(dir.path(), Some(free / 2));
        assert!(half.refusal().is_none() && !half.has_spare_space());
    }
}
