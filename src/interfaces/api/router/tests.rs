//! Tests of authorization, limits and common response headers.

use std::collections::BTreeSet;

use ampora_fleet::records::Role;
use ampora_time::DeadlineTime;
use http::Method;

use super::{Access, routes};
use crate::http::backend::{NodeHealth, ProposeError, SubsystemHealth, SubsystemState};
use crate::http::route::Route;
use crate::http::settings::{Limits, Settings};
use crate::testing::TestApp;

mod refusals;

/// Replaces the parameters of a path with sample values.
fn sample_path(path: &str) -> String {
    path.replace("{uid}", "00000000-0000-0000-0000-000000000001")
        .replace("{name}", "edge")
        .replace("{version}", "1")
        .replace("{id}", "1")
        .replace("{kind}", "client")
        .replace("{platform}", "linux-amd64")
}

#[tokio::test]
async fn every_route_requires_a_role_unless_it_is_public() {
    let app = TestApp::new();
    let mut open = BTreeSet::new();
    for route in routes() {
        let path = sample_path(route.endpoint.path);
        let anonymous = app.request(route.endpoint.method.clone(), &path).send().await;
        match route.access {
            Access::Open => {
                let status = if route.endpoint.method == Method::GET { 200 } else { 415 };
                assert_eq!(anonymous.status, status, "{path}");
                open.insert(route.endpoint.path);
            }
            Access::Needs(role) => {
                anonymous.problem(401, "unauthenticated");
                let roles = [("viewer", Role::Viewer), ("operator", Role::Operator), ("admin", Role::Admin)];
                for (name, own_role) in roles {
                    let response = app.request(route.endpoint.method.clone(), &path).role(name).send().await;
                    if own_role < role {
                        response.problem(403, "forbidden");
                    } else {
                        let status = response.status.as_u16();
                        assert!(![401, 403].contains(&status), "{name} {path}: {status}");
                    }
                }
            }
        }
    }
    assert_eq!(
        open.into_iter().collect::<Vec<_>>(),
        [
            "/api/docs",
            "/api/v1/openapi.json",
            "/api/v1/session",
            "/api/v1/session/provider",
            "/api/v1/session/tokens",
            "/health/live",
            "/health/ready",
            "/health/startup",
            "/metrics"
        ]
    );
}

#[tokio::test]
async fn each_route_requires_the_expected_role() {
    for route in routes() {
        let admin_paths = [
            "/api/v1/audit",
            "/api/v1/regions/invitations",
            "/api/v1/cluster/join-tokens",
            "/api/v1/cluster/backups",
            "/api/v1/people",
            "/api/v1/role-bindings",
            "/api/v1/tokens",
            "/api/v1/secrets-key/",
            "/api/v1/notifications",
            "/api/v1/enrollment-tokens",
            "/api/v1/enrollment-rules",
        ];
        let area = route.endpoint.path.split('/').nth(3).unwrap_or_default();
        let changes_cluster = ["authorities", "cluster", "packages", "policies", "regions", "teams"].contains(&area)
            && route.endpoint.method != Method::GET;
        let is_admin_path = admin_paths.iter().any(|path| route.endpoint.path.starts_with(path));
        let required = if route.endpoint.path.starts_with("/api/v1/session") {
            Role::Viewer
        } else if route.endpoint.path == "/api/v1/enrollment-tokens" && route.endpoint.method == Method::POST
            || route.endpoint.path == "/api/v1/agents/{uid}/logs"
            || route.endpoint.path.starts_with("/api/v1/samples/{id}/")
        {
            Role::Operator
        } else if is_admin_path || changes_cluster {
            Role::Admin
        } else if route.endpoint.method == Method::GET
            || ["/api/v1/configurations/check", "/api/v1/starters/combine"].contains(&route.endpoint.path)
        {
            // These two are read-only; they use POST because their input does not fit in a URL.
            Role::Viewer
        } else {
            Role::Operator
        };
        if route.access != Access::Open {
            let (method, path) = (&route.endpoint.method, route.endpoint.path);
            assert_eq!(route.access, Access::Needs(required), "{method} {path}");
        }
    }
}

