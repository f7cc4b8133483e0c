//! The detail view of one agent: identity, health, configuration and troubleshooting hints.

use serde_json::Value;

use super::{list, manage};
use crate::client::output::Renderers;
use crate::client::text::{
    RenderOptions, age, card, cell, escape, escape_lines, items, number, short_hash, text_at, version,
};

/// The view of one agent.
pub(super) const VIEW: Renderers<serde_json::Value> =
    Renderers { text, names: |agent| vec![cell(agent, "/instance_uid")] };

/// The lines of a detail view, each with a title and a value.
type CardLines = Vec<(&'static str, String)>;

fn text(agent: &Value, options: &RenderOptions) -> String {
    let mut lines: CardLines = vec![
        ("uid", cell(agent, "/instance_uid")),
        ("name", cell(agent, "/name")),
        ("type", format!("{} {}", cell(agent, "/agent_type"), cell(agent, "/agent_version"))),
        ("state", state_text(agent, options)),
        ("group", cell(agent, "/group")),
    ];
    lines.extend(text_at(agent, "/region").map(|region| ("cluster", region)));
    lines.extend(health_lines(agent, options));
    lines.extend(config_lines(agent, options));
    lines.extend(package_lines(agent));
    lines.extend(labels_text(agent, "/labels").map(|text| ("labels", text)));
    lines.extend(omitted_labels_text(agent).map(|text| ("labels cut", text)));
    lines.extend(server_labels_text(agent).map(|text| ("server labels", text)));
    let capabilities: Vec<String> = items(agent, "capabilities").iter().filter_map(|name| text_at(name, "")).collect();
    lines.push(("capabilities", capabilities.join("\n")));
    lines.push(("first seen", age(agent, "/first_seen", options.now_ms)));
    lines.push(("changed", age(agent, "/last_change", options.now_ms)));
    card(&lines)
}

fn state_text(agent: &Value, options: &RenderOptions) -> String {
    let mut text = cell(agent, "/state");
    if let Some(transport) = text_at(agent, "/transport") {
        text.push_str(&format!(" by {transport}"));
    }
    if let Some(node) = text_at(agent, "/owner_node") {
        text.push_str(&format!(" to node {node}"));
    }
    text.push_str(&format!(", last seen {}", list::last_seen_text(agent, options)));
    text
}

fn health_lines(agent: &Value, options: &RenderOptions) -> CardLines {
    if agent.get("health").is_none_or(Value::is_null) {
        return vec![("health", "not reported".to_owned())];
    }
    let status = text_at(agent, "/health/status").map_or(String::new(), |status| format!(", {status}"));
    let since = age(agent, "/health/since", options.now_ms);
    let mut lines = vec![("health", format!("{}{status}, since {since}", list::health_text(agent)))];
    lines.extend(multiline_text_at(agent, "/health/last_error").map(|error| ("last error", error)));
    lines.extend(text_at(agent, "/health/hint").map(|hint| ("where to look", hint)));
    lines
}

fn config_lines(agent: &Value, options: &RenderOptions) -> CardLines {
    let desired = match version(agent, "/config/desired").as_str() {
        "-" => "nothing is assigned".to_owned(),
        version => format!("{version}, hash {}", hash_text(agent, "/config/desired_hash", options)),
    };
    let drifted = agent.pointer("/config/drifted").and_then(Value::as_bool);
    let drift_suffix = if drifted == Some(true) { ", drifted" } else { "" };
    let mut lines = vec![
        ("desired config", desired),
        ("config status", format!("{}{drift_suffix}", list::config_status_text(agent))),
        (
            "reported",
            format!(
                "hash {}, effective {}",
                hash_text(agent, "/config/reported_hash", options),
                hash_text(agent, "/config/effective_hash", options)
            ),
        ),
    ];
    lines.extend(multiline_text_at(agent, "/config/error").map(|error| ("config error", error)));
    lines.extend(text_at(agent, "/config/hint").map(|hint| ("what to do", hint)));
    lines
}

fn hash_text(agent: &Value, pointer: &str, options: &RenderOptions) -> String {
    if options.is_wide { cell(agent, pointer) } else { short_hash(agent, pointer) }
}

fn package_lines(agent: &Value) -> CardLines {
    if agent.get("packages").is_none_or(Value::is_null) {
        return Vec::new();
    }
    let count = |state: &str| number(agent, &format!("/packages/{state}"));
    let text = format!("{} installed, {} pending, {} failed", count("installed"), count("pending"), count("failed"));
    vec![("packages", text)]
}

fn labels_text(agent: &Value, pointer: &str) -> Option<String> {
    let labels = agent.pointer(pointer)?.as_object()?;
    let lines: Vec<String> = labels
        .iter()
        .map(|(key, value)| format!("{}={}", escape(key), text_at(value, "").unwrap_or_default()))
        .collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Formats the labels set by operators and by the enrollment token.
fn server_labels_text(agent: &Value) -> Option<String> {
    let labels = agent.get("server_labels")?.as_object()?.iter();
    let lines: Vec<String> = labels.map(|(key, value)| manage::server_label_text(agent, key, value)).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Formats the keys of the labels that did not fit into the agent's record.
fn omitted_labels_text(agent: &Value) -> Option<String> {
    let is_truncated = agent.get("labels_truncated").and_then(Value::as_bool);
    if is_truncated != Some(true) {
        return None;
    }
    let omitted_keys = items(agent, "labels_cut").iter();
    let mut lines: Vec<String> = omitted_keys.filter_map(|key| text_at(key, "")).collect();
    lines.push("(and possibly others: `!=`, `notin` and `!` do not match this agent on a missing label)".to_owned());
    Some(lines.join("\n"))
}

/// Returns a non-empty, possibly multi-line string, escaped for the terminal.
fn multiline_text_at(agent: &Value, pointer: &str) -> Option<String> {
    let text = agent.pointer(pointer)?.as_str()?;
    (!text.is_empty()).then(|| escape_lines(text.trim_end()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now_ms: 60_000 };

    #[test]
    fn card_shows_errors_and_hints() {
        let agent = json!({
            "instance_uid": "u1", "name": "web-1", "agent_type": "otelcol", "agent_version": "0.1",
            "state": "connected", "transport": "websocket", "owner_node": 1, "group": "prod",
            "last_seen": "1970-01-01T00:00:58.000Z", "last_seen_exact": true,
            "health": {"healthy": false, "status": "StatusError", "last_error": "it\nbroke\n",
                "since": "1970-01-01T00:00:50.000Z"},
            "config": {"desired_hash": "0123456789abcdef", "desired": {"name": "edge", "version": 2},
                "reported_hash": "fedcba9876543210", "status": "failed", "error": "no such receiver",
                "effective_hash": null, "drifted": true, "why": "failed", "hint": "assign a corrected version"},
            "packages": {"installed": 1, "pending": 0, "failed": 2},
            "labels": {"env": "prod", "host.name": "web-1"},
            "server_labels": {"env": "prod", "team": "core"}, "token_labels": {"env": "prod"},
            "capabilities": ["AcceptsRemoteConfig", "bit16"],
            "first_seen": "1970-01-01T00:00:00.000Z", "last_change": "1970-01-01T00:00:50.000Z",
        });
        assert_eq!(
            text(&agent, &OPTIONS),
            "uid             u1\n\
             name            web-1\n\
             type            otelcol 0.1\n\
             state           connected by websocket to node 1, last seen 2s ago\n\
             group           prod\n\
             health          unhealthy, StatusError, since 10s ago\n\
             last error      it\n\
             \u{20}               broke\n\
             desired config  edge@2, hash 0123456789ab\n\
             config status   failed, drifted\n\
             reported        hash fedcba987654, effective -\n\
             config error    no such receiver\n\
             what to do      assign a corrected version\n\
             packages        1 installed, 0 pending, 2 failed\n\
             labels          env=prod\n\
             \u{20}               host.name=web-1\n\
             server labels   env=prod (from its token)\n\
             \u{20}               team=core\n\
             capabilities    AcceptsRemoteConfig\n\
             \u{20}               bit16\n\
             first seen      60s ago\n\
             changed         10s ago\n"
        );
    }

    #[test]
    fn card_tolerates_missing_fields() {
        let text = text(&json!({"instance_uid": "u1", "health": null, "config": {}}), &OPTIONS);
        assert!(text.contains("health          not reported\n"), "{text}");
        assert!(text.contains("desired config  nothing is assigned\n"), "{text}");
        assert!(!text.contains("what to do") && !text.contains("labels"), "{text}");
    }
}
