//! `ampora rollouts`: starts, shows and controls rollouts, which move a group of agents to another configuration
//! version.

mod stages;
mod start;

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};
use http::Method;
use serde_json::Value;

use super::CommandContext;
use super::args::{LimitArgs, WatchArgs, parse_name};
use super::groups::FileArgs;
use super::legacy::Call;
use super::output::Renderers;
use super::regions::scope::list_table;
use super::text::{RenderOptions, age, card, cell, items, number, table, text_at, version};
use crate::CliError;

/// The subcommands of `ampora rollouts`.
#[derive(Debug, Subcommand)]
pub enum RolloutsCommand {
    /// Roll out a version to a group in stages
    #[command(after_help = "\
Examples:
  ampora rollouts start prod --config edge@7 --stages 10,50,100 --soak 30m --watch
  ampora rollouts start prod --config edge@7 --plan nightly.yaml --dry-run")]
    Start(start::StartArgs),
    /// List rollouts, newest first
    List(ListArgs),
    /// Show the progress of a rollout and the errors of failed agents
    Show(ShowArgs),
    /// Make no further offers; agents that were sent the version keep it
    Pause(IdArgs),
    /// Resume a paused rollout; its gates count from zero
    Resume(IdArgs),
    /// Return every agent to the previous version
    Rollback(IdArgs),
    /// End the current stage and open the next one, or start a scheduled rollout now
    Advance(IdArgs),
    /// Withdraw a rollout that has made no offer yet
    Cancel(IdArgs),
}

impl RolloutsCommand {
    /// Takes the path of the node's configuration file from `--config`. Returns `None` for `start`, where that option
    /// names the configuration to roll out instead.
    pub(super) fn take_config_file(&mut self) -> Option<PathBuf> {
        match self {
            Self::Start(_) => None,
            Self::List(args) => args.file.config.take(),
            Self::Show(ShowArgs { rollout: args, .. })
            | Self::Pause(args)
            | Self::Resume(args)
            | Self::Rollback(args)
            | Self::Advance(args)
            | Self::Cancel(args) => args.file.config.take(),
        }
    }
}

