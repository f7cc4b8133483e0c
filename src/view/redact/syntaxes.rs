//! Finds secrets in the syntaxes of other programs: connection strings, URLs, shell commands and OTTL (the
//! OpenTelemetry Transformation Language).

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

use super::Span;
use super::classify::{self, Sensitivity};

/// Patterns that capture a `secret`. If a pattern also captures a `name`, that name must be sensitive.
const PATTERNS: [&str; 11] = [
    // Oracle: `user/password@host:1521/service`.
    r#"(?:^|[\s:="'])\w+/(?<secret>[^\s/@]+)@/*[\w.-]+:\d+[/:]"#,
    // ODBC and ADO.NET allow semicolons in braces, and spaces everywhere.
    r"(?i:password|pwd) *= *(?<secret>\{[^}\n]*\})",
    r#"; *(?i:password|pwd) *=(?<secret>[^;"'\n]+)"#,
    // A password that starts like a port.
    r"://[^\s:/@]*:(?<secret>\d+[/,#?][^\s@=]*[^\s@/])@",
    // A token in the path or in the query.
    r#"://[^\s"']*?/(?<secret>[[:alnum:]_=-]{40,})"#,
    r#"[?&]code=(?<secret>[^\s&"']+)"#,
    // `OTEL_EXPORTER_OTLP_HEADERS=name=value,name=value`.
    r#"(?i:headers)=["']?(?<secret>[^\s"']+)"#,
    // Quoted arguments, which may contain spaces.
    r#"--(?<name>[\w-]+) +"(?<secret>[^"\n]+)""#,
    r"--(?<name>[\w-]+) +'(?<secret>[^'\n]+)'",
    // OTTL: `set(attributes["token"], "…")`.
    r#"set\([^,(\n]*"(?<name>[^"\n]+)"\], *"(?<secret>[^"\n]+)""#,
    // PEM in base64, as in Kubernetes secrets.
    r"(?<secret>LS0tLS1CRUdJTi[[:alnum:]+/=]+)",
];

/// No pattern matches a shorter text.
const MATCH_BYTES_MIN: usize = 6;

static COMPILED: LazyLock<[Regex; PATTERNS.len()]> = LazyLock::new(|| {
    PATTERNS.map(|pattern| {
        let compiled = RegexBuilder::new(pattern).unicode(false).build();
        compiled.expect("the patterns should be valid")
    })
});

/// Appends the spans of all secrets in a byte range of a text.
pub(super) fn find(text: &str, range: &Span, out: &mut Vec<Span>) {
    let text = &text[range.clone()];
    if text.len() < MATCH_BYTES_MIN {
        return;
    }
    // Unlike a search for captures, `is_match` does not allocate.
    let matching = COMPILED
        .iter()
        .filter(|pattern| pattern.is_match(text.as_bytes()));
    for found in matching.flat_map(|pattern| pattern.captures_iter(text.as_bytes())) {
        let group = |name| text.get(found.name(name)?.range());
        let is_secret = group("secret").is_some_and(|secret| !classify::is_harmless(secret))
            && group("name").is_none_or(|name| classify::sensitivity(name) != Sensitivity::None);
        let secret = found.name("secret").filter(|_| is_secret);
        out.extend(secret.map(|secret| range.start + secret.start()..range.start + secret.end()));
    }
}
