//! Tests of the parts of groups, and of values from labels.

use ampora_fleet::records::{AgentUpdate, ConfigStatus, Unrenderable, UnrenderableCause};
use ampora_ids::InstanceUid;
use ampora_rollouts::phase::SOAK_MIN_MS;
use http::Method;
use serde_json::{Value, json};

use super::put_group;
use crate::http::backend::Backend;
use crate::http::settings::Settings;
use crate::testing::{TestApp, TestResponse};

pub(super) const BASE: &str = "\
receivers: {otlp: {protocols: {grpc: }}}
exporters: {debug: {verbosity: basic}}
service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}
";
pub(super) const VERBOSE: &str = "exporters:\n  debug:\n    verbosity: detailed\n";

fn export(endpoint: &str) -> String {
    format!("exporters:\n  otlp:\n    endpoint: {endpoint}\nservice: {{pipelines: {{logs: {{exporters: [otlp]}}}}}}\n")
}

/// Creates the group `prod`, whose agents run [`BASE`]. The first has `app=nginx`, and all but the last have a zone.
pub(super) async fn app() -> (TestApp, [InstanceUid; 3]) {
    let app = TestApp::new();
    let agents = [
        app.add_agent(1, &[("env", "prod"), ("app", "nginx"), ("zone", "a")]),
        app.add_agent(2, &[("env", "prod"), ("zone", "b")]),
        app.add_agent(3, &[("env", "prod")]),
    ];
    app.upload_version("edge", BASE).await;
    app.upload_version("export", &export("one.example:4317")).await;
    app.upload_version("verbose", VERBOSE).await;
    let group = json!({"selector": "env=prod", "plan": "all-at-once", "configuration": {"name": "edge"}});
    put_group(&app, "prod", group).await.ok(201);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    app.plan_rollouts();
    (app, agents)
}

pub(super) async fn put_parts(app: &TestApp, parts: Value) -> TestResponse {
    put_group(app, "prod", json!({"parts": parts})).await
}

pub(super) async fn config(app: &TestApp, uid: InstanceUid) -> Value {
    app.get(&format!("/agents/{uid}")).await.ok(200)["config"].clone()
}

pub(super) async fn desired(app: &TestApp, uid: InstanceUid) -> Value {
    app.get(&format!("/agents/{uid}/desired-config")).await.ok(200)
}

#[tokio::test]
async fn only_the_agents_whose_files_change_are_offered_a_part_or_become_canaries() {
    let (app, [nginx, other, _]) = app().await;
    let before = config(&app, other).await;
    let change = json!({"plan": "slow-start", "parts": [{"name": "export", "selector": "app=nginx"}]});
    let group = put_group(&app, "prod", change).await.ok(200);
    assert_eq!(group["parts"], json!([{"name": "export", "version": 1, "selector": "app=nginx"}]));
    let effect = &group["effect"];
    assert_eq!((&effect["changed"], &effect["destinations"]["added"]), (&json!(1), &json!(["one.example:4317"])));
    let diff = effect["diffs"][0]["text"].as_str().unwrap();
    assert!(diff.starts_with("# part export added to app=nginx\n") && diff.contains("+  otlp:"), "{diff}");

    app.plan_rollouts();
    assert_eq!(app.memory.view().fleet.open_rollout("prod").unwrap().stages[0].named, [nginx]);
    assert_eq!(config(&app, nginx).await["reason"], "applying");
    app.answer_offers(&[nginx], ConfigStatus::Applied, "");
    for _ in 0..4 {
        app.plan_rollouts();
        app.advance_fleet_time(SOAK_MIN_MS);
    }
    let group = app.get("/groups/prod").await.ok(200);
    assert_eq!((&group["settled"]["parts"], &group["up_to_date"]), (&json!(["export@1"]), &json!(3)));
    assert_eq!(group["running"].as_array().unwrap().len(), 1, "{group}");
    // The new revision gives this agent the files that it has, so the agent runs it without an offer.
    let mut expected = before;
    expected["revision_number"] = json!(2);
    expected["revision_summary"] = json!("added part export");
    assert_eq!(config(&app, other).await, expected);
}

