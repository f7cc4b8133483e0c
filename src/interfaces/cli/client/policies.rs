//! `ampora admin policies`: manages the rules that warn about a change of a group, or refuse it.

use std::net::Ipv6Addr;
use std::sync::Arc;

use ampora_api_types::policies::{
    DELETE_POLICY, LIST_POLICIES, NewPolicy, PUT_POLICY, Policy, PolicyLibrary, PolicyList, PolicyListQuery,
    PolicyMode, PutPolicyQuery, SHOW_POLICY, SHOW_POLICY_LIBRARY,
};
use clap::Subcommand;

use super::CommandContext;
use super::args::{LimitArgs, one_of, parse_name};
use super::cells::{cell, joined};
use super::effect::DRY_RUN_NOTICE;
use super::error::ClientError;
use super::output::Renderers;
use super::table::Table;
use super::teams::{self, TeamArgs};
use super::text::{card, escape_lines};
use crate::{CliError, print};

/// The subcommands of `ampora admin policies`.
#[derive(Debug, Subcommand)]
pub enum PoliciesCommand {
    /// List policies and the groups that break them
    List {
        /// Only try the policies on this group
        #[arg(long, value_parser = parse_name)]
        group: Option<String>,
        #[command(flatten)]
        limit: LimitArgs,
    },
    /// Show a policy, and the lines that break it
    Show {
        /// Policy
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Save one of the policies that come with Ampora; without a name, list them
    #[command(after_help = "\
Examples:
  ampora admin policies install verified-tls
  ampora admin policies install allowed-destinations --allow otlp.example.com,.corp.example --mode warn")]
    Install {
        /// Policy
        #[arg(value_parser = parse_name)]
        name: Option<String>,
        /// Save it under this name, which must be unique across teams
        #[arg(long = "as", value_name = "NAME", value_parser = parse_name, requires = "name")]
        saved_as: Option<String>,
        /// Hosts or types of components that the policy allows
        #[arg(long, value_name = "LIST", value_delimiter = ',', requires = "name")]
        allow: Vec<String>,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Create or replace a policy, and list the groups that break it
    #[command(after_help = "\
The expression is in CEL, and sees group, config, components and change.

Example:
  ampora admin policies put no-debug --expression 'components.all(c, c.type != \"debug\")' \\
    --message 'The debug exporter prints records to the log.' --groups 'group.name.startsWith(\"prod\")'")]
    Put {
        /// Policy; created if it does not exist
        #[arg(value_parser = parse_name)]
        name: String,
        /// Condition that must be true
        #[arg(long, value_name = "CEL")]
        expression: Arc<str>,
        /// Text for whoever breaks the policy
        #[arg(long, value_name = "TEXT")]
        message: Arc<str>,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Delete a policy
    Delete {
        /// Policy
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

/// The options of the commands that save a policy.
#[derive(Debug, clap::Args)]
pub struct CommonArgs {
    /// Consequence of a violation [default: deny, or the mode that an installed policy proposes]
    #[arg(long, value_parser = one_of(PolicyMode::ALL, |mode| mode.as_str()), requires = "name")]
    mode: Option<PolicyMode>,
    /// Condition that selects the groups [default: all]
    #[arg(long, value_name = "CEL", requires = "name")]
    groups: Option<Arc<str>>,
    /// Only list the groups that would break the policy
    #[arg(long, requires = "name")]
    dry_run: bool,
    #[command(flatten)]
    team: TeamArgs,
}

const LIST: Renderers<PolicyList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |policy| &policy.name)
            .teams(|policy| policy.team.as_ref())
            .column("MODE", |policy| policy.mode)
            .column("BROKEN BY", |policy| joined(policy.violations.iter().map(|violation| &violation.group), ", "))
            .column("MESSAGE", |policy| &policy.message)
            .render("there are no policies: `ampora admin policies install` lists those that come with Ampora")
    },
    names: |list| list.items.iter().map(|policy| cell(&policy.name)).collect(),
};

const LIBRARY: Renderers<PolicyLibrary> = Renderers {
    text: |library, options| {
        Table::new(&library.items, options)
            .column("NAME", |policy| &policy.name)
            .column("MODE", |policy| policy.mode)
            .column("RULE", |policy| &policy.summary)
            .render("this node has no policies to install")
    },
    names: |library| library.items.iter().map(|policy| cell(&policy.name)).collect(),
};

const DETAILS: Renderers<Policy> = Renderers {
    text: |policy, _| {
        let violations = policy.violations.iter().map(|violation| {
            let details =
                [violation.place(), violation.error.as_ref().map(|error| format!("cannot be evaluated: {error}"))];
            cell(joined([violation.group.to_string()].into_iter().chain(details.into_iter().flatten()), ", "))
        });
        let violations = violations.reduce(|lines, line| format!("{lines}\n{line}"));
        let lines = [
            Some(("name", cell(&policy.name))),
            teams::line(policy.team.as_ref()),
            Some(("mode", cell(policy.mode))),
            Some(("expression", escape_lines(policy.expression.trim_end()))),
            policy.groups.as_ref().map(|groups| ("groups", cell(groups))),
            Some(("message", cell(&policy.message))),
            Some(("broken by", violations.unwrap_or_else(|| "no group".to_owned()))),
        ];
        card(&Vec::from_iter(lines.into_iter().flatten()))
    },
    names: |policy| vec![cell(&policy.name)],
};

pub(super) async fn run(context: &CommandContext, command: PoliciesCommand) -> Result<(), CliError> {
    match command {
        PoliciesCommand::List { group, limit } => {
            context
                .list(LIST_POLICIES.call().query(&PolicyListQuery { group, ..Default::default() }), limit.limit, LIST)
                .await
        }
        PoliciesCommand::Show { name } => context.show(&context.client.call(SHOW_POLICY.at([&name])).await?, DETAILS),
        PoliciesCommand::Install { name, saved_as, allow, common } => {
            let library = context.client.call(SHOW_POLICY_LIBRARY.call()).await?;
            let Some(name) = name else { return context.show(&library, LIBRARY) };
            let policy = from_library(&library.body, &name, &allow).map_err(ClientError::Usage)?;
            save(context, &saved_as.unwrap_or(name), policy, common).await
        }
        PoliciesCommand::Put { name, expression, message, common } => {
            let policy = NewPolicy { expression, message, mode: PolicyMode::Deny, groups: None, team: None };
            save(context, &name, policy, common).await
        }
        PoliciesCommand::Delete { name } => context.delete(DELETE_POLICY.at([&name]).request, &name).await,
    }
}

fn from_library(library: &PolicyLibrary, name: &str, allowed: &[String]) -> Result<NewPolicy, String> {
    let unknown = || format!("choose one of {}", joined(library.items.iter().map(|policy| &policy.name), ", "));
    let policy = library.items.iter().find(|policy| *policy.name == *name).ok_or_else(unknown)?;
    if name == "allowed-destinations"
        && let Some(wrong) = allowed.iter().find(|host| !can_match_host(host))
    {
        return Err(format!(
            "{} matches no host: write a host or .DOMAIN in lower case, without scheme or port",
            cell(wrong)
        ));
    }
    match (&policy.allowed, allowed) {
        (Some(what), []) => Err(format!("{name} needs --allow with {}", cell(what))),
        (None, [_, ..]) => Err(format!("{name} takes no --allow")),
        _ => Ok(policy.with_allowed(allowed)),
    }
}

fn can_match_host(allowed: &str) -> bool {
    let name = allowed.strip_prefix("*.").unwrap_or(allowed);
    let is_name = !name.is_empty() && !name.contains([':', '/', '*', '$', ' ']);
    (is_name || allowed.parse::<Ipv6Addr>().is_ok()) && !allowed.contains(char::is_uppercase)
}

async fn save(context: &CommandContext, name: &str, policy: NewPolicy, args: CommonArgs) -> Result<(), CliError> {
    let policy =
        NewPolicy { mode: args.mode.unwrap_or(policy.mode), groups: args.groups, team: args.team.team, ..policy };
    let query = PutPolicyQuery { dry_run: args.dry_run.then_some(true) };
    context.show(&context.client.call(PUT_POLICY.at([name]).query(&query).body(&policy)).await?, DETAILS)?;
    if args.dry_run && context.output.is_human_readable() { print(DRY_RUN_NOTICE) } else { Ok(()) }
}
