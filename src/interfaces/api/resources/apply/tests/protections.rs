//! Tests that `apply` moves agents in one step, and undoes no protection.

use ampora_fleet::proposal::{Assign, Change, ChangeRegion, Edit, PutGroup, RegionStep, Start};
use ampora_fleet::records::{Gate, Grant, Invitation, PlanPreset, Role};
use ampora_time::DeadlineTime;

use super::*;

/// Creates the group `prod`, whose two agents run `edge@1`. Also returns the request body that created it.
async fn running_app() -> (TestApp, [InstanceUid; 2], Value) {
    let app = TestApp::new();
    let agents = [1, 2].map(|number| app.add_agent(number, &[("env", "prod")]));
    let body = json!({
        "configurations": {"edge": version("a: 1")},
        "groups": {"prod": group("env=prod", "edge")},
        "prune": true,
    });
    apply(&app, "", &body).await.ok(200);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    app.take_step("prod", Step::End);
    (app, agents, body)
}

/// Like [`running_app`], after the agents have applied `edge@2`. Its rollout is still open.
async fn updated_app() -> (TestApp, [InstanceUid; 2], Value) {
    let (app, agents, mut body) = running_app().await;
    body["configurations"]["edge"] = version("a: 2");
    apply(&app, "", &body).await.ok(200);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    (app, agents, body)
}

/// Applies a request, asserts that it proposes nothing and skips `group`, and returns the reason.
async fn skipped_reason(app: &TestApp, body: &Value, group: &str) -> String {
    let index = app.memory.view().applied_index;
    let result = apply(app, "", body).await.ok(200);
    assert_eq!((&result["changes"], &result["skipped"][0]["group"]), (&json!([]), &json!(group)), "{result}");
    assert_eq!(app.memory.view().applied_index, index);
    result["skipped"][0]["reason"].as_str().unwrap().to_owned()
}

fn rename(body: &mut Value) {
    body["groups"] = json!({"live": body["groups"]["prod"]});
}

#[tokio::test]
async fn agents_never_pass_through_another_group() {
    let ranked = |selector, configuration, priority: i32| {
        let mut group = group(selector, configuration);
        group["priority"] = json!(priority);
        group
    };
    let rest = group("*", "main");
    let narrowed_and_pruned = json!({"main": ranked("tier=web", "main", 10), "rest": rest});
    let split = json!({"main": ranked("tier=db", "main", 20), "web": ranked("env=prod", "other", 10), "rest": rest});
    for (groups, changed) in [(narrowed_and_pruned, 0), (split, 1)] {
        let app = TestApp::new();
        let agents = [(1, "db"), (2, "web")].map(|(uid, tier)| app.add_agent(uid, &[("env", "prod"), ("tier", tier)]));
        let mut body = json!({
            "configurations": {"main": version("a: 1"), "other": version("a: 2")},
            "groups": {"main": ranked("env=prod", "main", 10), "legacy": ranked("tier=db", "other", 5), "rest": rest},
            "prune": true,
        });
        apply(&app, "", &body).await.ok(200);
        app.answer_offers(&agents, ConfigStatus::Applied, "");
        let index = app.memory.view().applied_index;
        body["groups"] = groups;
        assert_eq!(apply(&app, "", &body).await.ok(200)["effect"]["changed"], changed);
        assert_eq!(app.memory.view().applied_index, index + 1, "there is no state in between");
        assert_eq!(app.desired_version(agents[0]).unwrap(), "main@1");
    }
}

#[tokio::test]
async fn losing_a_group_counts_toward_the_limit() {
    let (app, _, mut body) = running_app().await;
    let mut without_group = body.clone();
    without_group["groups"] = json!({});
    body["groups"]["prod"]["selector"] = json!("env=prd");
    for body in [&body, &without_group] {
        apply(&app, "?max_affected=1", body).await.problem(409, "too_many_affected");
        let effect = &apply(&app, "?dry_run=true", body).await.ok(200)["effect"];
        assert_eq!([&effect["changed"], &effect["unmanaged"]], [0, 2]);
        assert_eq!(effect["moved"], json!([{"from": "prod", "to": null, "agents": 2}]));
    }
    body["groups"]["prod"]["max_affected"] = json!(1);
    let refused = apply(&app, "", &body).await.problem(409, "too_many_affected");
    assert_eq!(refused["errors"][0]["pointer"], "/groups/prod/max_affected");
}

