//! Tests the webhook that is called when a failing version is quarantined. The receiver fails the first request, so the
//! node must retry.

use ampora_rest::groups::Pace;
use ampora_simulate::Profile;
use ampora_test_kit::within;
use axum::{Json, Router, routing::post};
use http::StatusCode;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::fleet::{BAD_CONFIG, Fleet, ROLLOUT_TIMEOUT};

#[test]
fn a_quarantine_is_posted_again_after_a_failure() {
    let (sender, mut requests) = mpsc::channel(1);
    let receive = move |Json(body): Json<Value>| async move {
        let (respond, status) = oneshot::channel();
        drop(sender.send((body, respond)).await);
        status.await.unwrap_or(StatusCode::OK)
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let setting = format!("rollout.webhook_url=http://{}/hook", listener.local_addr().unwrap());
    runtime.spawn(axum::serve(listener, Router::new().route("/hook", post(receive))).into_future());

    let fleet = Fleet::start_configured(20, Profile::Refusing, &[&setting]);
    fleet.create_version(BAD_CONFIG);
    fleet.assign(Some(Pace::SlowStart));
    let mut next_request = || within(ROLLOUT_TIMEOUT).until("a request", || requests.try_recv());
    let (first, respond) = next_request();
    // Sending fails if the request has already timed out, but the node retries after a timeout too.
    let _ = respond.send(StatusCode::BAD_GATEWAY);
    assert_eq!(next_request().0, first);
    assert_eq!(first["type"], "version.quarantined");
    assert_eq!(first["configuration"], "edge");
    assert_eq!(first["version"], 2);
    assert!(fleet.node.metric("ampora_webhook_failures_total") >= 1.0);
}
