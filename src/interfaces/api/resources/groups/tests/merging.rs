//! Tests of the rules for merging and filling in, and of what changes and checks say about merged files.

use ampora_fleet::proposal::{Assign, Edit, PutGroup, Rendered};
use ampora_fleet::records::{AgentUpdate, ConfigStatus, FileRules, LayerSource, PipelineSet, Variables};
use ampora_ids::InstanceUid;
use http::Method;
use serde_json::{Value, json};

use super::parts::{config, desired, put_parts};
use super::put_group;
use crate::http::backend::Backend;
use crate::testing::{TestApp, TestResponse};

const EDGE: &str = "\
receivers: {otlp: {protocols: {grpc: }}}
processors: {filter: , batch: }
exporters:
  otlphttp:
    endpoint: https://old.example
    headers:
      X-Tenant: ${ampora:label.tenant}
      X-Key: ${ampora:secret.key}
service: {pipelines: {logs: {receivers: [otlp], processors: [filter, batch], exporters: [otlphttp]}}}
";
const PART: &str = "processors: {transform: }\nservice::pipelines::logs::processors: [transform, filter]\n";

/// Returns a node with one agent, and the secret that [`EDGE`] needs.
async fn app_without_group() -> (TestApp, InstanceUid) {
    let app = TestApp::new();
    let agent = app.add_agent(1, &[("env", "prod"), ("tenant", "4711")]);
    put_secret(&app, "first value").await.ok(201);
    (app, agent)
}

/// Creates the group `prod`, whose agent runs [`EDGE`] with [`PART`].
async fn app_with_part() -> (TestApp, InstanceUid) {
    let (app, agent) = app_without_group().await;
    apply(&app, EDGE, PART).await.ok(200);
    settle(&app, agent);
    (app, agent)
}

/// Creates the group `prod`, whose agent runs [`EDGE`] by [`FileRules::First`].
async fn app_with_first_rules() -> (TestApp, InstanceUid) {
    let (app, agent) = app_without_group().await;
    post_apply(&app, &json!({"groups": {"prod": {"selector": "env=prod", "pace": "all-at-once"}}})).await.ok(200);
    assign_by_first_rules(&app, agent, EDGE).await;
    (app, agent)
}

/// Gives `prod` a revision whose values are typed by [`FileRules::First`], as a restored backup can. No request makes
/// one for files with labels, so this proposes the revision of a short-lived group with other rules.
async fn assign_by_first_rules(app: &TestApp, agent: InstanceUid, edge: &str) {
    let mut with_model = declared_without_parts(edge);
    with_model["groups"] =
        json!({"model": {"selector": "env=none", "pace": "all-at-once", "configuration": {"name": "edge"}}});
    post_apply(app, &with_model).await.ok(200);
    let model = app.memory.view().fleet.group("model").unwrap().assigned.clone().unwrap();
    assert_eq!(app.write(Method::DELETE, "/groups/model").send().await.status, 204);

    let base = LayerSource { rules: FileRules::First, ..model.base().into_owned() };
    let rendered = Some(Box::new(Rendered { base, parts: Vec::new(), variables: Variables::new() }));
    let assign = Assign::Version { configuration: "edge".into(), version: Some(model.version), rendered };
    app.apply(Edit::PutGroup(PutGroup { name: "prod".into(), assign, ..PutGroup::default() }).into());
    settle(app, agent);
    assert!(is_by_first_rules(app, agent).await);
}

async fn put_secret(app: &TestApp, value: &str) -> TestResponse {
    app.write(Method::PUT, "/secrets/key").json(&json!({"value": value})).send().await
}

fn declared(edge: &str, part: &str) -> Value {
    json!({
        "configurations": {"edge": {"files": [{"body": edge}]}, "extra": {"files": [{"body": part}]}},
        "groups": {"prod": {
            "selector": "env=prod", "pace": "all-at-once",
            "configuration": {"name": "edge"}, "parts": [{"name": "extra"}],
        }},
    })
}

