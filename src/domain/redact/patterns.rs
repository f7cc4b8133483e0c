//! Finds secrets in unstructured text: HTTP credentials, passwords in URLs, private keys,
//! `key=value` pairs, and lines of unparsable documents.

use crate::certainty::{Candidate, Evidence};
use crate::classify::Sensitivity;
use crate::scope::SECTIONS;
use crate::{ByteSet, Span, classify, formats, syntaxes};

/// Words that are not credentials when they follow `Bearer` or `Basic`, as in "basic authentication".
const PROSE_WORDS: [&str; 8] =
    ["auth", "authentication", "authorization", "credentials", "scheme", "token", "tokens", "usage"];

/// Finds secrets that are recognizable by their shape alone, without the name of a setting.
pub(super) fn find_by_shape(text: &str, range: Span, out: &mut Vec<Candidate>) {
    let present = ByteSet::of(&text[range.clone()]);
    if present.contains(b' ') || present.contains(b'\t') {
        find_http_credentials(text, &range, out);
    }
    if present.contains(b'@') {
        find_url_credentials(text, &range, out);
    }
    if present.contains(b' ') && present.contains(b'-') {
        find_private_keys(text, &range, out);
    }
    formats::find(text, &range, &present, out);
    syntaxes::find(text, &range, &present, out);
}

/// Finds the credentials after `Bearer` and `Basic`.
fn find_http_credentials(text: &str, range: &Span, out: &mut Vec<Candidate>) {
    let bytes = text.as_bytes();
    for scheme in ["bearer", "basic"] {
        let mut at = range.start;
        while at + scheme.len() < range.end {
            if !matches!(bytes[at], b'b' | b'B') {
                at += 1;
                continue;
            }
            let end = at + scheme.len();
            let is_scheme = bytes[at..end].eq_ignore_ascii_case(scheme.as_bytes())
                && (at == 0 || !bytes[at - 1].is_ascii_alphanumeric());
            if !is_scheme || !matches!(bytes[end], b' ' | b'\t') {
                at += 1;
                continue;
            }
            let start = end + text[end..range.end].len() - text[end..range.end].trim_start_matches([' ', '\t']).len();
            let stop = start
                + prefix_len(&text[start..range.end], |letter| {
                    !letter.is_whitespace() && !matches!(letter, '"' | '\'' | ',' | ']' | ')' | '`')
                });
            let value = &text[start..stop];
            let word = value.trim_end_matches(['.', ':', ';', '}']).to_ascii_lowercase();
            let is_prose = PROSE_WORDS.contains(&&*word) || value.starts_with('#');
            if !is_prose && !classify::is_harmless(value) && !syntaxes::starts_with_regex(&text[start..range.end]) {
                out.push(Candidate::weak(start..stop));
            }
            at = stop.max(end);
        }
    }
}

/// Returns the byte length of the longest prefix whose characters satisfy `predicate`.
fn prefix_len(text: &str, predicate: impl Fn(char) -> bool) -> usize {
    text.find(|letter| !predicate(letter)).unwrap_or(text.len())
}

/// Finds credentials in URLs such as `scheme://user:password@host`.
fn find_url_credentials(text: &str, range: &Span, out: &mut Vec<Candidate>) {
    let mut from = range.start;
    while let Some(offset) = text[from..range.end].find("://") {
        let start = from + offset + 3;
        let end = start + user_info_and_host_len(&text[start..range.end]);
        if let Some(at) = text[start..end].rfind('@')
            && !syntaxes::starts_with_regex(&text[start..range.end])
        {
            let user_info = &text[start..start + at];
            if let Some(colon) = colon_outside_references(user_info) {
                let password = start + colon + 1..start + at;
                if !classify::is_harmless(&text[password.clone()]) {
                    out.push(Candidate::strong(password));
                }
            } else if !is_user_name(&text[..from + offset], user_info) {
                // Some services expect a token in place of the user name.
                out.push(Candidate::weak(start..start + at));
            }
        }
        from = end;
    }
}

