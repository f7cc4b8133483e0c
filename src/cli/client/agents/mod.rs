//! `ampora agents`: inspects agents and sends them instructions.

use clap::{Args, Subcommand, ValueEnum};

use super::CommandContext;
use super::args::{LimitArgs, WatchArgs};
use super::instruct::{self, InstructArgs, RequestedAction, RestartArgs};
use super::legacy::Call;
use super::naming::{AgentName, parse_agent_name};
use super::text::{items, text_at};
use super::times::parse_time;
use super::watch;
use crate::CliError;

mod adopt;
mod bodies;
mod card;
mod history;
mod list;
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
  ampora agents list --filter 'state=unhealthy || config=failed' --sort -last_change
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
    /// Show what happened to an agent, newest first
    #[command(after_help = "\
Examples:
  ampora agents history web-1 --since 24h
  ampora agents history web-1 --kind health,config_status -o wide")]
    History(history::HistoryArgs),
    /// Show the list of agents again whenever it changes, until Ctrl-C
    Watch(FilterArgs),
    /// Restart agents, and wait until they are back
    #[command(after_help = "\
Examples:
  ampora agents restart web-1
  ampora agents restart --selector 'env=prod' --except web-1
  ampora agents restart --filter 'state=unhealthy' --pace all-at-once")]
    Restart(RestartArgs),
    /// Send agents their configuration again, even if it failed before, and wait for the result
    #[command(after_help = "\
Examples:
  ampora agents push web-1
  ampora agents push --selector '*' --no-wait")]
    Push(InstructArgs),
    /// Send agents a custom message, and wait until it is sent
    #[command(after_help = "\
Examples:
  ampora agents message web-1 --capability org.example.cache --type flush
  ampora agents message --selector '*' --capability org.example.cache --type set --data 'size=1'")]
    Message(MessageArgs),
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
    /// Remove a disconnected agent from the list; if it comes back, it is new
    Forget(manage::ForgetArgs),
    /// Print the file and commands that connect a new agent, and wait until it is connected
    #[command(after_help = "\
Examples:
  ampora agents onboard --label env=prod
  ampora agents onboard --kind kubernetes --no-wait")]
    Onboard(onboard::OnboardArgs),
}

/// Arguments of `agents message`.
#[derive(Debug, Args)]
pub struct MessageArgs {
    #[command(flatten)]
    instruct: InstructArgs,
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
pub struct FilterArgs {
    /// Only agents that match a filter, such as `state=unhealthy, env=prod`
    #[arg(long = "filter", value_name = "FILTER")]
    expression: Option<String>,
    /// Sort by name, state, config, group or another key; `-KEY` reverses the order
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    sort: Option<String>,
    /// Only agents whose labels match, such as `env=prod`
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// Only agents with this text in their name, uid, type or version
    #[arg(short = 'q', long = "query", value_name = "TEXT")]
    text: Option<String>,
    /// Only agents in this state: connected, stale or disconnected
    #[arg(long, value_enum, hide_possible_values = true)]
    state: Option<AgentStateArg>,
    /// Only agents of this group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    #[command(flatten)]
    limit: LimitArgs,
}

/// The connection state of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum AgentStateArg {
    /// The agent has a session and an open connection.
    Connected,
    /// The agent has been silent for too long, or its node failed.
    Stale,
    /// The agent has no session.
    Disconnected,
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

/// Options that show one report instead of the overview.
#[derive(Debug, Clone, Copy, Args)]
#[group(multiple = false)]
struct PartArgs {
    /// Show the effective configuration, with secrets redacted
    #[arg(long)]
    effective_config: bool,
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
        AgentsCommand::Watch(filter) => list(context, filter, WatchArgs { watch: true }).await,
        AgentsCommand::Show(args) => show(context, args).await,
        AgentsCommand::History(args) => history::run(context, args).await,
        AgentsCommand::Restart(args) => {
            instruct::run(context, RequestedAction::Restart { pace: args.pace }, args.instruct).await
        }
        AgentsCommand::Push(args) => instruct::run(context, RequestedAction::PushConfig, args).await,
        AgentsCommand::Message(args) => {
            let action = RequestedAction::Message {
                capability: args.capability,
                message_type: args.message_type,
                data: args.data.into_bytes(),
            };
            instruct::run(context, action, args.instruct).await
        }
        AgentsCommand::Adopt(args) => adopt::run(context, args).await,
        AgentsCommand::Label(args) => manage::label(context, args).await,
        AgentsCommand::Onboard(args) => onboard::run(context, args).await,
        AgentsCommand::Forget(args) => manage::forget(context, args).await,
    }
}

async fn list(context: &CommandContext, filter: FilterArgs, watch: WatchArgs) -> Result<(), CliError> {
    let state = filter.state.map(|state| match state {
        AgentStateArg::Connected => "connected",
        AgentStateArg::Stale => "stale",
        AgentStateArg::Disconnected => "disconnected",
    });
    let (selector, text) = (filter.selector.as_deref(), filter.text.as_deref());
    let call = Call::get(&["agents"])
        .with("selector", selector)
        .with("q", text)
        .with("filter", filter.expression.as_ref())
        .with("sort", filter.sort.as_ref())
        .with("state", state)
        .with("group", filter.group.as_ref());
    let is_filtered = filter.expression.is_some() || selector.is_some() || text.is_some() || state.is_some();
    let fetch = async || {
        let call = call.clone();
        let request = context.client.old_pages(call, "items", filter.limit.limit);
        let mut list = request.await?;
        if items(&list, "items").is_empty() && context.client.region.is_none() {
            // Fail if the group does not exist, because an empty list would hide a typo in its name.
            if let Some(group) = &filter.group {
                context.client.get(Call::get(&["groups", group])).await?;
            }
            if context.output.is_human_readable() {
                let is_filtered = is_filtered || filter.group.is_some();
                list["hint"] = empty_list_hint(context, selector, is_filtered).await.into();
            }
        }
        Ok(list)
    };
    let events = watch::agent_events().with("filter", filter.expression.as_ref());
    crate::client::legacy::old_watch_events(context, watch, events, list::VIEW, fetch).await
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
    let cluster = context.client.get(Call::get(&["cluster"])).await;
    let cluster = cluster.unwrap_or_default();
    let address = items(&cluster, "nodes").iter().find_map(|node| text_at(node, "/opamp_address"));
    let address = address.unwrap_or_else(|| "`opamp.listen`".to_owned());
    format!("agents connect to {address}; see docs/clients.md, or try `ampora simulate agents`")
}

async fn show(context: &CommandContext, args: ShowArgs) -> Result<(), CliError> {
    let uid = args.agent.uid(context).await?;
    let mut path = vec!["agents", &uid];
    let PartArgs { effective_config, health, components } = args.part;
    let view = if effective_config {
        path.push("effective-config");
        bodies::EFFECTIVE_CONFIG
    } else if health {
        path.push("health");
        bodies::HEALTH
    } else if components {
        path.push("components");
        bodies::COMPONENTS
    } else {
        card::VIEW
    };
    let fetch = async || context.client.get(Call::get(&path)).await;
    let events = watch::agent_events().with("uids", Some(&uid));
    crate::client::legacy::old_watch_events(context, args.watch, events, view, fetch).await
}
