//! `ampora status`: the incidents, a node's readiness, its cluster and the groups.

use ampora_api_types::client::Reply;
use ampora_api_types::cluster::{AgentCounts, Cluster, SHOW_CLUSTER};
use ampora_api_types::groups::{Group, LIST_GROUPS};
use ampora_api_types::incidents::{Incident, IncidentKind};
use ampora_api_types::probes::{HealthReport, HealthStatus, READY, Subsystems};
use ampora_api_types::problem::Code;
use ampora_api_types::summary::{SHOW_SUMMARY, Warning};
use ampora_text::counted;
use serde::{Deserialize, Serialize};

use super::args::StatusArgs;
use super::cells::{cell, optional};
use super::error::ClientError;
use super::output::Renderers;
use super::regions::scope::SUMMARY;
use super::text::{RenderOptions, card};
use super::{CommandContext, cluster, groups, watch};
use crate::CliError;

/// Maximum number of unreachable nodes listed.
const UNREACHABLE_LISTED_MAX: usize = 7;

/// Maximum number of groups listed.
const GROUPS_LISTED_MAX: u32 = 30;

/// The answers of `/health/ready` and `/cluster`, the incidents and warnings in `/summary`, and the first groups.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Status {
    url: String,
    ready: Option<HealthReport>,
    cluster: Option<Cluster>,
    /// Why `cluster` is missing, such as for lack of a valid token.
    cluster_error: Option<String>,
    /// Only the open incidents.
    incidents: Vec<Incident>,
    warnings: Vec<Warning>,
    groups: Vec<Group>,
    has_more_groups: bool,
}

const STATUS: Renderers<Status> = Renderers { text: status_text, names: |status| vec![cell(&status.url)] };

pub(super) async fn run(context: &CommandContext, args: StatusArgs) -> Result<(), CliError> {
    if context.client.region.is_some() {
        let fetch = async || context.client.call(SHOW_SUMMARY.call()).await;
        return watch::show(context, args.watch, SUMMARY, fetch).await;
    }
    let is_ready = std::cell::Cell::new(true);
    let fetch = async || {
        let fetched = fetch_status(context).await?;
        is_ready.set(fetched.is_ready);
        Ok(fetched.status)
    };
    watch::show(context, args.watch, STATUS, fetch).await?;
    if is_ready.get() { Ok(()) } else { Err(ClientError::NotReady.into()) }
}

struct FetchedStatus {
    status: Reply<Status>,
    is_ready: bool,
}

