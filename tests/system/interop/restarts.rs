//! Tests that an agent's state survives a restart of the server or of its supervisor.

use std::io::Write;
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use ampora_api_types::agents::{Agent, AgentState, ConfigCondition};
use ampora_test_kit::{Node, TIMEOUT};
use serde_json::{Value, json};

use super::clients::{Settings, Supervisor, SupervisorKind, Transport};
use super::configurations::start_configured;
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};

/// Returns the fields of an agent that a restart of the server must not change.
fn stable_fields(mut agent: Agent) -> Value {
    agent.health.as_mut().unwrap().since.clear();
    json!(Agent { fence: None, last_seen: String::new(), last_seen_exact: false, last_change: String::new(), ..agent })
}

/// Like [`stable_fields`], for a restarted supervisor. Omits the effective hash, because the supervisor writes a new
/// port into the collector's configuration.
fn stable_fields_after_restart(mut agent: Agent) -> Value {
    agent.config.effective_hash = None;
    stable_fields(agent)
}

/// Stops the server with `stop_server` and starts it again on the same port.
fn check_server_restart(transport: Transport, stop_server: fn(&Node)) {
    let mut testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, transport);
    let before = testbed.node.agent(&uid);
    let (collector, offers) = (supervisor.collector(), supervisor.offers());

    stop_server(&testbed.node);
    testbed.node.start_again();
    let stored = |agent: &Agent| json!([agent.reported_labels, agent.config, agent.group, agent.first_seen]);
    assert_eq!(stored(&testbed.node.agent(&uid)), stored(&before));

    let after = testbed.wait_for_only_agent(POLL_TIMEOUT);
    assert_eq!(after.instance_uid.to_string(), uid);
    assert!(after.fence > before.fence);
    let after = testbed.wait_applied(&uid, TIMEOUT);
    assert_eq!(stable_fields(after), stable_fields(before));
    assert_eq!((supervisor.collector(), supervisor.offers()), (collector, offers));

    testbed.deploy(&pipeline("second"));
    testbed.wait_effective(&uid, "interop.marker: second");
    testbed.wait_applied(&uid, POLL_TIMEOUT);
}

#[test]
fn the_server_can_be_stopped_and_started() {
    check_server_restart(Transport::WebSocket, Node::stop);
}

#[test]
fn the_server_can_be_killed_and_started() {
    check_server_restart(Transport::WebSocket, Node::kill);
}

/// Changes that were made while an agent was disconnected take effect when it reconnects.
#[test]
fn a_supervisor_disconnects_and_reconnects() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let before = testbed.node.agent(&uid);
    let dir = supervisor.stop();
    let disconnected = testbed.wait_released(&uid);
    assert_eq!(disconnected.group.as_deref(), Some("everyone"), "{disconnected:#?}");

    testbed.deploy(&pipeline("second"));
    let offline = testbed.node.agent(&uid);
    assert_eq!(offline.config.reason, ConfigCondition::Offline.into(), "{offline:#?}");
    assert!(offline.config.outdated, "{offline:#?}");

    let supervisor = Supervisor::restart(&dir);
    let after = testbed.wait_for_only_agent(TIMEOUT);
    assert_eq!(after.instance_uid.to_string(), uid);
    assert_eq!(after.first_seen, before.first_seen);
    testbed.wait_effective(&uid, "interop.marker: second");
    testbed.wait_applied(&uid, TIMEOUT);
    assert_eq!(supervisor.offers(), 2);
}

/// An agent that reconnects in an unchanged state receives no offer.
#[test]
fn a_supervisor_that_kept_its_configuration_receives_no_offer() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let before = testbed.node.agent(&uid);
    let dir = supervisor.stop();
    testbed.node.until_agent(&uid, "the agent is disconnected", |agent| agent.state == AgentState::Disconnected.into());
    let supervisor = Supervisor::restart(&dir);
    testbed.wait_for_only_agent(TIMEOUT);
    let after = testbed.wait_applied(&uid, TIMEOUT);
    assert_eq!(stable_fields_after_restart(after), stable_fields_after_restart(before));
    assert_eq!(supervisor.offers(), 1);
}

/// A named pipe stands for a slow disk: the supervisor is connected while it still reads its local file.
#[test]
fn a_supervisor_that_starts_slowly_runs_what_it_confirms() {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let local = dir.join("local.yaml");
    assert!(Command::new("mkfifo").arg(&local).status().unwrap().success());
    // Only the stock supervisor has this race, and can describe a collector before it has read that file.
    let (kind, agent) = (SupervisorKind::Stock, &["config_files: [local.yaml]"]);
    let settings = Settings { kind, agent, ..Settings::new(&testbed.opamp, Transport::WebSocket) };
    let supervisor = Supervisor::with(&dir, &settings);
    let uid = testbed.wait_for_uid();
    let mut pipe = fs::File::create(&local).unwrap();
    fs::remove_file(&local).unwrap();
    fs::write(&local, "{}").unwrap();

    testbed.deploy(&pipeline("first"));
    // An offer that comes too early has this long to arrive.
    thread::sleep(Duration::from_secs(1));
    pipe.write_all(b"{}").unwrap();
    drop(pipe);
    testbed.wait_applied(&uid, TIMEOUT);
    assert!(supervisor.collector_file().contains("first"), "{}", supervisor.collector_file());
}

#[test]
fn a_supervisor_that_restarts_while_it_applies_a_version_confirms_it() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    testbed.deploy(&pipeline("second"));
    testbed.wait_effective(&uid, "interop.marker: second");
    assert_eq!(testbed.node.agent(&uid).config.reason, ConfigCondition::Applying.into());
    let _supervisor = Supervisor::restart(&supervisor.stop());
    testbed.wait_applied(&uid, TIMEOUT);
}

/// Over HTTP, each step waits for the next poll of the supervisor, which comes every 30 s.
mod nightly {
    use super::*;

    #[test]
    fn the_server_can_be_stopped_and_started_over_http() {
        check_server_restart(Transport::Http, Node::stop);
    }

    #[test]
    fn the_server_can_be_killed_and_started_over_http() {
        check_server_restart(Transport::Http, Node::kill);
    }
}