#[tokio::test]
async fn the_desired_configuration_is_redacted_and_names_the_origin_of_each_line() {
    let (app, [nginx, ..]) = app().await;
    let part = "exporters:\n  otlp:\n    password: &word hunter22\n    note: *word\n    zone: ${ampora:label.zone}-${ampora:site}\n";
    app.upload_version("export", part).await;
    put_group(&app, "prod", json!({"variables": {"site": "oslo"}, "parts": [{"name": "export"}]})).await.ok(200);
    let shown = desired(&app, nginx).await;
    assert_eq!(shown["sources"], json!(["edge@1", "export@2"]));
    assert_eq!(shown["hash"], config(&app, nginx).await["desired_hash"]);
    let (body, origins) = (shown["files"][0]["body"].as_str().unwrap(), &shown["files"][0]["origins"]);
    assert!(!body.contains("hunter22"), "{body}");
    let origin = |text: &str| origins[body.lines().position(|line| line.contains(text)).expect(body)].clone();
    assert_eq!(origin("verbosity: basic"), json!({"source": "edge@1", "file": "", "line": 2}));
    assert_eq!(origin("zone: \"a-oslo\""), json!({"source": "export@2", "file": "", "line": 5}));
}

#[tokio::test]
async fn bad_parts_are_refused_with_file_and_line() {
    let (app, _) = app().await;
    let resource_version = app.get("/groups/prod").await.ok(200)["resource_version"].clone();
    let conflict = put_parts(&app, json!([{"name": "verbose", "selector": "zone=b"}])).await;
    let detail = conflict.problem(422, "parts_conflict")["detail"].to_string();
    assert!(
        detail.contains("verbosity has one value on line 2 in edge@1 and another on line 3 in verbose@1"),
        "{detail}"
    );
    app.upload_version("lacking", "a: 1\nb: ${ampora:site}\n").await;
    let lacking = put_parts(&app, json!([{"name": "lacking"}])).await.problem(409, "variables_missing");
    assert!(lacking["errors"].to_string().contains("lacking@1 uses the variable site on line 2"), "{lacking}");
    put_parts(&app, json!([{"name": "unknown"}])).await.problem(404, "configuration_not_found");
    put_parts(&app, json!([{"name": "export", "selector": "=="}])).await.problem(422, "invalid_selector");
    put_parts(&app, json!(vec![json!({"name": "export"}); 33])).await.problem(422, "validation_failed");
    let unassigned = json!({"configuration": null, "parts": [{"name": "export"}]});
    put_group(&app, "prod", unassigned).await.problem(422, "validation_failed");
    assert_eq!(app.get("/groups/prod").await.ok(200)["resource_version"], resource_version);

    let unused = put_parts(&app, json!([{"name": "verbose", "selector": "zone=c"}])).await.ok(200);
    assert!(unused["effect"]["notes"].to_string().contains("no member of prod gets verbose yet"), "{unused}");
    put_parts(&app, json!([{"name": "verbose", "override": true}])).await.ok(200);
}

#[tokio::test]
async fn flow_stays_off_in_a_new_group_whose_files_defeat_it() {
    let app = TestApp::new();
    app.upload_version("quiet", "service::telemetry::metrics::level: none\n").await;
    let body = json!({"selector": "env=quiet", "configuration": {"name": "quiet"}});
    let dry_run = put_group(&app, "quiet?dry_run=true", body.clone()).await.json();
    let notes = dry_run["effect"]["notes"].to_string();
    assert!(notes.contains("flow stays off in quiet") && notes.contains("`level: none`"), "{dry_run}");
    assert_eq!(put_group(&app, "quiet", body).await.ok(201)["flow"], "off");
    let changed = put_group(&app, "quiet", json!({"configuration": null})).await.ok(200);
    assert_eq!(changed["flow"], "off");
}

