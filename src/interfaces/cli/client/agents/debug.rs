//! `ampora agents debug`: gives one host a temporary part, by default one that switches on debug logs.

use std::sync::Arc;

use ampora_api_types::agents::SHOW_AGENT;
use ampora_api_types::configurations::{CREATE_VERSION, SHOW_CONFIGURATION, UploadQuery};
use ampora_api_types::endpoint::Precondition;
use ampora_api_types::groups::{PUT_GROUP, Part, PutGroup, SHOW_GROUP};
use ampora_api_types::problem::Code;
use ampora_fleet::records::{DEBUG_PART, debug_part};
use clap::Args;

use crate::CliError;
use crate::client::args::parse_name;
use crate::client::cells::cell;
use crate::client::effect::{self, Run};
use crate::client::groups::parts::{timestamp_after, with_parts};
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::Renderers;
use crate::client::problem::Refusal;
use crate::client::times::parse_seconds;
use crate::client::{ClientError, CommandContext};

/// The content of the default part, which the command creates unless it exists.
const DEFAULT_FILE: &str = "service:\n  telemetry:\n    logs:\n      level: debug\n";

/// Arguments of `agents debug`.
#[derive(Debug, Args)]
pub struct DebugArgs {
    /// Agent name, uid or uid prefix; the members of its group that have the same name are included
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    /// How long the part stays
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_seconds, default_value = "30m")]
    seconds: u64,
    /// Configuration to add, whose values override those of the group; the default one is created if necessary
    #[arg(long, value_name = "NAME", value_parser = parse_name, default_value = DEBUG_PART)]
    part: String,
    /// Remove the part now
    #[arg(long, conflicts_with = "seconds")]
    stop: bool,
}

pub(super) async fn run(context: &CommandContext, args: DebugArgs) -> Result<(), CliError> {
    let client = &context.client;
    let agent = client.call(SHOW_AGENT.at([&args.agent.uid_of_connected(context).await?])).await?.body;
    let name = cell(&agent.name);
    let group =
        agent.group.ok_or_else(|| CliError::Failed(format!("{name} is in no group, so it has no configuration")))?;
    let group = client.call(SHOW_GROUP.at([&*group])).await?.body;
    let selector = Some(format!("name=\"{}\"", agent.name.replace('\\', "\\\\").replace('"', "\\\"")));
    let is_default = args.part == DEBUG_PART;
    let part = if is_default { debug_part(group.team.as_deref()) } else { args.part };
    let part =
        Part { name: part, version: None, selector, r#override: true, until: Some(timestamp_after(args.seconds)) };
    let mut parts = group.parts;
    let text = if args.stop {
        let is_same_temporary_part = |existing: &Part| {
            existing.until.is_some() && (&existing.name, &existing.selector) == (&part.name, &part.selector)
        };
        let position = parts.iter().position(is_same_temporary_part);
        parts.remove(position.ok_or_else(|| CliError::Failed(format!("{name} has no temporary part {}", part.name)))?);
        format!("{name} loses {}", part.name)
    } else {
        if is_default {
            create_default_part(context, &part.name, group.team.clone()).await?;
        }
        let text = format!("{name} gets {} until {}", part.name, part.until.as_deref().unwrap_or_default());
        parts = with_parts(parts, vec![part]);
        text
    };
    let body = PutGroup { parts: Some(parts), team: group.team, ..PutGroup::default() };
    let reply = client
        .call(
            PUT_GROUP
                .at([&*group.name])
                .at_resource_version(Some(Precondition::At(group.resource_version)))
                .body(&body),
        )
        .await?;
    if context.output.is_human_readable() {
        return crate::print(&format!("{text}\n{}", effect::optional_text(reply.body.effect.as_ref(), Run::Real)));
    }
    context.show(&reply, Renderers { text: |_, _| String::new(), names: |group| vec![group.name.to_string()] })
}

async fn create_default_part(context: &CommandContext, name: &str, team: Option<Arc<str>>) -> Result<(), ClientError> {
    match context.client.call(SHOW_CONFIGURATION.at([name])).await {
        Err(ClientError::Refused(Refusal { problem, .. })) if problem.is(Code::ConfigurationNotFound) => {
            let query = UploadQuery { allow_empty: None, comment: None, team };
            let call = CREATE_VERSION.at([name]).query(&query).raw_body("text/yaml", DEFAULT_FILE.into());
            context.client.call(call).await.map(drop)
        }
        found => found.map(drop),
    }
}
