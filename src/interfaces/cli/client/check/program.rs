//! Runs the collector that `configs check --collector` names.
//!
//! A configuration holds the values of variables, so it goes through a pipe and is never written to a file.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

use crate::client::host_args::HostArgs;
use crate::{CliError, ProcessContext};

const NO_INPUT: &str = "";

/// The time limit of one run.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of each output of a run.
const OUTPUT_BYTES_MAX: u64 = 1024 * 1024;
/// The environment variables that the collector inherits, which a wrapper script needs. All others are withheld,
/// because they may hold credentials.
const INHERITED: [&str; 2] = ["HOME", "PATH"];

/// A collector binary, and the environment in which to run it.
pub(super) struct Program {
    path: PathBuf,
    environment: BTreeMap<String, String>,
    feature_gates: Option<String>,
}

struct RunOutput {
    is_success: bool,
    stdout: String,
    stderr: String,
}

impl Program {
    pub(super) fn new(path: PathBuf, host: HostArgs, process: &ProcessContext) -> Self {
        let inherited = process.environment.clone().into_iter().filter(|(name, _)| INHERITED.contains(&name.as_str()));
        Self { path, environment: inherited.chain(host.environment).collect(), feature_gates: host.feature_gates }
    }

    /// Returns the name and version of the collector, such as `otelcol version 0.164.0`.
    ///
    /// # Errors
    /// Fails if the program does not answer like a collector. Another program might accept every configuration.
    pub(super) async fn version(&self) -> Result<String, CliError> {
        let run = self.run(&["--version"], NO_INPUT).await?;
        let is_version = |line: &&str| run.is_success && line.split(' ').nth(1) == Some("version");
        run.stdout.lines().find(is_version).map(str::to_owned).ok_or_else(|| {
            CliError::Failed(format!("{} is not a collector: --version prints no version", self.path.display()))
        })
    }

    /// Returns the error output of `validate`, or `None` if the collector accepts the document.
    pub(super) async fn validate(&self, document: &str) -> Result<Option<String>, CliError> {
        let gates = self.feature_gates.as_ref().map(|gates| format!("--feature-gates={gates}"));
        let arguments = Vec::from_iter(["validate", "--config=file:/dev/stdin"].into_iter().chain(gates.as_deref()));
        let run = self.run(&arguments, document).await?;
        Ok((!run.is_success).then_some(run.stderr))
    }

    async fn run(&self, arguments: &[&str], input: &str) -> Result<RunOutput, CliError> {
        let run = tokio::time::timeout(TIMEOUT, self.exchange(arguments, input)).await;
        let run = run.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        run.map_err(|error| CliError::Failed(format!("cannot run {}: {error}", self.path.display())))
    }

    async fn exchange(&self, arguments: &[&str], input: &str) -> io::Result<RunOutput> {
        let mut command = Command::new(&self.path);
        command.args(arguments).env_clear().envs(&self.environment).kill_on_drop(true);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let stdin = child.stdin.take();
        let write = async {
            let Some(mut stdin) = stdin else { return };
            // A program that exits without reading explains that in its output.
            drop(stdin.write_all(input.as_bytes()).await);
        };
        let ((), stdout, stderr) = tokio::join!(write, read_text(child.stdout.take()), read_text(child.stderr.take()));
        Ok(RunOutput { is_success: child.wait().await?.success(), stdout: stdout?, stderr: stderr? })
    }
}

async fn read_text(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
