//! Sends a dispatch, such as a restart, to agents, and waits until all its deliveries have finished.

use std::time::Duration;

use ampora_api_types::client::Reply;
use ampora_api_types::dispatches::{
    CREATE_DISPATCH, DEFAULT_EXPIRY_SECONDS, Delivery, Dispatch, DispatchDryRun, DispatchQuery, DispatchState,
    DispatchSummary, NewAction, NewDispatch, NewMessage, NewTarget, NoOptions, RestartPlan, SHOW_DISPATCH, UidText,
};
use ampora_api_types::paging::PageQuery;
use ampora_base::clock::SystemClock;
use ampora_fleet::selector::Selector;
use ampora_text::counted;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use super::CommandContext;
use super::args::one_of;
use super::bulk::{self, BulkArgs};
use super::cells::{cell, joined};
use super::dispatch;
use super::error::ClientError;
use super::naming::{AgentName, parse_agent_name};
use super::output::{ProgressLine, Renderers};
use super::text::agents_text;
use super::times::parse_seconds;
use crate::CliError;

/// Maximum value of `--ttl`, in seconds.
const EXPIRY_MAX_S: u64 = 604_800;
/// How long to keep waiting after the dispatch has expired. A restart that was sent at the last moment may take another
/// 120 s; the rest is a margin.
const OUTCOME_WAIT_S: u64 = 150;
/// The first polling interval. It is short, because a dispatch may finish immediately.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(200);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// Consecutive polling failures that are tolerated, for example while a node restarts.
const FAILURES_MAX: u32 = 30;

/// The target and time limits of a dispatch.
#[derive(Debug, Args)]
pub struct DispatchArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Leave out this agent; may be repeated
    #[arg(long, value_name = "AGENT", value_parser = parse_agent_name, conflicts_with_all = ["agents", "include_offline"])]
    except: Vec<AgentName>,
    /// Also reach selected agents that are not connected, when they return
    #[arg(long, conflicts_with_all = ["agents", "filter"])]
    include_offline: bool,
    #[command(flatten)]
    bulk: BulkArgs,
    /// Skip the agents that are not reached within this time, such as 10m; at most 7d [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = parse_expiry)]
    ttl: Option<u64>,
    /// Do not wait for the result
    #[arg(long)]
    no_wait: bool,
}

/// Arguments of `agents restart`.
#[derive(Debug, Args)]
pub struct RestartArgs {
    #[command(flatten)]
    pub(super) dispatch: DispatchArgs,
    /// Restart more than ten agents in stages, or all at once [default: slow-start]
    #[arg(long, value_name = "PLAN")]
    #[arg(value_parser = one_of(RestartPlan::ALL, RestartPlan::as_str))]
    pub(super) plan: Option<RestartPlan>,
}

/// Either named agents or those that a selector matches.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// Agents by name, uid or the beginning of a uid; of several, only the connected ones
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agents: Vec<AgentName>,
    /// All connected agents whose labels match, such as `env=prod`
    #[arg(short = 'l', long, value_name = "SELECTOR", value_parser = parse_label_selector)]
    selector: Option<String>,
    /// All connected agents that match a filter, such as `group=edge, state=unhealthy`
    #[arg(long, value_name = "FILTER")]
    filter: Option<String>,
}

/// Parses `--selector`, and rejects keys that are reserved in filters, such as `group`.
///
/// The selector is usually sent in the request's `filter` field, where a reserved key tests the agent's state instead
/// of a label. Syntax errors are left for the node to report.
fn parse_label_selector(text: &str) -> Result<String, String> {
    match Selector::parse(text).ok().as_ref().and_then(Selector::reserved_key) {
        Some(key) => Err(format!("use --filter for `{key}`, or write `reported.{key}` or `server.{key}` for a label")),
        None => Ok(text.to_owned()),
    }
}

/// Parses `--ttl`, with the same limit as the REST API.
fn parse_expiry(text: &str) -> Result<u64, String> {
    let seconds = parse_seconds(text)?;
    let is_valid = seconds <= EXPIRY_MAX_S;
    is_valid.then_some(seconds).ok_or_else(|| "at most 7d".to_owned())
}

