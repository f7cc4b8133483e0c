//! The patterns and label templates of enrollment rules. In both, `{NAME}` is a *placeholder*.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::records::{EnrollmentRule, RuleGrant};
use ampora_fleet::state::limits::{SERVER_LABEL_VALUE_BYTES_MAX, SERVER_LABELS_BYTES_MAX};

/// The name of a placeholder, and the texts around it.
struct SplitText<'a> {
    before: &'a str,
    name: &'a str,
    after: &'a str,
}

/// Splits a text at its first placeholder.
fn split(text: &str) -> Option<SplitText<'_>> {
    let (before, rest) = text.split_once('{')?;
    let (name, after) = rest.split_once('}')?;
    Some(SplitText { before, name, after })
}

/// Returns the names of the placeholders in a text; `None` if one is empty, or a brace is unmatched.
pub fn placeholders(mut text: &str) -> Option<Vec<&str>> {
    let mut names = Vec::new();
    while let Some(SplitText { before, name, after }) = split(text) {
        if before.contains('}') || name.is_empty() || name.contains('{') {
            return None;
        }
        names.push(name);
        text = after;
    }
    (!text.contains(['{', '}'])).then_some(names)
}

/// Returns the character between the segments of a pattern: `/` for a URI, and `.` for a DNS name.
fn separator(pattern: &str) -> char {
    if pattern.contains("://") { '/' } else { '.' }
}

/// Returns the placeholders of a pattern; `None` unless each has its own name and its own segment.
pub fn pattern_placeholders(pattern: &str) -> Option<Vec<&str>> {
    let mut names = Vec::new();
    for segment in pattern.split(separator(pattern)) {
        match placeholders(segment)?.as_slice() {
            [] => {}
            [name] if !names.contains(name) => names.push(*name),
            _ => return None,
        }
    }
    Some(names)
}

/// Returns the parts of a name that the placeholders of a pattern stand for; `None` if it does not match. A part is not
/// empty, stays inside its segment, and is no wildcard.
pub(crate) fn match_name<'a>(pattern: &'a str, name: &'a str) -> Option<BTreeMap<&'a str, &'a str>> {
    let mut parts = BTreeMap::new();
    let mut segments = name.split(separator(pattern));
    if separator(name) != separator(pattern) {
        return None;
    }
    for wanted in pattern.split(separator(pattern)) {
        let segment = segments.next()?;
        match split(wanted) {
            Some(SplitText { before, name: placeholder, after }) => {
                let part = segment.strip_prefix(before)?.strip_suffix(after)?;
                parts.insert(placeholder, (!part.is_empty() && !part.contains('*')).then_some(part)?);
            }
            None if segment == wanted => {}
            None => return None,
        }
    }
    segments.next().is_none().then_some(parts)
}

/// Returns the labels that a rule grants, with their placeholders filled in by `value_of`; `None` if a value is
/// missing, or the labels exceed their limits.
pub fn grant<'a>(rule: &EnrollmentRule, value_of: impl Fn(&str) -> Option<&'a str>) -> Option<RuleGrant> {
    let fill = |(key, template): &(Arc<str>, Arc<str>)| {
        let mut value = String::new();
        let mut rest = &**template;
        while let Some(SplitText { before, name, after }) = split(rest) {
            value.extend([before, value_of(name)?]);
            rest = after;
        }
        value.push_str(rest);
        let fits = value.len() <= SERVER_LABEL_VALUE_BYTES_MAX && !value.contains(char::is_control);
        fits.then(|| (Arc::clone(key), if *value == **template { Arc::clone(template) } else { value.into() }))
    };
    let labels: Vec<(Arc<str>, Arc<str>)> = rule.labels.iter().map(fill).collect::<Option<_>>()?;
    let bytes: usize = labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    (bytes <= SERVER_LABELS_BYTES_MAX).then(|| RuleGrant {
        rule: Arc::clone(&rule.name),
        resource_version: rule.resource_version,
        labels,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placeholder_stands_for_a_part_of_one_segment() {
        let spiffe = "spiffe://example.org/node/{node}";
        for (pattern, name, part) in [
            (spiffe, "spiffe://example.org/node/a.b", Some("a.b")),
            (spiffe, "spiffe://example.org/node/a/b", None),
            (spiffe, "spiffe://example.org/node/", None),
            (spiffe, "spiffe://example.org.evil/node/a", None),
            ("web-{node}.example.org", "web-7.example.org", Some("7")),
            ("{node}.example.org", "a.b.example.org", None),
            ("{node}.example.org", "*.example.org", None),
            ("{node}.example.org", "https://a.example.org", None),
        ] {
            assert_eq!(match_name(pattern, name).map(|parts| parts["node"]), part, "{name}");
        }
    }

    #[test]
    fn ambiguous_patterns_and_stray_braces_are_refused() {
        assert_eq!(pattern_placeholders("{a}.x-{b}.example"), Some(vec!["a", "b"]));
        for pattern in ["{a}-{b}.example", "{a}.{a}.example", "{}.example", "{a.example", "a}.example", "{{a}}"] {
            assert_eq!(pattern_placeholders(pattern), None, "{pattern}");
        }
    }
}
