//! Validates the variables of a group, and resolves the references between them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::records::{FileRules, Variables};
use ampora_fleet::state::check_variables_size;
use ampora_fleet::state::limits::{VARIABLES_BYTES_MAX, VARIABLES_MAX};
use ampora_proto::config::Files;

use crate::references::{self, RawReference, ValueKind};
use crate::template::{Template, ValueError};
use crate::yaml::scalar::is_printable;

/// Maximum length of a name in bytes.
const NAME_BYTES_MAX: usize = 64;
/// Maximum number of references that are followed in a row.
const CHAIN_MAX: usize = 2 * VARIABLES_MAX;

/// An error in the variables of a group. It never contains the value of a variable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VariableError {
    /// There are too many variables, or they are too long.
    #[error("a group can have {VARIABLES_MAX} variables with {VARIABLES_BYTES_MAX} bytes in total")]
    TooMany,
    /// The name is invalid.
    #[error("{0:?} is not a name of 1 to {NAME_BYTES_MAX} letters, digits, '_', '.' and '-'")]
    Name(String),
    /// The name would refer to a label or a secret.
    #[error("the name {0} is reserved for a {1}")]
    Reserved(String, ValueKind),
    /// Two names differ only in case.
    #[error("the variables {0} and {1} differ only in case")]
    Case(String, String),
    /// The value is not one line of text.
    #[error("the value of {0} contains a line break or another control character")]
    Control(String),
    /// Defaults and variables refer to each other too many times in a row.
    #[error("more than {CHAIN_MAX} references lead to the value of {0}")]
    TooDeep(String),
    /// The listed variables form a cycle of references.
    #[error("a variable refers to itself: {}", .0.join(" -> "))]
    Cycle(Vec<String>),
    /// The first variable refers to the second, which does not exist.
    #[error("the variable {0} refers to {1}, which is not defined")]
    Dangling(String, String),
    /// The value is too large once its references are replaced.
    #[error("the value of {0} exceeds {VARIABLES_BYTES_MAX} bytes with its references replaced")]
    ValueTooLarge(String),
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
        if let (kind @ (ValueKind::Label | ValueKind::Secret), _) = ValueKind::of(name) {
            return Err(VariableError::Reserved(name.to_string(), kind));
        }
        if let Some(other) = by_lowercase.insert(name.to_ascii_lowercase(), name) {
            return Err(VariableError::Case(other.to_string(), name.to_string()));
        }
        if !value.chars().all(is_printable) {
            return Err(VariableError::Control(name.to_string()));
        }
    }
    let mut resolver = Resolver::new(values);
    values.keys().try_for_each(|name| resolver.resolve(name, None, Notation::Verbatim).map(drop))
}

/// Returns the files with their variables filled in. Labels and secrets are still references.
///
/// # Errors
/// Fails as [`Template::new`] and [`Template::with_variables`] do.
pub fn render(files: &Files, values: &Variables, rules: FileRules) -> Result<Files, ValueError> {
    Ok(Template::new(files, rules)?.with_variables(values)?.files().clone())
}

/// The way in which a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Notation {
    /// The value is unchanged.
    Verbatim,
    /// Each `$` is escaped for a collector, unless it is among those before a `{`.
    Collector,
}

impl Notation {
    fn push(self, out: &mut String, text: &str) {
        for piece in text.split_inclusive(|character| character != '$') {
            if self == Self::Collector && !piece.ends_with('{') {
                out.extend(piece.matches('$'));
            }
            out.push_str(piece);
        }
    }
}

/// Replaces the variables in the values of variables, and remembers the results.
pub(crate) struct Resolver<'a> {
    values: &'a Variables,
    resolved: BTreeMap<(&'a Arc<str>, Notation), String>,
    /// The variables whose values or defaults are being resolved, the outermost first.
    chain: Vec<String>,
}

impl<'a> Resolver<'a> {
    pub(crate) fn new(values: &'a Variables) -> Self {
        Self { values, resolved: BTreeMap::new(), chain: Vec::new() }
    }

    /// Returns the value of a reference to a variable. Labels and secrets in it are still references.
    pub(crate) fn value(&mut self, reference: &RawReference<'_>, notation: Notation) -> Result<String, VariableError> {
        self.resolve(reference.name, reference.default, notation)
    }

    /// Returns the variables that were needed.
    pub(crate) fn into_used(self) -> Variables {
        self.resolved.into_keys().map(|(name, _)| (Arc::clone(name), Arc::clone(&self.values[name]))).collect()
    }

    fn resolve(&mut self, name: &str, default: Option<&str>, notation: Notation) -> Result<String, VariableError> {
        let Some((key, value)) = self.values.get_key_value(name) else {
            let dangling = || VariableError::Dangling(self.chain.last().cloned().unwrap_or_default(), name.to_owned());
            return self.expand(name, default.ok_or_else(dangling)?, notation);
        };
        if let Some(resolved) = self.resolved.get(&(key, notation)) {
            return Ok(resolved.clone());
        } else if let Some(start) = self.chain.iter().position(|link| link == name) {
            return Err(VariableError::Cycle([&self.chain[start..], &[name.to_owned()]].concat()));
        }
        let resolved = self.expand(name, value, notation)?;
        self.resolved.insert((key, notation), resolved.clone());
        Ok(resolved)
    }

    /// Replaces the variables in `text`, which is the value or the default of the variable `name`.
    fn expand(&mut self, name: &str, text: &str, notation: Notation) -> Result<String, VariableError> {
        if self.chain.len() == CHAIN_MAX {
            return Err(VariableError::TooDeep(name.to_owned()));
        }
        self.chain.push(name.to_owned());
        // Escapes can double the length.
        let bytes_max = VARIABLES_BYTES_MAX * if notation == Notation::Collector { 2 } else { 1 };
        let (references, rest) = references::split(text);
        let mut out = String::new();
        for (before, reference) in references {
            notation.push(&mut out, before);
            if reference.kind == ValueKind::Variable && reference.is_valid() {
                out += &self.value(&reference, notation)?;
            } else {
                out += &text[reference.range];
            }
            if out.len() > bytes_max {
                return Err(VariableError::ValueTooLarge(name.to_owned()));
            }
        }
        notation.push(&mut out, rest);
        self.chain.pop();
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Variables {
        pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
    }

    #[test]
    fn errors_describe_invalid_variables() {
        for (pairs, expected_text) in [
            (&[("a", "${ampora:a}")][..], "itself: a -> a"),
            (&[("a", "${ampora:b}"), ("b", "${ampora:c}"), ("c", "${ampora:b}")], "itself: b -> c -> b"),
            (&[("a", "${ampora:b}")], "a refers to b"),
            (&[("a", ""), ("A", "")], "only in case"),
            (&[("secret.a", "")], "reserved for a secret"),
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
    }
}
