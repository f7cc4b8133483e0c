//! Tests of the dispatch endpoints.

use ampora_fleet::proposal::{ExpandDispatch, Proposal};
use ampora_fleet::records::AgentUpdate;
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use crate::testing::{TestApp, TestResponse};

pub(super) async fn post_dispatch(app: &TestApp, body: Value) -> TestResponse {
    app.write(Method::POST, "/dispatches").json(&body).send().await
}

#[tokio::test]
async fn restart_of_one_agent_is_accepted_with_a_location() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let response = post_dispatch(&app, json!({"action": {"restart": {}}, "target": {"agent": uid}})).await;
    let body = response.ok(202);
    let id = body["id"].as_str().unwrap();
    assert_eq!(response.header("location"), format!("/api/v1/dispatches/{id}"));
    let expected = json!({
        "id": id,
        "state": "active",
        "action": {"restart": {}},
        "target": {"agent": uid, "agent_name": "host-1"},
        "expanding": false,
        "counts": {"queued": 1, "sent": 0, "succeeded": 0, "failed": 0, "expired": 0, "cancelled": 0},
        "created_at": "2023-11-14T22:13:20.000Z",
        "created_by": "operator",
        "expires_at": "2023-11-14T23:13:20.000Z",
        "ended_at": null,
        "deliveries": [{
            "agent": uid,
            "agent_name": "host-1",
            "state": "queued",
            "owner_node": 1,
            "queued_at": "2023-11-14T22:13:20.000Z",
            "sent_at": null,
            "ended_at": null,
            "error": null,
        }],
        "continue": null,
        "applied_index": body["applied_index"],
    });
    assert_eq!(body, expected);
    assert_eq!(app.get(&format!("/dispatches/{id}")).await.ok(200), expected);
    let list = app.get("/dispatches").await.ok(200);
    assert_eq!(list["items"][0]["id"], id);
    assert!(list["items"][0].get("deliveries").is_none());
}

#[tokio::test]
async fn invalid_dispatches_are_rejected() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let restart = |target: Value| json!({"action": {"restart": {}}, "target": target});
    let unknown = InstanceUid::from_u128(9);
    post_dispatch(&app, restart(json!({"agent": unknown}))).await.problem(404, "agent_not_found");
    post_dispatch(&app, restart(json!({"agent": "x"}))).await.problem(422, "validation_failed");
    post_dispatch(&app, restart(json!({"selector": "a=("}))).await.problem(422, "invalid_selector");
    post_dispatch(&app, restart(json!({}))).await.problem(422, "validation_failed");
    app.report(
        uid,
        AgentUpdate {
            // Only `ReportsStatus`, so the agent accepts no dispatches.
            capabilities: Some(0x1),
            ..AgentUpdate::default()
        },
    );
    post_dispatch(&app, restart(json!({"agent": uid}))).await.problem(409, "lacks_capability");
    let push = json!({"action": {"push_config": {}}, "target": {"agent": uid}});
    post_dispatch(&app, push).await.problem(409, "lacks_capability");
    let message = |capability: &str, data: &str| {
        json!({
            "action": {"custom_message": {"capability": capability, "type": "t", "data_base64": data}},
            "target": {"agent": uid},
        })
    };
    post_dispatch(&app, message("c", "")).await.problem(409, "lacks_capability");
    for (capability, data) in [("", ""), ("c", "%%")] {
        post_dispatch(&app, message(capability, data)).await.problem(422, "validation_failed");
    }
    // The expiry must be between one second and seven days.
    for seconds in [0, 604_801] {
        let mut body = restart(json!({"agent": uid}));
        body["ttl_seconds"] = json!(seconds);
        post_dispatch(&app, body).await.problem(422, "validation_failed");
    }
    app.get("/dispatches/77").await.problem(404, "dispatch_not_found");
    app.get("/dispatches/x").await.problem(400, "invalid_parameter");
    app.write(Method::DELETE, "/dispatches/77").send().await.problem(404, "dispatch_not_found");
}

