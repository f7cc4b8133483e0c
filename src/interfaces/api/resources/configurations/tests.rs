//! Tests of the configuration endpoints.

use http::Method;
use serde_json::{Value, json};

use crate::testing::{TestApp, TestRequest};

mod checks;
mod lists;

const YAML: &str = "receivers:\n  otlp: {}\n# a comment\n";

fn upload_request<'a>(app: &'a TestApp, name: &str) -> TestRequest<'a> {
    app.write(Method::POST, &format!("/configurations/{name}/versions"))
}

#[tokio::test]
async fn raw_yaml_is_stored_unchanged_as_one_unnamed_file() {
    let app = TestApp::new();
    let response = upload_request(&app, "edge").raw("text/yaml; charset=utf-8", YAML).send().await;
    let version = response.ok(201);
    let hash = version["hash"].as_str().unwrap();
    assert_eq!(hash.len(), 64);
    assert_eq!(
        version,
        json!({
            "name": "edge",
            "version": 1,
            "hash": hash,
            "files": [{"name": "", "content_type": "text/yaml", "size": YAML.len()}],
            "comment": "",
            "created_at": "2023-11-14T22:13:20.000Z",
            "created_by": "operator",
            "same_bytes_as": null,
            "groups_behind": 0,
            "findings": [{
                "severity": "warning",
                "rule": "no_pipelines",
                "message": "there are no pipelines: collectors that run this do nothing",
                "file": "",
                "line": 1,
                "column": 1,
                "end_line": 1,
                "end_column": 1,
                "path": "",
            }],
        })
    );
    let with_files = app.get("/configurations/edge/versions/1").await.ok(200);
    assert_eq!(with_files["files"][0]["body"], YAML);
    assert_eq!(with_files["hash"], hash);
    let newest = app.get("/configurations/edge/versions/newest").await.ok(200);
    assert_eq!(newest, with_files);
}

/// Reads a path without redaction, as an operator.
async fn get_unredacted(app: &TestApp, path: &str) -> Value {
    let request = app.request(Method::GET, &format!("/api/v1{path}?raw=true"));
    request.role("operator").send().await.ok(200)
}

#[tokio::test]
async fn text_and_binary_files_round_trip() {
    let app = TestApp::new();
    let body = json!({
        "files": [
            {"name": "b.bin", "content_type": "application/octet-stream", "body_base64": "/wA="},
            {"name": "a.yaml", "body": "x: ä\n"},
        ],
        "comment": "first",
    });
    let version = upload_request(&app, "multi").json(&body).send().await.ok(201);
    assert_eq!(version["comment"], "first");
    let with_files = get_unredacted(&app, "/configurations/multi/versions/1").await;
    assert_eq!(
        with_files["files"],
        json!([
            {"name": "a.yaml", "content_type": "text/yaml", "size": 6, "body": "x: ä\n"},
            {"name": "b.bin", "content_type": "application/octet-stream", "size": 2, "body_base64": "/wA="},
        ])
    );
}

#[tokio::test]
async fn upload_is_deduplicated_only_against_the_newest_version() {
    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    let second = app.upload_version("edge", "a: 2\n").await;
    assert_eq!((&second["version"], &second["same_bytes_as"]), (&json!(2), &json!(null)));
    let upload = |body: &'static str| upload_request(&app, "edge").raw("text/yaml", body).send();
    assert_eq!(upload("a: 2\n").await.ok(200)["version"], 2);
    let reverted = upload("a: 1\n").await.ok(201);
    assert_eq!((&reverted["version"], &reverted["same_bytes_as"]), (&json!(3), &json!(1)));
    assert_eq!(upload("a: 1\n").await.ok(200)["version"], 3);
    let configuration = app.get("/configurations/edge").await.ok(200);
    assert_eq!(configuration["newest"], 3);
    let numbers: Vec<&Value> =
        configuration["versions"].as_array().unwrap().iter().map(|version| &version["version"]).collect();
    assert_eq!(numbers, [3, 2, 1]);
    let with_files = app.get("/configurations/edge/versions/3").await.ok(200);
    assert_eq!(with_files["files"][0]["body"], "a: 1\n");
    let group = json!({"selector": "*", "configuration": {"name": "edge"}});
    let group = app.write(Method::PUT, "/groups/all").json(&group).send().await;
    assert_eq!(group.ok(201)["configuration"]["version"], 3);
    let put = app.write(Method::PUT, "/configurations/other").raw("text/yaml", "a: 1\n").send().await;
    assert_eq!(put.ok(201)["hash"], reverted["hash"]);
}

