//! Tests the diffs and destinations in the effect of a change, and the warning about values that agents lack.

use super::*;

const TEMPLATE: &str = "\
receivers: {otlp: {protocols: {grpc: }}}
exporters:
  otlphttp:
    endpoint: https://${ampora:gateway}/v1
    headers:
      authorization: Bearer 4f9a1c7e0b3d5a2f
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlphttp]}}}
";

/// Creates a group whose only member runs [`TEMPLATE`] with the gateway `old.example.net`.
async fn running_group() -> TestApp {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    app.upload_version("edge", TEMPLATE).await;
    let body = json!({"selector": "*", "configuration": {"name": "edge"}, "plan": "all-at-once",
        "variables": {"gateway": "old.example.net"}});
    let group = put_group(&app, "prod", body).await.ok(201);
    assert_eq!(group["effect"]["destinations"], json!({"added": ["old.example.net:443"], "removed": []}));
    app.report_config(uid, group["configuration"]["hash"].as_str().unwrap(), ConfigStatus::Applied, "");
    app
}

async fn dry_run(app: &TestApp, role: &str, body: Value) -> Value {
    let request = app.request(Method::PUT, "/api/v1/groups/prod?dry_run=true").role(role);
    request.json(&body).send().await.ok(200)["effect"].take()
}

#[tokio::test]
async fn a_new_value_changes_the_destination_and_the_diff_only_names_its_variable() {
    let app = running_group().await;
    let effect =
        dry_run(&app, "operator", json!({"variables": {"gateway": "ada:hunter22@new.example.net:4318"}})).await;
    assert_eq!(effect["destinations"], json!({"added": ["new.example.net:4318"], "removed": ["old.example.net:443"]}));
    assert_eq!(effect["diffs"], json!([{"group": "prod", "text": "# variable gateway changed\n"}]));
    assert!(!effect.to_string().contains("hunter22"), "{effect}");
}

#[tokio::test]
async fn only_an_operator_learns_values_and_whether_a_secret_changes() {
    let app = running_group().await;
    app.upload_version("edge", &TEMPLATE.replace("}/v1", "}:4318/v1").replace("4f9a", "77b2")).await;
    for (role, host, shows_new_secret) in
        [("operator", "old.example.net", true), ("viewer", "${ampora:gateway}", false)]
    {
        let effect = dry_run(&app, role, json!({"configuration": {"name": "edge"}})).await;
        assert_eq!(effect["destinations"]["added"], json!([format!("{host}:4318")]), "{role}");
        let diff = effect["diffs"][0]["text"].as_str().unwrap();
        assert!(diff.starts_with("--- edge@1\n+++ edge@2\n"), "{diff}");
        assert!(diff.contains("+    endpoint: https://${ampora:gateway}:4318/v1\n"), "{diff}");
        assert_eq!(diff.contains("(new)"), shows_new_secret, "{diff}");
        assert!(!diff.contains("example.net") && !diff.contains("1c7e"), "{diff}");
    }
}

#[tokio::test]
async fn an_exporter_without_an_address_and_an_omitted_diff_are_noted() {
    let app = running_group().await;
    let comments = "#\n".repeat(200_000);
    app.upload_version(
        "edge",
        &(comments + &TEMPLATE.replace("[otlphttp]", "[awss3]").replace("  otlphttp:", "  awss3: {}\n  otlphttp:")),
    )
    .await;
    let effect = dry_run(&app, "operator", json!({"configuration": {"name": "edge"}})).await;
    let notes = effect["notes"].as_array().unwrap();
    for note in [
        "the destination of the exporter awss3 in edge@2 is not known",
        "the diff of edge@2 leaves out a file that is too large",
    ] {
        assert!(notes.contains(&json!(note)), "{notes:?}");
    }
}

#[tokio::test]
async fn a_value_that_the_running_version_does_not_get_is_reported() {
    let app = running_group().await;
    let warnings = async || app.write(Method::GET, "/groups/prod").send().await.ok(200)["warnings"].take();
    app.upload_version("edge", &TEMPLATE.replace("${ampora:gateway}", "fixed.example.net")).await;
    let plan = json!({"stages": [{"percent": 100}]});
    put_group(&app, "prod", json!({"configuration": {"name": "edge"}, "plan": plan})).await.ok(200);
    assert_eq!(warnings().await, json!([]));
    let group = put_group(&app, "prod", json!({"variables": {"gateway": "new.example.net"}})).await.ok(200);
    assert_eq!(group["plan"], json!({"stages": [{"percent": 100}]}));
    assert_eq!(warnings().await, json!(["agents run edge@1 with an older value of gateway until edge@2 replaces it"]));
    app.write(Method::POST, &format!("/rollouts/{}/cancel", group["rollout"].as_str().unwrap())).send().await.ok(200);
    let warning = "agents run edge@1 with an older value of gateway; assign it again to roll it out";
    assert_eq!(warnings().await, json!([warning]));
    assert_eq!(app.get("/groups/prod").await.ok(200)["warnings"], json!([]));
}
