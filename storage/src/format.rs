//! The `format` file, which prevents a program from opening a data directory that it cannot read.
//!
//! The file holds the feature level of the data, followed by a remark that names the required version of Ampora. An
//! older program prints this remark in its error message, because it cannot know which version introduced the level.

use std::io;
use std::path::Path;

use ampora_fleet::state::{FEATURE_LEVEL, first_version};

/// The text with which the file starts.
const PREFIX: &str = "ampora data";

/// The highest number in a file of the retired format, which lacks the words `feature level`.
const RETIRED_MAX: u16 = 5;

/// The name that [`ampora_files::replace`] gives the file while it is written.
pub(crate) const FORMAT_TEMP_FILE: &str = "format.new";

/// Tells an operator how to leave the retired format of data directories and backups behind.
pub(crate) const WAY_ACROSS: &str = "run `ampora export` against a node of the version that wrote it, then start this \
                                     version with an empty data directory and run `ampora apply`";

/// The format that the file declares for its directory.
#[derive(Debug)]
pub(crate) enum Format {
    /// This program can read the directory.
    Readable,
    /// The directory is older than the first feature level.
    Retired,
    /// A newer program wrote the directory, and described its format with this text.
    Newer(String),
    /// Another program wrote the file.
    Foreign,
}

/// Reads the file of the directory `path`.
pub(crate) fn read(path: &Path) -> io::Result<Format> {
    let text = std::fs::read_to_string(path.join("format"))?;
    let Some(found) = text.strip_prefix(PREFIX).map(str::trim) else {
        return Ok(Format::Foreign);
    };
    let starts_within = |text: &str, max: u16| {
        let number = text.split(' ').next().and_then(|number| number.parse::<u16>().ok());
        number.is_some_and(|number| number <= max)
    };
    Ok(match found.strip_prefix("feature level ") {
        Some(level) if starts_within(level, FEATURE_LEVEL) => Format::Readable,
        None if starts_within(found.trim_start_matches("level "), RETIRED_MAX) => Format::Retired,
        Some(_) | None => Format::Newer(found.to_owned()),
    })
}

/// Records that the directory `path` holds data of a feature level.
///
/// The file is replaced atomically. A partial file would make the directory look as if another program had created it.
pub(crate) fn write(path: &Path, level: u16) -> io::Result<()> {
    let remark = first_version(level).map(|version| format!(" (needs ampora {version} or later)"));
    let text = format!("{PREFIX} feature level {level}{}\n", remark.unwrap_or_default());
    ampora_files::replace(&path.join("format"), text.as_bytes())
}
