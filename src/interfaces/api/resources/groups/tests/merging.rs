//! Tests of the rules for merging and filling in, and of what changes and checks say about merged files.

use ampora_fleet::proposal::SetFeatureLevel;
use ampora_fleet::records::{AgentUpdate, ConfigStatus, FileRules, PipelineSet};
use ampora_fleet::state::FEATURE_LEVEL;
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
const FIRST: &str = "processors: {transform: }\nservice::pipelines::logs::processors: [transform, filter]\n";

/// Creates the group `prod` below feature level 2, with [`EDGE`] and the part [`FIRST`], and then raises the level.
async fn upgraded() -> (TestApp, InstanceUid) {
    let app = TestApp::new();
    let agent = app.add_agent(1, &[("env", "prod"), ("tenant", "4711")]);
    put_secret(&app, "first value").await.ok(201);
    apply(&app, EDGE, FIRST).await.ok(200);
    settle(&app, agent);
    assert!(is_by_first_rules(&app, agent).await);
    app.apply(SetFeatureLevel { level: FEATURE_LEVEL }.into());
    (app, agent)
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

async fn apply(app: &TestApp, edge: &str, part: &str) -> TestResponse {
    app.write(Method::POST, "/apply").json(&declared(edge, part)).send().await
}

fn settle(app: &TestApp, agent: InstanceUid) {
    app.answer_offers(&[agent], ConfigStatus::Applied, "");
    app.plan_rollouts();
}

async fn file(app: &TestApp, agent: InstanceUid) -> String {
    desired(app, agent).await["files"][0]["body"].as_str().unwrap().to_owned()
}

async fn is_by_first_rules(app: &TestApp, agent: InstanceUid) -> bool {
    let file = file(app, agent).await;
    let is_first = file.contains("X-Tenant: 4711\n");
    assert_eq!(file.find("- filter") < file.find("- transform"), is_first, "{file}");
    is_first
}

#[tokio::test]
async fn an_unchanged_apply_and_a_new_secret_keep_the_rules() {
    let (app, agent) = upgraded().await;
    let before = desired(&app, agent).await;
    assert_eq!(apply(&app, EDGE, FIRST).await.ok(200)["changes"], json!([]));
    let same = json!({"priority": 1, "configuration": {"name": "edge"}, "variables": {"unused": "1"}});
    assert_eq!(put_group(&app, "prod", same).await.ok(200)["effect"]["changed"], 0);
    let mut renamed = declared(EDGE, FIRST);
    (renamed["groups"], renamed["prune"]) = (json!({"live": renamed["groups"]["prod"]}), json!(true));
    let tried = app.write(Method::POST, "/apply?dry_run=true").json(&renamed).send().await.ok(200);
    assert_eq!(tried["effect"]["changed"], 0);
    assert_eq!(desired(&app, agent).await, before);

    assert_eq!(put_secret(&app, "second value").await.ok(200)["effect"]["changed"], 1);
    assert!(is_by_first_rules(&app, agent).await);
    assert_eq!(apply(&app, EDGE, FIRST).await.ok(200)["effect"]["changed"], 0);
}

#[tokio::test]
async fn another_change_shows_what_the_new_rules_do_and_going_back_restores_the_old_ones() {
    for way_back in ["revert", "revert to", "apply"] {
        let (app, agent) = upgraded().await;
        let hash = desired(&app, agent).await["hash"].clone();
        let effect = apply(&app, &format!("{EDGE}# new\n"), FIRST).await.ok(200)["effect"].clone();
        let diff = effect["diffs"][0]["text"].as_str().unwrap();
        assert!(diff.contains("# the value on line 7 in edge@2 takes its type from its setting\n"), "{diff}");
        assert!(diff.contains("+++ merged by rules 2") && diff.contains("\n+        - "), "{diff}");
        assert!(effect["notes"].to_string().contains("prod gets the newer rules"), "{effect}");
        assert!(!is_by_first_rules(&app, agent).await);
        settle(&app, agent);
        let revert = |body| app.write(Method::POST, "/groups/prod/revert").json(&body).send();
        match way_back {
            "revert" => revert(json!({})).await,
            "revert to" => revert(json!({"to": "edge@1"})).await,
            _ => apply(&app, EDGE, FIRST).await,
        }
        .ok(200);
        assert_eq!(desired(&app, agent).await["hash"], hash, "{way_back}");
    }
}

#[tokio::test]
async fn apply_does_not_bring_back_under_new_rules_what_was_withdrawn_under_the_old_ones() {
    let app = TestApp::new();
    let agent = app.add_agent(1, &[("env", "prod"), ("tenant", "4711")]);
    put_secret(&app, "first value").await.ok(201);
    for part in ["processors: {batch: {timeout: 1s}}", FIRST] {
        apply(&app, EDGE, part).await.ok(200);
        settle(&app, agent);
    }
    app.write(Method::POST, "/groups/prod/revert").send().await.ok(200);
    app.apply(SetFeatureLevel { level: FEATURE_LEVEL }.into());
    assert_eq!(apply(&app, EDGE, FIRST).await.ok(200)["skipped"][0]["group"], "prod");
}

#[tokio::test]
async fn files_to_which_the_rules_make_no_difference_keep_their_hash() {
    let (app, _) = upgraded().await;
    app.upload_version("plain", "exporters:\n  otlphttp:\n    headers:\n      X-Tenant: ${ampora:tenant}\n").await;
    for (tenant, rules) in [("acme", FileRules::First), ("4711", FileRules::Second)] {
        let group = json!({"selector": "a=b", "configuration": {"name": "plain"}, "variables": {"tenant": tenant}});
        put_group(&app, tenant, group).await.ok(201);
        assert_eq!(app.memory.view().fleet.group(tenant).unwrap().assigned.as_ref().unwrap().rules(), rules);
    }
}

#[tokio::test]
async fn errors_of_the_check_do_not_block_the_way_back_or_a_new_secret() {
    let (app, agent) = upgraded().await;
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
    apply(&app, EDGE, FIRST).await.ok(200);
    settle(&app, agent);
    assert_eq!(apply(&app, &edge, part).await.ok(200)["effect"]["changed"], 1);
}

#[tokio::test]
async fn a_change_names_conflicting_orders_warnings_and_lines_without_effect() {
    let (app, _) = upgraded().await;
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
    let (app, agent) = upgraded().await;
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
    assert_eq!(config(&app, agent).await["why"], "current");
}

#[tokio::test]
async fn a_draft_is_judged_by_the_merged_file() {
    let (app, _) = upgraded().await;
    let check = async |name: &str, role: &str, draft: &str| {
        let body = json!({"group": "prod", "configuration": name, "files": [{"body": draft}]});
        let checked = app.request(Method::POST, "/api/v1/configurations/check").role(role).json(&body).send().await;
        let checked = checked.ok(200);
        let findings = checked["findings"].as_array().unwrap().iter();
        let findings: Vec<_> = findings.map(|it| format!("{} {}", it["rule"].as_str().unwrap(), it["line"])).collect();
        (findings.join(", "), checked)
    };
    let (findings, checked) = check("extra", "operator", FIRST).await;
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
    apply(&app, &EDGE.replace("${ampora:secret.key}", "a\n    password: hunter22"), FIRST).await.ok(200);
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
