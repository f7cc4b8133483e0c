//! The processes of one server: the main process, which is our child, and the processes that it starts.
//!
//! They share a working directory, which is used to find them.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// Interval between checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Number of checks after which a start or stop has failed. This amounts to 30 s, enough for a busy machine.
const CHECKS_MAX: usize = 3_000;

pub(super) struct Process {
    child: Mutex<Option<Child>>,
    /// The working directory.
    dir: PathBuf,
    log: PathBuf,
}

impl Process {
    pub(super) fn new(dir: &Path, log: &Path) -> Self {
        Self { child: Mutex::new(None), dir: dir.to_owned(), log: log.to_owned() }
    }

    /// Starts the process and waits until `is_ready` returns true for its process ID. Returns false if its address is
    /// already in use.
    pub(super) fn start(&self, mut command: Command, is_ready: impl Fn(u32) -> bool) -> bool {
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.unwrap();
        let log_offset = log.metadata().unwrap().len();
        command
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            // signals to the process group of the tests must not reach the server
            .process_group(0);
        let mut child = command.spawn().unwrap();
        for _ in 0..CHECKS_MAX {
            if let Some(status) = child.try_wait().unwrap() {
                let log = fs::read(&self.log).unwrap();
                let log_offset = usize::try_from(log_offset).unwrap();
                let printed = String::from_utf8_lossy(&log[log_offset..]);
                let is_taken = printed.contains("ddress already in use");
                assert!(is_taken, "{command:?} ended with {status}:\n{printed}");
                return false;
            }
            if is_ready(child.id()) {
                *self.child.lock().unwrap() = Some(child);
                return true;
            }
            thread::park_timeout(CHECK_INTERVAL);
        }
        drop(child.kill());
        let printed = fs::read_to_string(&self.log).unwrap_or_default();
        panic!("{command:?} is not ready in time:\n{printed}");
    }

    /// Returns the ID of the main process.
    pub(super) fn id(&self) -> u32 {
        let child = self.child.lock().unwrap();
        child.as_ref().unwrap().id()
    }

    /// Sends a signal to the main process.
    pub(super) fn signal(&self, signal: Signal) {
        if let Some(child) = &*self.child.lock().unwrap() {
            // the process may have ended by itself
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }

    /// Sends a signal to all processes.
    pub(super) fn signal_all(&self, signal: Signal) {
        self.signal(signal);
        for pid in self.pids() {
            let _ = kill_process(pid, signal);
        }
    }

    /// Ends the server with a signal that it handles.
    pub(super) fn end(&self, signal: Signal) {
        self.signal(signal);
        self.wait();
    }

    /// Kills all processes.
    pub(super) fn kill(&self) {
        self.signal_all(Signal::KILL);
        self.wait();
    }

    fn wait(&self) {
        if let Some(mut child) = self.child.lock().unwrap().take() {
            child.wait().unwrap();
        }
        for _ in 0..CHECKS_MAX {
            if self.pids().is_empty() {
                return;
            }
            thread::park_timeout(CHECK_INTERVAL);
        }
        panic!("processes in {} do not end", self.dir.display());
    }

    /// Returns all processes with this working directory.
    fn pids(&self) -> Vec<Pid> {
        let entries = fs::read_dir("/proc").unwrap().flatten();
        let running = entries.filter(|entry| fs::read_link(entry.path().join("cwd")).is_ok_and(|cwd| cwd == self.dir));
        let numbers = running.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        numbers.filter_map(Pid::from_raw).collect()
    }
}
