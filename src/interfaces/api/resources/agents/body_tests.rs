//! Tests of the endpoints that serve an agent's effective configuration, health tree and components.

use ampora_fleet::records::{self, AgentUpdate};
use ampora_proto::capabilities::agent::REPORTS_EFFECTIVE_CONFIG;
use axum::http::Method;
use serde_json::json;

use crate::testing::TestApp;

#[tokio::test]
async fn effective_configuration_is_redacted_or_reported_as_missing() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let path = format!("/agents/{uid}/effective-config");
    app.get(&path).await.problem(404, "not_reported");
    let hash = app.store_files(&[("", "a: 1\npassword: hunter2\n")]);
    app.report(uid, AgentUpdate { effective: Some(hash), ..AgentUpdate::default() });
    let body = app.get(&path).await.ok(200);
    let expected = json!({
        "hash": app.get(&format!("/agents/{uid}")).await.ok(200)["config"]["effective_hash"],
        "files": [{"name": "", "content_type": "text/yaml", "body": "a: 1\npassword: \"[REDACTED]\"\n"}],
        "redacted": true,
    });
    assert_eq!(body, expected);
    assert_ne!(body["hash"], hash.to_string(), "the plain hash would confirm a guess of the password");
    let raw = app.get(&format!("{path}?raw=true")).await;
    raw.problem(403, "forbidden");
    app.report(uid, AgentUpdate { effective: Some(ampora_ids::BodyHash([9; 32])), ..AgentUpdate::default() });
    app.get(&path).await.problem(503, "body_unavailable");
}

#[tokio::test]
async fn health_and_components_come_from_their_bodies() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    app.get(&format!("/agents/{uid}/health")).await.problem(404, "not_reported");
    app.get(&format!("/agents/{uid}/components")).await.problem(404, "not_reported");
    let child = json!({
        "healthy": true, "status": "", "last_error": "token=abc123", "start_time": null, "status_time": null,
        "components": {},
    });
    let tree = json!({
        "healthy": true, "status": "", "last_error": "", "start_time": null, "status_time": null,
        "components": {"p": child},
    });
    let components = json!({"receivers": {"components": {"otlp": {}}}});
    let health = |body| records::Health { body, ..records::Health::new(true, "ok", "") };
    app.report(
        uid,
        AgentUpdate { health: Some(health(None)), components_hash: Some(vec![1, 2]), ..AgentUpdate::default() },
    );
    let without_body = app.get(&format!("/agents/{uid}/health")).await.ok(200);
    assert_eq!(
        without_body,
        json!({"healthy": true, "status": "ok", "last_error": "", "start_time": null, "status_time": null, "components": {}})
    );
    let without_body = app.get(&format!("/agents/{uid}/components")).await.ok(200);
    assert_eq!(without_body, json!({"hash": "0102", "components": null}));
    app.report(
        uid,
        AgentUpdate {
            health: Some(health(Some(app.store_json(tree)))),
            components_hash: Some(vec![1, 2]),
            components: Some(app.store_json(components.clone())),
            ..AgentUpdate::default()
        },
    );
    let with_body = app.get(&format!("/agents/{uid}/health")).await.ok(200);
    assert_eq!(with_body["components"]["p"]["last_error"], "token=[REDACTED]");
    let with_body = app.get(&format!("/agents/{uid}/components")).await.ok(200);
    assert_eq!(with_body["components"], components);
}

#[tokio::test]
async fn only_an_admin_adopts_doubtful_values_and_the_read_is_audited() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let read = async |role, path: &str| app.request(Method::GET, &format!("/api/v1{path}")).role(role).send().await;
    let path = format!("/agents/{uid}/adoption");
    for (role, text, expected, audit_records) in [
        ("admin", "password: hunter2", r#"password: "${env:SECRET}""#, 0),
        ("operator", "dsn: tcp://db:9000", r#"dsn: "${env:SECRET}""#, 0),
        ("admin", "dsn: tcp://db:9000", "dsn: tcp://db:9000", 1),
    ] {
        app.report(uid, AgentUpdate { effective: Some(app.store_files(&[("", text)])), ..AgentUpdate::default() });
        assert_eq!(read(role, &path).await.ok(200)["files"][0]["body"], expected);
        let audit = read("admin", "/audit?action=agent.read_raw").await.ok(200);
        assert_eq!(audit["items"].as_array().unwrap().len(), audit_records, "{role}: {text}");
    }
}

#[tokio::test]
async fn adoption_warns_if_the_report_may_be_out_of_date() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let expect = async |reason: Option<&str>| {
        let warnings = app.get(&format!("/agents/{uid}/adoption")).await.ok(200)["warnings"].to_string();
        let is_expected = reason.map_or(!warnings.contains("out of date"), |reason| warnings.contains(reason));
        assert!(is_expected, "{reason:?}: {warnings}");
    };
    let effective = Some(app.store_files(&[("", "a: 1")]));
    app.report(uid, AgentUpdate { effective, capabilities: Some(REPORTS_EFFECTIVE_CONFIG), ..AgentUpdate::default() });
    expect(None).await;
    app.report_health(uid, "exited");
    expect(Some("unhealthy")).await;
    app.report_config(uid, "01", records::ConfigStatus::Applying, "");
    expect(Some("has not confirmed")).await;
    app.report_config(uid, "01", records::ConfigStatus::Failed, "no");
    expect(Some("has failed")).await;
    app.report(uid, AgentUpdate { capabilities: Some(1), ..AgentUpdate::default() });
    expect(Some("no longer reports")).await;
    app.release(uid, records::ReleaseReason::Goodbye);
    expect(Some("disconnected")).await;
}