/// Returns whether URL user information without a password is a user name rather than a token.
fn is_user_name(before: &str, user_info: &str) -> bool {
    let is_login_scheme = before.ends_with("ssh") || before.ends_with("git") || before.ends_with("sftp");
    is_login_scheme || classify::is_harmless(user_info)
}

/// Returns the length of the URL authority, or of the whole word if the password contains an
/// unescaped slash.
fn user_info_and_host_len(text: &str) -> usize {
    let end = authority_len(text);
    let candidate = &text[..end];
    let port = candidate.rsplit_once(':').map(|(_, port)| port);
    let is_host = candidate.starts_with('[') || port.is_none_or(|port| port.bytes().all(|byte| byte.is_ascii_digit()));
    if is_host {
        return end;
    }
    // Stopping at the next URL keeps the search linear.
    let text = text.split("://").next().unwrap_or_default();
    let word_len = prefix_len(text, |letter| !letter.is_whitespace() && !matches!(letter, '"' | '\'' | '`' | '?'));
    if text[..word_len].contains('@') { word_len } else { end }
}

/// Returns the length of the URL authority, ignoring delimiters inside references such as `${env:NAME}`.
fn authority_len(text: &str) -> usize {
    let mut at = 0;
    while at < text.len() {
        let rest = &text[at..];
        if let Some(after) = classify::strip_reference(rest) {
            at = text.len() - after.len();
            continue;
        }
        let Some(letter) = rest.chars().next() else {
            break;
        };
        if letter.is_whitespace() || matches!(letter, '/' | '?' | '#' | '"' | '\'' | '`' | ',') {
            break;
        }
        at += letter.len_utf8();
    }
    at
}

/// Returns the offset of the first colon that is not part of a reference such as `${env:NAME}`.
fn colon_outside_references(text: &str) -> Option<usize> {
    let mut at = 0;
    while at < text.len() {
        let rest = &text[at..];
        if rest.starts_with(':') {
            return Some(at);
        }
        at = match classify::strip_reference(rest) {
            Some(after) => text.len() - after.len(),
            None => at + rest.chars().next().map_or(1, char::len_utf8),
        };
    }
    None
}

/// Finds PEM private keys. An unterminated block extends to the end of the range.
fn find_private_keys(text: &str, range: &Span, out: &mut Vec<Candidate>) {
    const BEGIN: &str = "-----BEGIN ";
    let mut from = range.start;
    while let Some(offset) = text[from..range.end].find(BEGIN) {
        let start = from + offset;
        from = start + BEGIN.len();
        let head_end = from + prefix_len(&text[from..range.end], |letter| !matches!(letter, '\n' | '-'));
        if !text[start..head_end].contains("PRIVATE KEY") {
            continue;
        }
        let rest = &text[from..range.end];
        let end = rest.find("-----END ").map_or(range.end, |end| {
            let tail = &rest[end + "-----END ".len()..];
            let closing = tail.find("-----").map_or(tail.len(), |close| close + 5);
            from + end + "-----END ".len() + closing
        });
        out.push(Candidate::strong(start..end));
        from = end;
    }
}

/// Finds the values of sensitive keys in `key=value`, `key: value` and `--key value`.
pub(super) fn find_in_pairs(text: &str, range: Span, out: &mut Vec<Candidate>) {
    formats::find_flag_values(text, &range, out);
    let bytes = text.as_bytes();
    let mut at = range.start;
    // The end of the current line, with and without trailing whitespace.
    let mut line_end = at;
    let mut content_end = at;
    while at < range.end {
        let separator = bytes[at];
        at += 1;
        if !matches!(separator, b':' | b'=') {
            continue;
        }
        if bytes.get(at).is_some_and(|next| matches!(next, b':' | b'=')) || text[at..range.end].starts_with("//") {
            continue;
        }
        let FoundKey { before, key } = key_before(text, range.start, at - 1);
        let is_in_map = before.trim_end_matches([' ', '"', '\'', '\\']).ends_with(['{', '[', ',']);
        let may_be_prose = separator == b':' && !is_in_map;
        if !classify::is_sensitive_in_text(key, may_be_prose) || ends_with_component_type(before) {
            continue;
        }
        // The colon in `${secretsmanager:name}` ends a scheme.
        let reference = before.strip_suffix("${").map(|outside| &text[range.start + outside.len()..range.end]);
        if reference.and_then(classify::strip_reference).is_some() {
            continue;
        }
        if at > line_end {
            line_end = at + prefix_len(&text[at..range.end], |letter| !matches!(letter, '\n' | '\r'));
            content_end = at + text[at..line_end].trim_end().len();
        }
        if let Some(value) = value_after(text, at, content_end, separator == b':') {
            at = value.end.max(at);
            let indent = before.trim_end_matches([' ', '\t', '-']);
            let is_setting = !may_be_prose || indent.is_empty() || indent.ends_with('\n');
            let evidence = Evidence::strong_if(is_setting && classify::names_credential(key));
            out.push(Candidate { span: value, evidence });
        }
    }
}

