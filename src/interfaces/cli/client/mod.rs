//! Commands that talk to a running node, with one module per resource. They share the HTTP client
//! and the output formats.
//!
//! The commands get all information about the fleet from the REST API.

use ampora_api_types::client::{CallError, Reply};
use ampora_api_types::endpoint::{Call, Request};
use ampora_base::clock::SystemClock;
use ampora_time::Clock;
use futures_util::future::LocalBoxFuture;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use self::{
    admin::AdminCommand,
    agents::AgentsCommand,
    args::{ClientCommand, ResourceArgs},
    cells::cell,
    cluster::ClusterCommand,
    configs::ConfigsCommand,
    connect::ClientSettings,
    http::Client,
    output::{Output, Renderers},
    packages::PackagesCommand,
    samples::SamplesCommand,
};
use super::{
    CliError, ProcessContext,
    args::{ConnectionArgs, Format},
    migrate, print, simulate, source_args_only,
};

mod admin;
mod agents;
pub mod args;
mod audit;
mod authority;
mod backup;
mod bulk;
mod capacity;
mod cells;
mod change;
mod change_requests;
mod check;
mod cluster;
mod configs;
mod connect;
mod contexts;
mod csv;
mod dashboard;
mod demo;
mod directory;
mod dispatch;
mod effect;
mod enrollment;
mod enrollment_rules;
mod error;
mod flow;
mod gaps;
mod groups;
mod host_args;
mod http;
mod input;
mod login;
mod naming;
mod notifications;
mod output;
mod packages;
mod people;
mod plan;
mod policies;
mod problem;
mod regions;
mod role_bindings;
mod rollouts;
mod samples;
mod secrets;
mod send_dispatch;
mod sources;
mod status;
mod table;
mod teams;
#[cfg(test)]
mod testing;
mod text;
mod timeline;
mod times;
mod token_file;
mod tokens;
mod watch;

pub use contexts::ContextCommand;
pub(super) use contexts::run as context;
pub use demo::DemoArgs;
pub(super) use demo::demo;
pub(super) use enrollment::parse_label;
pub use error::ClientError;
pub use login::LoginArgs;
pub(super) use login::{login, logout};
pub(super) use output::{print_note, warn_of_no_effect};
pub(super) use token_file::read_trimmed;

/// The HTTP client and output settings of a command.
#[derive(Debug)]
struct CommandContext {
    client: Client,
    output: Output,
}

impl CommandContext {
    /// Prints a response. Fails afterwards if it is that of a dry run whose files a collector has refused.
    fn show<T>(&self, reply: &Reply<T>, renderers: Renderers<T>) -> Result<(), CliError> {
        self.output.show(reply, renderers, SystemClock.wall_time())?;
        effect::check_validations(&reply.json)
    }

    /// Prints a list, with a note if it is truncated. Fails if a single region was queried and did not respond.
    fn show_list<T>(&self, reply: &Reply<T>, renderers: Renderers<T>) -> Result<(), CliError> {
        let missing_regions = regions::scope::missing_regions_text(&reply.json);
        if !missing_regions.is_empty() && self.client.region.as_deref() != Some("*") {
            return Err(CliError::Failed(missing_regions.trim_end().to_owned()));
        }
        self.show(reply, renderers)?;
        if !missing_regions.is_empty() && !self.output.is_human_readable() {
            print_note(missing_regions.trim_end());
        }
        gaps::notes(&reply.json).iter().for_each(|note| print_note(note));
        let hides_cursor = self.output.is_human_readable() || self.output.format == Format::Csv;
        if hides_cursor && reply.json.get("continue").is_some_and(Value::is_string) {
            print_note("there are more: raise --limit");
        }
        Ok(())
    }

    /// Fetches and prints up to `limit` items of a list.
    async fn list<T: DeserializeOwned, Q>(
        &self,
        call: Call<T, Q>,
        limit: Option<u32>,
        renderers: Renderers<T>,
    ) -> Result<(), CliError> {
        self.show_list(&self.client.list(call, limit).await?, renderers)
    }

    /// Sends the request that deletes the object `name`, and prints that it was deleted.
    async fn delete(&self, request: Request, name: &str) -> Result<(), CliError> {
        self.act_on(request, name, &format!("{} deleted", cell(name))).await
    }

    /// Sends a request about the object `id` that has no response body, and prints `text` on success.
    async fn act_on(&self, request: Request, id: &str, text: &str) -> Result<(), CliError> {
        self.client.call(Call::<()>::from(request)).await?;
        match self.output.format {
            Format::Table | Format::Wide => print(&format!("{text}\n")),
            Format::Name => print(&format!("{}\n", cell(id))),
            // The response has no body.
            Format::Json | Format::Yaml | Format::Csv => Ok(()),
        }
    }
}

