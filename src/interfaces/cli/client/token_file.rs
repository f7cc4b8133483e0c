//! Reads a token, a key or a certificate from a small file.

use std::path::Path;

use super::error::ClientError;
use super::input;

/// Maximum size of such a file.
const BYTES_MAX: u64 = 48 * 1024;

/// Returns the text without the white space around it. The path `-` means standard input.
pub(crate) fn read_trimmed(path: &Path) -> Result<String, ClientError> {
    Ok(input::read_text(path, BYTES_MAX)?.trim().to_owned())
}
