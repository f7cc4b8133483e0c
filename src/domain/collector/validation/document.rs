//! Writes a configuration for a collector that does not run on the agent's host.
//!
//! A reference such as `${file:PATH}` is meant for that host, and must not read anything from the operator's machine.
//! It is replaced by a *stand-in*, unless it names an environment variable that is given or has a default. A label or a
//! secret of Ampora always gets the stand-in, so the collector never sees its value.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::tree::{YamlNode, YamlValue};

/// A reference to the value 1, which is valid as a number, a port, a host and a text.
const STAND_IN: &str = "${env:AMPORA_STAND_IN:-1}";

/// Writes a node as YAML. `environment` has the names of the given environment variables.
pub(crate) fn write(node: &YamlNode, environment: &BTreeSet<String>) -> String {
    match &node.value {
        YamlValue::Text(_) if node.is_null() => "null".to_owned(),
        YamlValue::Text(text) if let Some(tag) = node.tag => {
            format!("!!{tag} {}", Value::from(with_stand_ins(text, environment)))
        }
        // Quotes would turn a number or a boolean into a text.
        YamlValue::Text(text) if node.is_plain && is_made_of(text, "._+-") && text != "-" => text.clone(),
        YamlValue::Text(text) => Value::from(with_stand_ins(text, environment)).to_string(),
        YamlValue::List(items) => {
            let items: Vec<_> = items.iter().map(|item| write(item, environment)).collect();
            format!("[{}]", items.join(", "))
        }
        YamlValue::Map(entries) => {
            let entries = entries.iter().map(|(key, value)| {
                format!("{}: {}", Value::from(key.text().unwrap_or_default()), write(value, environment))
            });
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
    }
}

/// Returns whether a stand-in replaces a reference in the node or below it.
pub(crate) fn has_stand_ins(node: &YamlNode, environment: &BTreeSet<String>) -> bool {
    write(node, environment).contains(STAND_IN)
}

/// Returns whether a stand-in replaces the whole of a text.
pub(crate) fn is_stand_in(text: &str, environment: &BTreeSet<String>) -> bool {
    with_stand_ins(text, environment) == STAND_IN
}

fn with_stand_ins(mut text: &str, environment: &BTreeSet<String>) -> String {
    let mut result = String::new();
    while let Some(start) = text.find('$') {
        let (before, rest) = text.split_at(start);
        let is_reference = rest.starts_with("${");
        let length = if is_reference { reference_length(rest) } else { 1 + usize::from(rest.starts_with("$$")) };
        let (piece, after) = rest.split_at(length);
        result.extend([before, if is_reference && !is_known(piece, environment) { STAND_IN } else { piece }]);
        text = after;
    }
    result + text
}

/// Returns the length of the reference at the start of a text, or that of the text if the reference does not end.
fn reference_length(text: &str) -> usize {
    let mut depth = 0_usize;
    let end = text.bytes().position(|byte| {
        depth += usize::from(byte == b'{');
        depth -= usize::from(byte == b'}');
        byte == b'}' && depth == 0
    });
    end.map_or(text.len(), |end| end + 1)
}

/// Returns whether the value of a reference is known. A default must be simple, because a collector parses and expands
/// it again.
fn is_known(reference: &str, environment: &BTreeSet<String>) -> bool {
    let Some(inner) = reference.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')) else { return false };
    match inner.strip_prefix("env:").map(|rest| (rest, rest.split_once(":-"))) {
        Some((_, Some((name, default)))) => is_made_of(name, "_") && is_made_of(default, " ._+-:/,=@[]"),
        Some((name, None)) => environment.contains(name),
        None => is_made_of(inner, "_") && environment.contains(inner),
    }
}

fn is_made_of(text: &str, punctuation: &str) -> bool {
    text.chars().all(|letter| letter.is_ascii_alphanumeric() || punctuation.contains(letter))
}
