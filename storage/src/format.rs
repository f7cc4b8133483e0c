//! The `format` file, which prevents a program from opening a data directory that it cannot read.
//!
//! The file holds the feature level of the data, followed by a remark that names the required version of Ampora. An
//! older program prints this remark in its error message, because it cannot know which version introduced the level.

use std::io;
use std::path::Path;

use ampora_fleet::state::Feature;

/// The text with which the file starts.
const PREFIX: &str = "ampora data";

/// The name that [`ampora_files::replace`] gives the file while it is written.
pub(crate) const FORMAT_TEMP_FILE: &str = "format.new";

/// Tells an operator how to carry over the data of a version whose formats this one cannot use.
pub const MIGRATION_STEPS: &str = "with ampora 0.4.0, run `ampora cluster finalize-upgrade`, `ampora secrets key export` \
    and `ampora cluster backup save`; then run `ampora cluster backup restore` of this version with an empty data \
    directory, and let the other nodes join with empty ones (see docs/guides/upgrading.md)";

/// The format that the file declares for its directory.
#[derive(Debug)]
pub(crate) enum Format {
    /// This program can read the directory.
    Readable,
    /// The directory is older than [`Feature::Base`].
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
    let level = found.strip_prefix("feature level ").and_then(|rest| rest.split(' ').next()?.parse::<u16>().ok());
    Ok(match level {
        Some(level) if level < Feature::Base.level() => Format::Retired,
        Some(level) if level <= Feature::newest_level() => Format::Readable,
        // Directories from before the feature levels have a plain number.
        None if found == "1" => Format::Retired,
        Some(_) | None => Format::Newer(found.to_owned()),
    })
}

/// Records that the directory `path` holds data of a feature level.
///
/// The file is replaced atomically. A partial file would make the directory look as if another program had created it.
pub(crate) fn write(path: &Path, level: u16) -> io::Result<()> {
    let remark =
        Feature::with_level(level).map(|feature| format!(" (needs ampora {} or later)", feature.first_version()));
    let text = format!("{PREFIX} feature level {level}{}\n", remark.unwrap_or_default());
    ampora_files::replace(&path.join("format"), text.as_bytes())
}