#[tokio::test]
async fn concurrent_identical_uploads_create_one_version() {
    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    app.upload_version("edge", "a: 2\n").await;
    let upload = || upload_request(&app, "edge").raw("text/yaml", "a: 1\n").send();
    let (one, other) = tokio::join!(upload(), upload());
    let mut statuses = [one.status.as_u16(), other.status.as_u16()];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 201]);
    assert_eq!((one.json()["version"].clone(), other.json()["version"].clone()), (json!(3), json!(3)));
}

#[tokio::test]
async fn replay_returns_the_original_response() {
    let app = TestApp::new();
    let upload =
        |body: &'static str| upload_request(&app, "edge").header("idempotency-key", "k1").raw("text/yaml", body).send();
    let first = upload("a: 1\n").await;
    assert_eq!(first.status, 201);
    app.upload_version("edge", "a: 2\n").await;
    let second = upload("a: 1\n").await;
    assert_eq!((second.status, second.json()), (first.status, first.json()));
    upload("a: 3\n").await.problem(409, "idempotency_key_reused");
}

#[tokio::test]
async fn size_limit_is_exactly_one_mebibyte() {
    let app = TestApp::new();
    let largest = format!("a: {}\n", "x".repeat(1024 * 1024 - 4));
    assert_eq!(largest.len(), 1024 * 1024);
    upload_request(&app, "big").raw("text/yaml", largest.clone()).send().await.ok(201);
    let with_files = app.get("/configurations/big/versions/1").await.ok(200);
    assert_eq!(with_files["files"][0]["body"], largest);
    let larger = format!("{largest} ");
    upload_request(&app, "big").raw("text/yaml", larger).send().await.problem(413, "payload_too_large");
}

#[tokio::test]
async fn invalid_names_files_and_types_are_rejected() {
    let app = TestApp::new();
    for name in ["Edge", "-x", "a%2Fb", &"x".repeat(64)] {
        upload_request(&app, name).raw("text/yaml", YAML).send().await.problem(422, "validation_failed");
    }
    for files in [
        json!([{"name": "a", "body": "1"}, {"name": "a", "body": "2"}]),
        json!([{"name": "a"}]),
        json!([{"name": "a", "body": "1", "body_base64": "MQ=="}]),
        json!([{"name": "a", "body_base64": "*"}]),
    ] {
        upload_request(&app, "edge").json(&json!({"files": files})).send().await.problem(422, "validation_failed");
    }
    upload_request(&app, "edge").raw("text/html", YAML).send().await.problem(415, "unsupported_media_type");
    let long_comment = json!({"files": [{"name": "", "body": "a: 1"}], "comment": "x".repeat(513)});
    upload_request(&app, "edge").json(&long_comment).send().await.problem(422, "validation_failed");
}

