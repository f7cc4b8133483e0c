//! Tests a collector that connects through its own `opamp` extension, without a supervisor.
//!
//! Such a collector reports its state but accepts no dispatches.

use ampora_test_kit::{Node, TIMEOUT, eventually};
use serde_json::{Value, json};

use super::clients::{Collector, CollectorVersion, EXTENSION_SECRET, Transport};
use super::contact::{assert_components, assert_described, assert_health_tree};
use super::testbed::{Testbed, pipeline};

fn start(testbed: &Testbed, transport: Transport) -> (Collector, String) {
    let dir = testbed.client_dir("agent");
    let collector = Collector::start(&dir, &testbed.opamp, transport);
    let agent = testbed.wait_connected(TIMEOUT);
    (collector, agent["instance_uid"].as_str().unwrap().to_owned())
}

fn check_read_only_agent(transport: Transport) {
    let testbed = Testbed::new(&[]);
    let (_collector, uid) = start(&testbed, transport);
    let agent = testbed.agent(&uid);
    assert_described(&agent, transport, CollectorVersion::Newest);
    assert_eq!(agent["reported_labels"]["env"], "alone", "{agent:#}");
    assert_components(&testbed, &uid);
    assert_health_tree(&testbed, &uid);
    let effective = testbed.wait_effective(&uid, "receivers");
    assert!(effective.contains("interop.api_key: \"[REDACTED]\""), "{effective}");
    assert!(!effective.contains(EXTENSION_SECRET), "{effective}");

    testbed.deploy(&pipeline("first"));
    let agent = testbed.agent(&uid);
    assert_eq!(agent["group"], "everyone", "{agent:#}");
    assert_eq!(agent["config"]["reason"], "remote_config_unsupported", "{agent:#}");
    assert_eq!(agent["config"]["outdated"], false, "{agent:#}");
    for action in ["restart", "push_config"] {
        let body = json!({"action": {action: {}}, "target": {"agent": uid}});
        testbed.node.post("/dispatches", &body).expect_problem(409, "lacks_capability");
    }
}

#[test]
fn a_collector_with_the_extension_is_visible_but_accepts_no_dispatches() {
    check_read_only_agent(Transport::WebSocket);
}

#[test]
fn a_collector_with_the_extension_is_visible_but_accepts_no_dispatches_over_http() {
    check_read_only_agent(Transport::Http);
}

fn check_server_restart(transport: Transport, stop_server: fn(&Node)) {
    let mut testbed = Testbed::new(&[]);
    let (_collector, uid) = start(&testbed, transport);
    assert_health_tree(&testbed, &uid);
    testbed.wait_effective(&uid, "receivers");
    let before = testbed.agent(&uid);
    stop_server(&testbed.node);
    testbed.node.start_again();
    let after = testbed.wait_connected(TIMEOUT);
    for field in ["instance_uid", "reported_labels", "capabilities", "first_seen"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    assert_health_tree(&testbed, &uid);
    testbed.wait_effective(&uid, "receivers");
}

#[test]
fn the_extension_reconnects_after_a_shutdown_of_the_server() {
    check_server_restart(Transport::WebSocket, Node::stop);
}

#[test]
fn the_extension_reconnects_after_the_server_was_killed() {
    check_server_restart(Transport::WebSocket, Node::kill);
}

#[test]
fn the_extension_reconnects_after_a_shutdown_of_the_server_over_http() {
    check_server_restart(Transport::Http, Node::stop);
}

#[test]
fn the_extension_reconnects_after_the_server_was_killed_over_http() {
    check_server_restart(Transport::Http, Node::kill);
}

fn wait_for_state(testbed: &Testbed, uid: &str, state: &str) -> Value {
    let what = format!("the agent is {state}");
    testbed.wait_for_agent(uid, &what, TIMEOUT, |agent| agent["state"] == state)
}

#[test]
fn the_extension_sends_a_disconnect_message() {
    let testbed = Testbed::new(&[]);
    let (collector, uid) = start(&testbed, Transport::WebSocket);
    collector.stop();
    testbed.wait_released(&uid);
    assert_eq!(testbed.agent(&uid)["left"], true);

    // the collector has no configured instance UID, so it reconnects as another agent
    let dir = testbed.client_dir("again");
    let _collector = Collector::start(&dir, &testbed.opamp, Transport::WebSocket);
    let connected = eventually("another agent is connected", || {
        let mut agents = testbed.agents();
        agents.retain(|agent| agent["state"] == "connected");
        (agents.len() == 1).then_some(agents)
    });
    assert_ne!(connected[0]["instance_uid"], uid);
    assert_eq!(testbed.agent(&uid)["state"], "disconnected");
}

/// A broken connection is detected immediately, even without a disconnect message.
#[test]
fn a_killed_collector_is_disconnected() {
    let testbed = Testbed::new(&[]);
    let (collector, uid) = start(&testbed, Transport::WebSocket);
    collector.kill();
    wait_for_state(&testbed, &uid, "disconnected");
}

/// A polling client sends no disconnect message, so its state depends on the time since the last poll.
#[test]
fn a_collector_that_stops_polling_is_stale_and_then_disconnected() {
    let testbed = Testbed::new(&["opamp.heartbeat_window_seconds=6"]);
    let (collector, uid) = start(&testbed, Transport::Http);
    let mut stale = std::thread::scope(|scope| {
        scope.spawn(|| collector.stop());
        wait_for_state(&testbed, &uid, "stale")
    });
    let last_seen = stale["last_seen"].take();
    let disconnected = wait_for_state(&testbed, &uid, "disconnected");
    assert_eq!(disconnected["last_seen"], last_seen, "{disconnected:#}");
}
