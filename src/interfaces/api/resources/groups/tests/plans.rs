//! Tests that every change of a group follows its plan.

use ampora_fleet::proposal::Step;
use ampora_fleet::records::{AgentUpdate, ConfigStatus};
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use super::put_group;
use crate::testing::TestApp;

const NEXT_WEEK: &str = "2023-11-21T00:00:00.000Z";

/// Creates the group `prod` with two agents, of which the first is a canary. They run `edge@1`, which uses the variable
/// `gateway`. `edge@2` uses it too, and `edge@3` does not.
async fn app() -> (TestApp, [InstanceUid; 2]) {
    let app = TestApp::new();
    let agents =
        [(1, "yes"), (2, "no")].map(|(uid, canary)| app.add_agent(uid, &[("env", "prod"), ("canary", canary)]));
    for text in ["a: ${ampora:gateway}", "b: ${ampora:gateway}", "c: 1"] {
        app.upload_version("edge", text).await;
    }
    let mut body = assignment(1);
    (body["selector"], body["plan"]) = (json!("env=prod"), json!("all-at-once"));
    body["variables"] = json!({"gateway": "old"});
    put_group(&app, "prod", body).await.ok(201);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    app.take_step("prod", Step::End);
    (app, agents)
}

fn assignment(version: u32) -> Value {
    json!({"configuration": {"name": "edge", "version": version}})
}

fn stages(selector: &str) -> Value {
    json!([{"selector": selector}, {"percent": 100}])
}

/// Schedules a staged rollout for next week, and returns its id.
async fn schedule(app: &TestApp, version: u32) -> String {
    let mut body = assignment(version);
    (body["group"], body["stages"], body["start_at"]) = (json!("prod"), stages("canary=yes"), json!(NEXT_WEEK));
    let rollout = app.write(Method::POST, "/rollouts").json(&body).send().await.ok(201);
    rollout["id"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_new_value_inherits_the_plan_of_the_open_rollout_unless_it_replaces_that() {
    let (app, agents) = app().await;
    let id = schedule(&app, 2).await;
    let mut body = json!({"variables": {"gateway": "new"}});
    let mut dry_run = app.write(Method::PUT, "/groups/prod?dry_run=true").json(&body).send().await.ok(200);
    dry_run["effect"].as_object_mut().unwrap().remove("validations").expect("only a dry run asks a collector");
    let group = put_group(&app, "prod", body.clone()).await.ok(200);
    let (effect, started) = (&group["effect"], &group["effect"]["starts"][0]);
    assert_eq!(dry_run["effect"], *effect);
    assert_eq!([&started["plan"], &started["plan_of"], &started["starts_at"]], ["staged", &id, NEXT_WEEK]);
    assert_eq!([&effect["ends"][0]["rollout"], &effect["ends"][0]["state"]], [&id, "replaced"]);
    assert_eq!([&effect["changed"], &effect["at_once"]], [2, 0]);
    assert_eq!(app.desired_version(agents[0]).unwrap(), "edge@1");

    body["replaces"] = group["rollout"].clone();
    let effect = &put_group(&app, "prod", body).await.ok(200)["effect"];
    assert_eq!((&effect["starts"][0]["plan"], &effect["at_once"]), (&json!("all-at-once"), &json!(2)));
}

#[tokio::test]
async fn the_effect_notes_a_value_that_the_open_rollout_does_not_use() {
    let (app, _) = app().await;
    schedule(&app, 3).await;
    let variables = json!({"gateway": "new", "owner": "ops"});
    let effect = &put_group(&app, "prod", json!({"variables": variables})).await.ok(200)["effect"];
    assert_eq!(effect["starts"], json!([]));
    assert!(effect["notes"].to_string().contains("no agent of prod gets the new gateway"), "{effect}");
}

#[tokio::test]
async fn a_standing_plan_must_have_agents_in_its_stages_unless_it_is_skipped() {
    let (app, _) = app().await;
    put_group(&app, "prod", json!({"plan": {"stages": stages("canary=maybe")}})).await.ok(200);
    let mut body = assignment(2);
    let refused = put_group(&app, "prod", body.clone()).await.problem(422, "stage_empty");
    assert_eq!(refused["errors"][0]["pointer"], "/plan/stages/0/selector");
    let skipped = app.write(Method::PUT, "/groups/prod?dry_run=true&skip_plan=outage").json(&body).send().await.ok(200);
    assert_eq!(skipped["effect"]["starts"][0]["plan"], "slow-start");
    body["plan"] = json!({"stages": stages("canary=yes")});
    assert_eq!(put_group(&app, "prod", body).await.ok(200)["effect"]["starts"][0]["plan"], "staged");

    let mut empty = assignment(3);
    (empty["selector"], empty["plan"]) = (json!("env=lab"), json!({"stages": stages("canary=yes")}));
    put_group(&app, "lab", empty).await.ok(201);
}

#[tokio::test]
async fn a_plan_replaces_the_whole_previous_one() {
    let (app, _) = app().await;
    let staged = json!({"stages": stages("canary=yes")});
    for plan in [&staged, &json!("all-at-once"), &staged] {
        assert_eq!(put_group(&app, "prod", json!({"plan": plan})).await.ok(200)["plan"], *plan);
    }
    assert_eq!(put_group(&app, "prod", json!({"priority": 1})).await.ok(200)["plan"], staged);
    assert_eq!(put_group(&app, "prod", json!({"plan": null})).await.ok(200)["plan"], "slow-start");
    let refused = put_group(&app, "prod", json!({"plan": "staged"})).await.problem(422, "validation_failed");
    assert_eq!(refused["errors"][0]["pointer"], "/plan");
}

#[tokio::test]
async fn agents_that_an_edit_moves_in_are_checked_and_follow_the_plan() {
    let (app, agents) = app().await;
    let components = Some(app.store_json(json!({"exporters": {"components": {"debug": {}}}})));
    app.report(agents[0], AgentUpdate { components, ..AgentUpdate::default() });
    app.upload_version("kafka", "exporters: {kafka: {}}").await;
    let lab = json!({"selector": "env=lab", "priority": 1, "plan": "all-at-once", "configuration": {"name": "kafka"}});
    put_group(&app, "lab", lab).await.ok(201);
    let mut body = json!({"selector": "canary=yes", "plan": "slow-start"});
    put_group(&app, "lab", body.clone()).await.problem(409, "components_missing");
    body["allow_missing"] = json!(true);
    let effect = &put_group(&app, "lab", body).await.ok(200)["effect"];
    assert_eq!(effect["moved"], json!([{"from": "prod", "to": "lab", "agents": 1}]));
    assert_eq!((&effect["starts"][0]["plan"], &effect["at_once"]), (&json!("slow-start"), &json!(0)));
    assert_eq!(app.desired_version(agents[0]).unwrap(), "edge@1");
}