#[tokio::test]
async fn a_rolled_back_revision_is_skipped_until_it_is_retried_even_under_a_new_name() {
    let (app, agents, mut body) = updated_app().await;
    app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
    assert!(skipped_reason(&app, &body, "prod").await.contains("edge@2 was rolled back"));
    rename(&mut body);
    assert_eq!(apply(&app, "", &body).await.ok(200)["skipped"][0]["group"], "live");
    skipped_reason(&app, &body, "live").await;
    assert_eq!(app.desired_version(agents[0]).unwrap(), "edge@1");
    app.write(Method::POST, "/groups/live/retry").send().await.ok(200);
    assert_eq!(apply(&app, "", &body).await.ok(200)["effect"]["starts"][0]["to"]["version"], 2);
}

#[tokio::test]
async fn a_file_that_omits_flow_leaves_an_existing_group_as_it_is() {
    let (app, _, mut body) = running_app().await;
    assert_eq!(app.get("/groups/prod").await.ok(200)["flow"], "on");
    app.set_group("prod", json!({"flow": "off"})).await;
    assert_eq!(apply(&app, "", &body).await.ok(200)["changes"], json!([]));
    rename(&mut body);
    apply(&app, "", &body).await.ok(200);
    assert_eq!(app.get("/groups/live").await.ok(200)["flow"], "off");
}

#[tokio::test]
async fn a_switch_of_flow_brings_no_withdrawn_files_back() {
    for fate in ["is blocked", "was rolled back"] {
        let (app, _, mut body) = updated_app().await;
        if fate == "is blocked" {
            app.take_step("prod", Step::Stop { gate: Gate::Unhealthy, agents: 2 });
        } else {
            app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
        }
        body["groups"]["prod"]["flow"] = json!("off");
        assert!(skipped_reason(&app, &body, "prod").await.contains(fate));
    }
}

#[tokio::test]
async fn a_blocked_revision_survives_a_rename_and_ends_with_a_new_revision() {
    let (app, agents, mut body) = updated_app().await;
    app.take_step("prod", Step::Stop { gate: Gate::Unhealthy, agents: 2 });
    assert!(skipped_reason(&app, &body, "prod").await.contains("edge@2 is blocked"));
    rename(&mut body);
    let renamed = apply(&app, "", &body).await.ok(200);
    assert_eq!((&renamed["skipped"][0]["group"], &renamed["effect"]["starts"]), (&json!("live"), &json!([])));
    assert_eq!(app.desired_version(agents[0]).unwrap(), "edge@1");
    body["configurations"]["edge"] = version("a: 3");
    assert_eq!(apply(&app, "", &body).await.ok(200)["skipped"], json!([]));
    assert_eq!(app.desired_version(agents[0]).unwrap(), "edge@3");
}

fn invite_us(app: &TestApp) {
    let invitation = Invitation {
        hash: [1; 32],
        expires_at: DeadlineTime::from_ms(1_000_000),
        grant: Grant::Rollouts,
        selector: None,
        max_affected: None,
        roster: None,
        rollouts: [].into(),
    };
    app.apply(
        ChangeRegion { name: "us".into(), own_name: Some("eu".into()), step: RegionStep::Invite(invitation) }.into(),
    );
}

#[tokio::test]
async fn the_configuration_of_another_cluster_gets_no_local_version() {
    let app = TestApp::new();
    invite_us(&app);
    app.add_token("ada@us", Role::Operator, None);
    let upload = app.request(Method::POST, "/api/v1/configurations/us.edge/versions").role("ada@us");
    upload.raw("text/yaml", "a: 9").send().await.ok(201);
    let result = apply(&app, "", &json!({"configurations": {"us.edge": version("a: 8")}})).await.ok(200);
    assert_eq!(result["warnings"], json!(["the configuration us.edge is left as cluster us has sent it"]));
    assert_eq!(app.get("/configurations/us.edge").await.ok(200)["newest"], 1);
}

#[tokio::test]
async fn the_rollout_of_another_cluster_ends_only_if_it_is_named() {
    let (app, _, mut body) = running_app().await;
    invite_us(&app);
    app.upload_version("us.edge", "a: 9").await;
    let (assign, start) = (Assign::version("us.edge", None), Some(Start::default()));
    let start = Edit::PutGroup(PutGroup { name: "prod".into(), assign, start, ..PutGroup::default() });
    app.apply(Change { cluster: Some("us".into()), ..start.into() }.into());
    let id = app.get("/groups/prod").await.ok(200)["rollout"].clone();

    let mut without_group = body.clone();
    without_group["groups"] = json!({});
    for body in [&body, &without_group] {
        assert!(skipped_reason(&app, body, "prod").await.starts_with("cluster us runs rollout"));
    }
    body["replaces"] = id.clone();
    assert_eq!(apply(&app, "", &body).await.ok(200)["effect"]["ends"][0]["rollout"], id);
}