fn declared_without_parts(edge: &str) -> Value {
    json!({
        "configurations": {"edge": {"files": [{"body": edge}]}},
        "groups": {"prod": {"selector": "env=prod", "pace": "all-at-once", "configuration": {"name": "edge"}}},
    })
}

async fn post_apply(app: &TestApp, body: &Value) -> TestResponse {
    app.write(Method::POST, "/apply").json(body).send().await
}

async fn apply(app: &TestApp, edge: &str, part: &str) -> TestResponse {
    post_apply(app, &declared(edge, part)).await
}

fn settle(app: &TestApp, agent: InstanceUid) {
    app.answer_offers(&[agent], ConfigStatus::Applied, "");
    app.plan_rollouts();
}

async fn file(app: &TestApp, agent: InstanceUid) -> String {
    desired(app, agent).await["files"][0]["body"].as_str().unwrap().to_owned()
}

/// Returns `true` if the agent's label has become a number, although a header is a string.
async fn is_by_first_rules(app: &TestApp, agent: InstanceUid) -> bool {
    let file = file(app, agent).await;
    let is_number = file.contains("X-Tenant: 4711\n");
    assert_eq!(file.contains("X-Tenant: \"4711\"\n"), !is_number, "{file}");
    is_number
}

#[tokio::test]
async fn a_part_places_its_processors_and_a_value_takes_the_type_of_its_setting() {
    let (app, agent) = app_with_part().await;
    let merged = file(&app, agent).await;
    assert!(merged.find("- transform").unwrap() < merged.find("- filter").unwrap(), "{merged}");
    assert!(!is_by_first_rules(&app, agent).await);
}

#[tokio::test]
async fn an_unchanged_apply_and_a_new_secret_keep_the_rules() {
    let (app, agent) = app_with_first_rules().await;
    let before = desired(&app, agent).await;
    let unchanged = declared_without_parts(EDGE);
    assert_eq!(post_apply(&app, &unchanged).await.ok(200)["changes"], json!([]));
    let same = json!({"priority": 1, "configuration": {"name": "edge"}, "variables": {"unused": "1"}});
    assert_eq!(put_group(&app, "prod", same).await.ok(200)["effect"]["changed"], 0);
    let mut renamed = unchanged.clone();
    renamed["groups"] = json!({"live": unchanged["groups"]["prod"]});
    renamed["prune"] = json!(true);
    let tried = app.write(Method::POST, "/apply?dry_run=true").json(&renamed).send().await.ok(200);
    assert_eq!(tried["effect"]["changed"], 0);
    assert_eq!(desired(&app, agent).await, before);

    assert_eq!(put_secret(&app, "second value").await.ok(200)["effect"]["changed"], 1);
    assert!(is_by_first_rules(&app, agent).await);
    assert_eq!(post_apply(&app, &unchanged).await.ok(200)["effect"]["changed"], 0);
}

#[tokio::test]
async fn another_change_brings_the_new_rules_and_going_back_restores_the_old_ones() {
    for rollback in ["rollback", "rollback to", "apply"] {
        let (app, agent) = app_with_first_rules().await;
        let hash = desired(&app, agent).await["hash"].clone();
        post_apply(&app, &declared_without_parts(&format!("{EDGE}# new\n"))).await.ok(200);
        assert!(!is_by_first_rules(&app, agent).await);
        settle(&app, agent);
        let roll_back = |query: &str| app.write(Method::POST, &format!("/groups/prod/rollback{query}")).send();
        match rollback {
            "rollback" => roll_back("").await,
            "rollback to" => roll_back("?to=edge@1").await,
            _ => post_apply(&app, &declared_without_parts(EDGE)).await,
        }
        .ok(200);
        assert_eq!(desired(&app, agent).await["hash"], hash, "{rollback}");
    }
}

