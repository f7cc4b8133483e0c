//! `ampora rollouts`: shows and controls rollouts, which move a group to another revision.

mod back;
mod data;
mod history;
mod promote;
mod stages;
pub(super) mod start;
mod steps;

use ampora_api_types::change_requests::ChangeRequestList;
use ampora_api_types::client::Reply;
use ampora_api_types::groups::{RETRY_GROUP, RetryGroup, RevisionRef, SHOW_GROUP};
use ampora_api_types::rollouts::{
    LIST_ROLLOUTS, PAUSE_ALL_ROLLOUTS, PAUSE_ROLLOUT, RESUME_ROLLOUT, Rollout, RolloutCounts, RolloutList,
    RolloutListQuery, RolloutState, SHOW_ROLLOUT,
};
use ampora_base::clock::SystemClock;
use ampora_time::Clock;
use clap::Subcommand;
use serde::Deserialize;

use self::steps::StepLog;
use super::args::{LimitArgs, WatchArgs, described, parse_name};
use super::cells::{age, cell, optional, spaced};
use super::change::{DropArgs, EffectArgs, OverrideArgs};
use super::change_requests::{self, ChangeRequestsCommand};
use super::effect::{self, DRY_RUN_NOTICE, Run};
use super::error::ClientError;
use super::output::{Renderers, print_note};
use super::table::Table;
use super::text::{RenderOptions, agents_text, card};
use super::watch::WholeResponses;
use super::{CommandContext, groups, watch};
use crate::{CliError, print};

/// The subcommands of `ampora rollouts`.
#[derive(Debug, Subcommand)]
pub enum RolloutsCommand {
    /// List the open change requests, and then rollouts, newest first
    List(ListArgs),
    /// Show the progress of a group's latest rollout, and the errors of failed agents
    #[command(after_help = "--watch prints a line for each step, and exits with 1 unless the rollout has succeeded.")]
    Show(ShowArgs),
    /// List the revisions of a group, or show the difference between two
    #[command(after_help = "\
Examples:
  ampora rollouts history prod
  ampora rollouts history prod 7
  ampora rollouts history prod 3 7")]
    History(history::HistoryArgs),
    /// Make no further offers; agents that were sent the revision keep it
    Pause(PauseArgs),
    /// Resume a paused rollout, or accept the revision of a watched one
    Resume(TargetArgs),
    /// End the current stage and open the next one, or start a scheduled rollout now
    Promote(promote::PromoteArgs),
    /// Return all agents of a group to the previous revision at once, whatever its plan
    #[command(after_help = "\
Without an open rollout it asks first, because a gate may just have gone back.

Examples:
  ampora rollouts rollback prod
  ampora rollouts rollback prod --to-revision 5 --comment 'the new filter drops too much'
  ampora rollouts rollback prod --to-version edge@3 --dry-run")]
    Rollback(back::RollbackArgs),
    /// Roll out a blocked revision again
    Retry(RetryArgs),
    #[command(flatten)]
    Request(ChangeRequestsCommand),
}

