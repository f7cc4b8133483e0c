//! Top-level arguments and help texts.

use std::ffi::OsString;
use std::path::PathBuf;

use ampora_enroll::EnrollArgs;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use super::client::args::{ClientCommand, ResourceArgs};
use super::client::{ContextCommand, DemoArgs, LoginArgs};
use super::{help, no_effect};

/// Manage fleets of OpenTelemetry Collectors
#[derive(Debug, Parser)]
#[command(
    name = "ampora",
    version,
    propagate_version = true,
    max_term_width = 100,
    // The connection options may precede the subcommand, but not every subcommand accepts them.
    mut_args(|arg| arg.global(false))
)]
pub struct Cli {
    /// Connection options given before the subcommand.
    #[command(flatten)]
    pub connection: ConnectionArgs,
    #[command(subcommand)]
    pub command: Command,
}

/// Parses the words of a command line, which begin with the program's name.
///
/// Warns on standard error about options that have no effect. After a usage error or a request for help, it exits the
/// process.
pub fn parse(words: Vec<OsString>) -> Cli {
    let mut command = Cli::command();
    // Building the help texts is much slower than parsing, so do it only for a usage error or a request for help.
    let matches = command
        .try_get_matches_from_mut(&words)
        .unwrap_or_else(|_| help::command(words.iter().any(|word| word == "--help-all")).get_matches_from(&words));
    no_effect::warn(&command, &matches);
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
}

/// The subcommands of `ampora`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Try Ampora with a simulated fleet
    Demo(DemoArgs),
    /// Run a node
    #[command(after_help = "\
The node runs in the foreground, until SIGTERM or Ctrl-C.

Examples:
  ampora serve
  ampora serve --config /etc/ampora/ampora.yaml
  ampora serve --data-dir ./n1 --set opamp.listen=127.0.0.1:0")]
    Serve(ServeArgs),
    /// Connect this host's collector
    #[command(after_help = "\
It gives the supervisor on this host a credential of its own, and writes its file.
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
    /// Sign in to a cluster
    #[command(after_help = "\
You sign in through the browser, and that cluster becomes the current context.
The context is named after the host, or by --context. It also keeps --ca-file and --client-cert.

Examples:
  ampora login https://ampora.example.com --context prod
  ampora login
  ampora login https://ampora.example.com --paste")]
    Login(LoginArgs),
    /// Sign out
    Logout(ConnectionArgs),
    /// Switch between clusters
    Context(ResourceArgs<ContextCommand>),
    /// Commands for a running node
    #[command(flatten)]
    Client(ClientCommand),
}

/// Arguments of `serve`.
#[derive(Debug, Args)]
pub struct ServeArgs {
    /// Only check the node's settings, and print all their values without secrets
    #[arg(long)]
    pub check: bool,
    /// Where the settings come from.
    #[command(flatten)]
    pub source: SourceArgs,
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
    /// Another cluster, or `all`; for status, agents, flow, groups and rollouts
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
