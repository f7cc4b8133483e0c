//! A wrapper for secrets that prints and serializes as a placeholder.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use serde::{Serialize, Serializer};

/// The placeholder for a secret.
pub const REDACTED: &str = "[REDACTED]";

/// Holds a value that must not reach logs, error messages or printed configurations.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret<T> {
    value: T,
    file: Option<PathBuf>,
}

impl<T> Secret<T> {
    /// Wraps a value.
    pub const fn new(value: T) -> Self {
        Self { value, file: None }
    }

    /// Wraps a value that was read from `file`.
    pub(super) const fn from_file(value: T, file: PathBuf) -> Self {
        Self { value, file: Some(file) }
    }

    /// Returns the file from which the loader read the value, if it did.
    pub(super) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Returns the secret value.
    pub const fn expose(&self) -> &T {
        &self.value
    }
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(REDACTED)
    }
}

impl<T> fmt::Display for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(REDACTED)
    }
}

impl<T> Serialize for Secret<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(REDACTED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_expose_reveals_the_secret() {
        let secret = Secret::new("hunter2".to_owned());
        let json = serde_json::to_string(&secret).unwrap();
        assert_eq!(format!("{secret} {secret:?} {json}"), "[REDACTED] [REDACTED] \"[REDACTED]\"");
        assert_eq!(secret.expose(), "hunter2");
    }
}
