//! Tests of slow start, blocked revisions, rollbacks and dry runs.

use ampora_fleet::proposal::Step;
use ampora_fleet::records::ConfigStatus;
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use super::put_group;
use crate::testing::TestApp;

/// Creates six agents on version 1 and starts a rollout of version 2. Also returns the hashes of both versions.
async fn app_with_rollout() -> (TestApp, Vec<InstanceUid>, [String; 2]) {
    let app = TestApp::new();
    let agents: Vec<_> = (1..=6).map(|number| app.add_agent(number, &[("env", "prod")])).collect();
    let mut hashes = [String::new(), String::new()];
    for (hash, body) in hashes.iter_mut().zip(["a: 1\n", "a: 2\n"]) {
        let version = app.upload_version("edge", body).await;
        *hash = version["hash"].as_str().unwrap().to_owned();
    }
    let body = json!({"selector": "env=prod", "plan": "all-at-once", "configuration": {"name": "edge", "version": 1}});
    put_group(&app, "prod", body).await.ok(201);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    let body = json!({"plan": "slow-start", "configuration": {"name": "edge", "version": 2}});
    put_group(&app, "prod", body).await.ok(200);
    (app, agents, hashes)
}

/// Returns the `reason` field of the agent's configuration state, and the whole state.
async fn config_reason(app: &TestApp, uid: InstanceUid) -> (Value, Value) {
    let agent = app.get(&format!("/agents/{uid}")).await.ok(200);
    (agent["config"]["reason"].clone(), agent["config"].clone())
}

async fn post_action(app: &TestApp, path: &str) -> Value {
    let response = app.write(Method::POST, &format!("/groups/prod/{path}")).send().await;
    response.ok(200)
}

#[tokio::test]
async fn new_group_defaults_to_slow_start() {
    let app = TestApp::new();
    for number in 1..=3 {
        let uid = app.add_agent(number, &[]);
        // Agents without any configuration would get the first version immediately.
        app.report_config(uid, &"09".repeat(32), ConfigStatus::Applied, "");
    }
    app.upload_version("edge", "a: 1\n").await;
    let body = json!({"selector": "*", "configuration": {"name": "edge"}});
    let group = put_group(&app, "g", body).await.ok(201);
    assert_eq!(group["plan"], "slow-start");
    assert_eq!(group["settled"], Value::Null);
    assert_eq!(group["next"]["version"], 1);
    assert_eq!((&group["agents"], &group["outdated"]), (&json!(3), &json!(3)));
    let (reason, config) = config_reason(&app, InstanceUid::from_u128(1)).await;
    assert_eq!((reason, &config["desired_hash"]), (json!("waiting"), &Value::Null));
    put_group(&app, "g", json!({"selector": "*", "plan": "brisk"})).await.problem(422, "validation_failed");
    let updated = put_group(&app, "g", json!({"priority": 1})).await.ok(200);
    assert_eq!(updated["plan"], "slow-start");
    let body = json!({"selector": "a=b", "plan": "all-at-once"});
    let group = put_group(&app, "h", body).await.ok(201);
    assert_eq!(group["plan"], "all-at-once");
}

#[tokio::test]
async fn failing_version_is_blocked_and_can_be_retried() {
    let (app, agents, hashes) = app_with_rollout().await;
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!((&group["settled"]["version"], &group["next"]["version"]), (&json!(1), &json!(2)));
    assert_eq!((&group["outdated"], &group["slow_start"]), (&json!(6), &Value::Null));
    let (reason, config) = config_reason(&app, agents[0]).await;
    assert_eq!(reason, "waiting");
    assert_eq!((&config["desired_hash"], &config["outdated"]), (&json!(hashes[0]), &json!(false)));
    app.open_to_all("prod", 6);
    assert_eq!(config_reason(&app, agents[0]).await.0, "applying");
    app.answer_offers(&agents[..1], ConfigStatus::Failed, "password=hunter2 refused");
    let (reason, config) = config_reason(&app, agents[0]).await;
    assert_eq!(reason, "failed");
    let hint = config["hint"].as_str().unwrap();
    assert!(hint.contains("refused") && !hint.contains("hunter2"), "{hint}");
    app.plan_rollouts();
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!((&group["slow_start"]["agents"], &group["slow_start"]["failed"]), (&json!(6), &json!(1)));
    app.answer_offers(&agents[1..3], ConfigStatus::Failed, "no");
    app.plan_rollouts();
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!(group["blocked"]["hash"], json!(hashes[1]));
    assert_eq!((&group["blocked"]["agents"], &group["failed"]), (&json!(3), &json!(3)));
    assert_eq!(group["outdated"], 3, "the failed agents must roll back");
    let (reason, config) = config_reason(&app, agents[5]).await;
    assert_eq!(reason, "revision_blocked");
    assert!(config["hint"].as_str().unwrap().contains("ampora rollouts retry prod"));
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    app.take_step("prod", Step::End);
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!([&group["rollout"], &group["failed"], &group["up_to_date"]], [&Value::Null, &json!(3), &json!(6)]);
    let drop = json!({"expected_drop": {"logs": 90}});
    let retried = app.write(Method::POST, "/groups/prod/retry").json(&drop).send().await.ok(200);
    assert_eq!(app.get("/rollouts").await.ok(200)["items"][0]["expected_drop"], drop["expected_drop"]);
    assert_eq!((&retried["blocked"], &retried["next"]["version"]), (&Value::Null, &json!(2)));
    assert_eq!(config_reason(&app, agents[5]).await.0, "waiting");
    app.write(Method::POST, "/groups/prod/retry").send().await.problem(409, "nothing_blocked");
}

