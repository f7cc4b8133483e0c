//! Tests of dispatches with the targets `agents` and `filter`, and of restarts in batches.

use ampora_fleet::records::{AgentUpdate, ReleaseReason};
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use super::tests::post_dispatch;
use crate::testing::TestApp;

fn restart(target: Value) -> Value {
    json!({"action": {"restart": {}}, "target": target})
}

fn add_agents(app: &TestApp, count: u128) -> Vec<InstanceUid> {
    (1..=count).map(|n| app.add_agent(n, &[("env", "prod")])).collect()
}

#[tokio::test]
async fn only_connected_and_capable_agents_get_a_delivery() {
    let app = TestApp::new();
    let uids = add_agents(&app, 4);
    app.add_agent(5, &[("env", "test")]);
    app.release(uids[1], ReleaseReason::Lost);
    app.report(
        uids[2],
        AgentUpdate {
            // Only `ReportsStatus`, so the agent accepts no dispatches.
            capabilities: Some(0x1),
            ..AgentUpdate::default()
        },
    );
    let skipped = json!([{"reason": "offline", "count": 1}, {"reason": "lacks_capability", "count": 1}]);
    for target in [
        json!({"agents": [uids[0], uids[1], uids[2], uids[0]]}),
        json!({"filter": "env=prod, config_reason=unmanaged", "except": [uids[3]]}),
    ] {
        let mut request_body = restart(target);
        request_body["max_affected"] = json!(0);
        post_dispatch(&app, request_body.clone()).await.problem(409, "too_many_affected");
        request_body["max_affected"] = json!(1);
        let dry_run = app.write(Method::POST, "/dispatches?dry_run=true");
        let dry_run = dry_run.json(&request_body).send().await.ok(200);
        let created = post_dispatch(&app, request_body).await.ok(202);
        for body in [&dry_run, &created] {
            assert_eq!(body["eligible"], 1);
            assert_eq!(body["skipped"], skipped);
        }
        assert_eq!(created["counts"]["queued"], 1);
        assert_eq!(created["deliveries"][0]["agent"], json!(uids[0]));
    }
    let only_offline = post_dispatch(&app, restart(json!({"agents": [uids[1]]}))).await;
    assert_eq!(only_offline.ok(202)["state"], "done");
}

#[tokio::test]
async fn replaying_a_large_dispatch_ignores_agents_that_connected_since() {
    let app = TestApp::new();
    add_agents(&app, 600);
    let mut request_body = restart(json!({"filter": "env=prod"}));
    request_body["max_affected"] = json!(600);
    for new_agent in [601, 602] {
        let request = app.write(Method::POST, "/dispatches").json(&request_body);
        let created = request.header("idempotency-key", "k").send().await.ok(202);
        assert_eq!(created["counts"]["queued"], 600);
        assert_eq!(created["expanding"], false);
        app.add_agent(new_agent, &[("env", "prod")]);
    }
    let audit = app.request(Method::GET, "/api/v1/audit").role("admin");
    let audit = audit.send().await.ok(200);
    assert_eq!(audit["items"].as_array().unwrap().len(), 1, "{audit}");
}

#[tokio::test]
async fn only_restarts_of_more_than_ten_agents_have_batches() {
    let app = TestApp::new();
    let uids = add_agents(&app, 11);
    let all_agents = json!({"filter": "*"});
    for (request_body, has_batches) in [
        (restart(all_agents.clone()), true),
        (restart(json!({"selector": "*"})), true),
        (restart(json!({"agents": uids[..10]})), false),
        (json!({"action": {"restart": {}}, "target": all_agents, "plan": "all-at-once"}), false),
        (json!({"action": {"push_config": {}}, "target": all_agents}), false),
    ] {
        let created = post_dispatch(&app, request_body).await.ok(202);
        assert_eq!(created["progress"]["batch"] == 0, has_batches, "{created}");
    }
}

#[tokio::test]
async fn invalid_targets_are_refused() {
    let app = TestApp::new();
    let uid = InstanceUid::from_u128(1);
    for (target, pointer) in [
        (json!({"agents": [uid, "x"]}), "/target/agents/1"),
        (json!({"agents": vec![uid; 10_001]}), "/target/agents"),
        (json!({"filter": "*", "except": vec![uid; 1_001]}), "/target/except"),
        (json!({"selector": "*", "except": [uid]}), "/target"),
        (json!({"filter": "*", "agents": [uid]}), "/target"),
    ] {
        let refused = post_dispatch(&app, restart(target)).await;
        let refused = refused.problem(422, "validation_failed");
        assert_eq!(refused["errors"][0]["pointer"], pointer);
    }
}
