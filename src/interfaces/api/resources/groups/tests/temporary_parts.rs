//! Tests of parts that have an end time.

use ampora_fleet::records::ConfigStatus;
use ampora_ids::InstanceUid;
use ampora_rollouts::overlays::OverlayPlanner;
use ampora_time::timestamp::rfc3339;
use http::Method;
use serde_json::{Value, json};

use super::parts::{BASE, app, config, desired, put_parts};
use super::put_group;
use crate::http::backend::Backend;
use crate::testing::TestApp;

const LIFETIME_MS: u64 = 1_800_000;

fn verbose(app: &TestApp, selector: &str) -> Value {
    let until = rfc3339(app.memory.now().wall_time + LIFETIME_MS);
    json!([{"name": "verbose", "selector": selector, "override": true, "until": until}])
}

/// Lets the planner take one step. Returns the agents that then have an offer to answer.
async fn step(app: &TestApp, planner: &mut OverlayPlanner, agents: &[InstanceUid]) -> Vec<InstanceUid> {
    app.plan_overlays(planner);
    let mut offered = Vec::new();
    for uid in agents {
        offered.extend((config(app, *uid).await["reason"] == "applying").then_some(*uid));
    }
    offered
}

#[tokio::test]
async fn a_temporary_part_comes_and_goes_by_slow_start() {
    let ((app, agents), mut planner) = (app().await, OverlayPlanner::default());
    let before = config(&app, agents[0]).await;
    let effect = put_parts(&app, verbose(&app, "*")).await.ok(200)["effect"].clone();
    assert_eq!((&effect["changed"], &effect["starts"]), (&json!(3), &json!([])));
    for sources in [json!(["edge@1", "verbose@1"]), json!(["edge@1"])] {
        for batch in [&agents[..1], &agents[1..]] {
            for _ in 0..2 {
                assert_eq!(step(&app, &mut planner, &agents).await, batch);
            }
            assert_eq!(desired(&app, batch[0]).await["sources"], sources);
            app.answer_offers(batch, ConfigStatus::Applied, "");
        }
        assert!(step(&app, &mut planner, &agents).await.is_empty());
        app.advance_wall_time(LIFETIME_MS);
        assert!(step(&app, &mut planner, &agents).await.is_empty());
        assert_eq!(app.get("/groups/prod").await.ok(200)["parts"], json!([]));
    }
    assert_eq!(config(&app, agents[0]).await, before);
    assert!(app.memory.view().fleet.agents(None).all(|agent| agent.rollout_history.overlay.is_none()));
}

#[tokio::test]
async fn a_removal_does_not_wait_for_an_agent_that_has_not_confirmed_the_part() {
    let ((app, agents), mut planner) = (app().await, OverlayPlanner::default());
    put_parts(&app, verbose(&app, "*")).await.ok(200);
    assert_eq!(step(&app, &mut planner, &agents).await, agents[..1]);
    put_parts(&app, json!([])).await.ok(200);
    app.plan_overlays(&mut planner);
    assert_eq!(desired(&app, agents[0]).await["sources"], json!(["edge@1"]));
}

#[tokio::test]
async fn a_failure_ends_the_part_and_is_not_held_against_the_open_rollout() {
    let ((app, agents), mut planner) = (app().await, OverlayPlanner::default());
    app.upload_version("edge", &format!("{BASE}# new\n")).await;
    let change = json!({"plan": "slow-start", "configuration": {"name": "edge"}});
    let rollout = put_group(&app, "prod", change).await.ok(200)["rollout"].clone();
    app.open_to_all("prod", 3);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    // The second attempt must not be taken for the failure of the first.
    for _ in 0..2 {
        assert_eq!(put_parts(&app, verbose(&app, "*")).await.ok(200)["rollout"], rollout);
        assert_eq!(step(&app, &mut planner, &agents).await, agents[..1]);
        assert_eq!(desired(&app, agents[0]).await["sources"], json!(["edge@2", "verbose@1"]));
        app.answer_offers(&agents[..1], ConfigStatus::Failed, "too loud");
        assert_eq!(desired(&app, agents[0]).await["sources"], json!(["edge@2"]));
        app.answer_offers(&agents[..1], ConfigStatus::Applied, "");
        for _ in 0..3 {
            assert!(step(&app, &mut planner, &agents).await.is_empty());
        }
    }
    app.plan_rollouts();
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!([&group["parts"], &group["failed"], &group["rollout"]], [&json!([]), &json!(0), &rollout]);
    let timeline = app.get("/timeline?group=prod").await.ok(200).to_string();
    assert!(timeline.contains("part.failed") && timeline.contains("verbose@1 in prod"), "{timeline}");
}

