//! Tests of `POST /apply`. `tests/system/cli/directory.rs` covers files and their errors.

mod holds;
mod protections;
mod revision_options;
mod sources;
mod viewers;

use ampora_fleet::proposal::Step;
use ampora_fleet::records::{AgentUpdate, ConfigStatus};
use ampora_fleet::state::limits::GROUPS_MAX;
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::{TestApp, TestResponse};

async fn apply(app: &TestApp, query: &str, body: &Value) -> TestResponse {
    app.write(Method::POST, &format!("/apply{query}")).json(body).send().await
}

fn version(body: &str) -> Value {
    json!({"files": [{"body": body}]})
}

fn group(selector: &str, configuration: &str) -> Value {
    json!({"selector": selector, "configuration": {"name": configuration}, "plan": "all-at-once"})
}

/// Returns the value of `field` for each change in the response.
fn field_of_changes(result: &Value, field: &str) -> Vec<Value> {
    let changes = result["changes"].as_array().unwrap().iter();
    changes.map(|change| change[field].clone()).collect()
}

/// Creates the groups `a` and `b` with one agent each. The only component that the agents report is the exporter
/// `debug`. Also returns the request body that created the groups.
async fn app() -> (TestApp, Value) {
    let app = TestApp::new();
    let components = Some(app.store_json(json!({"exporters": {"components": {"debug": {}}}})));
    for (number, env) in [(1, "a"), (2, "b")] {
        let uid = app.add_agent(number, &[("env", env)]);
        app.report(uid, AgentUpdate { components, ..AgentUpdate::default() });
    }
    let body = json!({
        "configurations": {"edge": version("a: 1")},
        "groups": {"a": group("env=a", "edge"), "b": group("env=b", "edge")},
    });
    assert_eq!(apply(&app, "", &body).await.ok(200)["effect"]["changed"], 2);
    app.answer_offers(&[1, 2].map(InstanceUid::from_u128), ConfigStatus::Applied, "");
    (app, body)
}

#[tokio::test]
async fn a_refused_request_and_a_dry_run_propose_nothing() {
    let (app, mut body) = app().await;
    let index_before = app.memory.view().applied_index;
    assert_eq!(apply(&app, "", &body).await.ok(200)["unchanged"], 3);
    body["configurations"]["edge"] = version("exporters: {kafka: {}}");
    body["groups"]["a"]["allow_missing"] = json!(true);
    let refused = apply(&app, "", &body).await.problem(409, "components_missing");
    assert_eq!(refused["errors"][0]["pointer"], "/groups/b/configuration");

    body["configurations"]["edge"] = version("a: 2");
    apply(&app, "?max_affected=1", &body).await.problem(409, "too_many_affected");
    let plan = apply(&app, "?dry_run=true&max_affected=2", &body).await.ok(200);
    assert_eq!(field_of_changes(&plan, "changed"), [0, 1, 1]);
    body["groups"]["b"]["max_affected"] = json!(0);
    apply(&app, "", &body).await.problem(409, "too_many_affected");
    apply(&app, "", &json!({"prune": true})).await.problem(422, "validation_failed");
    assert_eq!(app.memory.view().applied_index, index_before);
}

#[tokio::test]
async fn resumes_a_partly_applied_plan_and_rejects_unplanned_changes() {
    let (app, mut body) = app().await;
    body["configurations"]["edge"] = version("a: 2");
    body["planned"] = field_of_changes(&apply(&app, "?dry_run=true", &body).await.ok(200), "id").into();
    app.upload_version("edge", "a: 2").await;
    assert_eq!(field_of_changes(&apply(&app, "", &body).await.ok(200), "name"), ["a", "b"]);
    app.write(Method::PUT, "/groups/b").json(&json!({"priority": 1})).send().await.ok(200);
    apply(&app, "", &body).await.problem(412, "precondition_failed");
}

#[tokio::test]
async fn groups_can_exchange_their_agents() {
    let (app, mut body) = app().await;
    body["groups"] = json!({"a": group("env=b", "edge"), "b": group("env=a", "edge")});
    let effect = &apply(&app, "?max_affected=0", &body).await.ok(200)["effect"];
    assert_eq!(effect["moved"], json!([{"from": "a", "to": "b", "agents": 1}, {"from": "b", "to": "a", "agents": 1}]));
    assert_eq!(effect["starts"], json!([]));
}

/// Returns a request for many groups, each with a variable of this size.
fn many_groups(count: usize, value_bytes: usize) -> Value {
    let groups = (0..count).map(|number| {
        let mut group = group(&format!("site={number}"), "edge");
        group["variables"] = json!({"site": number.to_string(), "padding": "x".repeat(value_bytes)});
        (format!("site-{number}"), group)
    });
    json!({"configurations": {"edge": version("a: ${ampora:site}")}, "groups": Value::from_iter(groups)})
}

