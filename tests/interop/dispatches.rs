//! Tests dispatches with a real supervisor. A dispatch is an instruction, such as a restart, with one delivery for each
//! targeted agent.

use std::time::Duration;

use ampora_test_kit::TIMEOUT;
use serde_json::{Value, json};

use super::clients::{Settings, Supervisor, Transport};
use super::configurations::{start_configured, wait_failed};
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};

/// Time limit for pushing an unchanged configuration. The agent does not respond, which counts as success after 60 s.
const PUSH_TIMEOUT: Duration = Duration::from_secs(100);

/// Creates a dispatch and waits until it is finished.
pub(crate) fn dispatch(testbed: &Testbed, body: &Value, limit: Duration) -> Value {
    let accepted = testbed.node.post("/dispatches", body).expect_status(202);
    let path = format!("/dispatches/{}", accepted["id"].as_str().unwrap());
    testbed.node.until_within(limit, &path, "the dispatch is done", |view| view["state"] == "done")
}

/// Checks that the only delivery has succeeded.
pub(crate) fn assert_succeeded(done: &Value, uid: &str) {
    assert_eq!(done["counts"]["succeeded"], 1, "{done:#}");
    let deliveries = done["deliveries"].as_array().unwrap();
    assert_eq!(deliveries.len(), 1, "{done:#}");
    let delivery = &deliveries[0];
    assert_eq!(delivery["agent"], uid, "{done:#}");
    assert_eq!(delivery["state"], "succeeded", "{done:#}");
    assert_eq!(delivery["error"], Value::Null, "{done:#}");
    for field in ["queued_at", "sent_at", "finished_at"] {
        assert!(delivery[field].is_string(), "{done:#}");
    }
}

fn check_restart(transport: Transport, target: impl Fn(&str) -> Value) {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, transport);
    let before = supervisor.collector().unwrap();
    let body = json!({"action": {"restart": {}}, "target": target(&uid)});
    let done = dispatch(&testbed, &body, POLL_TIMEOUT);
    assert_succeeded(&done, &uid);
    let after = supervisor.collector().unwrap();
    assert_ne!(before, after, "the collector is the same process");
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    // the instruction is carried out once
    assert_eq!(supervisor.restarts(), 1);
}

#[test]
fn an_agent_can_be_restarted_by_its_uid() {
    check_restart(Transport::WebSocket, |uid| json!({"agent": uid}));
}

#[test]
fn agents_can_be_restarted_by_selector_over_http() {
    check_restart(Transport::Http, |_| json!({"selector": "env=interop && !gone"}));
}

/// If only the start time changes, the server writes it to the Raft log at most once a minute. The new value may
/// therefore appear well after the restart.
#[test]
fn a_restart_changes_the_start_time() {
    let testbed = Testbed::new(&[]);
    let (_supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let path = format!("/agents/{uid}/health");
    let started = testbed.node.get(&path)["start_time"].take();
    assert!(started.is_string());
    let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    assert_succeeded(&dispatch(&testbed, &body, TIMEOUT), &uid);
    testbed.node.until_within(POLL_TIMEOUT, &path, "the new start time is available", |health| {
        health["healthy"] == true && health["start_time"] != started
    });
}

#[test]
fn an_unchanged_configuration_can_be_pushed_again() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let collector = supervisor.collector();
    let body = json!({"action": {"push_config": {}}, "target": {"agent": uid}});
    let done = dispatch(&testbed, &body, PUSH_TIMEOUT);
    assert_succeeded(&done, &uid);
    // the configuration was offered twice, but it is unchanged, so nothing happens
    assert_eq!(supervisor.offers(), 2);
    assert_eq!(supervisor.collector(), collector);
}

/// The supervisor reports a configuration as failed if the collector was not healthy in time, although it may be
/// healthy later.
#[test]
fn a_failed_configuration_can_be_pushed_again_and_applied() {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
    settings.apply_timeout = "1ms";
    let supervisor = Supervisor::with(&dir, &settings);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap();
    testbed.deploy(&pipeline("first"));
    wait_failed(&testbed, uid, "timeout");
    testbed.wait_effective(uid, "interop.marker: first");
    assert_eq!(supervisor.offers(), 1);

    let body = json!({"action": {"push_config": {}}, "target": {"agent": uid}});
    let done = dispatch(&testbed, &body, PUSH_TIMEOUT);
    assert_succeeded(&done, uid);
    testbed.wait_applied(uid, TIMEOUT);
    assert_eq!(supervisor.offers(), 2);
}
