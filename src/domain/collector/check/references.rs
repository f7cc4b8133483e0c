//! Checks the syntax of references such as `${env:NAME}`, which a collector expands in every value.

use std::collections::BTreeSet;

use super::Unchecked;
use super::findings::{Findings, shorten};
use super::structure::CONFIG_SOURCES;
use super::walk::walk;
use crate::tree::YamlNode;

/// Returns whether a value contains a `${…}` reference. If so, neither its final text nor its type is known.
pub(super) fn has_reference(node: &YamlNode) -> bool {
    node.text().is_some_and(|text| references(text).next().is_some())
}

/// Returns whether a text contains `${ampora:NAME}`. Unlike a collector's references, these are replaced in keys too.
pub(super) fn has_ampora_reference(text: &str) -> bool {
    crate::references::scan(text).next().is_some()
}

/// Returns the text between the braces of each reference that contains no other reference.
fn references(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive('}').filter_map(|piece| {
        let (before, reference) = piece.strip_suffix('}')?.rsplit_once("${")?;
        let is_escaped = before.bytes().rev().take_while(|byte| *byte == b'$').count() % 2 == 1;
        (!is_escaped).then_some(reference)
    })
}

/// Reports the references that no collector can expand.
pub(super) fn check(root: &YamlNode, findings: &mut Findings, unchecked: &mut BTreeSet<Unchecked>) {
    let has_own_syntax = root.get(CONFIG_SOURCES).is_some();
    walk(root, &mut Vec::new(), &mut |path, node| {
        if has_reference(node) || node.entries().iter().any(|(key, _)| has_reference(key)) {
            unchecked.insert(Unchecked::References);
        }
        if !has_own_syntax && let Some(problem) = node.text().and_then(|text| references(text).find_map(problem)) {
            findings.error("invalid_reference", node.location, path, problem);
        }
    });
}

/// Says why collectors refuse a reference. The text never repeats a default value, which may be a secret.
fn problem(reference: &str) -> Option<String> {
    let (scheme, rest) = reference.split_once(':').unwrap_or(("env", reference));
    let (name, _) = rest.split_once(":-").unwrap_or((rest, ""));
    let is_word =
        |text: &str, punctuation: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c));
    let is_scheme = scheme.len() > 1 && scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && is_word(scheme, "+.-");
    let is_name = name.starts_with(|c: char| !c.is_ascii_digit()) && is_word(name, "_");
    let scheme = shorten(scheme);
    let name = shorten(name);
    if scheme == "ampora" {
        None
    } else if rest.starts_with('-') && !["env", "file", "yaml"].contains(&scheme) {
        Some(format!("a default value needs the prefix env: write ${{env:{scheme}:-…}}"))
    } else if !is_scheme {
        Some(format!("{scheme:?} is not a source of values, such as env: write $${{ for the text ${{"))
    } else if scheme == "env" && !is_name {
        Some(format!("{name:?} is not the name of an environment variable: write $${{ for the text ${{"))
    } else {
        rest.contains('$').then(|| "a reference cannot contain the character $".to_owned())
    }
}
