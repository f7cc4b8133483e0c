//! `ampora agents`: inspects agents and sends them dispatches.

use ampora_api_types::agents::{
    AgentListQuery, AgentRowList, LIST_AGENTS, SHOW_AGENT, SHOW_AGENT_HEALTH, SHOW_COMPONENTS, SHOW_DESIRED_CONFIG,
    SHOW_EFFECTIVE_CONFIG,
};
use ampora_api_types::client::Reply;
use ampora_api_types::cluster::SHOW_CLUSTER;
use ampora_api_types::endpoint::Call;
use ampora_api_types::flow::SHOW_AGENT_FLOW;
use ampora_api_types::groups::SHOW_GROUP;
use clap::{Args, Subcommand};
use serde::de::DeserializeOwned;
use serde_json::json;

use self::card::Details;
use self::list::Listing;
use super::CommandContext;
use super::args::{LimitArgs, WatchArgs};
use super::cells::unless_empty;
use super::naming::{AgentName, list_agents, parse_agent_name};
use super::output::Renderers;
use super::send_dispatch::{self, DispatchArgs, RequestedAction, RestartArgs};
use super::times::parse_time;
use super::{dispatch, watch};
use crate::CliError;
use crate::simulate::SimulateAgents;

mod adopt;
mod bodies;
mod card;
mod credential;
mod debug;
mod flow;
mod list;
mod logs;
mod manage;
mod onboard;
mod past;

/// The subcommands of `ampora agents`.
#[derive(Debug, Subcommand)]
pub enum AgentsCommand {
    /// List agents
    #[command(after_help = "\
Examples:
  ampora agents list
  ampora agents list --filter 'state=unhealthy || config_state=failed' --sort -last_change
  ampora agents list --selector 'env in (prod,staging), !legacy' --state connected
  ampora agents list -q collector -o wide
  ampora agents list --at 2h")]
    List(ListArgs),
    /// Show an agent's health and configuration, and why it differs from its group's
    #[command(after_help = "\
Examples:
  ampora agents show web-1
  ampora agents show web-1 --effective-config")]
    Show(ShowArgs),
    /// Show the data that an agent receives, sends and loses, component by component
    Flow(FlowArgs),
    /// Stream a collector's own log; the start and the end each restart the collector
    #[command(after_help = "\
The supervisor needs `reports_own_logs: true`. Ctrl-C ends a stream that this command has opened.

Examples:
  ampora agents logs web-1
  ampora agents logs web-1 --for 2m --yes")]
    Logs(logs::LogsArgs),
    /// Switch on debug logs on one host for a while; the start and the end each restart the collector
    #[command(after_help = "\
Examples:
  ampora agents debug web-1
  ampora agents debug web-1 --for 2h --part debug-exporter
  ampora agents debug web-1 --stop")]
    Debug(debug::DebugArgs),
    /// Restart agents, and wait until they are back
    #[command(after_help = "\
Examples:
  ampora agents restart web-1
  ampora agents restart --selector 'env=prod' --except web-1
  ampora agents restart --filter 'state=unhealthy' --plan all-at-once")]
    Restart(RestartArgs),
    /// Send agents their configuration again, even if it failed before, and wait for the result
    #[command(after_help = "\
Examples:
  ampora agents push web-1
  ampora agents push --selector '*' --no-wait")]
    Push(DispatchArgs),
    /// Send agents a custom message, and wait until it is sent
    #[command(after_help = "\
Examples:
  ampora agents message web-1 --capability org.example.cache --type flush
  ampora agents message --selector '*' --capability org.example.cache --type set --data 'size=1'")]
    Message(MessageArgs),
    /// Cancel a restart, push or message for the agents that it has not reached yet
    Cancel {
        /// The id that the command has printed
        id: u64,
    },
    /// Set or remove labels of an agent; they override those that it reports
    #[command(after_help = "\
Examples:
  ampora agents label web-1 team=core env=prod
  ampora agents label web-1 zone- --dry-run")]
    Label(manage::LabelArgs),
    /// Create a configuration from what an agent runs, with its secrets as `${env:NAME}`
    #[command(after_help = "\
Examples:
  ampora agents adopt web-1 edge
  ampora agents adopt web-1 edge --dry-run > fleet/configurations/edge.yaml")]
    Adopt(adopt::AdoptArgs),
    /// Remove disconnected agents from the list; one that comes back has its labels again
    #[command(after_help = "\
Examples:
  ampora agents forget web-1
  ampora agents forget --filter 'state=left, group=pods' --yes")]
    Forget(manage::ForgetArgs),
    /// Disconnect an agent, and refuse its uid from now on
    Revoke(credential::AgentArgs),
    /// Remove an agent's credential or revocation, so that its host can enroll under the same uid
    ResetCredential(credential::AgentArgs),
    /// Print the commands and files that connect a new agent, and wait until it is connected
    #[command(after_help = "\
Examples:
  ampora agents onboard --label env=prod
  ampora agents onboard --kind kubernetes | kubectl apply -f -")]
    Onboard(onboard::OnboardArgs),
    /// Connect simulated agents until Ctrl-C or for a time, then print a summary as JSON
    Simulate(SimulateAgents),
}

