//! Puts a secret in every field that agents or operators control, and checks that viewers never see
//! it.

use std::sync::Arc;

use ampora_fleet::records::{AgentUpdate, CapabilityNames, ConfigStatus, Health, LabelFields};
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_storage_history::event::{EventKind, StreamId};
use ampora_storage_history::query::{Item, Position};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::router::openapi;
use crate::testing::{TestApp, WALL_TIME};

const SECRET: &str = "S3CRETx9";

/// Creates a test API and an agent whose text fields all contain the secret.
async fn app() -> (TestApp, InstanceUid) {
    let app = TestApp::new();
    let error = format!("refused: password={SECRET}");
    let labels = [("env", "prod"), ("db.password", SECRET), ("source", &*format!("http://u:{SECRET}@h/"))];
    let uid = app.add_agent(1, &labels);
    app.enroll(uid, &[("proxy_password", SECRET)]);
    let labels = json!({"license_key": SECRET, "team": format!("token={SECRET}")});
    let put = app.write(Method::PUT, &format!("/agents/{uid}/labels"));
    put.json(&labels).send().await.ok(200);
    let document = format!("a: 1\napi: {{key: {SECRET}}}\n# password: {SECRET}\n");
    for text in [document.clone(), format!("{document}b: 2\n")] {
        let post = app.write(Method::POST, "/configurations/edge/versions");
        let form = json!({"files": [{"name": "a", "content_type": "text/yaml", "body": text}], "comment": error});
        post.json(&form).send().await.ok(201);
    }
    app.write(Method::PUT, "/secrets/edge").json(&json!({"value": SECRET})).send().await.ok(201);
    let team = app.request(Method::PUT, "/api/v1/teams/edge").role("admin");
    team.json(&json!({"description": error})).send().await.ok(201);
    let version = app.get("/configurations/edge/versions/2").await.ok(200);
    let group = json!({
        "selector": format!("env=prod, db.password={SECRET}"),
        "configuration": {"name": "edge"},
        "plan": "all-at-once",
        "max_affected": 10,
        "variables": {"site": SECRET},
    });
    let first = json!({"name": "edge", "version": 1});
    app.set_group("edge", json!({"selector": "env=none", "configuration": first})).await;
    let put = app.write(Method::PUT, &format!("/groups/edge?comment=password%3D{SECRET}"));
    assert!(put.json(&group).send().await.status.is_success());
    let hash = version["hash"].as_str().unwrap();
    app.report_config(uid, hash, ConfigStatus::Failed, &error);
    report_secret(&app, uid, &error, &document);
    let kinds = [EventKind::Description, EventKind::Health, EventKind::ConfigStatus];
    let items = (1..).zip(kinds).map(|(seq, kind)| Item {
        position: Position { at: WALL_TIME, stream: StreamId(9), seq },
        node: NodeId(1),
        fence: Fence(1),
        kind,
        body: json!({"name": error, "labels": {"api_key": SECRET}, "error": error}).to_string(),
    });
    app.set_history(uid, items.collect());
    let target = json!({"selector": format!("db.password={SECRET}")});
    let message = json!({"capability": error, "type": error, "data_base64": ""});
    let form = json!({"action": {"custom_message": message}, "target": target});
    let post = app.write(Method::POST, "/dispatches");
    post.json(&form).send().await.ok(202);
    request_change(&app).await;
    let policy =
        json!({"expression": format!("group.selector == 'password={SECRET}'"), "message": error, "mode": "warn"});
    app.request(Method::PUT, "/api/v1/policies/edge").role("admin").json(&policy).send().await.ok(201);
    (app, uid)
}

/// Opens a change request with the secret in its comment, its selector, its variables and its files.
async fn request_change(app: &TestApp) {
    app.set_group("guarded", json!({"selector": "env=none", "approval": "always"})).await;
    let group = json!({
        "selector": format!("env=none, db.password={SECRET}"),
        "configuration": {"name": "edge"},
        "variables": {"site": SECRET},
    });
    let put = app.write(Method::PUT, &format!("/groups/guarded?comment=password%3D{SECRET}"));
    put.json(&group).send().await.ok(202);
}

