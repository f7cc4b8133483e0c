//! Makes sled's flush reach the disk on Linux by replacing `sync_file_range` with `fdatasync`.
//!
//! sled 0.34 flushes its log with `sync_file_range`, which flushes neither file metadata nor the disk cache. A symbol
//! of the executable takes precedence over the one in libc, so the whole process uses the function defined here.
#![expect(unsafe_code, reason = "the symbol override is the whole purpose of this file")]

use std::sync::atomic::{AtomicU64, Ordering};

static BARRIERS: AtomicU64 = AtomicU64::new(0);

/// Returns the number of disk barriers in this process: the calls of `fdatasync` that the replacement has made.
pub fn barrier_count() -> u64 {
    BARRIERS.load(Ordering::Relaxed)
}

/// Replaces the libc function of the same name.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
pub extern "C" fn sync_file_range(
    fd: libc::c_int,
    _offset: libc::off64_t,
    _bytes: libc::off64_t,
    _flags: libc::c_uint,
) -> libc::c_int {
    BARRIERS.fetch_add(1, Ordering::Relaxed);
    // SAFETY: fdatasync has no memory effects; a bad descriptor is reported by errno
    unsafe { libc::fdatasync(fd) }
}
