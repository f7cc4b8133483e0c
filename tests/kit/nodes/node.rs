//! Runs the real `ampora` program: as a node, or as a command.
//!
//! A node runs in a directory of its own, its *home*, with its data in `data` and its log in `serve.log`.

use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::api::read_node_info;
use crate::{Api, Output, Process, Signal, TIMEOUT, eventually, within};

/// Number of lines at the end of a node's log that a failed test prints.
const LOG_LINES_MAX: usize = 200;

/// A build of `ampora`.
#[derive(Clone, Debug)]
pub struct Program {
    /// The command line of a wrapper, if any, followed by the path of the build.
    words: Vec<OsString>,
}

impl Program {
    /// Uses the build at this path.
    pub fn new(path: impl AsRef<Path>) -> Self {
        Self { words: vec![std::path::absolute(path).unwrap().into()] }
    }

    /// Returns the path of the build.
    pub fn path(&self) -> &Path {
        Path::new(self.words.last().unwrap())
    }

    /// Returns the same build, started by a command such as `taskset -c 0` that replaces itself with its arguments.
    pub fn under(&self, wrapper: &[impl AsRef<OsStr>]) -> Self {
        Self { words: wrapper.iter().map(OsString::from).chain(self.words.iter().cloned()).collect() }
    }

    /// Returns a command that runs in `home`, without input and without environment variables that would configure it.
    pub fn command(&self, home: &Path) -> Command {
        let mut command = Command::new(&self.words[0]);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().contains("AMPORA_")) {
            command.env_remove(name);
        }
        // The contexts of the user must not send the command to a real cluster.
        command.env("XDG_CONFIG_HOME", std::path::absolute(home).unwrap());
        command.args(&self.words[1..]).current_dir(home).stdin(Stdio::null());
        command
    }

    /// Runs a command in `home` until it ends.
    pub fn run(&self, home: &Path, args: &[&str]) -> Output {
        Output::of(self.command(home).args(args))
    }

    /// Starts a node in a temporary home and waits until it is ready. Settings have the form `key=value`. Unless they
    /// say otherwise, the node listens on free ports of 127.0.0.1.
    pub fn start(&self, settings: &[&str]) -> Node {
        let home = tempfile::tempdir().unwrap();
        let mut node = self.start_in(home.path(), settings);
        node.temporary_home = Some(home);
        node
    }

    /// Like [`Self::start`], in an existing home.
    pub fn start_in(&self, home: &Path, settings: &[&str]) -> Node {
        self.spawn(home, settings).ready()
    }

    /// Like [`Self::start_in`], but does not wait.
    pub fn spawn(&self, home: &Path, settings: &[&str]) -> StartingNode {
        StartingNode {
            process: Process::with_log(&mut self.serve(home, settings), &home.join("serve.log")),
            program: self.clone(),
            home: home.to_owned(),
            settings: settings.iter().map(|&setting| setting.to_owned()).collect(),
        }
    }

    /// Starts a node that must exit with code 1. Returns its error output.
    #[track_caller]
    pub fn start_failing(&self, home: &Path, settings: &[&str]) -> String {
        let mut serve = self.serve(home, settings);
        Process::spawn(serve.stdout(Stdio::piped()).stderr(Stdio::piped())).wait_for_output().failed(1)
    }

    fn serve(&self, home: &Path, settings: &[&str]) -> Command {
        let settings = ["opamp.listen=127.0.0.1:0", "admin.listen=127.0.0.1:0"].iter().chain(settings);
        let mut command = self.command(home);
        command.args(["serve", "--data-dir", "data"]).args(settings.flat_map(|setting| ["--set", setting]));
        command
    }
}

/// A node that may not be ready yet. Dropping it kills the process.
#[derive(Debug)]
pub struct StartingNode {
    /// The process.
    pub process: Process,
    program: Program,
    home: PathBuf,
    settings: Vec<String>,
}

