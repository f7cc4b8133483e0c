//! The definition of a configuration key: its name, documentation, and accessors for [`Config`].
//! The keys are declared in `sections`.

use super::{Config, raw::RawValue};

/// Whether a key is implemented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStatus {
    /// The key takes effect in this version.
    Implemented,
    /// The key is validated but has no effect yet. The loader warns if it is set.
    Planned,
}

/// A key's value in a printable form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DisplayValue {
    /// Not set.
    Unset,
    /// A number, in the unit that the key's name ends with.
    Number(u64),
    /// True or false.
    Flag(bool),
    /// A string.
    Text(String),
    /// A list of strings.
    List(Vec<String>),
    /// A secret that is set; its text is not available here.
    Redacted,
}

/// One key of the configuration.
#[derive(Debug, Clone, Copy)]
pub struct ConfigKey {
    /// The dotted name in `snake_case`, such as `node.drain_seconds`. The unit, if any, comes last.
    pub name: &'static str,
    /// The accepted type and range, for the documentation.
    pub accepts: &'static str,
    /// The default, for the documentation. It is either prose or a literal value that matches
    /// [`Config::default`].
    pub default: &'static str,
    /// The description, for the documentation.
    pub description: &'static str,
    /// Whether the key is implemented.
    pub status: KeyStatus,
    /// Parses a value and stores it in the configuration.
    pub(super) set: fn(&mut Config, &RawValue) -> Result<(), String>,
    /// Reads the value from the configuration in its printable form.
    pub(super) get: fn(&Config) -> DisplayValue,
}

impl ConfigKey {
    /// Returns the value of this key in `config`, with secrets redacted.
    pub fn display(&self, config: &Config) -> DisplayValue {
        (self.get)(config)
    }
}

impl DisplayValue {
    pub(super) fn number(value: impl Into<u64>) -> Self {
        Self::Number(value.into())
    }

    pub(super) fn optional<T>(value: Option<T>, display: impl FnOnce(T) -> Self) -> Self {
        value.map_or(Self::Unset, display)
    }

    pub(super) fn text(value: impl ToString) -> Self {
        Self::Text(value.to_string())
    }

    pub(super) fn path(value: &std::path::Path) -> Self {
        Self::Text(value.display().to_string())
    }

    pub(super) fn seconds(value: std::time::Duration) -> Self {
        Self::Number(value.as_secs())
    }
}
