//! Runs the real `ampora` binary for black-box tests.
//!
//! Each node runs on free ports in a directory of its own, and is killed at the end of the test.

use std::{
    fs::{self, File},
    io::Write,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use tempfile::TempDir;

/// Time limit for the start of a node: a debug build that may have to replay a log on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for a shutdown: the default of `node.drain_seconds` and a margin.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);
/// Interval between checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A process that is killed when it is dropped.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// A running node. Dropping it kills the process.
pub(crate) struct Node {
    child: Child,
    home: PathBuf,
    /// The temporary home directory, unless the test has provided its own.
    _temp_dir: Option<TempDir>,
    /// The URL of the REST API, health checks and metrics, such as `http://127.0.0.1:39001`.
    pub(crate) admin_url: String,
    /// The address for agents.
    pub(crate) opamp_addr: SocketAddr,
    /// The admin token.
    pub(crate) token: String,
}

/// Starts a node in a new directory. `args` are appended to `ampora serve` and override the default ports.
pub(crate) fn start(args: &[&str]) -> Node {
    let temp_dir = tempfile::tempdir().unwrap();
    let home = temp_dir.path().to_owned();
    launch(home, Some(temp_dir), args)
}

/// Starts a node in an existing directory. Its data is in the subdirectory `data`, so a node that is started there
/// again has the same identity.
pub(crate) fn start_in(home: &Path, args: &[&str]) -> Node {
    launch(home.to_owned(), None, args)
}

/// Returns a command for the binary in a directory, without environment variables that would configure it.
pub(crate) fn ampora(home: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ampora"));
    let variables = std::env::vars_os().map(|(name, _)| name);
    for name in variables.filter(|name| name.to_string_lossy().contains("AMPORA_")) {
        command.env_remove(name);
    }
    command.current_dir(home).stdin(Stdio::null());
    command
}

/// Calls `check` until it returns a value.
pub(crate) fn eventually<T>(what: &str, within: Duration, mut check: impl FnMut() -> Option<T>) -> T {
    let checks = within.as_millis() / CHECK_INTERVAL.as_millis();
    for _ in 0..checks {
        if let Some(found) = check() {
            return found;
        }
        thread::park_timeout(CHECK_INTERVAL);
    }
    panic!("{what}: not reached within {} s", within.as_secs());
}

fn launch(home: PathBuf, temp_dir: Option<TempDir>, args: &[&str]) -> Node {
    let log = || {
        let log = home.join("serve.log");
        let opened = File::options().create(true).append(true).open(log);
        opened.unwrap()
    };
    let child = ampora(&home)
        .args(["serve", "--data-dir", "data"])
        .args(["--set", "opamp.listen=127.0.0.1:0"])
        .args(["--set", "admin.listen=127.0.0.1:0"])
        .args(args)
        .stdout(log())
        .stderr(log())
        .spawn()
        .unwrap();
    let mut node = Node {
        child,
        home,
        _temp_dir: temp_dir,
        admin_url: String::new(),
        opamp_addr: SocketAddr::from(([127, 0, 0, 1], 0)),
        token: String::new(),
    };
    let node_info = eventually("node.json of the new process", START_TIMEOUT, || {
        if let Some(status) = node.child.try_wait().unwrap() {
            panic!("the node ended with {status}:\n{}", node.log());
        }
        node.node_info()
    });
    let address = |name: &str| node_info[name].as_str().unwrap().to_owned();
    let has_tls = node_info["admin_certificate"].is_string();
    let scheme = if has_tls { "https" } else { "http" };
    node.admin_url = format!("{scheme}://{}", address("admin_address"));
    node.opamp_addr = address("opamp_address").parse().unwrap();
    let token = fs::read_to_string(node.data_dir().join("admin.token")).unwrap();
    token.trim_end().clone_into(&mut node.token);
    node
}

impl Node {
    /// Returns the data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    /// Returns a command for the binary in the directory of this node.
    pub(crate) fn ampora(&self) -> Command {
        ampora(&self.home)
    }

    /// Returns the output of the node.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.home.join("serve.log")).unwrap_or_default()
    }

    /// Returns the process ID.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal to the process.
    pub(crate) fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.pid()).unwrap();
        kill(Pid::from_raw(pid), signal).unwrap();
    }

    /// Waits until the process has ended by itself.
    pub(crate) fn ended(&mut self) -> ExitStatus {
        eventually("the end of the node", STOP_TIMEOUT, || self.child.try_wait().unwrap())
    }

    /// Shuts the node down and waits until the process has ended.
    pub(crate) fn stop(mut self) -> ExitStatus {
        self.signal(Signal::SIGTERM);
        self.ended()
    }

    /// Kills the process without a shutdown.
    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Returns the content of `node.json` if this process has written it.
    fn node_info(&self) -> Option<Value> {
        let bytes = fs::read(self.data_dir().join("node.json")).ok()?;
        let node_info: Value = serde_json::from_slice(&bytes).ok()?;
        (node_info["pid"] == self.child.id()).then_some(node_info)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // killing fails if the process has already ended
        drop(self.child.kill());
        drop(self.child.wait());
        if thread::panicking() {
            drop(writeln!(std::io::stderr(), "--- serve.log\n{}", self.log()));
        }
    }
}

#[test]
fn a_node_can_be_started_stopped_and_killed() {
    let home = tempfile::tempdir().unwrap();
    let first = start_in(home.path(), &[]);
    let token = first.token.clone();
    assert!(first.stop().success());
    let second = start_in(home.path(), &[]);
    assert_eq!(second.token, token);
    assert_ne!(second.opamp_addr.port(), 0);
    second.kill();
    let third = start_in(home.path(), &[]);
    let ready = third.ampora().args(["status", "--url", &third.admin_url]).output();
    assert!(ready.unwrap().status.success());
    drop(start(&[]));
}
