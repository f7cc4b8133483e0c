//! Verifies the executable of a package, and notices any later change of it.
//!
//! A running collector has the same user as the supervisor, and its configuration can make it write files.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use ampora_packaging::{Content, Fault, archive};

use crate::machine::Failure;
use crate::settings;

/// The mode of a stored executable. Nobody has the permission to write.
pub(crate) const MODE: u32 = 0o500;

/// The executable of a collector.
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    /// The signed size and hash; `None` for the host's own collector.
    pub(crate) content: Option<Content>,
}

/// An executable that may be started.
pub(crate) struct VerifiedProgram {
    pub(crate) path: PathBuf,
    /// The file that was hashed, and its metadata from before that; `None` for the host's own collector.
    hashed: Option<(File, Metadata)>,
}

impl Program {
    /// Compares the file with its signature. This blocks.
    pub(crate) fn verify(self) -> Result<VerifiedProgram, Failure> {
        let mismatch = || Failure(Fault::Checksum, "the stored program is not the one that was signed".to_owned());
        let hashed = self.content.map(|content| open_if_equal(&self.path, content).ok_or_else(mismatch)).transpose()?;
        Ok(VerifiedProgram { path: self.path, hashed })
    }
}

fn open_if_equal(path: &Path, content: Content) -> Option<(File, Metadata)> {
    let file = settings::open(path).ok()?;
    if file.metadata().ok()?.mode() & 0o777 != MODE {
        // Version 0.4.0 has stored writable files. A disk that refuses the change must not prevent the start.
        let _ = file.set_permissions(Permissions::from_mode(MODE));
    }
    let metadata = file.metadata().ok()?;
    let measured = archive::measure((&file).take(content.size + 1)).ok()?;
    (measured == content).then_some((file, metadata))
}

impl VerifiedProgram {
    /// Returns the file that was hashed, or `None` for the host's own collector. Fails if the file has changed since,
    /// or the path leads to another one.
    pub(crate) fn unchanged_file(&self) -> io::Result<Option<&File>> {
        let Some((file, verified)) = &self.hashed else { return Ok(None) };
        // The kernel sets `ctime` at every change, and a user cannot set it back.
        let version = |file: &Metadata| (file.dev(), file.ino(), file.size(), file.ctime(), file.ctime_nsec());
        if version(&self.path.metadata()?) != version(verified) {
            return Err(io::Error::other("the stored program has changed since it was verified"));
        }
        Ok(Some(file))
    }
}
