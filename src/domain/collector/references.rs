//! Finds `${ampora:NAME}`, `${ampora:label.KEY}` and `${ampora:secret.NAME}` in a text.
//!
//! `$$` is the collector's escape for `$`, so `$${ampora:NAME}` is not a reference.

use std::ops::Range;

/// The text with which every reference starts.
pub(crate) const PREFIX: &str = "${ampora:";
/// Maximum length in bytes of a reference after its prefix.
const CONTENT_BYTES_MAX: usize = 1024;

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum ValueKind {
    /// A variable of the group.
    Variable,
    /// A label of the agent.
    Label,
    /// A secret.
    Secret,
}

impl ValueKind {
    /// Splits the name in a reference into its kind and the name without `label.` or `secret.`.
    pub(crate) fn of(name: &str) -> (Self, &str) {
        match name.split_once('.') {
            Some(("label", key)) => (Self::Label, key),
            Some(("secret", name)) => (Self::Secret, name),
            Some(_) | None => (Self::Variable, name),
        }
    }
}

/// A reference as it is written in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RawReference<'a> {
    pub(crate) range: Range<usize>,
    pub(crate) kind: ValueKind,
    /// The name, which is empty if the closing brace is missing.
    pub(crate) name: &'a str,
    pub(crate) default: Option<&'a str>,
}

impl RawReference<'_> {
    /// Returns whether the reference is closed and has a name.
    pub(crate) fn is_valid(&self) -> bool {
        !self.name.is_empty() && !self.name.contains(['$', '{'])
    }
}

/// Returns the references in a text, including invalid ones, but not those nested in the default of another reference.
pub(crate) fn scan(text: &str) -> impl Iterator<Item = RawReference<'_>> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        loop {
            let start = offset + text[offset..].find('$')?;
            let Some(rest) = text[start..].strip_prefix(PREFIX) else {
                offset = start + if text[start..].starts_with("$$") { 2 } else { 1 };
                continue;
            };
            let (content, length) = content(rest);
            offset = start + PREFIX.len() + length;
            let (name, default) =
                content.split_once(":-").map_or((content, None), |(name, default)| (name, Some(default)));
            let (kind, name) = ValueKind::of(name);
            return Some(RawReference { range: start..offset, kind, name, default });
        }
    })
}

/// Returns the text before the closing brace, and the number of bytes read. The text is empty if the line has no
/// closing brace.
fn content(rest: &str) -> (&str, usize) {
    let mut depth = 0_usize;
    for (index, character) in rest.char_indices() {
        match character {
            _ if character == '\n' || index > CONTENT_BYTES_MAX => return ("", index),
            '}' if depth == 0 => return (&rest[..index], index + 1),
            '}' => depth -= 1,
            '{' => depth += 1,
            _ => {}
        }
    }
    ("", rest.len())
}

/// Splits a text into its references, each with the text before it, and the text after the last one.
pub(crate) fn split(text: &str) -> (Vec<(&str, RawReference<'_>)>, &str) {
    let mut references = Vec::new();
    let mut end = 0;
    for reference in scan(text) {
        let before = &text[end..reference.range.start];
        end = reference.range.end;
        references.push((before, reference));
    }
    (references, &text[end..])
}
