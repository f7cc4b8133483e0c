//! Decides how sure it is that a hidden value is a secret.
//!
//! The scanners find *candidates* by their place, such as the value of `password`. The place is the evidence, and the
//! value can confirm or refute it: a random value is likely to be a secret wherever it was found, and `<YOUR_TOKEN>`
//! never is.

use crate::Span;

/// How sure it is that a value is a secret. Each user of redaction chooses the lowest certainty on which it acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certainty {
    /// The value could be a secret, like that of any header. This is enough to hide it.
    Possible,
    /// The value is rarely anything else. Only this is enough to warn about it, or to change a file.
    Likely,
}

/// How strongly the place of a value suggests a secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// The place also holds other values, as `token_type` or `dsn` does.
    #[default]
    Weak,
    /// The place is meant for a credential.
    Strong,
}

impl Evidence {
    pub(super) fn strong_if(condition: bool) -> Self {
        if condition { Self::Strong } else { Self::Weak }
    }

    /// Returns the certainty that a value in a place with this evidence is a secret.
    pub(super) fn judge(self, value: &str) -> Certainty {
        // Only the default of a reference can be a secret.
        let default = value.strip_prefix("${").and_then(|inner| inner.strip_suffix('}')?.split_once(":-"));
        let value = default.map_or(value, |(_, default)| default).trim();
        if looks_random(value) || self == Self::Strong && !is_stand_in(value) {
            Certainty::Likely
        } else {
            Certainty::Possible
        }
    }
}

/// A part of a text that may be a secret.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) span: Span,
    pub(super) evidence: Evidence,
}

impl Candidate {
    pub(super) fn weak(span: Span) -> Self {
        Self { span, evidence: Evidence::Weak }
    }

    pub(super) fn strong(span: Span) -> Self {
        Self { span, evidence: Evidence::Strong }
    }
}

/// The length of the shortest word that can look random.
const RANDOM_BYTES_MIN: usize = 16;

/// Returns whether a value contains a long word in which digits, small letters and capitals alternate as they do in
/// hex or base64. There, almost every second character starts a new run; in names, at most every fifth does.
fn looks_random(value: &str) -> bool {
    let mut words = value.as_bytes().split(|byte| !byte.is_ascii_alphanumeric() && !b"+=_-".contains(byte));
    words.any(|word| {
        let starts_run = |[before, byte]: &&[u8; 2]| {
            before.is_ascii_digit() && byte.is_ascii_alphabetic()
                || before.is_ascii_alphabetic() && byte.is_ascii_digit()
                || before.is_ascii_lowercase() && byte.is_ascii_uppercase()
        };
        word.len() >= RANDOM_BYTES_MIN && word.array_windows().filter(starts_run).count() * 5 > word.len()
    })
}

/// Parts of a value that tell the reader of an example to fill in a secret.
const STAND_IN_PARTS: [&str; 10] =
    ["...", "change_me", "change-me", "changeme", "example", "placeholder", "replace", "todo", "xxx", "your"];

/// Values that switch a credential on or off, or name its scheme.
const SWITCH_WORDS: [&str; 8] = ["basic", "bearer", "disabled", "enabled", "no", "none", "off", "yes"];

/// The endings of values that name a way to get a credential, such as `default_credentials`.
const METHOD_ENDINGS: [&str; 4] = ["_account", "_credentials", "_identity", "_principal"];

/// The delimiters of references and of the variables of template languages.
const REFERENCE_DELIMITERS: [(&str, &str); 3] = [("${", "}"), ("{{", "}}"), ("$(", ")")];

/// Returns whether a value stands in for a secret: it is a reference, the path of a file, or a blank to fill in.
fn is_stand_in(value: &str) -> bool {
    let lower = value.to_ascii_lowercase();
    let has_reference = REFERENCE_DELIMITERS
        .iter()
        .any(|(open, close)| lower.split_once(open).is_some_and(|(_, rest)| rest.contains(close)));
    let credentials = ["basic ", "bearer "].iter().find_map(|scheme| lower.strip_prefix(scheme)).unwrap_or(&lower);
    let is_blank = [("<", ">"), ("{", "}"), ("[", "]"), ("%", "%"), ("__", "__")].iter().any(|(open, close)| {
        let name = credentials.strip_prefix(open).and_then(|rest| rest.strip_suffix(close));
        name.is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" _-.<>".contains(&byte)))
    });
    let is_path = value.starts_with("./") || value.strip_prefix('/').is_some_and(|rest| rest.contains('/'));
    // The scanner of `key=value` ends a value at a space or a brace, which can be inside a Go template's `{{ … }}`.
    let starts_action =
        lower.strip_prefix("{{").is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '$', '-']))
            || lower.trim_start_matches('{').starts_with(" .");
    let names_method = METHOD_ENDINGS.iter().any(|ending| value.ends_with(ending))
        && value.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    has_reference
        || starts_action
        || names_method
        || is_blank
        || is_path
        || value.bytes().all(|byte| matches!(byte, b'0' | b'-'))
        || SWITCH_WORDS.contains(&&*lower)
        || STAND_IN_PARTS.iter().any(|part| lower.contains(part))
}
