//! Runs small agents that are built on the public OpAMP client libraries.
//!
//! There is one program for each library, and all of them print their events in the same format.

use std::fs;
use std::path::{Path, PathBuf};

use ampora_api_types::agents;
use ampora_test_kit::{Process, Signal, TIMEOUT, eventually, runs_desired};
use uuid::Uuid;

use super::clients::{Transport, build};
use super::testbed::{POLL_TIMEOUT, Testbed};

/// A version of a client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Library {
    Go025,
    Go023,
    Node,
    Python,
    Java,
}

impl Library {
    /// Returns the name of the program, which is also the service name of its agents.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Go025 => "opamp-go-0.25.0",
            Self::Go023 => "opamp-go-0.23.0",
            Self::Node => "opamp-node",
            Self::Python => "opamp-python",
            Self::Java => "opamp-java",
        }
    }

    /// Returns the capabilities that the agents announce. Most of them are determined by the library.
    pub(crate) fn capabilities(self) -> &'static [&'static str] {
        match self {
            Self::Go025 | Self::Go023 => &[
                "ReportsStatus",
                "AcceptsRemoteConfig",
                "ReportsEffectiveConfig",
                "ReportsHealth",
                "ReportsRemoteConfig",
                "ReportsHeartbeat",
            ],
            Self::Node => &["ReportsStatus", "AcceptsRemoteConfig", "ReportsRemoteConfig", "ReportsHeartbeat"],
            Self::Python => &[
                "ReportsStatus",
                "AcceptsRemoteConfig",
                "ReportsEffectiveConfig",
                "ReportsRemoteConfig",
                "ReportsHeartbeat",
            ],
            // the library does not set `ReportsStatus`
            Self::Java => &["AcceptsRemoteConfig", "ReportsEffectiveConfig", "ReportsRemoteConfig"],
        }
    }
}

/// A running agent.
#[derive(Debug)]
pub(crate) struct Agent {
    process: Process,
    dir: PathBuf,
    pub(crate) library: Library,
    pub(crate) transport: Transport,
}

impl Agent {
    pub(crate) fn start(dir: &Path, opamp: &str, library: Library, transport: Transport) -> Self {
        Self::with(dir, opamp, library, transport, &[])
    }

    /// Starts an agent that sends a message every few seconds, regardless of its library.
    pub(crate) fn start_with_short_interval(dir: &Path, opamp: &str, library: Library, transport: Transport) -> Self {
        let extra_args: &[&str] = match library {
            Library::Java => &["restless"],
            Library::Go025 | Library::Go023 | Library::Node | Library::Python => &[],
        };
        Self::with(dir, opamp, library, transport, extra_args)
    }

    fn with(dir: &Path, opamp: &str, library: Library, transport: Transport, extra_args: &[&str]) -> Self {
        let scheme = match transport {
            Transport::WebSocket => "ws",
            Transport::Http => "http",
        };
        let name = library.name();
        let program = build(name).join(name);
        let endpoint = format!("{scheme}://{opamp}/v1/opamp");
        let process =
            Process::with_children(dir, "agent", &[&[program.to_str().unwrap(), &endpoint, name], extra_args].concat());
        Self::from_process(process, dir, library, transport)
    }

    /// Starts a Go agent that uses TLS and trusts the certificate authority in the file `authority`.
    pub(crate) fn secure(dir: &Path, opamp: &str, transport: Transport, authority: &Path) -> Self {
        let scheme = match transport {
            Transport::WebSocket => "wss",
            Transport::Http => "https",
        };
        let name = Library::Go023.name();
        let program = build(name).join(name).display().to_string();
        let endpoint = format!("{scheme}://{opamp}/v1/opamp");
        let ca_variable = format!("SSL_CERT_FILE={}", authority.display());
        let process = Process::with_children(dir, "agent", &[&ca_variable, &program, &endpoint, name]);
        Self::from_process(process, dir, Library::Go023, transport)
    }

    /// Starts an agent with a stored instance UID and the value of its header `Authorization`.
    pub(crate) fn enrolled(dir: &Path, endpoint: &str, library: Library, uid: Uuid, authorization: &str) -> Self {
        let (uid, authorization) = (format!("INSTANCE_UID={uid}"), format!("AUTHORIZATION={authorization}"));
        Self::with_variables(dir, endpoint, library, &[&uid, &authorization])
    }