async fn fetch_status(context: &CommandContext) -> Result<FetchedStatus, ClientError> {
    let client = &context.client;
    let health = client.probe(READY.call()).await?;
    // A response that is not a health report may come from a proxy, so it does not count against the node.
    let is_ready = health.as_ref().is_none_or(|health| health.status.is_success());
    let (cluster, cluster_error, may_read) = match client.call(SHOW_CLUSTER.call()).await {
        Ok(cluster) => (Some(cluster), None, true),
        // Every role may read `/cluster`, so a refusal means that the caller is limited to a team.
        Err(ClientError::Refused(refusal)) if refusal.problem.is(Code::Forbidden) => {
            (None, Some("the caller has a team".to_owned()), true)
        }
        Err(error @ (ClientError::NoToken { .. } | ClientError::Refused(_))) if health.is_some() => {
            (None, Some(error.to_string()), false)
        }
        Err(error) => return Err(error),
    };
    // A failure of these calls is not an error, because the status is needed most when calls fail.
    let summary = if may_read { client.call(SHOW_SUMMARY.call()).await.ok() } else { None };
    let (incidents, warnings) = summary.map(|reply| (reply.body.incidents, reply.body.warnings)).unwrap_or_default();
    let list = if may_read { client.list(LIST_GROUPS.call(), Some(GROUPS_LISTED_MAX)).await.ok() } else { None };
    let (groups, has_more_groups) =
        list.map(|list| (list.body.items, list.body.r#continue.is_some())).unwrap_or_default();
    let (ready, ready_json) = health.map(|reply| (reply.body, reply.json)).unzip();
    let (cluster, cluster_json) = cluster.map(|reply| (reply.body, reply.json)).unzip();
    let mut status = Reply::from(Status {
        url: client.base_url().to_owned(),
        ready,
        cluster,
        cluster_error,
        incidents,
        warnings,
        groups,
        has_more_groups,
    });
    // The JSON output also has the fields that this version does not know.
    status.json["ready"] = ready_json.into();
    status.json["cluster"] = cluster_json.into();
    Ok(FetchedStatus { status, is_ready })
}

fn status_text(status: &Status, options: &RenderOptions) -> String {
    let more = if status.has_more_groups { "there are more: `ampora groups list` shows all groups\n" } else { "" };
    let lines = [problem_lines(status), node_lines(status)].concat();
    card(&lines) + &groups::overview(&status.groups, options) + more
}

/// Returns one line for each incident, and then for each warning.
fn problem_lines(status: &Status) -> Vec<(&'static str, String)> {
    let incidents = || status.incidents.iter();
    let mut lines: Vec<_> = incidents().map(|incident| ("incident", cell(&incident.text))).collect();
    // An incident for a node that is down opens only after a delay, and never without a quorum, so warn about it here.
    if let Some(cluster) = &status.cluster
        && incidents().all(|incident| incident.kind != IncidentKind::NodeDown)
    {
        for node in cluster.nodes.iter().filter(|node| !node.live).take(UNREACHABLE_LISTED_MAX) {
            lines.push(("warning", format!("node {} ({}) does not answer", node.id, cell(&node.name))));
        }
    }
    lines.extend(status.warnings.iter().map(|warning| ("warning", cell(&warning.text))));
    lines
}

fn node_lines(status: &Status) -> Vec<(&'static str, String)> {
    let no_report = || "unknown: `/health/ready` returned no report".to_owned();
    let mut lines =
        vec![("node", cell(&status.url)), ("status", status.ready.as_ref().map_or_else(no_report, health_text))];
    lines.extend(status.cluster_error.as_ref().map(|error| ("cluster", format!("not known: {error}"))));
    let Some(cluster) = &status.cluster else {
        return lines;
    };
    let live_count = cluster.nodes.iter().filter(|node| node.live).count();
    let own_node = cluster.nodes.iter().find(|node| node.id == cluster.node_id);
    lines.extend([
        ("version", optional(own_node.map(|node| &node.version))),
        ("cluster", format!("{}, this is node {}", cell(&cluster.cluster_id), cluster.node_id)),
        ("leader", cluster::leader_text(cluster)),
        ("nodes", format!("{live_count} of {} live", cluster.nodes.len())),
        ("agents", agents_text(cluster)),
    ]);
    lines
}

/// Formats the number of agents in total and by state.
fn agents_text(cluster: &Cluster) -> String {
    let total = counted(cluster.agents, "agent", "agents");
    let AgentCounts { healthy, unhealthy, unknown, stale, disconnected, left, .. } = cluster.agents_by_state;
    let states = [
        (healthy, "healthy"),
        (unhealthy, "unhealthy"),
        (unknown, "without health"),
        (stale, "stale"),
        (disconnected, "disconnected"),
        (left, "left"),
    ];
    let states = states.iter().filter(|(count, _)| *count > 0).map(|(count, label)| format!("{count} {label}"));
    let states: Vec<String> = states.collect();
    if states.is_empty() { total } else { format!("{total}: {}", states.join(", ")) }
}

/// Formats the overall status, followed by each subsystem of the node that is not `ok` or reports a reason.
fn health_text(report: &HealthReport) -> String {
    let mut text = cell(&report.status);
    let Subsystems { history, opamp, raft, storage } = &report.subsystems;
    for (name, subsystem) in [("history", history), ("opamp", opamp), ("raft", raft), ("storage", storage)] {
        if !subsystem.reason.is_empty() {
            text.push_str(&format!("\n{name} {}: {}", cell(&subsystem.status), cell(&subsystem.reason)));
        } else if subsystem.status != HealthStatus::Ok {
            text.push_str(&format!("\n{name} {}", cell(&subsystem.status)));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use ampora_api_types::probes::SubsystemReport;

    use super::*;
    use crate::client::cluster::tests::cluster_of;
    use crate::client::testing::rendered;

    /// Returns a report in which the storage, and so the node, has the given status.
    fn report(status: HealthStatus, reason: &str) -> HealthReport {
        let ok = || SubsystemReport { reason: String::new(), status: HealthStatus::Ok };
        let storage = SubsystemReport { reason: reason.to_owned(), status: status.clone() };
        HealthReport { subsystems: Subsystems { history: ok(), opamp: ok(), raft: ok(), storage }, status }
    }

    fn text(ready: Option<HealthReport>, cluster: Result<Cluster, &str>) -> String {
        let cluster_error = cluster.as_ref().err().map(ToString::to_string);
        rendered(
            STATUS,
            &Status { url: "http://h".to_owned(), ready, cluster: cluster.ok(), cluster_error, ..Status::default() },
        )
    }

    #[test]
    fn degraded_parts_are_listed_with_their_reason() {
        let agents_by_state =
            AgentCounts { healthy: 2, unhealthy: 1, stale: 2, config_failed: 1, ..AgentCounts::default() };
        let cluster = Cluster { agents: 5, agents_by_state, node_id: 2, ..cluster_of(&[true, false]) };
        insta::assert_snapshot!(text(Some(report(HealthStatus::Degraded, "the disk is nearly full")), Ok(cluster)));
    }

    #[test]
    fn each_incident_is_shown_once_and_before_the_groups() {
        let incident = |kind: &str, text: &str| {
            let incident = serde_json::json!({"id": "1", "kind": kind, "code": kind, "severity": "error", "groups": [],
                "text": text, "title": "", "detail": "", "figure": "", "baseline": "", "agents": 2, "signals": [],
                "since": ""});
            serde_json::from_value(incident).unwrap()
        };
        let warning = serde_json::json!({"code": "backup_overdue", "severity": "warning",
            "text": "A backup is overdue.", "groups": [], "since": ""});
        let status = Status {
            cluster: Some(cluster_of(&[true, false])),
            incidents: vec![incident("data_loss", "prod loses logs."), incident("node_down", "Node 2 is down.")],
            warnings: vec![serde_json::from_value(warning).unwrap()],
            groups: vec![groups::tests::rolling_out()],
            has_more_groups: true,
            ..Status::default()
        };
        insta::assert_snapshot!(rendered(STATUS, &status));
    }

    #[test]
    fn without_a_token_health_is_still_shown() {
        insta::assert_snapshot!(text(Some(report(HealthStatus::Ok, "")), Err("no token")));
    }

    #[test]
    fn a_missing_readiness_report_is_named() {
        let text = text(None, Ok(cluster_of(&[true])));
        assert!(text.contains("unknown: `/health/ready` returned no report\n"), "{text}");
    }
}
