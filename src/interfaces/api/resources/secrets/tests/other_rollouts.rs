//! Tests how secrets meet open rollouts, blocked revisions, and the rollouts of other clusters.

use ampora_changes::{ChangeError, RequestedChange};
use ampora_fleet::proposal::{Assign, ChangeRegion, Edit, Origin, PutGroup, RegionStep, Start};
use ampora_fleet::records::{Grant, Invitation, Role};
use ampora_time::DeadlineTime;

use super::*;

/// Starts to roll out a second version in `prod`, with a stage that covers no agent yet. Returns the rollout's id.
async fn start_canary(app: &TestApp, text: &str) -> String {
    app.upload_version("prod", text).await;
    let plan = json!({"stages": [{"percent": 25, "soak_seconds": 3600}, {"percent": 100}]});
    let group = json!({"configuration": {"name": "prod"}, "plan": plan});
    let group = app.write(Method::PUT, "/groups/prod").json(&group).send().await.ok(200);
    group["rollout"].as_str().unwrap().to_owned()
}

/// Returns the severity of the warning about revoked values in `prod`.
async fn revoked_warning(app: &TestApp) -> Option<String> {
    let summary = app.get("/summary").await.ok(200);
    let warning = summary["warnings"].as_array().unwrap().iter().find(|it| it["code"] == "secrets_revoked")?;
    assert_eq!(warning["groups"], json!(["prod"]));
    warning["severity"].as_str().map(str::to_owned)
}

fn leak() -> Value {
    json!({"value": "second value", "revoke_old": true})
}

#[tokio::test]
async fn a_new_value_neither_hurries_nor_resumes_another_version_unless_its_rollout_is_named() {
    let (app, _) = app().await;
    let id = start_canary(&app, &format!("# new\n{EXPORTER}")).await;
    put(&app, "?skip_plan=leak", leak()).await.problem(409, "rollout_open");
    let following = put(&app, "?dry_run=true", leak()).await.ok(200);
    assert_eq!(following["effect"]["starts"][0]["plan_of"], id);

    app.write(Method::POST, &format!("/rollouts/{id}/pause")).send().await.ok(200);
    put(&app, "", leak()).await.problem(409, "rollout_open");
    let named = put(&app, &format!("?skip_plan=leak&replaces={id}"), leak()).await.ok(200);
    assert_eq!(named["effect"]["starts"][0]["to"]["version"], 2);
}

#[tokio::test]
async fn the_rollout_of_a_value_can_be_hurried_when_the_old_one_leaks() {
    let (app, _) = app().await;
    let plan = json!({"plan": {"stages": [{"percent": 25}, {"percent": 100}]}});
    app.write(Method::PUT, "/groups/prod").json(&plan).send().await.ok(200);
    put(&app, "", json!({"value": "second value"})).await.ok(200);
    let hurried = put(&app, "?skip_plan=leak", json!({"revoke_old": true})).await.ok(200);
    assert_eq!(hurried["effect"]["starts"][0]["group"], "prod");
}

#[tokio::test]
async fn revoking_a_value_that_an_open_rollout_drops_needs_that_rollout_and_a_rollback_can_be_mended() {
    let (app, agent) = app().await;
    let id = start_canary(&app, "receivers: {nop: }\n").await;
    for query in ["", "?skip_plan=leak"] {
        put(&app, query, leak()).await.problem(409, "rollout_open");
    }
    assert_eq!(revoked_warning(&app).await, None);
    let named = put(&app, &format!("?skip_plan=leak&replaces={id}"), leak()).await.ok(200);
    assert_eq!(named["effect"]["changed"], 1);
    assert_eq!(revoked_warning(&app).await.unwrap(), "warning");

    stop_after_revocation(&app).await;
    assert_eq!(revoked_warning(&app).await.unwrap(), "error");
    put(&app, "?skip_plan=leak", json!({"value": "second value"})).await.ok(200);
    app.open_to_all("prod", 1);
    assert_eq!(desired_values(&app, agent), [2]);
    app.take_step("prod", Step::Settle);
    assert_eq!(revoked_warning(&app).await, None);
}

