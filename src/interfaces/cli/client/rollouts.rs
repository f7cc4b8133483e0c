//! `ampora rollouts`: starts, shows and controls rollouts, which move a group of agents to another configuration
//! version.

mod advance;
mod data;
mod stages;
mod start;

use std::path::PathBuf;

use ampora_api_types::endpoint::Endpoint;
use ampora_api_types::rollouts::{
    CANCEL_ROLLOUT, LIST_ROLLOUTS, PAUSE_ALL_ROLLOUTS, PAUSE_ROLLOUT, RESUME_ROLLOUT, ROLL_BACK_ROLLOUT, RollbackQuery,
    Rollout, RolloutCounts, RolloutList, RolloutListQuery, RolloutState, SHOW_ROLLOUT,
};
use clap::Subcommand;

use super::args::{LimitArgs, WatchArgs, described, parse_name};
use super::cells::{age, cell, optional, spaced};
use super::effect::{self, DRY_RUN_NOTICE, Run};
use super::groups::FileArgs;
use super::output::Renderers;
use super::table::Table;
use super::text::{RenderOptions, agents_text, card};
use super::{CommandContext, watch};
use crate::CliError;

/// The subcommands of `ampora rollouts`.
#[derive(Debug, Subcommand)]
pub enum RolloutsCommand {
    /// Roll out a version to a group in stages
    #[command(after_help = "\
Without --stages and --plan, the rollout follows the group's standing plan or pace. A plan file may also set `start_at`.
--watch ends with the rollout, and exits with 1 unless it has succeeded.

Examples:
  ampora rollouts start prod --config edge@7 --stages 10,50,100 --soak 30m --watch
  ampora rollouts start prod --config edge@7 --plan nightly.yaml --dry-run")]
    Start(start::StartArgs),
    /// List rollouts, newest first
    List(ListArgs),
    /// Show the progress of a rollout and the errors of failed agents
    #[command(after_help = "--watch ends with the rollout, and exits with 1 unless it has succeeded.")]
    Show(ShowArgs),
    /// Make no further offers; agents that were sent the version keep it
    Pause(PauseArgs),
    /// Resume a paused rollout; its gates count from zero
    Resume(IdArgs),
    /// Return every agent that was sent the version to what it ran before
    Rollback(RollbackArgs),
    /// End the current stage or batch and open the next one, or start a scheduled rollout now
    Advance(advance::AdvanceArgs),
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
            Self::Pause(args) => args.file.config.take(),
            Self::Show(ShowArgs { rollout: args, .. })
            | Self::Resume(args)
            | Self::Rollback(RollbackArgs { rollout: args, .. })
            | Self::Advance(advance::AdvanceArgs { rollout: args, .. })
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
    #[arg(long, value_parser = described(RolloutState::ALL.iter().map(|state| (state.as_str(), state.description()))))]
    state: Option<String>,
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

/// Arguments of `rollouts pause`.
#[derive(Debug, clap::Args)]
pub struct PauseArgs {
    /// Rollout
    #[arg(required_unless_present = "all")]
    id: Option<u64>,
    /// Pause every open rollout
    #[arg(long, conflicts_with = "id")]
    all: bool,
    #[command(flatten)]
    file: FileArgs,
}

/// Arguments of `rollouts rollback`.
#[derive(Debug, clap::Args)]
pub struct RollbackArgs {
    #[command(flatten)]
    rollout: IdArgs,
    /// Only show the effect, with the differences in the files
    #[arg(long)]
    dry_run: bool,
}

/// The id of a rollout.
#[derive(Debug, clap::Args)]
pub struct IdArgs {
    /// Rollout
    id: u64,
    #[command(flatten)]
    file: FileArgs,
}

const LIST: Renderers<RolloutList> = Renderers {
    text: |list, options| {
        table(list, options).render("no rollouts: `ampora groups put GROUP --config NAME` starts one")
    },
    names: |list| list.items.iter().map(|rollout| rollout.id.clone()).collect(),
};

const PAUSED: Renderers<RolloutList> = Renderers {
    text: |list, options| table(list, options).render("no rollout needed to be paused"),
    names: LIST.names,
};

const DETAILS: Renderers<Rollout> = Renderers { text: details_text, names: |rollout| vec![rollout.id.clone()] };

const DRY_RUN: Renderers<Rollout> = Renderers {
    text: |rollout, _| effect::optional_text(rollout.effect.as_ref(), Run::Dry) + DRY_RUN_NOTICE,
    names: DETAILS.names,
};

pub(super) async fn run(context: &CommandContext, command: RolloutsCommand) -> Result<(), CliError> {
    match command {
        RolloutsCommand::List(args) => {
            let query = RolloutListQuery { group: args.group, state: args.state, ..RolloutListQuery::default() };
            let fetch = async || context.client.list(LIST_ROLLOUTS.call().query(&query), args.limit.limit).await;
            watch::show(context, args.watch, LIST, fetch).await
        }
        RolloutsCommand::Start(args) => start::run(context, args).await,
        RolloutsCommand::Show(args) => show(context, &args.rollout.id.to_string(), args.watch).await,
        RolloutsCommand::Advance(args) => advance::run(context, args).await,
        RolloutsCommand::Cancel(args) => steer(context, args.id, CANCEL_ROLLOUT).await,
        RolloutsCommand::Pause(args) => match args.id {
            Some(id) => steer(context, id, PAUSE_ROLLOUT).await,
            None => context.show(&context.client.call(PAUSE_ALL_ROLLOUTS.call()).await?, PAUSED),
        },
        RolloutsCommand::Resume(args) => steer(context, args.id, RESUME_ROLLOUT).await,
        RolloutsCommand::Rollback(RollbackArgs { rollout, dry_run }) => {
            let query = RollbackQuery { dry_run: dry_run.then_some(true) };
            let reply = context.client.call(ROLL_BACK_ROLLOUT.at([&rollout.id.to_string()]).query(&query)).await?;
            context.show(&reply, if dry_run { DRY_RUN } else { DETAILS })
        }
    }
}

/// Shows a rollout. With `--watch`, follows it to its end, and fails unless it has succeeded.
async fn show(context: &CommandContext, id: &str, watch: WatchArgs) -> Result<(), CliError> {
    let fetch = async || context.client.call(SHOW_ROLLOUT.at([id])).await;
    if !watch.watch {
        return context.show_list(&fetch().await?, DETAILS);
    }
    let ended = watch::show_until(context, DETAILS, fetch, |rollout| rollout.ended_at.is_some()).await?;
    ended.as_ref().and_then(failure_text).map_or(Ok(()), |text| Err(CliError::Failed(text)))
}

/// Says how an ended rollout fell short, or returns `None` if it has succeeded.
fn failure_text(rollout: &Rollout) -> Option<String> {
    let stranded = stranded_text(&rollout.counts).map(|text| format!(": {text}")).unwrap_or_default();
    let text = format!("rollout {} ended as {}{stranded}", cell(&rollout.id), spaced(&rollout.state));
    (rollout.state != RolloutState::Succeeded).then_some(text)
}

async fn steer(context: &CommandContext, id: u64, endpoint: Endpoint<1, Rollout, (), ()>) -> Result<(), CliError> {
    context.show(&context.client.call(endpoint.at([&id.to_string()])).await?, DETAILS)
}

/// Returns the line that names the command which follows a rollout. `region` is its cluster, if that is another one.
pub(super) fn follow_hint(id: &str, region: Option<&str>) -> String {
    let region = region.map(|region| format!(" --region {}", cell(region))).unwrap_or_default();
    format!("follow it with: ampora rollouts show {}{region} --watch\n", cell(id))
}

/// Names the command that lists the agents on which a rollout failed.
pub(super) fn failed_agents_hint(id: &str) -> String {
    format!("`ampora agents list --filter failed_in={}` lists the failed agents", cell(id))
}

/// Returns the number of failed agents. As in a group, it includes those that the version made unhealthy.
fn failed_count(counts: &RolloutCounts) -> u32 {
    counts.failed.saturating_add(counts.unhealthy)
}

fn stranded_text(counts: &RolloutCounts) -> Option<String> {
    let agents = agents_text(counts.stranded as usize);
    (counts.stranded > 0).then(|| format!("{agents} could not return to an earlier configuration"))
}

/// Returns the lines that count the agents. Only `confirmed` is shown if it is zero.
fn count_lines(counts: &RolloutCounts) -> Vec<(&'static str, String)> {
    let agents = |count: u32| agents_text(count as usize);
    let mut lines = vec![("confirmed", format!("{} of {}", counts.confirmed, agents(counts.agents)))];
    match (failed_count(counts), counts.unhealthy) {
        (0, _) => {}
        (failed, 0) => lines.push(("failed", agents(failed))),
        (failed, unhealthy) => lines.push(("failed", format!("{} ({unhealthy} unhealthy)", agents(failed)))),
    }
    lines.extend((counts.silent > 0).then(|| ("silent", agents(counts.silent))));
    lines.extend(stranded_text(counts).map(|text| ("stranded", text)));
    lines
}

fn table<'a>(list: &'a RolloutList, options: &RenderOptions) -> Table<'a, Rollout> {
    Table::new(&list.items, options)
        .regions(list.incomplete.as_deref(), |rollout| rollout.region.as_ref())
        .column("ID", |rollout| &rollout.id)
        .column("GROUP", |rollout| &rollout.group)
        .column("VERSION", |rollout| &rollout.to)
        .column("STATE", |rollout| spaced(&rollout.state))
        .column("CONFIRMED", |rollout| format!("{} of {}", rollout.counts.confirmed, rollout.counts.agents))
        .column("FAILED", |rollout| failed_count(&rollout.counts))
        .column("STARTED", |rollout| age(&rollout.started_at, options.now))
        .wide("BY", |rollout| &rollout.started_by)
        .wide("FROM", |rollout| optional(rollout.from.as_ref()))
        .wide("PLAN", |rollout| &rollout.plan)
        .wide("ENDED", |rollout| optional(rollout.ended_at.as_ref().map(|at| age(at, options.now))))
}

