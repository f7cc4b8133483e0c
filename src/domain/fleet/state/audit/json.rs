//! Canonical JSON for audit records.
//!
//! The format is implemented here because hashes depend on it: keys are sorted, there is no whitespace, and only
//! required characters are escaped. Long texts and large values are replaced with their length and SHA-256.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write};
use std::sync::Arc;

use ampora_ids::BodyHash;
use ampora_time::{DeadlineTime, WallTime};
use sha2::{Digest, Sha256};

use crate::state::limits::{AUDIT_TEXT_BYTES_MAX, AUDIT_VALUE_BYTES_MAX};

/// A JSON value whose numbers are all integers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Json {
    /// `null`. Stands for an absent value, such as a group before its creation.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer.
    Number(i128),
    /// A string.
    Text(String),
    /// An array.
    List(Vec<Json>),
    /// An object.
    Object(BTreeMap<&'static str, Json>),
}

impl Json {
    /// Creates an object with these fields.
    pub fn object<const N: usize>(fields: [(&'static str, Json); N]) -> Self {
        Self::Object(BTreeMap::from(fields))
    }

    /// Converts an optional value; `None` becomes `null`.
    pub fn or_null(value: Option<impl Into<Self>>) -> Self {
        value.map_or(Self::Null, Into::into)
    }

    /// Creates a JSON string from the `Display` output of a value.
    pub fn text(value: impl Display) -> Self {
        Self::Text(value.to_string())
    }

    /// Represents bytes by their length and SHA-256.
    pub fn hashed(bytes: &[u8]) -> Self {
        let digest = BodyHash(Sha256::digest(bytes).into());
        Self::object([("bytes", Self::from(bytes.len() as u64)), ("sha256", Self::text(digest))])
    }

    /// Returns the canonical text. If it exceeds [`AUDIT_VALUE_BYTES_MAX`] bytes, it is replaced with its length and
    /// hash.
    pub fn canonical(&self) -> String {
        let text = self.to_string();
        if text.len() <= AUDIT_VALUE_BYTES_MAX {
            return text;
        }
        Self::hashed(text.as_bytes()).to_string()
    }
}

impl Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(value) => write!(f, "{value}"),
            Self::Text(text) if text.len() > AUDIT_TEXT_BYTES_MAX => Self::hashed(text.as_bytes()).fmt(f),
            Self::Text(text) => write_quoted(f, text),
            Self::List(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    f.write_str(if index == 0 { "" } else { "," })?;
                    item.fmt(f)?;
                }
                f.write_char(']')
            }
            Self::Object(fields) => {
                f.write_char('{')?;
                for (index, (key, value)) in fields.iter().enumerate() {
                    f.write_str(if index == 0 { "" } else { "," })?;
                    write_quoted(f, key)?;
                    f.write_char(':')?;
                    value.fmt(f)?;
                }
                f.write_char('}')
            }
        }
    }
}

fn write_quoted(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\u{8}' => f.write_str("\\b")?,
            '\t' => f.write_str("\\t")?,
            '\n' => f.write_str("\\n")?,
            '\u{c}' => f.write_str("\\f")?,
            '\r' => f.write_str("\\r")?,
            c if c < ' ' => write!(f, "\\u{:04x}", u32::from(c))?,
            c => f.write_char(c)?,
        }
    }
    f.write_char('"')
}

impl From<bool> for Json {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<DeadlineTime> for Json {
    fn from(time: DeadlineTime) -> Self {
        time.as_ms().into()
    }
}

impl From<WallTime> for Json {
    fn from(time: WallTime) -> Self {
        time.as_ms().into()
    }
}

impl From<u64> for Json {
    fn from(value: u64) -> Self {
        Self::Number(value.into())
    }
}

impl From<u32> for Json {
    fn from(value: u32) -> Self {
        Self::Number(value.into())
    }
}

impl From<i32> for Json {
    fn from(value: i32) -> Self {
        Self::Number(value.into())
    }
}

impl From<&str> for Json {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<&Arc<str>> for Json {
    fn from(value: &Arc<str>) -> Self {
        Self::from(&**value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn required_characters_are_escaped_and_keys_are_sorted() {
        let value = Json::object([
            ("z", Json::List(vec![Json::Null, Json::from(true)])),
            ("a", Json::from("\"\\\u{8}\t\n\u{c}\r\u{1}\u{7f}/é😀")),
            ("n", Json::from(-5)),
        ]);
        let text = "{\"a\":\"\\\"\\\\\\b\\t\\n\\f\\r\\u0001\u{7f}/é😀\",\"n\":-5,\"z\":[null,true]}";
        assert_eq!(value.canonical(), text);
    }

    #[test]
    fn long_values_are_replaced_with_their_hash() {
        let text = "x".repeat(AUDIT_TEXT_BYTES_MAX + 1);
        assert_eq!(Json::from(&*text), Json::Text(text.clone()));
        let hashed = Json::hashed(text.as_bytes()).to_string();
        assert_eq!(Json::from(&*text).canonical(), hashed);
        let long_list = Json::List(vec![Json::from(&*"y".repeat(300)); 10]);
        let hashed = Json::hashed(long_list.to_string().as_bytes()).to_string();
        assert_eq!(long_list.canonical(), hashed);
        assert!(hashed.starts_with("{\"bytes\":3031,\"sha256\":\""), "{hashed}");
    }
}
