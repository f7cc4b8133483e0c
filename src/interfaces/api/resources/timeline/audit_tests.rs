//! Tests of the activity list for each role.

use ampora_fleet::proposal::{Proposal, PutRolloutRules};
use ampora_fleet::records::{ConfigStatus, RolloutRules};
use http::Method;
use serde_json::{Value, json};

use crate::testing::{TestApp, TestResponse};

async fn get_activity(app: &TestApp, role: &str, query: &str) -> TestResponse {
    let path = format!("/api/v1/activity{query}");
    app.request(Method::GET, &path).role(role).send().await
}

async fn items(app: &TestApp, role: &str, query: &str) -> Vec<Value> {
    let list = get_activity(app, role, query).await.ok(200);
    list["items"].as_array().unwrap().clone()
}

async fn actions(app: &TestApp, query: &str) -> Vec<Value> {
    let items = items(app, "viewer", query).await;
    items.into_iter().map(|item| item["action"].clone()).collect()
}

async fn put_group(app: &TestApp, body: &Value) {
    let put = app.write(Method::PUT, "/groups/prod").json(body);
    assert!(put.send().await.status.is_success());
}

/// Creates a group whose version is quarantined after it failed on the only member.
async fn app_with_quarantine() -> TestApp {
    let app = TestApp::new();
    app.apply(Proposal::PutRolloutRules(PutRolloutRules {
        rules: RolloutRules { quarantine_failures: 1, ..RolloutRules::default() },
    }));
    let uid = app.add_agent(1, &[("env", "prod")]);
    let version = app.upload_version("edge", "a: 1\n").await;
    let configuration = json!({"name": "edge"});
    put_group(&app, &json!({"selector": "api_key=hunter22", "configuration": configuration})).await;
    put_group(&app, &json!({"selector": "env=prod"})).await;
    let hash = version["hash"].as_str().unwrap();
    app.report_config(uid, hash, ConfigStatus::Failed, "password=hunter22 refused");
    app.plan_rollouts();
    app
}

#[tokio::test]
async fn changes_and_events_are_listed_in_one_order() {
    let app = app_with_quarantine().await;
    let all_actions = ["group.quarantined", "group.put", "group.put", "version.create"];
    assert_eq!(actions(&app, "").await, all_actions);
    assert_eq!(actions(&app, "?kind=version").await, ["version.create"]);
    assert!(actions(&app, "?kind=vers").await.is_empty());
    assert_eq!(actions(&app, "?actor=operator").await, &all_actions[1..]);
    assert!(actions(&app, "?actor=rollout").await.is_empty());
    assert_eq!(actions(&app, "?since=2023-11-14T22:13:20Z").await, all_actions);
    assert!(actions(&app, "?since=2023-11-14T22:13:21Z").await.is_empty());
    assert_eq!(actions(&app, "?until=2023-11-14T22:13:21Z").await, all_actions);
    assert!(actions(&app, "?until=2023-11-14T22:13:20Z").await.is_empty());
    assert_eq!(actions(&app, "?text=PROD").await, &all_actions[..3]);
    assert!(actions(&app, "?text=hunter").await.is_empty());
    let first = get_activity(&app, "viewer", "?limit=3").await.ok(200);
    let next = first["continue"].as_str().unwrap();
    let rest = actions(&app, &format!("?limit=3&continue={next}")).await;
    assert_eq!(rest, &all_actions[3..]);
    let other_filter = get_activity(&app, "viewer", &format!("?kind=group&continue={next}")).await;
    other_filter.problem(400, "continue_invalid");
    let invalid_time = get_activity(&app, "viewer", "?since=yesterday").await;
    invalid_time.problem(400, "invalid_parameter");
}

#[tokio::test]
async fn only_admins_see_states_and_addresses_and_secrets_are_redacted() {
    let app = app_with_quarantine().await;
    for role in ["viewer", "operator", "admin"] {
        let items = items(&app, role, "").await;
        let text = json!(items).to_string();
        assert!(!text.contains("hunter22"), "{role}: {text}");
        let (event, change) = (&items[0], &items[1]);
        assert_eq!((&event["actor"], &change["actor"]), (&Value::Null, &json!("operator")));
        let message = event["message"].as_str().unwrap();
        assert!(message.contains("1 agent failed"), "{message}");
        let details = if role == "admin" { "changed who belongs to prod" } else { "changed group prod" };
        assert_eq!(change["sentence"], details);
        for key in ["before", "after", "from"] {
            assert_eq!(change.get(key).is_some(), role == "admin", "{role} {key}");
        }
    }
}