/// Arguments of `agents message`.
#[derive(Debug, Args)]
pub struct MessageArgs {
    #[command(flatten)]
    dispatch: DispatchArgs,
    /// Custom capability, which the agent has to announce
    #[arg(long, value_name = "NAME")]
    capability: String,
    /// Type of the message
    #[arg(long = "type", value_name = "NAME")]
    message_type: String,
    /// Content of the message
    #[arg(long, value_name = "TEXT", default_value = "")]
    data: String,
}

/// Arguments of `agents list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// Show agents as of this time, such as 2h (ago) or 2026-12-17T10:00; requires Postgres
    #[arg(
        long,
        value_name = "TIME",
        value_parser = parse_time,
        conflicts_with_all = ["expression", "sort", "selector", "text", "state", "group", "watch"]
    )]
    at: Option<String>,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Filters for the list of agents.
#[derive(Debug, Args)]
struct FilterArgs {
    /// Only agents that match a filter, such as `state=unhealthy, env=prod`
    #[arg(long = "filter", value_name = "FILTER")]
    expression: Option<String>,
    /// Sort by name, state, group or another key; `-KEY` reverses the order
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    sort: Option<String>,
    /// Only agents whose labels match, such as `env=prod`
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// Only agents with this text in their name, uid, type or version
    #[arg(short = 'q', long = "query", value_name = "TEXT")]
    text: Option<String>,
    /// Only agents in this state: connected, stale, disconnected or left
    #[arg(long, value_parser = ["connected", "stale", "disconnected", "left"], hide_possible_values = true)]
    state: Option<String>,
    /// Only agents of this group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    #[command(flatten)]
    limit: LimitArgs,
}

/// Arguments of `agents show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    #[command(flatten)]
    part: PartArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Arguments of `agents flow`.
#[derive(Debug, Args)]
pub struct FlowArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Options that show one report instead of the overview.
#[derive(Debug, Clone, Copy, Args)]
#[group(multiple = false)]
struct PartArgs {
    /// Show the effective configuration, with secrets redacted
    #[arg(long)]
    effective_config: bool,
    /// Show the configuration that the agent should run, with the origin of each line
    #[arg(long)]
    desired_config: bool,
    /// Show the health of the agent and its components
    #[arg(long)]
    health: bool,
    /// Show the components that the agent was built with
    #[arg(long)]
    components: bool,
}

