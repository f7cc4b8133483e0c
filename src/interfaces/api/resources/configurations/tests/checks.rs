//! Tests of errors and findings when a version is created.

use http::Method;
use serde_json::{Value, json};

use super::upload_request;
use crate::testing::TestApp;

#[tokio::test]
async fn invalid_yaml_is_rejected_with_its_position_and_other_types_are_accepted() {
    let app = TestApp::new();
    let problem = upload_request(&app, "edge")
        .raw("text/yaml", "a: 1\nb: 2\nc: d: e\n")
        .send()
        .await
        .problem(422, "invalid_yaml");
    let error = &problem["errors"][0];
    assert_eq!(error["pointer"], "/files/0/body");
    assert_eq!(error["line"], 3);
    assert!(error["column"].as_u64().unwrap() >= 1);
    let problem =
        upload_request(&app, "edge").raw("text/yaml", &b"a: 1\nb: \xff"[..]).send().await.problem(422, "invalid_yaml");
    assert_eq!((&problem["errors"][0]["line"], &problem["errors"][0]["column"]), (&2.into(), &4.into()));
    let plain_text = json!({"files": [{"name": "x", "content_type": "text/plain", "body": "b: [\nc: }"}]});
    upload_request(&app, "edge").json(&plain_text).send().await.ok(201);
    let unusual_yaml = "a:\n  b: 1\n\n---\nc: ${env:X:-y}\nd: !!binary aGk=\n? {x: 1}\n: 2\n";
    upload_request(&app, "edge").raw("application/yaml", unusual_yaml).send().await.ok(201);
}

#[tokio::test]
async fn empty_files_require_allow_empty() {
    let app = TestApp::new();
    let file =
        |name: &str, content_type: &str, body: &str| json!({"name": name, "content_type": content_type, "body": body});
    let mut file_lists = vec![
        json!([]),
        json!([file("a", "text/yaml", "null"), file("b", "text/yaml", "# b\n")]),
        json!([file("a", "text/yaml", "a: 1"), file("b", "text/yaml", "")]),
    ];
    for body in [
        "",
        " ",
        "\n\n",
        "\u{feff}",
        "null",
        "~",
        "---",
        "---\n...\n",
        "---\n---\n",
        "# a comment",
        "{}",
        "\u{feff}{}\n",
        "receivers:\nservice:\n",
        "---\n---\nreceivers: {otlp: }\n",
    ] {
        file_lists.push(json!([file("", "text/yaml", body)]));
        file_lists.push(json!([file("", "", body)]));
    }
    for body in ["", " \n", "null", "{}", "[]"] {
        file_lists.push(json!([file("", "application/json", body)]));
    }
    for files in &file_lists {
        let upload = |form: Value| upload_request(&app, "stop").json(&form).send();
        let problem = upload(json!({ "files": files })).await;
        let problem = problem.problem(422, "empty_configuration");
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains("without pipelines") || detail.contains("\"b\" has no content"), "{detail}");
        let is_json = files[0]["content_type"] == "application/json";
        if !is_json {
            let allowed = upload(json!({"files": files, "allow_empty": true})).await;
            assert!(allowed.status.is_success(), "{files}: {allowed:?}");
        }
    }
    let upload_raw = |path: &str| app.write(Method::POST, path).raw("text/yaml", "---\n").send();
    upload_raw("/configurations/stop/versions").await.problem(422, "empty_configuration");
    assert!(upload_raw("/configurations/stop/versions?allow_empty=true").await.status.is_success());
}

#[tokio::test]
async fn file_name_determines_the_content_type_and_the_syntax_check() {
    let app = TestApp::new();
    let upload = |files: Value| upload_request(&app, "sdk").json(&json!({ "files": files })).send();
    let response = upload(json!([
        {"name": "a.json", "body": "{\"a\": [1]}"},
        {"name": "b.yml", "body": "b: 1"},
        {"name": "c.conf", "body": "[c"},
        {"name": "d", "body": "d: 1"},
        {"name": "e.bin", "body_base64": "/w=="},
    ]))
    .await
    .ok(201);
    let types = response["files"].as_array().unwrap().iter();
    let types: Vec<&str> = types.map(|file| file["content_type"].as_str().unwrap()).collect();
    assert_eq!(types, ["application/json", "text/yaml", "text/plain", "text/yaml", "application/octet-stream"]);
    let problem = upload(json!([{"name": "a.json", "body": "{\n\"a\": }"}])).await;
    let problem = problem.problem(422, "validation_failed");
    let error = &problem["errors"][0];
    assert_eq!((&error["line"], &error["column"]), (&json!(2), &json!(6)));
    for (body, line) in [("a: 1\na: 2\n", 2), ("- a\n", 1), ("hello\n", 1), ("a:\n\tb: 1\n", 2)] {
        let problem = upload(json!([{"name": "a.yaml", "body": body}])).await;
        let problem = problem.problem(422, "invalid_yaml");
        assert_eq!(problem["errors"][0]["line"], line, "{body:?}");
        assert!(problem["detail"].as_str().unwrap().starts_with("a.yaml: line "));
    }
}

#[tokio::test]
async fn findings_do_not_prevent_an_upload() {
    let app = TestApp::new();
    let text = "receivers: {nop: }\nexporters: {debug: }\nservice:\n  pipelines:\n    logs: {receivers: [nop], exporters: [dbug]}\n";
    let response = upload_request(&app, "edge").raw("text/yaml", text).send().await.ok(201);
    let warning = &response["findings"][0];
    assert_eq!((&warning["rule"], &warning["line"]), (&json!("undefined_component"), &json!(5)));
    let text = text.replace("dbug", "debug");
    let response = upload_request(&app, "edge").raw("text/yaml", text.clone()).send().await.ok(201);
    assert_eq!(response["findings"], json!([]));
    let response = upload_request(&app, "edge").raw("text/yaml", format!("{text}---\na: 1\n")).send().await;
    assert_eq!(response.ok(201)["findings"][0]["rule"], "ignored_document");
}
