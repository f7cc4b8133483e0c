//! Tests the webhook that is called when a failing version is quarantined. The receiver fails the first request, so the
//! node must retry.

use ampora_simulate::Profile;
use axum::{Json, Router, routing::post};
use http::StatusCode;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::fleet::{BAD_CONFIG, Fleet, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantine_is_posted_again_after_a_failure() {
    let (sender, mut requests) = mpsc::channel(1);
    let receive = move |Json(body): Json<Value>| async move {
        let (respond, status) = oneshot::channel();
        drop(sender.send((body, respond)).await);
        status.await.unwrap_or(StatusCode::OK)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let setting = format!("rollout.webhook_url=http://{}/hook", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().route("/hook", post(receive))).into_future());

    let fleet = Fleet::start_configured(20, Profile::Refusing, &["--set", &setting]).await;
    fleet.create_version(BAD_CONFIG).await;
    fleet.put_group(&json!({"configuration": {"name": "edge"}, "pace": "slow-start"})).await;
    let mut next_request = async || tokio::time::timeout(TIMEOUT, requests.recv()).await.unwrap().unwrap();
    let (first, respond) = next_request().await;
    // Sending fails if the request has already timed out, but the node retries after a timeout too.
    let _ = respond.send(StatusCode::BAD_GATEWAY);
    assert_eq!(next_request().await.0, first);
    assert_eq!(first["type"], "version.quarantined");
    assert_eq!(first["configuration"], "edge");
    assert_eq!(first["version"], 2);
    assert!(fleet.metric("ampora_webhook_failures_total").await >= 1.0);
    fleet.stop().await;
}
