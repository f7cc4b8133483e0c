//! Runs the official programs and client libraries with the texts that `ampora agents onboard` prints, and restarts
//! them after the token has ended.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_api_types::agents::{AgentState, ConfigCondition};
use ampora_api_types::enrollment_tokens::{
    CREATE_ENROLLMENT_TOKEN, DELETE_ENROLLMENT_TOKEN, EnrollmentTokenState, LIST_ENROLLMENT_TOKENS, NewEnrollmentToken,
};
use ampora_api_types::onboarding::Onboarding;
use ampora_test_kit::{Output, eventually, free_port};
use uuid::Uuid;

use super::clients::{Collector, CollectorVersion, Supervisor};
use super::credentials::real_host;
use super::documented::{PIPELINES, replace_all};
use super::testbed::{REJECTED_CONFIG, Testbed};

/// The printed texts of all steps.
pub(super) struct Instructions(Vec<String>);

impl Instructions {
    pub(super) fn print(testbed: &Testbed, kind: &str) -> Self {
        let printed = testbed.node.run(&["agents", "onboard", "--kind", kind, "--no-wait", "-o", "json"]);
        let printed: Onboarding = serde_json::from_str(&printed).unwrap();
        Self(printed.steps.into_iter().map(|step| step.text).collect())
    }

    /// Leaves out the lines that a pod does not need.
    pub(super) fn for_pod(mut self) -> Self {
        for text in self.0.iter_mut().filter(|text| text.contains("extensions:")) {
            *text = text.split_inclusive('\n').filter(|line| !line.contains("instance-uid")).collect();
        }
        self
    }

    /// Replaces the token with a short-lived one, calls `start`, and returns the started clients once the token has
    /// expired. Starts over with a longer life if fewer than `agents` have enrolled by then, as on a slow machine.
    fn enroll_until_expiry<C>(&mut self, testbed: &Testbed, agents: u32, start: impl Fn(&Self) -> C) -> C {
        for ttl_seconds in [3, 10, 25] {
            let new_token = NewEnrollmentToken {
                name: "short-lived".to_owned(),
                ttl_seconds: Some(ttl_seconds),
                ..NewEnrollmentToken::default()
            };
            let created = testbed.node.call(&CREATE_ENROLLMENT_TOKEN.call().body(&new_token));
            let printed = self.value_after("Bearer ").split('"').next().unwrap().to_owned();
            for text in &mut self.0 {
                *text = text.replace(&printed, created.token.as_ref().unwrap());
            }
            let clients = start(self);
            let expired = eventually("the token has expired", || {
                let mut tokens = testbed.node.read(&LIST_ENROLLMENT_TOKENS.call()).items.into_iter();
                tokens.find(|token| token.id == created.id && token.state == EnrollmentTokenState::Expired)
            });
            if expired.used == agents {
                return clients;
            }
            drop(clients);
            testbed.node.call(&DELETE_ENROLLMENT_TOKEN.at([&created.id]));
        }
        panic!("the agents did not enroll");
    }

    /// Returns the rest of the first line that contains `label`.
    fn value_after(&self, label: &str) -> &str {
        self.step(label).lines().find_map(|line| Some(line.split_once(label)?.1.trim())).unwrap()
    }

    /// Returns the first step that contains `part`.
    fn step(&self, part: &str) -> &str {
        self.0.iter().find(|text| text.contains(part)).expect(part)
    }

    /// Returns a step for a host whose root is the directory `host`.
    fn step_on(&self, host: &Path, part: &str) -> String {
        let below_host = |text: String, path: &str| text.replace(path, &format!("{}{path}", host.display()));
        ["/etc/", "/var/"].into_iter().fold(self.step(part).replace("sudo ", ""), below_host)
    }

    /// Follows the steps for the extension on `host`, and starts its collector, which exports its metrics every second.
    pub(super) fn start_collector(&self, host: &Path, pipelines: &str) -> Collector {
        fs::create_dir_all(host.join("etc/otelcol-contrib")).unwrap();
        Output::of(Command::new("sh").args(["-ec", &self.step_on(host, "random/uuid")])).ok();
        let edits = [
            ("port: 8888", &*format!("port: {}", free_port())),
            ("- periodic:", "- periodic:\n            interval: 1000"),
        ];
        fs::write(host.join("extension.yaml"), replace_all(&self.step_on(host, "extensions:"), &edits)).unwrap();
        fs::write(host.join("pipelines.yaml"), pipelines).unwrap();
        Collector::run(host, &["--config", "extension.yaml", "--config", "pipelines.yaml"])
    }
}

