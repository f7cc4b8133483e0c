//! Official supervisors that send an enrollment token in a header from their settings file.

use serde_json::json;

use super::clients::{Supervisor, Transport};
use super::testbed::{Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

/// Checks that a supervisor without a token is rejected, and that the reason is logged.
async fn check_rejected_without_token(testbed: &Testbed, transport: Transport) {
    let without_token = Supervisor::start(&testbed.client_dir("stranger"), &testbed.server.opamp, transport);
    until("an agent without a token is rejected", TIMEOUT, async || {
        let (refused, _) = testbed.rest().rejection_counts().await;
        (refused >= 1.0).then_some(()).ok_or_else(String::new)
    })
    .await;
    without_token.stop().await;
    // the agent has tried more than once, but the log contains only one message
    let refusals = testbed.server.refusals();
    assert_eq!(refusals.len(), 1, "{refusals:#?}");
    assert!(refusals[0].contains("127.0.0.1"), "{refusals:#?}");
    assert!(refusals[0].contains("it sends no enrollment token"), "{refusals:#?}");
    assert!(testbed.rest().agents().await.is_empty());
}

async fn check_enrollment(transport: Transport) {
    let testbed = Testbed::new(&["opamp.auth=token"]).await;
    let body = json!({"name": "edge", "uses": 1, "labels": {"env": "prod"}});
    let created = testbed.rest().post("/enrollment-tokens", &body).await.expect_status(201);
    let token = created["token"].as_str().unwrap();
    check_rejected_without_token(&testbed, transport).await;

    testbed.rest().create_version("edge", &pipeline("enrolled")).await;
    testbed.rest().assign("edge").await;
    let supervisor = Supervisor::enrolled(&testbed.client_dir("agent"), &testbed.server.opamp, transport, token);
    let agent = testbed.wait_connected(TIMEOUT).await;
    let uid = agent["instance_uid"].as_str().unwrap();
    // labels of the token take precedence over labels that the agent reports
    assert_eq!(agent["labels"]["env"], "interop");
    assert_eq!(agent["server_labels"], json!({"env": "prod"}));
    for (selector, count) in [("env=prod", 1), ("env=interop", 0)] {
        let list = testbed.rest().get(&format!("/agents?selector={selector}")).await;
        let list = list.expect_status(200);
        assert_eq!(list["items"].as_array().unwrap().len(), count, "{selector}");
    }
    testbed.wait_applied(uid, POLL_TIMEOUT).await;

    // the agent can reconnect with the same token, although the token's only use is spent
    let dir = supervisor.stop().await;
    testbed
        .wait_for_agent(uid, "the agent is disconnected", TIMEOUT, |agent| {
            agent["state"] != "connected" || transport == Transport::Http
        })
        .await;
    let supervisor = Supervisor::restart(&dir);
    testbed.wait_applied(uid, POLL_TIMEOUT).await;

    let (before, _) = testbed.rest().rejection_counts().await;
    let id = created["id"].as_str().unwrap();
    testbed.rest().delete(&format!("/enrollment-tokens/{id}")).await.expect_status(204);
    until("the agent is rejected", POLL_TIMEOUT, async || {
        let (refused, _) = testbed.rest().rejection_counts().await;
        (refused > before).then_some(()).ok_or_else(String::new)
    })
    .await;
    if transport == Transport::WebSocket {
        testbed.wait_released(uid).await;
    }
    supervisor.stop().await;
}

#[tokio::test]
async fn a_supervisor_enrolls_with_a_token() {
    check_enrollment(Transport::WebSocket).await;
}

#[tokio::test]
async fn a_supervisor_enrolls_with_a_token_over_http() {
    check_enrollment(Transport::Http).await;
}
