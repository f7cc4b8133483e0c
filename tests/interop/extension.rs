//! Tests a collector that connects through its own `opamp` extension, without a supervisor.
//!
//! Such a collector reports its state but accepts no instructions.

use serde_json::{Value, json};

use super::clients::{Collector, CollectorVersion, EXTENSION_SECRET, Transport};
use super::contact::{assert_components, assert_described, assert_health_tree};
use super::server::{Server, StoppedServer};
use super::testbed::{Testbed, pipeline};
use super::wait::{TIMEOUT, until};

async fn start(testbed: &Testbed, transport: Transport) -> (Collector, String) {
    let dir = testbed.client_dir("agent");
    let collector = Collector::start(&dir, &testbed.server.opamp, transport);
    let agent = testbed.wait_connected(TIMEOUT).await;
    (collector, agent["instance_uid"].as_str().unwrap().to_owned())
}

async fn check_read_only_agent(transport: Transport) {
    let testbed = Testbed::new(&[]).await;
    let (_collector, uid) = start(&testbed, transport).await;
    let agent = testbed.rest().agent(&uid).await;
    assert_described(&agent, transport, CollectorVersion::Newest);
    assert_eq!(agent["labels"]["env"], "alone", "{agent:#}");
    assert_components(&testbed, &uid).await;
    assert_health_tree(&testbed, &uid).await;
    let effective = testbed.wait_effective(&uid, "receivers").await;
    assert!(effective.contains("interop.api_key: \"[REDACTED]\""), "{effective}");
    assert!(!effective.contains(EXTENSION_SECRET), "{effective}");

    let rest = testbed.rest();
    rest.create_version("edge", &pipeline("first")).await;
    rest.assign("edge").await;
    let agent = rest.agent(&uid).await;
    assert_eq!(agent["group"], "everyone", "{agent:#}");
    assert_eq!(agent["config"]["why"], "no_capability", "{agent:#}");
    assert_eq!(agent["config"]["drifted"], false, "{agent:#}");
    for action in ["restart", "push_config"] {
        let body = json!({"action": {action: {}}, "target": {"agent": uid}});
        rest.post("/dispatches", &body).await.assert_problem(409, "lacks_capability");
    }
}

#[tokio::test]
async fn a_collector_with_the_extension_is_visible_but_accepts_no_instructions() {
    check_read_only_agent(Transport::WebSocket).await;
}

#[tokio::test]
async fn a_collector_with_the_extension_is_visible_but_accepts_no_instructions_over_http() {
    check_read_only_agent(Transport::Http).await;
}

async fn check_server_restart(transport: Transport, stop_server: impl AsyncFn(Server) -> StoppedServer) {
    let mut testbed = Testbed::new(&[]).await;
    let (_collector, uid) = start(&testbed, transport).await;
    assert_health_tree(&testbed, &uid).await;
    testbed.wait_effective(&uid, "receivers").await;
    let before = testbed.rest().agent(&uid).await;
    let stopped = stop_server(testbed.server).await;
    testbed.server = Server::restart(stopped).await;
    let after = testbed.wait_connected(TIMEOUT).await;
    for field in ["instance_uid", "labels", "capabilities", "first_seen"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    assert_health_tree(&testbed, &uid).await;
    testbed.wait_effective(&uid, "receivers").await;
}

#[tokio::test]
async fn the_extension_reconnects_after_a_shutdown_of_the_server() {
    check_server_restart(Transport::WebSocket, Server::stop).await;
}

#[tokio::test]
async fn the_extension_reconnects_after_the_server_was_killed() {
    check_server_restart(Transport::WebSocket, Server::kill).await;
}

#[tokio::test]
async fn the_extension_reconnects_after_a_shutdown_of_the_server_over_http() {
    check_server_restart(Transport::Http, Server::stop).await;
}

#[tokio::test]
async fn the_extension_reconnects_after_the_server_was_killed_over_http() {
    check_server_restart(Transport::Http, Server::kill).await;
}

async fn wait_for_state(testbed: &Testbed, uid: &str, state: &str) -> Value {
    let what = format!("the agent is {state}");
    testbed.wait_for_agent(uid, &what, TIMEOUT, |agent| agent["state"] == state).await
}

#[tokio::test]
async fn the_extension_sends_a_disconnect_message() {
    let testbed = Testbed::new(&[]).await;
    let (collector, uid) = start(&testbed, Transport::WebSocket).await;
    collector.stop().await;
    testbed.wait_released(&uid).await;

    // the collector has no configured instance UID, so it reconnects as another agent
    let dir = testbed.client_dir("again");
    let _collector = Collector::start(&dir, &testbed.server.opamp, Transport::WebSocket);
    let connected = until("another agent is connected", TIMEOUT, async || {
        let mut agents = testbed.rest().agents().await;
        agents.retain(|agent| agent["state"] == "connected");
        (agents.len() == 1).then_some(agents).ok_or_else(String::new)
    })
    .await;
    assert_ne!(connected[0]["instance_uid"], uid);
    assert_eq!(testbed.rest().agent(&uid).await["state"], "disconnected");
}

/// A broken connection is detected immediately, even without a disconnect message.
#[tokio::test]
async fn a_killed_collector_is_disconnected() {
    let testbed = Testbed::new(&[]).await;
    let (collector, uid) = start(&testbed, Transport::WebSocket).await;
    collector.kill();
    wait_for_state(&testbed, &uid, "disconnected").await;
}

/// A polling client sends no disconnect message, so its state depends on the time since the last poll.
#[tokio::test]
async fn a_collector_that_stops_polling_is_stale_and_then_disconnected() {
    let testbed = Testbed::new(&["opamp.heartbeat_window_seconds=6"]).await;
    let (collector, uid) = start(&testbed, Transport::Http).await;
    let (_, mut stale) = tokio::join!(collector.stop(), wait_for_state(&testbed, &uid, "stale"));
    let last_seen = stale["last_seen"].take();
    let disconnected = wait_for_state(&testbed, &uid, "disconnected").await;
    assert_eq!(disconnected["last_seen"], last_seen, "{disconnected:#}");
}
