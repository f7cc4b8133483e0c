//! Explains why a group is empty: no agent matches, or the matching agents belong to groups with a higher priority.

use serde_json::Value;

use crate::client::text::{cell, items, number};

/// Returns the explanation, or `None` if the group has members or the response has no `taken_by` field.
///
/// `taken_by` lists the other groups that contain agents matching the selector.
pub(super) fn reason(response: &Value) -> Option<String> {
    if response["matched"] != 0 || response["taken_by"].is_null() {
        return None;
    }
    let other_groups = items(response, "taken_by");
    if other_groups.is_empty() {
        let reason = "no agent has these labels yet; agents get the configuration when they connect with them";
        return Some(reason.to_owned());
    }
    let names: Vec<String> = other_groups.iter().map(|other| cell(other, "/name")).collect();
    let (have, noun) = if names.len() == 1 { ("has", "group") } else { ("have", "groups") };
    let count = other_groups.iter().map(|other| number(other, "/agents")).sum();
    let (agents_match, them, them_members) = match count {
        1_u64 => ("1 agent matches".to_owned(), "it", "it a member"),
        count => (format!("{count} agents match"), "them", "them members"),
    };
    Some(format!(
        "{agents_match}, but {noun} {} {have} {them}: a higher --priority makes {them_members} of {}",
        names.join(", "),
        cell(response, "/name")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn hint_names_the_groups_with_higher_priority() {
        let text = |groups: &[&str]| {
            let other_groups = groups.iter().map(|name| json!({"name": name, "agents": 2}));
            let other_groups: Vec<_> = other_groups.collect();
            reason(&json!({"name": "prod", "matched": 0, "taken_by": other_groups})).unwrap()
        };
        assert_eq!(
            text(&["everyone"]),
            "2 agents match, but group everyone has them: a higher --priority makes them members of prod"
        );
        assert!(text(&["a", "b"]).contains("4 agents match, but groups a, b have them"));
        assert!(text(&[]).starts_with("no agent has these labels yet"));
        assert_eq!(reason(&json!({"matched": 1, "taken_by": []})), None);
    }
}