pub(super) async fn run(context: &CommandContext, command: AgentsCommand) -> Result<(), CliError> {
    match command {
        AgentsCommand::List(ListArgs { filter, at: Some(at), .. }) => past::run(context, &at, filter.limit.limit).await,
        AgentsCommand::List(args) => list(context, args.filter, args.watch).await,
        AgentsCommand::Show(args) => show(context, args).await,
        AgentsCommand::Flow(args) => {
            let uid = args.agent.uid_of_connected(context).await?;
            show_report(context, args.watch, &uid, SHOW_AGENT_FLOW.at([&uid]), flow::VIEW).await
        }
        AgentsCommand::Logs(args) => logs::run(context, args).await,
        AgentsCommand::Debug(args) => debug::run(context, args).await,
        AgentsCommand::Restart(args) => {
            send_dispatch::run(context, RequestedAction::Restart { plan: args.plan }, args.dispatch).await
        }
        AgentsCommand::Push(args) => send_dispatch::run(context, RequestedAction::PushConfig, args).await,
        AgentsCommand::Message(args) => {
            let action = RequestedAction::Message {
                capability: args.capability,
                message_type: args.message_type,
                data: args.data.into_bytes(),
            };
            send_dispatch::run(context, action, args.dispatch).await
        }
        AgentsCommand::Cancel { id } => dispatch::cancel(context, id).await,
        // A simulation does not use the REST API, so `client::run` handles it before it connects.
        AgentsCommand::Simulate(_) => Ok(()),
        AgentsCommand::Adopt(args) => adopt::run(context, args).await,
        AgentsCommand::Label(args) => manage::label(context, args).await,
        AgentsCommand::Onboard(args) => onboard::run(context, args).await,
        AgentsCommand::Revoke(args) => credential::revoke(context, args).await,
        AgentsCommand::ResetCredential(args) => credential::reset(context, args).await,
        AgentsCommand::Forget(args) => manage::forget(context, args).await,
    }
}

async fn list(context: &CommandContext, filter: FilterArgs, watch: WatchArgs) -> Result<(), CliError> {
    let FilterArgs { expression, sort, selector, text, state, group, limit } = filter;
    let is_filtered = state.is_some() || [&expression, &selector, &text, &group].into_iter().any(Option::is_some);
    let events = watch::agent_events(expression.clone(), None);
    // The parameter `state` counts agents that have left as disconnected. Only a filter can select them separately.
    let (expression, state) = match state.as_deref() {
        Some("left") => (Some(with_term("state=left", expression.as_deref())), None),
        _ => (expression, state),
    };
    let sort = sort.or_else(|| context.output.is_human_readable().then(|| "name".to_owned()));
    let query = AgentListQuery { filter: expression, sort, selector, text, state, group, ..AgentListQuery::default() };
    let fetch = async || {
        let narrowed = without_left_agents(context, &query).await;
        let query = narrowed.as_ref().unwrap_or(&query);
        let mut reply: Reply<Listing> = context.client.list(list_agents(query).returning(), limit.limit).await?;
        if narrowed.is_some() {
            reply.body.omits_left = true;
            reply.json["omits_left"] = true.into();
        }
        if reply.body.agents.items.is_empty() && context.client.region.is_none() {
            // Fail if the group does not exist, because an empty list would hide a typo in its name.
            if let Some(group) = &query.group {
                context.client.call(SHOW_GROUP.at([group])).await?;
            }
            if context.output.is_human_readable() {
                let hint = empty_list_hint(context, query.selector.as_deref(), is_filtered).await;
                // Also store the hint in the JSON, because `--watch` deserializes the body from it again.
                reply.json["hint"] = hint.clone().into();
                reply.body.hint = Some(hint);
            }
        }
        if context.output.is_human_readable() && !reply.body.agents.items.is_empty() {
            // The flow state is returned only with `fields=row`. Ignore errors: the list is useful without it.
            let call = LIST_AGENTS.call().query(&AgentListQuery { fields: Some("row".to_owned()), ..query.clone() });
            if let Ok(rows) = context.client.list::<AgentRowList, _>(call.returning(), limit.limit).await {
                reply.body.flow = rows.body.items.iter().map(|row| (row.instance_uid, row.flow)).collect();
                reply.json["flow"] = json!(reply.body.flow);
            }
        }
        Ok(reply)
    };
    watch::show_on_events(context, watch, events, list::VIEW, fetch).await
}

/// Returns `query` with the added term `state!=left`, so that a table omits agents that have left. Returns `None` if no
/// such agent matches, the output is not a table, or the query mentions `left` or searches for a text.
async fn without_left_agents(context: &CommandContext, query: &AgentListQuery) -> Option<AgentListQuery> {
    let mut words = query.filter.iter().flat_map(|filter| filter.split(|c: char| !c.is_alphanumeric()));
    if !context.output.is_human_readable() || query.text.is_some() || words.any(|word| ["left", "text"].contains(&word))
    {
        return None;
    }
    let query_with =
        |term: &str| AgentListQuery { filter: Some(with_term(term, query.filter.as_deref())), ..query.clone() };
    // If the filter is invalid, the list itself reports that, without the added term.
    let left = context.client.list(list_agents(&query_with("state=left")), Some(1)).await.ok()?;
    (!left.body.items.is_empty()).then(|| query_with("state!=left"))
}

