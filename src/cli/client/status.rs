//! `ampora status`: an overview of a node's readiness, its cluster and the agents.

use serde_json::{Value, json};

use super::CommandContext;
use super::args::StatusArgs;
use super::cluster;
use super::error::ClientError;
use super::legacy::Call;
use super::output::Renderers;
use super::regions::scope::SUMMARY;
use super::text::{RenderOptions, card, cell, counted, items, number, text_at};
use super::watch;
use crate::CliError;

const STATUS: Renderers<serde_json::Value> =
    Renderers { text: status_text, names: |response| vec![cell(response, "/url")] };

pub(super) async fn run(context: &CommandContext, args: StatusArgs) -> Result<(), CliError> {
    if context.client.region.is_some() {
        let fetch = async || context.client.get(Call::get(&["summary"])).await;
        return watch::show(context, args.watch, SUMMARY, fetch).await;
    }
    let is_ready = std::cell::Cell::new(true);
    let fetch = async || {
        let (response, is_ready_now) = fetch_status(context).await?;
        is_ready.set(is_ready_now);
        Ok(response)
    };
    watch::show(context, args.watch, STATUS, fetch).await?;
    if is_ready.get() { Ok(()) } else { Err(ClientError::NotReady.into()) }
}

/// Fetches `/health/ready` and `/cluster`. Returns the combined response and whether the node is ready. Without a
/// valid token, the response has `cluster_error` instead of `cluster`.
async fn fetch_status(context: &CommandContext) -> Result<(Value, bool), ClientError> {
    let client = &context.client;
    let health = client.old_probe(&["health", "ready"]).await?;
    // A response that is not a health report may come from a proxy, so it does not count against the node.
    let is_ready = health.as_ref().is_none_or(|health| health.status.is_success());
    let cluster = client.get(Call::get(&["cluster"])).await;
    let (cluster, error) = match cluster {
        Ok(cluster) => (cluster, Value::Null),
        Err(error @ (ClientError::NoToken { .. } | ClientError::Refused(_))) if health.is_some() => {
            (Value::Null, json!(error.to_string()))
        }
        Err(error) => return Err(error),
    };
    let response = json!({
        "url": client.base_url(),
        "ready": health.map(|health| health.body),
        "cluster": cluster,
        "cluster_error": error,
    });
    Ok((response, is_ready))
}

fn status_text(response: &Value, _: &RenderOptions) -> String {
    let mut lines = vec![("node", cell(response, "/url"))];
    match response.pointer("/ready/status") {
        Some(_) => lines.push(("status", health_text(response))),
        None => lines.push(("status", "unknown: `/health/ready` returned no report".to_owned())),
    }
    if let Some(error) = response.pointer("/cluster_error").and_then(Value::as_str) {
        lines.push(("cluster", format!("not known: {error}")));
        return card(&lines);
    }
    let cluster = &response["cluster"];
    let attention = attention_lines(cluster);
    if !attention.is_empty() {
        lines.push(("attention", attention.join("\n")));
    }
    let nodes = items(cluster, "nodes").iter();
    let live_count = nodes.filter(|node| cluster::is_live(node)).count();
    let node_id = cell(cluster, "/node_id");
    let version =
        items(cluster, "nodes").iter().find(|node| cell(node, "/id") == node_id).map(|node| cell(node, "/version"));
    lines.extend([
        ("version", version.unwrap_or_else(|| "-".to_owned())),
        ("cluster", format!("{}, this is node {node_id}", cell(cluster, "/cluster_id"))),
        ("leader", cluster::leader_text(cluster)),
        ("nodes", format!("{live_count} of {} live", items(cluster, "nodes").len())),
        ("agents", agents_text(cluster)),
    ]);
    card(&lines)
}

/// Formats the number of agents in total and by state.
fn agents_text(cluster: &Value) -> String {
    let total = counted(number(cluster, "/agents"), "agent", "agents");
    let states = ["healthy", "unhealthy", "unknown", "stale", "disconnected"];
    let states = states.into_iter().filter_map(|state| {
        let count = number(cluster, &format!("/agents_by_state/{state}"));
        let label = if state == "unknown" { "without health" } else { state };
        (count > 0).then(|| format!("{count} {label}"))
    });
    let states: Vec<String> = states.collect();
    if states.is_empty() { total } else { format!("{total}: {}", states.join(", ")) }
}

