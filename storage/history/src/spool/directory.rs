//! The spool's interface to the file system. Tests implement it with a model of crashes.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_storage::disk::{Disk, create_private_dir, remove_file};

/// A directory without subdirectories. A crash may undo any change that was made after the last [`Directory::sync`].
///
/// All methods that return a result fail if the disk fails.
pub trait Directory: Debug + Send + Sync {
    /// Returns the names of all files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Opens a file for reading and writing. If it is missing, creates it or fails, depending on `create`.
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn SpoolFile>>;

    /// Renames a file, and atomically replaces any file with the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file if it exists. It can still be read where it is open.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Waits until the names of all files are on the disk.
    fn sync(&self) -> io::Result<()>;

    /// Returns whether `bytes` can be written without using the space that is reserved for the log.
    fn has_room(&self, bytes: u64) -> bool;
}

/// An open file. A crash may undo any part of the changes that were made after the last [`SpoolFile::sync`].
///
/// All methods fail if the disk fails.
pub trait SpoolFile: Debug + Send + Sync {
    /// Returns the size in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buffer` with the bytes at `offset`. Fails with `UnexpectedEof` if the file is too short.
    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes `bytes` at `offset`. After an error, some of them may have been written.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Sets the size.
    fn truncate(&self, size: u64) -> io::Result<()>;

    /// Waits until the content is on the disk. After an error, the changes may never reach it, even if the next call
    /// succeeds.
    fn sync(&self) -> io::Result<()>;
}

/// A directory on a disk.
#[derive(Debug)]
pub struct DiskDirectory {
    path: PathBuf,
    disk: Disk,
}

impl DiskDirectory {
    /// Opens the directory `segments` in `parent`, and creates both if necessary. `disk` is the disk that holds them.
    ///
    /// # Errors
    /// Fails if the directories cannot be created.
    pub fn create(parent: &Path, disk: Disk) -> io::Result<Self> {
        let path = parent.join("segments");
        create_private_dir(&path)?;
        File::open(parent)?.sync_all()?;
        File::open(parent.join(".."))?.sync_all()?;
        Ok(Self { path, disk })
    }
}

impl Directory for DiskDirectory {
    fn list(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn SpoolFile>> {
        let mut options = File::options();
        options.read(true).write(true).create(create).mode(0o600);
        Ok(Arc::new(options.open(self.path.join(name))?))
    }

    #[expect(clippy::disallowed_methods, reason = "the spool calls `sync` once it no longer blocks its readers")]
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        remove_file(&self.path.join(name))
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }

    fn has_room(&self, bytes: u64) -> bool {
        let state = self.disk.state();
        state.is_ok_and(|state| state.free_bytes.saturating_sub(bytes) >= state.watermark_bytes)
    }
}

impl SpoolFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.set_len(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}
