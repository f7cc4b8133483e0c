//! Implements [`Kv`] with sled. This is the only file that uses sled.
//!
//! The version is pinned to 0.34.7, and its flush relies on the *disk barrier*: a call of `fdatasync` that
//! [`crate::barrier`] substitutes for the weaker system call that sled uses.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Kv, Op, Pair, check_values};

/// Size of sled's page cache. The fleet is in memory anyway, and other pages come from the operating system's cache.
const CACHE_BYTES: u64 = 4 * 1024 * 1024;

/// Key of a counter that is incremented at each start, so that the disk barrier check has something to flush.
const START_COUNT_KEY: &[u8] = b"m:starts";

/// A callback for storage errors after which it is unsafe to write anything more.
pub type FatalErrorHandler = Arc<dyn Fn(&io::Error) + Send + Sync>;

/// A sled database.
#[derive(Clone)]
pub struct SledKv {
    db: ::sled::Db,
    path: PathBuf,
    on_fatal_error: FatalErrorHandler,
}

impl fmt::Debug for SledKv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SledKv").field(&self.path).finish()
    }
}

impl SledKv {
    /// Opens or creates the database in `path`. No other process may use it.
    ///
    /// # Errors
    /// Fails if the disk fails, if a flush does not reach the disk barrier, or if `blobs/` is not empty.
    pub fn open(path: &Path, on_fatal_error: FatalErrorHandler) -> io::Result<Self> {
        remove_unfinished_snapshots(path)?;
        let db = ::sled::Config::new().path(path).cache_capacity(CACHE_BYTES).flush_every_ms(None).open()?;
        let kv = Self { db, path: path.to_owned(), on_fatal_error };
        kv.check_barrier()?;
        let blobs = kv.blob_count()?;
        if blobs > 0 {
            return Err(io::Error::other(format!(
                "{blobs} files in {}: values outside the durable log; restore a backup",
                path.join("blobs").display()
            )));
        }
        Ok(kv)
    }

    /// Returns the number of files in `blobs/`. It should be 0: sled uses that directory only for large values,
    /// which [`Kv::batch`] rejects.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn blob_count(&self) -> io::Result<usize> {
        match std::fs::read_dir(self.path.join("blobs")) {
            Ok(entries) => Ok(entries.count()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Writes and flushes a value, and fails if the flush did not call the disk barrier.
    fn check_barrier(&self) -> io::Result<()> {
        let before = crate::barrier::barrier_count();
        let starts = self.get(START_COUNT_KEY)?.unwrap_or_default();
        let starts = starts.try_into().map_or(0, u64::from_be_bytes);
        let next = starts.wrapping_add(1).to_be_bytes().to_vec();
        self.batch(vec![Op::Put(START_COUNT_KEY.to_vec(), next)])?;
        self.flush()?;
        if crate::barrier::barrier_count() == before {
            return Err(io::Error::other("the store's flush does not reach the disk barrier of this executable"));
        }
        Ok(())
    }

    /// Reports every sled error as fatal, because memory and disk may differ after one.
    fn report_if_error<T>(&self, result: ::sled::Result<T>) -> io::Result<T> {
        result.map_err(|error| {
            let error = io::Error::from(error);
            (self.on_fatal_error)(&error);
            error
        })
    }

    /// Iterates over the pairs from `from` (inclusive) to `to` (exclusive).
    fn pairs(&self, from: &[u8], to: &[u8]) -> impl DoubleEndedIterator<Item = io::Result<Pair>> {
        self.db.range(from..to).map(|pair| {
            let (key, value) = self.report_if_error(pair)?;
            Ok((key.to_vec(), value.to_vec()))
        })
    }
}

impl Kv for SledKv {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let value = self.report_if_error(self.db.get(key))?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn range(&self, from: &[u8], to: &[u8], limit: usize) -> io::Result<Vec<Pair>> {
        self.pairs(from, to).take(limit).collect()
    }

    fn last(&self, from: &[u8], to: &[u8]) -> io::Result<Option<Pair>> {
        self.pairs(from, to).next_back().transpose()
    }

    fn batch(&self, ops: Vec<Op>) -> io::Result<()> {
        check_values(&ops)?;
        // A single change is atomic by itself. A batch would cost sled a write to the disk before and after it.
        if let [Op::Put(key, value)] = &ops[..] {
            return self.report_if_error(self.db.insert(key, &value[..])).map(drop);
        }
        let mut batch = ::sled::Batch::default();
        for op in ops {
            match op {
                Op::Put(key, value) => batch.insert(key, value),
                Op::Remove(key) => batch.remove(key),
            }
        }
        self.report_if_error(self.db.apply_batch(batch))?;
        release_garbage();
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        self.report_if_error(self.db.flush())?;
        release_garbage();
        Ok(())
    }
}

/// Removes the snapshots that sled was writing when its process ended.
///
/// sled writes one at each start, and renames it when it is complete. But it reads the file with the highest name, even
/// an unfinished one, and then refuses to open. Its previous snapshot and its log still hold all data.
fn remove_unfinished_snapshots(path: &Path) -> io::Result<()> {
    let entries = match std::fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "generating") {
            std::fs::remove_file(file)?;
        }
    }
    Ok(())
}

/// Lets sled free the memory that this thread's calls have retired.
///
/// sled frees memory through `crossbeam_epoch`, which holds up to 64 objects per thread before it frees any of them.
/// After a burst of writes, many of those objects are log buffers of 512 KiB.
fn release_garbage() {
    crossbeam_epoch::pin().flush();
}
