//! Replaces spans of secrets in a text while keeping YAML documents valid.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::certainty::{Candidate, Certainty};
use crate::{REPLACEMENT, Span};

/// The way in which a span is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EditKind {
    /// Removes the span.
    Remove,
    /// Inserts the unquoted placeholder, as part of a longer text.
    Part,
    /// Inserts the quoted placeholder. Without quotes, YAML would parse it as a list.
    Scalar,
}

/// The replacement of one span.
#[derive(Clone, Debug)]
pub(super) struct Edit {
    pub(super) span: Span,
    pub(super) kind: EditKind,
    pub(super) certainty: Certainty,
}

impl Edit {
    /// Creates the edit that replaces a candidate as part of a longer text.
    pub(super) fn part(text: &str, Candidate { span, evidence }: Candidate) -> Self {
        Self { certainty: evidence.judge(&text[span.clone()]), span, kind: EditKind::Part }
    }
}

/// Assigns a number to each distinct secret, so that texts can be compared without revealing the secrets.
///
/// A *marker* is such a number between two delimiters. It takes the place of the secret in the text.
#[derive(Debug, Default)]
pub struct SecretMarkers(BTreeMap<String, usize>);

/// The delimiters of a secret's number: private-use characters, which are rare in real text.
const MARKER_DELIMITERS: (char, char) = ('\u{e0f0}', '\u{e0f1}');

impl SecretMarkers {
    pub(super) fn marker_for(&mut self, secret: &str) -> String {
        let next = self.0.len();
        let unquoted = secret.trim_matches(['"', '\'']).to_owned();
        let number = *self.0.entry(unquoted).or_insert(next);
        format!("{}{number}{}", MARKER_DELIMITERS.0, MARKER_DELIMITERS.1)
    }
}

/// Replaces each marker with the placeholder, followed by the result of `note` for its number.
pub fn replace_markers(text: &str, note: impl Fn(&str) -> &'static str) -> String {
    let mut redacted = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(MARKER_DELIMITERS.0) {
        let (number, after) = after.split_once(MARKER_DELIMITERS.1).unwrap_or((after, ""));
        redacted.push_str(before);
        redacted.push_str(REPLACEMENT);
        redacted.push_str(note(number));
        rest = after;
    }
    redacted.push_str(rest);
    redacted
}

/// Returns the number in each marker of a text.
pub fn marker_numbers(text: &str) -> impl Iterator<Item = &str> {
    let after = text.split(MARKER_DELIMITERS.0).skip(1);
    after.filter_map(|part| part.split_once(MARKER_DELIMITERS.1).map(|(number, _)| number))
}

/// Returns the edits that reach `threshold` and change something, in order and without overlaps.
pub(super) fn select(text: &str, mut edits: Vec<Edit>, threshold: Certainty) -> Vec<Edit> {
    edits.retain(|edit| edit.certainty >= threshold && !edit.span.is_empty() && !is_placeholder(text, &edit.span));
    edits.sort_unstable_by_key(|edit| (edit.span.start, edit.span.end));
    merge_overlapping(edits)
}

/// Applies the edits that [`select`] returned. `replacement` is given each secret and its certainty.
pub(super) fn apply<'a, R: AsRef<str>>(
    text: &'a str,
    edits: Vec<Edit>,
    mut replacement: impl FnMut(&str, Certainty) -> R,
) -> Cow<'a, str> {
    if edits.is_empty() {
        return Cow::Borrowed(text);
    }
    let mut redacted = String::with_capacity(text.len());
    let mut at = 0;
    for Edit { span, kind, certainty } in edits {
        redacted.push_str(&text[at..span.start]);
        at = span.end;
        match kind {
            EditKind::Remove => {}
            EditKind::Part => redacted.push_str(replacement(&text[span], certainty).as_ref()),
            EditKind::Scalar => redacted.extend(["\"", replacement(&text[span], certainty).as_ref(), "\""]),
        }
    }
    redacted.push_str(&text[at..]);
    Cow::Owned(redacted)
}

/// Returns whether a span is already the placeholder, with or without its brackets.
fn is_placeholder(text: &str, span: &Span) -> bool {
    [span.start, span.start.saturating_sub(1)].into_iter().any(|at| {
        let rest = text.get(at..).unwrap_or_default();
        rest.starts_with(REPLACEMENT) && span.end <= at + REPLACEMENT.len()
    })
}

/// Merges overlapping edits in a sorted list.
fn merge_overlapping(edits: Vec<Edit>) -> Vec<Edit> {
    let mut merged: Vec<Edit> = Vec::with_capacity(edits.len());
    for edit in edits {
        match merged.last_mut() {
            Some(last) if edit.span.start < last.span.end => {
                last.span.end = last.span.end.max(edit.span.end);
                last.kind = last.kind.max(edit.kind);
                last.certainty = last.certainty.max(edit.certainty);
            }
            _ => merged.push(edit),
        }
    }
    merged
}