/// Reports the secret in the agent's health, configuration and components.
fn report_secret(app: &TestApp, uid: InstanceUid, error: &str, document: &str) {
    let tree = json!({
        "healthy": false, "status": error, "last_error": error, "start_time": null, "status_time": null,
        "components": {}, "attributes": {"api_key": SECRET},
    });
    let stored = Arc::clone(&app.memory.view().fleet.agent(uid).unwrap().description);
    let mut description = stored.unpack();
    description.labels.push(LabelFields::cut(format!("zone://u:{SECRET}@h/").into()));
    let description = description.pack();
    app.report(
        uid,
        AgentUpdate {
            description: Some(Arc::new(description)),
            health: Some(Health { body: Some(app.store_json(tree)), ..Health::new(false, error, error) }),
            effective: Some(app.store_files(&[(&format!("http://u:{SECRET}@h/c.yaml"), document)])),
            components_hash: Some(vec![1]),
            components: Some(app.store_json(json!({"receivers": {"note": error}}))),
            custom_capabilities: Some(CapabilityNames { names: Box::new([Arc::from(error)]), has_more: false }),
            ..AgentUpdate::default()
        },
    );
}

/// Gives the group `edge` the sample `1`.
fn open_sample(app: &TestApp) {
    use ampora_fleet::proposal::{Edit, PutGroup, TakeSample};
    let (id, group, signal, node) =
        ("1".into(), Arc::<str>::from("edge"), ampora_flow::Signal::Logs, ampora_ids::NodeId(1));
    let put = PutGroup { name: Arc::clone(&group), samples: Some(true), ..PutGroup::default() };
    app.apply(Edit::PutGroup(put).into());
    app.apply(TakeSample { id, group, signal, taps: Vec::new(), node, wanted_records: 1, seconds: 1 }.into());
}

/// Replaces the parameters of an OpenAPI path with values that exist in the fixture.
fn sample_path(app: &TestApp, path: &str, uid: InstanceUid) -> String {
    let view = app.memory.view();
    let rollout = view.fleet.rollouts(None).next();
    let rollout = rollout.unwrap().id.to_string();
    let request = view.fleet.change_requests(None).next().unwrap().id.to_string();
    let id = if path.contains("change-requests") {
        request.as_str()
    } else if path.contains("dispatches") || path.contains("samples") {
        "1"
    } else if path.contains("rollouts") {
        rollout.as_str()
    } else {
        "?"
    };
    let path = path
        .replace("packages/{name}/versions/{version}", "packages/otelcol/versions/0.1.0")
        .replace("{uid}", &uid.to_string())
        .replace("{name}", "edge")
        .replace("{version}", "1")
        .replace("{kind}", "client")
        .replace("{id}", id);
    assert!(!path.contains(['{', '?']), "add a test value for the parameter of {path}");
    path
}

#[tokio::test]
async fn no_endpoint_returns_a_secret_to_a_viewer() {
    let (app, uid) = app().await;
    open_sample(&app);
    app.add_package("otelcol@0.1.0", "linux-amd64");
    app.record_incidents();
    assert_ne!(app.get("/incidents").await.ok(200)["items"], json!([]));
    let document = openapi::document();
    let mut checked_count = 0;
    for (path, item) in document["paths"].as_object().unwrap() {
        let operation = &item["get"];
        let is_open = operation["x-open"] == true;
        if operation.is_null() || !is_open && operation["x-role"] != "viewer" {
            continue;
        }
        let mut paths = vec![sample_path(&app, path, uid)];
        if path.ends_with("/diff") {
            paths[0].push_str("?from=1&to=2");
        }
        if path == "/api/v1/agents" {
            paths.push(format!("{path}?at=2033-11-14T22:13:20.003Z"));
        }
        if path == "/api/v1/timeline" {
            paths.push(format!("{path}?agent={uid}"));
            paths.push(format!("{path}?kind=access"));
        }
        for path in paths {
            let response = app.request(Method::GET, &path).role("viewer").send().await;
            let text = String::from_utf8_lossy(&response.body);
            assert_eq!(response.status, 200, "{path}: {text}");
            assert!(!text.contains(SECRET), "{path}: {text}");
            checked_count += 1;
        }
    }
    assert!(checked_count > 20, "{checked_count}");
}

#[tokio::test]
async fn a_viewers_dry_run_of_labels_answers_with_the_redacted_agent() {
    let (app, uid) = app().await;
    for (role, has_secret) in [("viewer", false), ("operator", true)] {
        let put = app.request(Method::PUT, &format!("/api/v1/agents/{uid}/labels?dry_run=true")).role(role);
        let agent = put.json(&json!({"ring": "canary"})).send().await.ok(200).to_string();
        assert_eq!(agent.contains(SECRET), has_secret, "{agent}");
    }
}

