//! Reads a join token or the token of an invitation from a file.

use std::io::{self, Read};
use std::path::Path;

use super::error::ClientError;
use super::input;

/// Maximum size of a token file.
const BYTES_MAX: u64 = 16 * 1024;

/// Returns the token without the white space around it. The path `-` means standard input.
pub(super) fn read_token(path: &Path) -> Result<String, ClientError> {
    let text = io::read_to_string(input::open(path)?.take(BYTES_MAX)).map_err(input::read_error(path))?;
    Ok(text.trim().to_owned())
}
