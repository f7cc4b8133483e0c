//! Finds secrets in text and JSON, and redacts them by replacing byte spans, which preserves layout and comments.
//!
//! YAML and JSON are redacted by structure: values of sensitive keys, header maps, and arguments
//! after flags such as `--password`. All text, including comments, is also searched for patterns:
//! HTTP credentials, passwords in URLs, private keys, well-known token formats and `key=value`. A
//! body that cannot be parsed is redacted line by line.
//!
//! When in doubt, a value is redacted, because an operator can request the raw text but a leak cannot be undone. A YAML
//! document keeps its structure. References such as `${env:TOKEN}` are preserved.
//!
//! This is the only definition of a secret. Code that warns about secrets or changes files uses it too, but acts only on
//! those that are [`Certainty::Likely`].

mod certainty;
mod classify;
mod edit;
mod formats;
mod patterns;
mod scope;
mod syntaxes;
mod template;
#[cfg(test)]
mod tests;
mod yaml;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use serde_json::{Map, Value};

pub use self::certainty::Certainty;
use self::certainty::Evidence;
use self::classify::Sensitivity;
use self::edit::{Edit, EditKind};
pub use self::edit::{SecretMarkers, marker_numbers, replace_markers};
pub use self::template::ParsedConfig;

/// The placeholder that replaces a secret.
pub const REPLACEMENT: &str = "[REDACTED]";

/// The number of harmless texts that each thread remembers, and the size of the longest.
const HARMLESS_TEXTS: usize = 509;
const HARMLESS_BYTES_MAX: usize = 64;

thread_local! {
    /// Recent texts without a secret, at a position that depends on the text. Most labels are the same for many agents.
    static RECENT_HARMLESS: RefCell<Vec<String>> = RefCell::new(vec![String::new(); HARMLESS_TEXTS]);
}

/// A byte range in a text.
type Span = Range<usize>;

/// The bytes that occur in a text. A search for a secret is skipped if the text lacks a byte that the secret must have.
struct ByteSet([bool; 256]);

impl ByteSet {
    fn of(text: &str) -> Self {
        let mut present = [false; 256];
        for byte in text.bytes() {
            present[usize::from(byte)] = true;
        }
        Self(present)
    }

    fn contains(&self, byte: u8) -> bool {
        self.0[usize::from(byte)]
    }
}

/// Redacts a configuration body. Invalid UTF-8 becomes replacement characters.
#[must_use]
pub fn body(bytes: &[u8]) -> String {
    replace_secrets(&String::from_utf8_lossy(bytes), Certainty::Possible, |_| REPLACEMENT)
}

/// Returns the byte ranges of the secrets in a configuration that reach `threshold`, in order.
#[must_use]
pub fn secrets(text: &str, threshold: Certainty) -> Vec<Range<usize>> {
    let edits = edit::select(text, find_edits(text), threshold).into_iter();
    edits.filter(|edit| edit.kind != EditKind::Remove).map(|edit| edit.span).collect()
}

/// Replaces the secrets in a configuration that reach `threshold`. A replacement must need no escape in YAML.
#[must_use]
pub fn replace_secrets(text: &str, threshold: Certainty, replacement: fn(Certainty) -> &'static str) -> String {
    let edits = edit::select(text, find_edits(text), threshold);
    edit::apply(text, edits, |_, certainty| replacement(certainty)).into_owned()
}

/// Replaces secrets with markers; equal secrets get the same marker. [`replace_markers`] converts the result
/// for display.
#[must_use]
pub fn with_markers(text: &str, markers: &mut SecretMarkers) -> String {
    let edits = edit::select(text, find_edits(text), Certainty::Possible);
    edit::apply(text, edits, |secret, _| markers.marker_for(secret)).into_owned()
}

fn find_edits(text: &str) -> Vec<Edit> {
    yaml::scan(text).map_or_else(|| find_unstructured_edits(text), |secrets| secrets.edits)
}

