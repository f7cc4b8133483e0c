//! Reads a join token or the token of an invitation from a file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use super::error::ClientError;

/// Maximum size of a token file.
const BYTES_MAX: u64 = 16 * 1024;

/// Returns the token without the white space around it. The path `-` means standard input.
pub(super) fn read_token(path: &Path) -> Result<String, ClientError> {
    let text = if path == Path::new("-") {
        io::read_to_string(io::stdin().take(BYTES_MAX))
    } else {
        File::open(path).and_then(|file| io::read_to_string(file.take(BYTES_MAX)))
    };
    text.map(|text| text.trim().to_owned()).map_err(|source| ClientError::File { path: path.to_owned(), source })
}
