//! Finds personal data and secrets in texts, by rules that raise almost no false alarms. They miss much, so a record
//! without a finding is not known to be clean.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::LazyLock;

use ampora_api_types::samples::{SensitiveCount, SensitiveKind};
use regex::Regex;

use crate::Record;

/// The key for a text that is not the value of an attribute.
pub const NO_KEY: &str = "";

/// The names of the settings whose value is a secret.
const SECRET_NAMES: &str = "(?i:password|passwd|secret|api[_-]?key|access[_-]token|refresh[_-]token|auth[_-]token)";

/// The public beginnings of the tokens of well-known services.
pub(crate) const TOKEN_PREFIXES: &str = "gh[pousr]_|github_pat_|glpat-|xox[abprs]-|[sr]k_live_|AIza|ampora_";

/// The first group of each pattern is the sensitive text.
static RULES: LazyLock<Vec<(SensitiveKind, Regex)>> = LazyLock::new(|| {
    let assigned = format!(r#"{SECRET_NAMES}(?:=\\?["']?|\\?": ?\\?")([^\s"'&,;\\]{{4,}})"#);
    let token = format!("(A[KS]IA[A-Z0-9]{{16}}|(?:{TOKEN_PREFIXES})[A-Za-z0-9_-]{{20,}})");
    let rules = [
        (SensitiveKind::Secret, r"(-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]*(?:-----END [A-Z ]+-----)?)"),
        (SensitiveKind::Secret, r"://[^\s:/@]+:([^\s:/@]+)@"),
        (SensitiveKind::Secret, &assigned),
        (SensitiveKind::Secret, r"[?&]token=([A-Za-z0-9._~%+-]{12,})"),
        (SensitiveKind::Secret, r"(eyJ[A-Za-z0-9_-]{8,}\.eyJ[A-Za-z0-9_-]{8,}\.[A-Za-z0-9_-]+)"),
        (SensitiveKind::Secret, r"(?:Bearer|Basic) ([A-Za-z0-9._~+/-]{20,}=*)"),
        (SensitiveKind::Secret, &token),
        (SensitiveKind::EmailAddress, r"([A-Za-z0-9][A-Za-z0-9._%+-]*@(?:[A-Za-z0-9-]+\.)+[A-Za-z]{2,})"),
        (SensitiveKind::CardNumber, r"([0-9](?:[ -]?[0-9]){13,})"),
    ];
    rules.map(|(kind, pattern)| (kind, Regex::new(pattern).expect("the pattern is valid"))).into()
});

static SECRET_KEY: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("(?:{SECRET_NAMES}|(?i:authorization))$")).expect("the pattern is valid"));

/// The first digits of the issuers of cards, each with the length of their numbers.
const ISSUERS: [(Range<u32>, usize); 9] = [
    (2221..2721, 16),
    (3400..3500, 15),
    (3528..3590, 16),
    (3600..3700, 14),
    (3700..3800, 15),
    (4000..5000, 16),
    (5100..5600, 16),
    (6011..6012, 16),
    (6200..6600, 16),
];

/// Returns the places of sensitive texts in the value of the attribute `key`, in order.
fn find(key: &str, text: &str) -> Vec<(Range<usize>, SensitiveKind)> {
    if text.len() >= 4 && SECRET_KEY.is_match(key) && !is_mask(text) && text != "true" && text != "false" {
        return vec![(0..text.len(), SensitiveKind::Secret)];
    }
    let mut found = BTreeMap::<usize, (Range<usize>, _)>::new();
    for (kind, rule) in RULES.iter().filter(|(_, rule)| rule.is_match(text)) {
        let matches = rule.captures_iter(text).filter_map(|groups| Some(groups.get(1)?.range()));
        for range in matches.flat_map(|range| confirmed(kind, text, range)) {
            if found.range(..range.end).next_back().is_none_or(|(_, (other, _))| other.end <= range.start) {
                found.insert(range.start, (range, kind.clone()));
            }
        }
    }
    found.into_values().collect()
}

/// Returns the parts of a match that pass the checks which a pattern cannot make.
fn confirmed(kind: &SensitiveKind, text: &str, range: Range<usize>) -> Vec<Range<usize>> {
    let matched = &text[range.clone()];
    if *kind == SensitiveKind::CardNumber {
        return cards(text, range);
    }
    // The name of a systemd unit looks like an address.
    let is_unit = [".service", ".socket", ".slice", ".timer"].iter().any(|suffix| matched.ends_with(suffix));
    Vec::from_iter((!is_unit && !is_mask(matched)).then_some(range))
}

fn is_mask(text: &str) -> bool {
    let lower = text.to_lowercase();
    text.starts_with("***")
        || lower.chars().all(|letter| letter == 'x')
        || lower.contains("redacted")
        || lower == "null"
}

