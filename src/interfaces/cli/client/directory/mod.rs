//! `ampora apply` and `ampora export`: read and write a cluster's objects as a directory of files.

pub(super) mod apply;
mod attempt;
mod content_types;
pub(super) mod every;
pub(super) mod export;
mod folders;
mod group_file;
mod layout;
mod objects;
pub(super) mod offline;
mod reading;
mod secret_files;

use std::fmt::Display;
use std::path::{Path, PathBuf};

pub(super) use self::group_file::read_yaml;
use super::error::ClientError;
use super::input::is_standard_stream;
use super::text::escape;

/// Parses the path of the directory. Other commands take `-` for a standard stream, so it is refused here.
fn parse_directory(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    if is_standard_stream(&path) { Err("a directory cannot be a standard stream") } else { Ok(path) }
}

/// A line and a column, both counted from 1.
#[derive(Clone, Copy)]
struct TextPosition {
    line: u64,
    column: u64,
}

/// Formats a message as `path:line:column: message`, so that editors and CI systems can link to the position.
fn error_at(path: &Path, position: Option<TextPosition>, message: impl Display) -> String {
    let position = position.map_or_else(String::new, |TextPosition { line, column }| format!(":{line}:{column}"));
    escape(&format!("{}{position}: {message}", path.display())).into_owned()
}

/// Creates an error about the file or folder at `path`.
fn invalid(path: &Path, message: impl Display) -> ClientError {
    ClientError::InvalidFiles(error_at(path, None, message))
}
