//! Finds secrets in the syntaxes of other programs: connection strings, URLs, shell commands and OTTL (the
//! OpenTelemetry Transformation Language).

use std::sync::{LazyLock, OnceLock};

use regex::bytes::{Regex, RegexBuilder};

use crate::certainty::Candidate;
use crate::certainty::Evidence::{self, Strong, Weak};
use crate::classify::{self, Sensitivity};
use crate::{ByteSet, Span};

/// Patterns that capture a `secret`. If a pattern also captures a `name`, that name must be sensitive. A match with a
/// `revision` is ignored.
///
/// Each pattern comes with a byte that all its matches contain. Most texts lack these bytes and need no search.
const PATTERNS: [(u8, Evidence, &str); 11] = [
    // Oracle: `user/password@host:1521/service`.
    (b'@', Strong, r#"(?:^|[\s:="'])\w+/(?<secret>[^\s/@]+)@/*[\w.-]+:\d+[/:]"#),
    // ODBC and ADO.NET allow semicolons in braces, and spaces everywhere.
    (b'{', Strong, r"(?i:password|pwd) *= *(?<secret>\{[^}\n]*\})"),
    (b';', Strong, r#"; *(?i:password|pwd) *=(?<secret>[^;"'\n]+)"#),
    // A password that starts like a port.
    (b'@', Strong, r"://[^\s:/@]*:(?<secret>\d+[/,#?][^\s@=]*[^\s@/])@"),
    // A token in the path or in the query. A commit hash in a link to source code is not a token.
    (b'/', Weak, r#"://[^\s"']*?/(?<revision>(?:blob|commit|tree)/)?(?<secret>[[:alnum:]_=-]{40,})"#),
    (b'=', Weak, r#"[?&]code=(?<secret>[^\s&"']+)"#),
    // `OTEL_EXPORTER_OTLP_HEADERS=name=value,name=value`.
    (b'=', Weak, r#"(?i:headers)=["']?(?<secret>[^\s"']+)"#),
    // Quoted arguments, which may contain spaces.
    (b'"', Strong, r#"--(?<name>[\w-]+) +"(?<secret>[^"\n]+)""#),
    (b'\'', Strong, r"--(?<name>[\w-]+) +'(?<secret>[^'\n]+)'"),
    // OTTL: `set(attributes["token"], "…")`.
    (b'(', Weak, r#"set\([^,(\n]*"(?<name>[^"\n]+)"\], *"(?<secret>[^"\n]+)""#),
    // PEM in base64, as in Kubernetes secrets.
    (b'J', Weak, r"(?<secret>LS0tLS1CRUdJTi[[:alnum:]+/=]+)"),
];

/// No pattern matches a shorter text.
const MATCH_BYTES_MIN: usize = 6;

/// The patterns, each compiled when it is first needed.
static COMPILED: [OnceLock<Regex>; PATTERNS.len()] = [const { OnceLock::new() }; PATTERNS.len()];

fn compile(pattern: &str) -> Regex {
    let compiled = RegexBuilder::new(pattern).unicode(false).build();
    compiled.expect("the patterns should be valid")
}

/// Returns whether a text starts with a regular expression or a reference to one of its groups, as the value in
/// `password=[^ ]+` does. Processors use such texts to find and mask secrets.
pub(super) fn starts_with_regex(text: &str) -> bool {
    static START: LazyLock<Regex> = LazyLock::new(|| {
        compile(
            r#"(?x) ^ [\ \t]* (?: \\* ["'] \?? )? (?: \( (?: \?: | \?P?<\w+> )? )*
            (?: (?: \[ [^\n]{1,40} \] | \\+ [dsSw] ) [*+{]     # a repeated class of characters
              | (?: \. [*+] \?? | \$+ \d ) (?: [\s"')\\] | $ )  # any text, or a group
            )"#,
        )
    });
    text.trim_start().starts_with(['"', '\'', '\\', '(', '[', '.', '$']) && START.is_match(text.as_bytes())
}

/// Appends all secrets in a byte range of a text.
pub(super) fn find(text: &str, range: &Span, present: &ByteSet, out: &mut Vec<Candidate>) {
    let text = &text[range.clone()];
    if text.len() < MATCH_BYTES_MIN {
        return;
    }
    // Unlike a search for captures, `is_match` does not allocate.
    let matching = PATTERNS
        .iter()
        .zip(&COMPILED)
        .filter(|((required, ..), _)| present.contains(*required))
        .map(|((_, evidence, pattern), compiled)| (*evidence, compiled.get_or_init(|| compile(pattern))))
        .filter(|(_, pattern)| pattern.is_match(text.as_bytes()));
    for (evidence, pattern) in matching {
        for found in pattern.captures_iter(text.as_bytes()) {
            let group = |name| text.get(found.name(name)?.range());
            let is_secret = group("secret")
                .is_some_and(|secret| !classify::is_harmless(secret) && !starts_with_regex(secret))
                && group("name").is_none_or(|name| classify::sensitivity(name) != Sensitivity::None)
                && group("revision").is_none();
            if is_secret && let Some(secret) = found.name("secret") {
                let evidence = if group("name").is_none_or(classify::names_credential) { evidence } else { Weak };
                out.push(Candidate { span: range.start + secret.start()..range.start + secret.end(), evidence });
            }
        }
    }
}
