//! Shuts a collector down in good order after its supervisor was killed.
//!
//! Each process group of the supervisor is led by a *guard*, which is the hidden command `guard` of this program. A
//! signal from the kernel would not be enough: a collector dies at its next log line once nobody reads its output.

use std::fs::{File, TryLockError};
use std::io::{self, PipeReader};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, getpid, kill_process_group};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::settings::Settings;

const LOCK: &str = "ampora_processes.lock";
const LOCK_INTERVAL: Duration = Duration::from_millis(50);

/// The supervisor's handle of a guard. Dropping it kills the process group.
pub(crate) struct Guard {
    pub(crate) group: Pid,
    _child: Child,
    /// The guard's standard output, which closes when the supervisor dies.
    _connection: UnixStream,
}

impl Guard {
    /// Starts a process group for a program that writes to the other end of `output`.
    pub(crate) fn start(output: PipeReader, grace_period: Duration) -> io::Result<Self> {
        let (connection, other_end) = UnixStream::pair()?;
        let mut command = Command::new("/proc/self/exe");
        command.arg("guard").arg(grace_period.as_millis().to_string());
        let child = command.process_group(0).stdin(output).stdout(OwnedFd::from(other_end)).spawn()?;
        let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let group = group.ok_or_else(|| io::Error::other("the guard has no process ID"))?;
        Ok(Self { group, _child: child, _connection: connection })
    }

    pub(crate) fn signal_group(&self, signal: Signal) {
        // The only possible error is that the group has ended.
        let _ = kill_process_group(self.group, signal);
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.signal_group(Signal::KILL);
    }
}

/// Runs the command `guard`: waits for the supervisor's death, and then ends the group, including this process.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(grace_period: Duration) -> io::Result<()> {
    let _ignored = signal(SignalKind::terminate())?;
    let mut connection = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    io::copy(&mut connection, &mut io::sink())?;
    kill_process_group(getpid(), Signal::TERM)?;
    let mut output = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let _ = timeout(grace_period, tokio::io::copy(&mut output, &mut tokio::io::sink())).await;
    Ok(kill_process_group(getpid(), Signal::KILL)?)
}

/// Waits until the collector of a killed supervisor has ended, because it still holds its ports and files. Returns a
/// lock that all child processes inherit, and for which the next supervisor waits in turn.
pub(crate) async fn wait_for_former_collector(settings: &Settings) -> io::Result<File> {
    let lock = File::options().append(true).create(true).open(settings.storage.join(LOCK))?;
    fcntl_setfd(&lock, FdFlags::empty())?;
    let is_held_by_others = || matches!(lock.try_lock(), Err(TryLockError::WouldBlock));
    if is_held_by_others() {
        tracing::info!("waiting for the collector of the former supervisor to end");
    }
    let wait = async {
        while is_held_by_others() {
            sleep(LOCK_INTERVAL).await;
        }
    };
    timeout(settings.stop_grace_period, wait).await?;
    Ok(lock)
}