#[tokio::test]
async fn an_omitted_plan_is_removed() {
    let (app, _, mut body) = running_app().await;
    let mut with_plan = body.clone();
    with_plan["groups"]["prod"]["plan"] = json!({"stages": [{"percent": 50}]});
    let refused = apply(&app, "", &with_plan).await.problem(422, "validation_failed");
    assert_eq!(refused["errors"][0]["pointer"], "/groups/prod/plan/stages");
    with_plan["groups"]["prod"]["plan"] = json!({"stages": [{"percent": 100}]});
    let mut with_other_plan = body.clone();
    with_other_plan["groups"]["prod"]["plan"] = json!({"stages": [{"percent": 50}, {"percent": 100}]});
    body["groups"]["prod"].as_object_mut().unwrap().remove("plan");
    for (body, detail) in [
        (&with_plan, "plan: all-at-once -> staged"),
        (&with_other_plan, "plan changed"),
        (&body, "plan: staged -> slow-start"),
    ] {
        assert_eq!(apply(&app, "", body).await.ok(200)["changes"][0]["details"], json!([detail]));
        assert_eq!(apply(&app, "", body).await.ok(200)["unchanged"], 2);
    }
}

#[tokio::test]
async fn a_preset_behind_a_staged_plan_is_no_difference_and_never_returns() {
    let (app, _, mut body) = running_app().await;
    let plan = json!({"stages": [{"percent": 100}]});
    body["groups"]["prod"]["plan"] = plan.clone();
    apply(&app, "", &body).await.ok(200);
    // A restored group can have both.
    let put = PutGroup { name: "prod".into(), plan_preset: Some(PlanPreset::AllAtOnce), ..PutGroup::default() };
    app.apply(Change::from(Edit::PutGroup(put)).into());
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!(group["plan"], plan);
    assert_eq!(apply(&app, "", &body).await.ok(200)["unchanged"], 2);
    assert_eq!(app.set_group("prod", json!({"plan": plan})).await["resource_version"], group["resource_version"]);
    assert_eq!(app.set_group("prod", json!({"plan": null})).await["plan"], "slow-start");
}

#[tokio::test]
async fn skip_plan_hurries_the_rollout_of_an_unchanged_group_only_if_it_is_named() {
    let (app, _, mut body) = running_app().await;
    body["configurations"]["edge"] = version("a: 2");
    body["groups"]["prod"]["plan"] = json!({"stages": [{"percent": 100}]});
    apply(&app, "", &body).await.ok(200);
    let id = app.get("/groups/prod").await.ok(200)["latest_rollout"].as_str().unwrap().to_owned();
    body["skip_plan"] = json!("outage");
    assert!(skipped_reason(&app, &body, "prod").await.contains(&format!("--replaces {id}")));
    body["replaces"] = json!(id);
    let effect = &apply(&app, "", &body).await.ok(200)["effect"];
    assert_eq!((&effect["ends"][0]["rollout"], &effect["starts"][0]["plan"]), (&json!(id), &json!("slow-start")));
}

#[tokio::test]
async fn a_replayed_request_prunes_no_configuration_that_was_created_since() {
    let (app, _, mut body) = running_app().await;
    body["groups"]["prod"]["priority"] = json!(1);
    let send = || app.write(Method::POST, "/apply").header("idempotency-key", "k").json(&body).send();
    send().await.ok(200);
    apply(&app, "", &json!({"configurations": {"later": version("b: 1")}})).await.ok(200);
    assert_eq!(send().await.ok(200)["changes"], json!([]));
    app.get("/configurations/later").await.ok(200);
}

#[tokio::test]
async fn rolled_back_files_return_neither_by_a_revert_nor_through_another_group() {
    let (app, _, mut body) = updated_app().await;
    app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
    let mut attempted_fix = body.clone();
    attempted_fix["configurations"]["edge"] = version("a: 3");
    apply(&app, "", &attempted_fix).await.ok(200);
    assert_eq!(apply(&app, "", &body).await.ok(200)["skipped"][0]["group"], "prod");
    body["groups"]["other"] = group("env=prod", "edge");
    body["groups"]["other"]["priority"] = json!(5);
    let refused = apply(&app, "", &body).await.problem(422, "validation_failed");
    assert_eq!(refused["errors"][0]["pointer"], "/groups/other/selector");
}
