//! `ampora apply --every`: keeps applying a directory that another program maintains, such as git-sync or the kubelet.
//!
//! That program may be in the middle of an update. Each round therefore resolves the directory's symlink only once, and
//! applies the content only if it equals that of the previous round.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use ampora_api_types::client::CallError;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use super::apply::{ApplyArgs, apply};
use super::reading::DirectoryContent;
use crate::args::ConnectionArgs;
use crate::client::cells::cell;
use crate::client::error::ClientError;
use crate::client::http::Client;
use crate::client::output::print_note;
use crate::client::{CommandContext, build_runtime, change_requests, connect, input, output_settings};
use crate::{CliError, ProcessContext};

/// The maximum pause before a directory that has changed is read again.
const REREAD_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The maximum size of a Git file such as `HEAD` or `packed-refs`.
const REFS_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Applies the directory every `seconds`, until SIGTERM or Ctrl-C. An error is printed once, and the next round tries
/// again.
pub(in crate::client) fn run(
    args: &ApplyArgs,
    seconds: u64,
    connection: &ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    let runtime = build_runtime()?;
    let result = runtime.block_on(async {
        // The first process of a container ignores the signals that it does not handle.
        let [terminate, interrupt] = [SignalKind::terminate(), SignalKind::interrupt()].map(signal);
        let mut terminate = terminate.map_err(CliError::Runtime)?;
        let mut interrupt = interrupt.map_err(CliError::Runtime)?;
        tokio::select! {
            result = repeat(args, Duration::from_secs(seconds), connection, process) => result.map(|never| match never {}),
            _ = terminate.recv() => Ok(()),
            _ = interrupt.recv() => Ok(()),
        }
    });
    runtime.shutdown_background();
    result
}

async fn repeat(
    args: &ApplyArgs,
    period: Duration,
    connection: &ConnectionArgs,
    process: &ProcessContext,
) -> Result<Infallible, CliError> {
    let mut previous_content = Value::Null;
    let mut last_printed_plan = None;
    let mut last_error = None;
    loop {
        let round = async {
            let reading = read(args).inspect_err(|_| previous_content = Value::Null)?;
            let content = json!([reading.request, reading.commit]);
            if content != std::mem::replace(&mut previous_content, content.clone()) {
                reading
                    .commit
                    .iter()
                    .for_each(|commit| print_note(&format!("the directory is at commit {}", cell(commit))));
                return Ok(period.min(REREAD_PAUSE_MAX));
            }
            // Create a new client in each round, because a token in a file may have been renewed.
            let client = Client::new(connect::find(connection.clone(), process)?)?;
            let context = CommandContext { client, output: output_settings(connection, process) };
            match apply(&context, args, &reading, &mut last_printed_plan).await {
                Err(CliError::Client(ClientError::Call(CallError::NeedsApproval(request)))) => {
                    change_requests::ensure_applied(&context, &request.body)?;
                }
                result => drop(result?),
            }
            if last_error.take().is_some() {
                print_note("the error is over");
            }
            Ok(period)
        };
        let pause = match round.await {
            Ok(pause) => pause,
            Err(error @ CliError::Output(_)) => return Err(error),
            Err(error) => {
                let refusal = if let CliError::Client(ClientError::Refused(refusal)) = &error {
                    Some(refusal.text_without_request_id())
                } else {
                    None
                };
                let text = format!("{:#}", anyhow::Error::from(error));
                let cause = Some(refusal.unwrap_or_else(|| text.clone()));
                if std::mem::replace(&mut last_error, cause.clone()) != cause {
                    print_note(&text);
                }
                period
            }
        };
        tokio::time::sleep(pause).await;
    }
}

fn read(args: &ApplyArgs) -> Result<DirectoryContent, CliError> {
    let directory = args.directory.canonicalize().map_err(input::read_error(&args.directory))?;
    let mut reading = args.read(&directory)?;
    if reading.request.prune && (reading.request.groups.is_empty() || reading.request.configurations.is_empty()) {
        reading.request.prune = false;
        reading.unused.push(("--prune".to_owned(), "the directory has no groups or no configurations"));
    }
    reading.commit = reading.commit.or_else(|| checked_out_commit(&directory));
    Ok(reading)
}

/// Returns the commit of the Git checkout that contains a directory. See gitrepository-layout(5).
fn checked_out_commit(directory: &Path) -> Option<String> {
    let read = |path: &Path| input::read_text(path, REFS_BYTES_MAX).ok();
    let checkout = directory.ancestors().find(|folder| folder.join(".git").symlink_metadata().is_ok())?;
    // In a worktree, such as those of git-sync, `.git` is a file that names the folder.
    let named = read(&checkout.join(".git")).and_then(|text| Some(text.trim().strip_prefix("gitdir: ")?.to_owned()));
    let git = checkout.join(named.as_deref().unwrap_or(".git"));
    let head = read(&git.join("HEAD"))?;
    let commit = match head.trim().strip_prefix("ref: ") {
        None => head.clone(),
        Some(branch) => read(&git.join(branch)).or_else(|| {
            let packed = read(&git.join("packed-refs"))?;
            Some(packed.lines().find_map(|line| line.strip_suffix(branch)?.strip_suffix(' '))?.to_owned())
        })?,
    };
    Some(commit.trim().to_owned())
        .filter(|hash| matches!(hash.len(), 40 | 64) && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}