/// Runs a client command. `leading_args` are the connection options given before the subcommand; those given after it
/// take precedence.
///
/// # Errors
/// Fails if the node cannot be reached or the command fails.
pub(super) fn run(
    mut command: ClientCommand,
    leading_args: ConnectionArgs,
    process: &ProcessContext,
) -> Result<(), CliError> {
    let mut connection = command.take_connection().or(leading_args);
    let output = output_settings(&connection, process);
    // These commands need no running node, or not always.
    if let ClientCommand::Agents(ResourceArgs { command: AgentsCommand::Simulate(args), .. }) = command {
        // clap also copies the simulation's own `--ca-file` into the global option of the same name.
        connection.client.ca_file = None;
        source_args_only(connection)?;
        return simulate::agents(args);
    }
    if let ClientCommand::Configs(ResourceArgs { command: ConfigsCommand::New(args), .. }) = &command {
        // clap also copies the command's own `--set` into the global option of the same name.
        connection.source.set.clear();
        if args.dry_run && args.group.is_none() {
            return configs::new::dry_run(args, output);
        }
    }
    if let ClientCommand::Configs(ResourceArgs { command: ConfigsCommand::Check(args), .. }) = command {
        return check::run(args, connection, process);
    }
    if let ClientCommand::Configs(ResourceArgs { command: ConfigsCommand::Test(args), .. }) = &command {
        return configs::test::run(args, output, process);
    }
    if let ClientCommand::Samples(ResourceArgs { command: SamplesCommand::Replay(args), .. }) = &mut command {
        args.find_collector(process)?;
        if !args.needs_node() {
            return build_runtime()?.block_on(samples::replay::run(None, output, args));
        }
    }
    if let ClientCommand::Admin(ResourceArgs {
        command: AdminCommand::Packages(PackagesCommand::Keygen { file }),
        ..
    }) = &command
    {
        return packages::keygen(file);
    }
    if let ClientCommand::Cluster(ResourceArgs { command: ClusterCommand::Migrate, .. }) = command {
        return migrate::migrate(&super::sources(source_args_only(connection)?, process));
    }
    if let ClientCommand::Cluster(ResourceArgs { command: ClusterCommand::Recover(args), .. }) = command {
        return cluster::recover::run(args, connection, process);
    }
    if let ClientCommand::Cluster(ResourceArgs { command: ClusterCommand::Backup(backup), .. }) = &command {
        if backup.reads_data_dir() && (connection.client.url.is_some() || connection.client.context.is_some()) {
            return Err(CliError::Usage("--offline excludes --url and --context"));
        }
        if let Some(result) = backup::run_offline(backup, &connection.source, output, process) {
            return result;
        }
    }
    if let ClientCommand::Apply(args) = &command
        && let Some(seconds) = args.every
    {
        return directory::every::run(args, seconds, &connection, process);
    }
    let region = if command.accepts_region() { connection.client.region.take() } else { None };
    with_node(connection, process, async |context| {
        if let Some(region) = region {
            context.enter_region(region);
        }
        match execute(command, context).await {
            Err(CliError::Client(ClientError::Call(CallError::NeedsApproval(request)))) => {
                change_requests::report(context, &request)
            }
            result => result,
        }
    })
}

/// Runs `command` with a client for the node that the options select.
fn with_node(
    connection: ConnectionArgs,
    process: &ProcessContext,
    command: impl AsyncFnOnce(&mut CommandContext) -> Result<(), CliError>,
) -> Result<(), CliError> {
    with_settings(connect::find(connection.clone(), process)?, &connection, process, command)
}

/// Runs `command` with a client that has these settings.
fn with_settings<T>(
    settings: ClientSettings,
    connection: &ConnectionArgs,
    process: &ProcessContext,
    command: impl AsyncFnOnce(&mut CommandContext) -> Result<T, CliError>,
) -> Result<T, CliError> {
    let mut context = CommandContext { client: Client::new(settings)?, output: output_settings(connection, process) };
    let runtime = build_runtime()?;
    let result = runtime.block_on(command(&mut context));
    context.client.take_stale_warning().into_iter().for_each(print_note);
    // Do not wait for a pending DNS lookup, which blocks a thread.
    runtime.shutdown_background();
    result
}

/// Derives the output settings from the options and the terminal.
fn output_settings(connection: &ConnectionArgs, process: &ProcessContext) -> Output {
    Output {
        format: connection.client.output.unwrap_or_default(),
        is_terminal: process.is_output_terminal,
        shows_progress: process.stderr.is_terminal,
        can_prompt: process.stderr.is_terminal && process.is_input_terminal,
    }
}

pub(super) fn build_runtime() -> Result<Runtime, CliError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(CliError::Runtime)
}

/// Boxes the future of each command, so that it is compiled once, with its own module.
fn execute(command: ClientCommand, context: &CommandContext) -> LocalBoxFuture<'_, Result<(), CliError>> {
    match command {
        ClientCommand::Status(args) => Box::pin(status::run(context, args)),
        ClientCommand::Dashboard(args) => Box::pin(dashboard::run(context, args.open)),
        ClientCommand::Agents(resource) => Box::pin(agents::run(context, resource.command)),
        ClientCommand::Flow(args) => Box::pin(flow::run(context, args)),
        ClientCommand::Samples(resource) => Box::pin(samples::run(context, resource.command)),
        ClientCommand::Configs(resource) => Box::pin(configs::run(context, resource.command)),
        ClientCommand::Groups(resource) => Box::pin(groups::run(context, resource.command)),
        ClientCommand::Secrets(resource) => Box::pin(secrets::run(context, resource.command)),
        ClientCommand::Apply(args) => Box::pin(directory::apply::run(context, *args)),
        ClientCommand::Export(args) => Box::pin(directory::export::run(context, args)),
        ClientCommand::Rollouts(resource) => Box::pin(rollouts::run(context, resource.command)),
        ClientCommand::Cluster(resource) => Box::pin(cluster::run(context, resource.command)),
        ClientCommand::Timeline(args) => Box::pin(timeline::run(context, args)),
        ClientCommand::Admin(resource) => admin::run(context, resource.command),
    }
}
