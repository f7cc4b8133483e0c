//! Tests configuration changes and restarts with version 0.149 of the supervisor and collector, which is still in use.

use ampora_test_kit::TIMEOUT;
use serde_json::json;

use super::clients::{CollectorVersion, Settings, Supervisor, Transport};
use super::configurations::wait_failed;
use super::contact::{assert_components, assert_described, assert_health_tree};
use super::dispatches::{assert_succeeded, dispatch};
use super::testbed::{POLL_TIMEOUT, REJECTED_CONFIG, Testbed, pipeline};

#[test]
fn an_older_supervisor_can_be_configured_reverted_and_restarted() {
    let testbed = Testbed::new(&[]);
    let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
    settings.collector_version = CollectorVersion::V0149;
    let supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
    let agent = testbed.wait_connected(TIMEOUT);
    assert_described(&agent, Transport::WebSocket, settings.collector_version);
    let uid = agent["instance_uid"].as_str().unwrap();
    assert_components(&testbed, uid);

    testbed.deploy(&pipeline("first"));
    testbed.wait_applied(uid, TIMEOUT);
    testbed.wait_effective(uid, "interop.marker: first");
    assert_health_tree(&testbed, uid);

    testbed.deploy(REJECTED_CONFIG);
    wait_failed(&testbed, uid, "exited unexpectedly");
    testbed.deploy(&pipeline("healed"));
    testbed.wait_effective(uid, "interop.marker: healed");
    testbed.wait_applied(uid, POLL_TIMEOUT);
    assert_eq!(supervisor.offers(), 3);

    let collector = supervisor.collector();
    let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    assert_succeeded(&dispatch(&testbed, &body, POLL_TIMEOUT), uid);
    assert_ne!(supervisor.collector(), collector);
    supervisor.stop();
    testbed.wait_released(uid);
}
