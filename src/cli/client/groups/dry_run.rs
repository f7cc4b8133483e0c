//! Formats the result of `--dry-run`.

use serde_json::Value;

use super::{empty_group_hint, warnings_text};
use crate::client::text::{cell, counted, number, text_at};

/// Returns the UIDs of the agents whose configuration would change.
pub(super) fn affected_uids(response: &Value) -> Vec<String> {
    let agents = response.pointer("/would_change/agents");
    let agents = agents.and_then(Value::as_array);
    agents.into_iter().flatten().filter_map(|uid| text_at(uid, "")).collect()
}

/// Returns a hint with the `configs diff` command, if `from` and `to` are different versions of the same configuration.
pub(super) fn diff_hint(from: &Value, to: &Value) -> Option<String> {
    let name = text_at(from, "/name")?;
    let (old, new) = (number(from, "/version"), number(to, "/version"));
    (from["name"] == to["name"] && old != new)
        .then(|| format!("compare the versions with: ampora configs diff {name} {old} {new}\n"))
}

/// Maximum number of UIDs in the text of a dry run.
const DRY_RUN_AGENTS_MAX: usize = 10;

pub(super) fn dry_run_text(response: &Value) -> String {
    let count = number(response, "/would_change/count");
    let mut agents = affected_uids(response);
    agents.truncate(DRY_RUN_AGENTS_MAX);
    let mut text = format!(
        "nothing was changed\n\
         {} would match {}, {} would change\n",
        cell(response, "/name"),
        counted(number(response, "/matched"), "agent", "agents"),
        counted(count, "agent", "agents"),
    );
    if let disconnected @ 1.. = number(response, "/would_change/disconnected") {
        text.push_str(&format!("{disconnected} more are offline and would change when they return\n"));
    }
    for uid in &agents {
        text.push_str(&format!("  {uid}\n"));
    }
    if let unlisted @ 1.. = count.saturating_sub(agents.len() as u64) {
        text.push_str(&format!("  and {unlisted} more\n"));
    }
    text.extend(diff_hint(&response["from"], &response["configuration"]));
    text.push_str(&empty_group_hint(response));
    text.push_str(&warnings_text(response));
    text
}
