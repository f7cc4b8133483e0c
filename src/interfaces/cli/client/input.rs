//! Opens the files that commands read. The path `-` means a standard stream.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use super::error::ClientError;

/// Returns whether the path stands for standard input or standard output.
pub(super) fn is_standard_stream(path: &Path) -> bool {
    path == Path::new("-")
}

/// Opens a file, or standard input for `-`.
pub(super) fn open(path: &Path) -> Result<File, ClientError> {
    let file = if is_standard_stream(path) {
        io::stdin().as_fd().try_clone_to_owned().map(File::from)
    } else {
        File::open(path)
    };
    file.map_err(read_error(path))
}

/// Reads a text of at most `bytes_max` bytes from a file, or from standard input for `-`.
pub(super) fn read_text(path: &Path, bytes_max: u64) -> Result<String, ClientError> {
    ampora_files::read_text(open(path)?, bytes_max).map_err(read_error(path))
}

/// Like [`read_text`], for a text that may have bytes which are not UTF-8.
pub(super) fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, ClientError> {
    ampora_files::read_without_bom(open(path)?, bytes_max).map_err(read_error(path))
}

/// Returns a function that converts an I/O error into a [`ClientError::File`] for `path`.
pub(super) fn read_error(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |source| ClientError::File { path: path.to_owned(), source }
}
