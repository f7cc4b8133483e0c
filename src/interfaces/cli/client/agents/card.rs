//! The detail view of one agent: identity, health, configuration, data and troubleshooting hints.

use ampora_api_types::agents::{Agent, AgentConfig, AgentHealth, AgentPackages, ConfigCondition, DesiredVersion};
use serde::Deserialize;

use super::{credential, list, manage};
use crate::client::cells::{age, cell, optional, short_hash, unless_empty};
use crate::client::output::Renderers;
use crate::client::packages::collector_text;
use crate::client::text::{RenderOptions, card, escape, escape_lines};

/// An agent as the API returns it. The command adds `flow_text`, the agent's flow state, from a second request.
#[derive(Debug, Deserialize)]
pub(super) struct Details {
    #[serde(flatten)]
    agent: Agent,
    pub(super) flow_text: Option<String>,
}

/// The view of one agent.
pub(super) const VIEW: Renderers<Details> = Renderers { text, names: |details| vec![cell(details.agent.instance_uid)] };

/// The lines of a detail view, each with a title and a value.
type CardLines = Vec<(&'static str, String)>;

fn text(Details { agent, flow_text }: &Details, options: &RenderOptions) -> String {
    let mut lines: CardLines = vec![
        ("uid", cell(agent.instance_uid)),
        ("name", cell(&agent.name)),
        ("type", format!("{} {}", cell(&agent.agent_type), cell(&agent.agent_version))),
        ("state", state_text(agent, options)),
        ("group", optional(agent.group.as_ref())),
    ];
    lines.extend(agent.region.as_ref().map(|region| ("cluster", cell(region))));
    lines.extend(agent.credential.as_ref().map(|issued| ("credential", credential::text(issued))));
    if !agent.left {
        lines.extend(health_lines(agent.health.as_ref(), options));
    }
    lines.extend(config_lines(&agent.config, options));
    let collector = &agent.collector;
    if let Some(text) = collector_text(collector) {
        let details = [&*collector.message, &collector.remedy]
            .into_iter()
            .filter(|text| !text.is_empty())
            .map(|text| escape_lines(text.trim_end()));
        lines.push(("collector", [text].into_iter().chain(details).collect::<Vec<_>>().join("\n")));
    }
    lines.extend(flow_text.clone().map(|text| ("flow", text)));
    let packages = agent.packages.as_ref().filter(|counts| [counts.installed, counts.pending, counts.failed] != [0; 3]);
    lines.extend(packages.map(|AgentPackages { installed, pending, failed, .. }| {
        ("packages", format!("{installed} installed, {pending} pending, {failed} failed"))
    }));
    let reported =
        agent.reported_labels.iter().map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect();
    let label_lists = [
        ("reported labels", reported),
        ("labels cut", omitted_labels(agent)),
        ("server labels", manage::server_labels(agent)),
    ];
    lines.extend(
        label_lists.into_iter().filter(|(_, list)| !list.is_empty()).map(|(title, list)| (title, list.join("\n"))),
    );
    lines.push(("capabilities", agent.capabilities.iter().map(cell).collect::<Vec<_>>().join("\n")));
    lines.push(("first seen", age(&agent.first_seen, options.now)));
    lines.push(("changed", age(&agent.last_change, options.now)));
    card(&lines)
}

fn state_text(agent: &Agent, options: &RenderOptions) -> String {
    let transport = agent.transport.as_ref().map(|transport| format!(" by {}", cell(transport))).unwrap_or_default();
    let node = agent.owner_node.map(|node| format!(" to node {node}")).unwrap_or_default();
    format!("{}{transport}{node}, last seen {}", list::state_text(agent), list::last_seen_text(agent, options))
}

fn health_lines(health: Option<&AgentHealth>, options: &RenderOptions) -> CardLines {
    let Some(health) = health else {
        return vec![("health", "not reported".to_owned())];
    };
    let status = unless_empty(&health.status).map_or(String::new(), |status| format!(", {status}"));
    let since = age(&health.since, options.now);
    let mut lines = vec![("health", format!("{}{status}, since {since}", list::health_text(health.healthy)))];
    lines.extend(multiline_text(&health.last_error).map(|error| ("last error", error)));
    lines.extend(unless_empty(&health.hint).map(|hint| ("where to look", hint)));
    lines
}

fn config_lines(config: &AgentConfig, options: &RenderOptions) -> CardLines {
    let [desired_hash, reported, effective] = [&config.desired_hash, &config.reported_hash, &config.effective_hash]
        .map(|hash| optional(hash.as_deref().map(|hash| if options.is_wide { cell(hash) } else { short_hash(hash) })));
    let desired = match config.desired.as_ref().map(files_text) {
        None if config.reason == ConfigCondition::Unmanaged.into() => "nothing is assigned".to_owned(),
        None => "none yet: the agent keeps what it runs".to_owned(),
        Some(version) => format!("{version}, hash {desired_hash}"),
    };
    let mut lines = vec![("config", list::config_state_text(config))];
    let revision = config.revision_number.zip(config.revision_summary.as_ref());
    lines.extend(revision.map(|(number, summary)| ("revision", format!("{number}: {}", cell(summary)))));
    lines.push(("desired config", desired));
    lines.extend(config.withheld.as_ref().map(|withheld| ("withheld", files_text(withheld))));
    lines.push(("reported", format!("hash {reported}, effective {effective}")));
    lines.extend(multiline_text(&config.error).map(|error| ("config error", error)));
    lines.extend(unless_empty(&config.hint).map(|hint| ("what to do", hint)));
    lines
}

/// Formats a version and its parts.
fn files_text(DesiredVersion { name, version, parts }: &DesiredVersion) -> String {
    let parts = if parts.is_empty() { String::new() } else { format!(" with {}", parts.join(", ")) };
    cell(format_args!("{name}@{version}{parts}"))
}

/// Lists the keys of the labels that did not fit into the agent's record.
fn omitted_labels(agent: &Agent) -> Vec<String> {
    if !agent.labels_truncated {
        return Vec::new();
    }
    let note = "(and possibly others: `!=`, `notin` and `!` do not match this agent on a missing label)";
    agent.labels_cut.iter().filter_map(|key| unless_empty(key)).chain([note.to_owned()]).collect()
}

/// Escapes a text that may have several lines, or returns `None` if it is empty.
fn multiline_text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| escape_lines(text.trim_end()))
}