/// The action of the dispatch that a command asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RequestedAction {
    Restart {
        plan: Option<RestartPlan>,
    },
    /// Offer the desired configuration again.
    PushConfig,
    Message {
        capability: String,
        message_type: String,
        data: Vec<u8>,
    },
}

impl RequestedAction {
    /// Describes the effect on the agents, for prompts and dry runs.
    fn effect(&self) -> &'static str {
        match self {
            Self::Restart { .. } => "would be restarted",
            Self::PushConfig => "would be offered their configuration again",
            Self::Message { .. } => "would get the message",
        }
    }

    fn into_request(self) -> (NewAction, Option<RestartPlan>) {
        let none = NewAction::default();
        match self {
            Self::Restart { plan } => (NewAction { restart: Some(NoOptions {}), ..none }, plan),
            Self::PushConfig => (NewAction { push_config: Some(NoOptions {}), ..none }, None),
            Self::Message { capability, message_type, data } => {
                let message =
                    NewMessage { capability, r#type: message_type, data_base64: BASE64_STANDARD.encode(data) };
                (NewAction { custom_message: Some(message), ..none }, None)
            }
        }
    }
}

/// Creates a dispatch and waits for its outcome, unless `--no-wait` is given.
pub(super) async fn run(context: &CommandContext, action: RequestedAction, args: DispatchArgs) -> Result<(), CliError> {
    let effect = action.effect();
    let (action, plan) = action.into_request();
    let limit = |agents: u64| usize::try_from(agents).unwrap_or(usize::MAX);
    let mut body = NewDispatch {
        action,
        target: target(context, &args).await?,
        ttl_seconds: args.ttl,
        max_affected: args.bulk.max_affected.map(limit),
        plan,
    };
    let is_bulk = args.target.agents.len() != 1;
    if args.bulk.dry_run || (is_bulk && args.bulk.needs_count()) {
        let query = DispatchQuery { dry_run: Some(true), ..DispatchQuery::default() };
        let call = CREATE_DISPATCH.call().query(&query).body(&body).returning::<DispatchDryRun>();
        let Reply { status, body: dry_run, mut json } = context.client.call(call).await?;
        if args.bulk.dry_run {
            json["effect"] = effect.into();
            return context.show(&Reply { status, body: (dry_run, effect), json }, DRY_RUN);
        }
        let eligible = dry_run.eligible as u64;
        let options = format!("--max-affected {eligible} or --yes; --dry-run shows a preview");
        bulk::confirm(context, eligible, effect, &options)?;
        // More agents may match now than in the dry run. Allow only as many as were confirmed or need no confirmation.
        body.max_affected = Some(limit(eligible.max(bulk::CONFIRMATION_THRESHOLD)));
    }
    let call = CREATE_DISPATCH.call().body(&body);
    let mut interrupt = signal(SignalKind::interrupt()).map_err(CliError::Runtime)?;
    let interrupt_error = |text: String| CliError::from(ClientError::Interrupted(text));
    let created = tokio::select! {
        created = context.client.call(call) => created?,
        _ = interrupt.recv() => {
            let text = "; the request may have been made: `ampora timeline --kind agent`";
            return Err(interrupt_error(text.to_owned()));
        }
    };
    if args.no_wait {
        return context.show(&created, dispatch::DETAILS);
    }
    let id = cell(&created.body.summary.id);
    let title = dispatch::title(&created.body.summary);
    let timeout_s = args.ttl.unwrap_or(DEFAULT_EXPIRY_SECONDS) + OUTCOME_WAIT_S;
    let finished = tokio::select! {
        result = wait_until_done(context, &id, created.body.summary, Duration::from_secs(timeout_s)) => result?,
        _ = interrupt.recv() => {
            return Err(interrupt_error(format!("; {title} continues: `ampora timeline {id}`")));
        }
    };
    context.show(&finished, dispatch::DETAILS)?;
    ensure_succeeded(&finished.body.summary, &finished.body.page.deliveries).map_err(CliError::from)
}

