//! The table of agents.

use std::collections::BTreeMap;

use ampora_api_types::OrOther;
use ampora_api_types::agents::{Agent, AgentConfig, Condition, ConfigCondition, ConfigState, FullAgentList};
use ampora_api_types::flow::FlowState;
use serde::Deserialize;
use uuid::Uuid;

use crate::client::cells::{age, cell, optional, short_hash, spaced};
use crate::client::output::Renderers;
use crate::client::packages::collector_text;
use crate::client::table::Table;
use crate::client::text::RenderOptions;

/// A list of agents as the API returns it. The command adds the other fields.
#[derive(Debug, Deserialize)]
pub(super) struct Listing {
    #[serde(flatten)]
    pub(super) agents: FullAgentList,
    #[serde(default)]
    pub(super) flow: BTreeMap<Uuid, FlowState>,
    /// Explains why the list is empty.
    pub(super) hint: Option<String>,
    /// Whether agents in the state `left` were filtered out.
    #[serde(default)]
    pub(super) omits_left: bool,
}

/// The view of a list of agents.
pub(super) const VIEW: Renderers<Listing> = Renderers {
    text: table_text,
    names: |listing| listing.agents.items.iter().map(|agent| cell(agent.instance_uid)).collect(),
};

fn table_text(Listing { agents, flow, hint, omits_left }: &Listing, options: &RenderOptions) -> String {
    let hint = hint.as_ref().map(|hint| format!("\nhint: {}", cell(hint))).unwrap_or_default();
    Table::new(&agents.items, options)
        .regions(agents.incomplete.as_deref(), |agent| agent.region.as_ref())
        .column("UID", |agent| agent.instance_uid)
        .column("NAME", |agent| &agent.name)
        .column("TYPE", |agent| &agent.agent_type)
        .column("VERSION", |agent| &agent.agent_version)
        .column("STATE", state_text)
        .column("HEALTH", |agent| {
            let health = if agent.left { None } else { agent.health.as_ref() };
            optional(health.map(|health| health_text(health.healthy)))
        })
        .column("CONFIG", |agent| config_state_text(&agent.config))
        .column("FLOW", |agent| optional(flow.get(&agent.instance_uid).map(spaced)))
        .column("GROUP", |agent| optional(agent.group.as_ref()))
        .column("LAST SEEN", |agent| last_seen_text(agent, options))
        .wide("DESIRED", |agent| optional(desired_text(&agent.config)))
        .wide("COLLECTOR", |agent| optional(collector_text(&agent.collector)))
        .wide("EFFECTIVE", |agent| optional(agent.config.effective_hash.as_deref().map(short_hash)))
        .wide("TRANSPORT", |agent| optional(agent.transport.as_ref()))
        .wide("NODE", |agent| optional(agent.owner_node))
        .wide("FIRST SEEN", |agent| age(&agent.first_seen, options.now))
        .render(&format!("no agents{hint}"))
        + if *omits_left { "agents that have left are not listed; `--filter state=left` lists them\n" } else { "" }
}

/// Formats whether an agent is connected.
pub(super) fn state_text(agent: &Agent) -> String {
    if agent.left { cell(Condition::Left) } else { cell(&agent.state) }
}

/// Formats the health that an agent or a component reports.
pub(super) fn health_text(is_healthy: bool) -> &'static str {
    if is_healthy { "healthy" } else { "unhealthy" }
}

/// Formats the revision that an agent should run, or its version if that has no revision number.
fn desired_text(config: &AgentConfig) -> Option<String> {
    config.revision_number.map(|number| format!("revision {number}")).or_else(|| config.desired.as_ref().map(cell))
}