#[tokio::test]
async fn the_only_value_that_works_in_a_group_is_not_revoked() {
    let (app, agent) = app().await;
    put(&app, "?skip_plan=routine", json!({"value": "second value"})).await.ok(200);
    app.open_to_all("prod", 1);
    app.answer_offers(&[agent], ConfigStatus::Failed, "refused");
    app.take_step("prod", Step::Stop { gate: Gate::Failed, agents: 1 });
    for body in [json!({"revoke_old": true}), leak()] {
        put(&app, "", body).await.problem(409, "revision_blocked");
    }
    put(&app, "", json!({"value": "third value", "revoke_old": true})).await.ok(200);
}

#[tokio::test]
async fn another_cluster_can_use_only_the_secrets_that_the_group_has() {
    let (app, _) = app().await;
    app.take_step("prod", Step::End);
    app.write(Method::PUT, "/secrets/other").json(&json!({"value": "other value"})).send().await.ok(201);
    let invitation = Invitation {
        hash: [1; 32],
        expires_at: DeadlineTime::from_ms(1_000_000),
        grant: Grant::Rollouts,
        selector: None,
        max_affected: None,
        roster: None,
        rollouts: [].into(),
    };
    let step = RegionStep::Invite(invitation);
    app.apply(ChangeRegion { name: "us".into(), own_name: Some("eu".into()), step }.into());
    let plan = async |secret: &str, cluster: Option<&str>| {
        app.upload_version("us.edge", &format!("# us\n{}", EXPORTER.replace("secret.key", secret))).await;
        let (assign, start) = (Assign::version("us.edge", None), Some(Start::default()));
        let start = PutGroup { name: "prod".into(), assign, start, ..PutGroup::default() };
        let mut request = RequestedChange::from(Edit::PutGroup(start));
        request.change.cluster = cluster.map(Into::into);
        let origin = Origin { actor: "ada".into(), request_id: "".into(), idempotency: None, team: None, trace: None };
        app.api.change_context_for(origin, Role::Operator).plan(&app.memory.view(), request).await.map(drop)
    };
    plan("secret.key", Some("us")).await.unwrap();
    plan("secret.other", None).await.unwrap();
    let refused = plan("secret.other", Some("us")).await.unwrap_err();
    assert!(matches!(&refused, ChangeError::SecretMissing { detail, .. } if detail.contains("local operator")));
}

#[tokio::test]
async fn a_value_that_was_rolled_back_is_a_warning_and_no_group_rollback_brings_it_back() {
    let (app, _) = app().await;
    let has_warning = async || app.get("/summary").await.ok(200)["warnings"].to_string().contains("secrets_outdated");
    put(&app, "?skip_plan=routine", json!({"value": "second value"})).await.ok(200);
    assert!(!has_warning().await);
    super::roll_back(&app).await;
    assert!(has_warning().await);

    app.upload_version("prod", &format!("# new\n{EXPORTER}")).await;
    let next = app.write(Method::PUT, "/groups/prod?dry_run=true").json(&json!({"configuration": {"name": "prod"}}));
    assert!(next.send().await.ok(200)["effect"]["notes"].to_string().contains("key that was rolled back"));
    app.write(Method::POST, "/groups/prod/rollback?to_version=2").send().await.ok(200);
    assert!(app.memory.view().fleet.open_rollout("prod").unwrap().renewed_secrets().is_empty());

    let mended = put(&app, "", json!({"value": "third value"})).await.ok(200);
    assert!(!mended["effect"]["notes"].to_string().contains("rolled back") && !has_warning().await);
}

#[tokio::test]
async fn a_rollback_keeps_the_value_with_the_narrower_hosts() {
    let (app, _) = app().await;
    put(&app, "", json!({"value": "first value", "hosts": []})).await.ok(200);
    put(&app, "?skip_plan=routine", json!({"value": "second value", "hosts": ["otlp.example.com"]})).await.ok(200);
    super::roll_back(&app).await;
    app.upload_version("prod", &EXPORTER.replace("otlp.example.com", "other.example.net")).await;
    app.write(Method::POST, "/groups/prod/rollback?to_version=2").send().await.ok(200);
    // A rollback is not refused for its files. The owner of an agent checks them against the hosts of their value.
    let fleet = app.memory.view().fleet;
    let value = fleet.open_rollout("prod").unwrap().to.secret("key").unwrap();
    assert_eq!(fleet.secret_value(value).unwrap().hosts, ["otlp.example.com".into()]);
}