async fn target(context: &CommandContext, args: &DispatchArgs) -> Result<NewTarget, ClientError> {
    // `uids` holds either the named agents or those of `--except`, because the two options are mutually exclusive.
    let mut uids = Vec::new();
    for agent in args.target.agents.iter().chain(&args.except) {
        uids.push(UidText(agent.uid_of_connected(context).await?));
    }
    let none = NewTarget::default();
    Ok(match (args.target.selector.clone().or_else(|| args.target.filter.clone()), &uids[..]) {
        (selector @ Some(_), _) if args.include_offline => NewTarget { selector, ..none },
        (filter @ Some(_), _) => NewTarget { filter, except: Some(uids), ..none },
        (None, [UidText(agent)]) => NewTarget { agent: Some(agent.clone()), ..none },
        (None, _) => NewTarget { agents: Some(uids), ..none },
    })
}

/// The view of a dry run, with the effect that the dispatch would have.
const DRY_RUN: Renderers<(DispatchDryRun, &str)> = Renderers {
    text: |(dry_run, effect), _| dry_run_text(dry_run, effect),
    names: |(dry_run, _)| vec![cell(dry_run.eligible)],
};

fn dry_run_text(dry_run: &DispatchDryRun, effect: &str) -> String {
    let eligible = agents_text(dry_run.eligible);
    let mut text = format!("nothing was done: {eligible} {effect}\n");
    if !dry_run.examples.is_empty() {
        let more = if dry_run.eligible > dry_run.examples.len() { ", …" } else { "" };
        text.push_str(&format!("agents: {}{more}\n", joined(&dry_run.examples, ", ")));
    }
    if dry_run.offline > 0 {
        text.push_str(&format!("{} of them only after connecting again\n", dry_run.offline));
    }
    if let Some(skipped) = dispatch::skipped_text(&dry_run.skipped) {
        text.push_str(&format!("skipped: {skipped}\n"));
    }
    text
}

