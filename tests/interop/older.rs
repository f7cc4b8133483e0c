//! An older supervisor and collector that are still in use, with all actions of operators.

use serde_json::json;

use super::clients::{Settings, Stock, Supervisor, Transport};
use super::configurations::failed;
use super::contact::{assert_components, assert_described, assert_health_tree};
use super::dispatches::{assert_succeeded, dispatch};
use super::stage::{REFUSED, Stage, pipeline};
use super::wait::{POLLED, SOON};

#[tokio::test]
async fn an_older_supervisor_can_be_configured_reverted_and_restarted() {
    let stage = Stage::new(&[]).await;
    let mut settings = Settings::new(&stage.server.opamp, Transport::WebSocket);
    settings.stock = Stock::V0149;
    let supervisor = Supervisor::with(&stage.client("agent"), &settings);
    let agent = stage.connected(SOON).await;
    assert_described(&agent, Transport::WebSocket, settings.stock);
    let uid = agent["instance_uid"].as_str().unwrap();
    assert_components(&stage, uid).await;

    let rest = stage.rest();
    rest.version("edge", &pipeline("first")).await;
    rest.assign("edge").await;
    stage.applied(uid, SOON).await;
    stage.effective(uid, "interop.marker: first").await;
    assert_health_tree(&stage, uid).await;

    rest.version("edge", REFUSED).await;
    rest.assign("edge").await;
    failed(&stage, uid, "exited unexpectedly").await;
    rest.version("edge", &pipeline("healed")).await;
    rest.assign("edge").await;
    stage.effective(uid, "interop.marker: healed").await;
    stage.applied(uid, POLLED).await;
    assert_eq!(supervisor.offers(), 3);

    let collector = supervisor.collector();
    let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    assert_succeeded(&dispatch(&stage, &body, POLLED).await, uid);
    assert_ne!(supervisor.collector(), collector);
    supervisor.stop().await;
    stage.released(uid).await;
}
