//! Tests that missing components are reported and prevent an assignment.

use ampora_fleet::records::AgentUpdate;
use ampora_ids::{BodyHash, InstanceUid};
use http::Method;
use serde_json::{Value, json};

use super::put_group;
use crate::testing::{TestApp, TestResponse};

const KAFKA: &str = "\
receivers: {otlp: {protocols: {grpc: }}}
exporters: {kafka/a: }
service: {pipelines: {logs: {receivers: [otlp], exporters: [kafka/a]}}}
";

/// Creates three agents: two lack the Kafka exporter, and one reports no components.
fn app() -> TestApp {
    let app = TestApp::new();
    let available = json!({
        "receivers": {"components": {"otlp": {}}},
        "exporters": {"components": {"debug": {}}},
    });
    for number in 1..=3 {
        let uid = app.add_agent(number, &[("env", "prod")]);
        let components = (number < 3).then(|| app.store_json(available.clone()));
        let update = AgentUpdate { components, ..AgentUpdate::default() };
        app.report(uid, update);
    }
    app
}

async fn check(app: &TestApp, query: &str, body: Value) -> TestResponse {
    let path = format!("/api/v1/configurations/check{query}");
    let check = app.request(Method::POST, &path).role("viewer");
    check.json(&body).send().await
}

#[tokio::test]
async fn check_reports_pipelines_and_missing_components() {
    let app = app();
    put_group(&app, "prod", json!({"selector": "env=prod"})).await.ok(201);
    let files = json!([{"body": KAFKA}]);
    let examples = [1, 2].map(|n| format!("00000000-0000-0000-0000-00000000000{n}"));
    let missing = json!([{"kind": "exporter", "type": "kafka", "agents": 2, "examples": examples}]);
    for (query, body) in [
        ("?group=prod", json!({ "files": files })),
        ("?selector=env=prod", json!({ "files": files })),
        ("", json!({"files": files, "group": "prod"})),
    ] {
        let checked = check(&app, query, body).await.ok(200);
        assert_eq!(checked["missing_components"], missing, "{query}");
        assert_eq!(checked["available_components"]["exporters"], json!(["debug"]));
        assert_eq!(checked["findings"], json!([]));
        assert_eq!(checked["not_checked"][1], "whether agents that do not report their components have these");
        let logs = json!({"name": "logs", "signal": "logs", "receivers": ["otlp"], "processors": [],
            "exporters": ["kafka/a"]});
        assert_eq!(checked["pipelines"], json!([logs]));
    }
    let without_scope = check(&app, "", json!({ "files": files })).await.ok(200);
    assert_eq!(without_scope["missing_components"], json!([]));
    assert_eq!(without_scope["not_checked"][1], "whether the agents have these components");
    let broken = check(&app, "", json!({"files": [{"name": "a.yaml", "body": "a: ["}]})).await;
    let finding = &broken.ok(200)["findings"][0];
    let fields = ["severity", "rule", "file"].map(|key| finding[key].clone());
    assert_eq!(fields, ["error", "invalid_yaml", "a.yaml"]);
    let unknown = check(&app, "?group=none", json!({ "files": files })).await;
    unknown.problem(404, "group_not_found");
    let ambiguous = check(&app, "?group=prod&selector=*", json!({ "files": files })).await;
    ambiguous.problem(422, "validation_failed");
}

#[tokio::test]
async fn check_of_a_part_reports_only_what_no_group_can_resolve() {
    let app = app();
    let part = "processors: {batch: {timeut: 1s}}\nservice: {pipelines: {logs: {processors: [batch]}}}\n";
    let rules = async |query| {
        let checked = check(&app, query, json!({"files": [{"body": part}]})).await.ok(200);
        Vec::from_iter(checked["findings"].as_array().unwrap().iter().map(|finding| finding["rule"].clone()))
    };
    assert!(rules("").await.contains(&"incomplete_pipeline".into()));
    assert_eq!(rules("?part=true").await, ["unknown_setting"]);
}

#[tokio::test]
async fn assignment_with_missing_components_requires_allow_missing() {
    let app = app();
    app.upload_version("edge", KAFKA).await;
    let mut body = json!({"selector": "env=prod", "configuration": {"name": "edge"}});
    let refused = put_group(&app, "prod", body.clone()).await;
    let refused = refused.problem(409, "components_missing");
    let detail = refused["errors"][0]["detail"].as_str().unwrap();
    assert!(detail.starts_with("2 agents lack the exporter kafka"), "{detail}");
    let advice = refused["detail"].as_str().unwrap();
    assert!(advice.contains("if the collectors were replaced since, restart the supervisors' service"), "{advice}");
    app.get("/groups/prod").await.problem(404, "group_not_found");
    body["allow_missing"] = json!(true);
    put_group(&app, "prod", body.clone()).await.ok(201);
    body["allow_missing"] = json!(false);
    body["priority"] = json!(4);
    put_group(&app, "prod", body).await.ok(200);
    let other = json!({"selector": "env=lab", "configuration": {"name": "edge"}});
    put_group(&app, "lab", other).await.ok(201);
}