#[cfg(test)]
mod tests {
    use ampora_api_types::agents::{ConfigState, ConfigStatus};
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{agent, rendered};

    #[test]
    fn card_shows_errors_and_hints() {
        let mut agent = list::tests::unhealthy_agent();
        agent.config = AgentConfig {
            desired_hash: Some("0123456789abcdef".to_owned()),
            reported_hash: Some("fedcba9876543210".to_owned()),
            effective_hash: None,
            reported_status: ConfigStatus::Failed.into(),
            error: "no such receiver".into(),
            outdated: true,
            revision_number: Some(7),
            revision_summary: Some("added part cut".into()),
            state: ConfigState::Failed,
            reason: ConfigCondition::Failed.into(),
            hint: "assign a corrected version".into(),
            ..agent.config
        };
        agent.packages = Some(AgentPackages { offered_hash: String::new(), installed: 1, pending: 0, failed: 2 });
        agent.reported_labels = [("env".into(), "prod".into()), ("host.name".into(), "web-1".into())].into();
        agent.server_labels = [("env".into(), "prod".into()), ("team".into(), "core".into())].into();
        agent.token_labels = [("env".into(), "prod".into())].into();
        agent.capabilities = vec!["AcceptsRemoteConfig".to_owned(), "bit16".to_owned()];
        assert_snapshot!(rendered(VIEW, &Details { agent, flow_text: Some("idle".to_owned()) }));
    }

    #[test]
    fn card_omits_what_is_not_reported() {
        assert_snapshot!(rendered(VIEW, &Details { agent: agent(1, "web-1"), flow_text: None }));
    }
}