#[tokio::test]
async fn tokens_that_are_unknown_expired_or_malformed_are_refused_with_a_challenge() {
    let app = TestApp::new();
    app.add_token("old", Role::Admin, Some(DeadlineTime::from_ms(4_999)));
    app.add_token("young", Role::Viewer, Some(DeadlineTime::from_ms(5_001)));
    let path = "/api/v1/agents";
    for credentials in ["Bearer amp_nobody", "Bearer amp_old", "Bearer viewer", "Basic amp_viewer", "amp_viewer", ""] {
        let response = app.request(Method::GET, path).header("authorization", credentials).send().await;
        response.problem(401, "unauthenticated");
        assert!(response.header("www-authenticate").starts_with("Bearer "), "{credentials}");
    }
    for credentials in ["Bearer amp_young", "bearer amp_viewer", "Bearer  amp_viewer"] {
        let response = app.request(Method::GET, path).header("authorization", credentials).send().await;
        response.ok(200);
    }
}

#[tokio::test]
async fn unknown_paths_and_methods_are_revealed_only_after_authentication() {
    let app = TestApp::new();
    app.get("/nothing").await.problem(404, "not_found");
    app.get("/agents/").await.problem(404, "not_found");
    app.request(Method::GET, "/api/nothing").send().await.problem(401, "unauthenticated");
    let response = app.write(Method::POST, "/groups/edge").send().await;
    response.problem(405, "method_not_allowed");
    let allow = response.header("allow");
    for method in ["GET", "PUT", "DELETE"] {
        assert!(allow.contains(method), "{allow}");
    }
    app.request(Method::POST, "/metrics").send().await.problem(405, "method_not_allowed");
    app.request(Method::POST, "/api/v1/agents").send().await.problem(401, "unauthenticated");
}

#[tokio::test]
async fn valid_request_id_is_echoed_and_invalid_one_is_replaced() {
    let app = TestApp::new();
    let get = |id: String| app.request(Method::GET, "/health/live").header("x-request-id", &id).send();
    assert_eq!(get("abc-1.2:3".to_owned()).await.header("x-request-id"), "abc-1.2:3");
    for invalid in ["a b".to_owned(), "x".repeat(65), "\"".to_owned()] {
        let response = get(invalid.clone()).await;
        let generated = response.header("x-request-id");
        assert_ne!(generated, invalid);
        assert_eq!(generated.len(), 32);
    }
}

#[tokio::test]
async fn long_uris_large_bodies_and_excess_requests_are_rejected() {
    let app = TestApp::with(Settings {
        limits: Limits { uri_bytes: 100, body_bytes: 50, ..Limits::default() },
        ..Settings::default()
    });
    app.get(&format!("/agents?text={}", "x".repeat(100))).await.problem(414, "uri_too_long");
    let response = app.write(Method::POST, "/dispatches").raw("application/json", "x".repeat(51)).send().await;
    response.problem(413, "payload_too_large");
    let chunks = futures_util::stream::iter([Ok::<_, std::io::Error>("x".repeat(40)), Ok("x".repeat(40))]);
    let body = axum::body::Body::from_stream(chunks);
    let response = app.write(Method::POST, "/dispatches").raw("application/json", body).send().await;
    response.problem(413, "payload_too_large");

    let busy =
        TestApp::with(Settings { limits: Limits { concurrent_calls: 0, ..Limits::default() }, ..Settings::default() });
    let response = busy.get("/agents").await;
    assert_eq!(response.problem(503, "overloaded")["retryable"], true);
    assert_eq!(response.header("retry-after"), "1");
    busy.request(Method::GET, "/health/ready").send().await.ok(200);
    let anonymous = busy.request(Method::GET, "/api/v1/agents").send().await;
    anonymous.problem(401, "unauthenticated");
}

#[tokio::test]
async fn stalled_body_times_out() {
    let app = TestApp::with(Settings {
        limits: Limits { body_timeout: std::time::Duration::from_millis(1), ..Limits::default() },
        ..Settings::default()
    });
    let body = axum::body::Body::from_stream(futures_util::stream::pending::<Result<String, std::io::Error>>());
    let response = app.write(Method::POST, "/dispatches").raw("application/json", body).send().await;
    response.problem(408, "request_timeout");
}

#[tokio::test]
async fn api_root_paths_redirect_to_the_api_documentation() {
    let app = TestApp::new();
    for path in super::DOCS_REDIRECTS {
        let response = app.request(Method::GET, path).send().await;
        assert_eq!(response.status, 307, "{path}");
        assert_eq!(response.header("location"), "/api/docs", "{path}");
    }
    let other = app.request(Method::GET, "/api/v2").send().await;
    other.problem(401, "unauthenticated");
}

fn no_leader() -> ProposeError {
    ProposeError::NotLeader { hint: None, why: "1 of 3 voters is in reach, 2 are needed".to_owned() }
}