#[tokio::test]
async fn five_hundred_groups_are_staged_and_take_effect_in_one_entry() {
    let app = TestApp::new();
    let (body, index_before) = (many_groups(500, 1_000), app.memory.view().applied_index);
    assert_eq!(apply(&app, "", &body).await.ok(200)["effect"]["starts"].as_array().unwrap().len(), 500);
    let view = app.memory.view();
    assert!(view.applied_index >= index_before + 4, "the files, at least two parts, and the change");
    assert_eq!(view.fleet.groups(None).filter(|group| group.resource_version == view.applied_index).count(), 500);
    assert_eq!(apply(&app, "", &body).await.ok(200)["unchanged"], 501);
    assert_eq!(app.memory.view().applied_index, view.applied_index);
}

#[tokio::test]
async fn a_change_that_is_too_large_is_refused_whole() {
    let app = TestApp::new();
    let index_before = app.memory.view().applied_index;
    let groups = (0..=GROUPS_MAX).map(|number| (format!("g{number}"), json!({"selector": format!("site={number}")})));
    let body = json!({"configurations": {"edge": version("a: 1")}, "groups": Value::from_iter(groups)});
    let refused = apply(&app, "", &body).await.json();
    assert_eq!([&refused["code"], &refused["detail"]], ["limit_reached", "there can be at most 1000 groups"]);
    assert_eq!(app.memory.view().applied_index, index_before);
}

#[tokio::test]
async fn a_replayed_request_does_not_undo_a_later_change() {
    let (app, mut body) = app().await;
    body["groups"]["a"]["priority"] = json!(1);
    let send = || app.write(Method::POST, "/apply").header("idempotency-key", "k").json(&body).send();
    assert_eq!(field_of_changes(&send().await.ok(200), "name"), ["a"]);
    app.write(Method::PUT, "/groups/a").json(&json!({"priority": 2})).send().await.ok(200);
    assert!(send().await.ok(200)["effect"]["notes"].to_string().contains("an earlier attempt"));
    assert_eq!(app.get("/groups/a").await.ok(200)["priority"], 2);
}

#[tokio::test]
async fn pruning_keeps_a_configuration_that_agents_still_need() {
    let (app, _) = app().await;
    let mut body =
        json!({"configurations": {"new": version("a: 2")}, "groups": {"a": group("env=a", "edge")}, "prune": true});
    apply(&app, "", &body).await.problem(409, "configuration_in_use");
    body["groups"]["a"] = json!({"selector": "env=a", "configuration": {"name": "new"}});
    let result = apply(&app, "", &body).await.ok(200);
    assert_eq!(field_of_changes(&result, "name"), ["new", "a", "b"]);
    assert_eq!(field_of_changes(&result, "action"), ["create", "update", "delete"]);
    assert!(result["warnings"].to_string().contains("edge is kept"));
    body["groups"]["a"]["plan"] = json!("all-at-once");
    let result = apply(&app, "", &body).await.ok(200);
    assert!(result["warnings"].to_string().contains("edge is kept"), "it is the rollback target while the gates watch");
    app.take_step("a", Step::End);
    apply(&app, "", &body).await.ok(200);
    app.get("/configurations/edge").await.problem(404, "configuration_not_found");
}

/// Returns a request with a value for the secret `key` and with a notification, whose URL is encrypted too.
fn secret_and_notification(value: &str) -> Value {
    json!({"secrets": {"key": {"value": value}}, "notifications": {"chat": {"url": "https://chat.example/hook"}}})
}

#[tokio::test]
async fn a_dry_run_of_a_secret_and_a_notification_needs_no_secrets_key() {
    let app = TestApp::new();
    let request = app.as_admin(Method::POST, "/apply?dry_run=true").json(&secret_and_notification("first-value"));
    assert_eq!(field_of_changes(&request.send().await.ok(200), "name"), ["key", "chat"]);
    assert_eq!(app.memory.view().fleet.keyring().key, None);
}

#[tokio::test]
async fn a_secret_that_is_applied_with_a_notification_can_be_read() {
    let app = TestApp::new();
    for value in ["first-value", "second-value"] {
        app.as_admin(Method::POST, "/apply").json(&secret_and_notification(value)).send().await.ok(200);

        let fleet = app.memory.view().fleet;
        let stored = fleet.secret(None, "key").unwrap();
        let readable = app.memory.vault().contents(&fleet);
        assert_eq!(readable.value(stored.value).map(|text| &**text), Some(value));
    }
}
