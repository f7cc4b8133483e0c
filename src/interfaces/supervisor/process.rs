//! Starts programs, each with a [`Guard`] so that none outlives the supervisor, and reads their output.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::Signal;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::guard::Guard;
use crate::program::VerifiedProgram;
use crate::settings::Settings;

/// The exit code for a program that cannot be run, as in shells.
pub(crate) const NOT_EXECUTABLE: u8 = 126;
/// The time limit of `validate` and `--version`.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to read after an exit. Another process may hold the pipe open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// How a process has ended.
pub(crate) struct Exit {
    /// The exit code, or -1 after a signal, as the stock supervisor reports it.
    pub(crate) code: i32,
    /// The last lines of the process's output.
    pub(crate) tail: String,
}

impl Exit {
    pub(crate) fn not_started(program: &VerifiedProgram, error: &io::Error) -> Self {
        Self { code: NOT_EXECUTABLE.into(), tail: format!("cannot run {}: {error}", program.path.display()) }
    }

    /// Describes the exit. The server recognizes this wording.
    pub(crate) fn describe(&self, subject: &str) -> String {
        format!("{subject} exited unexpectedly, exit code={}\nCollector log tail:\n{}", self.code, self.tail)
    }
}

/// A child process in its own process group. Dropping this value kills the group.
pub(crate) struct Process {
    child: Child,
    guard: Guard,
    output: pipe::Receiver,
    tail: Vec<u8>,
    tail_bytes: usize,
}

impl Process {
    /// Starts a collector while no other one runs. It is started by its path, which gives the process its name.
    pub(crate) fn start(
        settings: &Settings,
        program: &VerifiedProgram,
        arguments: &[&str],
        files: &[Bytes],
    ) -> Result<Self, Exit> {
        let started = program.unchanged_file().and_then(|_| Self::spawn(settings, &program.path, arguments, files));
        started.map_err(|error| Exit::not_started(program, &error))
    }

    /// Starts the very file that was verified, because a running collector could give its path to another one.
    fn start_beside_collector(
        settings: &Settings,
        program: &VerifiedProgram,
        arguments: &[&str],
        files: &[Bytes],
    ) -> io::Result<Self> {
        let Some(file) = program.unchanged_file()? else {
            return Self::spawn(settings, &program.path, arguments, files);
        };
        // The interpreter of a script opens the path again, so it has to inherit the descriptor.
        let inherited = rustix::io::dup(file)?;
        Self::spawn(settings, format!("/proc/self/fd/{}", inherited.as_raw_fd()).as_ref(), arguments, files)
    }

    /// Starts a program, and adds `--config` for each file. The files are in memory, so a full disk cannot prevent the
    /// start.
    fn spawn(settings: &Settings, program: &Path, arguments: &[&str], files: &[Bytes]) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let guard = Guard::start(reader.try_clone()?, settings.stop_grace_period)?;
        let mut command = Command::new(program);
        command.args(arguments).process_group(guard.group.as_raw_pid());
        let mut inherited = Vec::new();
        for text in files {
            let mut file = File::from(memfd_create("config", MemfdFlags::empty())?);
            file.write_all(text)?;
            command.arg(format!("--config=/proc/self/fd/{}", file.as_raw_fd()));
            inherited.push(file);
        }
        if !files.is_empty() {
            command.args(&settings.args);
        }
        let output = pipe::Receiver::from_owned_fd(reader.into())?;
        command.envs(&settings.env).stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let child = command.spawn()?;
        Ok(Self { child, guard, output, tail: Vec::new(), tail_bytes: settings.log_tail_bytes })
    }

    /// Runs a short command to its end.
    pub(crate) async fn run(
        settings: &Settings,
        program: &VerifiedProgram,
        arguments: &[&str],
        files: &[Bytes],
    ) -> Exit {
        match Self::start_beside_collector(settings, program, arguments, files) {
            Ok(mut process) => timeout(COMMAND_TIMEOUT, process.wait(|_| {})).await.unwrap_or_else(|_| Exit {
                code: 124,
                tail: format!("the supervisor has ended it after {COMMAND_TIMEOUT:?}"),
            }),
            Err(error) => Exit::not_started(program, &error),
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.guard.signal_group(signal);
    }

    /// Passes the output to `log` until the process has ended. It is cancel safe.
    pub(crate) async fn wait(&mut self, mut log: impl FnMut(&[u8])) -> Exit {
        let Self { child, output, tail, tail_bytes, .. } = self;
        let mut read = async || {
            let mut buffer = vec![0; 16 * 1024];
            while let Ok(length @ 1..) = output.read(&mut buffer).await {
                log(&buffer[..length]);
                tail.extend(&buffer[..length]);
                tail.drain(..tail.len().saturating_sub(*tail_bytes));
            }
        };
        let status = tokio::select! {
            status = child.wait() => status,
            () = read() => child.wait().await,
        };
        let _ = timeout(DRAIN_TIMEOUT, read()).await;
        // The server can redact only a whole secret, so a line that has lost its start is left out.
        let text = String::from_utf8_lossy(tail);
        let whole = if tail.len() < *tail_bytes { &text } else { text.split_once('\n').unwrap_or_default().1 };
        Exit { code: status.ok().and_then(|status| status.code()).unwrap_or(-1), tail: whole.trim().to_owned() }
    }
}
