//! Tests dispatches with a real supervisor. A dispatch is an instruction, such as a restart, with one delivery for each
//! targeted agent.

use std::time::Duration;

use serde_json::{Value, json};

use super::clients::{Settings, Supervisor, Transport};
use super::configurations::{start_configured, wait_failed};
use super::testbed::{Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

/// Time limit for pushing an unchanged configuration. The agent does not respond, which counts as success after 60 s.
const PUSH_TIMEOUT: Duration = Duration::from_secs(100);

/// Creates a dispatch and waits until it is finished.
pub(crate) async fn dispatch(testbed: &Testbed, body: &Value, within: Duration) -> Value {
    let accepted = testbed.rest().post("/dispatches", body).await.expect_status(202);
    let path = format!("/dispatches/{}", accepted["id"].as_str().unwrap());
    let done = until("the dispatch is done", within, async || {
        let view = testbed.rest().get(&path).await.expect_status(200);
        let text = format!("{view:#}");
        (view["state"] == "done").then_some(view).ok_or(text)
    });
    done.await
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

async fn check_restart(transport: Transport, target: impl Fn(&str) -> Value) {
    let testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, transport).await;
    let before = supervisor.collector().unwrap();
    let body = json!({"action": {"restart": {}}, "target": target(&uid)});
    let done = dispatch(&testbed, &body, POLL_TIMEOUT).await;
    assert_succeeded(&done, &uid);
    let after = supervisor.collector().unwrap();
    assert_ne!(before, after, "the collector is the same process");
    testbed.wait_applied(&uid, POLL_TIMEOUT).await;
    // the instruction is carried out once
    assert_eq!(supervisor.restarts(), 1);
}

#[tokio::test]
async fn an_agent_can_be_restarted_by_its_uid() {
    check_restart(Transport::WebSocket, |uid| json!({"agent": uid})).await;
}

#[tokio::test]
async fn agents_can_be_restarted_by_selector_over_http() {
    check_restart(Transport::Http, |_| json!({"selector": "env=interop && !gone"})).await;
}

/// If only the start time changes, the server writes it to the Raft log at most once a minute. The new value may
/// therefore appear well after the restart.
#[tokio::test]
async fn a_restart_changes_the_start_time() {
    let testbed = Testbed::new(&[]).await;
    let (_supervisor, uid) = start_configured(&testbed, Transport::WebSocket).await;
    let path = format!("/agents/{uid}/health");
    let started = testbed.rest().get(&path).await.expect_status(200)["start_time"].take();
    assert!(started.is_string());
    let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    assert_succeeded(&dispatch(&testbed, &body, TIMEOUT).await, &uid);
    until("the new start time is available", POLL_TIMEOUT, async || {
        let health = testbed.rest().get(&path).await.expect_status(200);
        let text = format!("{started} before, now {health:#}");
        (health["healthy"] == true && health["start_time"] != started).then_some(()).ok_or(text)
    })
    .await;
}

#[tokio::test]
async fn an_unchanged_configuration_can_be_pushed_again() {
    let testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket).await;
    let collector = supervisor.collector();
    let body = json!({"action": {"push_config": {}}, "target": {"agent": uid}});
    let done = dispatch(&testbed, &body, PUSH_TIMEOUT).await;
    assert_succeeded(&done, &uid);
    // the configuration was offered twice, but it is unchanged, so nothing happens
    assert_eq!(supervisor.offers(), 2);
    assert_eq!(supervisor.collector(), collector);
}

/// The supervisor reports a configuration as failed if the collector was not healthy in time, although it may be
/// healthy later.
#[tokio::test]
async fn a_failed_configuration_can_be_pushed_again_and_applied() {
    let testbed = Testbed::new(&[]).await;
    let dir = testbed.client_dir("agent");
    let mut settings = Settings::new(&testbed.server.opamp, Transport::WebSocket);
    settings.apply_timeout = "1ms";
    let supervisor = Supervisor::with(&dir, &settings);
    let agent = testbed.wait_connected(TIMEOUT).await;
    let uid = agent["instance_uid"].as_str().unwrap();
    testbed.rest().create_version("edge", &pipeline("first")).await;
    testbed.rest().assign("edge").await;
    wait_failed(&testbed, uid, "timeout").await;
    testbed.wait_effective(uid, "interop.marker: first").await;
    assert_eq!(supervisor.offers(), 1);

    let body = json!({"action": {"push_config": {}}, "target": {"agent": uid}});
    let done = dispatch(&testbed, &body, PUSH_TIMEOUT).await;
    assert_succeeded(&done, uid);
    testbed.wait_applied(uid, TIMEOUT).await;
    assert_eq!(supervisor.offers(), 2);
}