/// Arguments of `rollouts list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only those of this group
    #[arg(long, value_parser = parse_name)]
    group: Option<String>,
    /// Only rollouts in this state
    #[arg(long, value_parser = described(RolloutState::ALL.iter().map(|state| (state.as_str(), state.description()))))]
    state: Option<String>,
    /// Only change requests
    #[arg(long, conflicts_with = "state")]
    requests: bool,
    /// With --requests: also list those that have ended
    #[arg(long, requires = "requests")]
    all: bool,
    #[command(flatten)]
    limit: LimitArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Arguments of `rollouts show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    #[command(flatten)]
    rollout: TargetArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Arguments of `rollouts pause`.
#[derive(Debug, clap::Args)]
pub struct PauseArgs {
    /// Group, or the id of a rollout
    #[arg(value_name = "GROUP", required_unless_present = "all", value_parser = parse_target)]
    target: Option<Target>,
    /// Pause every open rollout
    #[arg(long, conflicts_with = "target")]
    all: bool,
}

/// Arguments of `rollouts retry`.
#[derive(Debug, clap::Args)]
pub struct RetryArgs {
    /// Group
    #[arg(value_parser = parse_name)]
    group: String,
    #[command(flatten)]
    drop: DropArgs,
    #[command(flatten)]
    effect: EffectArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
}

/// The argument that names a rollout.
#[derive(Debug, clap::Args)]
pub struct TargetArgs {
    /// Group, or the id of a rollout
    #[arg(value_name = "GROUP", value_parser = parse_target)]
    target: Target,
}

/// A rollout, named by its id or by its group.
#[derive(Clone, Debug)]
enum Target {
    Id(u64),
    Group(String),
}

fn parse_target(text: &str) -> Result<Target, String> {
    text.parse().map(Target::Id).or_else(|_| parse_name(text).map(Target::Group))
}

impl Target {
    /// Returns the id, or that of the group's open rollout.
    async fn open_id(&self, context: &CommandContext) -> Result<String, ClientError> {
        let name = match self {
            Self::Id(id) => return Ok(id.to_string()),
            Self::Group(name) => name,
        };
        context.client.call(SHOW_GROUP.at([name])).await?.body.rollout.ok_or_else(|| {
            ClientError::UnresolvedName(format!(
                "{name} has no open rollout\nhint: `ampora rollouts history {name}` lists its revisions"
            ))
        })
    }

    /// Like [`Self::open_id`], but also finds a rollout whose revision an operator can accept after its success.
    async fn resumable_id(&self, context: &CommandContext) -> Result<String, ClientError> {
        if let Self::Group(name) = self
            && let Some(id) = context.client.call(SHOW_GROUP.at([name])).await?.body.latest_rollout
            && can_accept(&context.client.call(SHOW_ROLLOUT.at([&id])).await?.body)
        {
            return Ok(id);
        }
        self.open_id(context).await
    }

    /// Returns the id, or that of the group's newest rollout.
    async fn latest_id(&self, context: &CommandContext) -> Result<String, ClientError> {
        if let Self::Group(name) = self {
            let query = RolloutListQuery { group: Some(name.clone()), ..RolloutListQuery::default() };
            if let Some(newest) =
                context.client.list(LIST_ROLLOUTS.call().query(&query), Some(1)).await?.body.items.pop()
            {
                return Ok(newest.id);
            }
        }
        self.open_id(context).await
    }
}

/// A list of rollouts, to which the command may add the open change requests.
#[derive(Deserialize)]
struct Listing {
    #[serde(flatten)]
    rollouts: RolloutList,
    requests: Option<ChangeRequestList>,
}

const LIST: Renderers<Listing> = Renderers {
    text: |Listing { rollouts, requests }, options| {
        let requests = requests.as_ref().map(|list| (change_requests::LIST.text)(list, options) + "\n");
        let empty = "no rollouts: `ampora groups put GROUP --config NAME` starts one";
        requests.unwrap_or_default() + &table(rollouts, options).render(empty)
    },
    names: |listing| (PAUSED.names)(&listing.rollouts),
};

const PAUSED: Renderers<RolloutList> = Renderers {
    text: |list, options| table(list, options).render("no rollout needed to be paused"),
    names: |list| list.items.iter().map(|rollout| rollout.id.clone()).collect(),
};

const DETAILS: Renderers<Rollout> = Renderers { text: details_text, names: |rollout| vec![rollout.id.clone()] };

const DRY_RUN: Renderers<Rollout> = Renderers {
    text: |rollout, _| effect::optional_text(rollout.effect.as_ref(), Run::Dry) + DRY_RUN_NOTICE,
    names: DETAILS.names,
};

pub(super) async fn run(context: &CommandContext, command: RolloutsCommand) -> Result<(), CliError> {
    match command {
        RolloutsCommand::List(args) => list(context, args).await,
        RolloutsCommand::Show(args) => show(context, &args.rollout.target.latest_id(context).await?, args.watch).await,
        RolloutsCommand::History(args) => history::run(context, args).await,
        RolloutsCommand::Promote(args) => promote::run(context, args).await,
        RolloutsCommand::Pause(args) => match args.target {
            Some(target) => {
                let id = target.open_id(context).await?;
                context.show(&context.client.call(PAUSE_ROLLOUT.at([&id])).await?, DETAILS)
            }
            None => context.show(&context.client.call(PAUSE_ALL_ROLLOUTS.call()).await?, PAUSED),
        },
        RolloutsCommand::Resume(args) => {
            let id = args.target.resumable_id(context).await?;
            context.show(&context.client.call(RESUME_ROLLOUT.at([&id])).await?, DETAILS)
        }
        RolloutsCommand::Rollback(args) => back::run(context, args).await,
        RolloutsCommand::Retry(args) => {
            let call = RETRY_GROUP.at([&args.group]).query(&args.overrides.query(&args.effect));
            let reply =
                context.client.call(call.body(&RetryGroup { expected_drop: args.drop.expected_drop() })).await?;
            groups::show_change(context, &reply, &args.effect)
        }
        RolloutsCommand::Request(command) => change_requests::run(context, command).await,
    }
}

async fn list(context: &CommandContext, args: ListArgs) -> Result<(), CliError> {
    let client = &context.client;
    let limit = args.limit.limit;
    let fetch_requests = async || client.list(change_requests::list_call(args.all, args.group.clone()), limit).await;
    if args.requests {
        return watch::show(context, args.watch, change_requests::LIST, fetch_requests).await;
    }
    let is_local_table = context.output.is_human_readable() && client.region.is_none();
    // An unknown group is only a warning, because the rollouts of a deleted group can still be listed.
    if is_local_table
        && let Some(group) = &args.group
        && let Err(ClientError::Refused(refusal)) = client.call(SHOW_GROUP.at([group])).await
    {
        print_note(&format!("warning: {}", cell(&refusal.problem.detail)));
    }
    let query = RolloutListQuery { group: args.group.clone(), state: args.state, ..RolloutListQuery::default() };
    let fetch = async || {
        let mut reply: Reply<Listing> = client.list(LIST_ROLLOUTS.call().query(&query).returning(), limit).await?;
        if is_local_table
            && query.state.is_none()
            && let Some(requests) = fetch_requests().await.ok().filter(|reply| !reply.body.items.is_empty())
        {
            // Also store the requests in the JSON, because `--watch` deserializes the body from it again.
            reply.body.requests = Some(requests.body);
            reply.json["requests"] = requests.json;
        }
        Ok(reply)
    };
    watch::show(context, args.watch, LIST, fetch).await
}

/// Shows a rollout. With `--watch`, follows it to its end, and fails unless it has succeeded.
pub(super) async fn show(context: &CommandContext, id: &str, watch: WatchArgs) -> Result<(), CliError> {
    let fetch = async || context.client.call(SHOW_ROLLOUT.at([id])).await;
    if !watch.watch {
        return context.show_list(&fetch().await?, DETAILS);
    }
    let ended = show_steps(context, fetch, |rollout| rollout.ended_at.is_some()).await?;
    ended.as_ref().and_then(failure_text).map_or(Ok(()), |text| Err(CliError::Failed(text)))
}

/// Follows a rollout until it ends, is paused or rolled back, or has no agent to update. Returns an error message if it
/// was paused or rolled back, or ended without success.
pub(super) async fn follow(context: &CommandContext, id: &str) -> Result<Option<String>, CliError> {
    // Behind a load balancer, the call may reach a node that does not know the rollout yet.
    let fetch = async || context.client.call(SHOW_ROLLOUT.at([id]).consistent()).await;
    let is_final = |rollout: &Rollout| {
        let is_idle = rollout.counts.agents == 0 && rollout.waits_for_agent;
        rollout.ended_at.is_some()
            || matches!(rollout.state, RolloutState::Paused | RolloutState::RollingBack)
            || is_idle
    };
    let last = show_steps(context, fetch, is_final).await?;
    let last = last.ok_or_else(|| ClientError::Interrupted(": the rollouts go on".to_owned()))?;
    if last.ended_at.is_some() {
        return Ok(failure_text(&last));
    } else if last.state == RolloutState::Paused {
        return Ok(Some(format!("the rollout of {} is paused", title(&last))));
    } else if last.state == RolloutState::RollingBack {
        return Ok(Some(format!("{} is being rolled back", title(&last))));
    }
    let reason = "no agent that can run the version is connected";
    print_note(&format!("warning: {} has not been tried, because {reason}", title(&last)));
    Ok(None)
}

/// Prints a line for each step of a rollout until it is final, and then the errors of its agents. The formats for
/// programs get the whole response instead. Returns `None` after Ctrl-C.
async fn show_steps(
    context: &CommandContext,
    fetch: impl AsyncFn() -> Result<Reply<Rollout>, ClientError>,
    is_final: fn(&Rollout) -> bool,
) -> Result<Option<Rollout>, CliError> {
    if !context.output.is_human_readable() {
        return watch::show_until(context, WholeResponses::new(context, DETAILS), fetch, is_final).await;
    }
    let last = watch::show_until(context, StepLog::default(), fetch, is_final).await?;
    if let Some(rollout) = &last {
        print(&failures_table(rollout, &context.output.options(SystemClock.wall_time())))?;
    }
    Ok(last)
}

/// Names the revision of a rollout, such as `prod revision 7`.
fn title(rollout: &Rollout) -> String {
    cell(format_args!("{} {}", rollout.group, rollout.to.short_name()))
}

/// Returns the `GROUP` argument for a suggested command: the group's name, or the rollout's id if that name is a number
/// and would be parsed as an id.
fn argument(group: &str, id: &str) -> String {
    cell(if group.parse::<u64>().is_ok() { id } else { group })
}

/// Returns an error message for an ended rollout, or `None` if it has succeeded for all teams.
fn failure_text(rollout: &Rollout) -> Option<String> {
    if matches!(rollout.state, RolloutState::Succeeded | RolloutState::PartlyReverted)
        && !rollout.stopped_teams.is_empty()
    {
        return Some(format!("the rollout of {} has left out some teams", title(rollout)));
    }
    let stranded = stranded_text(&rollout.counts).map(|text| format!(": {text}")).unwrap_or_default();
    let text = format!("the rollout of {} ended as {}{stranded}", title(rollout), spaced(&rollout.state));
    (rollout.state != RolloutState::Succeeded).then_some(text)
}

/// Returns `true` if a resume would end the watch of a rollout, or give its revision to the agents that were reverted.
fn can_accept(rollout: &Rollout) -> bool {
    let keeps_agents_back = rollout.reverts.as_ref().is_some_and(|reverts| reverts.kept > 0);
    rollout.watch.is_some() || rollout.state == RolloutState::PartlyReverted && keeps_agents_back
}

/// Returns the line that names the command which follows a rollout. `region` is its cluster, if that is another one.
pub(super) fn follow_hint(group: &str, id: &str, region: Option<&str>) -> String {
    let region = region.map(|region| format!(" --region {}", cell(region))).unwrap_or_default();
    format!("follow it with: ampora rollouts show {}{region} --watch\n", argument(group, id))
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

/// Returns the lines that count the agents. Counts of zero are omitted, except for `up to date`.
fn count_lines(counts: &RolloutCounts) -> Vec<(&'static str, String)> {
    let agents = |count: u32| agents_text(count as usize);
    let mut lines = vec![("up to date", format!("{} of {}", counts.up_to_date, agents(counts.agents)))];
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
        .column("REVISION", |rollout| groups::revision_cell(&rollout.to))
        .column("STATE", |rollout| spaced(&rollout.state))
        .column("UP TO DATE", |rollout| format!("{} of {}", rollout.counts.up_to_date, rollout.counts.agents))
        .column("FAILED", |rollout| failed_count(&rollout.counts))
        .column("STARTED", |rollout| age(&rollout.started_at, options.now))
        .wide("BY", |rollout| &rollout.started_by)
        .wide("FROM", |rollout| optional(rollout.from.as_ref().map(RevisionRef::short_name)))
        .wide("PLAN", |rollout| &rollout.plan)
        .wide("ENDED", |rollout| optional(rollout.ended_at.as_ref().map(|at| age(at, options.now))))
}

fn details_text(rollout: &Rollout, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("rollout", cell(format_args!("{} {}", rollout.group, rollout.to.full_name()))),
        ("id", cell(&rollout.id)),
        ("before", optional(rollout.from.as_ref().map(RevisionRef::full_name))),
        ("plan", cell(&rollout.plan)),
        ("state", spaced(&rollout.state)),
    ];
    lines.extend(rollout.comment.as_ref().map(|comment| ("comment", cell(comment))));
    lines.extend(rollout.renewed_secrets.iter().map(|secret| ("new value of", cell(secret))));
    lines.extend(rollout.region.as_ref().map(|region| ("cluster", cell(region))));
    lines.extend(rollout.reason.as_ref().map(|reason| ("reason", cell(reason))));
    lines.extend(rollout.until.as_ref().map(|until| ("until", cell(until))));
    lines.extend(stages::plan_lines(rollout));
    lines.extend(rollout.one_way_reason.as_ref().map(|reason| ("one-way", cell(reason))));
    lines.push(("started", format!("{} by {}", age(&rollout.started_at, options.now), cell(&rollout.started_by))));
    lines.extend(rollout.ended_at.as_ref().map(|at| ("ended", age(at, options.now))));
    lines.extend(rollout.watch.as_ref().map(|watch| ("watch", steps::watch_text(rollout, watch))));
    lines.extend(count_lines(&rollout.counts));
    lines.extend(data::lines(rollout));
    lines.extend(hints(rollout).into_iter().map(|hint| ("hint", hint)));
    let effect = rollout.effect.as_ref().map(|effect| format!("\n{}", effect::text(effect, Run::Real)));
    [
        card(&lines),
        stages::progress_table(rollout, options),
        data::table(rollout, options),
        failures_table(rollout, options),
        effect.unwrap_or_default(),
    ]
    .concat()
}

/// Suggests the next commands.
fn hints(rollout: &Rollout) -> Vec<String> {
    // The ids of another cluster mean nothing to this cluster.
    if rollout.region.is_some() {
        return Vec::new();
    }
    let group = cell(&rollout.group);
    let mut hints = Vec::new();
    if failed_count(&rollout.counts) > 0 {
        hints.push(failed_agents_hint(&rollout.id));
    }
    if !rollout.stopped_teams.is_empty() {
        hints.push(format!("`ampora rollouts retry {group}` offers the revision to all teams again"));
    }
    if rollout.state == RolloutState::PartlyReverted && can_accept(rollout) {
        let id = argument(&rollout.group, &rollout.id);
        hints.push(format!(
            "if the revision is the cause: `ampora rollouts rollback {group}`; to accept it: `ampora rollouts resume {id}`"
        ));
    }
    hints.extend(data::hints(rollout));
    hints
}

fn failures_table(rollout: &Rollout, options: &RenderOptions) -> String {
    Table::new(&rollout.failures, options)
        .column("AGENTS", |failure| failure.agents)
        .column("EXAMPLE", |failure| optional(data::example(failure.example_name.as_deref(), &failure.examples)))
        .multiline("MESSAGE", |failure| &failure.message)
        .render_as_section()
}

#[cfg(test)]
mod tests;
