//! Tests configuration changes and restarts with version 0.149 of the supervisor and collector, which is still in use.

use ampora_test_kit::TIMEOUT;
use ampora_test_kit::requests::{one_agent, restart};

use super::clients::{CollectorVersion, Settings, Supervisor, Transport};
use super::configurations::wait_failed;
use super::contact::{assert_components, assert_described, assert_health_tree};
use super::dispatches::deliver;
use super::testbed::{POLL_TIMEOUT, REJECTED_CONFIG, Testbed, pipeline};

#[test]
fn an_older_supervisor_can_be_configured_rolled_back_and_restarted() {
    let testbed = Testbed::new(&[]);
    let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
    settings.collector_version = CollectorVersion::V0149;
    let supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
    let uid = &testbed.wait_for_uid();
    assert_described(&testbed.agent(uid), Transport::WebSocket, settings.collector_version);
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
    assert_eq!(supervisor.offers(), 4, "expected offers: two good versions, the broken one, and the rollback target");

    let collector = supervisor.collector();
    deliver(&testbed, &restart(one_agent(uid)), uid, POLL_TIMEOUT);
    assert_ne!(supervisor.collector(), collector);
    supervisor.stop();
    testbed.wait_released(uid);
}