/// Returns one line for each problem that needs an operator's attention.
fn attention_lines(cluster: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    let nodes = items(cluster, "nodes").iter();
    for node in nodes.filter(|node| !cluster::is_live(node)).take(UNREACHABLE_LISTED_MAX) {
        let (id, name) = (cell(node, "/id"), cell(node, "/name"));
        lines.push(format!("node {id} ({name}) does not answer"));
    }
    let count = |field: &str| number(cluster, &format!("/agents_by_state/{field}"));
    let connected = count("healthy") + count("unhealthy") + count("unknown");
    if number(cluster, "/agents") > 0 && connected == 0 && cluster.get("agents_by_state").is_some() {
        lines.push("no agent is connected".to_owned());
    }
    for (field, singular, plural) in [
        ("unhealthy", "agent is unhealthy", "agents are unhealthy"),
        ("stale", "agent is silent", "agents are silent"),
        ("config_failed", "agent failed to apply its configuration", "agents failed to apply their configuration"),
    ] {
        if let agents @ 1.. = count(field) {
            lines.push(counted(agents, singular, plural));
        }
    }
    lines
}

/// Maximum number of unreachable nodes listed.
const UNREACHABLE_LISTED_MAX: usize = 7;

/// Formats the overall status, followed by each part of the node that is not `ok` or reports a reason.
fn health_text(response: &Value) -> String {
    let mut text = cell(response, "/ready/status");
    let parts = response.pointer("/ready/parts").and_then(Value::as_object);
    for (name, part) in parts.into_iter().flatten() {
        let status = cell(part, "/status");
        if status != "ok" || part["reason"].as_str().is_some_and(|text| !text.is_empty()) {
            let reason = text_at(part, "/reason").map_or(String::new(), |reason| format!(": {reason}"));
            text.push_str(&format!("\n{name} {status}{reason}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now_ms: 0 };

    #[test]
    fn degraded_parts_are_listed_with_their_reason() {
        let response = json!({
            "url": "http://h", "cluster_error": null,
            "ready": {"status": "degraded", "parts": {
                "raft": {"status": "ok", "reason": null},
                "storage": {"status": "degraded", "reason": "the disk is nearly full"},
            }},
            "cluster": {"cluster_id": "c", "node_id": 2, "leader_id": 1, "agents": 5, "nodes": [
                {"id": 1, "live": true, "name": "a", "version": "1"},
                {"id": 2, "live": false, "name": "b", "version": "2"},
            ], "agents_by_state": {"healthy": 2, "unhealthy": 1, "stale": 2, "config_failed": 1}},
        });
        assert_eq!(
            status_text(&response, &OPTIONS),
            "node       http://h\n\
             status     degraded\n\
             \u{20}          storage degraded: the disk is nearly full\n\
             attention  node 2 (b) does not answer\n\
             \u{20}          1 agent is unhealthy\n\
             \u{20}          2 agents are silent\n\
             \u{20}          1 agent failed to apply its configuration\n\
             version    2\n\
             cluster    c, this is node 2\n\
             leader     node 1\n\
             nodes      1 of 2 live\n\
             agents     5 agents: 2 healthy, 1 unhealthy, 2 stale\n"
        );
    }

    #[test]
    fn healthy_fleet_needs_no_attention() {
        let mut cluster = json!({"agents": 1, "nodes": [{"live": true}], "agents_by_state": {"healthy": 1}});
        assert!(attention_lines(&cluster).is_empty());
        cluster["agents_by_state"] = json!({"disconnected": 1});
        assert_eq!(attention_lines(&cluster), ["no agent is connected"]);
    }

    #[test]
    fn without_a_token_health_is_still_shown() {
        let response = json!({
            "url": "http://h", "ready": {"status": "ok", "parts": {}},
            "cluster": null, "cluster_error": "no token",
        });
        assert_eq!(status_text(&response, &OPTIONS), "node     http://h\nstatus   ok\ncluster  not known: no token\n");
    }

    #[test]
    fn a_missing_readiness_report_is_named() {
        let response = json!({
            "url": "http://h", "ready": null, "cluster": {}, "cluster_error": null,
        });
        let text = status_text(&response, &OPTIONS);
        assert!(text.contains("unknown: `/health/ready` returned no report\n"), "{text}");
    }
}
