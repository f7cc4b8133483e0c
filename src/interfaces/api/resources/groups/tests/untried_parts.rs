//! Tests of rollouts whose parts no member needs, or no member can get.

use ampora_fleet::records::ConfigStatus;
use ampora_rollouts::phase::SOAK_MIN_MS;
use http::Method;
use serde_json::{Value, json};

use super::parts::{app, config};
use super::put_group;
use crate::http::backend::Backend;
use crate::testing::TestApp;

fn staged() -> Value {
    json!({"stages": [{"percent": 1, "soak_seconds": 3600}, {"percent": 100}]})
}

/// Lets the planner take its steps for some seconds, and returns the latest rollout.
async fn run(app: &TestApp) -> Value {
    for _ in 0..4 {
        app.advance_fleet_time(SOAK_MIN_MS);
        app.plan_rollouts();
    }
    let group = app.get("/groups/prod").await.ok(200);
    app.get(&format!("/rollouts/{}", group["latest_rollout"].as_str().unwrap())).await.ok(200)
}

/// Starts a staged rollout of a part that matches no member, and opens its first stage.
async fn start_for_nobody(app: &TestApp) {
    let change = json!({"plan": staged(), "parts": [{"name": "export", "selector": "tier=web"}]});
    put_group(app, "prod", change).await.ok(200);
    run(app).await;
}

#[tokio::test]
async fn a_stage_takes_a_canary_once_members_need_the_part() {
    let (app, agents) = app().await;
    start_for_nobody(&app).await;
    for uid in agents {
        app.write(Method::PUT, &format!("/agents/{uid}/labels")).json(&json!({"tier": "web"})).send().await.ok(200);
    }
    let rollout = run(&app).await;
    assert!(rollout["reason"].is_null(), "{rollout}");
    let mut canaries = Vec::new();
    for uid in agents {
        canaries.extend((config(&app, uid).await["reason"] == "applying").then_some(uid));
    }
    assert_eq!(canaries.len(), 1);
    app.answer_offers(&canaries, ConfigStatus::Applied, "");
    assert_eq!(run(&app).await["state"], "soaking");
}

#[tokio::test]
async fn a_stage_that_opened_empty_covers_its_share_of_later_agents() {
    let (app, _) = app().await;
    start_for_nobody(&app).await;
    assert_eq!(app.memory.view().fleet.open_rollout("prod").unwrap().stages[0].threshold, u64::MAX.div_ceil(100));
}

#[tokio::test]
async fn a_rollout_says_that_no_agent_has_tried_its_part() {
    for plan in ["slow-start", "all-at-once"] {
        let (app, _) = app().await;
        let change = json!({"plan": plan, "parts": [{"name": "export", "selector": "tier=web"}]});
        let notes = put_group(&app, "prod", change).await.ok(200)["effect"]["notes"].to_string();
        assert!(notes.contains("no member of prod gets export yet, so the rollout cannot try it"), "{notes}");
        run(&app).await;
        app.advance_fleet_time(app.memory.view().fleet.rollout_rules().confirm_timeout_ms);
        let rollout = run(&app).await;
        assert_eq!(rollout["state"], "succeeded");
        assert!(rollout["reason"].to_string().contains("no agent has tried the version"), "{rollout}");
    }
}

#[tokio::test]
async fn a_rollout_says_that_it_cannot_be_rendered_for_any_member() {
    for mut change in [json!({"plan": "slow-start"}), json!({"plan": "all-at-once"}), json!({"plan": staged()})] {
        let (app, _) = app().await;
        app.upload_version("export", "exporters: {otlp: {endpoint: '${ampora:label.gateway}'}}\n").await;
        change["parts"] = json!([{"name": "export"}]);
        put_group(&app, "prod", change).await.ok(200);
        let rollout = run(&app).await;
        assert!(rollout["reason"].to_string().contains("config_reason=cannot_render"), "{rollout}");
    }
}