fn find_unstructured_edits(text: &str) -> Vec<Edit> {
    let mut candidates = Vec::new();
    patterns::find_in_lines(text, &mut candidates);
    patterns::find_by_shape(text, 0..text.len(), &mut candidates);
    let edits = candidates.into_iter().map(|candidate| {
        let kind = if is_entire_value(text, &candidate.span) { EditKind::Scalar } else { EditKind::Part };
        Edit { kind, ..Edit::part(text, candidate) }
    });
    edits.collect()
}

/// Returns whether a span is the entire value after a key or a list dash.
fn is_entire_value(text: &str, span: &Span) -> bool {
    let before = text[..span.start].trim_end_matches([' ', '\t']);
    let is_item = before.strip_suffix('-').is_some_and(|indent| {
        let above = indent.trim_end_matches([' ', '\t']);
        above.is_empty() || above.ends_with('\n')
    });
    let starts_value = is_item || before.ends_with(':') && before.len() < span.start;
    let after = text[span.end..].trim_start_matches([' ', '\t', '\r']);
    starts_value && (after.is_empty() || after.starts_with(['\n', '#']))
}

/// Returns the 1-based line on which the placeholder stands in for a secret, if any. Such a text
/// was copied from redacted output, and storing it would lose the secret.
#[must_use]
pub fn placeholder_line(text: &str) -> Option<usize> {
    if !text.contains(REPLACEMENT) {
        return None;
    }
    let at = yaml::scan(text)?.placeholder_offset?;
    Some(text[..at].matches('\n').count() + 1)
}

/// Returns the first 1-based line of `text` that was copied from the redacted form of `original`
/// and has lost its secret. Comment lines are ignored.
#[must_use]
pub fn copied_placeholder_line(text: &str, original: &[u8]) -> Option<usize> {
    let redacted = body(original);
    let lines = redacted.lines().map(str::trim);
    let mut redacted_lines: BTreeSet<_> =
        lines.filter(|line| line.contains(REPLACEMENT) && !line.starts_with('#')).collect();
    for line in String::from_utf8_lossy(original).lines() {
        redacted_lines.remove(line.trim());
    }
    let at = text.lines().position(|line| redacted_lines.contains(line.trim()))?;
    Some(at + 1)
}

/// Redacts a short text, such as an error message.
#[must_use]
pub fn text(text: &str) -> Cow<'_, str> {
    text_with_threshold(text, Certainty::Possible)
}

/// Redacts the secrets in a short text that reach `threshold`.
#[must_use]
pub fn text_with_threshold(text: &str, threshold: Certainty) -> Cow<'_, str> {
    // Fast path for names and versions, which are most inputs and match no pattern.
    let is_bare = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    if text.len() < 12 && text.bytes().all(is_bare) {
        return Cow::Borrowed(text);
    }
    let cache_index = (text.len() <= HARMLESS_BYTES_MAX).then(|| classify::hash(text) % HARMLESS_TEXTS);
    if cache_index.is_some_and(|at| RECENT_HARMLESS.with_borrow(|texts| texts[at] == text)) {
        return Cow::Borrowed(text);
    }
    let mut candidates = Vec::new();
    patterns::find_by_shape(text, 0..text.len(), &mut candidates);
    patterns::find_in_pairs(text, 0..text.len(), &mut candidates);
    if candidates.is_empty() {
        cache_index.inspect(|at| RECENT_HARMLESS.with_borrow_mut(|texts| text.clone_into(&mut texts[*at])));
        return Cow::Borrowed(text);
    }
    let edits = candidates.into_iter().map(|candidate| Edit::part(text, candidate)).collect();
    edit::apply(text, edit::select(text, edits, threshold), |_, _| REPLACEMENT)
}

/// Redacts a short text in an `Arc`, which is reused if nothing changes.
#[must_use]
pub fn arc_str(original: &Arc<str>) -> Arc<str> {
    match text(original) {
        Cow::Borrowed(_) => Arc::clone(original),
        Cow::Owned(redacted) => Arc::from(redacted),
    }
}

/// Redacts the value of a label or another named setting. The result is borrowed if nothing changes.
#[must_use]
pub fn labelled<'a>(name: &str, value: &'a str) -> Cow<'a, str> {
    if classify::holds_secret(name) && !classify::is_harmless(value) {
        return REPLACEMENT.to_owned().into();
    }
    text(value)
}