#[tokio::test]
async fn a_dry_run_or_exceeding_max_affected_creates_no_dispatch() {
    let app = TestApp::new();
    for agent in 1..=3 {
        app.add_agent(agent, &[]);
    }
    let incapable = app.add_agent(4, &[]);
    app.report(
        incapable,
        AgentUpdate {
            // Only `ReportsStatus`, so the agent accepts no dispatches.
            capabilities: Some(0x1),
            ..AgentUpdate::default()
        },
    );
    let restart = |max: usize| json!({"action": {"restart": {}}, "target": {"selector": "*"}, "max_affected": max});
    let refused = post_dispatch(&app, restart(2)).await;
    let refused = refused.problem(409, "too_many_affected");
    assert_eq!(refused["detail"], "3 agents would get this, and the limit is 2");
    let commented = app.write(Method::POST, "/dispatches?comment=why").json(&restart(3)).send().await;
    assert_eq!(commented.status, 400, "a dispatch does not record a comment");
    let dry_run = app.write(Method::POST, "/dispatches?dry_run=true").json(&restart(3)).send().await.ok(200);
    assert_eq!(
        dry_run,
        json!({
            "dry_run": true, "eligible": 3, "examples": ["host-1", "host-2", "host-3"], "offline": 0,
            "skipped": [{"count": 1, "reason": "lacks_capability"}],
        })
    );
    let list = app.get("/dispatches").await.ok(200);
    assert_eq!(list["items"], json!([]));
    post_dispatch(&app, restart(3)).await.ok(202);
}

/// Creates the first deliveries of a dispatch whose target is a selector, as the delivery task does.
fn expand(app: &TestApp, body: &Value) {
    let dispatch = ampora_ids::DispatchId(body["id"].as_str().unwrap().parse().unwrap());
    app.apply(Proposal::ExpandDispatch(ExpandDispatch { dispatch, cursor: None }));
}

#[tokio::test]
async fn dispatch_without_matches_is_done_and_failures_have_codes() {
    let app = TestApp::new();
    let incapable = app.add_agent(1, &[]);
    app.report(
        incapable,
        AgentUpdate {
            // Only `ReportsStatus`, so the agent accepts no dispatches.
            capabilities: Some(0x1),
            ..AgentUpdate::default()
        },
    );
    let body = post_dispatch(&app, json!({"action": {"restart": {}}, "target": {"selector": "x=y"}})).await.ok(202);
    assert_eq!((&body["state"], &body["expanding"]), (&json!("done"), &json!(false)));
    assert_eq!(body["deliveries"], json!([]));
    let id = body["id"].as_str().unwrap();
    assert_eq!(app.get(&format!("/dispatches/{id}")).await.ok(200)["state"], "done");
    let body = post_dispatch(&app, json!({"action": {"restart": {}}, "target": {"selector": "*"}})).await.ok(202);
    assert_eq!(body["expanding"], true);
    expand(&app, &body);
    let id = body["id"].as_str().unwrap();
    let done = app.get(&format!("/dispatches/{id}")).await.ok(200);
    assert_eq!(done["deliveries"][0]["error"], "lacks_capability");
    assert_eq!((&done["state"], &done["counts"]["failed"]), (&json!("done"), &json!(1)));
}

#[tokio::test]
async fn deliveries_are_paged_and_cancelled() {
    let app = TestApp::new();
    for number in 1..=300 {
        app.add_agent(number, &[]);
    }
    let body = post_dispatch(&app, json!({"action": {"restart": {}}, "target": {"selector": "*"}})).await.ok(202);
    expand(&app, &body);
    let id = body["id"].as_str().unwrap().to_owned();
    let first = app.get(&format!("/dispatches/{id}?limit=150")).await.ok(200);
    assert_eq!(first["deliveries"].as_array().unwrap().len(), 150);
    let token = first["continue"].as_str().unwrap();
    let second = app.get(&format!("/dispatches/{id}?limit=150&continue={token}")).await.ok(200);
    assert!(second["deliveries"].as_array().unwrap().len() >= 100);
    assert_ne!(first["deliveries"][149], second["deliveries"][0]);
    let cancelled = app.write(Method::DELETE, &format!("/dispatches/{id}")).send().await.ok(200);
    assert_eq!(cancelled["counts"]["queued"], 0);
    assert!(cancelled["counts"]["cancelled"].as_u64().unwrap() >= 256);
    assert_eq!(cancelled["state"], "done");
}

#[tokio::test]
async fn dispatches_are_listed_newest_first() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    for _ in 0..3 {
        post_dispatch(&app, json!({"action": {"push_config": {}}, "target": {"agent": uid}})).await.ok(202);
    }
    let first = app.get("/dispatches?limit=2").await.ok(200);
    let ids = |list: &Value| -> Vec<u64> {
        let items = list["items"].as_array().unwrap();
        items.iter().map(|item| item["id"].as_str().unwrap().parse().unwrap()).collect()
    };
    assert_eq!(ids(&first), [3, 2]);
    let token = first["continue"].as_str().unwrap();
    let second = app.get(&format!("/dispatches?limit=2&continue={token}")).await.ok(200);
    assert_eq!(ids(&second), [1]);
}