#[tokio::test]
async fn each_proposal_error_has_its_code() {
    let app = TestApp::new();
    let body = serde_json::json!({"selector": "*"});
    for (error, status, code, effect) in [
        (no_leader(), 503, "not_leader", "no"),
        (ProposeError::Overloaded, 503, "overloaded", "no"),
        (ProposeError::OutcomeUnknown, 504, "outcome_unknown", "unknown"),
        (ProposeError::Stopped, 503, "node_stopping", "no"),
        (ProposeError::Unavailable("no quorum".to_owned()), 503, "unavailable", "no"),
    ] {
        app.set_error(Some(error));
        let response = app.write(Method::PUT, "/groups/edge").json(&body).send().await;
        let problem = response.problem(status, code);
        assert_eq!(problem["may_have_taken_effect"], effect);
        assert_eq!(problem["retryable"], true);
    }
}

#[tokio::test]
async fn encoded_body_is_rejected() {
    let app = TestApp::new();
    for method in [Method::PUT, Method::DELETE] {
        let response = app
            .write(method, "/groups/edge")
            .header("content-encoding", "gzip")
            .raw("application/json", "{}")
            .send()
            .await;
        response.problem(415, "unsupported_media_type");
        assert_eq!(response.header("accept-encoding"), "identity");
    }
}

#[tokio::test]
async fn malformed_requests_are_rejected_with_the_error_location() {
    let app = TestApp::new();
    let response = app.write(Method::PUT, "/groups/edge").raw("application/json", "{\n  \"selector\": }").send().await;
    let problem = response.problem(400, "invalid_json");
    assert_eq!((&problem["errors"][0]["line"], &problem["errors"][0]["column"]), (&2.into(), &15.into()));
    let response = app.write(Method::PUT, "/groups/edge").raw("application/json", "{\n  \"selectr\": 1}").send().await;
    let problem = response.problem(422, "validation_failed");
    assert_eq!(problem["errors"][0]["line"], 2);
    let response = app.write(Method::PUT, "/groups/edge").raw("text/plain", "{}").send().await;
    response.problem(415, "unsupported_media_type");
    let deep = format!("{{\"action\": {{\"custom_message\": {}{}}}}}", "[".repeat(1000), "]".repeat(1000));
    let response = app.write(Method::POST, "/dispatches").raw("application/json", deep).send().await;
    response.problem(422, "validation_failed");
    let response = app.write(Method::PUT, "/groups/edge").raw("application/json", "[\"*\"]").send().await;
    response.problem(422, "validation_failed");
    let long = "k".repeat(129);
    let response = app
        .write(Method::PUT, "/groups/edge")
        .header("idempotency-key", &long)
        .raw("application/json", "{}")
        .send()
        .await;
    response.problem(400, "idempotency_key_invalid");
    let problem = app.get("/agents?limt=5").await.problem(400, "invalid_parameter");
    assert_eq!(problem["errors"][0]["pointer"], "/query");
    let problem = app.get("/agents?limit=0").await.problem(400, "invalid_parameter");
    assert_eq!(problem["errors"][0]["pointer"], "/query/limit");
    let problem = app.get("/agents?continue=AAAA").await.problem(400, "continue_invalid");
    assert_eq!(problem["errors"][0]["pointer"], "/query/continue");
}

#[tokio::test]
async fn no_route_ignores_a_query_parameter() {
    let app = TestApp::new();
    for route in routes().into_iter().filter(|route| route.access != Access::Open) {
        let parameter = if route.endpoint.query.is_some() { "unknown" } else { "dry_run" };
        let path = format!("{}?{parameter}=true", sample_path(route.endpoint.path));
        let response = app.request(route.endpoint.method.clone(), &path).role("admin").send().await;
        assert_eq!(response.status, 400, "{} {path}", route.endpoint.method);
        response.problem(400, "invalid_parameter");
    }
}

#[tokio::test]
async fn no_write_ignores_a_body() {
    let app = TestApp::new();
    let is_write = |route: &Route| route.headers.contains(&"Idempotency-Key");
    for route in routes().into_iter().filter(|route| is_write(route) && !route.takes_body()) {
        let path = sample_path(route.endpoint.path);
        let request = || app.request(route.endpoint.method.clone(), &path).role("admin");
        let refused = request().json(&serde_json::json!({"dry_run": true})).send().await;
        assert_eq!(refused.status, 422, "{} {path}", route.endpoint.method);
        let detail = refused.problem(422, "validation_failed")["detail"].to_string();
        assert!(detail.contains("takes no body"), "{path}: {detail}");
    }
    let empty = app.write(Method::POST, "/groups/edge/rollback").json(&serde_json::json!({})).send().await;
    empty.problem(404, "group_not_found");
}

