//! Starts programs so that none outlives the supervisor.
//!
//! Only a process itself can ask the kernel to kill it when its parent dies. The supervisor therefore starts its own
//! hidden command `exec`, which makes that request and then executes the program. Ambient capabilities pass through
//! both steps.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, getppid, kill_process_group, set_parent_process_death_signal};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::settings::Settings;

/// The exit code for a program that cannot be run, as in shells.
pub(crate) const NOT_EXECUTABLE: u8 = 126;
/// The time limit of `validate` and `--version`.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to read after an exit. Another process may hold the pipe open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// Replaces this process with a program. Returns only if that fails.
pub(crate) fn exec(parent: i32, program: &Path, arguments: &[OsString]) -> io::Error {
    match set_parent_process_death_signal(Some(Signal::KILL)) {
        Err(error) => error.into(),
        Ok(()) if getppid() != Pid::from_raw(parent) => io::Error::other("the supervisor has ended"),
        Ok(()) => std::process::Command::new(program).args(arguments).exec(),
    }
}

/// How a process has ended.
pub(crate) struct Exit {
    /// The exit code, or -1 after a signal, as the stock supervisor reports it.
    pub(crate) code: i32,
    /// The last lines of the process's output.
    pub(crate) tail: String,
}

impl Exit {
    pub(crate) fn not_started(error: &io::Error) -> Self {
        Self { code: NOT_EXECUTABLE.into(), tail: format!("cannot start a process: {error}") }
    }

    /// Describes the exit. The server recognizes this wording.
    pub(crate) fn describe(&self, subject: &str) -> String {
        format!("{subject} exited unexpectedly, exit code={}\nCollector log tail:\n{}", self.code, self.tail)
    }
}

/// A child process in its own process group. Dropping this value kills the group.
pub(crate) struct Process {
    child: Child,
    group: Option<Pid>,
    output: pipe::Receiver,
    tail: Vec<u8>,
    tail_bytes: usize,
}

impl Process {
    /// Starts a program, and adds `--config` for each file. The files are in memory, so a full disk cannot prevent the
    /// start.
    pub(crate) fn start(settings: &Settings, program: &Path, arguments: &[&str], files: &[Bytes]) -> io::Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        command.arg("exec").arg(std::process::id().to_string()).arg(program).arg("--").args(arguments);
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
        let (reader, writer) = io::pipe()?;
        let output = pipe::Receiver::from_owned_fd(reader.into())?;
        command.envs(&settings.env).process_group(0).stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let child = command.spawn()?;
        let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        Ok(Self { child, group, output, tail: Vec::new(), tail_bytes: settings.log_tail_bytes })
    }

    /// Runs a short command to its end.
    pub(crate) async fn run(settings: &Settings, program: &Path, arguments: &[&str], files: &[Bytes]) -> Exit {
        match Self::start(settings, program, arguments, files) {
            Ok(mut process) => timeout(COMMAND_TIMEOUT, process.wait(|_| {})).await.unwrap_or_else(|_| Exit {
                code: 124,
                tail: format!("the supervisor has ended it after {COMMAND_TIMEOUT:?}"),
            }),
            Err(error) => Exit::not_started(&error),
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        // The only possible error is that the group has ended.
        let _ = self.group.map(|group| kill_process_group(group, signal));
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

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}
