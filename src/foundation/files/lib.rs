//! Replaces and renames files so that a crash leaves either the old state or the new one, and reads text files.
//!
//! A new name survives a crash only after its directory was synced, so `clippy.toml` forbids other ways to rename. All
//! functions block on file I/O.

mod text;

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use tempfile::{NamedTempFile, TempPath};

pub use self::text::{read_text, read_without_bom};

/// Replaces a file that has a single writer. See [`Replacement::new`].
///
/// # Errors
/// Fails like [`Replacement::commit`].
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    Replacement::new(path)?.commit_with(bytes)
}

/// Replaces a file in a directory that others write to as well. See [`Replacement::shared`].
///
/// # Errors
/// Fails like [`Replacement::commit`].
pub fn replace_shared(path: &Path, bytes: &[u8]) -> io::Result<()> {
    Replacement::shared(path)?.commit_with(bytes)
}

/// Renames a file or a directory, and waits until the change is on the disk.
///
/// # Errors
/// Fails if the rename or a sync fails. In the latter case, the new name is already visible.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    #[expect(clippy::disallowed_methods, reason = "the directories are synced below")]
    fs::rename(from, to)?;
    let source = directory_of(from);
    let target = directory_of(to);
    sync_directory(target)?;
    if source == target { Ok(()) } else { sync_directory(source) }
}

/// Waits until the names in a directory are on the disk.
///
/// # Errors
/// Fails if the directory cannot be opened or the disk fails.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// A temporary file that is to take the place of its destination. It is deleted if it is dropped before that.
///
/// Only its owner can read the file. It is always created anew, so no link that somebody has planted is followed. A
/// link at the destination is replaced, not followed.
#[derive(Debug)]
pub struct Replacement {
    file: File,
    path: TempPath,
    destination: PathBuf,
}

impl Replacement {
    /// Begins to replace a file that has a single writer. The temporary name is the destination plus `.new`, so the
    /// next replacement removes what a crash has left.
    ///
    /// # Errors
    /// Fails if the temporary file cannot be created.
    pub fn new(destination: &Path) -> io::Result<Self> {
        let path = destination.with_added_extension("new");
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        Ok(Self { file: create(&path)?, path: TempPath::try_from_path(path)?, destination: destination.to_owned() })
    }

    /// Begins to replace a file in a directory that others write to as well. The temporary name is random.
    ///
    /// # Errors
    /// Fails if the temporary file cannot be created.
    pub fn shared(destination: &Path) -> io::Result<Self> {
        let created = tempfile::Builder::new().make_in(directory_of(destination), create);
        let (file, path) = created.map(NamedTempFile::into_parts)?;
        Ok(Self { file, path, destination: destination.to_owned() })
    }

    /// Returns the open file, so that the caller can write it and set its mode and owner.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Returns the path of the temporary file, not that of the destination.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Syncs the file, gives it the name of the destination, and syncs the directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be written or the disk fails. The destination is then unchanged or complete.
    pub fn commit(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        rename(&self.path, &self.destination)?;
        self.path.disable_cleanup(true);
        Ok(())
    }

    fn commit_with(mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.commit()
    }
}

fn create(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn the_new_file_is_private_and_no_link_is_followed() {
        for replace in [replace, replace_shared] {
            let directory = tempfile::tempdir().unwrap();
            let [path, leftover, victim] = ["key", "key.new", "victim"].map(|name| directory.path().join(name));
            fs::write(&victim, "old").unwrap();
            symlink(&victim, &path).unwrap();
            symlink(&victim, leftover).unwrap();
            replace(&path, b"new").unwrap();
            assert_eq!([&path, &victim].map(|path| fs::read_to_string(path).unwrap()), ["new", "old"]);
            assert_eq!(fs::symlink_metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn an_abandoned_replacement_leaves_only_the_old_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        replace(&path, b"old").unwrap();
        for begin in [Replacement::new, Replacement::shared] {
            begin(&path).unwrap().file().write_all(b"new").unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"old");
            assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        }
    }

    #[test]
    fn a_bare_name_is_in_the_working_directory() {
        assert_eq!(directory_of(Path::new("key")), Path::new("."));
    }
}
