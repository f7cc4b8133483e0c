//! The process of a collector or a worker. It is killed with all its children when it is dropped.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

use crate::Launcher;

/// The time that a collector has from its start to its end.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(10);

/// The maximum size of each output of a collector that lists its components or validates files.
const OUTPUT_BYTES_MAX: u64 = 1024 * 1024;

pub(crate) struct Process {
    pub(crate) child: Child,
    group: Option<Pid>,
}

impl Process {
    pub(crate) fn start(
        launcher: &Launcher,
        program: &Path,
        ports: &[u16],
        arguments: &[&str],
    ) -> Result<Self, String> {
        Self::spawn(launcher.command(program, ports, arguments)).map_err(|error| error.to_string())
    }

    /// Starts a command, which must create its own process group.
    pub(crate) fn spawn(command: std::process::Command) -> io::Result<Self> {
        let mut command = Command::from(command);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let child = command.spawn()?;
        let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        Ok(Self { child, group })
    }

    /// Returns the standard output, or else the last line of the error output.
    pub(crate) async fn output(mut self) -> Result<String, String> {
        drop(self.child.stdin.take());
        let (stdout, stderr) = tokio::join!(read_text(self.child.stdout.take()), read_text(self.child.stderr.take()));
        match self.child.wait().await {
            Ok(status) if status.success() => stdout.map_err(|error| error.to_string()),
            _ => Err(stderr.unwrap_or_default().lines().next_back().unwrap_or("it has failed").to_owned()),
        }
    }

    /// Writes `input` to the process, and returns its error output.
    pub(crate) async fn error_output(mut self, input: &str) -> io::Result<String> {
        let mut stdin = self.child.stdin.take().ok_or_else(|| io::Error::other("the process has no pipes"))?;
        // A process that ends without reading explains that in its output.
        let write = async move { drop(stdin.write_all(input.as_bytes()).await) };
        let ((), output) = tokio::join!(write, read_text(self.child.stderr.take()));
        output
    }

    /// Returns a function that asks the collector to flush its processors and to end.
    pub(crate) fn stopper(&self) -> impl Fn() + use<> {
        let group = self.group;
        move || signal(group, Signal::TERM)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        signal(self.group, Signal::KILL);
    }
}

fn signal(group: Option<Pid>, signal: Signal) {
    // The group is gone if the collector has ended by itself.
    let _ = group.map(|group| kill_process_group(group, signal));
}

async fn read_text(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
