//! Runs an Ampora node as a process in its own network namespace.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use serde_json::Value;

use crate::lab;
use crate::wait::until;

/// Time limit for the start of a node, which may have to replay its log on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Time limit for a shutdown: the default of `node.drain_seconds` and a margin.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// A running node. Dropping it kills the process.
pub(crate) struct Node {
    child: Child,
    home: PathBuf,
}

impl Node {
    /// Starts a node with its data below `parent_dir`, and waits until it is ready.
    pub(crate) async fn start(parent_dir: &Path, slot: u64, join: Option<&str>) -> anyhow::Result<Self> {
        let home = parent_dir.join(slot.to_string());
        fs::create_dir_all(&home)?;
        let log = File::options().create(true).append(true).open(home.join("serve.log"))?;
        let address = lab::address(slot);
        let mut settings = vec![
            format!("opamp.listen={address}:4320"),
            "opamp.auth=open".to_owned(),
            format!("admin.listen={address}:4321"),
            "admin.insecure=true".to_owned(),
            format!("peer.listen={address}:4322"),
            format!("node.name=node-{slot}"),
        ];
        settings.extend(join.map(|token| format!("cluster.join={token}")));
        let program = std::env::current_exe()?.with_file_name("ampora");
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &lab::namespace(slot)])
            .arg(program)
            .args(["serve", "--data-dir", "data"])
            .args(settings.iter().flat_map(|setting| ["--set", setting]))
            .current_dir(&home)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // a separate process group keeps Ctrl-C from reaching the node and starting its shutdown
            .process_group(0);
        let mut node = Self { child: command.spawn().context("cannot start `ip`")?, home };
        let serving = until("node.json", START_TIMEOUT, async || {
            if let Ok(Some(status)) = node.child.try_wait() {
                return Some(Err(status));
            }
            node.is_serving().then_some(Ok(()))
        });
        if let Err(status) = serving.await? {
            bail!("node {slot} ended with {status}:\n{}", node.log());
        }
        Ok(node)
    }

    /// Returns whether this process has published its addresses.
    fn is_serving(&self) -> bool {
        let bytes = fs::read(self.home.join("data/node.json")).unwrap_or_default();
        let node_info: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        node_info["pid"] == self.child.id()
    }

    /// Returns the first admin token, which the first node creates.
    pub(crate) fn token(&self) -> anyhow::Result<String> {
        let text = fs::read_to_string(self.home.join("data/admin.token"))?;
        Ok(text.trim_end().to_owned())
    }

    /// Returns the node's output.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.home.join("serve.log")).unwrap_or_default()
    }

    /// Returns the number of bytes that the process has caused to be written to disk.
    pub(crate) fn bytes_written(&self) -> anyhow::Result<u64> {
        let text = fs::read_to_string(format!("/proc/{}/io", self.child.id()))?;
        let line = text.lines().find_map(|line| line.strip_prefix("write_bytes: "));
        Ok(line.context("`write_bytes` is missing")?.parse()?)
    }

    /// Kills the process without a shutdown.
    pub(crate) fn kill(mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Requests a shutdown.
    pub(crate) fn request_shutdown(&self) -> anyhow::Result<()> {
        lab::run("kill", &["-TERM", &self.child.id().to_string()]).map(drop)
    }

    /// Waits until the process has ended.
    pub(crate) async fn wait_for_exit(&mut self) -> anyhow::Result<ExitStatus> {
        until("the end of a node", STOP_TIMEOUT, async || self.child.try_wait().ok().flatten()).await
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // killing fails if the process has already ended
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