/// Returns whether a value in a place for a credential is the credential itself, rather than a reference or a blank.
#[must_use]
pub fn is_plain_credential(value: &str) -> bool {
    !classify::is_harmless(value) && Evidence::Strong.judge(value) == Certainty::Likely
}

/// Returns whether redaction changes a short text.
#[must_use]
pub fn hides_part_of(original: &str) -> bool {
    matches!(text(original), Cow::Owned(_))
}

/// Returns whether a selector refers to labels with sensitive names. Both the selector's text and the set of agents
/// that it matches can reveal secrets.
#[must_use]
pub fn is_sensitive_selector(selector: &str) -> bool {
    let is_name_char = |letter: char| letter.is_alphanumeric() || "._-/:".contains(letter);
    let unescaped = selector.replace('\\', "");
    let mut words = unescaped.split(|letter| !is_name_char(letter));
    words.any(|word| classify::sensitivity(word) != Sensitivity::None)
}

/// Redacts a label selector for users with the viewer role.
#[must_use]
pub fn selector(original: &Arc<str>) -> Arc<str> {
    if is_sensitive_selector(original) {
        return Arc::from(REPLACEMENT);
    }
    arc_str(original)
}

/// Redacts the keys and strings in a JSON value.
///
/// An object under a sensitive key is replaced as a whole only within `attributes` and `metadata`. Elsewhere in health
/// trees and component lists, keys are component names, and some of them look sensitive, such as `googlesecretmanager`.
pub fn json(value: &mut Value) {
    redact_json_value(value, Keys::Fields);
}

/// The meaning of the keys of a JSON object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    Fields,
    /// Names that the agent chose. A component may have the name of a field, such as `attributes`.
    ComponentNames,
    Attributes,
}

impl Keys {
    /// Returns what the keys of the object under `key` are. `is_health` says whether `key` belongs to a health report.
    fn below(self, key: &str, is_health: bool) -> Self {
        match (self, key) {
            (Self::Attributes, _) | (Self::Fields, "attributes" | "metadata") => Self::Attributes,
            (Self::Fields, "components") if is_health => Self::ComponentNames,
            (Self::Fields | Self::ComponentNames, _) => Self::Fields,
        }
    }
}

fn redact_json_value(value: &mut Value, keys: Keys) {
    match value {
        Value::String(string) => {
            if let Cow::Owned(redacted) = text(string) {
                *string = redacted;
            }
        }
        Value::Array(items) => {
            let mut follows_flag = false;
            for item in items {
                let is_secret_flag = item.as_str().is_some_and(classify::is_secret_flag);
                if std::mem::replace(&mut follows_flag, is_secret_flag) {
                    *item = REPLACEMENT.into();
                } else {
                    redact_json_value(item, keys);
                }
            }
        }
        Value::Object(fields) => redact_json_object(fields, keys),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn redact_json_object(fields: &mut Map<String, Value>, keys: Keys) {
    let is_health = fields.get("healthy").is_some_and(Value::is_boolean);
    let mut renamed = Vec::new();
    for (name, value) in fields.iter_mut() {
        if let Cow::Owned(redacted) = text(name) {
            renamed.push((name.clone(), redacted));
        }
        let is_secret = classify::holds_secret(name);
        let is_replaceable = match value {
            Value::String(string) => !classify::is_harmless(string),
            Value::Array(_) | Value::Object(_) | Value::Number(_) => keys == Keys::Attributes,
            Value::Null | Value::Bool(_) => false,
        };
        if let Value::Array(items) = value
            && is_secret
            && items.iter().all(Value::is_string)
        {
            items.fill(REPLACEMENT.into());
        } else if is_secret && is_replaceable {
            *value = REPLACEMENT.into();
        } else {
            redact_json_value(value, keys.below(name, is_health));
        }
    }
    for (name, redacted) in renamed {
        if let Some(value) = fields.remove(&name) {
            fields.insert(redacted, value);
        }
    }
}
