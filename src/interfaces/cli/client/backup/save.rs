//! `ampora cluster backup save`: downloads a backup to a temporary file, verifies the file, and then
//! renames it. For `-`, it writes the backup to standard output as it arrives, which needs no disk.

use std::fs::File;
use std::io::{self, BufReader, IsTerminal, Write};
use std::path::Path;
use std::time::Duration;

use ampora_api_types::backups::{CREATE_BACKUP, DOWNLOAD_BACKUP};
use ampora_api_types::client::CallError;
use ampora_api_types::problem::Code;
use ampora_base::clock::SystemClock;
use ampora_base::config;
use ampora_base::process::restrict_umask;
use ampora_cluster::recover::StoppedNode;
use ampora_files::Replacement;
use ampora_storage::backup::Reader;
use ampora_time::Clock;
use indicatif::{ProgressBar, ProgressStyle};

use super::{BACKUP_VIEW, Backup, SaveArgs};
use crate::args::SourceArgs;
use crate::client::CommandContext;
use crate::client::error::ClientError;
use crate::client::input::is_standard_stream;
use crate::client::output::{Output, print_note};
use crate::{CliError, ProcessContext, sources};

/// Maximum number of download attempts. A download is retried if it is interrupted or the backup no longer exists.
const ATTEMPTS_MAX: u32 = 3;

/// Update interval of the spinner.
const SPINNER_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(context: &CommandContext, args: &SaveArgs) -> Result<(), CliError> {
    let path = &args.file;
    check_destination(args)?;
    if is_standard_stream(path) {
        // The output cannot be taken back, so there is only one attempt.
        download_backup(context, io::stdout(), path).await?;
        return finish_stream(path);
    }
    let mut attempt = 1;
    let partial = loop {
        let partial = create_partial(path)?;
        match download_backup(context, partial.file(), path).await {
            Ok(()) => break partial,
            Err(error) if attempt < ATTEMPTS_MAX && is_retryable(&error) => {
                print_note(&format!("{error}\ncreating another backup"));
                attempt += 1;
            }
            Err(error) => return Err(error.into()),
        }
    };
    verify_and_persist(partial, args, context.output)
}

/// Backs up the data directory that `serve` would use with the same options.
pub(super) fn run_offline(
    args: &SaveArgs,
    source: &SourceArgs,
    output: Output,
    process: &ProcessContext,
) -> Result<(), CliError> {
    check_destination(args)?;
    restrict_umask();
    let config = config::load_without_listeners(&sources(source.clone(), process))?.config;
    let node = StoppedNode::open(&config).map_err(|error| CliError::Failed(format!("{error:#}")))?;
    if is_standard_stream(&args.file) {
        node.save(io::stdout(), SystemClock.wall_time()).map_err(to_write_error(&args.file))?;
        return finish_stream(&args.file);
    }
    let partial = create_partial(&args.file)?;
    node.save(partial.file(), SystemClock.wall_time()).map_err(to_write_error(&args.file))?;
    verify_and_persist(partial, args, output)
}

/// Completes a backup on standard output. Unlike for other output, a closed pipe is an error.
fn finish_stream(path: &Path) -> Result<(), CliError> {
    io::stdout().flush().map_err(to_write_error(path))?;
    print_note(
        "The backup was written to standard output. Verify your copy with `ampora cluster backup inspect FILE`.",
    );
    Ok(())
}

/// Verifies the temporary file, renames it and prints its summary.
fn verify_and_persist(partial: Replacement, args: &SaveArgs, output: Output) -> Result<(), CliError> {
    let path = &args.file;
    partial.file().sync_all().map_err(to_write_error(path))?;
    let file = File::open(partial.path()).map_err(to_write_error(path))?;
    let backup_error = |error| ClientError::backup("verify", path, error);
    let reader = Reader::open(BufReader::new(file)).map_err(backup_error)?;
    let header = reader.header().clone();
    let summary = reader.summary().map_err(backup_error)?;
    // Check again, because the destination may have been created in the meantime.
    check_destination(args)?;
    partial.commit().map_err(to_write_error(path))?;
    output.show(&Backup::new(path, &header, &summary).into(), BACKUP_VIEW, SystemClock.wall_time())
}

/// Fails if the destination is a terminal, or is a file that exists and `--force` was not given.
fn check_destination(args: &SaveArgs) -> Result<(), ClientError> {
    if is_standard_stream(&args.file) {
        if io::stdout().is_terminal() {
            let text =
                "a terminal would damage the backup: redirect standard output, and omit -t with kubectl or docker";
            return Err(ClientError::Usage(text.to_owned()));
        }
    } else if !args.force && args.file.symlink_metadata().is_ok() {
        return Err(ClientError::Exists(args.file.clone()));
    }
    Ok(())
}

fn is_retryable(error: &ClientError) -> bool {
    error.is_refused_with(Code::BackupNotFound) || matches!(error, ClientError::Call(CallError::NoResponse { .. }))
}

/// Creates a backup and downloads it to `out`. `path` is used only in error messages.
async fn download_backup(context: &CommandContext, mut out: impl Write, path: &Path) -> Result<(), ClientError> {
    let backup = context.client.call(CREATE_BACKUP.call()).await?.body;
    let spinner = start_spinner(context);
    let download = context.client.download(DOWNLOAD_BACKUP.at([&backup.id]).request, |bytes| {
        spinner.inc(bytes.len() as u64);
        out.write_all(bytes).map_err(to_write_error(path))
    });
    let result = download.await;
    spinner.finish_and_clear();
    result
}

/// Shows a spinner on a terminal. The total size is not known in advance.
fn start_spinner(context: &CommandContext) -> ProgressBar {
    if !context.output.shows_progress {
        return ProgressBar::hidden();
    }
    let spinner = ProgressBar::new_spinner();
    let style = ProgressStyle::with_template("{spinner} {bytes} saved, {binary_bytes_per_sec}");
    spinner.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    spinner.enable_steady_tick(SPINNER_INTERVAL);
    spinner
}

fn create_partial(destination: &Path) -> Result<Replacement, ClientError> {
    if destination.file_name().is_none() {
        return Err(ClientError::Usage(format!("{} is not the name of a file", destination.display())));
    }
    Replacement::shared(destination).map_err(to_write_error(destination))
}

/// Returns a function that converts an I/O error into a [`ClientError::Write`] for `path`.
fn to_write_error(path: &Path) -> impl Fn(io::Error) -> ClientError {
    let path = path.to_owned();
    move |source| ClientError::Write { path: path.clone(), source }
}
