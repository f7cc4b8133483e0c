//! Checks that a secret's value has the form that its setting requires.
//!
//! A collector starts with most malformed values and then sends nothing. Nobody can read the secret back to find out
//! why.

use crate::endpoints::settings::is_address_setting;

/// The last words of the settings whose value goes into a header or a login, or names a file.
const LINE_WORDS: [&str; 11] =
    ["apikey", "authorization", "credentials", "file", "id", "password", "path", "secret", "token", "user", "username"];

/// The keys, beside those of [`LINE_WORDS`], that take one line. Other keys that end in `key` may take a private key.
const LINE_KEYS: [&str; 5] = ["access_key", "api_key", "license_key", "private_api_key", "secret_key"];

/// The form that a setting demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Form {
    /// A part of a header or an address.
    Header,
    /// One line, such as a password.
    Line,
    /// A certificate or a key in PEM.
    Pem,
    /// Any text.
    Text,
}

impl Form {
    /// Returns the form for a reference in the setting at `path`. `is_whole` says whether the setting has nothing else.
    pub(super) fn at(path: &[&str], is_whole: bool) -> Self {
        let keys: Vec<_> = path.iter().flat_map(|key| key.split("::")).map(str::to_ascii_lowercase).collect();
        let key = keys.last().map_or("", String::as_str);
        let word = key.rsplit('_').next().unwrap_or(key);
        if keys.iter().any(|key| key.ends_with("headers")) || is_address_setting(key) {
            Self::Header
        } else if word == "pem" && is_whole {
            Self::Pem
        } else if LINE_WORDS.contains(&word)
            || LINE_KEYS.contains(&key)
            || keys.ends_with(&["api".into(), "key".into()])
        {
            Self::Line
        } else {
            Self::Text
        }
    }

    /// Describes why a value does not have this form, as the end of a sentence. It reveals nothing else of the value.
    #[must_use]
    pub fn flaw(self, value: &str) -> Option<&'static str> {
        let is_pem = || value.lines().any(|line| line.starts_with("-----BEGIN ") && !line.contains("-----END "));
        match self {
            _ if value.starts_with('\u{feff}') => Some("begins with a byte order mark"),
            Self::Header | Self::Line if value.contains(['\n', '\r']) => Some("has a line break"),
            Self::Header | Self::Line if value.contains(|letter: char| letter.is_control() && letter != '\t') => {
                Some("has a control character")
            }
            Self::Header if !value.is_ascii() => Some("has a character outside ASCII"),
            Self::Header | Self::Line if value.trim() != value => Some("begins or ends with a space"),
            Self::Pem if !is_pem() => Some("is not in PEM, or has lost its line breaks"),
            Self::Header | Self::Line | Self::Pem | Self::Text => None,
        }
    }
}
