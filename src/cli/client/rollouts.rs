//! `ampora rollouts`: starts, shows and controls rollouts, which move a group of agents to another configuration
//! version.

mod stages;
mod start;

use std::path::PathBuf;

use ampora_rest::endpoint::Endpoint;
use ampora_rest::rollouts::{
    ADVANCE_ROLLOUT, CANCEL_ROLLOUT, LIST_ROLLOUTS, PAUSE_ROLLOUT, RESUME_ROLLOUT, ROLL_BACK_ROLLOUT, Rollout,
    RolloutList, RolloutListQuery, RolloutState, SHOW_ROLLOUT,
};
use clap::Subcommand;

use super::args::{LimitArgs, WatchArgs, described, parse_name};
use super::cells::{age, cell, optional};
use super::groups::FileArgs;
use super::output::Renderers;
use super::table::Table;
use super::text::{RenderOptions, card};
use super::{CommandContext, watch};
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

/// The id of a rollout.
#[derive(Debug, clap::Args)]
pub struct IdArgs {
    /// Rollout
    id: u64,
    #[command(flatten)]
    file: FileArgs,
}

const LIST: Renderers<RolloutList> =
    Renderers { text: list_text, names: |list| list.items.iter().map(|rollout| rollout.id.clone()).collect() };

const DETAILS: Renderers<Rollout> = Renderers { text: details_text, names: |rollout| vec![rollout.id.clone()] };

pub(super) async fn run(context: &CommandContext, command: RolloutsCommand) -> Result<(), CliError> {
    match command {
        RolloutsCommand::List(args) => {
            let query = RolloutListQuery { group: args.group, state: args.state, ..RolloutListQuery::default() };
            let fetch = async || context.client.list(LIST_ROLLOUTS.call().query(&query), args.limit.limit).await;
            watch::show(context, args.watch, LIST, fetch).await
        }
        RolloutsCommand::Start(args) => start::run(context, args).await,
        RolloutsCommand::Show(args) => show(context, &args.rollout.id.to_string(), args.watch).await,
        RolloutsCommand::Advance(args) => steer(context, args.id, ADVANCE_ROLLOUT).await,
        RolloutsCommand::Cancel(args) => steer(context, args.id, CANCEL_ROLLOUT).await,
        RolloutsCommand::Pause(args) => steer(context, args.id, PAUSE_ROLLOUT).await,
        RolloutsCommand::Resume(args) => steer(context, args.id, RESUME_ROLLOUT).await,
        RolloutsCommand::Rollback(args) => steer(context, args.id, ROLL_BACK_ROLLOUT).await,
    }
}

async fn show(context: &CommandContext, id: &str, watch: WatchArgs) -> Result<(), CliError> {
    let fetch = async || context.client.call(SHOW_ROLLOUT.at([id])).await;
    watch::show(context, watch, DETAILS, fetch).await
}

async fn steer<Q>(context: &CommandContext, id: u64, endpoint: Endpoint<1, Rollout, Q, ()>) -> Result<(), CliError> {
    context.show(&context.client.call(endpoint.at([&id.to_string()])).await?, DETAILS)
}

/// Formats the state of a rollout, with spaces instead of underscores.
fn state_text(rollout: &Rollout) -> String {
    cell(&rollout.state).replace('_', " ")
}

fn confirmed_text(rollout: &Rollout) -> String {
    format!("{} of {}", rollout.counts.confirmed, rollout.counts.agents)
}

fn list_text(list: &RolloutList, options: &RenderOptions) -> String {
    Table::new(&list.items, options)
        .regions(list.incomplete.as_deref(), |rollout| rollout.region.as_ref())
        .column("ID", |rollout| &rollout.id)
        .column("GROUP", |rollout| &rollout.group)
        .column("VERSION", |rollout| &rollout.to)
        .column("STATE", state_text)
        .column("CONFIRMED", confirmed_text)
        .column("FAILED", |rollout| rollout.counts.failed.saturating_add(rollout.counts.unhealthy))
        .column("STARTED", |rollout| age(&rollout.started_at, options.now))
        .wide("BY", |rollout| &rollout.started_by)
        .wide("FROM", |rollout| optional(rollout.from.as_ref()))
        .wide("PLAN", |rollout| &rollout.plan)
        .wide("ENDED", |rollout| optional(rollout.ended_at.as_ref().map(|at| age(at, options.now))))
        .render("no rollouts: `ampora groups put GROUP --config NAME` starts one")
}