#[tokio::test]
async fn under_mutual_tls_a_dry_run_says_that_flow_needs_a_reader_with_a_certificate() {
    for requires_client_certificates in [false, true] {
        let app = TestApp::with(Settings { requires_client_certificates, ..Settings::default() });
        app.upload_version("base", BASE).await;
        let body = json!({"selector": "env=prod", "configuration": {"name": "base"}});
        let notes = put_group(&app, "prod?dry_run=true", body).await.json()["effect"]["notes"].to_string();
        assert_eq!(notes.contains("flow will not work in prod"), requires_client_certificates, "{notes}");
    }
}

#[tokio::test]
async fn a_part_that_defeats_flow_gets_a_warning() {
    let (app, _) = app().await;
    app.upload_version("quiet", "service::telemetry::metrics::level: none\n").await;
    let group = put_group(&app, "prod", json!({"flow": "on", "parts": [{"name": "quiet"}]})).await.ok(200);
    assert!(group["warnings"].to_string().contains("with `level: none`"), "{group}");
}

#[tokio::test]
async fn the_combinations_in_use_are_limited() {
    let (app, _) = app().await;
    let keys: Vec<_> = (0..9).map(|bit| format!("bit{bit}")).collect();
    for number in 1..=256 {
        let set = keys.iter().enumerate().filter(|(bit, _)| number >> bit & 1 == 1);
        app.add_agent(100 + number, &set.map(|(_, key)| (&**key, "1")).chain([("env", "prod")]).collect::<Vec<_>>());
    }
    let parts: Vec<_> = keys.iter().map(|key| json!({"name": "export", "selector": key})).collect();
    let refused = put_parts(&app, json!(parts)).await.problem(422, "validation_failed");
    assert!(refused["detail"].to_string().contains("more than 256 combinations"), "{refused}");
    put_parts(&app, json!(parts[..8])).await.ok(200);
}

#[tokio::test]
async fn an_agent_without_a_label_keeps_what_it_runs_until_it_gets_one() {
    let (app, [first, second, unzoned]) = app().await;
    app.upload_version("export", &export("${ampora:label.zone}.example:4317")).await;
    let effect = put_parts(&app, json!([{"name": "export"}])).await.ok(200)["effect"].clone();
    assert_eq!(effect["changed"], 2);
    assert!(effect["notes"].to_string().contains("the label zone is missing on 1 agent of prod"), "{effect}");
    let held = config(&app, unzoned).await;
    assert_eq!([&held["reason"], &held["error"]], ["cannot_render", "the agent lacks the label zone"]);
    assert_eq!(held["error_code"], "missing_label");
    assert!(held["desired_hash"].is_null());
    let warnings = app.get("/groups/prod").await.ok(200)["warnings"].to_string();
    assert!(warnings.contains("revision 2 cannot be rendered for 1 member"), "{warnings}");
    app.record_incidents();
    let incident = app.get("/summary").await.ok(200)["incidents"][0].clone();
    assert_eq!((&incident["code"], &incident["agents"]), (&json!("cannot_render"), &json!(1)), "{incident}");
    assert_ne!(config(&app, first).await["desired_hash"], config(&app, second).await["desired_hash"]);
    app.answer_offers(&[first, second], ConfigStatus::Applied, "");
    app.plan_rollouts();
    assert_eq!(app.memory.view().fleet.open_rollout("prod").unwrap().progress.counts.agents, 2);

    for uid in [unzoned, second] {
        let labelled =
            app.write(Method::PUT, &format!("/agents/{uid}/labels")).json(&json!({"zone": "a"})).send().await;
        assert_eq!(labelled.ok(200)["effect"]["changed"], 1);
        assert_eq!(config(&app, uid).await["desired_hash"], config(&app, first).await["desired_hash"]);
    }
}

