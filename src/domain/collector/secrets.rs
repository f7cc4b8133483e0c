//! Traces secrets through a configuration. Finds the components that hold a stored secret, and the variables whose
//! values end up as plain-text secrets, as [`ampora_redact`] defines them.

mod connections;
mod forms;
mod holders;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::records::{FileRules, Variables};
use ampora_fleet::state::limits::SECRET_BYTES_MAX;
use ampora_proto::config::Files;
use ampora_redact::{Certainty, REPLACEMENT};

pub use self::connections::HostProblem;
pub use self::forms::Form;
pub use self::holders::{HostError, SecretUse, Untraceable, uses};
pub(crate) use self::holders::{is_encoded, second_spelling};
use crate::references::{self, ValueKind};
use crate::variables;

/// The size of the shortest value. A shorter one cannot be told from ordinary text in the reports of agents.
const VALUE_BYTES_MIN: usize = 8;

/// The text that a Go template, such as one of a vault's agent, writes for a key that does not exist.
const MISSING_KEY_MARKER: &str = "<no value>";

/// Returns the reason why a text cannot be the value of a stored secret. The reason does not reveal the value.
pub fn flaw_of_value(value: &str) -> Option<String> {
    if !(VALUE_BYTES_MIN..=SECRET_BYTES_MAX).contains(&value.len()) {
        Some(format!("a value must have {VALUE_BYTES_MIN} to {SECRET_BYTES_MAX} bytes"))
    } else if value.starts_with(['\t', '\n']) {
        Some("a value cannot start with a tab or a line break".to_owned())
    } else if value == REPLACEMENT {
        Some(format!("the value is the redaction marker {REPLACEMENT}"))
    } else if value.contains(MISSING_KEY_MARKER) {
        Some(format!("the value contains {MISSING_KEY_MARKER}, which a template writes for a missing key"))
    } else {
        None
    }
}

/// Returns the names of the variables that the files use as secrets, with at least the certainty `threshold`. If the
/// files cannot be rendered, returns all variables.
#[must_use]
pub fn secret_variables(files: &Files, values: &Variables, threshold: Certainty) -> BTreeSet<Arc<str>> {
    // The files are rendered with a unique marker in each value. Only the letters and digits of the value stay, because
    // YAML would read `#abc` or `&abc` as a comment or an anchor.
    let marker = |index| format!("marker{index}z");
    let marked_values = values.iter().enumerate().map(|(index, (name, value))| {
        (Arc::clone(name), (value.replace(|letter: char| !letter.is_ascii_alphanumeric(), "") + &marker(index)).into())
    });
    let Ok(marked_files) = variables::render(files, &marked_values.collect(), FileRules::First) else {
        return values.keys().cloned().collect();
    };
    let mut secrets = String::new();
    for file in &marked_files {
        let text = String::from_utf8_lossy(&file.body);
        secrets.extend(ampora_redact::secrets(&text, threshold).into_iter().map(|span| &text[span]));
    }
    let names = values.keys().enumerate().filter(|(index, _)| secrets.contains(&marker(*index)));
    names.map(|(_, name)| Arc::clone(name)).collect()
}

/// Returns the names of the variables whose values are likely secrets in plain text, given their use in the files.
#[must_use]
pub fn plain_secret_variables(files: &Files, values: &Variables) -> BTreeSet<Arc<str>> {
    let mut pending: Vec<_> = secret_variables(files, values, Certainty::Likely).into_iter().collect();
    let mut names = BTreeSet::new();
    // A variable can take its value from others.
    while let Some(name) = pending.pop() {
        if let Some(value) = values.get(&name)
            && names.insert(name)
        {
            pending.extend(
                references::scan(value)
                    .filter(|reference| reference.kind == ValueKind::Variable)
                    .map(|reference| reference.name.into()),
            );
        }
    }
    names.retain(|name| values.get(name).is_some_and(|value| ampora_redact::is_plain_credential(value)));
    names
}