#[tokio::test]
async fn viewers_get_no_exact_size_of_a_file_with_a_secret() {
    let (app, _) = app().await;
    let listed_size = async |role| {
        let request = app.request(Method::GET, "/api/v1/configurations/edge").role(role);
        request.send().await.ok(200)["versions"][0]["files"][0]["size"].clone()
    };
    assert!(listed_size("viewer").await.is_null() && listed_size("operator").await.is_number());
    let file = &app.get("/configurations/edge/versions/1").await.ok(200)["files"][0];
    assert_eq!(file["size"], file["body"].as_str().unwrap().len());
}

#[tokio::test]
async fn viewers_cannot_probe_secret_labels_with_selectors() {
    let (app, _) = app().await;
    let group = json!({"selector": "db.password=~S*"});
    let path = "/api/v1/agents?selector=db.password%3D~S*";
    app.request(Method::GET, path).role("viewer").send().await.problem(403, "forbidden");
    app.request(Method::GET, path).role("operator").send().await.ok(200);
    app.dry_run_of_group("edge", "viewer", &group).await.problem(403, "forbidden");
    app.dry_run_of_group("edge", "operator", &group).await.ok(200);
}

#[tokio::test]
async fn raw_version_reads_require_an_operator_and_are_audited() {
    let (app, _) = app().await;
    let records = async || -> Vec<Value> {
        let path = "/api/v1/audit?action=configuration.read_raw";
        let response = app.request(Method::GET, path).role("admin").send().await.ok(200);
        response["items"].as_array().unwrap().clone()
    };
    for path in ["/configurations/edge/versions/1?raw=true", "/configurations/edge/diff?from=1&to=2&raw=true"] {
        app.get(path).await.problem(403, "forbidden");
        let before = records().await.len();
        let request = app.request(Method::GET, &format!("/api/v1{path}"));
        let response = request.role("operator").send().await;
        assert_eq!(response.ok(200)["redacted"], false);
        assert!(String::from_utf8_lossy(&response.body).contains(SECRET));
        assert_eq!(records().await.len(), before + 1);
    }
    let newest = &records().await[0];
    assert_eq!(newest["target"], "edge");
    assert_eq!((&newest["after"]["version"], &newest["after"]["compared_with"]), (&json!(2), &json!(1)));
    let redacted = app.get("/configurations/edge/versions/1").await.ok(200);
    let post = app.write(Method::POST, "/configurations/edge/versions");
    let form = json!({"files": [{"name": "a", "content_type": "text/yaml", "body": redacted["files"][0]["body"]}]});
    let refused = post.json(&form).send().await;
    refused.problem(422, "validation_failed");
}

#[tokio::test]
async fn viewers_cannot_probe_redacted_values_with_previews_or_checks() {
    let (app, _) = app().await;
    for (selector, status) in
        [("source=~*u:S*", 403), ("env=prod,!(server.team=~*X)", 403), (r#""db.pa\ssword"=x"#, 403), ("env=~p*", 200)]
    {
        let preview = app.dry_run_of_group("edge", "viewer", &json!({"selector": selector})).await;
        assert_eq!(preview.status, status, "{selector}");
        let encoded: String = url::form_urlencoded::byte_serialize(selector.as_bytes()).collect();
        for (role, status) in [("viewer", status), ("operator", 200)] {
            let path = format!("/api/v1/configurations/check?selector={encoded}");
            let check = app.request(Method::POST, &path).role(role);
            let check = check.raw("text/yaml", "a: 1").send().await;
            assert_eq!(check.status, status, "{role}: {selector}");
        }
    }
}

#[tokio::test]
async fn an_upload_cannot_replace_a_secret_with_the_redaction_placeholder() {
    let (app, _) = app().await;
    for (name, value, status) in [("a", SECRET, 201), ("a", "[REDACTED]", 422), ("b", "[REDACTED]", 201)] {
        let post = app.write(Method::POST, &format!("/configurations/{name}/versions"));
        let body = format!("actions: [{{key: token, action: upsert, value: \"{value}\"}}]");
        assert_eq!(post.raw("text/yaml", body).send().await.status, status);
    }
}