#[tokio::test]
async fn apply_does_not_bring_back_under_new_rules_what_was_withdrawn_under_the_old_ones() {
    let (app, agent) = app_with_first_rules().await;
    let withdrawn = format!("{EDGE}# new\n");
    assign_by_first_rules(&app, agent, &withdrawn).await;
    app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
    assert_eq!(post_apply(&app, &declared_without_parts(&withdrawn)).await.ok(200)["skipped"][0]["group"], "prod");
}

#[tokio::test]
async fn files_to_which_the_rules_make_no_difference_keep_their_hash() {
    let app = TestApp::new();
    app.upload_version("plain", "exporters:\n  otlphttp:\n    headers:\n      X-Tenant: ${ampora:tenant}\n").await;
    for (tenant, rules) in [("acme", FileRules::First), ("4711", FileRules::Second)] {
        let group = json!({"selector": "a=b", "configuration": {"name": "plain"}, "variables": {"tenant": tenant}});
        put_group(&app, tenant, group).await.ok(201);
        assert_eq!(app.memory.view().fleet.group(tenant).unwrap().assigned.as_ref().unwrap().rules(), rules);
    }
}

#[tokio::test]
async fn errors_of_the_check_do_not_block_a_rollback_or_a_new_secret() {
    let (app, agent) = app_with_part().await;
    // A group runs these errors, as it runs those that the check has learned since.
    let (edge, part) = (format!("{EDGE}unknown: 1\n"), "service::pipelines::logs::exporters: [lost]");
    let mut faulty = declared(&edge, part);
    apply(&app, &edge, part).await.problem(422, "validation_failed");
    faulty["allow_errors"] = json!(true);
    app.write(Method::POST, "/apply").json(&faulty).send().await.ok(200);
    settle(&app, agent);
    let renewed = put_secret(&app, "second value").await.ok(200);
    assert!(!renewed["effect"]["notes"].to_string().contains("errors"), "{renewed}");
    settle(&app, agent);
    apply(&app, EDGE, PART).await.ok(200);
    settle(&app, agent);
    assert_eq!(apply(&app, &edge, part).await.ok(200)["effect"]["changed"], 1);
}

#[tokio::test]
async fn a_change_names_conflicting_orders_warnings_and_lines_without_effect() {
    let (app, _) = app_with_part().await;
    let conflict = apply(&app, EDGE, "service::pipelines::logs::processors: [batch, filter]").await;
    assert!(conflict.problem(422, "parts_conflict")["detail"].to_string().contains("has one order on line 9"));
    let part = "\
processors: {memory_limiter: {check_interval: 1s, limit_mib: 100}}
exporters: {otlp_http: null}
service::pipelines::logs::processors: [batch, memory_limiter]
";
    let notes = apply(&app, EDGE, part).await.ok(200)["effect"]["notes"].to_string();
    assert!(notes.contains("line 2 in extra@2: this line has no effect"), "{notes}");
    assert!(notes.contains("line 3 in extra@2: memory_limiter belongs before batch"), "{notes}");
}

#[tokio::test]
async fn a_removed_exporter_is_a_removed_destination_and_no_divergence() {
    let (app, agent) = app_with_part().await;
    let part =
        "exporters: {otlphttp: null, otlp: {endpoint: 'new.example:1'}}\nservice::pipelines::logs::exporters: [otlp]";
    app.upload_version("swap", part).await;
    let kept = put_parts(&app, json!([{"name": "swap"}])).await.ok(200);
    assert_eq!(kept["effect"]["destinations"]["removed"], json!([]));
    settle(&app, agent);
    let removed = put_parts(&app, json!([{"name": "swap", "override": true}])).await.ok(200);
    assert!(removed["effect"]["destinations"]["removed"].to_string().contains("old.example"), "{removed}");
    assert!(!file(&app, agent).await.contains("otlphttp"));
    settle(&app, agent);
    let mut pipelines = PipelineSet::default();
    [None, Some("otlp")].into_iter().for_each(|exporter| pipelines.insert("logs", exporter));
    let effective = Some(app.store_files(&[("", part)]));
    app.report(agent, AgentUpdate { effective, pipelines: Some(pipelines), ..AgentUpdate::default() });
    assert_eq!(config(&app, agent).await["reason"], "current");
}

