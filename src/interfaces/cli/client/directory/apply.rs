//! `ampora apply`: makes the cluster's configurations and groups match the files in a directory.
//!
//! A dry run first returns the necessary changes and their diffs. The command prints them, makes exactly these changes,
//! all or none, and prints their effect.

use std::path::PathBuf;

use ampora_api_types::apply::{APPLY, ApplyRequest, ApplyResult, PlannedChange, PlannedKind, SkippedGroup};
use ampora_api_types::changes::{ChangeQuery, Effect};
use ampora_api_types::client::CallError;
use ampora_api_types::configurations::NewVersion;
use ampora_api_types::problem::ProblemDetail;
use ampora_proto::config::BODY_BYTES_MAX;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use super::group_file::{self, GroupFile};
use super::layout::{self, CONFIGURATIONS, GROUPS, Layout};
use super::{content_types, error_at, invalid, parse_directory};
use crate::args::ConnectionArgs;
use crate::client::CommandContext;
use crate::client::cells::cell;
use crate::client::change::{DropArgs, EffectArgs, OverrideArgs};
use crate::client::change_requests;
use crate::client::configs::upload;
use crate::client::effect::{self, DRY_RUN_NOTICE, Run};
use crate::client::error::ClientError;
use crate::client::output::{Renderers, print_note, warn_of_no_effect};
use crate::client::text::{agents_text, counted, escape};
use crate::{CliError, print};

/// The node's request size limit. The client checks it first, because the node aborts a larger upload before the client
/// can read the error response.
const REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Arguments of `apply`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("comment", |arg| arg.help("Comment on new versions, for approvers and the timeline")))]
pub struct ApplyArgs {
    /// Directory with the folders `configurations` and `groups`
    #[arg(short = 'f', long = "from", value_name = "DIR", value_parser = parse_directory)]
    directory: PathBuf,
    /// Delete the configurations and groups that have no file
    #[arg(long)]
    prune: bool,
    /// Commit that the directory comes from; the new revisions record it
    #[arg(long, value_name = "SHA", value_parser = NonEmptyStringValueParser::new())]
    commit: Option<String>,
    #[command(flatten)]
    effect: EffectArgs,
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
    /// Connection options.
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

const RESULT: Renderers<ApplyResult> = Renderers {
    text: |result, _| match result.changes.len() {
        0 => String::new(),
        _ if result.dry_run => DRY_RUN_NOTICE.to_owned(),
        count => format!("applied {}\n", counted(count as u64, "change", "changes")),
    },
    names: |result| result.changes.iter().map(|change| format!("{}/{}", change.kind, change.name)).collect(),
};

pub(in crate::client) async fn run(context: &CommandContext, args: ApplyArgs) -> Result<(), CliError> {
    let layout = Layout::read(&args.directory)?;
    for path in layout::unread(&args.directory) {
        let reason = format!("only {CONFIGURATIONS}/, {GROUPS}/ and {} are read", content_types::FILE_NAME);
        warn_of_no_effect(&path.display().to_string(), &reason);
    }
    let mut body = request_body(&layout, &args)?;
    // Leave out `--max-affected`, so that even an effect that exceeds the limit is printed.
    let dry_run_call = APPLY.call().query(&ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() }).body(&body);
    let mut plan = context.client.call(dry_run_call).await.map_err(|error| with_source_paths(error, &layout))?;
    let refusal = check_plan(&plan.body, &args).err();
    let is_applied = !args.effect.dry_run && refusal.is_none() && !plan.body.changes.is_empty();
    if context.output.is_human_readable() {
        print(&plan_text(&plan.body, &layout, if is_applied { Run::Real } else { Run::Dry }))?;
    } else {
        plan.body.skipped.iter().for_each(|skipped| print_note(&skipped_line(skipped)));
    }
    if let Some(error) = refusal {
        return Err(error);
    }
    if !is_applied {
        plan.body.dry_run = args.effect.dry_run;
        plan.json["dry_run"] = args.effect.dry_run.into();
        return context.show(&plan, RESULT);
    }
    // With these ids, the node rejects the request if it needs any change that was not printed.
    body.planned = Some(plan.body.changes.iter().map(|change| change.id.clone()).collect());
    let query = ChangeQuery { commit: args.commit, ..args.effect.query() };
    let response = match context.client.call(APPLY.call().query(&query).body(&body)).await {
        Err(ClientError::Call(CallError::NeedsApproval(request))) if args.wait => {
            return change_requests::wait(context, *request).await;
        }
        result => result?,
    };
    if context.output.is_human_readable() {
        print(&effect::text(&response.body.effect, Run::Real))?;
    }
    context.show(&response, RESULT)
}

/// Refuses a plan that affects too many agents, or that deletes all groups by mistake.
fn check_plan(plan: &ApplyResult, args: &ApplyArgs) -> Result<(), CliError> {
    let affected = plan.effect.changed + plan.effect.unmanaged;
    if let Some(max) = args.effect.max_affected.filter(|max| affected > *max) {
        return Err(CliError::Failed(format!(
            "nothing was changed: {} would be affected, and --max-affected allows {max}\ncode: too_many_affected",
            agents_text(affected)
        )));
    }
    let groups_dir = args.directory.join(GROUPS);
    // Without this folder, the only possible change to a group is its deletion by `--prune`.
    if !groups_dir.is_dir() && plan.changes.iter().any(|change| change.kind == PlannedKind::Group) {
        let message = "the folder is missing: to delete all groups, create it empty";
        return Err(invalid(&groups_dir, message).into());
    }
    Ok(())
}

