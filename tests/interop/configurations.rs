//! Tests how a real supervisor receives configurations, including versions that fail and are then corrected or
//! reverted.

use ampora_test_kit::{TIMEOUT, eventually};
use serde_json::json;

use super::clients::{Supervisor, Transport};
use super::contact::assert_health_tree;
use super::testbed::{PIPELINE_SECRET, POLL_TIMEOUT, REJECTED_CONFIG, Testbed, pipeline};

/// Starts a supervisor and waits until it runs the first version of `edge`.
pub(crate) fn start_configured(testbed: &Testbed, transport: Transport) -> (Supervisor, String) {
    let supervisor = Supervisor::start(&testbed.client_dir("agent"), &testbed.opamp, transport);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap().to_owned();
    // A supervisor that is still starting may overwrite an offer with its initial configuration.
    testbed.wait_effective(&uid, "opamp");
    testbed.deploy(&pipeline("first"));
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    (supervisor, uid)
}

#[test]
fn a_connected_agent_receives_a_configuration_and_its_changes() {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let supervisor = Supervisor::start(&dir, &testbed.opamp, Transport::WebSocket);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap();
    for (number, marker) in [(1, "first"), (2, "second")] {
        testbed.deploy(&pipeline(marker));
        let agent = testbed.wait_for_agent(uid, "the agent has the new desired version", TIMEOUT, |agent| {
            agent["config"]["desired"]["version"] == number
        });
        assert_eq!(agent["group"], "everyone");
        testbed.wait_applied(uid, TIMEOUT);
        let effective = testbed.wait_effective(uid, &format!("interop.marker: {marker}"));
        assert!(!effective.contains(PIPELINE_SECRET), "{effective}");
        assert_health_tree(&testbed, uid);
        assert_eq!(supervisor.offers(), number);
    }
}

/// Waits until the agent reports that the desired configuration failed, with an error that contains `error_text`.
pub(crate) fn wait_failed(testbed: &Testbed, uid: &str, error_text: &str) {
    let agent = testbed.wait_for_agent(uid, "the configuration has failed", POLL_TIMEOUT, |agent| {
        let config = &agent["config"];
        config["status"] == "failed" && config["reported_hash"] == config["desired_hash"]
    });
    let config = &agent["config"];
    let error = config["error"].as_str().unwrap();
    assert!(error.contains(error_text), "{agent:#}");
    assert_eq!(config["drifted"], true, "{agent:#}");
    assert_eq!(config["why"], "failed", "{agent:#}");
    assert_ne!(config["hint"], "", "{agent:#}");
}

/// Waits until the collector has failed to start two more times. The supervisor starts it every 5 s and reports the
/// failure. Each report gives a faulty server a chance to offer the configuration again.
fn wait_for_failed_starts(supervisor: &Supervisor) {
    let starts = supervisor.failed_starts();
    eventually("more failed starts", || {
        let more = supervisor.failed_starts() - starts;
        (more >= 2).then_some(()).ok_or(format!("{more} more"))
    });
}

fn check_rejected_then_corrected(transport: Transport) {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, transport);
    testbed.deploy(REJECTED_CONFIG);
    wait_failed(&testbed, &uid, "exited unexpectedly");
    wait_for_failed_starts(&supervisor);
    assert_eq!(supervisor.offers(), 2, "a failed configuration was offered again");
    let agent = testbed.agent(&uid);
    assert_eq!(agent["health"]["healthy"], false, "{agent:#}");
    assert_eq!(agent["config"]["status"], "failed", "{agent:#}");

    testbed.deploy(&pipeline("healed"));
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    testbed.wait_effective(&uid, "interop.marker: healed");
    assert_eq!(supervisor.offers(), 3);
}

