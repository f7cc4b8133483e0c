//! Finds tokens in the files of a host, which should keep none once it has a credential of its own.

use ampora_base::access::secrets::{self, PREFIX};

/// The text that takes the place of a token.
const REMOVED: &str = "REMOVED";

struct Word<'a> {
    text: &'a str,
    separator: &'a str,
}

/// Splits a text into runs of the characters that a token can contain, each with the separator that follows it.
fn words(text: &str) -> impl Iterator<Item = Word<'_>> {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter);
    text.split_inclusive(is_separator).map(move |piece| {
        let (text, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        Word { text, separator }
    })
}

/// Returns whether a word is a token. The length excludes an agent's own secret, which is longer.
fn is_token(word: &str) -> bool {
    word.starts_with(PREFIX) && word.len() == secrets::text([0; 32]).len()
}

pub(super) fn contains_token(text: &str) -> bool {
    words(text).any(|word| is_token(word.text))
}

pub(super) fn removed_from(text: &str) -> String {
    words(text).flat_map(|word| [if is_token(word.text) { REMOVED } else { word.text }, word.separator]).collect()
}

#[cfg(test)]
mod tests {
    use ampora_base::access::AgentSecret;

    use super::*;

    #[test]
    fn tokens_are_removed_wherever_they_stand_and_nothing_else_is() {
        let secret = AgentSecret { agent: uuid::Uuid::max(), random: [7; 32] }.to_text();
        let text = |token: &str| format!("# früher: {token}\na: [\"Bearer {token}\", amp_dir, {secret}]\nb: {token}");
        let with_token = text(&secrets::text([0xfb; 32]));
        assert_eq!(removed_from(&with_token), text(REMOVED));
        assert!(contains_token(&with_token) && !contains_token(&text(REMOVED)));
    }
}
