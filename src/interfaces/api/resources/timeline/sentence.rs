//! Describes an audit record in a sentence. Sentences never contain addresses or selectors, because only administrators
//! may read those in the audit log.

use ampora_api_types::audit_summary::assigned_version;
use ampora_api_types::sentences::agents;
use ampora_fleet::records::AuditAction;
use serde_json::Value;

/// The fields of a group, each with the phrase for a change to it. If several have changed, the first one is reported.
const GROUP_SETTINGS: [(&str, &str); 9] = [
    ("selector", "changed who belongs to"),
    ("temporary_parts", "changed the temporary parts of"),
    ("flow", "switched the flow of"),
    ("volume", "switched the volume of"),
    ("samples", "switched the samples of"),
    ("silence_after_seconds", "changed the allowed silence of"),
    ("approval", "changed the approval setting of"),
    ("priority", "changed the priority of"),
    ("plan", "changed the rollout plan of"),
];

/// The redacted facts of an audit record.
pub(super) struct RecordFacts<'a> {
    /// The name of the action, which may be one that only a later version knows.
    pub(super) action: &'a str,
    pub(super) target: &'a str,
    pub(super) agent_name: Option<&'a str>,
    pub(super) before: &'a Value,
    pub(super) after: &'a Value,
}

/// Returns the words that follow the name of the actor, or the whole sentence if no operator caused the event.
pub(super) fn of(facts: &RecordFacts<'_>) -> String {
    let RecordFacts { agent_name, before, after, .. } = *facts;
    let action = AuditAction::named(facts.action);
    let target = agent_name.unwrap_or(facts.target);
    let name = after["name"].as_str().or(before["name"].as_str());
    let detailed = match action {
        None => Some(format!("{} {target}", facts.action.replace(['.', '_'], " "))),
        Some(AuditAction::GroupPut) => group_change(before, after, target),
        Some(AuditAction::GroupRollback) => assigned_version(after).map(|to| format!("rolled {target} back to {to}")),
        Some(AuditAction::GroupBlock) => {
            assigned_version(before).map(|version| format!("{version} was blocked in {target}"))
        }
        Some(AuditAction::RolloutStart) => {
            assigned_version(after).map(|version| format!("started the rollout of {version} to {target}"))
        }
        Some(AuditAction::DispatchCreate) => Some(dispatch_sentence(after, agent_name)),
        Some(AuditAction::PersonDelete) => name.map(|name| format!("removed {name}")),
        Some(_) => None,
    };
    detailed.unwrap_or_else(|| match action.map_or("", AuditAction::sentence) {
        sentence if sentence.contains("{name}") => sentence.replace("{name}", name.unwrap_or(target)),
        sentence => sentence.replace("{target}", target),
    })
}

fn group_change(before: &Value, after: &Value, group: &str) -> Option<String> {
    if before.is_null() {
        return Some(format!("created group {group}"));
    }
    match [before, after].map(|state| assigned_version(state).map(|version| version.to_string())) {
        [Some(from), None] => Some(format!("took {from} away from {group}")),
        [from, Some(to)] if from.as_ref() != Some(&to) => Some(format!("assigned {to} to {group}")),
        _ => {
            let (_, verb) = GROUP_SETTINGS.iter().find(|(field, _)| before[field] != after[field])?;
            Some(format!("{verb} {group}"))
        }
    }
}

fn dispatch_sentence(dispatch: &Value, agent_name: Option<&str>) -> String {
    let what = match dispatch["action"].as_str() {
        Some("push_config") => "pushed the configuration",
        Some("restart") => "sent a restart",
        Some(_) | None => AuditAction::DispatchCreate.sentence(),
    };
    let target = &dispatch["target"];
    let count = if target["agent"].is_string() { Some(1) } else { target["eligible"].as_u64() };
    let counted = count.and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0).map(agents);
    format!("{what} to {}", agent_name.or(counted.as_deref()).unwrap_or("agents"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the sentence of a record about `prod`.
    fn text(action: &str, states: Option<[Value; 2]>, agent_name: Option<&str>) -> String {
        let [before, after] = &states.unwrap_or_default();
        of(&RecordFacts { action, target: "prod", agent_name, before, after })
    }

    fn runs(version: u32) -> Value {
        json!({"assignment": {"next": {"configuration": "edge", "version": version}}})
    }

    #[test]
    fn an_agent_is_named() {
        assert_eq!(text("agent.stream_logs", None, Some("web-1")), "switched the log stream of web-1");
        assert_eq!(text("dispatch.create", None, Some("web-1")), "sent a message to web-1");
    }

    #[test]
    fn the_states_add_details() {
        assert_eq!(text("group.put", Some([json!({}), json!({})]), None), "changed group prod");
        assert_eq!(text("token.revoke", None, None), "revoked API token prod");
        let restart = json!({"action": "restart", "target": {"eligible": 2}});
        for (action, before, after, expected) in [
            ("group.put", runs(1), runs(2), "assigned edge@2 to prod"),
            ("group.put", runs(1), json!({}), "took edge@1 away from prod"),
            ("group.put", json!({}), json!({"plan": {}}), "changed the rollout plan of prod"),
            ("group.put", json!({}), json!({"temporary_parts": [{}]}), "changed the temporary parts of prod"),
            ("group.put", Value::Null, runs(2), "created group prod"),
            ("group.block", runs(2), Value::Null, "edge@2 was blocked in prod"),
            ("token.revoke", json!({"name": "ci"}), Value::Null, "revoked API token ci"),
            ("dispatch.create", Value::Null, restart, "sent a restart to 2 agents"),
        ] {
            assert_eq!(text(action, Some([before, after]), None), expected);
        }
    }

    #[test]
    fn an_action_of_another_version_is_spelled_out() {
        assert_eq!(text("region.add_peer", None, None), "region add peer prod");
    }
}
