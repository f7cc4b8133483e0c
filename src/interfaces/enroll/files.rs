//! Reads and replaces the files of a host.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_files::Replacement;
use rustix::fs::{Mode, OFlags, openat, readlinkat};
use rustix::io::Errno;

use super::{EnrollError, file_error};
use crate::Environment;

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

    /// Makes this user and group the owner of an open file. Only root can do that, so it is skipped if another user has
    /// created the file and the intended owner (root or that same user) can read it anyway.
    fn chown(self, file: &File) -> io::Result<()> {
        let creator = file.metadata()?.uid();
        let can_read = creator != 0 && [0, creator].contains(&self.user);
        if can_read { Ok(()) } else { fchown(file, Some(self.user), Some(self.group)) }
    }
}

/// The maximum size of a file that is read. The largest is the log of a collector.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The number of symbolic links that are followed on the way to a file.
const LINKS_MAX: u8 = 40;

/// When running as root, checks that only `user`, root and the caller of `sudo` can modify `path`, its parent
/// directories, and the targets of symlinks among them.
///
/// The collector's user could otherwise make root write any file, or run the service as another user.
pub(super) fn check_path_is_trusted(path: &Path, user: u32, environment: &Environment) -> Result<(), EnrollError> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let caller = environment.get("SUDO_UID").and_then(|id| id.parse().ok()).unwrap_or(0);
    untrusted_component(path, &[0, user, caller], LINKS_MAX).map_or(Ok(()), |step| {
        Err(EnrollError::Host(format!(
            "another user can change {}, so root does not use {}: correct the owner and the mode of the former",
            step.display(),
            path.display()
        )))
    })
}

/// Returns a component of `path` (a directory, symlink or file) that somebody other than `users` can modify.
fn untrusted_component(path: &Path, users: &[u32], links_left: u8) -> Option<PathBuf> {
    path.ancestors().find_map(|step| {
        let metadata = fs::symlink_metadata(step).ok()?;
        // Group write access counts only if root owns the entry and the group is not root's: a user's own group is
        // usually private. A sticky directory is safe, because only its owner can replace an entry.
        let write_bits = if metadata.gid() == 0 || metadata.uid() != 0 { 0o002 } else { 0o022 };
        let is_writable_by_others =
            !metadata.is_symlink() && metadata.mode() & write_bits != 0 && metadata.mode() & 0o1000 == 0;
        if is_writable_by_others || !users.contains(&metadata.uid()) || links_left == 0 {
            return Some(step.to_owned());
        }
        untrusted_component(&step.parent()?.join(fs::read_link(step).ok()?), users, links_left - 1)
    })
}

pub(super) fn absolute(path: &Path) -> Result<PathBuf, EnrollError> {
    std::path::absolute(path).map_err(file_error(path))
}

/// Returns the path of a program in `PATH`.
pub(super) fn find_program(name: &str, environment: &Environment) -> Option<PathBuf> {
    let directories = std::env::split_paths(environment.get("PATH")?);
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
        owner.map_or(Ok(()), |owner| owner.chown(&directory))
    };
    create().map_err(file_error(path))
}

/// Recursively changes the owner of a directory, if it exists. Symlinks in it are not followed.
pub(super) fn chown_recursively(directory: &Path, owner: Owner) -> Result<(), EnrollError> {
    if !directory.is_dir() {
        return Ok(());
    }
    let mut command = Command::new("chown");
    command.args(["-hRP", &format!("{}:{}", owner.user, owner.group)]).arg(directory.join("."));
    let status = command.status().map_err(file_error(directory))?;
    if status.success() { Ok(()) } else { Err(file_error(directory)(io::Error::other("its owner cannot be changed"))) }
}

/// Returns the text of a regular file; `None` if it does not exist.
///
/// A symlink of another user is followed only to a file of that user, because it could otherwise expose a secret of
/// root.
pub(super) fn read(path: &Path) -> Result<Option<String>, EnrollError> {
    read_regular(path, true)
}

/// Like [`read`], but fails if the file itself is a symlink.
pub(super) fn read_unless_link(path: &Path) -> Result<Option<String>, EnrollError> {
    read_regular(path, false)
}

/// Like [`read`], for a file that must have certificates in PEM.
pub(super) fn read_certificates(path: &Path) -> Result<String, EnrollError> {
    let text = read(path)?.filter(|text| text.contains("-----BEGIN CERTIFICATE-----"));
    text.ok_or_else(|| EnrollError::Host(format!("{} is missing, or has no certificate in PEM", path.display())))
}

fn read_regular(path: &Path, may_be_link: bool) -> Result<Option<String>, EnrollError> {
    match open_regular(path, may_be_link).and_then(|file| ampora_files::read_without_bom(file, FILE_BYTES_MAX)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(|bytes| Some(String::from_utf8_lossy(&bytes).into_owned())).map_err(file_error(path)),
    }
}

