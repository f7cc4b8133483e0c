//! Runs the official programs with the texts that `ampora agents onboard` prints, and restarts them.
//!
//! A used-up token stands in for an expired one. Both refuse new agents, but only expiry would depend on the speed of
//! the machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_rest::agents::{AgentState, ConfigCondition};
use ampora_rest::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, LIST_ENROLLMENT_TOKENS, NewEnrollmentToken};
use ampora_rest::onboarding::Onboarding;
use ampora_test_kit::Output;
use serde_json::Value;
use uuid::Uuid;

use super::clients::{Collector, CollectorVersion, Supervisor, build};
use super::documented::{PIPELINES, replace_all};
use super::testbed::{REJECTED_CONFIG, Testbed};

/// The printed texts of all steps.
struct Instructions(Vec<String>);

impl Instructions {
    fn print(testbed: &Testbed, kind: &str) -> Self {
        let printed = testbed.node.run(&["agents", "onboard", "--kind", kind, "--no-wait", "-o", "json"]);
        let printed: Onboarding = serde_json::from_str(&printed).unwrap();
        Self(printed.steps.into_iter().map(|step| step.text).collect())
    }

    /// Replaces the token with one that admits only this many agents.
    fn limited_to(self, testbed: &Testbed, agents: u32) -> Self {
        let limited =
            NewEnrollmentToken { name: "limited".to_owned(), uses: Some(agents), ttl_seconds: None, labels: None };
        let token = testbed.node.call(&CREATE_ENROLLMENT_TOKEN.call().body(&limited)).token.unwrap();
        let printed = self.step("Bearer ").split("Bearer ").nth(1).unwrap().split('"').next().unwrap();
        Self(self.0.iter().map(|text| text.replace(printed, &token)).collect())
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

    /// Starts the supervisor of `host` in a new working directory with this name.
    fn start_supervisor(&self, host: &Path, working_directory: &str) -> Supervisor {
        let dir = host.join(working_directory);
        fs::create_dir(&dir).unwrap();
        // A busy machine needs more time than the default.
        let collector = format!("{}\n  bootstrap_timeout: 30s", build("collector").join("otelcol-quiet").display());
        let settings = replace_all(&self.step_on(host, "capabilities:"), &[("/usr/bin/otelcol-contrib", &collector)]);
        Supervisor::run(&dir, CollectorVersion::Newest, &settings)
    }

    /// Follows the steps for the extension on `host`, and starts its collector.
    fn start_collector(&self, host: &Path) -> Collector {
        fs::create_dir_all(host.join("etc/otelcol-contrib")).unwrap();
        Output::of(Command::new("sh").args(["-ec", &self.step_on(host, "random/uuid")])).ok();
        fs::write(host.join("extension.yaml"), self.step_on(host, "extensions:")).unwrap();
        fs::write(host.join("pipelines.yaml"), PIPELINES).unwrap();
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
    let instructions = Instructions::print(&testbed, "supervisor").limited_to(&testbed, 1);
    let host = testbed.client_dir("host");
    let supervisor = instructions.start_supervisor(&host, "first");
    let uids = wait_for_all(&testbed, 1, AgentState::Connected);
    supervisor.stop();
    wait_for_all(&testbed, 1, AgentState::Disconnected);

    let _supervisor = instructions.start_supervisor(&host, "second");
    assert_eq!(wait_for_all(&testbed, 1, AgentState::Connected), uids);
    testbed.deploy(REJECTED_CONFIG);
    testbed.node.until_agent(uids[0], "the error names the cause", |agent| {
        agent.config.why == ConfigCondition::Failed.into() && agent.config.error.contains("unknown type")
    });
}

#[test]
fn collectors_that_share_one_text_have_their_own_uids_and_keep_them() {
    let testbed = Testbed::new(&["opamp.auth=token"]);
    let instructions = Instructions::print(&testbed, "extension").limited_to(&testbed, 2);
    let hosts: [PathBuf; 2] = ["a", "b"].map(|name| testbed.client_dir(name));
    let collectors = hosts.each_ref().map(|host| instructions.start_collector(host));
    let uids = wait_for_all(&testbed, 2, AgentState::Connected);
    collectors.into_iter().for_each(Collector::stop);
    wait_for_all(&testbed, 2, AgentState::Disconnected);

    let _collectors = hosts.each_ref().map(|host| instructions.start_collector(host));
    assert_eq!(wait_for_all(&testbed, 2, AgentState::Connected), uids);
}

#[test]
fn pods_keep_their_uid_on_the_volume_and_have_a_token_that_does_not_expire() {
    let testbed = Testbed::new(&["opamp.auth=token"]);
    let instructions = Instructions::print(&testbed, "kubernetes");
    let token = &testbed.node.read(&LIST_ENROLLMENT_TOKENS.call()).items[0];
    assert!(token.expires_at.is_none() && token.uses.is_none(), "{token:?}");
    let pod = testbed.client_dir("pod");
    let supervisor = instructions.start_supervisor(&pod, "first");
    let uids = wait_for_all(&testbed, 1, AgentState::Connected);
    supervisor.stop();
    wait_for_all(&testbed, 1, AgentState::Disconnected);

    // The next pod gets only the volume.
    let next_pod = testbed.client_dir("next-pod");
    let [volume, next_volume] = [&pod, &next_pod].map(|root| {
        let manifest: Value = yaml_serde::from_str(&instructions.step_on(root, "StatefulSet")).unwrap();
        let mounts = manifest["spec"]["template"]["spec"]["containers"][0]["volumeMounts"].as_array().unwrap();
        PathBuf::from(mounts.iter().find(|mount| mount["name"] == "data").unwrap()["mountPath"].as_str().unwrap())
    });
    assert!(next_volume.starts_with(&next_pod));
    fs::create_dir_all(next_volume.parent().unwrap()).unwrap();
    fs::rename(volume, next_volume).unwrap();
    let _supervisor = instructions.start_supervisor(&next_pod, "first");
    assert_eq!(wait_for_all(&testbed, 1, AgentState::Connected), uids);
}
