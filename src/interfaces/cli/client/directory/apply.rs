//! `ampora apply`: makes the cluster match the files in a directory.
//!
//! A dry run first returns the necessary changes and their diffs. The command prints them, makes exactly these changes,
//! and prints their effect.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ampora_api_types::apply::{APPLY, ApplyRequest, ApplyResult, PlannedChange, PlannedKind, SkippedGroup};
use ampora_api_types::changes::{ChangeQuery, Effect, ValidationOutcome};
use ampora_api_types::client::{CallError, Reply};
use ampora_api_types::problem::ProblemDetail;
use ampora_text::counted;
use clap::builder::NonEmptyStringValueParser;
use serde_json::Value;

use super::attempt::{self, Outcome, Plan, PrintedPlans};
use super::folders::Folders;
use super::layout::{CONFIGURATIONS, GROUPS, Layout};
use super::reading::{DirectoryContent, violation_text};
use super::{TextPosition, error_at, group_file, invalid, parse_directory};
use crate::args::ConnectionArgs;
use crate::client::args::parse_name;
use crate::client::cells::cell;
use crate::client::change::{DropArgs, EffectArgs, OverrideArgs};
use crate::client::effect::{self, DRY_RUN_NOTICE, Run};
use crate::client::error::ClientError;
use crate::client::output::{Renderers, print_note, warn_of_no_effect};
use crate::client::text::{agents_text, escape};
use crate::client::times::parse_seconds;
use crate::client::{CommandContext, change_requests, rollouts};
use crate::{CliError, print};

/// The maximum number of change requests that one folder can need: one for the secrets, and one for everything else.
const REQUESTS_MAX: usize = 2;

