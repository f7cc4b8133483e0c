//! Official supervisors that send an enrollment token in a header from their settings file.

use serde_json::json;

use super::clients::{Supervisor, Transport};
use super::stage::{Stage, pipeline};
use super::wait::{POLLED, SOON, until};

async fn enrolled(transport: Transport) {
    let stage = Stage::new(&["opamp.auth=token"]).await;
    let form = json!({"name": "edge", "uses": 1, "labels": {"env": "prod"}});
    let made = stage.rest().post("/enrollment-tokens", &form).await.ok(201);
    let token = made["token"].as_str().unwrap();
    let stranger = Supervisor::start(&stage.client("stranger"), &stage.server.opamp, transport);
    until("an agent without a token is rejected", SOON, async || {
        let (refused, _) = stage.rest().rejected().await;
        (refused >= 1.0).then_some(()).ok_or_else(String::new)
    })
    .await;
    stranger.stop().await;
    // the agent has tried more than once, but the log contains only one message
    let refusals = stage.server.refusals();
    assert_eq!(refusals.len(), 1, "{refusals:#?}");
    assert!(refusals[0].contains("127.0.0.1"), "{refusals:#?}");
    assert!(
        refusals[0].contains("it sends no enrollment token"),
        "{refusals:#?}"
    );
    assert!(stage.rest().agents().await.is_empty());

    stage.rest().version("edge", &pipeline("enrolled")).await;
    stage.rest().assign("edge").await;
    let supervisor = Supervisor::enrolled(
        &stage.client("agent"),
        &stage.server.opamp,
        transport,
        token,
    );
    let agent = stage.connected(SOON).await;
    let uid = agent["instance_uid"].as_str().unwrap();
    // labels of the token take precedence over labels that the agent reports
    assert_eq!(agent["labels"]["env"], "interop");
    assert_eq!(agent["server_labels"], json!({"env": "prod"}));
    for (selector, count) in [("env=prod", 1), ("env=interop", 0)] {
        let list = stage
            .rest()
            .get(&format!("/agents?selector={selector}"))
            .await;
        let list = list.ok(200);
        assert_eq!(list["items"].as_array().unwrap().len(), count, "{selector}");
    }
    stage.applied(uid, POLLED).await;

    // the agent can reconnect with the same token, although the token accepts no further agents
    let dir = supervisor.stop().await;
    stage
        .agent(uid, "the agent is disconnected", SOON, |agent| {
            agent["state"] != "connected" || transport == Transport::Http
        })
        .await;
    let supervisor = Supervisor::again(&dir);
    stage.applied(uid, POLLED).await;

    let (before, _) = stage.rest().rejected().await;
    let id = made["id"].as_str().unwrap();
    stage
        .rest()
        .delete(&format!("/enrollment-tokens/{id}"))
        .await
        .ok(204);
    until("the agent is rejected", POLLED, async || {
        let (refused, _) = stage.rest().rejected().await;
        (refused > before).then_some(()).ok_or_else(String::new)
    })
    .await;
    if transport == Transport::WebSocket {
        stage.released(uid).await;
    }
    supervisor.stop().await;
}

#[tokio::test]
async fn a_supervisor_enrolls_with_a_token() {
    enrolled(Transport::WebSocket).await;
}

#[tokio::test]
async fn a_supervisor_enrolls_with_a_token_over_http() {
    enrolled(Transport::Http).await;
}