/// Returns whether a text ends like `processors::transform/`, so that a name that a user chose follows. Collectors begin
/// their errors with such paths.
fn ends_with_component_type(text: &str) -> bool {
    let is_type_char = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let path = text.strip_suffix('/').and_then(|rest| rest.trim_end_matches(is_type_char).strip_suffix("::"));
    path.is_some_and(|path| SECTIONS.iter().any(|section| path.ends_with(section)))
}

struct FoundKey<'a> {
    /// The text before the key.
    before: &'a str,
    /// The key without any quotes.
    key: &'a str,
}

/// Finds the key that ends at the offset `separator`.
fn key_before(text: &str, from: usize, separator: usize) -> FoundKey<'_> {
    let before = text[from..separator].trim_end_matches([' ', '\t']);
    let before = before.trim_end_matches(['"', '\'', '\\']);
    let start = before
        .rfind(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '_' | '-' | '.'))
        .map_or(0, |at| at + before[at..].chars().next().map_or(1, char::len_utf8));
    let (before, key) = before.split_at(start);
    FoundKey { before, key }
}

/// Returns the span of the value after a separator, unless it is empty or harmless.
fn value_after(text: &str, from: usize, line_end: usize, is_colon: bool) -> Option<Span> {
    let rest = &text[from..line_end];
    let start = from + rest.len() - rest.trim_start_matches([' ', '\t', '\\']).len();
    if text[start..line_end].starts_with(classify::PLACEHOLDER_PREFIX) || syntaxes::starts_with_regex(rest) {
        return None;
    }
    let first = text[start..line_end].chars().next()?;
    let span = if matches!(first, '"' | '\'' | '`') {
        let inner = start + 1;
        let is_escaped = text[..start].ends_with('\\');
        let end =
            if is_escaped { text[inner..line_end].find('\\') } else { closing_quote(&text[inner..line_end], first) };
        let end = end.map_or(line_end, |end| inner + end);
        inner..end
    } else if is_colon {
        start..line_end
    } else {
        let end = start
            + prefix_len(&text[start..line_end], |letter| {
                !letter.is_whitespace() && !matches!(letter, '&' | ';' | ',' | '"' | '\'' | ')')
            });
        start..end
    };
    let value = &text[span.clone()];
    let without_comment = value.split(" #").next().unwrap_or_default();
    let bare = without_comment.trim_end().trim_end_matches(['}', ']', ',', '"', '\'', '\\']);
    let is_bare_harmless = classify::is_harmless(bare) || classify::is_harmless(without_comment);
    // After a harmless value, the caller scans the rest of the line for more keys.
    (!span.is_empty() && !is_bare_harmless).then_some(span)
}

/// Returns the position of the closing quote, skipping backslash escapes.
fn closing_quote(text: &str, quote: char) -> Option<usize> {
    let mut escaped = false;
    for (at, letter) in text.char_indices() {
        if escaped {
            escaped = false;
        } else if letter == '\\' {
            escaped = true;
        } else if letter == quote {
            return Some(at);
        }
    }
    None
}

