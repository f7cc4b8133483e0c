//! Tests of rollouts that must not go back by themselves: by a declaration, a policy or a new mask.

use ampora_changes::returns::target_to_refuse;
use ampora_fleet::proposal::{LosingAgent, Step};
use ampora_fleet::records::{Gate, RefusalCause, RefusedTarget};
use ampora_flow::{Cause, Loss, MeasuredLoss, Signal};

use super::*;
use crate::http::backend::Backend;

const AGENT: InstanceUid = InstanceUid::from_u128(1);

const CLEAR: &str = "http://a.example";

const ENCRYPTED: &str = "https://a.example";

/// Returns a configuration whose logs pass a processor that is named `transform` and has this statement.
fn configuration(url: &str, statement: &str) -> String {
    format!(
        "receivers: {{otlp: {{protocols: {{grpc: {{endpoint: 'localhost:4317'}}}}}}}}\n\
         processors: {{transform: {{log_statements: ['{statement}']}}}}\n\
         exporters: {{otlphttp: {{endpoint: '{url}'}}}}\n\
         service: {{pipelines: {{logs: {{receivers: [otlp], processors: [transform], exporters: [otlphttp]}}}}}}\n"
    )
}

fn sending_to(url: &str) -> String {
    configuration(url, r#"set(log.attributes["site"], "eu")"#)
}

/// Returns a node whose group `prod` has one agent, which has just changed from the `old` files to the `new` ones.
async fn changing(old: &str, new: &str) -> TestApp {
    let app = TestApp::new();
    app.add_agent(1, &[("env", "prod")]);
    for (version, text) in [(1, old), (2, new)] {
        app.upload_version("edge", text).await;
        assign_version(&app, version, "all-at-once").await;
        app.answer_offers(&[AGENT], ConfigStatus::Applied, "");
    }
    app
}

async fn put_tls_policy(app: &TestApp, mode: &str) {
    let policy = json!({"expression": ampora_policy::LIBRARY[0].expression, "message": "Use TLS.", "mode": mode});
    let response = app.as_admin(Method::PUT, "/policies/tls").json(&policy).send().await;
    assert!(response.status.is_success(), "{response:?}");
}

fn revert(app: &TestApp) -> Step {
    let offered_at = app.memory.view().fleet.agent(AGENT).unwrap().attempt().unwrap().offered_at;
    let loss = Loss { signal: Signal::Logs, cause: Cause::Failing, component: None, destination: None };
    let loss = MeasuredLoss { loss, received_per_minute: 600, sent_per_minute: 0 };
    Step::Revert(vec![LosingAgent { uid: AGENT, offered_at, loss, is_guest: false }])
}

fn halt(gate: Gate) -> Step {
    Step::Halt { gate, agents: 1, reason: "Logs are lost.".into(), may_roll_back: true }
}

/// Returns what the task would refuse instead of taking a step in the rollout of `prod`.
async fn refusal(app: &TestApp, step: &Step) -> Option<RefusedTarget> {
    let fleet = app.memory.view().fleet;
    let rollout = fleet.open_rollout("prod").unwrap();
    target_to_refuse(&app.api, &fleet, rollout, step).await
}

async fn newest(app: &TestApp) -> Value {
    app.get("/rollouts").await.ok(200)["items"][0].clone()
}

#[tokio::test]
async fn every_request_that_starts_a_rollout_can_declare_it_one_way() {
    let edge = json!({"name": "edge", "version": 2});
    let groups = json!({"prod": {"selector": "env=prod", "configuration": edge}});
    for (method, path, body) in [
        (Method::PUT, "/groups/prod?one_way=true", json!({"configuration": edge})),
        (Method::PUT, "/groups/prod", json!({"configuration": edge, "one_way": true})),
        (Method::POST, "/rollouts", json!({"group": "prod", "configuration": edge, "one_way": true})),
        (Method::POST, "/configurations/edge/rollout?one_way=true", json!({})),
        (Method::POST, "/apply?one_way=true", json!({"groups": groups})),
    ] {
        let (app, _) = app().await;
        assign_version(&app, 1, "all-at-once").await;
        app.take_step("prod", Step::End);
        assert_eq!(newest(&app).await["one_way_reason"], Value::Null);
        let response = app.write(method, path).json(&body).send().await;
        assert!(response.json()["effect"]["notes"].to_string().contains("prod is one-way"), "{path}: {response:?}");
        let rollout = newest(&app).await;
        assert_eq!([&rollout["on_gate"], &rollout["one_way_reason"]], ["pause", "the change is declared one-way"]);
    }
}

#[tokio::test]
async fn lost_data_returns_no_agent_to_files_that_a_newer_policy_denies() {
    let app = changing(&sending_to(CLEAR), &sending_to(ENCRYPTED)).await;
    put_tls_policy(&app, "warn").await;
    assert_eq!(refusal(&app, &revert(&app)).await, None);
    put_tls_policy(&app, "deny").await;
    assert_eq!(refusal(&app, &halt(Gate::Disconnected)).await, None, "only lost data is concerned");
    let refused = refusal(&app, &revert(&app)).await.unwrap();
    assert_eq!(refused.cause, RefusalCause::Policy("tls".into()));
    assert_eq!(refusal(&app, &halt(Gate::Data)).await.as_ref(), Some(&refused));

    for step in [Step::RefuseTarget(refused), revert(&app), halt(Gate::Data)] {
        app.take_step("prod", step);
    }
    assert_eq!(app.desired_version(AGENT).as_deref(), Some("edge@2"));
    let rollout = newest(&app).await;
    let reason = "The rollout only pauses, because the policy tls refuses the earlier files. Logs are lost.";
    assert_eq!([&rollout["state"], &rollout["reason"]], ["paused", reason]);
}

#[tokio::test]
async fn a_violation_that_both_revisions_have_keeps_no_agent_from_its_revert() {
    let app = changing(&sending_to(CLEAR), &configuration(CLEAR, r#"set(log.attributes["site"], "us")"#)).await;
    put_tls_policy(&app, "deny").await;
    assert_eq!(refusal(&app, &revert(&app)).await, None);
}

#[tokio::test]
async fn a_new_mask_allows_reverts_only_until_the_success() {
    let plain = sending_to(ENCRYPTED);
    let masking = configuration(ENCRYPTED, r#"replace_pattern(log.body, "[0-9]{16}", "[card]")"#);
    let removing = changing(&masking, &plain).await;
    assert_eq!(refusal(&removing, &Step::End).await, None);

    let app = changing(&plain, &masking).await;
    assert_eq!(refusal(&app, &revert(&app)).await, None);
    let refused = refusal(&app, &Step::End).await.unwrap();
    app.take_step("prod", Step::RefuseTarget(refused));
    assert_eq!(refusal(&app, &Step::End).await, None);
    app.take_step("prod", Step::End);
    let rollout = newest(&app).await;
    assert_eq!([&rollout["state"], &rollout["one_way_reason"]], ["succeeded", "the revision adds or changes a mask"]);
    let fleet = app.memory.view().fleet;
    assert!(fleet.watched_rollout(fleet.group("prod").unwrap(), app.memory.now().fleet_time).is_none());
}
