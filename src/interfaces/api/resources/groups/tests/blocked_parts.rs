//! Tests that parts do not bring the files of a blocked revision back.

use ampora_fleet::proposal::Step;
use ampora_fleet::records::{ConfigStatus, Gate};
use ampora_ids::InstanceUid;
use ampora_time::timestamp::rfc3339;
use http::Method;
use serde_json::{Value, json};

use super::parts::{BASE, app, desired, put_parts};
use super::put_group;
use crate::http::backend::Backend;
use crate::testing::TestApp;

/// Makes a change whose revision fails on one agent, and is blocked.
async fn fail_and_block(app: &TestApp, change: Value, failing: InstanceUid) {
    put_group(app, "prod", change).await.ok(200);
    app.answer_offers(&[failing], ConfigStatus::Failed, "no");
    app.take_step("prod", Step::Stop { gate: Gate::Failed, agents: 1 });
    app.answer_offers(&[failing], ConfigStatus::Applied, "");
}

async fn roll_out_new_version(app: &TestApp, name: &str, text: &str) -> Value {
    app.upload_version(name, text).await;
    app.write(Method::POST, &format!("/configurations/{name}/rollout")).json(&json!({})).send().await.ok(200)
}

#[tokio::test]
async fn a_new_version_of_a_part_skips_a_group_whose_configuration_is_blocked() {
    let (app, agents) = app().await;
    put_parts(&app, json!([{"name": "export"}])).await.ok(200);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    app.plan_rollouts();
    app.upload_version("edge", &format!("{BASE}# bad\n")).await;
    fail_and_block(&app, json!({"configuration": {"name": "edge"}}), agents[0]).await;
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!([&group["blocked"]["parts"], &group["running"][0]["parts"]], [&json!(["export@1"]); 2]);
    app.record_incidents();
    let incidents = app.get("/summary").await.ok(200)["incidents"].to_string();
    assert!(incidents.contains("prod could not roll out revision 3"), "{incidents}");

    let moved = roll_out_new_version(&app, "export", "exporters: {nop: }\n").await;
    assert_eq!([&moved["groups"], &moved["effect"]["starts"]], [&json!([]); 2]);
    assert!(moved["effect"]["notes"].to_string().contains("prod is skipped, because revision 3"), "{moved}");
    assert_eq!(desired(&app, agents[1]).await["sources"], json!(["edge@1", "export@1"]));
    assert_eq!(roll_out_new_version(&app, "edge", &format!("{BASE}# good\n")).await["groups"], json!(["prod"]));
}

#[tokio::test]
async fn a_part_that_leaves_the_blocked_files_as_they_are_is_refused() {
    let (app, [nginx, failing, _]) = app().await;
    app.upload_version("edge", &format!("{BASE}# bad\n")).await;
    fail_and_block(&app, json!({"configuration": {"name": "edge"}}), failing).await;
    for selector in ["nobody=1", "app=nginx"] {
        let refused = put_parts(&app, json!([{"name": "export", "selector": selector}])).await;
        let detail = refused.problem(409, "revision_blocked")["detail"].to_string();
        assert!(detail.contains("the same files as with edge@2"), "{detail}");
    }
    assert_eq!(app.desired_version(nginx).unwrap(), "edge@1");
    // This part may be the correction, because it changes the files that have failed.
    put_parts(&app, json!([{"name": "export", "selector": "zone=b"}])).await.ok(200);
}

#[tokio::test]
async fn a_revision_that_no_agent_has_refused_stays_blocked_with_a_part_for_nobody() {
    let (app, _) = app().await;
    put_parts(&app, json!([{"name": "export"}])).await.ok(200);
    app.take_step("prod", Step::Stop { gate: Gate::Disconnected, agents: 3 });
    let parts = json!([{"name": "export"}, {"name": "verbose", "selector": "nobody=1", "override": true}]);
    put_parts(&app, parts).await.problem(409, "revision_blocked");
}

#[tokio::test]
async fn a_corrected_part_is_offered_although_other_members_get_the_same_files() {
    let (app, [nginx, ..]) = app().await;
    app.upload_version("edge", &format!("{BASE}# new\n")).await;
    let parts = json!([{"name": "export", "selector": "app=nginx"}]);
    fail_and_block(&app, json!({"configuration": {"name": "edge"}, "parts": parts}), nginx).await;
    app.upload_version("export", "exporters: {nop: }\n").await;
    assert_eq!(put_parts(&app, parts).await.ok(200)["effect"]["changed"], 3);
}

#[tokio::test]
async fn a_blocked_part_cannot_be_added_for_a_while() {
    let (app, [nginx, ..]) = app().await;
    fail_and_block(&app, json!({"parts": [{"name": "export"}]}), nginx).await;
    let until = rfc3339(app.memory.now().wall_time + 60_000);
    let temporary = json!({"name": "export", "until": until});
    for parts in [json!([{"name": "export"}, temporary]), json!([temporary])] {
        put_parts(&app, parts).await.problem(409, "revision_blocked");
    }
    put_parts(&app, json!([{"name": "export"}, {"name": "verbose", "override": true, "until": until}])).await.ok(200);
}
