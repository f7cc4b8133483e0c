//! The `format` file, which prevents a program from opening a data directory that it cannot read.
//!
//! Up to feature level 4, the format number is 1. From level 5 on, it equals the feature level and is followed by a
//! remark that names the required Ampora version. An older program prints this remark in its error message, because
//! it cannot know which later version introduced the level.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use ampora_raft::fleet::{SCALE_LEVEL, first_version};

/// The text with which the file starts.
pub(crate) const FORMAT_PREFIX: &str = "ampora data";

/// Temporary name of the file while it is written.
pub(crate) const FORMAT_TEMP_FILE: &str = "format.new";

/// Writes the file of a new directory.
pub(crate) fn create(path: &Path) -> io::Result<()> {
    write(path, "1")
}

/// Records that the directory holds data of a feature level. Below [`SCALE_LEVEL`] (5), the format number stays 1.
pub(crate) fn raise(path: &Path, level: u16) -> io::Result<()> {
    match first_version(level).filter(|_| level >= SCALE_LEVEL) {
        Some(version) => write(path, &format!("{level} (needs ampora {version} or later)")),
        None => Ok(()),
    }
}

/// Writes the file atomically. A partial file would make the directory look as if another program had created it.
fn write(path: &Path, format: &str) -> io::Result<()> {
    let temporary = path.join(FORMAT_TEMP_FILE);
    let mut file = File::create(&temporary)?;
    file.write_all(format!("{FORMAT_PREFIX} {format}\n").as_bytes())?;
    file.sync_all()?;
    std::fs::rename(&temporary, path.join("format"))?;
    File::open(path)?.sync_all()
}
