//! Tests of the rollout endpoints.

mod data_gate;
mod one_way;
mod progress;
mod start;

use ampora_fleet::records::ConfigStatus;
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use crate::testing::{TestApp, TestResponse};

/// Creates three agents and two configuration versions.
async fn app() -> (TestApp, Vec<Value>) {
    let app = TestApp::new();
    for number in 1..=3 {
        app.add_agent(number, &[("env", "prod")]);
    }
    let mut versions = Vec::new();
    for number in 1..=2 {
        versions.push(app.upload_version("edge", &format!("a: {number}\n")).await);
    }
    (app, versions)
}

async fn assign_version(app: &TestApp, version: u32, plan: &str) -> Value {
    let configuration = json!({"name": "edge", "version": version});
    let put = app.write(Method::PUT, "/groups/prod").json(&json!({
        "selector": "env=prod",
        "plan": plan,
        "configuration": configuration,
    }));
    put.send().await.json()
}

async fn send_command(app: &TestApp, id: &str, action: &str) -> TestResponse {
    let path = format!("/rollouts/{id}/{action}");
    app.write(Method::POST, &path).send().await
}

#[tokio::test]
async fn group_change_creates_a_rollout_that_is_shown_and_listed() {
    let (app, versions) = app().await;
    let first = assign_version(&app, 1, "all-at-once").await;
    let second = assign_version(&app, 2, "slow-start").await;
    let id = second["rollout"].as_str().unwrap();
    assert_ne!(first["rollout"], second["rollout"]);
    assert_eq!(assign_version(&app, 2, "slow-start").await["rollout"], id);
    let body = app.get(&format!("/rollouts/{id}")).await.ok(200);
    let version = |number: usize, summary: &str| {
        let hash = &versions[number - 1]["hash"];
        json!({"name": "edge", "version": number, "hash": hash, "revision_number": number, "revision_summary": summary})
    };
    assert_eq!((&body["from"], &body["to"]), (&version(1, "edge@1"), &version(2, "edge@1 → edge@2")));
    let fields = ["state", "plan", "group", "started_by"].map(|key| body[key].clone());
    assert_eq!(fields, ["running", "slow-start", "prod", "operator"]);
    assert_eq!((&body["until"], &body["stages"]), (&Value::Null, &json!([])));
    let list_ids = async |query: &str| {
        let list = app.get(&format!("/rollouts{query}")).await.ok(200);
        let items = list["items"].as_array().unwrap().iter();
        let ids: Vec<_> = items.map(|item| item["id"].clone()).collect();
        (ids, list["continue"].as_str().map(str::to_owned))
    };
    let (old, new) = (first["rollout"].clone(), second["rollout"].clone());
    assert_eq!(list_ids("").await.0, [new.clone(), old.clone()]);
    assert_eq!(list_ids("?state=replaced").await.0, std::slice::from_ref(&old));
    assert_eq!(list_ids("?state=open").await.0, std::slice::from_ref(&new));
    assert!(list_ids("?group=other").await.0.is_empty());
    let (page, next) = list_ids("?group=prod&limit=1").await;
    assert_eq!(page, [new]);
    let next = next.unwrap();
    let rest = list_ids(&format!("?group=prod&limit=1&continue={next}")).await;
    assert_eq!(rest, (vec![old], None));
    let invalid_state = app.get("/rollouts?state=done").await;
    invalid_state.problem(400, "invalid_parameter");
    app.get("/rollouts/1").await.problem(404, "rollout_not_found");
    app.get("/rollouts/x").await.problem(400, "invalid_parameter");
}

#[tokio::test]
async fn failures_are_redacted_and_sorted_by_frequency() {
    let (app, versions) = app().await;
    assign_version(&app, 1, "all-at-once").await;
    let group = assign_version(&app, 2, "all-at-once").await;
    let hash = versions[1]["hash"].as_str().unwrap();
    let texts = [
        "no such exporter",
        "login at https://ada:hunter22@10.0.0.1 failed",
        "login at https://ada:hunter22@10.0.0.2 failed",
    ];
    for (number, text) in (1..).zip(texts) {
        app.report_config(InstanceUid::from_u128(number), hash, ConfigStatus::Failed, text);
    }
    app.plan_rollouts();
    let id = group["rollout"].as_str().unwrap();
    let body = app.get(&format!("/rollouts/{id}")).await.ok(200);
    assert_eq!(body["counts"]["failed"], 3);
    let failures = body["failures"].as_array().unwrap();
    let agent_counts: Vec<_> = failures.iter().map(|failure| failure["agents"].clone()).collect();
    // The two login errors differ only in the address, so they are counted as one message.
    assert_eq!(agent_counts, [2, 1]);
    assert!(!body.to_string().contains("hunter22"), "{body}");
}

#[tokio::test]
async fn a_rollout_is_soaking_once_all_agents_have_confirmed() {
    let (app, _) = app().await;
    let group = assign_version(&app, 1, "all-at-once").await;
    let id = group["rollout"].as_str().unwrap();
    let state = async || {
        let body = app.get(&format!("/rollouts/{id}")).await.ok(200);
        assert_eq!(body["until"], "2023-11-14T22:14:20.000Z");
        body["state"].clone()
    };
    assert_eq!(state().await, "running");
    let agents = [1, 2, 3].map(InstanceUid::from_u128);
    app.answer_offers(&agents[..2], ConfigStatus::Applied, "");
    app.plan_rollouts();
    assert_eq!(state().await, "running");
    app.answer_offers(&agents[2..], ConfigStatus::Applied, "");
    app.plan_rollouts();
    assert_eq!(state().await, "soaking");
}

#[tokio::test]
async fn a_rollout_is_paused_resumed_and_rolled_back() {
    let (app, _) = app().await;
    assign_version(&app, 1, "all-at-once").await;
    let group = assign_version(&app, 2, "slow-start").await;
    let id = group["rollout"].as_str().unwrap().to_owned();
    let paused = send_command(&app, &id, "pause").await.ok(200);
    assert_eq!((&paused["state"], &paused["reason"]), (&json!("paused"), &json!("paused by operator")));
    assert_eq!(send_command(&app, &id, "resume").await.ok(200)["state"], "running");
    let all = app.write(Method::POST, "/rollouts/pause").send().await.ok(200);
    assert_eq!([&all["items"][0]["id"], &all["items"][0]["state"]], [&id, "paused"]);
    let dry_run = send_command(&app, &id, "rollback?dry_run=true").await.ok(200);
    assert_eq!(dry_run["effect"]["ends"][0]["state"], "rolling_back");
    assert_eq!(app.get(&format!("/rollouts/{id}")).await.ok(200)["state"], "paused");
    let rolled_back = send_command(&app, &id, "rollback").await.ok(200);
    assert_eq!(rolled_back["state"], "rolling_back");
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!(group["configuration"]["version"], 1);
    assert_eq!(group["rollout"], json!(id), "the rollback is still in progress");
    send_command(&app, &id, "pause").await.problem(409, "rollout_over");
    let settled = assign_version(&app, 2, "all-at-once").await;
    let settled = settled["rollout"].as_str().unwrap();
    let refused = send_command(&app, settled, "pause").await;
    refused.problem(409, "rollout_settled");
    let viewer = app.request(Method::POST, &format!("/api/v1/rollouts/{id}/pause"));
    viewer.role("viewer").send().await.problem(403, "forbidden");
}
