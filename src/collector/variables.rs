//! Replaces `${ampora:NAME}` in configuration files with the variables of a group of agents.
//!
//! The replacement is textual. `$$` is the collector's escape for `$`, so `$${ampora:NAME}` is not a reference.
//!
//! The replicated log stores only the hash of the result, and every node renders the files itself. The result for given
//! inputs must therefore never change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ampora_proto::config::{BODY_BYTES_MAX, File, Files};
use ampora_raft::fleet::check_variables_size;
use ampora_raft::fleet::limits::{VARIABLES_BYTES_MAX, VARIABLES_MAX};
use ampora_raft::records::Variables;

const PREFIX: &[u8] = b"${ampora:";
/// Maximum length of a name in bytes.
const NAME_BYTES_MAX: usize = 64;

/// An error in validating variables or rendering files with them. It never contains the value of a variable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VariableError {
    /// There are too many variables, or they are too long.
    #[error("a group can have {VARIABLES_MAX} variables with {VARIABLES_BYTES_MAX} bytes in total")]
    TooMany,
    /// The name is invalid.
    #[error("{0:?} is not a name of 1 to {NAME_BYTES_MAX} letters, digits, '_', '.' and '-'")]
    Name(String),
    /// Two names differ only in case.
    #[error("the variables {0} and {1} differ only in case")]
    Case(String, String),
    /// The value could change the structure of a file.
    #[error("the value of {0} contains a line break or another control character")]
    Control(String),
    /// The listed variables form a cycle of references.
    #[error("a variable refers to itself: {}", .0.join(" -> "))]
    Cycle(Vec<String>),
    /// The first variable refers to the second, which does not exist.
    #[error("the variable {0} refers to {1}, which is not defined")]
    Dangling(String, String),
    /// The value is too large once its references are replaced.
    #[error("the value of {0} exceeds {VARIABLES_BYTES_MAX} bytes with its references replaced")]
    ValueTooLarge(String),
    /// The files use these variables, which do not exist. At most [`VARIABLES_MAX`] are listed.
    #[error("undefined variables: {}", .0.join(", "))]
    Missing(Vec<String>),
    /// The rendered files are too large.
    #[error("the files exceed {BODY_BYTES_MAX} bytes with their variables replaced")]
    FilesTooLarge,
}

/// The value of each variable after the references in it have been replaced.
type ResolvedValues<'a> = BTreeMap<&'a str, Vec<u8>>;

/// Returns the byte range and the variable name of each `${ampora:NAME}` in `text`.
///
/// Invalid names are returned too, so that a typo is reported as a missing variable instead of reaching agents.
pub fn references(text: &[u8]) -> impl Iterator<Item = (Range<usize>, &str)> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        loop {
            let start = offset + text[offset..].iter().position(|byte| *byte == b'$')?;
            let rest = &text[start..];
            if let Some(name) = rest.strip_prefix(PREFIX).and_then(referenced_name) {
                offset = start + PREFIX.len() + name.len() + 1;
                return Some((start..offset, name));
            }
            offset = start + if rest.starts_with(b"$$") { 2 } else { 1 };
        }
    })
}

/// Returns the text before the closing brace, if the brace is on the same line and within twice the maximum length of
/// a name.
fn referenced_name(rest: &[u8]) -> Option<&str> {
    let lookahead = rest.iter().take(2 * NAME_BYTES_MAX);
    let end = lookahead.take_while(|byte| **byte != b'\n').position(|byte| *byte == b'}')?;
    std::str::from_utf8(&rest[..end]).ok()
}

/// Checks the variables that an operator gives to a group.
///
/// # Errors
/// Returns the first invalid name, value or reference.
pub fn validate(values: &Variables) -> Result<(), VariableError> {
    check_variables_size(values).map_err(|_| VariableError::TooMany)?;
    let mut by_lowercase = BTreeMap::new();
    for (name, value) in values {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err(VariableError::Name(name.to_string()));
        }
        if let Some(other) = by_lowercase.insert(name.to_ascii_lowercase(), name) {
            return Err(VariableError::Case(other.to_string(), name.to_string()));
        }
        // YAML 1.1 also ends a line at the Unicode line and paragraph separators.
        if value.contains(char::is_control) || value.contains(['\u{2028}', '\u{2029}']) {
            return Err(VariableError::Control(name.to_string()));
        }
    }
    resolve(values).map(drop)
}

/// Replaces all references in the files.
///
/// # Errors
/// Fails if variables are missing or invalid, or if the result exceeds the maximum size of a configuration version.
pub fn render(files: &Files, values: &Variables) -> Result<Files, VariableError> {
    let all_references = files.iter().flat_map(|file| references(&file.body));
    let missing: BTreeSet<&str> =
        all_references.map(|(_, name)| name).filter(|name| !values.contains_key(*name)).collect();
    if !missing.is_empty() {
        let names = missing.into_iter().take(VARIABLES_MAX);
        return Err(VariableError::Missing(names.map(str::to_owned).collect()));
    }
    let resolved = resolve(values)?;
    let mut bytes_left = BODY_BYTES_MAX;
    let mut rendered = Vec::new();
    for file in files {
        let body = replace_references(&file.body, &resolved, bytes_left).ok_or(VariableError::FilesTooLarge)?;
        bytes_left -= body.len();
        rendered.push(File { body: body.into(), ..file.clone() });
    }
    Files::new(rendered).map_err(|_| VariableError::FilesTooLarge)
}

