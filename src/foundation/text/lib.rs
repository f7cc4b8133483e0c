//! Truncates texts, and chooses between singular and plural.

use std::fmt::Display;

/// Marks the omitted middle of a long text.
pub const CUT: &str = "[... cut ...]";

/// Returns the longest prefix of at most `bytes_max` bytes that does not split a character.
pub fn truncate_bytes(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// Returns the first `chars_max` characters.
pub fn truncate_chars(text: &str, chars_max: usize) -> &str {
    text.char_indices().nth(chars_max).map_or(text, |(end, _)| &text[..end])
}

/// Returns `singular` if `count` is 1, and otherwise `plural`.
pub fn pluralize<'a, N: PartialEq + From<u8>>(count: N, singular: &'a str, plural: &'a str) -> &'a str {
    if count == N::from(1_u8) { singular } else { plural }
}

/// Formats a count with its noun, such as `1 agent` or `2 agents`.
pub fn counted<N: Copy + Display + PartialEq + From<u8>>(count: N, singular: &str, plural: &str) -> String {
    format!("{count} {}", pluralize(count, singular, plural))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_in_bytes_splits_no_character() {
        let prefixes = [0, 3, 4, 5, 6].map(|bytes_max| truncate_bytes("grün", bytes_max));
        assert_eq!(prefixes, ["", "gr", "grü", "grün", "grün"]);
    }

    #[test]
    fn a_limit_in_characters_ignores_their_size() {
        let prefixes = [0, 3, 4, 5].map(|chars_max| truncate_chars("grün", chars_max));
        assert_eq!(prefixes, ["", "grü", "grün", "grün"]);
    }

    #[test]
    fn only_one_is_singular() {
        let texts = [0_usize, 1, 2].map(|count| counted(count, "agent", "agents"));
        assert_eq!(texts, ["0 agents", "1 agent", "2 agents"]);
    }
}