/// Arguments of `rollouts list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only rollouts of this group
    #[arg(long, value_parser = parse_name)]
    group: Option<String>,
    /// Only rollouts in this state
    #[arg(long)]
    state: Option<State>,
    #[command(flatten)]
    limit: LimitArgs,
    #[command(flatten)]
    file: FileArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Arguments of `rollouts show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    #[command(flatten)]
    rollout: IdArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// The id of a rollout.
#[derive(Debug, clap::Args)]
pub struct IdArgs {
    /// Rollout
    id: u64,
    #[command(flatten)]
    file: FileArgs,
}

/// States of rollouts as REST names them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub(crate) enum State {
    /// It has not started
    Scheduled,
    /// Agents are offered the version
    Running,
    /// Every agent has answered, and failures still count
    Soaking,
    /// It waits for its change window or an operator
    Waiting,
    /// An operator or a gate stopped further offers
    Paused,
    /// Agents are returning to the previous version
    RollingBack,
    /// The group runs the version
    Succeeded,
    /// The group runs the previous version
    RolledBack,
    /// It was withdrawn, or its group was deleted or unassigned
    Cancelled,
    /// A later rollout took its place
    Replaced,
}

const LIST: Renderers<serde_json::Value> = Renderers {
    text: list_text,
    names: |response| {
        let items = items(response, "items").iter();
        items.map(|item| cell(item, "/id")).collect()
    },
};

const DETAILS: Renderers<serde_json::Value> =
    Renderers { text: details_text, names: |response| vec![cell(response, "/id")] };

pub(super) async fn run(context: &CommandContext, command: RolloutsCommand) -> Result<(), CliError> {
    match command {
        RolloutsCommand::List(args) => {
            let state = args.state.and_then(|state| state.to_possible_value());
            let call = Call::get(&["rollouts"])
                .with("group", args.group.as_ref())
                .with("state", state.as_ref().map(|state| state.get_name()));
            let fetch = async || {
                let call = call.clone();
                context.client.old_pages(call, "items", args.limit.limit).await
            };
            super::legacy::old_watch(context, args.watch, LIST, fetch).await
        }
        RolloutsCommand::Start(args) => start::run(context, args).await,
        RolloutsCommand::Show(args) => show(context, &args.rollout.id.to_string(), args.watch).await,
        RolloutsCommand::Advance(args) => post_action(context, args.id, "advance").await,
        RolloutsCommand::Cancel(args) => post_action(context, args.id, "cancel").await,
        RolloutsCommand::Pause(args) => post_action(context, args.id, "pause").await,
        RolloutsCommand::Resume(args) => post_action(context, args.id, "resume").await,
        RolloutsCommand::Rollback(args) => post_action(context, args.id, "rollback").await,
    }
}

async fn show(context: &CommandContext, id: &str, watch: WatchArgs) -> Result<(), CliError> {
    let fetch = async || context.client.get(Call::get(&["rollouts", id])).await;
    super::legacy::old_watch(context, watch, DETAILS, fetch).await
}

async fn post_action(context: &CommandContext, id: u64, action: &str) -> Result<(), CliError> {
    let id = id.to_string();
    let call = Call::new(Method::POST, &["rollouts", &id, action]);
    let response = context.client.old_call(call).await?.body;
    context.old_show(&response, DETAILS)
}

/// Formats the state of a rollout, with spaces instead of underscores.
fn state_text(rollout: &Value) -> String {
    cell(rollout, "/state").replace('_', " ")
}

fn confirmed_text(rollout: &Value) -> String {
    let (confirmed, agents) = (number(rollout, "/counts/confirmed"), number(rollout, "/counts/agents"));
    format!("{confirmed} of {agents}")
}

/// Counts the agents that reported a failure or stayed unhealthy.
fn failed_count(rollout: &Value) -> u64 {
    number(rollout, "/counts/failed") + number(rollout, "/counts/unhealthy")
}

fn list_text(response: &Value, options: &RenderOptions) -> String {
    let mut head = vec!["ID", "GROUP", "VERSION", "STATE", "CONFIRMED", "FAILED", "STARTED"];
    if options.is_wide {
        head.extend(["BY", "FROM", "PLAN", "ENDED"]);
    }
    let rows = items(response, "items").iter().map(|item| {
        let mut row = vec![
            cell(item, "/id"),
            cell(item, "/group"),
            version(item, "/to"),
            state_text(item),
            confirmed_text(item),
            failed_count(item).to_string(),
            age(item, "/started_at", options.now_ms),
        ];
        if options.is_wide {
            row.extend([
                cell(item, "/started_by"),
                version(item, "/from"),
                cell(item, "/plan"),
                age(item, "/ended_at", options.now_ms),
            ]);
        }
        row
    });
    let empty = "no rollouts: `ampora groups put GROUP --config NAME` starts one";
    list_table(response, &head, rows.collect(), empty)
}

fn details_text(rollout: &Value, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("rollout", cell(rollout, "/id")),
        ("group", cell(rollout, "/group")),
        ("version", version(rollout, "/to")),
        ("before", version(rollout, "/from")),
        ("plan", cell(rollout, "/plan")),
        ("state", state_text(rollout)),
    ];
    lines.extend(text_at(rollout, "/region").map(|region| ("cluster", region)));
    lines.extend(text_at(rollout, "/reason").map(|reason| ("reason", reason)));
    lines.extend(text_at(rollout, "/until").map(|until| ("until", until)));
    lines.extend(stages::plan_lines(rollout));
    let author = cell(rollout, "/started_by");
    let started = age(rollout, "/started_at", options.now_ms);
    lines.push(("started", format!("{started} by {author}")));
    if text_at(rollout, "/ended_at").is_some() {
        lines.push(("ended", age(rollout, "/ended_at", options.now_ms)));
    }
    lines.push(("confirmed", format!("{} agents", confirmed_text(rollout))));
    let problems = [("failed", "/counts/failed"), ("unhealthy", "/counts/unhealthy"), ("silent", "/counts/silent")];
    let problems = problems.map(|(label, pointer)| (label, number(rollout, pointer)));
    let problems = problems.into_iter().filter(|(_, count)| *count > 0);
    lines.extend(problems.map(|(label, count)| (label, count.to_string())));
    let text = card(&lines) + &stages::progress_table(rollout);
    let failures = items(rollout, "failures");
    if failures.is_empty() {
        return text;
    }
    let rows = failures
        .iter()
        .map(|failure| vec![cell(failure, "/agents"), cell(failure, "/examples/0"), cell(failure, "/message")]);
    let head = ["AGENTS", "EXAMPLE", "MESSAGE"];
    format!("{text}\n{}", table(&head, rows.collect(), ""))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now_ms: 60_000 };

    fn rollout() -> Value {
        json!({
            "id": "42", "group": "prod", "state": "rolling_back", "plan": "slow-start",
            "from": {"name": "edge", "version": 1}, "to": {"name": "edge", "version": 2},
            "reason": "3 agents failed", "until": null, "started_by": "ada", "ended_at": null,
            "started_at": "1970-01-01T00:00:00.000Z",
            "counts": {"agents": 10, "confirmed": 6, "failed": 2, "unhealthy": 1, "silent": 0},
            "failures": [{"agents": 2, "examples": ["u1", "u2"], "message": "no such exporter"}],
        })
    }

    #[test]
    fn details_include_the_errors_of_failed_agents() {
        assert_eq!(
            details_text(&rollout(), &OPTIONS),
            "rollout    42\n\
             group      prod\n\
             version    edge@2\n\
             before     edge@1\n\
             plan       slow-start\n\
             state      rolling back\n\
             reason     3 agents failed\n\
             started    60s ago by ada\n\
             confirmed  6 of 10 agents\n\
             failed     2\n\
             unhealthy  1\n\
             \n\
             AGENTS  EXAMPLE  MESSAGE\n\
             2       u1       no such exporter\n"
        );
    }

    #[test]
    fn list_has_one_line_per_rollout() {
        let text = list_text(&json!({"items": [rollout()]}), &OPTIONS);
        assert_eq!(
            text,
            "ID  GROUP  VERSION  STATE         CONFIRMED  FAILED  STARTED\n\
             42  prod   edge@2   rolling back  6 of 10    3       60s ago\n"
        );
        assert!(list_text(&json!({"items": []}), &OPTIONS).contains("ampora groups put"));
    }
}
