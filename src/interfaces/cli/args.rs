//! Top-level arguments and help texts.

use std::path::PathBuf;

use clap::{Args, CommandFactory, Parser, Subcommand};

use super::client::args::{ClientCommand, ResourceArgs};
use super::client::{CollectorArgs, ContextCommand, DemoArgs, LoginArgs};
use super::enroll::EnrollArgs;
use super::simulate::SimulateCommand;

/// Control plane for fleets of telemetry agents that speak OpAMP.
#[derive(Debug, Parser)]
#[command(
    name = "ampora",
    version,
    propagate_version = true,
    max_term_width = 100,
    // The connection options may precede the subcommand, but not every subcommand accepts them.
    mut_args(|arg| arg.global(false)),
    after_help = "Start with `ampora serve`; in another terminal of the same machine: `ampora status`."
)]
pub struct Cli {
    /// Connection options given before the subcommand.
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The text that replaces the connection options in the help of each client command.
const CONNECTION_HELP: &str = "See `ampora --help` for connection options such as --url, --token and --data-dir.";

/// Builds the parser, with the connection options documented only in the top-level help.
#[must_use]
pub fn command() -> clap::Command {
    let mut root = Cli::command();
    let names: Vec<String> = subcommand_names(&root);
    for name in names {
        root = root.mut_subcommand(name, |command| {
            let is_client_command = command.get_arguments().any(|arg| arg.get_id() == "url");
            let accepts_region = REGION_COMMANDS.contains(&command.get_name());
            let command = command.mut_args(|arg| match arg.get_id().as_str() {
                "region" => arg.hide(!accepts_region),
                _ => arg,
            });
            // `backup restore` needs the connection options to choose the data directory, so they stay visible.
            if is_client_command && command.get_name() != "backup" { hide_connection_options(command) } else { command }
        });
    }
    root
}

fn subcommand_names(command: &clap::Command) -> Vec<String> {
    let commands = command.get_subcommands();
    commands.map(|command| command.get_name().to_owned()).collect()
}

/// Hides the connection options in the help of `command` and its subcommands.
fn hide_connection_options(command: clap::Command) -> clap::Command {
    let help = match command.get_after_help() {
        Some(help) => format!("{help}\n\n{CONNECTION_HELP}"),
        None => CONNECTION_HELP.to_owned(),
    };
    let mut command = command.after_help(help).mut_args(|arg| {
        let is_visible = !CONNECTION_OPTIONS.contains(&arg.get_id().as_str());
        if is_visible { arg } else { arg.hide(true) }
    });
    for name in subcommand_names(&command) {
        command = command.mut_subcommand(name, hide_connection_options);
    }
    command
}

/// The commands that take `--region`.
const REGION_COMMANDS: [&str; 5] = ["status", "agents", "flow", "groups", "rollouts"];

/// The clap ids of the options that select a node and authenticate to it.
const CONNECTION_OPTIONS: [&str; 8] =
    ["context", "url", "token", "ca_file", "client_cert", "config", "data_dir", "set"];

/// The subcommands of `ampora`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a temporary node with a simulated fleet and open its dashboard, until Ctrl-C
    Demo(DemoArgs),
    /// Run a node in the foreground, until SIGTERM or Ctrl-C
    #[command(after_help = "\
Examples:
  ampora serve
  ampora serve --config /etc/ampora/ampora.yaml
  ampora serve --data-dir ./n1 --set opamp.listen=127.0.0.1:0")]
    Serve(SourceArgs),
    /// Create or upgrade the tables in Postgres
    #[command(after_help = "\
Nodes migrate at startup, except through a transaction pooler. In that case, run this command with a direct connection.

Examples:
  ampora migrate
  ampora migrate --set postgres.url=postgres://owner@db/ampora")]
    Migrate(SourceArgs),
    /// Check configuration files, or the capacity of a cluster
    #[command(subcommand)]
    Check(CheckCommand),
    /// Give the supervisor on this host a credential of its own, and write its file
    #[command(after_help = "\
Running it again is harmless: it keeps the credential, and renews a certificate.

Examples:
  sudo ampora enroll --url wss://opamp.example.com --token-file token --install
  sudo ampora enroll --url wss://opamp.example.com --token-file token --certificate --take-over --install
  sudo ampora enroll --rotate --install")]
    Enroll(Box<EnrollArgs>),
    /// Print a completion script
    Completions {
        /// Shell
        shell: clap_complete::Shell,
    },
    /// Print the manual page
    Man,
    /// Simulate agents, for trials and load tests
    #[command(subcommand)]
    Simulate(SimulateCommand),
    /// Sign in through the browser, and make that cluster the current context
    #[command(after_help = "\
The context is named after the host, or by --context. It also keeps --ca-file and --client-cert.

Examples:
  ampora login https://ampora.example.com --context prod
  ampora login
  ampora login https://ampora.example.com --paste")]
    Login(LoginArgs),
    /// End the session of a context, and forget its token
    Logout(ConnectionArgs),
    /// List the clusters that `ampora login` has saved, and choose the current one
    Context(ResourceArgs<ContextCommand>),
    /// Commands for a running node
    #[command(flatten)]
    Client(ClientCommand),
}

