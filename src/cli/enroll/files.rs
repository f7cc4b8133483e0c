//! Reads and replaces the files of a host.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::{EnrollError, file_error};
use crate::ProcessContext;

/// The user and group of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) user: u32,
    pub(super) group: u32,
}

impl Owner {
    /// Returns the owner of a file; `None` if it does not exist.
    pub(super) fn of(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().map(|metadata| Self { user: metadata.uid(), group: metadata.gid() })
    }

    /// Gives an open file to this owner. Only root can, so another user keeps a file that the owner can read anyway.
    fn take(self, file: &File) -> io::Result<()> {
        let creator = file.metadata()?.uid();
        let can_read = creator != 0 && [0, creator].contains(&self.user);
        if can_read { Ok(()) } else { fchown(file, Some(self.user), Some(self.group)) }
    }
}

pub(super) fn absolute(path: &Path) -> Result<PathBuf, EnrollError> {
    std::path::absolute(path).map_err(file_error(path))
}

/// Returns the path of a program in `PATH`.
pub(super) fn find_program(name: &str, process: &ProcessContext) -> Option<PathBuf> {
    let directories = std::env::split_paths(process.environment.get("PATH")?);
    directories.map(|directory| directory.join(name)).find(|path| path.is_absolute() && path.is_file())
}

/// Creates the directory of a file, and waits until no other process has locked it.
pub(super) fn lock_directory_of(path: &Path) -> Result<File, EnrollError> {
    let directory = path.parent().unwrap_or(path);
    let locked = fs::create_dir_all(directory).and_then(|()| File::open(directory));
    locked.and_then(|file| file.lock().map(|()| file)).map_err(file_error(directory))
}

/// Creates a directory that only its owner can enter. An existing one gets that owner and mode.
pub(super) fn create_private_directory(path: &Path, owner: Option<Owner>) -> Result<(), EnrollError> {
    let create = || {
        fs::create_dir_all(path)?;
        let directory = File::open(path)?;
        directory.set_permissions(Permissions::from_mode(0o700))?;
        owner.map_or(Ok(()), |owner| owner.take(&directory))
    };
    create().map_err(file_error(path))
}

/// Returns the text of a file; `None` if it does not exist.
pub(super) fn read(path: &Path) -> Result<Option<String>, EnrollError> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(file_error(path)),
    }
}

/// Replaces a file in one durable step. Returns `false` if it has this text already.
pub(super) fn write(path: &Path, text: &str, mode: u32, owner: Option<Owner>) -> Result<bool, EnrollError> {
    let is_changed = read(path)?.as_deref() != Some(text);
    if !is_changed && owner.is_none_or(|owner| Owner::of(path).is_some_and(|it| it.user == owner.user)) {
        return Ok(false);
    }
    let directory = path.parent().unwrap_or(path);
    let replace = || {
        let mut file = NamedTempFile::new_in(directory)?;
        file.write_all(text.as_bytes())?;
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        owner.map_or(Ok(()), |owner| owner.take(file.as_file()))?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        File::open(directory)?.sync_all()
    };
    replace().map(|()| is_changed).map_err(file_error(path))
}

/// Removes a file. Returns `false` if it does not exist.
pub(super) fn remove(path: &Path) -> Result<bool, EnrollError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true).map_err(file_error(path)),
    }
}