#[tokio::test]
async fn apply_keeps_a_temporary_part_and_an_agent_loses_it_with_its_group() {
    let ((app, agents), mut planner) = (app().await, OverlayPlanner::default());
    let parts = put_parts(&app, verbose(&app, "app=nginx")).await.ok(200)["parts"].clone();
    assert_eq!(step(&app, &mut planner, &agents).await, agents[..1]);
    app.answer_offers(&agents[..1], ConfigStatus::Applied, "");
    let apply =
        async |group: &Value| app.write(Method::POST, "/apply").json(&json!({"groups": {"prod": group}})).send().await;
    let mut group = json!({"selector": "env=prod", "plan": "all-at-once", "configuration": {"name": "edge"}});
    assert_eq!(apply(&group).await.ok(200)["changes"], json!([]));
    group["priority"] = json!(1);
    apply(&group).await.ok(200);
    assert_eq!(app.get("/groups/prod").await.ok(200)["parts"], parts);
    group["parts"] = parts;
    apply(&group).await.problem(422, "validation_failed");
    app.write(Method::DELETE, "/configurations/verbose").send().await.problem(409, "configuration_in_use");

    app.plan_rollouts();
    assert_eq!(app.write(Method::DELETE, "/groups/prod").send().await.status, 204);
    assert_eq!(step(&app, &mut planner, &agents).await, agents[..1]);
    app.answer_offers(&agents[..1], ConfigStatus::Applied, "");
    assert!(config(&app, agents[0]).await["desired"].is_null());
}

#[tokio::test]
async fn a_temporary_part_is_checked_like_any_other() {
    let (app, _) = app().await;
    let mut parts = verbose(&app, "app=nginx");
    parts[0]["override"] = json!(false);
    put_parts(&app, parts).await.problem(422, "parts_conflict");
    let parts = verbose(&app, "app=nginx");
    app.advance_wall_time(LIFETIME_MS);
    put_parts(&app, parts).await.problem(422, "validation_failed");
}

/// Gives `prod` a settled revision that needs the label `zone`. The last agent lacks it.
async fn zoned_app() -> (TestApp, [InstanceUid; 3]) {
    let (app, agents) = app().await;
    app.upload_version("edge", &format!("{BASE}extensions: {{note: {{zone: '${{ampora:label.zone}}'}}}}\n")).await;
    put_group(&app, "prod", json!({"configuration": {"name": "edge"}})).await.ok(200);
    app.answer_offers(&agents[..2], ConfigStatus::Applied, "");
    app.advance_fleet_time(app.memory.view().fleet.rollout_rules().confirm_timeout_ms + 1);
    app.plan_rollouts();
    (app, agents)
}

async fn set_labels(app: &TestApp, uid: InstanceUid, labels: Value) {
    app.write(Method::PUT, &format!("/agents/{uid}/labels")).json(&labels).send().await.ok(200);
}

#[tokio::test]
async fn an_agent_that_was_failing_gets_a_part_last_and_does_not_end_it() {
    let ((app, agents), mut planner) = (zoned_app().await, OverlayPlanner::default());
    let (failing, working) = (&agents[..1], &agents[1..2]);
    set_labels(&app, failing[0], json!({"zone": "bad"})).await;
    app.answer_offers(failing, ConfigStatus::Failed, "bad zone");
    let parts = put_parts(&app, verbose(&app, "zone")).await.ok(200)["parts"].clone();
    assert_eq!(step(&app, &mut planner, &agents).await, working);
    app.answer_offers(working, ConfigStatus::Applied, "");
    assert_eq!(step(&app, &mut planner, &agents).await, failing);
    app.answer_offers(failing, ConfigStatus::Failed, "bad zone");
    for _ in 0..2 {
        app.plan_overlays(&mut planner);
    }
    assert_eq!(app.get("/groups/prod").await.ok(200)["parts"], parts);
    assert_eq!(desired(&app, failing[0]).await["sources"], json!(["edge@2"]));
}

#[tokio::test]
async fn an_agent_that_cannot_be_rid_of_an_expired_part_is_shown() {
    let ((app, agents), mut planner) = (zoned_app().await, OverlayPlanner::default());
    let late = app.add_agent(4, &[("env", "prod")]);
    set_labels(&app, late, json!({"zone": "c"})).await;
    app.answer_offers(&[late], ConfigStatus::Applied, "");
    // Two agents get the part. The first never answers, so each of its batches has to time out.
    put_parts(&app, verbose(&app, "zone!=a,zone!=b")).await.ok(200);
    let mut plan_all_batches = || {
        for _ in 0..3 {
            app.advance_fleet_time(app.memory.view().fleet.rollout_rules().confirm_timeout_ms);
            app.plan_overlays(&mut planner);
        }
    };
    plan_all_batches();
    assert!(!app.memory.view().fleet.agent(agents[2]).unwrap().temporary_parts().is_empty());
    app.answer_offers(&[late], ConfigStatus::Applied, "");
    set_labels(&app, late, json!({})).await;
    let incident = async || {
        app.record_incidents();
        let incidents = app.get("/summary").await.ok(200)["incidents"].clone();
        incidents.as_array().unwrap().iter().find(|incident| incident["code"] == "expired_part_running").cloned()
    };
    assert_eq!(incident().await, None);

    app.advance_wall_time(LIFETIME_MS);
    plan_all_batches();
    assert_eq!(app.filter_agents(incident().await.unwrap()["filter"].as_str().unwrap()).await, [4]);
    let hint = config(&app, late).await["hint"].to_string();
    assert!(hint.contains("a temporary part has ended") && hint.contains("change its labels"), "{hint}");
    set_labels(&app, late, json!({"zone": "c"})).await;
    assert_eq!(incident().await, None);
    assert_eq!(desired(&app, late).await["sources"], json!(["edge@2"]));
}