#[tokio::test]
async fn a_label_that_lets_an_open_rollout_reach_an_agent_counts_as_a_change() {
    let (app, [.., unzoned]) = app().await;
    app.upload_version("export", &export("${ampora:label.zone}.example:4317")).await;
    let group = json!({"parts": [{"name": "export"}], "plan": "slow-start"});
    app.write(Method::PUT, "/groups/prod").json(&group).send().await.ok(200);
    let labelled = app.write(Method::PUT, &format!("/agents/{unzoned}/labels")).json(&json!({"zone": "a"}));
    assert_eq!(labelled.send().await.ok(200)["effect"]["changed"], 1);
}

#[tokio::test]
async fn an_agent_whose_offer_cannot_be_rendered_takes_no_part_in_the_rollout() {
    let (app, [nginx, ..]) = app().await;
    put_parts(&app, json!([{"name": "export"}])).await.ok(200);
    let fleet = app.memory.view().fleet;
    let hash = fleet.agent(nginx).unwrap().hash_of(&fleet.open_rollout("prod").unwrap().to);
    let cause = UnrenderableCause::MissingComponent;
    let unrenderable = Some(Unrenderable { hash, reason: "no kafka".into(), cause }.into());
    app.report(nginx, AgentUpdate { unrenderable, ..AgentUpdate::default() });
    let held = config(&app, nginx).await;
    assert_eq!([&held["reason"], &held["error"]], ["cannot_render", "no kafka"]);
    assert_eq!(held["error_code"], "missing_component");
    assert!(held["hint"].as_str().unwrap().starts_with("upgrade the host's collector"), "{held}");
    app.plan_rollouts();
    assert_eq!(app.memory.view().fleet.open_rollout("prod").unwrap().progress.counts.agents, 2);
    put_parts(&app, json!([])).await.ok(200);
    assert_eq!(config(&app, nginx).await["reason"], "current");
}

#[tokio::test]
async fn an_agent_returns_to_the_last_revision_even_if_it_was_never_offered_that() {
    let (app, [nginx, other, _]) = app().await;
    put_parts(&app, json!([{"name": "export", "selector": "app=nginx"}])).await.ok(200);
    app.answer_offers(&[nginx], ConfigStatus::Applied, "");
    let fleet = app.memory.view().fleet;
    let skipped = fleet.group("prod").unwrap().settled.as_ref().unwrap().id;
    put_parts(&app, json!([{"name": "export"}])).await.ok(200);
    app.answer_offers(&[other], ConfigStatus::Failed, "no");
    let fleet = app.memory.view().fleet;
    assert_eq!(fleet.desired(fleet.agent(other).unwrap()).version.unwrap().id, skipped);
}

#[tokio::test]
async fn one_change_moves_all_users_of_a_configuration_and_each_follows_its_plan() {
    let (app, _) = app().await;
    app.add_agent(9, &[("env", "lab")]);
    put_parts(&app, json!([{"name": "export"}])).await.ok(200);
    let lab = json!({"selector": "env=lab", "configuration": {"name": "edge"}, "parts": [{"name": "export"}]});
    put_group(&app, "lab", lab).await.ok(201);
    put_group(&app, "plain", json!({"selector": "env=x", "configuration": {"name": "edge"}})).await.ok(201);
    app.upload_version("export", &export("two.example:4317")).await;
    let listed = app.get("/configurations?text=export").await.ok(200);
    assert_eq!(listed["items"][0]["used_by"][1], json!({"agents": 3, "group": "prod", "part": true, "version": 1}));

    let roll_out = async || app.write(Method::POST, "/configurations/export/rollout").json(&json!({})).send().await;
    let moved = roll_out().await.ok(200);
    assert_eq!((&moved["groups"], &moved["version"]), (&json!(["lab", "prod"]), &json!(2)));
    let starts = &moved["effect"]["starts"];
    assert_eq!([&starts[0]["plan"], &starts[1]["plan"]], ["slow-start", "all-at-once"]);
    assert_eq!(roll_out().await.ok(200)["groups"], json!([]));
}

