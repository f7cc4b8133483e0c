//! Tests how a real supervisor receives configurations, including versions that fail and are then corrected or
//! reverted.

use std::time::Duration;

use serde_json::json;

use super::clients::{Supervisor, Transport};
use super::contact::assert_health_tree;
use super::server::Server;
use super::testbed::{PIPELINE_SECRET, REJECTED_CONFIG, Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

/// Starts a supervisor and waits until it runs the first version of `edge`.
pub(crate) async fn start_configured(testbed: &Testbed, transport: Transport) -> (Supervisor, String) {
    let supervisor = Supervisor::start(&testbed.client_dir("agent"), &testbed.server.opamp, transport);
    let agent = testbed.wait_connected(TIMEOUT).await;
    let uid = agent["instance_uid"].as_str().unwrap().to_owned();
    // A supervisor that is still starting may overwrite an offer with its initial configuration.
    testbed.wait_effective(&uid, "opamp").await;
    testbed.rest().create_version("edge", &pipeline("first")).await;
    testbed.rest().assign("edge").await;
    testbed.wait_applied(&uid, POLL_TIMEOUT).await;
    (supervisor, uid)
}

#[tokio::test]
async fn a_connected_agent_receives_a_configuration_and_its_changes() {
    let testbed = Testbed::new(&[]).await;
    let dir = testbed.client_dir("agent");
    let supervisor = Supervisor::start(&dir, &testbed.server.opamp, Transport::WebSocket);
    let agent = testbed.wait_connected(TIMEOUT).await;
    let uid = agent["instance_uid"].as_str().unwrap();
    for (offers, marker) in [(1, "first"), (2, "second")] {
        let number = testbed.rest().create_version("edge", &pipeline(marker)).await;
        testbed.rest().assign("edge").await;
        let agent = testbed
            .wait_for_agent(uid, "the agent has the new desired version", TIMEOUT, |agent| {
                agent["config"]["desired"]["version"] == number
            })
            .await;
        assert_eq!(agent["group"], "everyone");
        testbed.wait_applied(uid, TIMEOUT).await;
        let effective = testbed.wait_effective(uid, &format!("interop.marker: {marker}")).await;
        assert!(!effective.contains(PIPELINE_SECRET), "{effective}");
        assert_health_tree(&testbed, uid).await;
        assert_eq!(supervisor.offers(), offers);
    }
}

/// Waits until the agent reports that the desired configuration failed, with an error that contains `error_text`.
pub(crate) async fn wait_failed(testbed: &Testbed, uid: &str, error_text: &str) {
    let agent = testbed
        .wait_for_agent(uid, "the configuration has failed", POLL_TIMEOUT, |agent| {
            let config = &agent["config"];
            config["status"] == "failed" && config["reported_hash"] == config["desired_hash"]
        })
        .await;
    let config = &agent["config"];
    let error = config["error"].as_str().unwrap();
    assert!(error.contains(error_text), "{agent:#}");
    assert_eq!(config["drifted"], true, "{agent:#}");
    assert_eq!(config["why"], "failed", "{agent:#}");
    assert_ne!(config["hint"], "", "{agent:#}");
}

/// Waits until the collector has failed to start two more times. The supervisor starts it every 5 s and reports the
/// failure. Each report gives a faulty server a chance to offer the configuration again.
async fn wait_for_failed_starts(supervisor: &Supervisor) {
    let starts = supervisor.failed_starts();
    until("more failed starts", Duration::from_secs(60), async || {
        let more = supervisor.failed_starts() - starts;
        (more >= 2).then_some(()).ok_or(format!("{more} more"))
    })
    .await;
}

async fn check_rejected_then_corrected(transport: Transport) {
    let testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, transport).await;
    testbed.rest().create_version("edge", REJECTED_CONFIG).await;
    testbed.rest().assign("edge").await;
    wait_failed(&testbed, &uid, "exited unexpectedly").await;
    wait_for_failed_starts(&supervisor).await;
    assert_eq!(supervisor.offers(), 2, "a failed configuration was offered again");
    let agent = testbed.rest().agent(&uid).await;
    assert_eq!(agent["health"]["healthy"], false, "{agent:#}");
    assert_eq!(agent["config"]["status"], "failed", "{agent:#}");

    testbed.rest().create_version("edge", &pipeline("healed")).await;
    testbed.rest().assign("edge").await;
    testbed.wait_applied(&uid, POLL_TIMEOUT).await;
    testbed.wait_effective(&uid, "interop.marker: healed").await;
    assert_eq!(supervisor.offers(), 3);
}