/// Waits until exactly `count` agents are known, all of them in this state, and returns their UIDs.
fn wait_for_all(testbed: &Testbed, count: usize, state: AgentState) -> Vec<Uuid> {
    let agents = testbed.node.until_agents(&format!("{count} agents are {state}"), |agents| {
        agents.len() == count && agents.iter().all(|agent| agent.state == state.into())
    });
    agents.iter().map(|agent| agent.instance_uid).collect()
}

#[test]
fn an_onboarded_supervisor_returns_after_a_restart_and_names_the_cause_of_a_crash() {
    let testbed = Testbed::new(&["opamp.auth=token"]);
    let instructions = Instructions::print(&testbed, "supervisor");
    let host = real_host(&testbed.client_dir("host"), CollectorVersion::Newest);
    let (token, options) = instructions.value_after("echo ").split_once(" | sudo ampora enroll ").unwrap();
    host.enroll(&replace_all(options, &[("--token-file -", "")]), token);
    let supervisor = Supervisor::restart(&host.dir);
    let uids = wait_for_all(&testbed, 1, AgentState::Connected);
    supervisor.stop();
    wait_for_all(&testbed, 1, AgentState::Disconnected);

    let token = testbed.node.read(&LIST_ENROLLMENT_TOKENS.call()).items.remove(0);
    assert!(token.exchange_only && token.expires_at.is_some(), "{token:?}");
    testbed.node.call(&DELETE_ENROLLMENT_TOKEN.at([&token.id]));
    let _supervisor = Supervisor::restart(&host.dir);
    assert_eq!(wait_for_all(&testbed, 1, AgentState::Connected), uids);
    testbed.deploy(REJECTED_CONFIG);
    testbed.node.until_agent(uids[0], "the error names the cause", |agent| {
        agent.config.reason == ConfigCondition::Failed.into() && agent.config.error.contains("unknown type")
    });
}

#[test]
fn collectors_that_share_one_text_have_their_own_uids_and_keep_them() {
    let testbed = Testbed::new(&["opamp.auth=token"]);
    let mut instructions = Instructions::print(&testbed, "extension");
    let hosts: [PathBuf; 2] = ["a", "b"].map(|name| testbed.client_dir(name));
    let start = |texts: &Instructions| hosts.each_ref().map(|host| texts.start_collector(host, PIPELINES));
    let collectors = instructions.enroll_until_expiry(&testbed, 2, start);
    let uids = wait_for_all(&testbed, 2, AgentState::Connected);
    collectors.into_iter().for_each(Collector::stop);
    wait_for_all(&testbed, 2, AgentState::Disconnected);

    let _collectors = start(&instructions);
    assert_eq!(wait_for_all(&testbed, 2, AgentState::Connected), uids);
}

mod nightly {
    use uuid::Uuid;

    use super::Instructions;
    use crate::interop::clients::build;
    use crate::interop::library::{Agent, Library};
    use crate::interop::testbed::{Testbed, pipeline};

    /// The library for Python is missing, because it cannot keep its UID.
    #[test]
    fn agents_on_client_libraries_return_after_a_restart() {
        let testbed = Testbed::new(&["opamp.auth=token"]);
        let mut instructions = Instructions::print(&testbed, "client");
        let clients = [(Library::Go025, "WebSocket", 1), (Library::Node, "or HTTP", 2), (Library::Java, "or HTTP", 3)];
        let clients = clients.map(|(library, transport, number)| {
            // A build must not use up the life of the token.
            build(library.name());
            let version_7_uid = Uuid::from_u128(0x7000_8000_0000_0000_0000 + number);
            (library, transport, version_7_uid, testbed.client_dir(library.name()))
        });
        let start = |texts: &Instructions| {
            clients.each_ref().map(|(library, transport, uid, dir)| {
                Agent::enrolled(dir, texts.value_after(transport), *library, *uid, texts.value_after("Authorization:"))
            })
        };
        drop(instructions.enroll_until_expiry(&testbed, 3, start));

        // Polling agents still count as connected, so only a new configuration proves that they have returned.
        testbed.deploy(&pipeline("restarted"));
        for (agent, (.., uid, _)) in start(&instructions).iter().zip(&clients) {
            agent.wait_applied(&testbed, &uid.to_string(), "restarted");
        }
    }
}
