//! Servers and agents that stop and start again.

use serde_json::Value;

use super::clients::{Supervisor, Transport};
use super::configurations::start_configured;
use super::server::{Server, Stopped};
use super::testbed::{Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT};

/// Returns the fields of an agent that must be the same before and after.
fn stable_fields(agent: &Value) -> Value {
    let mut kept = agent.clone();
    let fields = kept.as_object_mut().unwrap();
    for volatile in ["fence", "last_seen", "last_seen_exact", "last_change"] {
        fields.remove(volatile);
    }
    kept["health"].as_object_mut().unwrap().remove("since");
    kept
}

/// Like [`stable_fields`], for an agent that was restarted. Its supervisor then uses another port for the collector.
fn stable_fields_after_restart(agent: &Value) -> Value {
    let mut kept = stable_fields(agent);
    let config = kept["config"].as_object_mut().unwrap();
    config.remove("effective_hash");
    kept
}

/// Stops the server with `stop_server` and starts it again on the same port.
async fn check_server_restart(transport: Transport, stop_server: impl AsyncFn(Server) -> Stopped) {
    let mut testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, transport).await;
    let before = testbed.rest().agent(&uid).await;
    let (collector, offers) = (supervisor.collector(), supervisor.offers());

    let stopped = stop_server(testbed.server).await;
    testbed.server = Server::restart(stopped).await;
    let kept_at_once = testbed.rest().agent(&uid).await;
    for field in ["labels", "config", "group", "first_seen"] {
        assert_eq!(kept_at_once[field], before[field], "{field}");
    }

    let after = testbed.wait_connected(POLL_TIMEOUT).await;
    assert_eq!(after["instance_uid"], uid);
    assert!(after["fence"].as_u64() > before["fence"].as_u64());
    let after = testbed.wait_applied(&uid, TIMEOUT).await;
    assert_eq!(stable_fields(&after), stable_fields(&before));
    assert_eq!(
        (supervisor.collector(), supervisor.offers()),
        (collector, offers)
    );

    testbed.rest().version("edge", &pipeline("second")).await;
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
    let gone = testbed.wait_released(&uid).await;
    assert_eq!(gone["group"], "everyone", "{gone:#}");

    testbed.rest().version("edge", &pipeline("second")).await;
    testbed.rest().assign("edge").await;
    let waiting = testbed.rest().agent(&uid).await;
    assert_eq!(waiting["config"]["why"], "offline", "{waiting:#}");
    assert_eq!(waiting["config"]["drifted"], true, "{waiting:#}");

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
    testbed
        .agent(&uid, "the agent is disconnected", TIMEOUT, |agent| {
            agent["state"] == "disconnected"
        })
        .await;
    let supervisor = Supervisor::restart(&dir);
    testbed.wait_connected(TIMEOUT).await;
    let after = testbed.wait_applied(&uid, TIMEOUT).await;
    assert_eq!(
        stable_fields_after_restart(&after),
        stable_fields_after_restart(&before)
    );
    assert_eq!(supervisor.offers(), 1);
}
