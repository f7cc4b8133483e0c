//! Redacts a configuration without parsing it, if it differs from a parsed one only in simple values.
//!
//! A *leaf* is a scalar value. It is *simple* if it is short and has no YAML syntax; see `simple_value`. Its *place* is
//! its position in the structure, which is secret below a key such as `password`.
//!
//! The result is that of [`crate::body`], for these reasons:
//!
//! - A simple value cannot change the structure of a document, so every leaf keeps its place.
//! - The text of a leaf affects other leaves only as a flag such as `--password`, or as a sensitive name such as the
//!   one in `name: API_TOKEN`. A simple value is no flag, and the new value must be as sensitive as the old one.
//! - A secret place hides every value that is not harmless, and a simple value is not harmless. The old value therefore
//!   shows whether its place is secret.
//! - In any other place, only a pattern in the value itself is hidden, and the new value is searched for these.

use crate::certainty::{Certainty, Evidence};
use crate::edit::{self, Edit};
use crate::{REPLACEMENT, Span, classify, find_unstructured_edits, yaml};

/// The length of the longest simple value. It is far below the 1 024 characters at which a parser treats scalars
/// differently.
const VALUE_BYTES_MAX: usize = 512;

/// A parsed configuration, with which similar configurations can be redacted without parsing them.
#[derive(Debug)]
pub struct ParsedConfig {
    text: String,
    /// The replacements that redact the text, in order.
    edits: Vec<Edit>,
    /// The leaves that may change, in order.
    leaves: Vec<Leaf>,
}

#[derive(Debug)]
struct Leaf {
    span: Span,
    is_in_secret_place: bool,
}

impl ParsedConfig {
    /// Parses a configuration body. Invalid UTF-8 becomes replacement characters.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes).into_owned();
        let (edits, leaves) = match yaml::scan(&text) {
            Some(yaml::YamlSecrets { edits, simple_leaves, secret_places, .. }) => {
                let with_place = |span: Span| Leaf { is_in_secret_place: secret_places.contains(&span.start), span };
                (edits, simple_leaves.into_iter().map(with_place).collect())
            }
            None => (find_unstructured_edits(&text), Vec::new()),
        };
        Self { edits: edit::select(&text, edits, Certainty::Possible), text, leaves }
    }

    /// Returns the text, which is not redacted.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the approximate size in memory, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.text.len() + size_of_val(&self.edits[..]) + size_of_val(&self.leaves[..])
    }

    /// Returns the redacted text.
    #[must_use]
    pub fn redacted(&self) -> String {
        edit::apply(&self.text, self.edits.clone(), |_, _| REPLACEMENT).into_owned()
    }

    /// Returns the redacted form of the text in which some lines are replaced, or `None` if that text must be parsed.
    /// `lines` holds the range of each old line without its line feed, in order, and the new line.
    #[must_use]
    pub fn redacted_with<'a>(&self, lines: impl IntoIterator<Item = (Span, &'a [u8])>) -> Option<String> {
        let mut redacted = String::with_capacity(self.text.len());
        let mut at = 0;
        let mut edits = &self.edits[..];
        for (line, new_line) in lines {
            let Leaf { span: leaf, is_in_secret_place } =
                self.last_leaf_of(&line).filter(|leaf| leaf.span.start >= at)?;
            let before = self.text.get(line.start..leaf.start)?;
            let after = self.text.get(leaf.end..line.end)?;
            let new = str::from_utf8(new_line).ok()?.strip_prefix(before)?.strip_suffix(after)?;
            let old_value = simple_value(&self.text[leaf.clone()])?;
            let new_value = simple_value(new)?;
            if classify::holds_secret(old_value) != classify::holds_secret(new_value) {
                return None;
            }
            if *is_in_secret_place {
                // The edit of the old value hides the new one.
                continue;
            }
            let has_pattern = |value| !yaml::find_edits(value, 0, Evidence::Weak).is_empty();
            if has_pattern(old_value) || has_pattern(new_value) {
                return None;
            }
            let earlier = edits.split_off(..edits.partition_point(|edit| edit.span.start < leaf.start))?;
            self.copy(&mut redacted, at..leaf.start, earlier)?;
            redacted.push_str(new);
            at = leaf.end;
        }
        self.copy(&mut redacted, at..self.text.len(), edits)?;
        Some(redacted)
    }

    /// Returns the leaf that ends a line.
    fn last_leaf_of(&self, line: &Span) -> Option<&Leaf> {
        let leaf = self.leaves[..self.leaves.partition_point(|leaf| leaf.span.end <= line.end)].last()?;
        matches!(self.text.get(leaf.span.end..)?.split('\n').next(), Some("" | "\r")).then_some(leaf)
    }

    /// Appends a range of the text with its edits. Returns `None` if an edit is not within the range.
    fn copy(&self, out: &mut String, range: Span, edits: &[Edit]) -> Option<()> {
        let shifted = edits.iter().map(|edit| {
            let span = edit.span.start.checked_sub(range.start)?..edit.span.end - range.start;
            (edit.span.end <= range.end).then_some(Edit { span, ..*edit })
        });
        let shifted = shifted.collect::<Option<_>>()?;
        out.push_str(&edit::apply(&self.text[range], shifted, |_, _| REPLACEMENT));
        Some(())
    }
}

/// Returns a scalar without its quotes, if it is a simple value.
fn simple_value(scalar: &str) -> Option<&str> {
    let unquoted = ['"', '\''].into_iter().find_map(|quote| scalar.strip_prefix(quote)?.strip_suffix(quote));
    let value = unquoted.unwrap_or(scalar);
    let is_simple = value.len() <= VALUE_BYTES_MAX
        && value.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '/')
        && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" +,-./:=@_".contains(&byte))
        && !value.contains(": ")
        && !value.ends_with([':', ' '])
        && !classify::is_harmless(value);
    is_simple.then_some(value)
}
