//! Finds secrets in the syntaxes of other programs: connection strings, URLs, shell commands and OTTL (the
//! OpenTelemetry Transformation Language).

use std::sync::OnceLock;

use regex::bytes::{Regex, RegexBuilder};

use super::classify::{self, Sensitivity};
use super::{ByteSet, Span};

/// Patterns that capture a `secret`. If a pattern also captures a `name`, that name must be sensitive.
///
/// Each pattern comes with a byte that all its matches contain. Most texts lack these bytes and need no search.
const PATTERNS: [(u8, &str); 11] = [
    // Oracle: `user/password@host:1521/service`.
    (b'@', r#"(?:^|[\s:="'])\w+/(?<secret>[^\s/@]+)@/*[\w.-]+:\d+[/:]"#),
    // ODBC and ADO.NET allow semicolons in braces, and spaces everywhere.
    (b'{', r"(?i:password|pwd) *= *(?<secret>\{[^}\n]*\})"),
    (b';', r#"; *(?i:password|pwd) *=(?<secret>[^;"'\n]+)"#),
    // A password that starts like a port.
    (b'@', r"://[^\s:/@]*:(?<secret>\d+[/,#?][^\s@=]*[^\s@/])@"),
    // A token in the path or in the query.
    (b'/', r#"://[^\s"']*?/(?<secret>[[:alnum:]_=-]{40,})"#),
    (b'=', r#"[?&]code=(?<secret>[^\s&"']+)"#),
    // `OTEL_EXPORTER_OTLP_HEADERS=name=value,name=value`.
    (b'=', r#"(?i:headers)=["']?(?<secret>[^\s"']+)"#),
    // Quoted arguments, which may contain spaces.
    (b'"', r#"--(?<name>[\w-]+) +"(?<secret>[^"\n]+)""#),
    (b'\'', r"--(?<name>[\w-]+) +'(?<secret>[^'\n]+)'"),
    // OTTL: `set(attributes["token"], "…")`.
    (b'(', r#"set\([^,(\n]*"(?<name>[^"\n]+)"\], *"(?<secret>[^"\n]+)""#),
    // PEM in base64, as in Kubernetes secrets.
    (b'J', r"(?<secret>LS0tLS1CRUdJTi[[:alnum:]+/=]+)"),
];

/// No pattern matches a shorter text.
const MATCH_BYTES_MIN: usize = 6;

/// The patterns, each compiled when it is first needed.
static COMPILED: [OnceLock<Regex>; PATTERNS.len()] = [const { OnceLock::new() }; PATTERNS.len()];

fn compile(pattern: &str) -> Regex {
    let compiled = RegexBuilder::new(pattern).unicode(false).build();
    compiled.expect("the patterns should be valid")
}

/// Appends the spans of all secrets in a byte range of a text.
pub(super) fn find(text: &str, range: &Span, present: &ByteSet, out: &mut Vec<Span>) {
    let text = &text[range.clone()];
    if text.len() < MATCH_BYTES_MIN {
        return;
    }
    // Unlike a search for captures, `is_match` does not allocate.
    let matching = PATTERNS
        .iter()
        .zip(&COMPILED)
        .filter(|((required, _), _)| present.contains(*required))
        .map(|((_, pattern), compiled)| compiled.get_or_init(|| compile(pattern)))
        .filter(|pattern| pattern.is_match(text.as_bytes()));
    for found in matching.flat_map(|pattern| pattern.captures_iter(text.as_bytes())) {
        let group = |name| text.get(found.name(name)?.range());
        let is_secret = group("secret").is_some_and(|secret| !classify::is_harmless(secret))
            && group("name").is_none_or(|name| classify::sensitivity(name) != Sensitivity::None);
        let secret = found.name("secret").filter(|_| is_secret);
        out.extend(secret.map(|secret| range.start + secret.start()..range.start + secret.end()));
    }
}
