//! The environment of a test: a directory with a server, and functions that wait for the state of agents.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use super::rest::Rest;
use super::server::Server;
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

/// A running server, and a directory for the files of its clients.
#[derive(Debug)]
pub(crate) struct Testbed {
    pub(crate) server: Server,
    pub(crate) dir: TestDir,
}

/// A directory that is kept if the test fails. It contains the logs of all processes.
#[derive(Debug)]
pub(crate) struct TestDir(TempDir);

impl Drop for TestDir {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.disable_cleanup(true);
            eprintln!("logs and data stay in {}", self.0.path().display());
        }
    }
}

impl Testbed {
    pub(crate) async fn new(settings: &[&str]) -> Self {
        let dir = TempDir::with_prefix_in("interop-", env!("CARGO_TARGET_TMPDIR")).unwrap();
        let dir = TestDir(dir);
        // A version that fails on the only agent of a group is rolled back after this time. The long timeout keeps such
        // a rollback from interfering with the tests.
        let settings = [&["rollout.confirm_timeout_seconds=600"], settings].concat();
        let server = Server::start(dir.0.path(), &settings).await;
        Self { server, dir }
    }

    /// Creates a directory for a client.
    pub(crate) fn client_dir(&self, name: &str) -> PathBuf {
        let dir = self.dir.0.path().join(name);
        fs::create_dir(&dir).unwrap();
        dir
    }

    pub(crate) fn rest(&self) -> &Rest {
        &self.server.rest
    }

    /// Waits until there is exactly one agent, which is connected and has reported its description, and returns it.
    pub(crate) async fn wait_connected(&self, within: Duration) -> Value {
        until("one agent is connected", within, async || {
            let mut agents = self.rest().agents().await;
            match agents.pop() {
                Some(agent) if agents.is_empty() && agent["state"] == "connected" && agent["agent_type"] != "" => {
                    Ok(agent)
                }
                last => Err(format!("{last:#?} and {} others", agents.len())),
            }
        })
        .await
    }

    /// Waits until an agent has the expected state and returns it.
    pub(crate) async fn wait_for_agent(
        &self,
        uid: &str,
        what: &str,
        within: Duration,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        until(what, within, async || {
            let agent = self.rest().agent(uid).await;
            if condition(&agent) { Ok(agent) } else { Err(format!("{agent:#}")) }
        })
        .await
    }

    /// Waits until an agent has disconnected and no node owns its session, and returns it. The session is released
    /// through the Raft log shortly after the disconnect.
    pub(crate) async fn wait_released(&self, uid: &str) -> Value {
        self.wait_for_agent(uid, "the agent is gone", TIMEOUT, |agent| {
            agent["state"] == "disconnected" && agent["owner_node"].is_null()
        })
        .await
    }

    /// Waits until an agent runs the desired configuration and is healthy, and returns it.
    pub(crate) async fn wait_applied(&self, uid: &str, within: Duration) -> Value {
        let agent = self
            .wait_for_agent(uid, "the configuration is applied", within, |agent| {
                let config = &agent["config"];
                config["status"] == "applied"
                    && config["desired_hash"].is_string()
                    && config["reported_hash"] == config["desired_hash"]
                    && agent["health"]["healthy"] == true
            })
            .await;
        let config = &agent["config"];
        assert_eq!(config["drifted"], false, "{agent:#}");
        assert_eq!(config["why"], "current", "{agent:#}");
        assert_eq!(config["error"], "", "{agent:#}");
        agent
    }

    /// Waits until the effective configuration of an agent contains `text`, and returns it.
    pub(crate) async fn wait_effective(&self, uid: &str, text: &str) -> String {
        let path = format!("/agents/{uid}/effective-config");
        let body = until("the effective configuration contains the text", POLL_TIMEOUT, async || {
            let response = self.rest().get(&path).await;
            let response = response.try_status(200)?;
            assert_eq!(response["redacted"], true);
            let files = response["files"].as_array().unwrap();
            let bodies = files.iter().map(|file| file["body"].as_str().unwrap());
            let body = join_attributes(&bodies.collect::<Vec<_>>().join("\n"));
            body.contains(text).then_some(body.clone()).ok_or(body)
        });
        body.await
    }
}

/// Adds a line `KEY: VALUE` for each attribute. Newer collectors report an attribute as two lines, `- name: KEY` and
/// `value: VALUE`; the new line replaces the second.
fn join_attributes(text: &str) -> String {
    let mut joined = String::new();
    let mut name = None;
    for line in text.lines() {
        let trimmed = line.trim_start();
        match (name.take(), trimmed.strip_prefix("value: ")) {
            (Some(name), Some(value)) => joined.push_str(&format!("{name}: {value}\n")),
            (_, _) => joined.push_str(&format!("{line}\n")),
        }
        name = trimmed.strip_prefix("- name: ");
    }
    joined
}

/// Returns a valid configuration with an OTLP receiver on a free port and the debug exporter. It contains `marker`
/// and a secret.
pub(crate) fn pipeline(marker: &str) -> String {
    format!(
        "receivers: {{otlp: {{protocols: {{http: {{endpoint: \"127.0.0.1:0\"}}}}}}}}
processors: {{batch: {{timeout: 250ms}}}}
exporters: {{debug: {{verbosity: basic}}}}
service:
  telemetry: {{resource: {{interop.marker: {marker}, interop.api_key: {PIPELINE_SECRET}}}}}
  pipelines:
    traces: {{receivers: [otlp], processors: [batch], exporters: [debug]}}
"
    )
}

/// The secret in [`pipeline`], which the API must redact.
pub(crate) const PIPELINE_SECRET: &str = "swordfish-0815";

/// Valid YAML that the collector rejects, because it contains an unknown exporter.
pub(crate) const REJECTED_CONFIG: &str = "receivers: {nop: }
exporters: {nosuchexporter: }
service: {pipelines: {traces: {receivers: [nop], exporters: [nosuchexporter]}}}
";
