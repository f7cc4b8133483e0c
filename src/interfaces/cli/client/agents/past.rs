//! `ampora agents list --at`: the table of agents at a past time.

use ampora_api_types::agents::{AgentListQuery, LIST_AGENTS, PastAgentList};
use serde_json::Value;

use crate::CliError;
use crate::client::CommandContext;
use crate::client::cells::{cell, optional, scalar, short_hash};
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::RenderOptions;

const VIEW: Renderers<PastAgentList> =
    Renderers { text, names: |list| list.items.iter().map(|agent| cell(agent.instance_uid)).collect() };

pub(super) async fn run(context: &CommandContext, at: &str, limit: Option<u32>) -> Result<(), CliError> {
    let query = AgentListQuery { at: Some(at.to_owned()), ..AgentListQuery::default() };
    let reply = context.client.list(LIST_AGENTS.call().query(&query).returning(), limit).await?;
    context.show_list(&reply, VIEW)
}

fn text(list: &PastAgentList, options: &RenderOptions) -> String {
    let event_field = |body: &Option<Value>, field: &str| optional(body.as_ref().and_then(|body| scalar(&body[field])));
    Table::new(&list.items, options)
        .column("UID", |agent| agent.instance_uid)
        .column("NAME", |agent| optional(agent.name.as_ref()))
        .column("TYPE", |agent| optional(agent.agent_type.as_ref()))
        .column("VERSION", |agent| optional(agent.agent_version.as_ref()))
        .column("STATE", |agent| &agent.state)
        .column("HEALTHY", |agent| event_field(&agent.health, "healthy"))
        .column("CONFIG", |agent| event_field(&agent.config_status, "status"))
        .column("LAST CHANGE", |agent| &agent.last_change)
        .wide("EFFECTIVE", |agent| short_hash(&event_field(&agent.effective_config, "hash")))
        .wide("TRANSPORT", |agent| optional(agent.transport.as_ref()))
        .wide("NODE", |agent| optional(agent.owner_node))
        .render("no agents were known at that time")
}