fn request_body(layout: &Layout, args: &ApplyArgs) -> Result<ApplyRequest, ClientError> {
    if layout.configurations.is_empty() && layout.groups.is_empty() {
        let message = format!("there are no files in {CONFIGURATIONS}/ or {GROUPS}/");
        return Err(invalid(&args.directory, message));
    }
    let mut request = ApplyRequest {
        prune: args.prune,
        allow_errors: args.allow_errors,
        expected_drop: args.drop.expected_drop(),
        now: args.overrides.now.clone(),
        replaces: args.overrides.replaces(),
        ..ApplyRequest::default()
    };
    let types = content_types::read(&args.directory, layout)?;
    let mut request_bytes = 0;
    for (name, paths) in &layout.configurations {
        let (mut files, mut version_bytes) = (Vec::new(), 0);
        for (file_name, path) in &paths.files {
            let bytes = upload::read(path)?;
            version_bytes += bytes.len();
            if version_bytes > BODY_BYTES_MAX {
                return Err(invalid(&paths.path, format!("a version must not exceed {BODY_BYTES_MAX} bytes")));
            }
            let listed_type = types.get(content_types::relative(&args.directory, path));
            files.push(upload::new_file(file_name, path, &bytes, listed_type.map(String::as_str)));
        }
        let comment = args.effect.comment.clone().unwrap_or_default();
        let version = NewVersion { files, comment, allow_empty: args.allow_empty, team: None };
        request_bytes += json!(version).to_string().len();
        if request_bytes > REQUEST_BYTES_MAX {
            return Err(invalid(&args.directory, format!("the files exceed {REQUEST_BYTES_MAX} bytes as JSON")));
        }
        request.configurations.insert(name.clone(), version);
    }
    for (name, path) in &layout.groups {
        let file = GroupFile::read(path)?;
        if file.has_unused_pace() {
            warn_of_no_effect(&format!("`pace` in {}", path.display()), "the group follows its plan");
        }
        request.groups.insert(name.clone(), file.into_request());
    }
    Ok(request)
}

/// Rewrites an error so that it points to the source files instead of the request body.
fn with_source_paths(error: ClientError, layout: &Layout) -> ClientError {
    let ClientError::Refused(crate::client::problem::Refusal { problem, .. }) = &error else {
        return error;
    };
    let lines: Vec<_> = problem.errors.iter().filter_map(|error| field_error_text(error, layout)).collect();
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
            (files.nth(index.parse().ok()?)?, error.line.map(|line| (line, error.column.unwrap_or(1))))
        }
        [CONFIGURATIONS, name, ..] => (&layout.configurations.get(name)?.path, None),
        [GROUPS, name, ref fields @ ..] => {
            let path = layout.groups.get(name)?;
            (path, fields.first().map(|field| group_file::position(path, field)))
        }
        _ => return None,
    };
    Some(error_at(path, position, &error.detail))
}

/// Formats the answer to the dry run: the changes, the skipped groups and the effect. Before a real run, the effect is
/// left to the answer of that run, apart from its diffs.
fn plan_text(plan: &ApplyResult, layout: &Layout, run: Run) -> String {
    let ApplyResult { changes, skipped, unchanged, effect, .. } = plan;
    let mut lines: Vec<_> = changes.iter().flat_map(|change| change_lines(change, layout)).collect();
    lines.extend(skipped.iter().map(skipped_line));
    lines.extend(plan.warnings.iter().map(|warning| format!("warning: {}", cell(warning))));
    let skipped = if skipped.is_empty() { String::new() } else { format!(", {} skipped", skipped.len()) };
    lines.push(match changes.len() {
        0 => format!("nothing to change: {unchanged} unchanged{skipped}"),
        count => format!("{}, {unchanged} unchanged{skipped}", counted(count as u64, "change", "changes")),
    });
    // Even without changes, a note may say that something was not compared.
    let has_effect = !changes.is_empty() || Effect { sentences: Vec::new(), ..effect.clone() } != Effect::default();
    let effect = match run {
        Run::Dry => effect::optional_text(has_effect.then_some(effect), run),
        Run::Real => effect::diffs_text(effect),
    };
    lines.join("\n") + "\n" + &effect
}

fn skipped_line(SkippedGroup { group, reason }: &SkippedGroup) -> String {
    format!("skip group {}: {}", cell(group), cell(reason))
}

/// Formats one change, followed by its details and the problems that the node found in its files.
fn change_lines(change: &PlannedChange, layout: &Layout) -> Vec<String> {
    let [action, kind, name] = [change.action.as_str(), change.kind.as_str(), &change.name].map(cell);
    let mut lines = vec![match change.affected {
        0 => format!("{action} {kind} {name}"),
        agents => format!("{action} {kind} {name} (another configuration for {})", agents_text(agents)),
    }];
    lines.extend(change.details.iter().map(|detail| format!("  {}", cell(detail))));
    lines.extend(change.findings.iter().filter_map(|finding| {
        let path = layout.configurations.get(&name)?.files.get(&finding.file)?;
        let position = (finding.line as u64, finding.column as u64);
        let message = format!("{}: {}", cell(&finding.severity), cell(&finding.message));
        Some(format!("  {}", error_at(path, Some(position), message)))
    }));
    lines
}
