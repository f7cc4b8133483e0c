//! Runs the real `ampora` program with a data directory of its own.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::process::Process;
use super::rest::Rest;
use super::wait::{TIMEOUT, until};

/// A running node.
#[derive(Debug)]
pub(crate) struct Server {
    process: Process,
    dir: PathBuf,
    settings: Vec<String>,
    /// The address for agents, `host:port`. It stays the same after a restart.
    pub(crate) opamp: String,
    pub(crate) rest: Rest,
}

impl Server {
    /// Starts a node in `dir` on free ports, with additional `key=value` settings.
    pub(crate) async fn start(dir: &Path, settings: &[&str]) -> Self {
        let settings: Vec<String> = settings.iter().map(|&setting| setting.to_owned()).collect();
        // An ephemeral port could be taken while the node restarts.
        let opamp = format!("127.0.0.1:{}", crate::support::free_port());
        Self::serve(dir.to_owned(), settings, &opamp).await
    }

    /// Starts a stopped node again with the same data and the same address for agents.
    pub(crate) async fn restart(stopped: StoppedServer) -> Self {
        Self::serve(stopped.dir, stopped.settings, &stopped.opamp).await
    }

    async fn serve(dir: PathBuf, settings: Vec<String>, opamp: &str) -> Self {
        let opamp = format!("opamp.listen={opamp}");
        let mut arguments = vec!["serve", "--data-dir", "data", "--set", &opamp];
        arguments.extend(["--set", "admin.listen=127.0.0.1:0"]);
        for setting in &settings {
            arguments.extend(["--set", setting]);
        }
        let program = Path::new(env!("CARGO_BIN_EXE_ampora"));
        let process = Process::start("ampora", program, &arguments, &dir);
        let process = std::cell::RefCell::new(process);
        let node_info = until("the server is ready", TIMEOUT, async || {
            process.borrow_mut().assert_running();
            let text = fs::read_to_string(dir.join("data/node.json")).unwrap_or_default();
            let node_info: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
            // a killed node leaves its `node.json` behind, so check the process ID
            let pid = process.borrow().id();
            (node_info["pid"].as_u64() == Some(pid.into())).then_some(node_info).ok_or(text)
        })
        .await;
        let token = fs::read_to_string(dir.join("data/admin.token")).unwrap();
        let address = |key: &str| node_info[key].as_str().unwrap().to_owned();
        Self {
            process: process.into_inner(),
            settings,
            opamp: address("opamp_address"),
            rest: Rest::new(&address("admin_address"), token.trim()),
            dir,
        }
    }

    /// Returns the log messages about rejected agents.
    pub(crate) fn refusals(&self) -> Vec<String> {
        let log = self.process.output();
        let lines = log.lines().filter(|line| line.contains("an agent was refused"));
        lines.map(ToOwned::to_owned).collect()
    }

    /// Sends a signal to the node.
    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Shuts the node down. It must end successfully.
    pub(crate) async fn stop(self) -> StoppedServer {
        self.process.signal(Signal::SIGTERM);
        let status = self.process.wait_for_exit().await;
        assert!(status.success(), "the server ended with {status}");
        StoppedServer { dir: self.dir, settings: self.settings, opamp: self.opamp }
    }

    /// Kills the node.
    pub(crate) async fn kill(self) -> StoppedServer {
        self.process.signal(Signal::SIGKILL);
        self.process.wait_for_exit().await;
        StoppedServer { dir: self.dir, settings: self.settings, opamp: self.opamp }
    }
}

/// A stopped node.
#[derive(Debug)]
pub(crate) struct StoppedServer {
    dir: PathBuf,
    settings: Vec<String>,
    opamp: String,
}

impl StoppedServer {
    /// Changes the settings for the next start.
    pub(crate) fn with(mut self, settings: &[&str]) -> Self {
        self.settings = settings.iter().map(|&setting| setting.to_owned()).collect();
        self
    }
}
