//! Generalizes the errors of agents, so that those with one cause can be counted and found together.

use ampora_fleet::selector::{Key, PATTERN_BYTES_MAX, Term, Test};
use ampora_text::truncate_bytes;

/// Returns a filter for the agents whose error differs from `message` at most in numbers, uids, addresses and times.
pub fn error_filter(message: &str) -> String {
    pattern_term(&message_pattern(message)).to_string()
}

fn pattern_term(pattern: &str) -> Term {
    let test = if pattern.contains('*') { Test::Like(shorten(pattern).into()) } else { Test::Is(pattern.into()) };
    Term { key: Key::named("error"), test }
}

/// Replaces each word that contains a digit with `*`. This removes numbers, uids, addresses and times.
pub(crate) fn message_pattern(message: &str) -> String {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !".:-_".contains(letter);
    let mut pattern = String::new();
    for piece in message.split_inclusive(is_separator) {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        let has_digit = word.bytes().any(|byte| byte.is_ascii_digit());
        pattern.extend([if has_digit { "*" } else { word }, separator]);
    }
    pattern
}

/// Replaces the middle of a pattern with `*` if it is too long for a filter.
fn shorten(pattern: &str) -> String {
    if pattern.len() <= PATTERN_BYTES_MAX {
        return pattern.to_owned();
    }
    let half = PATTERN_BYTES_MAX / 2 - 1;
    let head = truncate_bytes(pattern, half);
    let tail = &pattern[pattern.ceil_char_boundary(pattern.len() - half)..];
    format!("{head}*{tail}")
}
