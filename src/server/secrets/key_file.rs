//! The file that holds a node's secrets keys, one per line, the newest first.

use std::fs::File;
use std::io;
use std::path::PathBuf;

use ampora_base::config::Config;
use ampora_ids::KeyId;

use crate::Key;

/// The name of the file in the data directory.
const FILE_NAME: &str = "secrets.key";
/// The maximum size of the file.
const BYTES_MAX: u64 = 64 * 1024;
/// The number of keys that a node keeps in its data directory. The earlier ones open earlier backups.
const KEYS_KEPT: usize = 16;

/// The location of a node's secrets keys.
#[derive(Clone, Debug)]
pub struct KeyFile {
    pub path: PathBuf,
    /// Whether the node writes the file and shares its keys with other members. It does neither with `secrets.key_file`.
    pub is_managed: bool,
}

/// A key file that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read or written.
    #[error("cannot use {}: {cause}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        cause: io::Error,
    },
    /// A line is not a key.
    #[error("each line of {} must be 32 bytes in Base64, as from `openssl rand -base64 32`", .0.display())]
    Malformed(PathBuf),
}

impl KeyFile {
    /// Returns the file of a node.
    pub fn of(config: &Config) -> Self {
        let given = config.secrets.key_file.clone();
        Self { is_managed: given.is_none(), path: given.unwrap_or_else(|| config.node.data_dir.join(FILE_NAME)) }
    }

    /// Reads the keys. A managed file need not exist. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or has a line that is neither a key, a comment nor empty.
    pub fn read(&self) -> Result<Vec<Key>, KeyFileError> {
        let text = match File::open(&self.path).and_then(|file| ampora_files::read_text(file, BYTES_MAX)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.is_managed => String::new(),
            result => result.map_err(|cause| self.io_error(cause))?,
        };
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(Key::from_text).collect::<Option<_>>().ok_or_else(|| KeyFileError::Malformed(self.path.clone()))
    }

    /// Adds a key durably. The oldest keys beyond `KEYS_KEPT` are dropped, but never the one that is `in_use`.
    pub(crate) fn add(&self, key: &Key, in_use: Option<KeyId>) -> Result<(), KeyFileError> {
        let stored = self.read()?;
        let keys = std::iter::once(key).chain(stored.iter().filter(|other| other.id() != key.id())).enumerate();
        let kept = keys.filter(|(index, key)| *index < KEYS_KEPT || Some(key.id()) == in_use);
        let text: String = kept.map(|(_, key)| key.to_text() + "\n").collect();
        ampora_files::replace_shared(&self.path, text.as_bytes()).map_err(|cause| self.io_error(cause))
    }

    fn io_error(&self, cause: io::Error) -> KeyFileError {
        KeyFileError::Io { path: self.path.clone(), cause }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_key_in_use_outlasts_any_number_of_failed_rotations() {
        let directory = tempfile::tempdir().unwrap();
        let (file, in_use) = (KeyFile { path: directory.path().join(FILE_NAME), is_managed: true }, Key::random());
        file.add(&in_use, None).unwrap();
        (0..=KEYS_KEPT).for_each(|_| file.add(&Key::random(), Some(in_use.id())).unwrap());
        let keys = file.read().unwrap();
        assert_eq!((keys.len(), keys[KEYS_KEPT].id()), (KEYS_KEPT + 1, in_use.id()));
        assert_eq!(std::fs::metadata(&file.path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_given_file_must_exist_and_its_errors_quote_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let file = KeyFile { path: directory.path().join("given"), is_managed: false };
        assert!(matches!(file.read(), Err(KeyFileError::Io { .. })));
        std::fs::write(&file.path, format!("# new\n{}\r\n\n", Key::random().to_text())).unwrap();
        assert_eq!(file.read().unwrap().len(), 1);
        std::fs::write(&file.path, "hunter22\n").unwrap();
        assert!(!file.read().unwrap_err().to_string().contains("hunter22"));
    }
}
