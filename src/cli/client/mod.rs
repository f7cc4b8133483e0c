//! Commands that talk to a running node, with one module per resource. They share the HTTP client
//! and the output formats.
//!
//! All their information about the fleet comes from the REST API.

use tokio::runtime::{Builder, Runtime};

use self::{
    args::ClientCommand,
    http::Client,
    output::{Output, Renderers, note},
};
use super::{CliError, ProcessContext, args::ConnectionArgs};
use crate::clock::SystemClock;
use ampora_raft::time::Clock;
use serde_json::Value;

mod agents;
pub mod args;
mod audit;
mod backup;
mod bulk;
mod check;
mod cluster;
mod configs;
mod connect;
mod dashboard;
mod demo;
mod directory;
mod dispatch;
mod enrollment;
mod error;
mod groups;
mod http;
mod instruct;
mod naming;
mod output;
mod problem;
mod rollouts;
mod status;
mod text;
mod times;
mod tokens;
mod watch;

pub use check::CollectorArgs;
pub(super) use check::check_collector;
pub use dashboard::OpenArgs;
pub(super) use demo::demo;
pub use error::ClientError;

/// The HTTP client and output settings of a command.
#[derive(Debug)]
struct CommandContext {
    client: Client,
    output: Output,
}

impl CommandContext {
    /// Prints a response.
    fn show(&self, answer: &Value, view: Renderers) -> Result<(), CliError> {
        self.output.show(answer, view, SystemClock.wall_ms())
    }

    /// Prints a list, with a note if it is truncated.
    fn show_list(&self, answer: &Value, view: Renderers) -> Result<(), CliError> {
        self.show(answer, view)?;
        if self.output.is_human_readable() && answer.get("continue").is_some_and(Value::is_string) {
            note("there are more: raise --limit");
        }
        Ok(())
    }
}

/// Runs a client command.
///
/// # Errors
/// Fails if the node cannot be reached or the command fails.
pub(super) fn run(
    mut command: ClientCommand,
    before: ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    let connection = command.take_connection().or(before);
    let output = output(&connection, process);
    if let ClientCommand::Backup(resource) = &command
        && let Some(result) =
            backup::run_offline(&resource.command, &connection.source, output, process)
    {
        return result;
    }
    let client = Client::new(connect::find(connection, process)?)?;
    let session = CommandContext { client, output };
    let runtime = runtime()?;
    let result = runtime.block_on(execute(command, &session));
    // Do not wait for a pending DNS lookup, which blocks a thread.
    runtime.shutdown_background();
    result
}

/// Derives the output settings from the options and the terminal.
fn output(connection: &ConnectionArgs, process: &ProcessContext) -> Output {
    Output {
        format: connection.client.output.unwrap_or_default(),
        is_terminal: process.is_output_terminal,
        shows_progress: process.stderr.is_terminal,
        can_ask: process.stderr.is_terminal && process.is_input_terminal,
    }
}

fn runtime() -> Result<Runtime, CliError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(CliError::Runtime)
}

async fn execute(command: ClientCommand, session: &CommandContext) -> Result<(), CliError> {
    match command {
        ClientCommand::Status(args) => status::run(session, args).await,
        ClientCommand::Dashboard(args) => dashboard::run(session, args.open).await,
        ClientCommand::Agents(resource) => agents::run(session, resource.command).await,
        ClientCommand::Configs(resource) => configs::run(session, resource.command).await,
        ClientCommand::Groups(resource) => groups::run(session, resource.command).await,
        ClientCommand::Apply(args) => directory::apply::run(session, args).await,
        ClientCommand::Export(args) => directory::export::run(session, args).await,
        ClientCommand::Rollouts(resource) => rollouts::run(session, resource.command).await,
        ClientCommand::Dispatch(resource) => dispatch::run(session, resource.command).await,
        ClientCommand::Cluster(resource) => cluster::run(session, resource.command).await,
        ClientCommand::Audit(resource) => audit::run(session, resource.command).await,
        ClientCommand::Tokens(resource) => tokens::run(session, resource.command).await,
        ClientCommand::Enrollment(resource) => enrollment::run(session, resource.command).await,
        ClientCommand::Backup(resource) => backup::run(session, resource.command).await,
    }
}
