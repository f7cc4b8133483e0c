//! Finds secrets by their format: tokens of well-known services, webhook URLs, `user:password@host`
//! without a scheme, and arguments such as `--password x`.

use crate::certainty::{Candidate, Evidence};
use crate::{ByteSet, Span, classify};

/// Token prefixes of well-known services, with the minimum number of characters that follow.
const PREFIXES: [(&str, usize); 32] = [
    ("AIza", 20),
    ("AKIA", 12),
    ("ASIA", 12),
    ("NRAK-", 12),
    ("NRII-", 12),
    ("SG.", 16),
    ("amp_", 16),
    ("ampj_", 16),
    ("ampr_", 16),
    ("dckr_pat_", 10),
    ("dop_v1_", 16),
    ("dt0c01.", 12),
    ("dt0s", 16),
    ("eyJ", 20),
    ("ghp_", 12),
    ("gho_", 12),
    ("ghs_", 12),
    ("ghu_", 12),
    ("github_pat_", 12),
    ("glc_", 12),
    ("glpat-", 12),
    ("glsa_", 12),
    ("hvs.", 12),
    ("npm_", 16),
    ("phc_", 16),
    ("pypi-", 16),
    ("rk_live_", 8),
    ("sk-", 16),
    ("sk_live_", 8),
    ("sk_test_", 8),
    ("xapp-", 8),
    ("ya29.", 12),
];

/// The prefix of Slack tokens such as `xoxb-`, whose fourth character varies.
const SLACK_PREFIX: &str = "xox";

/// The length of the shortest token, including its prefix.
const TOKEN_BYTES_MIN: usize = 13;

/// Finds tokens, webhook URLs and credentials in a byte range of a text.
pub(super) fn find(text: &str, range: &Span, present: &ByteSet, out: &mut Vec<Candidate>) {
    find_tokens(text, range, out);
    // Both webhook URLs and data source names contain a colon.
    if !present.contains(b':') {
        return;
    }
    for word in words(text, range) {
        find_webhook_path(text, &word, out);
        find_dsn_password(text, &word, out);
    }
}

fn find_tokens(text: &str, range: &Span, out: &mut Vec<Candidate>) {
    let bytes = text.as_bytes();
    let is_token_byte = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    let mut at = range.start;
    while at < range.end {
        if !is_token_byte(bytes[at]) {
            at += 1;
            continue;
        }
        let len = bytes[at..range.end].iter().take_while(|byte| is_token_byte(**byte)).count();
        let word = &text[at..at + len];
        let has_prefix = |(prefix, suffix_min): &(&str, usize)| {
            word.len() >= prefix.len() + suffix_min && prefix.as_bytes()[0] == bytes[at] && word.starts_with(prefix)
        };
        let is_slack = word.starts_with(SLACK_PREFIX) && word.len() > 12 && word.as_bytes()[4] == b'-';
        if len >= TOKEN_BYTES_MIN && (is_slack || PREFIXES.iter().any(has_prefix)) {
            out.push(Candidate::weak(at..at + len));
        }
        at += len;
    }
}

/// Splits a range of a text into words at whitespace and quotes.
fn words<'a>(text: &'a str, range: &Span) -> impl Iterator<Item = Span> + use<'a> {
    let start = range.start;
    let end = range.end;
    let mut at = start;
    std::iter::from_fn(move || {
        let is_gap = |letter: char| letter.is_whitespace() || matches!(letter, '"' | '\'' | '`');
        at = end - text[at..end].trim_start_matches(is_gap).len();
        let len = text[at..end].find(is_gap).unwrap_or(end - at);
        let word = at..at + len;
        at = word.end;
        (!word.is_empty()).then_some(word)
    })
}

/// Finds the path of a webhook URL, which is secret because it is all that a client needs to call the webhook.
fn find_webhook_path(text: &str, word: &Span, out: &mut Vec<Candidate>) {
    let address = &text[word.clone()];
    let Some(scheme_end) = address.contains('/').then(|| address.find("://")).flatten() else {
        return;
    };
    let lower = address.to_ascii_lowercase();
    if !lower.contains("hook") && !lower.contains("api.telegram.org/bot") {
        return;
    }
    let host_start = scheme_end + "://".len();
    if address.contains(crate::REPLACEMENT) {
        return;
    }
    if let Some(slash) = address[host_start..].find('/') {
        let path_start = host_start + slash + 1;
        let end = path_start + address[path_start..].trim_end_matches([',', ';', ')', ']', '}']).len();
        out.push(Candidate::weak(word.start + path_start..word.start + end));
    }
}

/// Finds the password in a Go data source name such as `user:password@tcp(host)`.
fn find_dsn_password(text: &str, word: &Span, out: &mut Vec<Candidate>) {
    let whole = &text[word.clone()];
    let Some(colon) = whole.find(':') else { return };
    let Some(at) = whole.rfind('@') else { return };
    let host = &whole[at + 1..];
    let is_host = host.starts_with(|letter: char| letter.is_alphanumeric() || letter == '[');
    // An image digest is not a host.
    let is_digest = host.starts_with("sha256:") || host.starts_with("sha512:");
    if colon == 0 || colon + 1 >= at || !is_host || is_digest || whole[colon..].starts_with("://") {
        return;
    }
    let password = colon + 1..at;
    if !classify::is_harmless(&whole[password.clone()]) {
        // Without a protocol or a port, the word may be `owner:ada@example.com`.
        let evidence = Evidence::strong_if(host.contains(['(', ':']));
        out.push(Candidate { span: word.start + password.start..word.start + password.end, evidence });
    }
}

/// Finds the argument after a flag such as `--password`.
pub(super) fn find_flag_values(text: &str, range: &Span, out: &mut Vec<Candidate>) {
    // A flag starts with a dash that does not follow a letter or digit.
    let bytes = &text.as_bytes()[range.clone()];
    let may_start_flag = |[before, byte]: &[u8; 2]| *byte == b'-' && !before.is_ascii_alphanumeric();
    if !bytes.starts_with(b"-") && !bytes.array_windows().any(may_start_flag) {
        return;
    }
    let is_punctuation = |letter: char| matches!(letter, '[' | ']' | ',' | '(' | ')' | '\\');
    let mut flag_evidence = None;
    for word in words(text, range) {
        let argument = &text[word.clone()];
        let start = word.end - argument.trim_start_matches(is_punctuation).len();
        let bare = text[start..word.end].trim_end_matches(is_punctuation);
        if bare.is_empty() {
            continue;
        }
        if let Some(evidence) = flag_evidence
            && !classify::is_harmless(bare)
        {
            out.push(Candidate { span: start..start + bare.len(), evidence });
        }
        flag_evidence = secret_flag_evidence(bare);
    }
}

/// Returns the evidence that the argument after this one is a secret, if this one is a flag such as `--password`.
pub(super) fn secret_flag_evidence(argument: &str) -> Option<Evidence> {
    classify::is_secret_flag(argument).then(|| Evidence::strong_if(classify::names_credential(argument)))
}
