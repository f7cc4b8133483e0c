//! Changes and shows the variables of a group.

use ampora_view::redact;
use serde_json::Value;

use crate::client::text::{escape, number};

/// The options of `groups put` that change variables.
#[derive(Debug, Default, clap::Args)]
pub(super) struct VariableArgs {
    /// Set a value for `${ampora:NAME}`, keeping the others; it is rolled out like a new version
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_variable)]
    var: Vec<(String, String)>,
    /// Remove a variable
    #[arg(long, value_name = "NAME")]
    unset_var: Vec<String>,
}

fn parse_variable(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl VariableArgs {
    pub(super) fn is_empty(&self) -> bool {
        self.var.is_empty() && self.unset_var.is_empty()
    }

    /// Applies `--var` and `--unset-var` to the variables of `group`, and stores the resulting set in `body`.
    ///
    /// Returns the revision of `group`, which is 0 for a new group, or `None` if neither option was given. The request
    /// replaces all variables, so it must require this revision to avoid overwriting a concurrent change.
    pub(super) fn merge_into(&self, body: &mut Value, group: Option<&Value>) -> Option<u64> {
        if self.is_empty() {
            return None;
        }
        let group = group.unwrap_or(&Value::Null);
        let mut values = group["variables"].as_object().cloned().unwrap_or_default();
        values.retain(|name, _| !self.unset_var.contains(name));
        for (name, value) in &self.var {
            values.insert(name.clone(), value.as_str().into());
        }
        body["variables"] = values.into();
        Some(number(group, "/revision"))
    }
}

/// Returns one line of the detail view for each variable, with probable secrets redacted.
pub(super) fn lines(group: &Value) -> impl Iterator<Item = (&'static str, String)> {
    let values = group["variables"].as_object().into_iter().flatten();
    values.map(|(name, value)| {
        let value = redact::labelled(name, &value.as_str().unwrap_or_default().into());
        ("variable", escape(&format!("{name}={value}")).into_owned())
    })
}