impl StartingNode {
    /// Waits until the node has published its addresses.
    pub fn ready(self) -> Node {
        self.ready_within(TIMEOUT)
    }

    /// Like [`Self::ready`], with any time limit.
    pub fn ready_within(self, limit: Duration) -> Node {
        let Self { process, program, home, settings } = self;
        let data_dir = home.join("data");
        let info = within(limit).until("the start of a node", || {
            process.assert_running();
            // A killed node leaves its file behind.
            Some(read_node_info(&data_dir)).filter(|info| info["pid"] == process.pid()).ok_or_else(|| process.log())
        });
        let address = |name: &str| info[name].as_str().unwrap().parse().unwrap();
        Node {
            opamp_addr: address("opamp_address"),
            admin_addr: address("admin_address"),
            api: Api::new(data_dir, &info),
            process,
            program,
            home,
            settings,
            temporary_home: None,
        }
    }
}

/// A node that has started. It dereferences to its [`Api`]. Dropping it kills the process, and prints the end of its
/// log if the test has failed.
#[derive(Debug)]
pub struct Node {
    /// The process.
    pub process: Process,
    /// The address for agents.
    pub opamp_addr: SocketAddr,
    /// The address for operators.
    pub admin_addr: SocketAddr,
    /// The settings of the next start. A later setting overrides an earlier one.
    pub settings: Vec<String>,
    api: Api,
    program: Program,
    home: PathBuf,
    temporary_home: Option<TempDir>,
}

impl Node {
    /// Returns the home.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    /// Returns the URL for agents that use WebSocket without TLS.
    pub fn opamp_url(&self) -> String {
        format!("ws://{}/v1/opamp", self.opamp_addr)
    }

    /// Returns the output of all starts in this home.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Waits until the log contains a text. A thread of its own writes the log, so lines may appear late.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        eventually(text, || self.log().contains(text));
    }

    /// Returns a command that runs in the home of this node.
    pub fn command(&self) -> Command {
        self.program.command(&self.home)
    }

    /// Runs a command with the URL and the admin token of this node.
    pub fn try_run(&self, args: &[&str]) -> Output {
        Output::of(self.command().args(args).args(["--url", &self.admin_url(), "--token", &self.token]))
    }

    /// Like [`Self::try_run`], for a command that must succeed. Returns its standard output.
    #[track_caller]
    pub fn run(&self, args: &[&str]) -> String {
        self.try_run(args).succeeded()
    }

    /// Runs `ampora agents simulate` against this node, with options that are separated by spaces.
    pub fn simulate_agents(&self, options: &str) -> Process {
        let mut command = self.command();
        command.args(["agents", "simulate", "--opamp-url", &self.opamp_url()]).args(options.split(' '));
        Process::with_log(&mut command, &self.home.join("simulate.log"))
    }

    /// Shuts the node down, and asserts that it ends successfully.
    #[track_caller]
    pub fn stop(&self) {
        self.process.signal(Signal::TERM);
        let status = self.process.wait_for_exit();
        assert!(status.success(), "the node ended with {status}");
    }

    /// Kills the node without a shutdown.
    pub fn kill(&self) {
        self.process.kill();
    }

    /// Returns the settings that make a later start use the current addresses for agents and operators.
    pub fn address_settings(&self) -> [String; 2] {
        [format!("opamp.listen={}", self.opamp_addr), format!("admin.listen={}", self.admin_addr)]
    }

    /// Starts a node that has ended again, in the same home, and waits until it is ready.
    pub fn start_again(&mut self) {
        let mut node = self.program.start_in(&self.home, &Vec::from_iter(self.settings.iter().map(String::as_str)));
        node.temporary_home = self.temporary_home.take();
        *self = node;
    }
}

impl Deref for Node {
    type Target = Api;

    fn deref(&self) -> &Api {
        &self.api
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            let log = self.log();
            let lines: Vec<_> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n");
            drop(writeln!(std::io::stderr(), "--- {}/serve.log\n{end}", self.home.display()));
        }
    }
}
