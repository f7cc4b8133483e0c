//! Replaces the sensitive texts of a sample with made-up ones of the same form, so that the masks of a configuration
//! still match them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use ampora_api_types::samples::SensitiveKind;
use regex::{Captures, Regex};

use crate::Batch;
use crate::sensitive::{self, TOKEN_PREFIXES, luhn};

/// The length from which a secret counts as a token. The delimiters of a shorter one could help to guess it.
const TOKEN_BYTES_MIN: usize = 20;

/// Matches either a `public` part of a token, which only shows its type, or any other character.
static TOKEN_PART: LazyLock<Regex> = LazyLock::new(|| {
    let prefix = format!("^(?:Bearer |Basic |eyJ|A[KS]IA|{TOKEN_PREFIXES}){{1,2}}");
    let pattern = format!(r"(?<public>{prefix}|\.eyJ|-----(?:BEGIN|END) [A-Z ]*KEY-----|[.\n-])|.");
    Regex::new(&pattern).expect("the pattern is valid")
});

/// The state for the batches of one sample. Equal addresses and secrets get equal values, and others get different ones.
#[derive(Default)]
pub struct Disguise {
    /// Numbers the originals in the order of their first occurrence, so that no value is computed from its original.
    numbers: BTreeMap<String, usize>,
}

impl Disguise {
    /// Replaces the sensitive texts of a batch, and records in it how many there were.
    pub fn apply(&mut self, batch: &mut Batch) {
        let mut count = 0;
        batch.edit_texts(&mut |key, text| {
            *text = sensitive::replace(key, text, |kind, original| {
                count += 1;
                self.made_up(kind, original)
            });
        });
        batch.made_up_values = count;
    }

    fn made_up(&mut self, kind: &SensitiveKind, original: &str) -> String {
        let next = self.numbers.len() + 1;
        let number = *self.numbers.entry(original.to_owned()).or_insert(next);
        match kind {
            SensitiveKind::EmailAddress => format!("someone{number}@example.com"),
            SensitiveKind::CardNumber => made_up_card(original),
            SensitiveKind::Secret | SensitiveKind::Other(_) => made_up_secret(original, number),
        }
    }
}

/// Replaces the characters of a secret with digits, which the alphabets of nearly all tokens have.
fn made_up_secret(original: &str, number: usize) -> String {
    if original.len() < TOKEN_BYTES_MIN {
        return format!("secret{number:04}");
    }
    let number = format!("{number:06}");
    let mut digits = number.chars().cycle();
    let replace = |part: &Captures<'_>| match part.name("public") {
        Some(public) => public.as_str().to_owned(),
        None => String::from_iter(digits.next()),
    };
    TOKEN_PART.replace_all(original, replace).into_owned()
}

/// Returns a valid number with the issuer, the length and the delimiters of a card.
fn made_up_card(original: &str) -> String {
    let mut digits: Vec<u32> = original.chars().filter_map(|letter| letter.to_digit(10)).collect();
    let last = digits.len() - 1;
    digits[2..].fill(0);
    digits[2..4].copy_from_slice(if original.starts_with("60") {
        &[1, 1]
    } else if original.starts_with("27") {
        &[1, 0]
    } else {
        &[3, 0]
    });
    digits[last] = (10 - luhn(&digits)) % 10;
    let mut digits = digits.into_iter().filter_map(|digit| char::from_digit(digit, 10));
    original.chars().filter_map(|letter| if letter.is_ascii_digit() { digits.next() } else { Some(letter) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sensitive::{NO_KEY, is_card, kinds};

    #[test]
    fn a_made_up_token_keeps_only_its_type_and_its_length() {
        let key = "-----BEGIN PRIVATE KEY-----\n#\n-----END PRIVATE KEY-----";
        for form in ["eyJ#.eyJ#.#", "Bearer eyJ#.eyJ#.#", "AKIA#", "ghp_##", "Bearer ##", key] {
            let original = form.replace('#', &"Q".repeat(16));
            let made_up = made_up_secret(&original, 7);
            assert_eq!(made_up.replace(char::is_numeric, "Q"), original);
            assert!(!made_up.contains('Q') && kinds(NO_KEY, &made_up).eq([SensitiveKind::Secret]), "{made_up}");
        }
    }

    #[test]
    fn only_equal_values_stay_equal() {
        let mut disguise = Disguise::default();
        let made_up = ["a.b-c", "hunter2", "a.b-c"].map(|text| disguise.made_up(&SensitiveKind::Secret, text));
        assert_eq!(made_up, ["secret0001", "secret0002", "secret0001"]);
    }

    #[test]
    fn a_made_up_card_has_the_form_of_the_original_and_is_still_recognized() {
        for original in ["4111 1111 1111 1111", "378282246310005", "6011-1111-1111-1117", "2720990000000007"] {
            let made_up = made_up_card(original);
            assert!(is_card(original) && is_card(&made_up) && made_up != original, "{made_up}");
            assert_eq!(made_up.replace(char::is_numeric, "0"), original.replace(char::is_numeric, "0"));
        }
    }
}
