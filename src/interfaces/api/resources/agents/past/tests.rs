//! Tests of listing agents at a past time.

use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_storage_history::event::StreamId;
use ampora_storage_history::query::Position;
use serde_json::json;

use super::*;
use crate::testing::{TestApp, WALL_TIME};

const UID: InstanceUid = InstanceUid::from_u128(77);

fn item(seq: u64, node: u64, fence: u64, kind: EventKind, body: &Value) -> Item {
    Item {
        position: Position { at: WALL_TIME + seq, stream: StreamId(node.into()), seq },
        node: NodeId(node),
        fence: Fence(fence),
        kind,
        body: body.to_string(),
    }
}

fn app() -> TestApp {
    use EventKind::{Connected, Description, Disconnected, Health};
    let app = TestApp::new();
    let description = json!({"name": "a", "agent_type": "t", "agent_version": "1", "labels": {"env": "prod"}});
    let items = vec![
        item(1, 1, 1, Connected, &json!({"transport": "websocket"})),
        item(2, 1, 1, Description, &description),
        item(3, 1, 1, Health, &json!({"healthy": true})),
        item(5, 2, 2, Connected, &json!({"transport": "http"})),
        // The previous node's clock runs ahead.
        item(6, 1, 1, Disconnected, &json!({"reason": "moved"})),
        item(9, 2, 2, Disconnected, &json!({"reason": "goodbye"})),
    ];
    app.set_history(UID, items);
    app.set_history(InstanceUid::from_u128(78), vec![item(1, 1, 1, Health, &json!({}))]);
    app
}

impl TestApp {
    async fn agents_at(&self, ms: u64, extra_query: &str) -> Value {
        let at = rfc3339(WALL_TIME + ms);
        let path = format!("/agents?at={at}{extra_query}");
        self.get(&path).await.ok(200)
    }
}

#[tokio::test]
async fn agent_state_is_reconstructed_from_history() {
    let app = app();
    let agent = app.agents_at(3, "&limit=1").await["items"][0].take();
    let expected = json!({
        "instance_uid": UID, "name": "a", "agent_type": "t", "agent_version": "1", "state": "connected",
        "transport": "websocket", "owner_node": 1, "reported_labels": {"env": "prod"}, "health": {"healthy": true},
        "config_status": null, "effective_config": null, "packages": null,
        "last_change": rfc3339(WALL_TIME + 3),
    });
    assert_eq!(agent, expected);
}

#[tokio::test]
async fn fences_order_events_despite_clock_skew() {
    let app = app();
    let moved = app.agents_at(6, "&limit=1").await["items"][0].take();
    assert_eq!((&moved["state"], &moved["owner_node"]), (&json!("connected"), &json!(2)));
    let after_goodbye = app.agents_at(9, "&limit=1").await["items"][0].take();
    assert_eq!((&after_goodbye["state"], &after_goodbye["owner_node"]), (&json!("disconnected"), &Value::Null));
}

#[tokio::test]
async fn past_agents_are_paginated() {
    let app = app();
    let first = app.agents_at(9, "&limit=1").await;
    let next = first["continue"].as_str().unwrap();
    let second = app.agents_at(9, &format!("&limit=1&continue={next}")).await;
    assert_eq!(second["items"][0]["state"], "disconnected");
    assert_eq!(second["continue"], Value::Null);
    assert_eq!(app.agents_at(0, "").await["items"], json!([]));
}

#[tokio::test]
async fn filters_and_invalid_times_are_rejected() {
    let app = app();
    for (query, pointer) in [
        ("at=2023-11-14T22:13:20Z&text=a", "/query/text"),
        ("at=2023-11-14T22:13:20Z&selector=a", "/query/selector"),
        ("at=2023-11-14T22:13:20Z&state=stale", "/query/state"),
        ("at=2023-11-14T22:13:20Z&group=g", "/query/group"),
    ] {
        let response = app.get(&format!("/agents?{query}")).await;
        let problem = response.problem(409, "history_unsupported");
        assert_eq!(problem["errors"][0]["pointer"], pointer, "{query}");
    }
    let response = app.get("/agents?at=then").await;
    response.problem(400, "invalid_parameter");
}