/// Finds secrets in an unparsable document: key-value pairs, and lines indented under a sensitive
/// key.
pub(super) fn find_in_lines(text: &str, out: &mut Vec<Candidate>) {
    // Prose, as in most comments, has no separator, quote or dash, and therefore no keys or flags.
    let is_prose = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b' ' | b'\n' | b'#' | b'.' | b',');
    if text.bytes().all(is_prose) {
        return;
    }
    find_in_pairs(text, 0..text.len(), out);
    let mut block: Option<IndentedBlock> = None;
    let mut at = 0;
    find_name_value_pairs(text, out);
    for line in text.split_inclusive('\n') {
        let content = line.trim_end();
        let start = at;
        at += line.len();
        let body = content.trim_start_matches([' ', '\t', '-']);
        if body.is_empty() {
            continue;
        }
        let unindented = content.trim_start_matches([' ', '\t']);
        let indent = content.len() - unindented.len();
        let body_at = start + content.len() - body.len();
        if let Some(block) = block.filter(|block| block.contains_line(indent, unindented)) {
            block.redact_line(body, body_at, out);
            continue;
        }
        let key = body.split([':', '=']).next().unwrap_or_default();
        let key = key.trim().trim_matches(['"', '\'']);
        let is_headers = classify::is_headers(key) || classify::is_single_header(key) && body.ends_with(':');
        let sensitivity = classify::sensitivity(key);
        let has_separator = body.len() > key.len();
        let opens_block = has_separator && (is_headers || sensitivity == Sensitivity::Deep);
        block = opens_block.then_some(IndentedBlock { indent, is_headers });
        let has_value = sensitivity != Sensitivity::None && body.contains(": ");
        if has_separator && (is_headers || has_value) {
            // The key's own line is treated like a header line, so that only its value is redacted.
            let own_line = IndentedBlock { indent, is_headers: true };
            own_line.redact_line(body, body_at, out);
        }
    }
}

/// Maximum distance in lines between `name: API_TOKEN` and its `value: …`.
const PAIR_DISTANCE_MAX: usize = 2;

/// Finds the values of pairs such as `name: API_TOKEN`, `value: …`, in either order.
fn find_name_value_pairs(text: &str, out: &mut Vec<Candidate>) {
    let mut lines: Vec<(&str, Span)> = Vec::new();
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        let body = line.trim_end().trim_start_matches([' ', '\t', '-']);
        let (key, value) = body.split_once(':').unwrap_or((body, ""));
        let value = value.trim_start();
        let end = at + line.trim_end().len();
        lines.push((key.trim(), end - value.len()..end));
        at += line.len();
    }
    for (row, (key, value)) in lines.iter().enumerate() {
        if !matches!(*key, "name" | "key") || classify::sensitivity(&text[value.clone()]) == Sensitivity::None {
            continue;
        }
        let near = row.saturating_sub(PAIR_DISTANCE_MAX)..lines.len().min(row + PAIR_DISTANCE_MAX + 1);
        let values = lines[near].iter().filter(|(key, _)| *key == "value");
        out.extend(values.map(|(_, span)| Candidate::weak(span.clone())));
    }
}

/// The block of lines indented under a sensitive key.
#[derive(Clone, Copy, Debug)]
struct IndentedBlock {
    indent: usize,
    is_headers: bool,
}

impl IndentedBlock {
    fn contains_line(self, indent: usize, unindented: &str) -> bool {
        indent > self.indent || indent == self.indent && unindented.starts_with("- ")
    }

    /// Redacts the value of a header line. Other lines are redacted entirely, because a secret can look like a key.
    fn redact_line(self, body: &str, body_at: usize, out: &mut Vec<Candidate>) {
        let value = value_of(body);
        if classify::is_harmless(body[value.clone()].trim_matches(['"', '\''])) {
            return;
        }
        let from = if self.is_headers { value.start } else { 0 };
        out.push(Candidate::weak(body_at + from..body_at + body.len()));
    }
}

/// Returns the span of a line's value, or the whole line if it has no key.
fn value_of(line: &str) -> Span {
    let after_key = line.find(": ").map(|at| at + 1);
    let from = after_key.or_else(|| line.ends_with(':').then_some(line.len()));
    let from = from.map_or(0, |at| line.len() - line[at..].trim_start().len());
    from..line.len()
}
