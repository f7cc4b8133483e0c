//! Explains why a group is empty: no agent matches, or the matching agents belong to groups with a higher priority.

use ampora_api_types::groups::GroupAgents;
use ampora_text::{counted, pluralize};

use crate::client::cells::{cell, joined};

/// Returns a line with the explanation, or an empty string if the group has members.
///
/// `taken_by` lists the other groups that contain agents matching the selector.
pub(super) fn hint(group: &str, members: usize, taken_by: &[GroupAgents]) -> String {
    if members > 0 {
        return String::new();
    }
    if taken_by.is_empty() {
        return "hint: no agent has these labels yet; agents get the configuration when they connect with them\n"
            .to_owned();
    }
    let noun = pluralize(taken_by.len(), "group", "groups");
    let have = pluralize(taken_by.len(), "has", "have");
    let agents: usize = taken_by.iter().map(|other| other.agents).sum();
    let agents_match = counted(agents, "agent matches", "agents match");
    let them = pluralize(agents, "it", "them");
    let them_members = pluralize(agents, "it a member", "them members");
    format!(
        "hint: {agents_match}, but {noun} {} {have} {them}: a higher --priority makes {them_members} of {}\n",
        joined(taken_by.iter().map(|other| &other.name), ", "),
        cell(group)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_names_the_groups_with_higher_priority() {
        let text = |groups: &[&str]| {
            let others: Vec<_> = groups.iter().map(|&name| GroupAgents { agents: 2, name: name.into() }).collect();
            hint("prod", 0, &others)
        };
        assert_eq!(
            text(&["everyone"]),
            "hint: 2 agents match, but group everyone has them: a higher --priority makes them members of prod\n"
        );
        assert!(text(&["a", "b"]).contains("4 agents match, but groups a, b have them"));
        assert!(text(&[]).starts_with("hint: no agent has these labels yet"));
        assert_eq!(hint("prod", 1, &[]), "");
    }
}