fn details_text(rollout: &Rollout, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("rollout", cell(&rollout.id)),
        ("group", cell(&rollout.group)),
        ("version", cell(&rollout.to)),
        ("before", optional(rollout.from.as_ref())),
        ("plan", cell(&rollout.plan)),
        ("state", state_text(rollout)),
    ];
    lines.extend(rollout.region.as_ref().map(|region| ("cluster", cell(region))));
    lines.extend(rollout.reason.as_ref().map(|reason| ("reason", cell(reason))));
    lines.extend(rollout.until.as_ref().map(|until| ("until", cell(until))));
    lines.extend(stages::plan_lines(rollout));
    lines.push(("started", format!("{} by {}", age(&rollout.started_at, options.now), cell(&rollout.started_by))));
    lines.extend(rollout.ended_at.as_ref().map(|at| ("ended", age(at, options.now))));
    lines.push(("confirmed", format!("{} agents", confirmed_text(rollout))));
    let counts = &rollout.counts;
    let problems = [("failed", counts.failed), ("unhealthy", counts.unhealthy), ("silent", counts.silent)];
    let problems = problems.into_iter().filter(|(_, count)| *count > 0);
    lines.extend(problems.map(|(label, count)| (label, count.to_string())));
    let failures = Table::new(&rollout.failures, options)
        .column("AGENTS", |failure| failure.agents)
        .column("EXAMPLE", |failure| optional(failure.examples.first()))
        .column("MESSAGE", |failure| &failure.message);
    card(&lines) + &stages::progress_table(rollout, options) + &failures.render_as_section()
}

#[cfg(test)]
mod tests {
    use ampora_rest::groups::GroupVersion;
    use ampora_rest::rollout_plans::{OnGate, RolloutWindow, StageAdvance, Weekday};
    use ampora_rest::rollouts::{
        GateValue, RolloutCounts, RolloutFailure, RolloutPlan, RolloutStage, StageGates, StageState,
    };
    use insta::assert_snapshot;
    use uuid::Uuid;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    fn rollout() -> Rollout {
        let version = |version| GroupVersion { hash: String::new(), name: "edge".into(), version };
        let examples = [1, 2].map(Uuid::from_u128).into();
        Rollout {
            applied_index: None,
            counts: RolloutCounts { agents: 10, confirmed: 6, failed: 2, silent: 0, unhealthy: 1 },
            ended_at: None,
            failures: vec![RolloutFailure { agents: 2, examples, message: "no such exporter".to_owned() }],
            from: Some(version(1)),
            group: "prod".into(),
            id: "42".to_owned(),
            plan: RolloutPlan::SlowStart,
            reason: Some("3 agents failed".to_owned()),
            stages: Vec::new(),
            stage: None,
            gates: None,
            on_gate: None,
            gate: None,
            window: None,
            start_at: None,
            started_at: A_MINUTE_AGO.to_owned(),
            started_by: "ada".into(),
            state: RolloutState::RollingBack,
            to: version(2),
            until: None,
            region: None,
        }
    }

    #[test]
    fn details_include_the_errors_of_failed_agents() {
        assert_snapshot!(rendered(DETAILS, &rollout()));
    }

    #[test]
    fn details_include_the_window_the_gates_and_the_stages() {
        let pending = RolloutStage {
            advance: StageAdvance::Auto,
            name: None,
            percent: Some(100),
            selector: None,
            soak_seconds: 0,
            state: StageState::Pending,
            opened_at: None,
            closed_at: None,
            until: None,
            agents: 0,
            confirmed: 0,
            failed: 0,
            unhealthy: 0,
            silent: 0,
            gates: None,
        };
        let gate = |count| GateValue { count, limit: 3 };
        let running = RolloutStage {
            name: Some("canary".into()),
            selector: Some("ring=0".into()),
            state: StageState::Running,
            agents: 10,
            confirmed: 6,
            gates: Some(StageGates { disconnected: gate(0), failed: gate(2), unhealthy: gate(1) }),
            ..pending.clone()
        };
        let window = RolloutWindow {
            days: vec![Weekday::Mon, Weekday::Sat],
            from: "22:00".to_owned(),
            time_zone: "Europe/Berlin".into(),
            to: "04:00".to_owned(),
        };
        let staged =
            Rollout { stages: vec![running, pending], on_gate: Some(OnGate::Pause), window: Some(window), ..rollout() };
        assert_snapshot!(rendered(DETAILS, &staged));
    }

    #[test]
    fn list_has_one_line_per_rollout() {
        let list = |items| rendered(LIST, &RolloutList { applied_index: 1, r#continue: None, items, incomplete: None });
        assert_snapshot!(list(vec![rollout()]));
        assert!(list(Vec::new()).contains("ampora groups put"));
    }
}
