//! The table of agents.

use std::collections::BTreeMap;

use ampora_api_types::OrOther;
use ampora_api_types::agents::{Agent, AgentConfig, ConfigCondition, DesiredVersion, FullAgentList};
use ampora_api_types::flow::FlowState;
use serde::Deserialize;
use uuid::Uuid;

use crate::client::cells::{age, cell, optional, short_hash, spaced};
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::RenderOptions;

/// A list of agents, to which the command may add their flow states, or why it is empty.
#[derive(Debug, Deserialize)]
pub(super) struct Listing {
    #[serde(flatten)]
    pub(super) agents: FullAgentList,
    #[serde(default)]
    pub(super) flow: BTreeMap<Uuid, FlowState>,
    pub(super) hint: Option<String>,
}

/// The view of a list of agents.
pub(super) const VIEW: Renderers<Listing> = Renderers {
    text: table_text,
    names: |listing| listing.agents.items.iter().map(|agent| cell(agent.instance_uid)).collect(),
};

fn table_text(Listing { agents, flow, hint }: &Listing, options: &RenderOptions) -> String {
    let hint = hint.as_ref().map(|hint| format!("\nhint: {}", cell(hint))).unwrap_or_default();
    Table::new(&agents.items, options)
        .regions(agents.incomplete.as_deref(), |agent| agent.region.as_ref())
        .column("UID", |agent| agent.instance_uid)
        .column("NAME", |agent| &agent.name)
        .column("TYPE", |agent| &agent.agent_type)
        .column("VERSION", |agent| &agent.agent_version)
        .column("STATE", |agent| &agent.state)
        .column("HEALTH", |agent| optional(agent.health.as_ref().map(|health| health_text(health.healthy))))
        .column("CONFIG", |agent| config_status_text(&agent.config))
        .column("FLOW", |agent| optional(flow.get(&agent.instance_uid).map(spaced)))
        .column("GROUP", |agent| optional(agent.group.as_ref()))
        .column("LAST SEEN", |agent| last_seen_text(agent, options))
        .wide("DESIRED", |agent| optional(desired_text(&agent.config)))
        .wide("EFFECTIVE", |agent| optional(agent.config.effective_hash.as_deref().map(short_hash)))
        .wide("TRANSPORT", |agent| optional(agent.transport.as_ref()))
        .wide("NODE", |agent| optional(agent.owner_node))
        .wide("FIRST SEEN", |agent| age(&agent.first_seen, options.now))
        .render(&format!("no agents{hint}"))
}

/// Formats the health that an agent or a component reports.
pub(super) fn health_text(is_healthy: bool) -> &'static str {
    if is_healthy { "healthy" } else { "unhealthy" }
}

/// Formats the version that an agent should run as `NAME@V`.
pub(super) fn desired_text(config: &AgentConfig) -> Option<String> {
    config.desired.as_ref().map(cell)
}

/// Formats the configuration status, followed by the reason why the agent is not up to date, if that adds information.
pub(super) fn config_status_text(config: &AgentConfig) -> String {
    let status = cell(&config.status);
    if let Some(withheld) = &config.withheld {
        return format!("{status} ({})", withheld_text(config, withheld));
    }
    match &config.why {
        OrOther::Known(ConfigCondition::Current | ConfigCondition::Unmanaged) => status,
        // The quarantined version is not withheld, because the agent has it.
        OrOther::Known(ConfigCondition::Quarantined) => format!("{status} (stranded on a quarantined version)"),
        why @ (OrOther::Known(_) | OrOther::Other(_)) => {
            if cell(why) == status {
                status
            } else {
                format!("{status} ({})", spaced(why))
            }
        }
    }
}

/// Formats the version that an agent keeps and the update that it is not offered, such as `edge@3, update to 4 blocked`.
/// The word "quarantined" is avoided, because it would seem to describe the agent or its good version.
fn withheld_text(config: &AgentConfig, withheld: &DesiredVersion) -> String {
    if let OrOther::Known(why @ (ConfigCondition::Applying | ConfigCondition::Offline | ConfigCondition::Diverged)) =
        &config.why
        && let Some(desired) = desired_text(config)
    {
        // These conditions concern the desired version, and do not tell why the update is withheld.
        let why = if cell(why) == cell(&config.status) { String::new() } else { format!("{why}, ") };
        return format!("{why}{desired} instead of {}", cell(withheld));
    }
    let update = match config.desired.as_ref().filter(|it| it.name == withheld.name && it.parts == withheld.parts) {
        Some(desired) if desired.version == withheld.version => "update of its settings".to_owned(),
        Some(_) => format!("update to {}", withheld.version),
        None => format!("update to {}", cell(withheld)),
    };
    let is_blocked = config.why == ConfigCondition::Quarantined.into();
    let obstacle = if is_blocked { "blocked".to_owned() } else { spaced(&config.why) };
    let kept = desired_text(config).map(|desired| format!("{desired}, ")).unwrap_or_default();
    format!("{kept}{update} {obstacle}")
}