/// The server remembers a failure, regardless of what the agent reports when it reconnects.
#[tokio::test]
async fn a_failed_configuration_is_not_offered_again_after_the_server_was_killed() {
    let mut testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket).await;
    testbed.rest().create_version("edge", REJECTED_CONFIG).await;
    testbed.rest().assign("edge").await;
    wait_failed(&testbed, &uid, "exited unexpectedly").await;
    let stopped = testbed.server.kill().await;
    testbed.server = Server::restart(stopped).await;
    testbed.wait_connected(TIMEOUT).await;
    wait_for_failed_starts(&supervisor).await;
    wait_failed(&testbed, &uid, "exited unexpectedly").await;
    assert_eq!(supervisor.offers(), 2, "a failed configuration was offered again");
}

#[tokio::test]
async fn a_configuration_that_a_collector_rejects_is_not_offered_again() {
    check_rejected_then_corrected(Transport::WebSocket).await;
}

#[tokio::test]
async fn a_configuration_that_a_collector_rejects_is_not_offered_again_over_http() {
    check_rejected_then_corrected(Transport::Http).await;
}

/// The official supervisor keeps a failed configuration. The server must revert it, regardless of how the configuration
/// fails.
async fn check_reverted(version: &serde_json::Value, transport: Transport) {
    let testbed = Testbed::new(&["rollout.quarantine_failures=1"]).await;
    let (supervisor, uid) = start_configured(&testbed, transport).await;
    let rest = testbed.rest();
    rest.post("/configurations/edge/versions", version).await.expect_status(201);
    let slow_start = json!({"configuration": {"name": "edge"}, "pace": "slow-start", "allow_missing": true});
    rest.put("/groups/everyone", &slow_start).await.expect_status(200);
    let agent = testbed
        .wait_for_agent(&uid, "the agent runs the previous version again", POLL_TIMEOUT, |agent| {
            let config = &agent["config"];
            config["why"] == "quarantined"
                && config["status"] == "applied"
                && config["reported_hash"] == config["desired_hash"]
                && agent["health"]["healthy"] == true
        })
        .await;
    assert_eq!(agent["config"]["desired"]["version"], 1, "{agent:#}");
    assert_eq!(agent["config"]["drifted"], false, "{agent:#}");
    testbed.wait_effective(&uid, "interop.marker: first").await;
    let group = rest.get("/groups/everyone").await.expect_status(200);
    assert_eq!(group["quarantined"]["version"], 2, "{group:#}");
    assert_eq!(group["quarantined"]["failures"], 1, "{group:#}");
    assert_eq!(supervisor.offers(), 3, "expected offers: version 1, the broken version, version 1 again");
}

#[tokio::test]
async fn a_configuration_that_a_collector_rejects_is_reverted() {
    let file = json!({"name": "", "content_type": "text/yaml", "body": REJECTED_CONFIG});
    for transport in [Transport::WebSocket, Transport::Http] {
        check_reverted(&json!({"files": [file.clone()]}), transport).await;
    }
}

#[tokio::test]
async fn a_configuration_with_invalid_yaml_is_reverted() {
    let broken = "receivers: [unclosed\n\tand: {worse";
    let file = json!({"name": "", "content_type": "text/plain", "body": broken});
    check_reverted(&json!({"files": [file]}), Transport::WebSocket).await;
}

#[tokio::test]
async fn a_configuration_with_invalid_yaml_fails_without_affecting_the_collector() {
    let testbed = Testbed::new(&[]).await;
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket).await;
    let collector = supervisor.collector();
    let broken = "receivers: [unclosed\n\tand: {worse";
    let rest = testbed.rest();
    let path = "/configurations/edge/versions";
    let file = |content_type: &str| {
        let file = json!({"name": "", "content_type": content_type, "body": broken});
        json!({"files": [file]})
    };
    rest.post(path, &file("text/yaml")).await.assert_problem(422, "invalid_yaml");
    // the server only checks files with a YAML content type, so the agent rejects this one
    rest.post(path, &file("text/plain")).await.expect_status(201);
    rest.assign("edge").await;
    wait_failed(&testbed, &uid, "yaml").await;
    assert_eq!(supervisor.collector(), collector);
    testbed.wait_effective(&uid, "interop.marker: first").await;
    assert_eq!(supervisor.offers(), 2);

    rest.create_version("edge", &pipeline("healed")).await;
    rest.assign("edge").await;
    testbed.wait_applied(&uid, TIMEOUT).await;
    testbed.wait_effective(&uid, "interop.marker: healed").await;
    assert_eq!(supervisor.offers(), 3);
}
