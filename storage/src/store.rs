//! Opens a data directory: checks its format, locks it, and opens the store inside.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_fleet::state::Feature;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::disk::{Disk, DiskState};
use crate::flush::{FlushTimer, Flusher, untimed};
use crate::format::{self, FORMAT_TEMP_FILE, Format, MIGRATION_STEPS};
use crate::kv::{FatalErrorHandler, Kv, SledKv};
use crate::log::Log;
use crate::rows::Rows;

/// Marker file of a directory into which a backup is being restored.
const RESTORE_MARKER: &str = "restoring";

/// Maximum number of attempts to take the lock. Other processes may briefly hold a shared lock to find its owner.
const LOCK_ATTEMPTS_MAX: u32 = 10_000;

/// Options for opening a store.
#[derive(Clone)]
pub struct StoreOptions {
    /// Writes are refused while the disk has fewer free bytes than this. `None` selects the default.
    pub watermark_bytes: Option<u64>,
    /// Called after an error that makes further writes unsafe. The process should exit.
    pub on_fatal_error: FatalErrorHandler,
    /// Runs each flush, so that it can be measured.
    pub timer: FlushTimer,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self { watermark_bytes: None, on_fatal_error: Arc::new(|_| {}), timer: untimed() }
    }
}

impl std::fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreOptions").field("watermark_bytes", &self.watermark_bytes).finish_non_exhaustive()
    }
}

/// The reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process uses the directory.
    #[error("{path} is in use by another process (pid {pid}): stop it, or use another node.data_dir")]
    Locked {
        /// The directory.
        path: PathBuf,
        /// The process that holds the lock.
        pid: String,
    },
    /// The directory contains files that ampora did not create.
    #[error("{0} is not empty and was not made by ampora: use an empty directory as node.data_dir")]
    Foreign(PathBuf),
    /// The directory is not empty, so no backup can be restored into it.
    #[error("{0} is not empty: a backup is restored into an empty directory only")]
    NotEmpty(PathBuf),
    /// A restore into the directory was interrupted.
    #[error("a restore into {0} did not finish: empty the directory and restore the backup again")]
    Unfinished(PathBuf),
    /// The directory has the format from before the first feature level.
    #[error("{0} has an older format that this program cannot read, and was left unchanged: {MIGRATION_STEPS}")]
    Retired(PathBuf),
    /// A newer program wrote the directory.
    #[error(
        "{path} has format {found}, this program reads up to level {}: use a newer ampora",
        Feature::newest_level()
    )]
    Newer {
        /// The directory.
        path: PathBuf,
        /// Its format version.
        found: String,
    },
    /// The file `format` exists, but cannot be read.
    #[error("cannot read the format in {path}")]
    UnreadableFormat {
        /// The directory.
        path: PathBuf,
        source: io::Error,
    },
    /// The store cannot be opened or read.
    #[error("cannot read the store")]
    Damaged(#[source] io::Error),
    /// The disk is almost full.
    #[error("{0}: free disk space before the start")]
    DiskFull(String),
    /// An operation on the directory failed.
    #[error("cannot {step} in {path}")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The operation that failed.
        step: &'static str,
        source: io::Error,
    },
}

/// An open data directory.
#[derive(Debug)]
pub struct Store {
    kv: Arc<SledKv>,
    flusher: Flusher,
    rows: Arc<Rows>,
    disk: Disk,
    _lock: File,
}

impl Store {
    /// Opens the directory, or creates it if it does not exist.
    ///
    /// # Errors
    /// Fails if the directory is in use, was not created by ampora, has another format, is damaged, or if the disk is
    /// almost full. The directory is unchanged then.
    pub fn open(path: &Path, options: &StoreOptions) -> Result<Self, OpenError> {
        if has_restore_marker(path) {
            return Err(OpenError::Unfinished(path.to_owned()));
        }
        Self::open_for(path, options, OpenPurpose::Use)
    }

    /// Opens an empty directory for a restore. [`Store::open`] refuses the directory until [`Store::finish_restore`] is
    /// called.
    ///
    /// # Errors
    /// Fails if the directory is in use, is not empty or cannot be written, or if the disk is almost full.
    pub fn open_to_restore(path: &Path, options: &StoreOptions) -> Result<Self, OpenError> {
        check_empty(path)?;
        Self::open_for(path, options, OpenPurpose::Restore)
    }

