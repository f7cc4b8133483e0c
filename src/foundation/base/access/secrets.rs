//! Generates, hashes and compares token secrets.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

/// The prefix of every token, by which secret scanners recognize it.
pub const PREFIX: &str = "amp_";

/// The text of a token made from fresh random bytes.
#[must_use]
pub fn text(random: [u8; 32]) -> String {
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(random))
}

/// Returns the hash that the fleet stores for a token. A secret of 256 random bits needs no slow
/// hash.
#[must_use]
pub fn hash(text: &str) -> [u8; 32] {
    Sha256::digest(text.as_bytes()).into()
}

/// Compares two hashes in constant time.
#[must_use]
pub fn equal(left: &[u8; 32], right: &[u8; 32]) -> bool {
    let difference = left.iter().zip(right).fold(0, |bits, (left, right)| bits | (left ^ right));
    std::hint::black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_have_the_prefix_and_distinct_hashes() {
        assert_eq!(text([0; 32]).len(), 47);
        assert!(text([1; 32]).starts_with(PREFIX));
        let (one, two) = (hash(&text([1; 32])), hash(&text([2; 32])));
        assert!(equal(&one, &one) && !equal(&one, &two));
    }
}