#[tokio::test]
async fn a_rollback_works_once_and_supports_dry_run() {
    let (app, agents, _) = app_with_rollout().await;
    app.open_to_all("prod", 6);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    app.take_step("prod", Step::Settle);
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!((&group["settled"]["version"], &group["previous"]["version"]), (&json!(2), &json!(1)));
    let dry_run = post_action(&app, "rollback?dry_run=true").await;
    assert_eq!((&dry_run["dry_run"], &dry_run["effect"]["changed"]), (&json!(true), &json!(6)));
    app.write(Method::POST, "/groups/prod/rollback?max_affected=5").send().await.problem(409, "too_many_affected");
    assert_eq!(app.get("/groups/prod").await.ok(200)["settled"]["version"], 2);
    let rolled_back = post_action(&app, "rollback").await;
    assert_eq!([&rolled_back["settled"]["version"], &rolled_back["configuration"]["version"]], [1, 1]);
    assert_eq!(rolled_back["effect"]["at_once"], 6);
    let roll_back = |query: &str| app.write(Method::POST, &format!("/groups/prod/rollback{query}")).send();
    roll_back("").await.problem(409, "nothing_to_roll_back");
    roll_back("?to_version=edge").await.problem(400, "invalid_parameter");
    assert_eq!(roll_back("?to_version=2").await.ok(200)["settled"]["version"], 2);
    roll_back("?to_version=edge@2").await.problem(409, "nothing_to_roll_back");
    app.write(Method::POST, "/groups/none/rollback").send().await.problem(404, "group_not_found");
}

#[tokio::test]
async fn group_deletion_counts_agents_that_get_another_configuration() {
    let (app, agents, _) = app_with_rollout().await;
    let body = json!({"selector": "*", "priority": -1, "plan": "all-at-once", "configuration": {"name": "edge", "version": 2}});
    put_group(&app, "rest", body).await.ok(201);
    app.open_to_all("prod", 6);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    let delete = |query: &str| app.write(Method::DELETE, &format!("/groups/prod?{query}")).send();
    let dry_run = delete("dry_run=true").await.ok(200);
    assert_eq!(dry_run["effect"]["changed"], 0, "both groups have the same target");
    post_action(&app, "rollback").await;
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    assert_eq!(delete("dry_run=true").await.ok(200)["effect"]["changed"], 6);
    delete("max_affected=5").await.problem(409, "too_many_affected");
    assert_eq!(delete("max_affected=6").await.status.as_u16(), 204);
}

#[tokio::test]
async fn dry_run_counts_members_and_affected_agents() {
    let (app, _, _) = app_with_rollout().await;
    app.add_agent(9, &[("env", "dev")]);
    let current = app.get("/groups/prod").await.ok(200);
    assert_eq!([&current["agents"], &current["outdated"]], [6, 6]);
    for (name, body, expected) in [
        ("prod", json!({"configuration": {"name": "edge", "version": 1}}), [6, 0]),
        ("prod", json!({"selector": "*"}), [7, 1]),
        ("new", json!({"selector": "env=dev", "configuration": {"name": "edge"}, "priority": 3}), [1, 1]),
    ] {
        let dry_run = app.dry_run_of_group(name, "viewer", &body).await.ok(200);
        assert_eq!([&dry_run["agents"], &dry_run["effect"]["changed"]], expected, "{body}");
    }
    app.get("/groups/new").await.problem(404, "group_not_found");
    let unknown_version = json!({"configuration": {"name": "edge", "version": 77}});
    app.dry_run_of_group("prod", "viewer", &unknown_version).await.problem(404, "version_not_found");
}