#[tokio::test]
async fn only_the_components_of_the_merged_file_are_required() {
    let app = app();
    app.upload_version("edge", KAFKA).await;
    let part = "exporters: {kafka/a: null, debug: }\nservice::pipelines::logs::exporters: [debug]";
    app.upload_version("local", part).await;
    let group = |selector: &str| {
        let parts = json!([{"name": "local", "override": true, "selector": selector}]);
        json!({"selector": "env=prod", "configuration": {"name": "edge"}, "parts": parts})
    };
    put_group(&app, "prod", group("env=lab")).await.problem(409, "components_missing");
    put_group(&app, "prod", group("env=prod")).await.ok(201);
}

#[tokio::test]
async fn a_list_that_cannot_be_read_fails_the_check_and_an_absent_one_is_noted() {
    let app = app();
    app.upload_version("edge", &KAFKA.replace("kafka/a", "debug")).await;
    let mut body = json!({"selector": "env=prod", "configuration": {"name": "edge"}});
    let checked = app.write(Method::PUT, "/groups/prod?dry_run=true").json(&body).send().await.json();
    let note = "the components of revision 1 are not checked for 1 agent of prod that reports none";
    assert_eq!(checked["effect"]["notes"], json!([note]));

    let lost = AgentUpdate { components: Some(BodyHash([7; 32])), ..AgentUpdate::default() };
    app.report(InstanceUid::from_u128(3), lost);
    let refused = put_group(&app, "prod", body.clone()).await.problem(409, "components_missing");
    assert!(refused["detail"].as_str().unwrap().contains("1 connected agent of prod reported cannot be read"));
    let draft = check(&app, "?selector=env=prod", json!({"files": [{"body": KAFKA}]})).await.ok(200);
    assert_eq!(draft["not_checked"][1], "whether the agents have these components");
    body["allow_missing"] = json!(true);
    put_group(&app, "prod", body).await.ok(201);
}

#[tokio::test]
async fn more_distinct_lists_than_the_limit_fail_the_check() {
    let app = TestApp::new();
    app.upload_version("edge", KAFKA).await;
    for number in 1..=65_u8 {
        let exporters = json!({"kafka": {}, format!("other{number}"): {}});
        let list = json!({"receivers": {"components": {"otlp": {}}}, "exporters": {"components": exporters}});
        let update = AgentUpdate { components: Some(app.store_json(list)), ..AgentUpdate::default() };
        app.report(app.add_agent(number.into(), &[]), update);
    }
    let refused = put_group(&app, "prod", json!({"selector": "*", "configuration": {"name": "edge"}})).await;
    assert!(refused.problem(409, "components_missing")["detail"].as_str().unwrap().contains("1 connected agent"));
}

#[tokio::test]
async fn components_can_come_from_json_files_and_aliases() {
    let (_, without_receivers) = KAFKA.split_once('\n').unwrap();
    let without_receivers = without_receivers.replace("[otlp]", "[nop]");
    for (name, body) in
        [("a.json", r#"{"receivers": {"nop": {}}}"#), ("a.yaml", "exporters: &a {nop: }\nreceivers: *a")]
    {
        let files = json!([{"name": name, "body": body}, {"body": format!("{without_receivers}receivers: {{}}")}]);
        let checked = check(&app(), "", json!({ "files": files })).await.ok(200);
        assert_ne!(checked["findings"][0]["severity"], "error", "{checked}");
    }
}

#[tokio::test]
async fn the_error_about_missing_components_does_not_quote_a_variable() {
    let app = app();
    let text = KAFKA.replace("kafka/a: ", "kafka/a: , \"${ampora:db}\": ").replace("a]", "a, \"${ampora:db}\"]");
    app.upload_version("edge", &text).await;
    let group = json!({"selector": "env=prod", "configuration": {"name": "edge"}, "variables": {"db": "hunter2"}});
    let refused = put_group(&app, "prod", group).await;
    let errors = refused.problem(409, "components_missing")["errors"].to_string();
    assert!(errors.contains("exporter kafka") && errors.contains("exporter [REDACTED]"), "{errors}");
    assert!(!errors.contains("hunter2"), "{errors}");
}
