//! `ampora apply --every`: keeps applying a directory that another program maintains, such as git-sync or the kubelet.
//!
//! That program may be in the middle of an update. Each round therefore resolves the directory's symlink only once, and
//! applies the content only if it equals that of the previous round.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use super::apply::ApplyArgs;
use super::attempt::{self, Outcome, PrintedPlans, lasting_text};
use super::folders::Folders;
use crate::args::ConnectionArgs;
use crate::client::cells::cell;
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
    let mut printed = PrintedPlans::new();
    let mut last_error = None;
    loop {
        let reading = read(args);
        let content = reading.as_ref().map_or(Value::Null, Folders::fingerprint);
        let has_changed = content != std::mem::replace(&mut previous_content, content.clone());
        if has_changed && let Ok(folders) = &reading {
            if let Some(commit) = &folders.top_level.commit {
                print_note(&format!("the directory is at commit {}", cell(commit)));
            }
            tokio::time::sleep(period.min(REREAD_PAUSE_MAX)).await;
            continue;
        }
        let round = async {
            // Create a new client in each round, because a token in a file may have been renewed.
            let client = Client::new(connect::find(connection.clone(), process)?)?;
            let context = CommandContext { client, output: output_settings(connection, process) };
            apply_once(&context, args, reading, &mut printed).await
        };
        match round.await {
            Ok(()) if last_error.take().is_some() => print_note("the error is over"),
            Ok(()) => {}
            Err(error @ CliError::Output(_)) => return Err(error),
            Err(error) => {
                let text = lasting_text(&error);
                if last_error.replace(text.clone()) != Some(text) {
                    print_note(&format!("{:#}", anyhow::Error::from(error)));
                }
            }
        }
        tokio::time::sleep(period).await;
    }
}

/// Applies a reading of the directory, and reports the result to the source.
async fn apply_once(
    context: &CommandContext,
    args: &ApplyArgs,
    reading: Result<Folders, CliError>,
    printed: &mut PrintedPlans,
) -> Result<(), CliError> {
    let (mut outcome, commit) = match reading {
        Ok(folders) => (attempt::run(context, args, &folders, printed).await, folders.top_level.commit),
        Err(error) => {
            let checked_out = || checked_out_commit(&args.directory.canonicalize().ok()?);
            (Outcome::failed(error), args.commit.clone().or_else(checked_out))
        }
    };
    outcome.report(context, args, commit).await;
    let requests = outcome.change_requests.iter();
    outcome.errors.extend(requests.filter_map(|request| change_requests::ensure_applied(context, &request.body).err()));
    outcome.take_error().map_or(Ok(()), Err)
}

fn read(args: &ApplyArgs) -> Result<Folders, CliError> {
    let directory = args.directory.canonicalize().map_err(input::read_error(&args.directory))?;
    let mut folders = args.read(&directory)?;
    let is_incomplete = folders.contents().all(|content| content.request.groups.is_empty())
        || folders.contents().all(|content| content.request.configurations.is_empty());
    let top_level = &mut folders.top_level;
    if top_level.request.prune && is_incomplete {
        top_level.request.prune = false;
        top_level.unused.push(("--prune".to_owned(), "the directory has no groups or no configurations"));
    }
    top_level.commit = args.commit.clone().or_else(|| checked_out_commit(&directory));
    Ok(folders)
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