#[tokio::test]
async fn readiness_lists_subsystems_and_tolerates_degraded_ones() {
    let app = TestApp::new();
    let get = |path: &'static str| app.request(Method::GET, path).send();
    assert_eq!(get("/health/live").await.ok(200)["status"], "ok");
    let mut health = NodeHealth {
        started: true,
        raft: SubsystemHealth::ok(),
        storage: SubsystemHealth::ok(),
        history: SubsystemHealth { state: SubsystemState::Degraded, reason: "postgres is down".to_owned() },
        opamp: SubsystemHealth::ok(),
        postgres_address: Some("db.internal:5432/ampora".into()),
    };
    app.set_health(health.clone());
    let ready = get("/health/ready").await.ok(200);
    assert_eq!(ready["status"], "degraded");
    assert_eq!(ready["subsystems"]["history"]["reason"], "postgres is down");
    for subsystem in ["raft", "storage", "opamp"] {
        assert_eq!(ready["subsystems"][subsystem]["status"], "ok");
    }
    let full_reason = "Postgres at db.internal:5432/ampora rejected the login: no user \"ann\"";
    health.history.reason = full_reason.to_owned();
    app.set_health(health.clone());
    let ready = get("/health/ready").await.ok(200);
    let anonymized = "Postgres at … rejected the login: no user \"…\"";
    assert_eq!(ready["subsystems"]["history"]["reason"], anonymized);
    let detailed = app.request(Method::GET, "/health/ready").role("viewer").send();
    let detailed = detailed.await.ok(200);
    assert_eq!(detailed["subsystems"]["history"]["reason"], full_reason);
    health.raft = SubsystemHealth { state: SubsystemState::Failed, reason: "the log is broken".to_owned() };
    app.set_health(health.clone());
    let response = get("/health/ready").await;
    assert_eq!(response.ok(503)["subsystems"]["raft"]["status"], "failed");
    assert_eq!(response.header("content-type"), "application/json");
    get("/health/startup").await.ok(200);
    health.started = false;
    app.set_health(health);
    assert_eq!(get("/health/startup").await.ok(503)["status"], "starting");
    let metrics = get("/metrics").await;
    assert_eq!(metrics.header("content-type"), "text/plain; version=0.0.4");
    assert!(metrics.body.starts_with(b"# HELP"));
}

#[tokio::test]
async fn cluster_endpoint_lists_the_nodes() {
    let app = TestApp::new();
    app.add_agent(1, &[]);
    let body = app.get("/cluster").await.ok(200);
    assert_eq!(body["cluster_id"], format!("{:032x}", 0xa1));
    assert_eq!((&body["node_id"], &body["leader_id"], &body["term"]), (&1.into(), &1.into(), &3.into()));
    assert_eq!(body["quorum"], true);
    assert!(body["applied_index"].as_u64().unwrap() > 0);
    let node = &body["nodes"][0];
    assert_eq!(node["id"], 1);
    assert_eq!(node["name"], "node-one");
    assert_eq!(node["role"], "voter");
    assert_eq!(node["live"], true);
    assert_eq!(node["version"], "1.2.3");
    assert_eq!(node["sessions"], 1);
    assert_eq!(node["opamp_address"], "127.0.0.1:4320");
    assert_eq!(node["admin_address"], "127.0.0.1:4321");
    assert_eq!(node["lag"], 0);
}

#[tokio::test]
async fn reads_report_freshness_and_can_be_consistent() {
    let app = TestApp::new();
    let local = app.get("/agents").await;
    assert_eq!(local.status, 200);
    assert_eq!(local.header("ampora-leader-contact-ms"), "0");
    assert_ne!(local.header("ampora-applied-index"), "");
    let consistent = app.get("/agents?consistent=true&limit=5").await;
    assert_eq!(consistent.status, 200);
    let wrong = app.get("/agents?consistent=perhaps").await;
    assert_eq!(wrong.problem(400, "invalid_parameter")["errors"][0]["pointer"], "/query/consistent");
    app.set_error(Some(no_leader()));
    let refused = app.get("/agents?consistent=true").await;
    assert_eq!(refused.problem(503, "not_leader")["may_have_taken_effect"], "no");
    assert_eq!(app.get("/agents?consistent=false").await.status, 200);
}