/// Finds card numbers in a run of digits, spaces and dashes. The run may also hold other numbers, separated by spaces.
fn cards(text: &str, run: Range<usize>) -> Vec<Range<usize>> {
    let bytes = text.as_bytes();
    let continues_word = |at: Option<usize>, beyond: Option<usize>| match at.and_then(|at| bytes.get(at)) {
        Some(b'.' | b'-' | b'_') => beyond.and_then(|at| bytes.get(at)).is_some_and(u8::is_ascii_alphanumeric),
        other => other.is_some_and(u8::is_ascii_alphanumeric),
    };
    let mut found = Vec::new();
    let mut start = run.start;
    while start < run.end {
        let is_start = bytes[start].is_ascii_digit() && !continues_word(start.checked_sub(1), start.checked_sub(2));
        let mut ends =
            (start + 14..=run.end.min(start + 19)).filter(|end| is_start && !continues_word(Some(*end), Some(end + 1)));
        let end = ends.find(|end| bytes[end - 1].is_ascii_digit() && is_card(&text[start..*end]));
        found.extend(end.map(|end| start..end));
        start = end.unwrap_or(start + 1);
    }
    found
}

pub(crate) fn is_card(text: &str) -> bool {
    let digits: Vec<u32> = text.chars().filter_map(|letter| letter.to_digit(10)).collect();
    let issuer = digits.iter().take(4).fold(0, |number, digit| 10 * number + digit);
    let groups: Vec<_> = text.split([' ', '-']).map(str::len).collect();
    matches!(groups[..], [_] | [4, 4, 4, 4] | [4, 6, 4 | 5])
        && ISSUERS.iter().any(|(range, length)| range.contains(&issuer) && digits.len() == *length)
        && luhn(&digits) == 0
}

/// Returns the remainder of the check of ISO/IEC 7812-1, which is 0 for a valid number.
pub(crate) fn luhn(digits: &[u32]) -> u32 {
    let weighted = digits.iter().rev().zip([1, 2].into_iter().cycle()).map(|(digit, weight)| digit * weight);
    weighted.map(|product| product / 10 + product % 10).sum::<u32>() % 10
}

/// Returns the kinds of sensitive texts in the value of the attribute `key`.
pub(crate) fn kinds(key: &str, text: &str) -> impl Iterator<Item = SensitiveKind> + use<> {
    find(key, text).into_iter().map(|(_, kind)| kind)
}

pub(crate) fn replace(key: &str, text: &str, mut with: impl FnMut(&SensitiveKind, &str) -> String) -> String {
    let mut result = String::new();
    let mut end = 0;
    for (range, kind) in find(key, text) {
        result.extend([&text[end..range.start], &with(&kind, &text[range.clone()])]);
        end = range.end;
    }
    result + &text[end..]
}

/// Replaces each sensitive part of `text` with a mask such as `[masked secret]`. `key` is the attribute whose value the
/// text is, or [`NO_KEY`].
pub fn masked(key: &str, text: &str) -> String {
    replace(key, text, |kind, _| format!("[masked {}]", noun(kind)))
}

/// Returns the name of a kind, without an article.
pub fn noun(kind: &SensitiveKind) -> &str {
    match kind {
        SensitiveKind::EmailAddress => "e-mail address",
        SensitiveKind::CardNumber => "card number",
        SensitiveKind::Secret | SensitiveKind::Other(_) => kind.as_str(),
    }
}

/// Counts the records that have each kind.
pub fn count<'a>(records: impl Iterator<Item = &'a Record>) -> Vec<SensitiveCount> {
    let mut counts = BTreeMap::new();
    records.flat_map(Record::sensitive).for_each(|kind| *counts.entry(kind).or_default() += 1);
    counts.into_iter().map(|(kind, records)| SensitiveCount { kind: kind.clone(), records }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognized_values_are_masked_and_their_lookalikes_are_not() {
        for (text, expected) in [
            ("paid with 4111 1111 1111 1111 at 12", "paid with [masked card number] at 12"),
            ("order 7 5555555555554444 4111-1111-1111-1111.", "order 7 [masked card number] [masked card number]."),
            (r#"{"card":378282246310005}"#, r#"{"card":[masked card number]}"#),
            ("sent to jo.b+x@mail.example.org, done", "sent to [masked e-mail address], done"),
            ("postgres://app:hunter2@db.example.com/x", "postgres://app:[masked secret]@db.example.com/x"),
            ("login?user=a&password=hunter2&x=1", "login?user=a&password=[masked secret]&x=1"),
            ("/pay?token=abcd1234efgh5678&x=1", "/pay?token=[masked secret]&x=1"),
            (r#"{"api_key": "abcd1234"}"#, r#"{"api_key": "[masked secret]"}"#),
            ("Authorization: Bearer abcdefghij0123456789abc", "Authorization: Bearer [masked secret]"),
        ] {
            assert_eq!(masked("body", text), expected);
        }
        for text in [
            "4111111111111112 fails the check",
            "blk_4111111111111111 and 0.4111111111111111 and 41111111111111110",
            "1111111111111117 has no issuer",
            "Failed password for root; the token has expired",
            "password=**** and secret=[REDACTED]",
            "Started user@1000.service",
        ] {
            assert_eq!(masked("body", text), text);
        }
        assert_eq!(masked("attributes.db.password", "open sesame"), "[masked secret]");
    }
}
