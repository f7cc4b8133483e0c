//! Reads a token, a key or a certificate from a small file.

use std::io::{self, Read};
use std::path::Path;

use super::error::ClientError;
use super::input;

/// Maximum size of such a file.
const BYTES_MAX: u64 = 48 * 1024;

/// Returns the text without the white space around it. The path `-` means standard input.
pub(crate) fn read_token(path: &Path) -> Result<String, ClientError> {
    let text = io::read_to_string(input::open(path)?.take(BYTES_MAX)).map_err(input::read_error(path))?;
    Ok(text.trim().to_owned())
}
