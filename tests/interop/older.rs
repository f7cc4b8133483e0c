//! Tests configuration changes and restarts with version 0.149 of the supervisor and collector, which is still in use.

use serde_json::json;

use super::clients::{CollectorVersion, Settings, Supervisor, Transport};
use super::configurations::wait_failed;
use super::contact::{assert_components, assert_described, assert_health_tree};
use super::dispatches::{assert_succeeded, dispatch};
use super::testbed::{REJECTED_CONFIG, Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT};

#[tokio::test]
async fn an_older_supervisor_can_be_configured_reverted_and_restarted() {
    let testbed = Testbed::new(&[]).await;
    let mut settings = Settings::new(&testbed.server.opamp, Transport::WebSocket);
    settings.collector_version = CollectorVersion::V0149;
    let supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
    let agent = testbed.wait_connected(TIMEOUT).await;
    assert_described(&agent, Transport::WebSocket, settings.collector_version);
    let uid = agent["instance_uid"].as_str().unwrap();
    assert_components(&testbed, uid).await;

    let rest = testbed.rest();
    rest.create_version("edge", &pipeline("first")).await;
    rest.assign("edge").await;
    testbed.wait_applied(uid, TIMEOUT).await;
    testbed.wait_effective(uid, "interop.marker: first").await;
    assert_health_tree(&testbed, uid).await;

    rest.create_version("edge", REJECTED_CONFIG).await;
    rest.assign("edge").await;
    wait_failed(&testbed, uid, "exited unexpectedly").await;
    rest.create_version("edge", &pipeline("healed")).await;
    rest.assign("edge").await;
    testbed.wait_effective(uid, "interop.marker: healed").await;
    testbed.wait_applied(uid, POLL_TIMEOUT).await;
    assert_eq!(supervisor.offers(), 3);

    let collector = supervisor.collector();
    let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    assert_succeeded(&dispatch(&testbed, &body, POLL_TIMEOUT).await, uid);
    assert_ne!(supervisor.collector(), collector);
    supervisor.stop().await;
    testbed.wait_released(uid).await;
}