/// The server remembers a failure, regardless of what the agent reports when it reconnects.
#[test]
fn a_failed_configuration_is_not_offered_again_after_the_server_was_killed() {
    let mut testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    testbed.deploy(REJECTED_CONFIG);
    wait_failed(&testbed, &uid, "exited unexpectedly");
    testbed.node.kill();
    testbed.node.start_again();
    testbed.wait_connected(TIMEOUT);
    wait_for_failed_starts(&supervisor);
    wait_failed(&testbed, &uid, "exited unexpectedly");
    assert_eq!(supervisor.offers(), 2, "a failed configuration was offered again");
}

#[test]
fn a_configuration_that_a_collector_rejects_is_not_offered_again() {
    check_rejected_then_corrected(Transport::WebSocket);
}

#[test]
fn a_configuration_that_a_collector_rejects_is_not_offered_again_over_http() {
    check_rejected_then_corrected(Transport::Http);
}

/// The official supervisor keeps a failed configuration. The server must revert it, regardless of how the configuration
/// fails.
fn check_reverted(version: &serde_json::Value, transport: Transport) {
    let testbed = Testbed::new(&["rollout.quarantine_failures=1"]);
    let (supervisor, uid) = start_configured(&testbed, transport);
    testbed.node.post("/configurations/edge/versions", version).expect_status(201);
    let slow_start = json!({"configuration": {"name": "edge"}, "pace": "slow-start", "allow_missing": true});
    testbed.node.put("/groups/everyone", &slow_start).expect_status(200);
    let agent = testbed.wait_for_agent(&uid, "the agent runs the previous version again", POLL_TIMEOUT, |agent| {
        let config = &agent["config"];
        config["why"] == "quarantined"
            && config["status"] == "applied"
            && config["reported_hash"] == config["desired_hash"]
            && agent["health"]["healthy"] == true
    });
    assert_eq!(agent["config"]["desired"]["version"], 1, "{agent:#}");
    assert_eq!(agent["config"]["drifted"], false, "{agent:#}");
    testbed.wait_effective(&uid, "interop.marker: first");
    let group = testbed.node.get("/groups/everyone");
    assert_eq!(group["quarantined"]["version"], 2, "{group:#}");
    assert_eq!(group["quarantined"]["failures"], 1, "{group:#}");
    assert_eq!(supervisor.offers(), 3, "expected offers: version 1, the broken version, version 1 again");
}

#[test]
fn a_configuration_that_a_collector_rejects_is_reverted() {
    let file = json!({"name": "", "content_type": "text/yaml", "body": REJECTED_CONFIG});
    for transport in [Transport::WebSocket, Transport::Http] {
        check_reverted(&json!({"files": [file.clone()]}), transport);
    }
}

#[test]
fn a_configuration_with_invalid_yaml_is_reverted() {
    let broken = "receivers: [unclosed\n\tand: {worse";
    let file = json!({"name": "", "content_type": "text/plain", "body": broken});
    check_reverted(&json!({"files": [file]}), Transport::WebSocket);
}

#[test]
fn a_configuration_with_invalid_yaml_fails_without_affecting_the_collector() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let collector = supervisor.collector();
    let broken = "receivers: [unclosed\n\tand: {worse";
    let path = "/configurations/edge/versions";
    let file = |content_type: &str| {
        let file = json!({"name": "", "content_type": content_type, "body": broken});
        json!({"files": [file]})
    };
    testbed.node.post(path, &file("text/yaml")).expect_problem(422, "invalid_yaml");
    // the server only checks files with a YAML content type, so the agent rejects this one
    testbed.node.post(path, &file("text/plain")).expect_status(201);
    testbed.assign();
    wait_failed(&testbed, &uid, "yaml");
    assert_eq!(supervisor.collector(), collector);
    testbed.wait_effective(&uid, "interop.marker: first");
    assert_eq!(supervisor.offers(), 2);

    testbed.deploy(&pipeline("healed"));
    testbed.wait_applied(&uid, TIMEOUT);
    testbed.wait_effective(&uid, "interop.marker: healed");
    assert_eq!(supervisor.offers(), 3);
}