#[tokio::test]
async fn a_draft_is_judged_by_the_merged_file() {
    let (app, _) = app_with_part().await;
    let check = async |name: &str, role: &str, draft: &str| {
        let body = json!({"group": "prod", "configuration": name, "files": [{"body": draft}]});
        let checked = app.request(Method::POST, "/api/v1/configurations/check").role(role).json(&body).send().await;
        let checked = checked.ok(200);
        let findings = checked["findings"].as_array().unwrap().iter();
        let findings: Vec<_> = findings.map(|it| format!("{} {}", it["rule"].as_str().unwrap(), it["line"])).collect();
        (findings.join(", "), checked)
    };
    let (findings, checked) = check("extra", "operator", PART).await;
    assert_eq!((&*findings, &checked["merge_order"]), ("", &json!(["edge@1", "this draft"])));
    assert_eq!(checked["pipelines"][0]["processors"], json!(["transform", "filter", "batch"]));
    for (name, draft, expected) in [
        ("extra", "\nservice::pipelines::logs::exporters: [lost]", "undefined_component 2"),
        ("extra", "\nexporters: {debug: }", "unused_component 2"),
        ("extra", "\n\nexporters::otlp_http::endpoint: a", "parts_conflict 3"),
        ("extra", "exporters: {otlphttp: null}", "no_effect 1"),
        ("edge", &EDGE.replace("filter: , ", "").replace("filter, ", ""), "undefined_component 1, unstated_order 1"),
    ] {
        assert_eq!(check(name, "operator", draft).await.0, expected, "{draft}");
    }
    apply(&app, &EDGE.replace("${ampora:secret.key}", "a\n    password: hunter22"), PART).await.ok(200);
    for (role, guess, conflicts) in [("operator", "hunter23", true), ("viewer", "hunter23", false)] {
        let (findings, _) = check("extra", role, &format!("exporters:\n  otlphttp:\n    password: {guess}")).await;
        assert_eq!(findings.contains("parts_conflict"), conflicts, "{findings}");
    }
    let without_group = json!({"configuration": "extra", "files": []});
    app.write(Method::POST, "/configurations/check")
        .json(&without_group)
        .send()
        .await
        .problem(422, "validation_failed");
}

#[tokio::test]
async fn the_conflict_of_one_team_does_not_keep_a_shared_part_from_the_others() {
    let app = TestApp::new();
    app.upload_version("shared", "processors: {batch: }").await;
    for (team, timeout) in [("pay", "1s"), ("shop", "2s")] {
        app.as_admin(Method::PUT, &format!("/teams/{team}")).json(&json!({})).send().await.ok(201);
        app.upload_version(team, &format!("processors::batch::timeout: {timeout}")).await;
        let group =
            json!({"team": team, "selector": "*", "configuration": {"name": team}, "parts": [{"name": "shared"}]});
        put_group(&app, team, group).await.ok(201);
    }
    let roll_out = async |timeout: &str| {
        app.upload_version("shared", &format!("processors::batch::timeout: {timeout}")).await;
        app.write(Method::POST, "/configurations/shared/rollout").json(&json!({})).send().await
    };
    roll_out("3s").await.problem(422, "parts_conflict");
    let moved = roll_out("2s").await.ok(200);
    assert_eq!(moved["groups"], json!(["shop"]));
    assert!(moved["effect"]["notes"].to_string().contains("the groups of team pay are skipped"), "{moved}");
    assert_eq!(app.get("/groups/pay").await.ok(200)["parts"][0]["version"], 1);
}
