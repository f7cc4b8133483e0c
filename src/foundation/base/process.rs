//! Sets the umask and the open-file limit of the server process.

use rustix::{
    fs::Mode,
    process::{Resource, Rlimit, getrlimit, setrlimit, umask},
};

/// File descriptors reserved for the store, listeners and the files of large reports and configurations.
const RESERVED_FILES: u64 = 1024;

/// Sets the umask so that only the owner can access new files.
pub fn restrict_umask() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Raises the open-file limit to fit `connections`. Returns `None` on success. If the limit cannot be raised far
/// enough, returns the number of connections that fit.
pub fn raise_open_file_limit(connections: u32) -> Option<u64> {
    let required = u64::from(connections) + RESERVED_FILES;
    let limit = getrlimit(Resource::Nofile);
    let current = limit.current.unwrap_or(u64::MAX);
    let hard_limit = limit.maximum.unwrap_or(u64::MAX);
    let final_limit = if current >= required {
        current
    } else {
        let target = required.min(hard_limit);
        let requested = Rlimit { current: Some(target), maximum: limit.maximum };
        if setrlimit(Resource::Nofile, requested).is_ok() { target } else { current }
    };
    // Under a very low limit, reserve at most half of the descriptors.
    (final_limit < required).then(|| final_limit.saturating_sub(RESERVED_FILES).max(final_limit / 2))
}

/// Returns the number of processors that this process may use.
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}