/// The subcommands of `ampora check`.
#[derive(Debug, Subcommand)]
pub enum CheckCommand {
    /// Check the configuration of a node and print all its values, without secrets
    Config(SourceArgs),
    /// Check a collector configuration and show its errors and pipelines
    #[command(after_help = "\
Works offline. With --group, it asks a node which components the agents of that group lack.
With --with, it shows what breaks if the agents are upgraded to that collector.

Examples:
  ampora check collector collector.yaml
  ampora check collector base.yaml site.yaml --group prod
  ampora check collector --with ./otelcol-contrib --all-groups")]
    Collector(CollectorArgs),
    /// Show how far a running cluster is from each limit; fails above 80 %
    Capacity(ConnectionArgs),
}

/// Options that select the node configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct SourceArgs {
    /// Configuration file [default: `./ampora.yaml`, else `/etc/ampora/ampora.yaml`] [env: `AMPORA_CONFIG`]
    #[arg(long, value_name = "FILE", global = true)]
    pub config: Option<PathBuf>,
    /// Data directory of the node (`node.data_dir`)
    #[arg(long, value_name = "DIR", global = true)]
    pub data_dir: Option<PathBuf>,
    /// Set a configuration key, such as `opamp.listen=127.0.0.1:0`; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", global = true)]
    pub set: Vec<String>,
}

impl SourceArgs {
    /// Fills unset options from `leading`, the options given before the subcommand.
    pub(super) fn or(self, leading: Self) -> Self {
        Self {
            config: self.config.or(leading.config),
            data_dir: self.data_dir.or(leading.data_dir),
            // clap copies options given after the subcommand into `leading`, so avoid listing them twice.
            set: if self.set.starts_with(&leading.set) { self.set } else { [leading.set, self.set].concat() },
        }
    }
}

/// Options that select the node and the output format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct ConnectionArgs {
    /// Options common to all client commands.
    #[command(flatten)]
    pub client: ClientArgs,
    /// The configuration from which the node's address is taken.
    #[command(flatten)]
    pub source: SourceArgs,
}

impl ConnectionArgs {
    /// Fills unset options from `leading`, the options given before the subcommand.
    pub(super) fn or(self, leading: Self) -> Self {
        Self { client: self.client.or(leading.client), source: self.source.or(leading.source) }
    }
}

/// Options common to all client commands.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Connection and output")]
pub struct ClientArgs {
    /// Cluster that `ampora login` has saved [default: the current context] [env: `AMPORA_CONTEXT`]
    #[arg(long, value_name = "NAME", global = true)]
    pub context: Option<String>,
    /// Admin address of the node [default: `admin.listen` of the configuration] [env: `AMPORA_URL`]
    #[arg(long, value_name = "URL", global = true)]
    pub url: Option<String>,
    /// Token to send [default: `admin.token` of the data directory, for loopback URLs] [env: `AMPORA_TOKEN`]
    #[arg(long, value_name = "TOKEN", global = true)]
    pub token: Option<String>,
    /// CA certificates for an https address, PEM [default: the system's, or the certificate of the
    /// local node] [env: `AMPORA_CA_FILE`]
    #[arg(long, value_name = "FILE", global = true)]
    pub ca_file: Option<PathBuf>,
    /// Client certificate with its key, PEM, for nodes with `admin.tls.client_ca_file` [env: `AMPORA_CLIENT_CERT`]
    #[arg(long, value_name = "FILE", global = true)]
    pub client_cert: Option<PathBuf>,
    /// Another cluster, or `all`; for status, agents, groups and rollouts
    #[arg(long, value_name = "NAME", global = true)]
    pub region: Option<String>,
    /// Output format: table, wide, name, or the REST response as json, yaml or csv
    /// [default: table]
    #[arg(short, long, value_name = "FORMAT", global = true, value_enum, hide_possible_values = true)]
    pub output: Option<Format>,
}

impl ClientArgs {
    fn or(self, leading: Self) -> Self {
        Self {
            context: self.context.or(leading.context),
            url: self.url.or(leading.url),
            region: self.region.or(leading.region),
            token: self.token.or(leading.token),
            ca_file: self.ca_file.or(leading.ca_file),
            client_cert: self.client_cert.or(leading.client_cert),
            output: self.output.or(leading.output),
        }
    }
}

/// An output format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A human-readable table.
    #[default]
    Table,
    /// A table with more columns.
    Wide,
    /// The REST response.
    Json,
    /// The REST response as YAML.
    Yaml,
    /// The items of the REST response as CSV.
    Csv,
    /// Only names, one per line.
    Name,
}
