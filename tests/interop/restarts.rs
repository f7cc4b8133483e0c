//! Tests that an agent's state survives a restart of the server or of its supervisor.

use serde_json::Value;

use super::clients::{Supervisor, Transport};
use super::configurations::start_configured;
use super::server::{Server, StoppedServer};
use super::testbed::{Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT};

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
async fn check_server_restart(transport: Transport, stop_server: impl AsyncFn(Server) -> StoppedServer) {
    let mut testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, transport).await;
    let before = testbed.rest().agent(&uid).await;
    let (collector, offers) = (supervisor.collector(), supervisor.offers());

    let stopped = stop_server(testbed.server).await;
    testbed.server = Server::restart(stopped).await;
    let after_restart = testbed.rest().agent(&uid).await;
    for field in ["labels", "config", "group", "first_seen"] {
        assert_eq!(after_restart[field], before[field], "{field}");
    }

    let after = testbed.wait_connected(POLL_TIMEOUT).await;
    assert_eq!(after["instance_uid"], uid);
    assert!(after["fence"].as_u64() > before["fence"].as_u64());
    let after = testbed.wait_applied(&uid, TIMEOUT).await;
    assert_eq!(stable_fields(&after), stable_fields(&before));
    assert_eq!((supervisor.collector(), supervisor.offers()), (collector, offers));

    testbed.rest().create_version("edge", &pipeline("second")).await;
    testbed.rest().assign("edge").await;
    testbed.wait_effective(&uid, "interop.marker: second").await;
    testbed.wait_applied(&uid, POLL_TIMEOUT).await;
}

#[tokio::test]
async fn the_server_can_be_stopped_and_started() {
    check_server_restart(Transport::WebSocket, Server::stop).await;
}

#[tokio::test]
async fn the_server_can_be_stopped_and_started_over_http() {
    check_server_restart(Transport::Http, Server::stop).await;
}

#[tokio::test]
async fn the_server_can_be_killed_and_started() {
    check_server_restart(Transport::WebSocket, Server::kill).await;
}

#[tokio::test]
async fn the_server_can_be_killed_and_started_over_http() {
    check_server_restart(Transport::Http, Server::kill).await;
}

/// Changes that were made while an agent was disconnected take effect when it reconnects.
#[tokio::test]
async fn a_supervisor_disconnects_and_reconnects() {
    let testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket).await;
    let before = testbed.rest().agent(&uid).await;
    let dir = supervisor.stop().await;
    let disconnected = testbed.wait_released(&uid).await;
    assert_eq!(disconnected["group"], "everyone", "{disconnected:#}");

    testbed.rest().create_version("edge", &pipeline("second")).await;
    testbed.rest().assign("edge").await;
    let offline = testbed.rest().agent(&uid).await;
    assert_eq!(offline["config"]["why"], "offline", "{offline:#}");
    assert_eq!(offline["config"]["drifted"], true, "{offline:#}");

    let supervisor = Supervisor::restart(&dir);
    let after = testbed.wait_connected(TIMEOUT).await;
    assert_eq!(after["instance_uid"], uid);
    assert_eq!(after["first_seen"], before["first_seen"]);
    testbed.wait_effective(&uid, "interop.marker: second").await;
    testbed.wait_applied(&uid, TIMEOUT).await;
    assert_eq!(supervisor.offers(), 2);
}

/// An agent that reconnects in an unchanged state receives no offer.
#[tokio::test]
async fn a_supervisor_that_kept_its_configuration_receives_no_offer() {
    let testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket).await;
    let before = testbed.rest().agent(&uid).await;
    let dir = supervisor.stop().await;
    testbed.wait_for_agent(&uid, "the agent is disconnected", TIMEOUT, |agent| agent["state"] == "disconnected").await;
    let supervisor = Supervisor::restart(&dir);
    testbed.wait_connected(TIMEOUT).await;
    let after = testbed.wait_applied(&uid, TIMEOUT).await;
    assert_eq!(stable_fields_after_restart(&after), stable_fields_after_restart(&before));
    assert_eq!(supervisor.offers(), 1);
}
