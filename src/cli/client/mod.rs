//! Commands that talk to a running node, with one module per resource. They share the HTTP client
//! and the output formats.
//!
//! All their information about the fleet comes from the REST API.

use tokio::runtime::{Builder, Runtime};

use self::{
    args::ClientCommand,
    http::Client,
    output::{Output, View, note},
};
use super::{CliError, Surroundings, args::ReachArgs};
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
pub use error::ClientError;

/// The HTTP client and output settings of a command.
#[derive(Debug)]
struct Session {
    client: Client,
    output: Output,
}

impl Session {
    /// Prints a response.
    fn show(&self, answer: &Value, view: View) -> Result<(), CliError> {
        self.output.show(answer, view, SystemClock.wall_ms())
    }

    /// Prints a list, with a note if it is truncated.
    fn show_list(&self, answer: &Value, view: View) -> Result<(), CliError> {
        self.show(answer, view)?;
        if self.output.is_for_people() && answer.get("continue").is_some_and(Value::is_string) {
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
    before: ReachArgs,
    surroundings: &Surroundings,
) -> Result<(), CliError> {
    let reach = command.take_reach().or(before);
    let output = output(&reach, surroundings);
    if let ClientCommand::Backup(noun) = &command
        && let Some(result) =
            backup::run_offline(&noun.command, &reach.source, output, surroundings)
    {
        return result;
    }
    let client = Client::new(connect::find(reach, surroundings)?)?;
    let session = Session { client, output };
    let runtime = runtime()?;
    let result = runtime.block_on(execute(command, &session));
    // Do not wait for a pending DNS lookup, which blocks a thread.
    runtime.shutdown_background();
    result
}

/// Derives the output settings from the options and the terminal.
fn output(reach: &ReachArgs, surroundings: &Surroundings) -> Output {
    Output {
        format: reach.client.output.unwrap_or_default(),
        is_terminal: surroundings.is_output_terminal,
        shows_progress: surroundings.outlet.is_terminal,
        can_ask: surroundings.outlet.is_terminal && surroundings.is_input_terminal,
    }
}

fn runtime() -> Result<Runtime, CliError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(CliError::Runtime)
}

async fn execute(command: ClientCommand, session: &Session) -> Result<(), CliError> {
    match command {
        ClientCommand::Status(args) => status::run(session, args).await,
        ClientCommand::Agents(noun) => agents::run(session, noun.command).await,
        ClientCommand::Configs(noun) => configs::run(session, noun.command).await,
        ClientCommand::Groups(noun) => groups::run(session, noun.command).await,
        ClientCommand::Rollouts(noun) => rollouts::run(session, noun.command).await,
        ClientCommand::Dispatch(noun) => dispatch::run(session, noun.command).await,
        ClientCommand::Cluster(noun) => cluster::run(session, noun.command).await,
        ClientCommand::Audit(noun) => audit::run(session, noun.command).await,
        ClientCommand::Tokens(noun) => tokens::run(session, noun.command).await,
        ClientCommand::Enrollment(noun) => enrollment::run(session, noun.command).await,
        ClientCommand::Backup(noun) => backup::run(session, noun.command).await,
    }
}