fn details_text(rollout: &Rollout, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("rollout", cell(&rollout.id)),
        ("group", cell(&rollout.group)),
        ("version", cell(&rollout.to)),
        ("before", optional(rollout.from.as_ref())),
        ("plan", cell(&rollout.plan)),
        ("state", spaced(&rollout.state)),
    ];
    lines.extend(rollout.renewed_secrets.iter().map(|secret| ("new value of", cell(secret))));
    lines.extend(rollout.region.as_ref().map(|region| ("cluster", cell(region))));
    lines.extend(rollout.reason.as_ref().map(|reason| ("reason", cell(reason))));
    lines.extend(rollout.until.as_ref().map(|until| ("until", cell(until))));
    lines.extend(stages::plan_lines(rollout));
    lines.push(("started", format!("{} by {}", age(&rollout.started_at, options.now), cell(&rollout.started_by))));
    lines.extend(rollout.ended_at.as_ref().map(|at| ("ended", age(at, options.now))));
    lines.extend(count_lines(&rollout.counts));
    lines.extend(data::lines(rollout));
    // The ids of another cluster mean nothing to this cluster.
    if rollout.region.is_none() {
        let failed = (failed_count(&rollout.counts) > 0).then(|| failed_agents_hint(&rollout.id));
        let again = (!rollout.stopped_teams.is_empty())
            .then(|| format!("`ampora groups lift {}` offers the version to all teams again", cell(&rollout.group)));
        lines.extend(failed.into_iter().chain(again).chain(data::hints(rollout)).map(|hint| ("hint", hint)));
    }
    let failures = Table::new(&rollout.failures, options)
        .column("AGENTS", |failure| failure.agents)
        .column("EXAMPLE", |failure| optional(data::example(failure.example_name.as_deref(), &failure.examples)))
        .multiline("MESSAGE", |failure| &failure.message);
    let effect = rollout.effect.as_ref().map(|effect| format!("\n{}", effect::text(effect, Run::Real)));
    [
        card(&lines),
        stages::progress_table(rollout, options),
        data::table(rollout, options),
        failures.render_as_section(),
        effect.unwrap_or_default(),
    ]
    .concat()
}

#[cfg(test)]
mod tests;
