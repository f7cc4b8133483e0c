//! The command line: runs subcommands and maps their errors to exit codes. The environment, host
//! name and terminal state are passed in as a [`ProcessContext`].

use std::{collections::BTreeMap, io, net::SocketAddr, process::ExitCode};

use ampora_base::config::{self, Config, ConfigError, Loaded, Sources};
use ampora_base::observability::logs::{LogsError, StderrInfo};
use ampora_enroll::EnrollError;
use ampora_simulate::PlanError;
use clap::CommandFactory;
use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;

use self::{
    args::{Cli, ClientArgs, Command, ConnectionArgs, ServeArgs, SourceArgs},
    client::ClientError,
};

pub mod args;
pub mod client;
mod help;
mod migrate;
mod no_effect;
mod simulate;
#[cfg(test)]
mod tests;

/// The properties of the process that commands depend on.
#[derive(Debug, Clone)]
pub struct ProcessContext {
    pub environment: BTreeMap<String, String>,
    /// The name of this machine, when it has one.
    pub host_name: Option<String>,
    pub stderr: StderrInfo,
    /// Whether standard input is a terminal.
    pub is_input_terminal: bool,
    /// Whether standard output is a terminal.
    pub is_output_terminal: bool,
}

impl ProcessContext {
    /// Returns the value of an environment variable, unless it is empty.
    fn variable(&self, name: &str) -> Option<&str> {
        self.environment.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

/// Runs nodes for `serve` and `demo`. The crate `ampora` implements it, so that this crate builds without the server.
pub trait Server {
    /// Runs `ampora serve` until the node stops.
    ///
    /// # Errors
    /// Fails if the configuration is invalid, or the node cannot start or stops with an error.
    fn serve(&self, sources: Sources, stderr: StderrInfo) -> Result<(), CliError>;

    /// Runs a node until it stops. Once it listens, `ready` receives the addresses for agents and for the API.
    fn run_node(
        &self,
        config: Config,
        ready: oneshot::Sender<(SocketAddr, SocketAddr)>,
    ) -> LocalBoxFuture<'_, Result<(), CliError>>;
}

/// The failure of a command.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node failed to start or stopped with an error.
    #[error("the node cannot run")]
    Node(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The process could not re-execute itself.
    #[error("cannot restart as a member of the cluster: restart the node manually")]
    Restart(#[source] io::Error),
    /// Logging did not start.
    #[error("cannot start logging")]
    Logs(#[from] LogsError),
    /// The runtime did not start.
    #[error("cannot start the runtime")]
    Runtime(#[source] io::Error),
    /// The simulation parameters are invalid.
    #[error(transparent)]
    Plan(PlanError),
    /// The simulation did not start.
    #[error("cannot simulate")]
    Simulate(#[source] io::Error),
    /// A client command failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The host was not enrolled.
    #[error(transparent)]
    Enroll(#[from] EnrollError),
    /// The schema migration failed.
    #[error("cannot migrate: {0}")]
    Migrate(String),
    /// The options are not valid for this command.
    #[error("{0}")]
    Usage(&'static str),
    /// The command ran, but its result is a failure, such as a check that found errors.
    #[error("{0}")]
    Failed(String),
    /// The change has not been made, and waits for approval.
    #[error("{0}")]
    AwaitsApproval(String),
    /// Writing to standard output failed.
    #[error("cannot write to standard output")]
    Output(#[source] io::Error),
}

impl CliError {
    /// Returns 2 for usage errors, 3 for a change that waits for approval, and 1 for all other failures.
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Config(_) | Self::Plan(_) | Self::Usage(_) => ExitCode::from(2),
            Self::Client(error) if error.is_usage() => ExitCode::from(2),
            Self::AwaitsApproval(_) => ExitCode::from(3),
            Self::Client(_)
            | Self::Node(_)
            | Self::Restart(_)
            | Self::Enroll(_)
            | Self::Migrate(_)
            | Self::Logs(_)
            | Self::Simulate(_)
            | Self::Runtime(_)
            | Self::Failed(_)
            | Self::Output(_) => ExitCode::FAILURE,
        }
    }
}

/// Runs the parsed command.
///
/// # Errors
/// Fails if the command fails. The process should then exit with [`CliError::exit_code`].
pub fn run(cli: Cli, process: &ProcessContext, server: &dyn Server) -> Result<(), CliError> {
    // The options given before the subcommand.
    let leading_args = cli.connection;
    match cli.command {
        Command::Serve(ServeArgs { check, source }) => {
            let sources = sources(source.or(source_args_only(leading_args)?), process);
            if check {
                return print(&format_loaded_config(&config::load(&sources)?));
            }
            server.serve(sources, process.stderr)
        }
        Command::Demo(_) if leading_args != ConnectionArgs::default() => {
            Err(CliError::Usage("`ampora demo` runs a node of its own and reads no configuration"))
        }
        Command::Demo(args) => client::demo(args, process, server),
        Command::Enroll(_) if leading_args != ConnectionArgs::default() => {
            Err(CliError::Usage("`ampora enroll` takes its options after its name"))
        }
        Command::Enroll(args) => Ok(ampora_enroll::run(&args, None, &process.environment)?),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "ampora", &mut script);
            print_bytes(&script)
        }
        Command::Man => {
            let mut page = Vec::new();
            clap_mangen::Man::new(Cli::command()).render(&mut page).map_err(CliError::Output)?;
            print_bytes(&page)
        }
        Command::Login(args) => client::login(args, leading_args, process),
        Command::Logout(args) => client::logout(args.or(leading_args), process),
        Command::Context(args) => client::context(args.command, &args.connection.or(leading_args), process),
        Command::Client(command) => client::run(command, leading_args, process),
    }
}

/// Returns the options that locate the configuration, for a subcommand that does not connect to a node. Fails if
/// `leading_args` also contains client options such as `--url`.
fn source_args_only(leading_args: ConnectionArgs) -> Result<SourceArgs, CliError> {
    if leading_args.client == ClientArgs::default() {
        Ok(leading_args.source)
    } else {
        Err(CliError::Usage(
            "--url, --token, --context, --output and the like only apply to commands that connect to a node",
        ))
    }
}

/// Builds the configuration sources from the options and the process context.
pub fn sources(source_args: SourceArgs, process: &ProcessContext) -> Sources {
    Sources {
        file: source_args.config,
        default_files: config::default_files(),
        environment: process.environment.clone(),
        set: source_args.set,
        data_dir: source_args.data_dir,
        host_name: process.host_name.clone(),
    }
}

/// Formats the node's loaded configuration, preceded by its file name and warnings as comments.
fn format_loaded_config(loaded: &Loaded) -> String {
    let mut text = match &loaded.file {
        Some(path) => format!("# read from {}\n", path.display()),
        None => "# no file was read\n".to_owned(),
    };
    for warning in &loaded.warnings {
        text.push_str(&format!("# note: {}\n", warning.replace('\n', " ")));
    }
    text.push_str(&config::format_yaml(&loaded.config));
    text
}

fn print(text: &str) -> Result<(), CliError> {
    print_bytes(text.as_bytes())
}

fn print_bytes(bytes: &[u8]) -> Result<(), CliError> {
    ampora_base::terminal::print(bytes).map_err(CliError::Output)
}