    /// Starts an agent with these environment variables, each as `NAME=VALUE`.
    pub(crate) fn with_variables(dir: &Path, endpoint: &str, library: Library, variables: &[&str]) -> Self {
        let name = library.name();
        let program = build(name).join(name).display().to_string();
        let process = Process::with_children(dir, "agent", &[variables, &[program.as_str(), endpoint, name]].concat());
        let transport = if endpoint.starts_with("ws") { Transport::WebSocket } else { Transport::Http };
        Self::from_process(process, dir, library, transport)
    }

    fn from_process(process: Process, dir: &Path, library: Library, transport: Transport) -> Self {
        Self { process, dir: dir.to_owned(), library, transport }
    }

    /// Returns whether the agent sends messages only when its state changes.
    pub(crate) fn is_silent(&self) -> bool {
        (self.library, self.transport) == (Library::Java, Transport::WebSocket)
    }

    /// Returns the instance UID that the agent has chosen, in the format of the REST API.
    pub(crate) fn uid(&self) -> String {
        let uid = eventually("the agent has printed its UID", || {
            let printed = self.process.log();
            let uid = printed.lines().find_map(|line| line.strip_prefix("uid "));
            // The agent may have written only a part of the line so far.
            uid.map(|uid| uid.replace('-', "")).filter(|uid| uid.len() == 32).ok_or(printed)
        });
        let groups = [0..8, 8..12, 12..16, 16..20, 20..32];
        groups.map(|group| uid[group].to_owned()).join("-")
    }

    /// Changes the state of an agent, so that it sends a message.
    pub(crate) fn touch(&self) {
        fs::write(self.dir.join("touch"), "").unwrap();
    }

    /// Returns the configuration that the agent has applied last.
    pub(crate) fn applied_config(&self) -> String {
        fs::read_to_string(self.dir.join("applied.yaml")).unwrap_or_default()
    }

    /// Returns how often the agent was offered a configuration.
    pub(crate) fn offers(&self) -> usize {
        self.count_lines_starting_with("offered ")
    }

    /// Returns how often a connection or a request of the agent has failed.
    pub(crate) fn failures(&self) -> usize {
        self.count_lines_starting_with("failed ")
    }

    /// Returns how often the server has reported that it is unavailable.
    pub(crate) fn refusals(&self) -> usize {
        let printed = self.process.log();
        let lines = printed.lines().filter(|line| {
            let line = line.to_lowercase();
            line.contains("unavailable") || line.starts_with("error ")
        });
        lines.count()
    }

    /// Returns how often the agent has connected.
    pub(crate) fn connects(&self) -> usize {
        self.count_lines_starting_with("connected")
    }

    pub(crate) fn count_lines_starting_with(&self, prefix: &str) -> usize {
        let printed = self.process.log();
        printed.lines().filter(|line| line.starts_with(prefix)).count()
    }

    /// Checks that the agent is running, has kept its instance UID and has received no error.
    pub(crate) fn assert_no_errors(&self) {
        self.process.assert_running();
        let printed = self.process.log();
        for word in ["rekeyed ", "error ", "cannot start "] {
            let received = printed.lines().any(|line| line.starts_with(word));
            assert!(!received, "{:?}: {word}\n{printed}", self.library);
        }
    }

    /// Waits until the server lists the agent as connected, and returns its record.
    pub(crate) fn wait_listed(&self, testbed: &Testbed) -> agents::Agent {
        if self.is_silent() {
            eventually("the agent is connected", || {
                let connects = self.connects();
                (connects > 0).then_some(()).ok_or_else(|| self.process.log())
            });
            self.touch();
        }
        testbed.wait_for_only_agent(TIMEOUT)
    }

    /// Waits until the server reports that the agent runs the desired configuration, and the agent's own copy contains
    /// `marker`.
    pub(crate) fn wait_applied(&self, testbed: &Testbed, uid: &str, marker: &str) -> agents::Agent {
        testbed.node.within(POLL_TIMEOUT).until_agent(uid, "the configuration is applied", |agent| {
            self.applied_config().contains(marker) && runs_desired(agent) && !agent.config.outdated
        })
    }

    /// Suspends the agent. Its connection stays open.
    pub(crate) fn freeze(&self) {
        self.process.signal(Signal::STOP);
    }

    /// Shuts the agent down.
    pub(crate) fn stop(self) {
        self.process.signal(Signal::INT);
        self.process.wait_for_exit();
    }
}
