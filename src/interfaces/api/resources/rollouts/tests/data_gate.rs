//! Tests of the declared drop of data, and of how a revert is shown.

use ampora_fleet::proposal::{LosingAgent, Step};
use ampora_flow::{Cause, Loss, MeasuredLoss, Signal};

use super::*;
use crate::http::backend::Backend;

#[tokio::test]
async fn a_revert_is_explained_on_the_agent_and_in_the_timeline_without_secrets() {
    let (app, _) = app().await;
    let agents = [1, 2, 3].map(InstanceUid::from_u128);
    for version in [1, 2] {
        assign_version(&app, version, "all-at-once").await;
        app.answer_offers(&agents, ConfigStatus::Applied, "");
    }
    let uid = agents[0];
    let offered_at = app.memory.view().fleet.agent(uid).unwrap().attempt().unwrap().offered_at;
    let destination = Some("https://otel:hunter22@logs.example".into());
    let loss = Loss { signal: Signal::Logs, cause: Cause::Failing, component: Some("otlp".into()), destination };
    let loss = MeasuredLoss { loss, received_per_minute: 600, sent_per_minute: 0 };
    app.take_step("prod", Step::Revert(vec![LosingAgent { uid, offered_at, loss, is_guest: false }]));

    let agent = app.get(&format!("/agents/{uid}")).await.ok(200);
    assert_eq!([&agent["config"]["reason"], &agent["config"]["error_code"]], ["failed", "reverted"]);
    let hint = agent["config"]["hint"].as_str().unwrap();
    assert!(hint.starts_with("reverted because it lost data: exporter `otlp` fails to send logs"), "{hint}");
    let timeline = app.get("/timeline?kind=rollout&group=prod").await.ok(200);
    let event = &timeline["items"][0];
    assert_eq!([&event["title"], &event["severity"]], ["A gate has reverted agents from prod revision 2", "warning"]);
    app.plan_rollouts();
    for shown in [agent, timeline, app.get("/rollouts").await.ok(200)] {
        let text = shown.to_string();
        assert!(text.contains("fails to send logs") && !text.contains("hunter22"), "{text}");
    }
}

#[tokio::test]
async fn a_declared_drop_is_validated_and_belongs_to_the_change() {
    let (app, _) = app().await;
    assign_version(&app, 1, "all-at-once").await;
    let (edge, logs) = (json!({"name": "edge", "version": 2}), json!({"logs": 90}));
    let stages = json!([{"percent": 100}]);
    for (method, path, body) in [
        (Method::PUT, "/groups/prod", json!({"configuration": edge, "expected_drop": {"logs": 101}})),
        (Method::PUT, "/groups/prod", json!({"plan": {"stages": stages, "expected_drop": logs}})),
        (Method::POST, "/apply", json!({"groups": {"prod": {"selector": "env=prod", "expected_drop": logs}}})),
    ] {
        let problem = app.write(method, path).json(&body).send().await.json();
        assert!(problem["code"].is_string() && problem.to_string().contains("expected_drop"), "{body}: {problem}");
    }
    let groups = json!({"prod": {"selector": "env=prod", "configuration": edge}});
    for (method, path, mut body, percent) in
        [(Method::POST, "/apply", json!({"groups": groups}), 70), (Method::PUT, "/groups/prod", json!({}), 80)]
    {
        body["expected_drop"] = json!({"logs": percent});
        app.write(method, path).json(&body).send().await.ok(200);
        assert_eq!(app.get("/rollouts").await.ok(200)["items"][0]["expected_drop"], body["expected_drop"], "{path}");
    }
    let replaces = app.get("/groups/prod").await.ok(200)["rollout"].clone();
    let body = json!({"group": "prod", "configuration": edge, "replaces": replaces, "expected_drop": logs});
    assert_eq!(app.write(Method::POST, "/rollouts").json(&body).send().await.ok(201)["expected_drop"], logs);
}
