//! Tests of `POST /rollouts`.

use ampora_fleet::records::{AgentUpdate, ReleaseReason};

use super::*;

/// Creates the group `prod`, and returns a request that replaces its first rollout.
async fn app_and_request() -> (TestApp, Value) {
    let (app, _) = app().await;
    let first = assign_version(&app, 1, "all-at-once").await;
    let body = json!({
        "group": "prod",
        "configuration": {"name": "edge"},
        "replaces": first["rollout"],
        "stages": [{"percent": 100}],
    });
    (app, body)
}

async fn start(app: &TestApp, query: &str, body: &Value) -> TestResponse {
    app.write(Method::POST, &format!("/rollouts{query}")).json(body).send().await
}

#[tokio::test]
async fn an_invalid_plan_is_refused_with_a_pointer_to_the_error() {
    let (app, valid_body) = app_and_request().await;
    let window = |days: &[&str], to, zone| json!({"days": days, "from": "22:00", "to": to, "time_zone": zone});
    for (pointer, value) in [
        ("/stages", json!([])),
        ("/stages", json!(vec![json!({"percent": 100}); 11])),
        ("/stages", json!([{"percent": 50}])),
        ("/stages/0", json!([{"percent": 5, "selector": "*"}])),
        ("/stages/0/selector", json!([{"selector": "env=lab"}, {"percent": 100}])),
        ("/stages/1/percent", json!([{"percent": 50}, {"percent": 10}])),
        ("/gates/failed_percent", json!({"failed_percent": 101})),
        ("/start_at", json!("2999-01-01T00:00:00Z")),
        ("/window/days", window(&[], "04:00", "UTC")),
        ("/window/to", window(&["mon"], "22:00", "UTC")),
        ("/window/time_zone", window(&["mon"], "04:00", "Berlin")),
    ] {
        let mut body = valid_body.clone();
        body[pointer.split('/').nth(1).unwrap()] = value;
        let code = if pointer.ends_with("selector") { "stage_empty" } else { "validation_failed" };
        let problem = start(&app, "", &body).await.problem(422, code);
        assert_eq!(problem["errors"][0]["pointer"], pointer);
    }
}

#[tokio::test]
async fn a_percentage_includes_earlier_stages_and_disconnected_members() {
    let (app, mut body) = app_and_request().await;
    for number in 4..=18 {
        app.add_agent(number, &[("env", "prod")]);
    }
    let [disconnected, canary, _] = [(19, "prod"), (20, "prod"), (21, "lab")]
        .map(|(number, env)| app.add_agent(number, &[("env", env), ("canary", "yes")]));
    app.release(disconnected, ReleaseReason::Lost);
    body["stages"] = json!([{"selector": "canary"}, {"percent": 10}, {"percent": 26}, {"percent": 100}]);
    // The group has 20 members. The canary stage covers 2, of which 1 is connected. These 2 are already 10 %, so the
    // second stage adds none. The third adds 4, because 26 % rounds up to 6 members. The last adds the other 14.
    let preview = start(&app, "?dry_run=true", &body).await.ok(200);
    assert_eq!([0, 1, 2, 3].map(|index| preview["stages"][index]["agents"].clone()), [1, 0, 4, 14]);
    assert_eq!(preview["stages"][0]["uids"], json!([canary, disconnected]));
    assert_eq!(app.get("/groups/prod").await.ok(200)["next"], Value::Null);
}

#[tokio::test]
async fn a_scheduled_rollout_blocks_others_until_it_is_cancelled() {
    let (app, mut body) = app_and_request().await;
    body["window"] = json!({"days": ["sat"], "from": "22:00", "to": "04:00", "time_zone": "Asia/Tokyo"});
    let response = start(&app, "", &body).await;
    let rollout = response.ok(201);
    let id = rollout["id"].as_str().unwrap();
    assert_eq!(response.header("location"), format!("/api/v1/rollouts/{id}"));
    assert_eq!([&rollout["state"], &rollout["until"]], ["scheduled", "2023-11-18T13:00:00.000Z"]);
    assert_eq!(rollout["window"], body["window"]);
    let second = start(&app, "", &body).await.problem(409, "rollout_open");
    assert_eq!(second["detail"], format!("rollout {id}, started by operator, is still open"));
    assert_eq!(send_command(&app, id, "cancel").await.ok(200)["state"], "cancelled");
    assert_eq!(app.get("/groups/prod").await.ok(200)["next"], Value::Null);
    body["configuration"]["version"] = json!(1);
    start(&app, "", &body).await.problem(409, "no_change");
}

#[tokio::test]
async fn a_version_is_rendered_and_checked_like_any_assignment() {
    let (app, mut body) = app_and_request().await;
    let components = Some(app.store_json(json!({"exporters": {"components": {"debug": {}}}})));
    app.report(InstanceUid::from_u128(1), AgentUpdate { components, ..AgentUpdate::default() });
    let template = app.upload_version("edge", "exporters: {kafka: {topic: '${ampora:topic}'}}").await;
    start(&app, "", &body).await.problem(409, "variables_missing");
    let variables = json!({"variables": {"topic": "logs"}});
    app.write(Method::PUT, "/groups/prod").json(&variables).send().await.ok(200);
    start(&app, "", &body).await.problem(409, "components_missing");
    body["allow_missing"] = json!(true);
    start(&app, "?max_affected=2", &body).await.problem(409, "too_many_affected");
    assert_ne!(start(&app, "", &body).await.ok(201)["to"]["hash"], template["hash"]);
}

#[tokio::test]
async fn opening_a_stage_and_pausing_at_a_gate_are_in_the_timeline() {
    let (app, mut body) = app_and_request().await;
    body["on_gate"] = json!("pause");
    let rollout = start(&app, "", &body).await.ok(201);
    app.open_to_all("prod", 3);
    let hash = rollout["to"]["hash"].as_str().unwrap();
    for uid in (1..=3).map(InstanceUid::from_u128) {
        app.report_config(uid, hash, ConfigStatus::Failed, "no exporter");
    }
    app.plan_rollouts();
    let timeline = app.get("/timeline?kind=rollout&group=prod").await.ok(200);
    let paused = "A gate has paused prod revision 2: edge@1 → edge@2. The reason is: 3 agents failed";
    for (index, action, severity, text) in [
        (0, "rollout.gate_paused", "warning", paused),
        (1, "rollout.stage_opened", "progress", "prod revision 2 has reached stage 1 of 1"),
    ] {
        let event = &timeline["items"][index];
        assert_eq!([&event["action"], &event["severity"]], [action, severity]);
        assert_eq!([&event["actor"], &event["rollout"]], [&Value::Null, &rollout["id"]]);
        assert!(event["text"].as_str().unwrap().starts_with(text), "{event}");
    }
}
