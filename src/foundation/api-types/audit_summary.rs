//! One-line summaries of audit records, such as `configuration edge@6 -> edge@7`.
//!
//! A node does not add them to audit records, because two exports of a record must be equal, even if different versions
//! of Ampora made them.

use std::collections::BTreeMap;

use ampora_text::truncate_chars;
use serde_json::Value;

use crate::groups::RevisionRef;

/// Length of an abbreviated hash.
const HASH_CHARS: usize = 12;

/// Reads the version that a group has or gets from its state in an audit record.
pub fn assigned_version(group: &Value) -> Option<RevisionRef> {
    version_in(&group["assignment"])
}

fn version_in(assignment: &Value) -> Option<RevisionRef> {
    version_of(if assignment["next"].is_null() { &assignment["settled"] } else { &assignment["next"] })
}

fn version_of(spec: &Value) -> Option<RevisionRef> {
    Some(RevisionRef {
        name: spec["configuration"].as_str()?.into(),
        parts: spec["parts"].as_array().into_iter().flatten().filter_map(text_of).collect(),
        version: spec["version"].as_u64()?.try_into().ok()?,
        ..RevisionRef::default()
    })
}

/// Summarizes the difference between the states before and after a change. Their fields depend on the action.
pub fn summarize(old_state: &Value, new_state: &Value) -> String {
    if let Some(name) = new_state["revision_name"].as_str() {
        return text_of(&new_state["reason"]).map_or_else(|| name.to_owned(), |reason| format!("{name}; {reason}"));
    }
    // In the record of a blocked revision, `after` has two fields: `group` and `reason`.
    if let Some((_, version)) = format_field("assignment", &new_state["group"]["assignment"])
        && let Some(reason) = text_of(&new_state["reason"])
    {
        return format!("{version}: {reason}");
    }
    let formatted_fields = |state: &Value| -> BTreeMap<String, String> {
        let fields = state.as_object().into_iter().flatten();
        let shown = fields.filter(|(name, _)| !is_internal(state, name));
        shown.filter_map(|(name, value)| format_field(name, value)).collect()
    };
    let before = formatted_fields(old_state);
    let after = formatted_fields(new_state);
    let join_fields = |fields: &BTreeMap<String, String>| {
        let fields = fields.iter().map(|(name, value)| format!("{name} {value}"));
        fields.collect::<Vec<_>>().join(", ")
    };
    let text = match (old_state.as_object(), new_state.as_object()) {
        // The labels of an agent are a list.
        (None, None) if old_state != new_state => format!("{} -> {}", list_text(old_state), list_text(new_state)),
        (None, None) => String::new(),
        (None, Some(_)) => join_fields(&after),
        (Some(_), None) => match join_fields(&before).as_str() {
            "" => String::new(),
            old_fields => format!("was {old_fields}"),
        },
        (Some(_), Some(_)) => format_differences(&before, &after),
    };
    if text.is_empty() { "-".to_owned() } else { text }
}

/// Formats a state that has no fields.
fn list_text(state: &Value) -> String {
    let items = state.as_array().map_or(std::slice::from_ref(state), Vec::as_slice);
    let texts: Vec<_> = items.iter().filter_map(text_of).collect();
    if texts.is_empty() { "none".to_owned() } else { texts.join(", ") }
}

/// Lists each changed field as `name old -> new`.
fn format_differences(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> String {
    let mut names: Vec<&String> = before.keys().chain(after.keys()).collect();
    names.sort();
    names.dedup();
    let absent = "none".to_owned();
    let changed = names.into_iter().filter_map(|name| {
        let old = before.get(name).unwrap_or(&absent);
        let new = after.get(name).unwrap_or(&absent);
        (old != new).then(|| format!("{name} {old} -> {new}"))
    });
    changed.collect::<Vec<_>>().join(", ")
}

/// Returns `true` for a field that means nothing to the user: a time in milliseconds, or a number of a group that is no
/// setting, such as its resource version.
fn is_internal(state: &Value, name: &str) -> bool {
    let is_group = state.get("assignment").is_some();
    let is_setting = name == "priority" || name.ends_with("_seconds");
    name.ends_with("_ms") || (is_group && state[name].is_number() && !is_setting)
}

/// Formats the name and value of a field. Returns `None` for an empty field.
fn format_field(name: &str, value: &Value) -> Option<(String, String)> {
    if name == "assignment" {
        let RevisionRef { name, version, .. } = version_in(value)?;
        return Some(("configuration".to_owned(), format!("{name}@{version}")));
    }
    let text = version_of(value).map(|version| version.to_string()).or_else(|| text_of(value))?;
    let text = if name == "hash" { truncate_chars(&text, HASH_CHARS).to_owned() } else { text };
    Some((name.replace('_', " "), text))
}

/// Formats a value, unless it is empty.
fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::Array(items) if items.is_empty() => None,
        Value::Object(fields) if fields.is_empty() => None,
        Value::String(text) => (!text.is_empty()).then(|| text.clone()),
        Value::Bool(flag) => Some(if *flag { "yes" } else { "no" }.to_owned()),
        Value::Array(_) | Value::Object(_) | Value::Number(_) => Some(value.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn group_json(version: u32, priority: i32) -> Value {
        json!({
            "assignment": {"next": {"configuration": "edge", "hash": "ab", "version": version}, "settled": null},
            "plan": "slow-start", "priority": priority, "resource_version": version * 100, "selector": "env=prod",
        })
    }

    #[test]
    fn a_version_is_named() {
        let after = json!({"rollout": "83", "version": {"configuration": "edge", "hash": "0db6", "version": 4}});
        assert_eq!(summarize(&Value::Null, &after), "rollout 83, version edge@4");
    }

    #[test]
    fn summary_shows_only_changed_fields() {
        let change = |before: Value, after: Value| summarize(&before, &after);
        assert_eq!(change(group_json(6, 0), group_json(7, 0)), "configuration edge@6 -> edge@7");
        assert_eq!(change(group_json(6, 0), group_json(6, 5)), "priority 0 -> 5");
        assert_eq!(
            change(Value::Null, group_json(6, 0)),
            "configuration edge@6, plan slow-start, priority 0, selector env=prod"
        );
        assert_eq!(change(json!({"name": "ci", "role": "viewer"}), Value::Null), "was name ci, role viewer");
        assert_eq!(change(json!([]), json!(["a=b", "c=d"])), "none -> a=b, c=d");
        assert_eq!(change(Value::Null, Value::Null), "-");
        assert_eq!(change(group_json(1, 0), group_json(1, 0)), "-");
    }

    #[test]
    fn the_only_numbers_of_a_group_that_show_are_its_settings() {
        let group = |number: u32| json!({"assignment": null, "index": number, "silence_after_seconds": number});
        assert_eq!(summarize(&group(1), &group(2)), "silence after seconds 1 -> 2");
        assert_eq!(summarize(&json!({"max_uses": 1}), &json!({"max_uses": 2})), "max uses 1 -> 2");
    }

    #[test]
    fn a_blocked_revision_shows_the_version_and_the_reason() {
        let after = json!({"group": group_json(7, 0), "reason": "3 agents failed"});
        assert_eq!(summarize(&group_json(7, 0), &after), "edge@7: 3 agents failed");
    }
}