/// Formats when the agent was last seen. Only the node that serves the agent knows the exact time, so a time from
/// another source is prefixed with `~`.
pub(super) fn last_seen_text(agent: &Agent, options: &RenderOptions) -> String {
    let seen = age(&agent.last_seen, options.now);
    if agent.last_seen_exact { seen } else { format!("~{seen}") }
}

#[cfg(test)]
pub(super) mod tests {
    use ampora_api_types::agents::{AgentHealth, AgentState, ConfigStatus, Transport};
    use insta::assert_snapshot;

    use super::*;
    use crate::client::testing::{agent, rendered};

    /// Returns a connected, unhealthy agent that has not confirmed its desired version.
    pub(in crate::client::agents) fn unhealthy_agent() -> Agent {
        let plain = agent(1, "web-1");
        Agent {
            agent_type: "otelcol".into(),
            agent_version: "0.1".into(),
            state: AgentState::Connected.into(),
            transport: Some(Transport::WebSocket.into()),
            owner_node: Some(1),
            group: Some("prod".into()),
            last_seen: "1970-01-01T00:00:58.000Z".to_owned(),
            last_seen_exact: true,
            health: Some(AgentHealth {
                healthy: false,
                status: "StatusError".into(),
                last_error: "it\nbroke\n".into(),
                component: None,
                hint: String::new(),
                since: "1970-01-01T00:00:50.000Z".to_owned(),
            }),
            config: AgentConfig {
                desired: Some(DesiredVersion { name: "edge".into(), version: 2, parts: Vec::new() }),
                effective_hash: Some("0123456789abcdef".to_owned()),
                status: ConfigStatus::Applied.into(),
                why: ConfigCondition::Applying.into(),
                ..plain.config.clone()
            },
            ..plain
        }
    }

    fn listing(items: Vec<Agent>) -> Listing {
        let flow = [(Uuid::from_u128(1), FlowState::NoTelemetry)].into();
        Listing { agents: FullAgentList { items, incomplete: None }, flow, hint: None }
    }

    #[test]
    fn list() {
        assert_snapshot!(rendered(VIEW, &listing(vec![unhealthy_agent(), agent(2, "\u{1b}[2J")])));
        assert!(rendered(VIEW, &listing(Vec::new())).starts_with("no agents\n---"));
    }

    #[test]
    fn reason_is_omitted_if_it_repeats_the_status() {
        let text_for = |status: ConfigStatus, why: ConfigCondition| {
            config_status_text(&AgentConfig { status: status.into(), why: why.into(), ..unhealthy_agent().config })
        };
        assert_eq!(text_for(ConfigStatus::Unset, ConfigCondition::NoCapability), "unset (no capability)");
        assert_eq!(text_for(ConfigStatus::Applied, ConfigCondition::Current), "applied");
        assert_eq!(text_for(ConfigStatus::Applying, ConfigCondition::Applying), "applying");
    }

    #[test]
    fn a_withheld_update_is_told_apart_from_the_version_that_runs() {
        let config = |why: ConfigCondition, name: &str, version| AgentConfig {
            why: why.into(),
            withheld: Some(DesiredVersion { name: name.into(), version, parts: Vec::new() }),
            ..unhealthy_agent().config
        };
        for (config, expected) in [
            (config(ConfigCondition::Quarantined, "edge", 4), "edge@2, update to 4 blocked"),
            (config(ConfigCondition::Quarantined, "edge", 2), "edge@2, update of its settings blocked"),
            (config(ConfigCondition::Failed, "core", 1), "edge@2, update to core@1 failed"),
            (config(ConfigCondition::Waiting, "edge", 3), "edge@2, update to 3 waiting"),
            (config(ConfigCondition::Applying, "edge", 3), "applying, edge@2 instead of edge@3"),
            (config(ConfigCondition::Offline, "edge", 3), "offline, edge@2 instead of edge@3"),
            (
                AgentConfig { desired: None, withheld: None, ..config(ConfigCondition::Quarantined, "edge", 3) },
                "stranded on a quarantined version",
            ),
            (AgentConfig { desired: None, ..config(ConfigCondition::Held, "edge", 1) }, "update to edge@1 held"),
        ] {
            assert_eq!(config_status_text(&config), format!("applied ({expected})"));
        }
    }
}
