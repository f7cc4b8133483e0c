//! Official supervisors that send an enrollment token in a header from their settings file.

use serde_json::json;

use super::clients::{Supervisor, Transport};
use super::testbed::{Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

async fn check_enrollment(transport: Transport) {
    let bed = Testbed::new(&["opamp.auth=token"]).await;
    let body = json!({"name": "edge", "uses": 1, "labels": {"env": "prod"}});
    let created = bed.rest().post("/enrollment-tokens", &body).await.ok(201);
    let token = created["token"].as_str().unwrap();
    let stranger = Supervisor::start(&bed.client_dir("stranger"), &bed.server.opamp, transport);
    until(
        "an agent without a token is rejected",
        TIMEOUT,
        async || {
            let (refused, _) = bed.rest().rejected().await;
            (refused >= 1.0).then_some(()).ok_or_else(String::new)
        },
    )
    .await;
    stranger.stop().await;
    // the agent has tried more than once, but the log contains only one message
    let refusals = bed.server.refusals();
    assert_eq!(refusals.len(), 1, "{refusals:#?}");
    assert!(refusals[0].contains("127.0.0.1"), "{refusals:#?}");
    assert!(
        refusals[0].contains("it sends no enrollment token"),
        "{refusals:#?}"
    );
    assert!(bed.rest().agents().await.is_empty());

    bed.rest().version("edge", &pipeline("enrolled")).await;
    bed.rest().assign("edge").await;
    let supervisor = Supervisor::enrolled(
        &bed.client_dir("agent"),
        &bed.server.opamp,
        transport,
        token,
    );
    let agent = bed.wait_connected(TIMEOUT).await;
    let uid = agent["instance_uid"].as_str().unwrap();
    // labels of the token take precedence over labels that the agent reports
    assert_eq!(agent["labels"]["env"], "interop");
    assert_eq!(agent["server_labels"], json!({"env": "prod"}));
    for (selector, count) in [("env=prod", 1), ("env=interop", 0)] {
        let list = bed
            .rest()
            .get(&format!("/agents?selector={selector}"))
            .await;
        let list = list.ok(200);
        assert_eq!(list["items"].as_array().unwrap().len(), count, "{selector}");
    }
    bed.wait_applied(uid, POLL_TIMEOUT).await;

    // the agent can reconnect with the same token, although the token accepts no further agents
    let dir = supervisor.stop().await;
    bed.agent(uid, "the agent is disconnected", TIMEOUT, |agent| {
        agent["state"] != "connected" || transport == Transport::Http
    })
    .await;
    let supervisor = Supervisor::restart(&dir);
    bed.wait_applied(uid, POLL_TIMEOUT).await;

    let (before, _) = bed.rest().rejected().await;
    let id = created["id"].as_str().unwrap();
    bed.rest()
        .delete(&format!("/enrollment-tokens/{id}"))
        .await
        .ok(204);
    until("the agent is rejected", POLL_TIMEOUT, async || {
        let (refused, _) = bed.rest().rejected().await;
        (refused > before).then_some(()).ok_or_else(String::new)
    })
    .await;
    if transport == Transport::WebSocket {
        bed.wait_released(uid).await;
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
