//! Unparsed configuration values and their parsers. The loader prefixes error messages with the
//! name of the key.

use std::{
    fs::File,
    net::SocketAddr,
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use super::secret::{REDACTED, Secret};

/// Maximum size of a file named by a `…_file` key. Even a connection string with every option is
/// smaller than 4 KiB.
const SECRET_FILE_BYTES_MAX: u64 = 64 * 1024;

/// A value before its type is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    /// Missing or empty; the default applies.
    Unset,
    /// A scalar.
    Text(String),
    /// A YAML sequence of scalars. Other sources use comma-separated text instead.
    List(Vec<String>),
}

/// An unparsed value and the directory against which relative paths are resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RawValue {
    pub(super) value: Value,
    pub(super) base_dir: PathBuf,
}

impl RawValue {
    pub(super) fn text(&self) -> Result<&str, String> {
        match &self.value {
            Value::Text(text) => Ok(text),
            Value::List(_) => Err("expected one value, found a list".to_owned()),
            Value::Unset => Err("expected a value".to_owned()),
        }
    }

    pub(super) fn integer(&self, range: &RangeInclusive<u64>) -> Result<u64, String> {
        let text = self.text()?;
        let invalid = || format!("expected a whole number {}, found `{text}`", describe_range(range));
        let digits = text.replace('_', "");
        let number: u64 = digits.parse().map_err(|_| invalid())?;
        if range.contains(&number) { Ok(number) } else { Err(invalid()) }
    }

    pub(super) fn socket_address(&self) -> Result<SocketAddr, String> {
        let text = self.text()?;
        text.parse().map_err(|_| format!("expected an IP address and a port such as 127.0.0.1:4320, found `{text}`"))
    }

    /// Parses `host:port`, where the host is a name or an IP address.
    pub(super) fn host_and_port(&self) -> Result<String, String> {
        let text = self.text()?;
        let invalid = || format!("expected a host and a port such as ampora.example:4320, found `{text}`");
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let port: u16 = port.parse().map_err(|_| invalid())?;
        let is_bracketed = host.starts_with('[') && host.ends_with(']');
        if host.is_empty() || port == 0 || (host.contains(':') && !is_bracketed) {
            return Err(invalid());
        }
        if host.contains(|c: char| c.is_whitespace() || c == '/') {
            return Err(invalid());
        }
        Ok(text.to_owned())
    }

    pub(super) fn path(&self) -> Result<PathBuf, String> {
        Ok(self.base_dir.join(self.text()?))
    }

    /// Returns the trimmed, non-empty items of a list or of comma-separated text.
    pub(super) fn list(&self) -> Vec<String> {
        let items: Vec<&str> = match &self.value {
            Value::Unset => Vec::new(),
            Value::Text(text) => text.split(',').collect(),
            Value::List(items) => items.iter().map(String::as_str).collect(),
        };
        items.iter().map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect()
    }

    /// Returns the value as a secret.
    ///
    /// Rejects [`REDACTED`]. A printed configuration contains this placeholder, which would otherwise become the
    /// secret when that output is loaded.
    pub(super) fn secret(&self) -> Result<Secret<String>, String> {
        let text = self.text()?;
        if text == REDACTED {
            return Err(format!("{REDACTED} stands for a secret that was left out; give the secret"));
        }
        Ok(Secret::new(text.to_owned()))
    }

    /// Treats the value as the path of a file. Returns the secret in the file, without trailing line breaks.
    pub(super) fn secret_file(&self) -> Result<Secret<String>, String> {
        let path = self.path()?;
        let text = read_bounded(&path, SECRET_FILE_BYTES_MAX)?;
        let text = text.trim_end_matches(['\r', '\n']);
        if text.is_empty() {
            return Err(format!("{} is empty", path.display()));
        }
        Ok(Secret::from_file(text.to_owned(), path))
    }
}

/// Reads a text file of at most `bytes_max` bytes.
pub(super) fn read_bounded(path: &Path, bytes_max: u64) -> Result<String, String> {
    let text = File::open(path).and_then(|file| ampora_files::read_text(file, bytes_max));
    text.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn describe_range(range: &RangeInclusive<u64>) -> String {
    match (*range.start(), *range.end()) {
        (0, u64::MAX) => "of 0 or more".to_owned(),
        (low, u64::MAX) => format!("of {low} or more"),
        (low, high) => format!("from {low} to {high}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw_text(text: &str) -> RawValue {
        RawValue { value: Value::Text(text.to_owned()), base_dir: PathBuf::from("/etc/ampora") }
    }

    #[test]
    fn integer_errors_name_the_range() {
        assert_eq!(raw_text("10_485_760").integer(&(1..=u64::MAX)), Ok(10_485_760));
        for bad in ["0", "11", "-1", "1.5", "ten", "99999999999999999999"] {
            let error = raw_text(bad).integer(&(1..=10)).unwrap_err();
            assert_eq!(error, format!("expected a whole number from 1 to 10, found `{bad}`"));
        }
    }

    #[test]
    fn host_and_port_are_both_required() {
        for good in ["ampora.example:4320", "10.0.0.1:1", "[::1]:4320"] {
            assert_eq!(raw_text(good).host_and_port().unwrap(), good);
        }
        for bad in ["", "host", ":4320", "host:0", "host:99999", "::1:4320", "http://host:1"] {
            let error = raw_text(bad).host_and_port().unwrap_err();
            assert!(error.starts_with("expected a host and a port"), "{error}");
        }
    }

    #[test]
    fn relative_paths_start_from_the_directory_of_their_source() {
        assert_eq!(raw_text("tls/cert.pem").path().unwrap(), Path::new("/etc/ampora/tls/cert.pem"));
        assert_eq!(raw_text("/srv/cert.pem").path().unwrap(), Path::new("/srv/cert.pem"));
    }

    #[test]
    fn text_is_split_into_a_list_at_commas() {
        assert_eq!(raw_text("a, b,,c").list(), ["a", "b", "c"]);
    }

    #[test]
    fn redacted_placeholder_is_refused_as_a_secret() {
        let error = raw_text(REDACTED).secret().unwrap_err();
        assert!(error.contains("a secret that was left out"), "{error}");
        assert_eq!(raw_text("s3cret").secret().unwrap().expose(), "s3cret");
    }

    #[test]
    fn secret_file_is_trimmed_and_must_not_be_empty() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        std::fs::write(&file, "s3cret\r\n").unwrap();
        let raw_text = |name: &str| RawValue { value: Value::Text(name.to_owned()), base_dir: dir.path().to_owned() };
        let secret = raw_text("password").secret_file().unwrap();
        assert_eq!((secret.file(), secret.expose().as_str()), (Some(file.as_path()), "s3cret"));
        std::fs::write(&file, "\n").unwrap();
        assert!(raw_text("password").secret_file().unwrap_err().ends_with("is empty"));
        assert_eq!(
            raw_text("/dev/zero").secret_file().unwrap_err(),
            "cannot read /dev/zero: it is larger than 65536 bytes"
        );
        assert!(raw_text("absent").secret_file().unwrap_err().starts_with("cannot read"));
    }
}
