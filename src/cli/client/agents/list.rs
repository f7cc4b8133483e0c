//! The table of agents.

use serde_json::Value;

use crate::client::output::Renderers;
use crate::client::regions::scope::list_table;
use crate::client::text::{RenderOptions, age, cell, items, short_hash, text_at, version};

/// The view of a list of agents.
pub(super) const VIEW: Renderers<serde_json::Value> = Renderers {
    text: table_text,
    names: |response| items(response, "items").iter().map(|agent| cell(agent, "/instance_uid")).collect(),
};

fn table_text(response: &Value, options: &RenderOptions) -> String {
    let mut headers = vec!["UID", "NAME", "TYPE", "VERSION", "STATE", "HEALTH", "CONFIG", "GROUP", "LAST SEEN"];
    if options.is_wide {
        headers.extend(["DESIRED", "EFFECTIVE", "TRANSPORT", "NODE", "FIRST SEEN"]);
    }
    let rows = items(response, "items").iter().map(|agent| {
        let mut row = vec![
            cell(agent, "/instance_uid"),
            cell(agent, "/name"),
            cell(agent, "/agent_type"),
            cell(agent, "/agent_version"),
            cell(agent, "/state"),
            health_text(agent),
            config_status_text(agent),
            cell(agent, "/group"),
            last_seen_text(agent, options),
        ];
        if options.is_wide {
            row.extend([
                version(agent, "/config/desired"),
                short_hash(agent, "/config/effective_hash"),
                cell(agent, "/transport"),
                cell(agent, "/owner_node"),
                age(agent, "/first_seen", options.now_ms),
            ]);
        }
        row
    });
    let empty_message = match text_at(response, "/hint") {
        Some(hint) => format!("no agents\nhint: {hint}"),
        None => "no agents".to_owned(),
    };
    list_table(response, &headers, rows.collect(), &empty_message)
}

/// Formats the health that the agent reports.
pub(super) fn health_text(agent: &Value) -> String {
    match agent.pointer("/health/healthy").and_then(Value::as_bool) {
        Some(true) => "healthy".to_owned(),
        Some(false) => "unhealthy".to_owned(),
        None => "-".to_owned(),
    }
}

/// Formats the configuration status, followed by the reason why the agent is not up to date, if that adds information.
pub(super) fn config_status_text(agent: &Value) -> String {
    let status = cell(agent, "/config/status");
    let desired = version(agent, "/config/desired");
    match text_at(agent, "/config/why") {
        Some(why) if why == "quarantined" && desired != "-" => {
            format!("{status} ({desired}, next one quarantined)")
        }
        Some(why) if !["current", "unmanaged", &status].contains(&&*why) => {
            format!("{status} ({})", why.replace('_', " "))
        }
        Some(_) | None => status,
    }
}

/// Formats when the agent was last seen. Only the node that serves the agent knows the exact time, so a time from
/// another source is prefixed with `~`.
pub(super) fn last_seen_text(agent: &Value, options: &RenderOptions) -> String {
    let seen = age(agent, "/last_seen", options.now_ms);
    let is_exact = agent.get("last_seen_exact").and_then(Value::as_bool);
    if is_exact == Some(false) { format!("~{seen}") } else { seen }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn list_has_a_line_for_each_agent() {
        let response = json!({"items": [
            {
                "instance_uid": "u1", "name": "web-1", "agent_type": "otelcol", "agent_version": "0.1", "state": "connected",
                "health": {"healthy": false}, "group": "prod", "last_seen": "1970-01-01T00:00:58.000Z",
                "last_seen_exact": true, "transport": "websocket", "owner_node": 1,
                "config": {"status": "applied", "why": "applying", "desired": {"name": "edge", "version": 2},
                    "effective_hash": "0123456789abcdef"},
                "first_seen": "1970-01-01T00:00:00.000Z",
            },
            {"instance_uid": "u2", "name": "\u{1b}[2J", "state": "stale", "last_seen": "1970-01-01T00:00:00.000Z",
                "last_seen_exact": false, "config": {"status": "failed", "why": "failed"}},
        ]});
        let options = |is_wide| RenderOptions { is_wide, now_ms: 60_000 };
        assert_eq!(
            table_text(&response, &options(false)),
            "UID  NAME       TYPE     VERSION  STATE      HEALTH     CONFIG              GROUP  LAST SEEN\n\
             u1   web-1      otelcol  0.1      connected  unhealthy  applied (applying)  prod   2s ago\n\
             u2   \\u{1b}[2J  -        -        stale      -          failed              -      ~60s ago\n"
        );
        let wide = table_text(&response, &options(true));
        assert!(wide.contains("edge@2   0123456789ab  websocket  1     60s ago"), "{wide}");
        assert_eq!((VIEW.names)(&response), ["u1", "u2"]);
        assert_eq!(table_text(&json!({"items": []}), &options(false)), "no agents\n");
    }

    #[test]
    fn reason_is_omitted_if_it_repeats_the_status() {
        let text_for = |status, why| config_status_text(&json!({"config": {"status": status, "why": why}}));
        assert_eq!(text_for("unset", "no_capability"), "unset (no capability)");
        assert_eq!(text_for("applied", "current"), "applied");
        let desired = json!({"name": "edge", "version": 6});
        let quarantined = json!({"config": {"status": "applied", "why": "quarantined", "desired": desired}});
        assert_eq!(config_status_text(&quarantined), "applied (edge@6, next one quarantined)");
        assert_eq!(text_for("applying", "applying"), "applying");
        assert_eq!(config_status_text(&json!({})), "-");
    }
}
