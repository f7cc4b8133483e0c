//! Changes and shows the variables of a group.

use ampora_api_types::endpoint::Precondition;
use ampora_api_types::groups::{Group, PutGroup};

use crate::client::output::warn_of_no_effect;
use crate::client::text::escape;

/// The options of `groups put` that change variables.
#[derive(Debug, Default, clap::Args)]
pub(super) struct VariableArgs {
    /// Set a value for `${ampora:NAME}`, keeping the others; it is rolled out like a new version
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_variable)]
    var: Vec<(String, String)>,
    /// The names of the variables to remove.
    #[arg(skip)]
    pub(super) unset: Vec<String>,
}

/// Parses a `NAME=VALUE` argument.
pub(in crate::client) fn parse_variable(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl VariableArgs {
    pub(super) fn is_empty(&self) -> bool {
        self.var.is_empty() && self.unset.is_empty()
    }

    /// Applies `--var` and `--unset` to the variables of `group`, and stores the resulting set in `body`.
    ///
    /// Returns the precondition that `group` stays as it is, or `None` if neither option was given. The request
    /// replaces all variables, so it must have this precondition to avoid overwriting a concurrent change.
    pub(super) fn merge_into(&self, body: &mut PutGroup, group: Option<&Group>) -> Option<Precondition> {
        if self.is_empty() {
            return None;
        }
        let mut values = group.map(|group| group.variables.clone()).unwrap_or_default();
        for name in &self.unset {
            if self.var.iter().any(|(set, _)| set == name) {
                warn_of_no_effect(&format!("--unset var.{name}"), "--var sets it");
            } else if !values.contains_key(name.as_str()) {
                warn_of_no_effect(&format!("--unset var.{name}"), "the group has no such variable");
            }
        }
        values.retain(|name, _| !self.unset.iter().any(|unset| **unset == **name));
        values.extend(self.var.iter().map(|(name, value)| (name.as_str().into(), value.as_str().into())));
        body.variables = Some(values);
        Some(group.map_or(Precondition::Absent, |group| Precondition::At(group.resource_version)))
    }
}

/// Returns one line of the detail view for each variable, with probable secrets redacted.
pub(super) fn lines(group: &Group) -> impl Iterator<Item = (&'static str, String)> {
    group.variables.iter().map(|(name, value)| {
        let value = ampora_redact::labelled(name, value);
        ("variable", escape(&format!("{name}={value}")).into_owned())
    })
}