    /// Marks the restore as complete. Call it after everything is written and flushed.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn finish_restore(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path.join(RESTORE_MARKER))?;
        ampora_files::sync_directory(path)
    }

    fn open_for(path: &Path, options: &StoreOptions, purpose: OpenPurpose) -> Result<Self, OpenError> {
        let io = |step| move |source| OpenError::Io { path: path.to_owned(), step, source };
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io("make the directory"))?;
        check_format(path)?;
        let lock = lock(path)?;
        // check again: another process may have initialized the directory before this one took the lock
        let is_new = check_format(path)?;
        let disk = Disk::new(path, options.watermark_bytes);
        if let Some(reason) = disk.refusal() {
            return Err(OpenError::DiskFull(reason));
        }
        if purpose == OpenPurpose::Restore {
            File::create_new(path.join(RESTORE_MARKER))
                .and_then(|file| file.sync_all())
                .map_err(io("mark the directory"))?;
        }
        if is_new {
            format::write(path, Feature::Base.level()).map_err(io("write the format"))?;
        }
        let kv = SledKv::open(&path.join("store"), options.on_fatal_error.clone()).map_err(OpenError::Damaged)?;
        let kv = Arc::new(kv);
        let shared: Arc<dyn Kv> = kv.clone();
        let flusher = Flusher::start(shared.clone(), options.timer.clone()).map_err(io("start the flush thread"))?;
        let rows = Rows::start(shared, flusher.clone(), Some(disk.clone()), options.on_fatal_error.clone())
            .map_err(OpenError::Damaged)?;
        Ok(Self { kv, flusher, rows, disk, _lock: lock })
    }

    /// Returns the Raft log.
    pub fn log(&self) -> Log {
        Log::new(self.kv.clone(), self.flusher.clone())
    }

    /// Returns the rows of the fleet.
    pub fn rows(&self) -> Arc<Rows> {
        self.rows.clone()
    }

    /// Returns the free space of the disk.
    ///
    /// # Errors
    /// Fails if the file system cannot be queried.
    pub fn disk(&self) -> io::Result<DiskState> {
        self.disk.state()
    }

    /// Returns the number of files in sled's `blobs/`, which is always 0.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn blob_count(&self) -> io::Result<usize> {
        self.kv.blob_count()
    }
}

/// The purpose for which a directory is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpenPurpose {
    Use,
    Restore,
}

fn has_restore_marker(path: &Path) -> bool {
    path.join(RESTORE_MARKER).symlink_metadata().is_ok()
}

/// Checks that a backup can be restored into a directory: it is empty or does not exist.
///
/// # Errors
/// Fails if the directory is in use, is not empty or cannot be read. Nothing is changed.
pub fn check_empty(path: &Path) -> Result<(), OpenError> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(_) if is_unused(path) => return Ok(()),
        Ok(_) | Err(_) => {}
    }
    if has_restore_marker(path) {
        return Err(OpenError::Unfinished(path.to_owned()));
    }
    Err(match lock_holder_pid(path) {
        Some(pid) => OpenError::Locked { path: path.to_owned(), pid },
        None => OpenError::NotEmpty(path.to_owned()),
    })
}

/// Returns whether a process uses the directory, or `None` if there is no readable lock file. Changes nothing.
#[must_use]
pub fn is_in_use(path: &Path) -> Option<bool> {
    let file = File::open(path.join("lock")).ok()?;
    Some(is_locked(&file))
}

/// Returns whether another process holds the lock. Takes a shared lock to find out; [`try_lock`] waits for that.
fn is_locked(file: &File) -> bool {
    let attempt = flock(file, FlockOperation::NonBlockingLockShared);
    attempt == Err(Errno::WOULDBLOCK)
}