/// Arguments of `apply`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("comment", |arg| arg.help("Comment on new versions, for approvers and the timeline")))]
pub struct ApplyArgs {
    /// Directory with folders such as `configurations`, `groups` and `policies`
    #[arg(short = 'f', long = "from", value_name = "DIR", value_parser = parse_directory)]
    pub(super) directory: PathBuf,
    /// Name of the source, which owns the objects from now on; edits by hand then show as drift
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub(super) source: Option<String>,
    /// Delete the source's objects that have no file; without --source, all such groups and configurations of no source
    #[arg(long)]
    prune: bool,
    /// Commit that the directory comes from; the new revisions record it
    #[arg(long, value_name = "SHA", value_parser = NonEmptyStringValueParser::new())]
    pub(super) commit: Option<String>,
    /// Store each file of this directory as the secret of its name; a folder holds those of a team
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    /// Follow the rollouts; fail if one does not succeed, or if a group is skipped
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,
    /// With --dry-run: fail if anything would change, or if a group is skipped
    #[arg(long, requires = "dry_run")]
    exit_code: bool,
    /// Keep applying the directory at this interval, such as 60s
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    #[arg(conflicts_with_all = ["watch", "wait", "exit_code", "skip_plan", "replaces", "skip_approval"])]
    #[arg(conflicts_with_all = ["one_way", "expect_drop"])]
    pub(in crate::client) every: Option<u64>,
    #[command(flatten)]
    pub(super) effect: EffectArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
    #[command(flatten)]
    drop: DropArgs,
    /// If the change needs approval, wait until it is decided
    #[arg(long)]
    wait: bool,
    /// Accept empty files, which leave collectors without pipelines
    #[arg(long)]
    allow_empty: bool,
    /// Accept errors of the check, as in configurations that local files on the hosts complete
    #[arg(long)]
    allow_errors: bool,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

const RESULT: Renderers<ApplyResult> = Renderers {
    text: |result, _| match result.changes.len() {
        0 => String::new(),
        _ if result.dry_run => DRY_RUN_NOTICE.to_owned(),
        count => format!("applied {}\n", counted(count, "change", "changes")),
    },
    names: |result| result.changes.iter().map(|change| format!("{}/{}", change.kind, change.name)).collect(),
};

impl ApplyArgs {
    /// Reads a directory, and adds the command's options to the resulting request.
    pub(super) fn read(&self, directory: &Path) -> Result<Folders, CliError> {
        let mut folders = Folders::read(directory, self.secrets.as_deref())?;
        let contents = folders.teams.values_mut().chain([&mut folders.top_level]);
        for version in contents.flat_map(|content| content.request.configurations.values_mut()) {
            version.comment = self.effect.comment.clone().unwrap_or_default();
            version.allow_empty = self.allow_empty;
        }
        folders.top_level.request = ApplyRequest {
            source: self.source.clone(),
            prune: self.prune,
            allow_errors: self.allow_errors,
            expected_drop: self.drop.expected_drop(),
            skip_plan: self.overrides.skip_plan.clone(),
            replaces: self.overrides.replaces(),
            ..folders.top_level.request
        };
        folders.top_level.commit.clone_from(&self.commit);
        Ok(folders)
    }
}

pub(in crate::client) async fn run(context: &CommandContext, args: ApplyArgs) -> Result<(), CliError> {
    let folders = match args.read(&args.directory) {
        Ok(folders) => folders,
        Err(error) => {
            let mut outcome = Outcome::failed(error);
            outcome.report(context, &args, args.commit.clone()).await;
            return outcome.take_error().map_or(Ok(()), Err);
        }
    };
    let attempt = async || {
        let mut outcome = attempt::run(context, &args, &folders, &mut PrintedPlans::new()).await;
        outcome.report(context, &args, args.commit.clone()).await;
        outcome
    };
    let mut outcome = attempt().await;
    for _ in 0..REQUESTS_MAX {
        if outcome.change_requests.is_empty() || !(args.wait || args.watch) {
            break;
        }
        for request in outcome.change_requests {
            change_requests::wait(context, request).await?;
        }
        // The approved requests may cover only a part of the directory, so apply it again for the rest.
        outcome = attempt().await;
    }
    let undecided =
        outcome.change_requests.iter().filter_map(|request| change_requests::report(context, request).err());
    outcome.errors.extend(undecided);
    if let Some(error) = outcome.take_error() {
        return Err(error);
    }
    let mut failures = Vec::from_iter(outcome.skipped().iter().map(cell));
    if args.exit_code && (outcome.results.iter().any(has_work) || !failures.is_empty()) {
        return Err(CliError::Failed("the cluster differs from the directory".to_owned()));
    } else if !args.watch {
        return Ok(());
    }
    for id in outcome.results.iter().flat_map(|result| &result.rollouts) {
        failures.extend(rollouts::follow(context, id).await?);
    }
    if failures.is_empty() { Ok(()) } else { Err(CliError::Failed(failures.join("\n"))) }
}

fn has_work(plan: &ApplyResult) -> bool {
    !plan.changes.is_empty() || !plan.withdrawn.is_empty()
}

/// Returns the changes that the content of some folders needs.
pub(super) async fn dry_run(
    context: &CommandContext,
    args: &ApplyArgs,
    content: &DirectoryContent,
) -> Result<Reply<ApplyResult>, ClientError> {
    content.check_size()?;
    // Leave out `--max-affected`, so that even an effect that exceeds the limit is printed.
    let query = ChangeQuery { dry_run: Some(true), comment: args.effect.comment.clone(), ..ChangeQuery::default() };
    let query = query.with_one_way(args.overrides.one_way);
    context.client.call(APPLY.call().query(&query).body(&content.request)).await
}

/// Prints a plan, and then makes its changes. `last_printed_plan` keeps `--every` from printing the same plan in each
/// round.
pub(super) async fn apply(
    context: &CommandContext,
    args: &ApplyArgs,
    Plan { content, dry_run: plan }: Plan,
    max_affected: Option<usize>,
    last_printed_plan: &mut Option<Value>,
) -> Result<ApplyResult, CliError> {
    let DirectoryContent { layout, request, commit, unused } = &content;
    let is_new_plan = plan.as_ref().map_or(last_printed_plan.is_none(), |plan| {
        last_printed_plan.replace(plan.json.clone()).as_ref() != Some(&plan.json)
    });
    if is_new_plan {
        unused.iter().for_each(|(input, reason)| warn_of_no_effect(input, reason));
    }
    let mut plan: Reply<ApplyResult> = plan.map_err(|error| with_source_paths(error, layout))?;
    let refusal = check_plan(&plan.body, layout, max_affected).err();
    let will_apply = !args.effect.dry_run && refusal.is_none() && has_work(&plan.body);
    if is_new_plan && context.output.is_human_readable() {
        print(&plan_text(&plan.body, layout, if will_apply { Run::Real } else { Run::Dry }))?;
    } else if is_new_plan {
        skipped_lines(&plan.body).iter().for_each(|line| print_note(line));
    }
    if let Some(error) = refusal {
        return Err(error);
    }
    if !will_apply {
        plan.body.dry_run = args.effect.dry_run;
        plan.json["dry_run"] = args.effect.dry_run.into();
        return if is_new_plan { context.show(&plan, RESULT) } else { Ok(()) }.map(|()| plan.body);
    }
    // Stopping here would also withhold the secrets of the directory. The rollout's gates still apply.
    let refused =
        plan.body.effect.validations.iter().filter(|validation| validation.outcome == ValidationOutcome::Refused);
    if is_new_plan {
        refused.for_each(|validation| print_note(&format!("warning: {}", cell(&validation.text))));
    }
    // With these ids, the node rejects the request if it needs any change that was not printed.
    let planned = Some(plan.body.changes.iter().map(|change| change.id.clone()).collect());
    let query = ChangeQuery { commit: commit.clone(), max_affected, ..args.effect.query() }
        .with_one_way(args.overrides.one_way);
    let response =
        context.client.call(APPLY.call().query(&query).body(&ApplyRequest { planned, ..request.clone() })).await;
    if matches!(response, Err(ClientError::Call(CallError::NeedsApproval(_)))) && is_new_plan {
        print_changes_without_approval(context, args, &content, &plan.body).await;
    }
    let response = response?;
    *last_printed_plan = None;
    if context.output.is_human_readable() {
        print(&effects_text(&response.body, Run::Real))?;
    }
    context.show(&response, RESULT).map(|()| response.body)
}

/// Names the changes of a plan that the node has made although others await approval, such as those of policies.
async fn print_changes_without_approval(
    context: &CommandContext,
    args: &ApplyArgs,
    content: &DirectoryContent,
    plan: &ApplyResult,
) {
    let Ok(remaining) = dry_run(context, args, content).await else {
        return print_note("the changes that need no approval may have been applied");
    };
    let remaining: BTreeSet<_> = remaining.body.changes.iter().map(change_title).collect();
    for title in plan.changes.iter().map(change_title).filter(|title| !remaining.contains(title)) {
        print_note(&format!("applied, because it needs no approval: {title}"));
    }
}

/// Formats the effect of the secrets, and that of the configurations and groups.
fn effects_text(result: &ApplyResult, run: Run) -> String {
    let is_of_groups = |change: &PlannedChange| matches!(change.kind, PlannedKind::Configuration | PlannedKind::Group);
    // Even without changes, a note may say that something was not compared.
    let has_effect = result.changes.iter().any(is_of_groups)
        || Effect { sentences: Vec::new(), ..result.effect.clone() } != Effect::default();
    effect::optional_text(result.secrets_effect.as_ref(), run)
        + &effect::optional_text(has_effect.then_some(&result.effect), run)
}

/// Refuses a plan that affects too many agents, or that deletes all groups by mistake.
fn check_plan(plan: &ApplyResult, layout: &Layout, max_affected: Option<usize>) -> Result<(), CliError> {
    let affected = plan.effect.changed + plan.effect.unmanaged;
    if let Some(max) = max_affected.filter(|max| affected > *max) {
        return Err(CliError::Failed(format!(
            "nothing was changed: {} would be affected, and --max-affected allows {max}\ncode: too_many_affected",
            agents_text(affected)
        )));
    }
    let groups_dir = layout.directory.join(GROUPS);
    // Without this folder, the only possible change to a group is its deletion by `--prune`.
    if !groups_dir.is_dir()
        && layout.groups.is_empty()
        && layout.team_names().next().is_none()
        && plan.changes.iter().any(|change| change.kind == PlannedKind::Group)
    {
        let message = "the folder is missing: to delete all groups, create it with an empty file `.gitkeep`";
        return Err(invalid(&groups_dir, message).into());
    }
    Ok(())
}

/// Rewrites an error so that it points to the source files instead of the request body.
fn with_source_paths(error: ClientError, layout: &Layout) -> ClientError {
    let ClientError::Refused(crate::client::problem::Refusal { problem, .. }) = &error else {
        return error;
    };
    let mut lines: Vec<_> = problem.errors.iter().filter_map(|error| field_error_text(error, layout)).collect();
    lines.extend(problem.policies.iter().map(|violation| violation_text(violation, layout)));
    if lines.is_empty() {
        return error;
    }
    let hint = match &*problem.code {
        "components_missing" => "\nhint: `allow_missing: true` in the group assigns it anyway",
        "empty_configuration" => "\nhint: use --allow-empty to run collectors without pipelines",
        _ => "",
    };
    ClientError::InvalidFiles(format!(
        "nothing was changed\n{}\ncode: {}{hint}",
        lines.join("\n"),
        escape(&problem.code)
    ))
}

/// Formats an error about a part of the request body, with the file and position that this part came from. Returns
/// `None` if it did not come from a file.
fn field_error_text(error: &ProblemDetail, layout: &Layout) -> Option<String> {
    let parts: Vec<&str> = error.pointer.as_ref()?.split('/').skip(1).collect();
    let (path, position) = match parts[..] {
        [CONFIGURATIONS, name, "files", index, ..] => {
            let mut files = layout.configurations.get(name)?.files.values();
            let position = error.line.map(|line| TextPosition { line, column: error.column.unwrap_or(1) });
            (files.nth(index.parse().ok()?)?, position)
        }
        [CONFIGURATIONS, name, ..] => (&layout.configurations.get(name)?.path, None),
        [GROUPS, name, ref fields @ ..] => {
            let path = layout.groups.get(name)?;
            (path, fields.first().map(|field| group_file::position(path, field)))
        }
        [kind, name, ref fields @ ..] => {
            let path = layout.objects.get(&*kind.replace('_', "-"))?.get(name)?;
            let position = fields.first().map(|field| group_file::position(path, field));
            // The node counts lines and columns within an expression.
            let within =
                error.line.zip(error.column).map(|(line, column)| format!("line {line}, column {column} of it: "));
            return Some(error_at(path, position, within.unwrap_or_default() + &error.detail));
        }
        _ => return None,
    };
    Some(error_at(path, position, &error.detail))
}

/// Formats the result of the dry run: the changes, the skipped groups and the effect. If a real run follows, only the
/// diffs of the effect are included, because that run prints the rest.
fn plan_text(plan: &ApplyResult, layout: &Layout, run: Run) -> String {
    let ApplyResult { changes, unchanged, effect, .. } = plan;
    let skipped = skipped_lines(plan);
    let mut lines: Vec<_> = changes.iter().flat_map(|change| change_lines(change, layout)).collect();
    lines.extend_from_slice(&skipped);
    lines.extend(plan.withdrawn.iter().map(|id| format!("withdraw change request {}", cell(id))));
    lines.extend(plan.warnings.iter().map(|warning| format!("warning: {}", cell(warning))));
    let skipped = if skipped.is_empty() { String::new() } else { format!(", {} skipped", skipped.len()) };
    lines.push(match changes.len() {
        0 => format!("nothing to change: {unchanged} unchanged{skipped}"),
        count => format!("{}, {unchanged} unchanged{skipped}", counted(count, "change", "changes")),
    });
    let effect = match run {
        Run::Dry => effects_text(plan, run),
        Run::Real => effect::diffs_text(effect),
    };
    lines.join("\n") + "\n" + &effect
}

fn skipped_lines(plan: &ApplyResult) -> Vec<String> {
    let groups = plan.skipped.iter().map(|SkippedGroup { group, reason }| format!("group {group}: {reason}"));
    groups.chain(plan.held.iter().cloned()).map(|text| format!("skip {}", cell(text))).collect()
}

/// Names a change, as in `delete policy verified-tls`.
fn change_title(change: &PlannedChange) -> String {
    [change.action.as_str(), &change.kind.as_str().replace('_', " "), &change.name].map(cell).join(" ")
}

/// Formats one change, followed by its details and the problems that the node found in its files.
fn change_lines(change: &PlannedChange, layout: &Layout) -> Vec<String> {
    let title = change_title(change);
    let mut lines = vec![match change.changed {
        0 => title,
        agents => format!("{title} (another configuration for {})", agents_text(agents)),
    }];
    lines.extend(change.details.iter().map(|detail| format!("  {}", cell(detail))));
    lines.extend(change.findings.iter().filter_map(|finding| {
        let path = layout.configurations.get(&*change.name)?.files.get(&finding.file)?;
        let position = TextPosition { line: finding.line as u64, column: finding.column as u64 };
        let message = format!("{}: {}", cell(&finding.severity), cell(&finding.message));
        Some(format!("  {}", error_at(path, Some(position), message)))
    }));
    lines
}
