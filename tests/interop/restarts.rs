//! Tests that an agent's state survives a restart of the server or of its supervisor.

use ampora_test_kit::{Node, TIMEOUT};
use serde_json::Value;

use super::clients::{Supervisor, Transport};
use super::configurations::start_configured;
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};

/// Returns the fields of an agent that a restart of the server must not change.
fn stable_fields(agent: &Value) -> Value {
    let mut stable = agent.clone();
    let fields = stable.as_object_mut().unwrap();
    for volatile in ["fence", "last_seen", "last_seen_exact", "last_change"] {
        fields.remove(volatile);
    }
    stable["health"].as_object_mut().unwrap().remove("since");
    stable
}

/// Like [`stable_fields`], for a restarted supervisor. Omits the effective hash, because the supervisor writes a new
/// port into the collector's configuration.
fn stable_fields_after_restart(agent: &Value) -> Value {
    let mut stable = stable_fields(agent);
    let config = stable["config"].as_object_mut().unwrap();
    config.remove("effective_hash");
    stable
}

/// Stops the server with `stop_server` and starts it again on the same port.
fn check_server_restart(transport: Transport, stop_server: fn(&Node)) {
    let mut testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, transport);
    let before = testbed.agent(&uid);
    let (collector, offers) = (supervisor.collector(), supervisor.offers());

    stop_server(&testbed.node);
    testbed.node.start_again();
    let after_restart = testbed.agent(&uid);
    for field in ["labels", "config", "group", "first_seen"] {
        assert_eq!(after_restart[field], before[field], "{field}");
    }

    let after = testbed.wait_connected(POLL_TIMEOUT);
    assert_eq!(after["instance_uid"], uid);
    assert!(after["fence"].as_u64() > before["fence"].as_u64());
    let after = testbed.wait_applied(&uid, TIMEOUT);
    assert_eq!(stable_fields(&after), stable_fields(&before));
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
fn the_server_can_be_stopped_and_started_over_http() {
    check_server_restart(Transport::Http, Node::stop);
}

#[test]
fn the_server_can_be_killed_and_started() {
    check_server_restart(Transport::WebSocket, Node::kill);
}

#[test]
fn the_server_can_be_killed_and_started_over_http() {
    check_server_restart(Transport::Http, Node::kill);
}

/// Changes that were made while an agent was disconnected take effect when it reconnects.
#[test]
fn a_supervisor_disconnects_and_reconnects() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let before = testbed.agent(&uid);
    let dir = supervisor.stop();
    let disconnected = testbed.wait_released(&uid);
    assert_eq!(disconnected["group"], "everyone", "{disconnected:#}");

    testbed.deploy(&pipeline("second"));
    let offline = testbed.agent(&uid);
    assert_eq!(offline["config"]["why"], "offline", "{offline:#}");
    assert_eq!(offline["config"]["drifted"], true, "{offline:#}");

    let supervisor = Supervisor::restart(&dir);
    let after = testbed.wait_connected(TIMEOUT);
    assert_eq!(after["instance_uid"], uid);
    assert_eq!(after["first_seen"], before["first_seen"]);
    testbed.wait_effective(&uid, "interop.marker: second");
    testbed.wait_applied(&uid, TIMEOUT);
    assert_eq!(supervisor.offers(), 2);
}

/// An agent that reconnects in an unchanged state receives no offer.
#[test]
fn a_supervisor_that_kept_its_configuration_receives_no_offer() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let before = testbed.agent(&uid);
    let dir = supervisor.stop();
    testbed.wait_for_agent(&uid, "the agent is disconnected", TIMEOUT, |agent| agent["state"] == "disconnected");
    let supervisor = Supervisor::restart(&dir);
    testbed.wait_connected(TIMEOUT);
    let after = testbed.wait_applied(&uid, TIMEOUT);
    assert_eq!(stable_fields_after_restart(&after), stable_fields_after_restart(&before));
    assert_eq!(supervisor.offers(), 1);
}