fn resolve(values: &Variables) -> Result<ResolvedValues<'_>, VariableError> {
    let mut resolved = ResolvedValues::new();
    for name in values.keys() {
        resolve_one(name, values, &[], &mut resolved)?;
    }
    Ok(resolved)
}

/// Replaces the references in the variable `name`, which must exist, and adds its value to `resolved`.
///
/// `chain` lists the variables whose references led here, to detect cycles.
fn resolve_one<'a>(
    name: &'a str,
    values: &'a Variables,
    chain: &[&str],
    resolved: &mut ResolvedValues<'a>,
) -> Result<(), VariableError> {
    if resolved.contains_key(name) {
        return Ok(());
    }
    let extended_chain = [chain, &[name]].concat();
    if chain.contains(&name) {
        let cycle = extended_chain.into_iter().skip_while(|link| *link != name);
        return Err(VariableError::Cycle(cycle.map(str::to_owned).collect()));
    }
    let value = values[name].as_bytes();
    for (_, other) in references(value) {
        if !values.contains_key(other) {
            return Err(VariableError::Dangling(name.to_owned(), other.to_owned()));
        }
        resolve_one(other, values, &extended_chain, resolved)?;
    }
    let value = replace_references(value, resolved, VARIABLES_BYTES_MAX);
    let value = value.ok_or_else(|| VariableError::ValueTooLarge(name.to_owned()))?;
    resolved.insert(name, value);
    Ok(())
}

/// Replaces references with their values, which must all be in `resolved`. Returns `None` as soon as the result exceeds
/// `bytes_max`.
fn replace_references(text: &[u8], resolved: &ResolvedValues<'_>, bytes_max: usize) -> Option<Vec<u8>> {
    let (mut result, mut copied_up_to) = (Vec::new(), 0);
    for (range, name) in references(text) {
        result.extend_from_slice(&text[copied_up_to..range.start]);
        result.extend_from_slice(&resolved[name]);
        copied_up_to = range.end;
        if result.len() > bytes_max {
            return None;
        }
    }
    result.extend_from_slice(&text[copied_up_to..]);
    (result.len() <= bytes_max).then_some(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Variables {
        pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
    }

    fn files(text: &str) -> Files {
        let file = File { body: text.to_owned().into(), ..File::default() };
        Files::new(vec![file]).unwrap()
    }

    fn rendered(text: &str, pairs: &[(&str, &str)]) -> Result<String, VariableError> {
        let files = render(&files(text), &values(pairs))?;
        Ok(files.iter().map(|file| String::from_utf8_lossy(&file.body)).collect())
    }

    #[test]
    fn only_unescaped_references_are_replaced() {
        let pairs = [("host", "${ampora:site}.example"), ("site", "oslo"), ("d", "$")];
        for (text, expected) in [
            ("a: ${ampora:host}:${ampora:site}$", "a: oslo.example:oslo$"),
            ("$${ampora:site} $$${ampora:site}", "$${ampora:site} $$oslo"),
            ("${env:KEY_${ampora:site}}", "${env:KEY_oslo}"),
            ("${ampora:d}{ampora:site}", "${ampora:site}"),
            ("${ampora:site\n}", "${ampora:site\n}"),
        ] {
            assert_eq!(rendered(text, &pairs).as_deref(), Ok(expected));
        }
        let missing = rendered("${ampora:Site} ${ampora:a:-1} ${ampora:Site}", &pairs);
        assert_eq!(missing.unwrap_err().to_string(), "undefined variables: Site, a:-1");
    }

    #[test]
    fn errors_describe_invalid_variables() {
        for (pairs, expected_text) in [
            (&[("a", "${ampora:a}")][..], "itself: a -> a"),
            (&[("a", "${ampora:b}"), ("b", "${ampora:c}"), ("c", "${ampora:b}")], "itself: b -> c -> b"),
            (&[("a", "${ampora:b}")], "a refers to b"),
            (&[("a", ""), ("A", "")], "only in case"),
            (&[("a b", "")], "not a name"),
            (&[("a", "1\nb: 2")], "line break"),
        ] {
            let error = validate(&values(pairs)).unwrap_err().to_string();
            assert!(error.contains(expected_text), "{error}");
        }
    }

    #[test]
    fn expansion_size_is_limited() {
        // Each variable is twice as long as the next, so `v46` has 2^14 bytes and is the first to exceed the limit.
        let mut doubling = values(&[("v60", "x")]);
        for n in 0..60 {
            let twice = format!("${{ampora:v{}}}", n + 1).repeat(2);
            doubling.insert(format!("v{n}").into(), twice.into());
        }
        assert_eq!(validate(&doubling), Err(VariableError::ValueTooLarge("v46".to_owned())));
        let (text, value) = ("${ampora:a}".repeat(1024), "x".repeat(1024));
        assert!(rendered(&text, &[("a", &value)]).is_ok());
        assert_eq!(rendered(&(text + "x"), &[("a", &value)]), Err(VariableError::FilesTooLarge));
    }
}