#[tokio::test]
async fn parts_outlive_a_new_version_return_with_a_rollback_and_protect_their_versions() {
    let (app, _) = app().await;
    let parts = put_parts(&app, json!([{"name": "export"}])).await.ok(200)["parts"].clone();
    app.upload_version("edge", &format!("{BASE}# new\n")).await;
    app.upload_version("export", &export("two.example:4317")).await;
    assert_eq!(put_group(&app, "prod", json!({"configuration": {"name": "edge"}})).await.ok(200)["parts"], parts);
    assert_eq!(put_parts(&app, json!([])).await.ok(200)["parts"], json!([]));
    // The part is still the rollback target of the open rollout.
    app.write(Method::DELETE, "/configurations/export").send().await.problem(409, "configuration_in_use");
    assert_eq!(app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200)["parts"], parts);
}

#[tokio::test]
async fn apply_checks_parts_as_a_whole_and_tells_a_viewer_nothing_about_a_secret() {
    let (app, _) = app().await;
    let apply = async |query: &str, role: &str, part: &str| {
        let body = json!({
            "configurations": {"extra": {"files": [{"body": part}]}},
            "groups": {"prod": {"selector": "env=prod", "configuration": {"name": "edge"}, "parts": [{"name": "extra"}]}},
        });
        app.request(Method::POST, &format!("/api/v1/apply{query}")).role(role).json(&body).send().await
    };
    let dangling = apply("", "operator", "service: {pipelines: {logs: {exporters: [lost]}}}").await;
    let detail = dangling.problem(422, "validation_failed")["detail"].to_string();
    assert!(detail.contains("undefined_component on line 1 in extra@1"), "{detail}");
    let part = export("one.example:4317");
    assert!(apply("", "operator", &part).await.ok(200)["changes"].to_string().contains("parts: none -> extra@1"));
    assert_eq!(apply("", "operator", &part).await.ok(200)["changes"], json!([]));

    app.upload_version("edge", &BASE.replace("verbosity: basic", "password: hunter22")).await;
    let guess = |word| format!("exporters: {{debug: {{password: {word}}}}}");
    apply("?dry_run=true", "operator", &guess("hunter23")).await.problem(422, "parts_conflict");
    for word in ["hunter22", "hunter23"] {
        apply("?dry_run=true", "viewer", &guess(word)).await.ok(200);
    }
}

#[tokio::test]
async fn the_combinations_of_both_revisions_are_listed_with_their_own_variables() {
    let (app, _) = app().await;
    app.upload_version("export", &export("${ampora:host}:4317")).await;
    let parts = json!([
        {"name": "export", "selector": "zone"},
        {"name": "verbose", "selector": "zone=c", "override": true},
        {"name": "verbose", "selector": "app=nginx", "override": true},
    ]);
    put_group(&app, "prod", json!({"plan": "slow-start", "variables": {"host": "oslo"}, "parts": parts})).await.ok(200);
    for (role, host) in [("operator", "oslo"), ("viewer", "[REDACTED]")] {
        let list = app.request(Method::GET, "/api/v1/groups/prod/combinations").role(role).send().await.ok(200);
        assert_eq!(list["combinations"], json!([[0], [1], [1, 2], [1, 2, 3]]));
        let versions = json!([
            {"name": "edge@1", "override": false, "variables": {}},
            {"name": "edge@1", "override": false, "variables": {"host": host}},
            {"name": "export@2", "override": false, "rules": 2, "variables": {"host": host}},
            {"name": "verbose@1", "override": true, "rules": 2, "variables": {"host": host}},
        ]);
        assert_eq!(list["versions"], versions);
    }
}