/// Opens the path one component at a time, so that no component can be swapped between its check and its use.
fn open_regular(path: &Path, may_be_link: bool) -> io::Result<File> {
    let steps_of = |path: &Path| Vec::from_iter(path.iter().rev().map(OsStr::to_owned));
    let open = |directory: &File, name: &OsStr, flags: OFlags| {
        openat(directory, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()).map(File::from)
    };
    let mut directory = File::from(rustix::fs::open("/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
    let mut steps = steps_of(&std::path::absolute(path)?);
    let mut link_owners = Vec::new();
    while let Some(name) = steps.pop() {
        let step = open(&directory, &name, OFlags::PATH)?;
        let found = step.metadata()?;
        if found.is_symlink() {
            if link_owners.len() >= usize::from(LINKS_MAX) || steps.is_empty() && !may_be_link {
                return Err(Errno::LOOP.into());
            }
            link_owners.push(found.uid());
            // With an empty path, `readlinkat` reads the link that the descriptor itself refers to.
            steps.extend(steps_of(Path::new(OsStr::from_bytes(readlinkat(&step, "", Vec::new())?.as_bytes()))));
        } else if steps.is_empty() && found.is_file() {
            // Use `NONBLOCK`: the file may have been replaced with a FIFO, and opening that would wait for a writer.
            let file = open(&directory, &name, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY)?;
            let opened = file.metadata()?;
            let trusted = [0, rustix::process::geteuid().as_raw(), opened.uid()];
            if link_owners.iter().any(|owner| !trusted.contains(owner)) {
                return Err(io::Error::other("a link of one user leads to a file of another"));
            }
            if opened.is_file() {
                return Ok(file);
            }
        } else {
            directory = step;
        }
    }
    Err(io::Error::other("it is not a regular file"))
}

/// Replaces a file atomically and durably. Returns `false` if it has this text already.
pub(super) fn write(path: &Path, text: &str, mode: u32, owner: Option<Owner>) -> Result<bool, EnrollError> {
    let is_changed = read(path)?.as_deref() != Some(text);
    if !is_changed && owner.is_none_or(|owner| Owner::of(path).is_some_and(|current| current.user == owner.user)) {
        return Ok(false);
    }
    let replace = || {
        let replacement = Replacement::shared(path)?;
        let mut file = replacement.file();
        file.write_all(text.as_bytes())?;
        file.set_permissions(Permissions::from_mode(mode))?;
        owner.map_or(Ok(()), |owner| owner.chown(file))?;
        replacement.commit()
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

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{lchown, symlink};

    use super::*;

    #[test]
    fn a_way_is_unsafe_through_an_open_or_foreign_directory_even_behind_a_link() {
        let home = tempfile::tempdir().unwrap();
        let (open, link, user) =
            (home.path().join("open"), home.path().join("link"), Owner::of(home.path()).unwrap().user);
        fs::create_dir(&open).unwrap();
        symlink("open", &link).unwrap();
        let step = |users: &[u32]| untrusted_component(&link.join("file"), users, LINKS_MAX);
        assert_eq!((step(&[0, user]), step(&[])), (None, Some(link.clone())));
        fs::set_permissions(&open, Permissions::from_mode(0o777)).unwrap();
        assert_eq!(step(&[0, user]), Some(open));
    }

    #[test]
    fn a_credential_is_not_read_through_a_link() {
        let home = tempfile::tempdir().unwrap();
        let (file, link) = (home.path().join("file"), home.path().join("link"));
        fs::write(&file, "key").unwrap();
        symlink(&file, &link).unwrap();
        assert_eq!(read_unless_link(&file).unwrap().as_deref(), Some("key"));
        let error = read_unless_link(&link).unwrap_err();
        let is_link = |source: &io::Error| source.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error());
        assert!(matches!(&error, EnrollError::File { source, .. } if is_link(source)), "{error:?}");
    }

    #[test]
    fn only_a_regular_file_is_read() {
        let home = tempfile::tempdir().unwrap();
        let (pipe, circle) = (home.path().join("pipe"), home.path().join("circle"));
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, Mode::RWXU).unwrap();
        symlink("circle", &circle).unwrap();
        for path in [&pipe, home.path(), Path::new("/dev/zero")] {
            assert!(format!("{:?}", read(path)).contains("not a regular file"), "{path:?}");
        }
        assert!(read(&circle).is_err() && read(&home.path().join("missing/file")).unwrap().is_none());
    }

    #[test]
    fn a_link_of_another_user_leads_only_to_files_of_that_user() {
        let home = tempfile::tempdir().unwrap();
        let [file, to_file, to_directory] = ["file", "a", "b"].map(|name| home.path().join(name));
        fs::write(&file, "key").unwrap();
        symlink(&file, &to_file).unwrap();
        symlink(".", &to_directory).unwrap();
        let are_read =
            || [to_file.clone(), to_directory.join("file")].map(|path| read(&path).is_ok_and(|text| text.is_some()));
        assert_eq!(are_read(), [true; 2]);
        // Only root can give a link away.
        if [&to_file, &to_directory].iter().all(|link| lchown(link, Some(4711), None).is_ok()) {
            assert_eq!(are_read(), [false; 2]);
            lchown(&file, Some(4711), None).unwrap();
            assert_eq!(are_read(), [true; 2]);
        }
    }
}
