//! Tests that a finding about a setting is an error only for agents whose release the table describes.

use ampora_fleet::records::{AgentUpdate, DescriptionFields, LabelFields};
use http::Method;
use serde_json::json;

use super::put_group;
use crate::testing::TestApp;

const VALID: &str = "\
receivers: {otlp: {protocols: {grpc: }}}
processors: {batch: {timeout: 5s}}
exporters: {debug: }
service: {pipelines: {logs: {receivers: [otlp], processors: [batch], exporters: [debug]}}}
";

/// Creates the groups `current`, `older` and `newer`. Each has one agent, and a configuration of its own name.
async fn app() -> TestApp {
    let app = TestApp::new();
    let table = app.get("/collector-settings").await.ok(200);
    let current = format!("{}.1", table["release"].as_str().unwrap());
    for (number, name, version) in [(1, "current", &*current), (2, "older", "0.149.0"), (3, "newer", "0.166.0")] {
        let uid = app.add_agent(number, &[]);
        let labels = vec![LabelFields { key: "env".into(), value: name.into(), scalar: true }];
        let description = DescriptionFields {
            name: name.into(),
            agent_version: version.into(),
            labels,
            ..DescriptionFields::default()
        }
        .pack();
        app.report(uid, AgentUpdate { description: Some(description.into()), ..AgentUpdate::default() });
        app.upload_version(name, VALID).await;
        let group = json!({"selector": format!("env={name}"), "configuration": {"name": name}});
        put_group(&app, name, group).await.ok(201);
    }
    app
}

#[tokio::test]
async fn the_severity_depends_on_the_release_of_the_agents() {
    let app = app().await;
    let draft = json!({"files": [{"body": VALID.replace("timeout", "timout")}]});
    for (path, status, severity) in [
        ("check", 200, "warning"),
        ("check?group=older", 200, "warning"),
        ("check?group=current", 200, "error"),
        ("check?selector=env=older", 200, "warning"),
        ("check?selector=*", 200, "error"),
        ("older/versions", 201, "warning"),
        ("current/versions", 201, "error"),
    ] {
        let response = app.write(Method::POST, &format!("/configurations/{path}")).json(&draft).send().await;
        let finding = &response.ok(status)["findings"][0];
        assert_eq!([&finding["rule"], &finding["severity"]], ["unknown_setting", severity], "{path}");
    }
}

#[tokio::test]
async fn apply_stops_at_a_setting_only_if_it_is_an_error() {
    let app = app().await;
    for (name, status) in [("older", 200), ("current", 422)] {
        let body = json!({
            "configurations": {format!("new-{name}"): {"files": [{"body": VALID.replace("5s", "5 s")}]}},
            "groups": {name: {"selector": format!("env={name}"), "configuration": {"name": format!("new-{name}")}}},
        });
        let response = app.write(Method::POST, "/apply").json(&body).send().await;
        assert_eq!(response.status, status, "{name}");
        assert!(String::from_utf8_lossy(&response.body).contains("must be a duration"), "{name}");
    }
}

#[tokio::test]
async fn a_wrong_setting_of_the_merged_file_is_named_by_its_part_and_line() {
    let app = app().await;
    let part = "processors:\n  batch:\n    send_batch_size: ${ampora:label.size:-1}\n    timeout: ${ampora:delay}\n";
    let created = app.write(Method::POST, "/configurations/slow/versions").raw("text/yaml", part).send().await;
    assert!(!created.ok(201)["findings"].to_string().contains("_setting"));
    for (group, delay, role, is_noted) in [
        ("current", "1d", "operator", true),
        ("current", "1h", "operator", false),
        ("current", "1h", "viewer", false),
        ("older", "1d", "operator", true),
    ] {
        let change = json!({"variables": {"delay": delay}, "parts": [{"name": "slow", "override": true}]});
        let request = app.request(Method::PUT, &format!("/api/v1/groups/{group}?dry_run=true")).role(role);
        let notes = request.json(&change).send().await.ok(200)["effect"]["notes"].to_string();
        assert_eq!(notes.contains("invalid_setting"), is_noted, "{group} {delay} {role}: {notes}");
        assert_eq!(notes.matches("on line 4 in slow@1").count(), usize::from(is_noted), "{notes}");
        assert_eq!(notes.contains("has the warning"), group == "older", "{notes}");
    }
}

#[tokio::test]
async fn a_new_version_of_a_part_is_judged_by_the_groups_that_have_it() {
    let app = app().await;
    app.upload_version("big", "processors: {batch: {send_batch_size: 9}}").await;
    put_group(&app, "current", json!({"parts": [{"name": "big"}]})).await.ok(200);
    let request = app.write(Method::POST, "/configurations/big/versions");
    let created = request.raw("text/yaml", "processors: {batch: {send_bach_size: 9}}").send().await.ok(201);
    assert_eq!([&created["findings"][0]["rule"], &created["findings"][0]["severity"]], ["unknown_setting", "error"]);
}

#[tokio::test]
async fn a_newer_collector_is_named_and_makes_a_removed_setting_an_error() {
    let app = app().await;
    let yaml = VALID.replace("{debug: }", "{debug: , otlp_http: {endpoint: 'https://a', max_idle_conns: 5}}");
    for (group, severity) in [("current", "warning"), ("newer", "error")] {
        let path = format!("/configurations/check?group={group}");
        let checked = app.write(Method::POST, &path).json(&json!({"files": [{"body": yaml}]})).send().await.ok(200);
        let finding =
            checked["findings"].as_array().unwrap().iter().find(|finding| finding["rule"] == "removed_setting");
        assert_eq!(finding.unwrap()["severity"], severity);
        assert_eq!(checked["not_checked"].to_string().contains("0.166.0"), group == "newer");
    }
    app.upload_version("newer", &yaml).await;
    let dry_run = put_group(&app, "newer?dry_run=true", json!({"configuration": {"name": "newer"}})).await.ok(200);
    assert_eq!(dry_run["effect"]["validations"][0]["outcome"], "not_checked");
}