#[tokio::test]
async fn unknown_resources_are_404_and_lists_are_paginated() {
    let app = TestApp::new();
    app.get("/configurations/none").await.problem(404, "configuration_not_found");
    for name in ["b", "a", "c"] {
        app.upload_version(name, "a: 1\n").await;
    }
    app.get("/configurations/a/versions/2").await.problem(404, "version_not_found");
    app.get("/configurations/a/versions/x").await.problem(400, "invalid_parameter");
    let first = app.get("/configurations?limit=2").await.ok(200);
    let names = |list: &Value| -> Vec<String> {
        let items = list["items"].as_array().unwrap();
        items.iter().map(|item| item["name"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(names(&first), ["a", "b"]);
    assert_eq!(first["items"][0]["newest"], 1);
    let token = first["continue"].as_str().unwrap();
    let second = app.get(&format!("/configurations?limit=2&continue={token}")).await.ok(200);
    assert_eq!(names(&second), ["c"]);
    assert_eq!(second["continue"], Value::Null);
    app.get(&format!("/groups?continue={token}")).await.problem(400, "continue_invalid");
    app.upload_version("a", "a: 2\n").await;
    let newest = app.get("/configurations/a?limit=1").await.ok(200);
    let token = newest["continue"].as_str().unwrap();
    let older = app.get(&format!("/configurations/a?limit=1&continue={token}")).await.ok(200);
    assert_eq!(older["versions"][0]["version"], 1);
    app.get(&format!("/configurations/b?continue={token}")).await.problem(400, "continue_invalid");
}

#[tokio::test]
async fn failed_preconditions_create_no_version() {
    let app = TestApp::new();
    let upload_with = |header: &'static str, value: &str, body: &'static str| {
        upload_request(&app, "edge").header(header, value).raw("text/yaml", body).send()
    };
    upload_with("if-match", "*", YAML).await.problem(412, "precondition_failed");
    upload_with("if-match", "\"1\"", YAML).await.problem(412, "precondition_failed");
    let first = upload_with("if-none-match", "*", YAML).await;
    first.ok(201);
    assert_eq!(first.header("etag"), "\"1\"");
    assert_eq!(app.get("/configurations/edge").await.header("etag"), "\"1\"");
    for body in [YAML, "a: 1\n"] {
        upload_with("if-none-match", "*", body).await.problem(412, "precondition_failed");
    }
    let second = upload_with("if-match", "\"1\"", "a: 1\n").await;
    second.ok(201);
    assert_eq!(second.header("etag"), "\"2\"");
    upload_with("if-match", "\"1\"", "a: 2\n").await.problem(412, "precondition_failed");
    let put = |tag: &'static str| {
        let put = app.write(Method::PUT, "/configurations/edge");
        put.header("if-match", tag).raw("text/yaml", "a: 2\n").send()
    };
    put("\"1\"").await.problem(412, "precondition_failed");
    put("\"4294967296\"").await.problem(412, "precondition_failed");
    put("2").await.problem(400, "invalid_parameter");
    assert_eq!(put("*").await.ok(201)["version"], 3);
    let old = upload_with("if-match", "\"3\"", YAML).await;
    assert_eq!(old.ok(201)["version"], 4, "old content gets a new number");
    assert_eq!(old.header("etag"), "\"4\"");
    upload_with("if-match", "\"3\"", YAML).await.problem(412, "precondition_failed");
}

#[tokio::test]
async fn differences_of_two_versions_are_shown_by_file() {
    let app = TestApp::new();
    let files = |body: &str| json!({"files": [{"name": "a.yaml", "body": body}, {"name": "b", "body": "x: 1\n"}]});
    for body in ["password: one\n", "password: two\n"] {
        upload_request(&app, "edge").json(&files(body)).send().await.ok(201);
    }
    let diff = app.get("/configurations/edge/diff?from=1&to=2").await.ok(200);
    assert_eq!(
        diff,
        json!({
            "name": "edge",
            "from": 1,
            "redacted": true,
            "to": 2,
            "files": [
                {
                    "name": "a.yaml",
                    "change": "changed",
                    "diff": "--- edge@1/a.yaml\n+++ edge@2/a.yaml\n@@ -1 +1 @@\n-password: \"[REDACTED]\"\n\
                             +password: \"[REDACTED] (new)\"\n",
                    "omitted": null,
                    "only_secrets": true,
                    "from_content_type": "text/yaml",
                    "to_content_type": "text/yaml",
                },
                {
                    "name": "b",
                    "change": "same",
                    "diff": "",
                    "omitted": null,
                    "only_secrets": false,
                    "from_content_type": "text/yaml",
                    "to_content_type": "text/yaml",
                },
            ],
        })
    );
    let same = app.get("/configurations/edge/diff?from=newest&to=2").await.ok(200);
    assert_eq!((&same["from"], &same["files"][0]["change"]), (&json!(2), &json!("same")));
    for (query, pointer) in
        [("", "/query/from"), ("?from=1", "/query/to"), ("?from=x&to=1", "/query/from"), ("?from=1&to=-1", "/query/to")]
    {
        let problem = app.get(&format!("/configurations/edge/diff{query}")).await;
        let problem = problem.problem(400, "invalid_parameter");
        assert_eq!(problem["errors"][0]["pointer"], pointer);
    }
    app.get("/configurations/edge/diff?from=1&to=3").await.problem(404, "version_not_found");
    app.get("/configurations/none/diff?from=1&to=2").await.problem(404, "configuration_not_found");
}