/// Formats the state of an agent's configuration, followed by its reason.
pub(super) fn config_state_text(config: &AgentConfig) -> String {
    let OrOther::Known(reason) = config.reason else {
        return format!("{}: {}", spaced(config.state), spaced(&config.reason));
    };
    // Normally a blocked revision is withheld from the agent. If it is not, the agent already has it and cannot go
    // back.
    let is_stranded = reason == ConfigCondition::RevisionBlocked && config.withheld.is_none();
    let state = config.state;
    let text = match reason {
        _ if is_stranded => "cannot leave a blocked revision",
        ConfigCondition::Failed => "the revision failed on this agent",
        ConfigCondition::Diverged => "runs something else",
        _ if state == ConfigState::Failed => "keeps files that were withdrawn",
        ConfigCondition::Current | ConfigCondition::Unmanaged => return spaced(state),
        ConfigCondition::Unknown => "cannot confirm",
        ConfigCondition::Waiting => "waits for its stage",
        ConfigCondition::Applying => "has not answered yet",
        ConfigCondition::Downloading => "downloading a collector",
        ConfigCondition::Offline => "offline",
        ConfigCondition::RevisionBlocked => "a gate has stopped the new revision",
        ConfigCondition::Held => "waits for a rollout",
        ConfigCondition::CannotRender => "lacks something that its revision needs",
        ConfigCondition::WrongKind => "the files are for another kind of agent",
        ConfigCondition::RemoteConfigUnsupported => "accepts no configuration",
    };
    format!("{}: {text}", spaced(state))
}

/// Formats when the agent was last seen. Only the node that serves the agent knows the exact time, so a time from
/// another source is prefixed with `~`.
pub(super) fn last_seen_text(agent: &Agent, options: &RenderOptions) -> String {
    let seen = age(&agent.last_seen, options.now);
    if agent.last_seen_exact { seen } else { format!("~{seen}") }
}

#[cfg(test)]
pub(super) mod tests {
    use ampora_api_types::agents::{AgentHealth, AgentState, ConfigStatus, DesiredVersion, Transport};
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
                reported_status: ConfigStatus::Applied.into(),
                state: ConfigState::Updating,
                reason: ConfigCondition::Applying.into(),
                ..plain.config.clone()
            },
            ..plain
        }
    }

    fn listing(items: Vec<Agent>) -> Listing {
        let flow = [(Uuid::from_u128(1), FlowState::NotReporting)].into();
        Listing { agents: FullAgentList { items, incomplete: None }, flow, hint: None, omits_left: false }
    }

    #[test]
    fn list() {
        assert_snapshot!(rendered(VIEW, &listing(vec![unhealthy_agent(), agent(2, "\u{1b}[2J")])));
        assert!(rendered(VIEW, &listing(Vec::new())).starts_with("no agents\n---"));
    }

    #[test]
    fn the_state_comes_before_its_reason() {
        let withheld = Some(DesiredVersion { name: "edge".into(), version: 4, parts: Vec::new() });
        for (state, reason, is_withheld, expected) in [
            (ConfigState::UpToDate, ConfigCondition::Current, false, "up to date"),
            (ConfigState::UpToDate, ConfigCondition::Unknown, false, "up to date: cannot confirm"),
            (
                ConfigState::Unmanaged,
                ConfigCondition::RemoteConfigUnsupported,
                false,
                "unmanaged: accepts no configuration",
            ),
            (ConfigState::Updating, ConfigCondition::Waiting, true, "updating: waits for its stage"),
            (
                ConfigState::Blocked,
                ConfigCondition::RevisionBlocked,
                true,
                "blocked: a gate has stopped the new revision",
            ),
            (ConfigState::Failed, ConfigCondition::RevisionBlocked, false, "failed: cannot leave a blocked revision"),
            (ConfigState::Failed, ConfigCondition::Held, true, "failed: keeps files that were withdrawn"),
        ] {
            let withheld = withheld.clone().filter(|_| is_withheld);
            let config = AgentConfig { state, reason: reason.into(), withheld, ..unhealthy_agent().config };
            assert_eq!(config_state_text(&config), expected);
        }
    }
}