/// Returns a filter that also demands `term`.
fn with_term(term: &str, filter: Option<&str>) -> String {
    filter.map_or_else(|| term.to_owned(), |filter| format!("{term}, ({filter})"))
}

/// Returns a hint that explains an empty list.
async fn empty_list_hint(context: &CommandContext, selector: Option<&str>, is_filtered: bool) -> String {
    let is_bare_word = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if let Some(word) = selector.filter(|selector| is_bare_word(selector)) {
        return format!(
            "`{word}` selects agents that have a label named {word}, with any value; use \
             `env={word}` to match a value"
        );
    }
    if selector.is_some_and(|text| text.contains('=') && text.contains('*') && !text.contains("=~")) {
        return "`=` compares exactly; use `=~` for a pattern, as in `env=~prod*`".to_owned();
    }
    if selector.is_some_and(|text| text.starts_with("server.")) {
        return "`server.KEY` selects labels from operators and tokens; quote a reported label \
                with this prefix, as in `\"server.address\"=db`"
            .to_owned();
    }
    if is_filtered {
        return "`ampora agents list` without filters shows all agents".to_owned();
    }
    let cluster = context.client.call(SHOW_CLUSTER.call()).await;
    let nodes = cluster.map(|cluster| cluster.body.nodes).unwrap_or_default();
    let address = nodes.iter().find_map(|node| unless_empty(&node.opamp_address));
    let address = address.unwrap_or_else(|| "`opamp.listen`".to_owned());
    format!("agents connect to {address}; see docs/guides/clients.md, or try `ampora agents simulate`")
}

async fn show(context: &CommandContext, args: ShowArgs) -> Result<(), CliError> {
    let uid = args.agent.uid_of_connected(context).await?;
    let PartArgs { effective_config, desired_config, health, components } = args.part;
    if effective_config {
        show_report(context, args.watch, &uid, SHOW_EFFECTIVE_CONFIG.at([&uid]), bodies::EFFECTIVE_CONFIG).await
    } else if desired_config {
        show_report(context, args.watch, &uid, SHOW_DESIRED_CONFIG.at([&uid]), bodies::DESIRED_CONFIG).await
    } else if health {
        show_report(context, args.watch, &uid, SHOW_AGENT_HEALTH.at([&uid]), bodies::HEALTH).await
    } else if components {
        show_report(context, args.watch, &uid, SHOW_COMPONENTS.at([&uid]), bodies::COMPONENTS).await
    } else {
        show_overview(context, args.watch, &uid).await
    }
}

async fn show_overview(context: &CommandContext, watch: WatchArgs, uid: &str) -> Result<(), CliError> {
    let fetch = async || {
        let mut reply: Reply<Details> = context.client.call(SHOW_AGENT.at([uid]).returning()).await?;
        if context.output.is_human_readable() {
            // This call is answered by the node that the agent is connected to, which may be unreachable.
            let flow = context.client.call(SHOW_AGENT_FLOW.at([uid])).await;
            reply.body.flow_text =
                Some(flow.map_or_else(|_| "unknown".to_owned(), |flow| flow::state_text(&flow.body)));
            reply.json["flow_text"] = json!(reply.body.flow_text);
        }
        Ok(reply)
    };
    watch::show_on_events(context, watch, watch::agent_events(None, Some(uid.to_owned())), card::VIEW, fetch).await
}

/// Prints the response to a call about the agent `uid`, and with `--watch` again whenever the agent changes.
async fn show_report<R: DeserializeOwned, Q>(
    context: &CommandContext,
    watch: WatchArgs,
    uid: &str,
    call: Call<R, Q>,
    renderers: Renderers<R>,
) -> Result<(), CliError> {
    let events = watch::agent_events(None, Some(uid.to_owned()));
    watch::show_on_events(context, watch, events, renderers, async || context.client.call(call.clone()).await).await
}
