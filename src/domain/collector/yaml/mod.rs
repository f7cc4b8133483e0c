//! Parses YAML the way the collector does.
//!
//! The collector's parser, go-yaml, decodes the first document of a file, which must be a map with string keys. Both
//! go-yaml and the parser used here derive from libyaml; `tests/system/interop/yaml.rs` compares them.
//!
//! Time and memory are bounded: nesting is checked before parsing, and the number of nodes during
//! decoding.

mod decode;
pub(crate) mod scalar;
#[cfg(test)]
mod tests;
mod text;

use self::decode::{NodeDecoder, NodeSummary};
pub use self::text::decode as decode_text;
pub(crate) use self::text::{restore_substituted, substitute_for_parser};
use crate::parse_cache::ParseCache;

thread_local!(static VALID_FILES: ParseCache<YamlSummary> = ParseCache::new());

/// A summary of a valid YAML file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct YamlSummary {
    /// Whether any top-level key has a non-empty value.
    pub has_content: bool,
    /// Whether anything follows the first document, even an empty one. A collector ignores it.
    pub has_more_documents: bool,
}

/// An error at a position in a collector's file or in a policy's expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
pub struct SyntaxError {
    /// The line, starting at 1.
    pub line: usize,
    /// The column in characters, starting at 1.
    pub column: usize,
    /// The cause.
    pub message: String,
}

/// Reads a file as a collector would.
///
/// # Errors
///
/// Returns the first error for which a collector rejects the file.
pub fn read(file: &[u8]) -> Result<YamlSummary, SyntaxError> {
    VALID_FILES.with(|cache| match cache.get(file) {
        Some(summary) => Ok(summary),
        None => parse(file).inspect(|summary| cache.insert(file, summary)),
    })
}

fn parse(file: &[u8]) -> Result<YamlSummary, SyntaxError> {
    let text = text::decode(file)?;
    text::check_version(&text)?;
    let text = substitute_for_parser(&text);
    text::check_depth(&text)?;
    let text = text::forbid_question_marks(&text);
    let mut documents = yaml_serde::Deserializer::from_str(&text);
    let root = match documents.next() {
        Some(first) => NodeDecoder::read(first, true).map_err(|(error, _)| syntax_error(&error))?,
        None => NodeSummary::Null,
    };
    let next = documents.next();
    let has_more_documents = next.is_some();
    if let Some(next) = next {
        check_start_of_next_document(next, &text)?;
    }
    Ok(YamlSummary { has_content: matches!(root, NodeSummary::Map { has_values: true, .. }), has_more_documents })
}

/// Fails if there is a syntax error at the very start of the second document.
///
/// This emulates go-yaml, which scans two tokens past the first document and fails on errors there. However, go-yaml
/// ignores less-indented text that follows the first document without a `---` marker.
fn check_start_of_next_document(next: yaml_serde::Deserializer<'_>, text: &str) -> Result<(), SyntaxError> {
    let Err((error, decoded_nodes)) = NodeDecoder::read(next, false) else {
        return Ok(());
    };
    let parse_error = syntax_error(&error);
    if decoded_nodes > 1 {
        return Ok(());
    }
    if parse_error.message.contains("<document start>") {
        // A missing `---` is an error only after a directive such as `%YAML`.
        let lines = text.lines().take(parse_error.line - 1);
        let previous_line = lines.filter(|line| !line.trim().is_empty()).last();
        if !previous_line.is_some_and(|line| line.starts_with('%')) {
            return Ok(());
        }
    }
    Err(parse_error)
}

/// Separates the position of an error from its message.
pub fn syntax_error(error: &yaml_serde::Error) -> SyntaxError {
    let location = error.location();
    let (line, column) = location.map_or((1, 1), |location| (location.line(), location.column()));
    // The library's message repeats the position.
    let position_text = format!(" at line {line} column {column}");
    SyntaxError { line, column, message: error.to_string().replacen(&position_text, "", 1) }
}