/// Takes the exclusive lock. Returns false if another process holds it exclusively. Retries while other processes hold
/// only the brief shared lock of [`is_locked`].
fn try_lock(file: &File) -> io::Result<bool> {
    for _ in 0..LOCK_ATTEMPTS_MAX {
        match flock(file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(true),
            Err(Errno::WOULDBLOCK) if is_locked(file) => return Ok(false),
            Err(Errno::WOULDBLOCK) => std::thread::park_timeout(std::time::Duration::from_millis(1)),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(false)
}

/// Returns the process ID of the lock's owner, if there is one. Changes nothing.
fn lock_holder_pid(path: &Path) -> Option<String> {
    let mut file = File::open(path.join("lock")).ok()?;
    if !is_locked(&file) {
        return None;
    }
    let mut pid = String::new();
    file.read_to_string(&mut pid).ok()?;
    Some(pid)
}

/// Checks that this program can use the directory, by reading its `format` file. Returns true if it was never used.
fn check_format(path: &Path) -> Result<bool, OpenError> {
    match format::read(path) {
        Ok(Format::Readable) => Ok(false),
        Ok(Format::Retired) => Err(OpenError::Retired(path.to_owned())),
        Ok(Format::Newer(found)) => Err(OpenError::Newer { path: path.to_owned(), found }),
        Ok(Format::Foreign) => Err(OpenError::Foreign(path.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound && is_unused(path) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(OpenError::Foreign(path.to_owned())),
        Err(source) => Err(OpenError::UnreadableFormat { path: path.to_owned(), source }),
    }
}

/// Checks only that this program can read the directory's format. Call this before anything in the directory is
/// changed. All other problems are left to [`Store::open`].
///
/// # Errors
/// Fails if the format is retired or newer.
pub fn check_version(path: &Path) -> Result<(), OpenError> {
    match check_format(path) {
        Err(error @ (OpenError::Retired(_) | OpenError::Newer { .. })) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns whether the directory is empty, apart from files left by an interrupted first start and the `lost+found` of
/// a new file system.
fn is_unused(path: &Path) -> bool {
    let Ok(mut entries) = std::fs::read_dir(path) else {
        return false;
    };
    entries.all(|entry| {
        entry.is_ok_and(|entry| ["lock", FORMAT_TEMP_FILE, "lost+found"].iter().any(|name| entry.file_name() == *name))
    })
}

/// Locks the directory for the life of the process, and writes the process ID into the lock file.
fn lock(path: &Path) -> Result<File, OpenError> {
    let open = || -> io::Result<(File, bool)> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path.join("lock"))?;
        let is_acquired = try_lock(&file)?;
        Ok((file, is_acquired))
    };
    let write_pid = |mut file: File| -> io::Result<File> {
        file.set_len(0)?;
        file.rewind()?;
        write!(file, "{}", std::process::id())?;
        Ok(file)
    };
    let io = |source| OpenError::Io { path: path.to_owned(), step: "lock the directory", source };
    match open().map_err(io)? {
        (file, true) => write_pid(file).map_err(io),
        (mut file, false) => {
            let mut pid = String::new();
            file.read_to_string(&mut pid).map_err(io)?;
            Err(OpenError::Locked { path: path.to_owned(), pid })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_used_by_one_process() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        let store = Store::open(&path, &StoreOptions::default()).unwrap();
        let refused = Store::open(&path, &StoreOptions::default()).expect_err("it should be locked");
        let pid = std::process::id().to_string();
        assert!(refused.to_string().contains(&pid), "{refused}");
        drop(store);
    }

    #[test]
    fn checking_for_a_lock_does_not_prevent_a_start() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(is_in_use(dir.path()), None);
        let first = lock(dir.path()).unwrap();
        assert_eq!(is_in_use(dir.path()), Some(true));
        assert!(!try_lock(&File::open(dir.path().join("lock")).unwrap()).unwrap());
        drop(first);
        assert_eq!(is_in_use(dir.path()), Some(false));
        let keeps_checking = std::sync::atomic::AtomicBool::new(true);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while keeps_checking.load(std::sync::atomic::Ordering::Relaxed) {
                    assert_ne!(is_in_use(dir.path()), None);
                }
            });
            let starts = (0..1000).map(|_| lock(dir.path()).is_ok());
            let failed = starts.filter(|started| !started).count();
            keeps_checking.store(false, std::sync::atomic::Ordering::Relaxed);
            assert_eq!(failed, 0);
        });
    }

    /// Opens the store once the threads of the previous one have released it.
    fn open_when_closed(path: &Path) {
        loop {
            match Store::open(path, &StoreOptions::default()) {
                Ok(_) => return,
                Err(OpenError::Damaged(source)) if source.to_string().contains("lock") => {
                    std::thread::yield_now();
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    #[test]
    fn an_interrupted_first_start_can_be_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let full = StoreOptions { watermark_bytes: Some(u64::MAX), ..StoreOptions::default() };
        let refused = Store::open(dir.path(), &full).expect_err("the disk should be full");
        assert!(matches!(refused, OpenError::DiskFull(_)), "{refused}");
        std::fs::write(dir.path().join(FORMAT_TEMP_FILE), "amp").unwrap();
        std::fs::create_dir(dir.path().join("lost+found")).unwrap();
        for _ in 0..3 {
            open_when_closed(dir.path());
        }
        assert!(dir.path().join("format").try_exists().unwrap());
    }

    #[test]
    fn foreign_and_newer_directories_are_refused_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("thesis.txt"), "years of work").unwrap();
        let refused = Store::open(dir.path(), &StoreOptions::default()).expect_err("opening should fail");
        assert!(matches!(refused, OpenError::Foreign(_)), "{refused}");
        std::fs::write(dir.path().join("format"), "ampora data 99\n").unwrap();
        let refused = Store::open(dir.path(), &StoreOptions::default()).expect_err("opening should fail");
        assert!(refused.to_string().contains("format 99"), "{refused}");
        assert!(!dir.path().join("store").try_exists().unwrap());
    }

    #[test]
    fn a_directory_of_the_retired_format_is_refused_unchanged() {
        for text in ["ampora data feature level 1\n", "ampora data feature level 2 (needs ampora 0.4.0 or later)\n"] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("format"), text).unwrap();
            let refused = Store::open(dir.path(), &StoreOptions::default()).unwrap_err().to_string();
            assert!(refused.contains("backup save") && refused.contains("backup restore"), "{refused}");
            assert_eq!(check_version(dir.path()).unwrap_err().to_string(), refused);
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
            assert_eq!(std::fs::read_to_string(dir.path().join("format")).unwrap(), text);
        }
    }

    #[test]
    fn a_directory_is_refused_once_it_holds_a_higher_level() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), &StoreOptions::default()).unwrap();
        let text = std::fs::read_to_string(dir.path().join("format")).unwrap();
        assert_eq!(text, "ampora data feature level 3 (needs ampora 0.5.0 or later)\n");
        store.disk.raise_format(Feature::newest_level()).unwrap();
        check_version(dir.path()).unwrap();
        store.disk.raise_format(Feature::newest_level() + 1).unwrap();
        assert!(matches!(check_version(dir.path()), Err(OpenError::Newer { .. })));
    }
}