/// Polls a dispatch until it is done, and returns it with all its deliveries.
async fn wait_until_done(
    context: &CommandContext,
    id: &str,
    created: DispatchSummary,
    timeout: Duration,
) -> Result<Reply<Dispatch>, ClientError> {
    let started = SystemClock.micros();
    let progress = ProgressLine::new(&context.output);
    let mut latest = created;
    let mut failures = 0;
    let mut wait = POLL_INTERVAL_MIN;
    while latest.state != DispatchState::Done {
        if SystemClock.elapsed(started) > timeout {
            return Err(ClientError::Undelivered(format!(
                "{} is still not done after its expiry: see `ampora timeline {id}`",
                dispatch::title(&latest)
            )));
        }
        progress.update(&progress_text(&latest));
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(POLL_INTERVAL_MAX);
        let call = SHOW_DISPATCH.at([id]).query(&PageQuery { limit: Some("1".to_owned()), r#continue: None });
        match context.client.call(call).await {
            Ok(response) => {
                latest = response.body.summary;
                failures = 0;
            }
            Err(error) if error.is_transient() && failures < FAILURES_MAX => failures += 1,
            Err(error) => return Err(error),
        }
    }
    context.client.pages(SHOW_DISPATCH.at([id]), "deliveries", None).await
}

fn progress_text(dispatch: &DispatchSummary) -> String {
    let counts = &dispatch.counts;
    format!(
        "{}: {} of {} done, {} queued, {} sent",
        dispatch::title(dispatch),
        counts.ended(),
        counts.total(),
        counts.queued,
        counts.sent
    )
}

/// Fails if the dispatch was stopped, skipped all matching agents, or has a delivery that did not succeed. A dispatch
/// that matched no agent succeeds.
fn ensure_succeeded(dispatch: &DispatchSummary, deliveries: &[Delivery]) -> Result<(), ClientError> {
    let counts = &dispatch.counts;
    let title = dispatch::title(dispatch);
    if let Some(reason) = dispatch::stop_reason(dispatch, deliveries) {
        return Err(ClientError::Undelivered(format!("{title} was stopped: {reason}")));
    }
    if counts.total() == 0
        && let Some(skipped) = dispatch.skipped.as_deref().and_then(dispatch::skipped_text)
    {
        return Err(ClientError::Undelivered(format!("{title} reached no agent: {skipped}")));
    }
    let unsuccessful = counts.total() - u64::from(counts.succeeded);
    if unsuccessful == 0 {
        return Ok(());
    }
    Err(ClientError::Undelivered(format!(
        "{title}: {unsuccessful} of {} did not succeed",
        counted(counts.total(), "agent", "agents")
    )))
}

#[cfg(test)]
mod tests {
    use ampora_api_types::dispatches::{DeliveryCounts, SkipReason, SkippedAgents};
    use clap::Parser;

    use super::*;
    use crate::client::dispatch::tests::restart;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: DispatchArgs,
    }

    fn parse(words: &[&str]) -> Result<DispatchArgs, clap::Error> {
        TestCli::try_parse_from([&["restart"], words].concat()).map(|parse| parse.args)
    }

    const UID: &str = "01890a5d-ac96-774b-bcce-b302099a8057";

    #[test]
    fn target_is_one_agent_or_a_selector() {
        let agent = parse(&[UID]).unwrap().target;
        assert!(matches!(agent.agents[..], [AgentName::Uid(_)]) && agent.selector.is_none());
        let named = parse(&["web-1"]).unwrap().target;
        assert_eq!(named.agents, [AgentName::Text("web-1".to_owned())]);
        let selected = parse(&["--selector", "env=prod", "--ttl", "7d"]).unwrap();
        assert_eq!(selected.ttl, Some(EXPIRY_MAX_S));
        assert!(selected.target.agents.is_empty() && selected.bulk.needs_count());
        for bad in [
            &[][..],
            &[UID, "--selector", "*"],
            &[UID, "--except", "web-1"],
            &["-l", "*", "--include-offline", "--except", "web-1"],
            &["-l", "group!=db"],
            &[""],
            &[UID, "--ttl", "0"],
            &[UID, "--ttl", "604801"],
        ] {
            let error = parse(bad).err().map(|error| error.exit_code());
            assert_eq!(error, Some(2), "{bad:?}");
        }
    }

    #[test]
    fn dry_run_counts_eligible_and_skipped_agents() {
        let skipped = vec![
            SkippedAgents { count: 30, reason: SkipReason::Offline },
            SkippedAgents { count: 1, reason: SkipReason::LacksCapability },
        ];
        let dry_run =
            DispatchDryRun { dry_run: true, eligible: 12, examples: vec!["web-1".into()], offline: 0, skipped };
        assert_eq!(
            dry_run_text(&dry_run, "would be restarted"),
            "nothing was done: 12 agents would be restarted\n\
             agents: web-1, …\n\
             skipped: 30 not connected, 1 without the capability\n"
        );
    }

    #[test]
    fn dispatch_succeeds_if_it_is_empty_or_all_deliveries_succeed() {
        assert!(ensure_succeeded(&restart(2, 0), &[]).is_ok());
        assert!(ensure_succeeded(&restart(0, 0), &[]).is_ok());
        let error = ensure_succeeded(&restart(2, 1), &[]).unwrap_err();
        assert_eq!(error.to_string(), "restart 7: 1 of 3 agents did not succeed");
        let error = ensure_succeeded(&restart(0, 1), &[]).unwrap_err();
        assert_eq!(error.to_string(), "restart 7: 1 of 1 agent did not succeed");
        let none = DeliveryCounts::default();
        for counts in [DeliveryCounts { expired: 1, ..none }, DeliveryCounts { cancelled: 1, ..none }] {
            let error = ensure_succeeded(&DispatchSummary { counts, ..restart(0, 0) }, &[]).unwrap_err();
            assert_eq!(error.to_string(), "restart 7: 1 of 1 agent did not succeed");
        }
    }
}
