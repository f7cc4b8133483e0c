//! Official supervisors that send an enrollment token in a header from their settings file.

use ampora_test_kit::{TIMEOUT, eventually, within};
use serde_json::json;

use super::clients::{Supervisor, Transport};
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};

/// Checks that a supervisor without a token is rejected, and that the reason is logged.
fn check_rejected_without_token(testbed: &Testbed, transport: Transport) {
    let without_token = Supervisor::start(&testbed.client_dir("stranger"), &testbed.opamp, transport);
    eventually("an agent without a token is rejected", || {
        let (refused, _) = testbed.rejection_counts();
        refused >= 1.0
    });
    without_token.stop();
    // the agent has tried more than once, but the log contains only one message
    let refusals = testbed.refusals();
    assert_eq!(refusals.len(), 1, "{refusals:#?}");
    assert!(refusals[0].contains("127.0.0.1"), "{refusals:#?}");
    assert!(refusals[0].contains("it sends no enrollment token"), "{refusals:#?}");
    assert!(testbed.agents().is_empty());
}

fn check_enrollment(transport: Transport) {
    let testbed = Testbed::new(&["opamp.auth=token"]);
    let body = json!({"name": "edge", "uses": 1, "labels": {"env": "prod"}});
    let created = testbed.node.post("/enrollment-tokens", &body).expect_status(201);
    let token = created["token"].as_str().unwrap();
    check_rejected_without_token(&testbed, transport);

    testbed.deploy(&pipeline("enrolled"));
    let supervisor = Supervisor::enrolled(&testbed.client_dir("agent"), &testbed.opamp, transport, token);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap();
    // labels of the token take precedence over labels that the agent reports
    assert_eq!(agent["labels"]["env"], "interop");
    assert_eq!(agent["server_labels"], json!({"env": "prod"}));
    for (selector, count) in [("env=prod", 1), ("env=interop", 0)] {
        let list = testbed.node.get(&format!("/agents?selector={selector}"));
        assert_eq!(list["items"].as_array().unwrap().len(), count, "{selector}");
    }
    testbed.wait_applied(uid, POLL_TIMEOUT);

    // the agent can reconnect with the same token, although the token's only use is spent
    let dir = supervisor.stop();
    testbed.wait_for_agent(uid, "the agent is disconnected", TIMEOUT, |agent| {
        agent["state"] != "connected" || transport == Transport::Http
    });
    let supervisor = Supervisor::restart(&dir);
    testbed.wait_applied(uid, POLL_TIMEOUT);

    let (before, _) = testbed.rejection_counts();
    let id = created["id"].as_str().unwrap();
    testbed.node.delete(&format!("/enrollment-tokens/{id}")).expect_status(204);
    within(POLL_TIMEOUT).until("the agent is rejected", || {
        let (refused, _) = testbed.rejection_counts();
        refused > before
    });
    if transport == Transport::WebSocket {
        testbed.wait_released(uid);
    }
    supervisor.stop();
}

#[test]
fn a_supervisor_enrolls_with_a_token() {
    check_enrollment(Transport::WebSocket);
}

#[test]
fn a_supervisor_enrolls_with_a_token_over_http() {
    check_enrollment(Transport::Http);
}
