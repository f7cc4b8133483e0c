//! The processes of one server: the main process, which is our child, and the processes that it starts.
//!
//! They share a working directory, which is used to find them.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Mutex;

use rustix::process::{Pid, Signal, kill_process};

use crate::eventually;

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
        *self.child.lock().unwrap() = Some(command.spawn().unwrap());
        eventually("the start of a server", || {
            let printed = || {
                let log = fs::read(&self.log).unwrap();
                String::from_utf8_lossy(&log[usize::try_from(log_offset).unwrap()..]).into_owned()
            };
            let ended = self.child.lock().unwrap().as_mut().unwrap().try_wait().unwrap();
            let Some(status) = ended else {
                return is_ready(self.id()).then_some(true).ok_or_else(printed);
            };
            assert!(printed().contains("ddress already in use"), "{command:?} ended with {status}:\n{}", printed());
            self.child.lock().unwrap().take();
            Ok(false)
        })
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
        eventually("the end of all processes of a server", || self.pids().is_empty());
    }

    /// Returns all processes with this working directory.
    fn pids(&self) -> Vec<Pid> {
        let entries = fs::read_dir("/proc").unwrap().flatten();
        let running = entries.filter(|entry| fs::read_link(entry.path().join("cwd")).is_ok_and(|cwd| cwd == self.dir));
        let numbers = running.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        numbers.filter_map(Pid::from_raw).collect()
    }
}
