//! The environment of a test: a directory with a node, and functions that wait for the state of agents.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_api_types::agents::{Agent, AgentState, ConfigCondition, SHOW_EFFECTIVE_CONFIG};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{Group, PutGroup};
use ampora_test_kit::{Node, TIMEOUT, free_port, is_healthy, requests, runs_desired, sum_of_samples};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::AMPORA;

/// Time limit for conditions that depend on the next poll of a supervisor over HTTP, which comes every 30 s.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(105);

/// A running node, and a directory for the files of its clients.
#[derive(Debug)]
pub(crate) struct Testbed {
    pub(crate) node: Node,
    /// The address for agents, `host:port`. It stays the same after a restart.
    pub(crate) opamp: String,
    dir: TestDir,
}

/// A directory that is kept if the test fails. It contains the logs of all processes.
#[derive(Debug)]
pub(crate) struct TestDir(TempDir);

impl TestDir {
    pub(crate) fn new() -> Self {
        Self(TempDir::with_prefix_in("interop-", env!("CARGO_TARGET_TMPDIR")).unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.disable_cleanup(true);
            eprintln!("logs and data stay in {}", self.0.path().display());
        }
    }
}

impl Testbed {
    pub(crate) fn new(settings: &[&str]) -> Self {
        let dir = TestDir::new();
        // A version that fails on the only agent of a group is rolled back after this time. The long timeout keeps such
        // a rollback from interfering with the tests.
        let timeout = "rollout.confirm_timeout_seconds=600";
        // An ephemeral port could be taken while the node restarts.
        let opamp = format!("127.0.0.1:{}", free_port());
        let node = AMPORA.start_in(dir.path(), &[&[timeout, &format!("opamp.listen={opamp}")], settings].concat());
        Self { node, opamp, dir }
    }

    /// Creates a directory for a client.
    pub(crate) fn client_dir(&self, name: &str) -> PathBuf {
        let dir = self.dir.path().join(name);
        fs::create_dir(&dir).unwrap();
        dir
    }

    /// Assigns the newest version of `edge` to all agents. Returns their group. It has no flow, because the collectors
    /// of most tests send no metrics, and each stage would wait for them.
    pub(crate) fn assign(&self) -> Group {
        let change =
            PutGroup { allow_missing: true, flow: Some(Switch::Off), ..requests::assigning_at_once("edge", "*") };
        self.node.call(&requests::put_group("everyone", &change))
    }

    /// Creates the next version of `edge`, and assigns it to all agents.
    pub(crate) fn deploy(&self, yaml: &str) {
        self.node.create_version("edge", yaml);
        self.assign();
    }

    pub(crate) fn agents(&self) -> Vec<Value> {
        self.node.get("/agents")["items"].as_array().unwrap().clone()
    }

    pub(crate) fn agent(&self, uid: &str) -> Value {
        self.node.get(&format!("/agents/{uid}"))
    }

    /// Returns two counts of rejected messages: those with any reason except `overload`, and those with `overload`.
    pub(crate) fn rejection_counts(&self) -> (f64, f64) {
        let metrics = self.node.metrics();
        let count = |labels| sum_of_samples(&metrics, "ampora_opamp_frames_rejected_total", labels);
        let overload = count(&["\"overload\""]);
        (count(&[]) - overload, overload)
    }

    /// Returns the log messages about rejected agents.
    pub(crate) fn refusals(&self) -> Vec<String> {
        self.node.log().lines().filter(|line| line.contains("an agent was refused")).map(str::to_owned).collect()
    }

    /// Waits until there is exactly one agent, which is connected and has reported its description, and returns it.
    pub(crate) fn wait_for_only_agent(&self, limit: Duration) -> Agent {
        let is_ready = |agent: &Agent| agent.state == AgentState::Connected.into() && !agent.agent_type.is_empty();
        self.node
            .within(limit)
            .until_agents("one agent is connected", |agents| matches!(agents, [agent] if is_ready(agent)))
            .remove(0)
    }

    /// Like [`Self::wait_for_only_agent`], but returns the agent's instance UID.
    pub(crate) fn wait_for_uid(&self) -> String {
        self.wait_for_only_agent(TIMEOUT).instance_uid.to_string()
    }

    /// Like [`Self::wait_for_only_agent`], but returns the agent as JSON.
    pub(crate) fn wait_connected(&self, limit: Duration) -> Value {
        json!(self.wait_for_only_agent(limit))
    }

    /// Waits until an agent has the expected state and returns it.
    pub(crate) fn wait_for_agent(
        &self,
        uid: &str,
        what: &str,
        limit: Duration,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        self.node.until_within(limit, &format!("/agents/{uid}"), what, condition)
    }

    /// Waits until an agent has disconnected and no node owns its session, and returns it. The session is released
    /// through the Raft log shortly after the disconnect.
    pub(crate) fn wait_released(&self, uid: &str) -> Agent {
        self.node.until_agent(uid, "the agent is gone", |agent| {
            agent.state == AgentState::Disconnected.into() && agent.owner_node.is_none()
        })
    }

    /// Waits until an agent runs the desired configuration and is healthy, and returns it.
    pub(crate) fn wait_applied(&self, uid: &str, limit: Duration) -> Agent {
        let agent = self.node.within(limit).until_agent(uid, "the configuration is applied", |agent| {
            runs_desired(agent) && is_healthy(agent) == Some(true)
        });
        let config = &agent.config;
        assert_eq!(
            (config.outdated, &config.reason, &*config.error),
            (false, &ConfigCondition::Current.into(), ""),
            "{agent:#?}"
        );
        agent
    }

    /// Waits until the effective configuration of an agent contains `text`, and returns it.
    pub(crate) fn wait_effective(&self, uid: &str, text: &str) -> String {
        let (show, mut body) = (SHOW_EFFECTIVE_CONFIG.at([uid]), String::new());
        self.node.within(POLL_TIMEOUT).call_until(
            &show,
            "the effective configuration contains the text",
            |effective| {
                assert!(effective.redacted);
                let bodies = effective.files.iter().map(|file| file.body.as_deref().unwrap());
                body = join_attributes(&bodies.collect::<Vec<_>>().join("\n"));
                body.contains(text)
            },
        );
        body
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
