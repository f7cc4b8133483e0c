//! Tests of listing, searching and deleting configurations.

use http::Method;
use serde_json::{Value, json};

use super::upload_request;
use crate::testing::TestApp;

async fn put_group(app: &TestApp, group: &str, body: Value) {
    let put = app.write(Method::PUT, &format!("/groups/{group}"));
    assert!(put.json(&body).send().await.status.is_success());
}

#[tokio::test]
async fn list_includes_the_latest_comment_and_assigned_groups() {
    let app = TestApp::new();
    for number in 1..=2 {
        app.add_agent(number, &[("env", "prod")]);
    }
    for (name, comment) in [("edge", "first"), ("edge", "more"), ("gateway", "")] {
        let body = format!("a: {comment}1\n");
        let request = upload_request(&app, name).json(&json!({"comment": comment, "files": [{"body": body}]}));
        request.send().await.ok(201);
    }
    let configuration = json!({"name": "edge", "version": 1});
    let prod = json!({"selector": "env=prod", "configuration": configuration});
    put_group(&app, "prod", prod).await;
    let lab = json!({"selector": "env=lab", "configuration": {"name": "edge"}});
    put_group(&app, "lab", lab).await;
    let list = app.get("/configurations").await.ok(200);
    let used_by = json!([
        {"group": "lab", "version": 2, "agents": 0},
        {"group": "prod", "version": 1, "agents": 2},
    ]);
    let (edge, gateway) = (&list["items"][0], &list["items"][1]);
    assert_eq!((&edge["comment"], &edge["used_by"]), (&json!("more"), &used_by));
    assert_eq!(gateway["used_by"], json!([]));
    let found = app.get("/configurations?text=WAY&limit=1").await.ok(200);
    let items: Vec<_> = found["items"].as_array().unwrap().iter().collect();
    assert_eq!((items.len(), &items[0]["name"]), (1, &json!("gateway")));
    assert_eq!(found["continue"], Value::Null);
}

#[tokio::test]
async fn a_configuration_is_deleted_when_no_group_uses_it() {
    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    let delete = async || {
        let delete = app.write(Method::DELETE, "/configurations/edge");
        delete.send().await
    };
    let group = json!({"selector": "*", "configuration": {"name": "edge"}});
    put_group(&app, "all", group).await;
    let refused = delete().await.problem(409, "configuration_in_use");
    assert!(refused["detail"].as_str().unwrap().contains("group all"));
    put_group(&app, "all", json!({"configuration": null})).await;
    assert_eq!(delete().await.status, 204);
    delete().await.problem(404, "configuration_not_found");
    let missing = app.get("/configurations/edge").await;
    missing.problem(404, "configuration_not_found");
    assert_eq!(app.upload_version("edge", "a: 1\n").await["version"], 1);
}

#[tokio::test]
async fn search_reads_the_redacted_versions_that_matter() {
    let app = TestApp::new();
    for host in ["unused", "assigned", "newest"] {
        app.upload_version("edge", &format!("password: hunter22\na:\n  endpoint: {host}.example.com\n")).await;
    }
    app.upload_version("gateway", "a: 1\n").await;
    app.upload_version("relay", "a: Relay.Example.com\n").await;
    put_group(&app, "all", json!({"selector": "*", "configuration": {"name": "edge", "version": 2}})).await;
    let search = async |query: &str| app.get(&format!("/configurations?contains={query}")).await.ok(200);

    let first = search("EXAMPLE.com&limit=1").await;
    let line = |version: u32, text: &str| json!({"version": version, "file": "", "line": 3, "text": text});
    let lines = json!([line(3, "endpoint: newest.example.com"), line(2, "endpoint: assigned.example.com")]);
    assert_eq!(first["items"][0]["matches"], lines);
    let second = search(&format!("EXAMPLE.com&limit=1&continue={}", first["continue"].as_str().unwrap())).await;
    assert_eq!((&second["items"][0]["name"], &second["continue"]), (&json!("relay"), &Value::Null));
    assert_eq!(search("hunter").await["items"], json!([]));
    assert!(!search("password").await["items"][0]["matches"].to_string().contains("hunter"));
}
