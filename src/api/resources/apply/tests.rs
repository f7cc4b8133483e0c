//! Tests of `POST /apply`. `tests/cli/directory.rs` covers files and their errors.

use ampora_raft::records::AgentUpdate;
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
    json!({"selector": selector, "configuration": {"name": configuration}, "pace": "all-at-once"})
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
    assert_eq!(apply(&app, "", &body).await.ok(200)["affected"], 2);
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
    assert_eq!(field_of_changes(&plan, "affected"), [0, 1, 1]);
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
    app.write(Method::POST, "/groups/b/revert").send().await.ok(200);
    apply(&app, "", &body).await.problem(412, "precondition_failed");
}

#[tokio::test]
async fn the_group_that_gains_agents_is_changed_before_the_group_that_loses_them() {
    let (app, mut body) = app().await;
    body["groups"] = json!({"a": group("env=x", "edge"), "b": group("env=a", "edge"), "c": group("env=b", "edge")});
    let result = apply(&app, "", &body).await.ok(200);
    assert_eq!(field_of_changes(&result, "name"), ["c", "b", "a"]);
    assert_eq!(result["affected"], 0);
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
    body["groups"]["a"]["pace"] = json!("all-at-once");
    apply(&app, "", &body).await.ok(200);
    app.get("/configurations/edge").await.problem(404, "configuration_not_found");
}
