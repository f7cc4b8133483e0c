//! Tests of role bindings, and of the bearer JWTs that they accept.

use ampora_test_kit::TestProvider;
use axum::body::Body;
use http::{Method, Request};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::http::browser::Ingress;
use crate::http::extract::ClientAddr;
use crate::http::settings::Settings;
use crate::testing::{TestApp, TestRequest, WALL_TIME};

const SESSION: &str = "/api/v1/session";
const GITHUB: &str = "https://token.actions.githubusercontent.com";

/// Lets every job of project 7 read, and those of its branch `main` write.
async fn trust(app: &TestApp) -> TestProvider {
    let issuer = TestProvider::start();
    let binding = |claims, role| json!({"issuer": issuer.url, "audience": "fleet", "claims": claims, "role": role});
    app.put_binding("review", &binding(json!({"project_id": "7"}), "viewer")).await.ok(201);
    app.put_binding("deploy", &binding(json!({"project_id": "7", "ref": "main"}), "operator")).await.ok(201);
    issuer
}

fn job(branch: &str) -> Value {
    json!({"sub": format!("project:7:{branch}"), "aud": "fleet", "project_id": 7, "ref": branch})
}

fn with_jwt<'a>(app: &'a TestApp, jwt: &str, method: Method, path: &str) -> TestRequest<'a> {
    app.request(method, path).header("authorization", &format!("Bearer {jwt}"))
}

#[tokio::test]
async fn a_binding_is_created_replaced_and_deleted_with_audit_records() {
    let (app, provider) = TestApp::with_provider();
    let binding = |role| json!({"claims": {"groups": "ops"}, "role": role});
    assert_eq!(app.put_binding("ops", &binding("viewer")).await.ok(201)["issuer"], provider.url);
    for _ in 0..2 {
        app.put_binding("ops", &binding("operator")).await.ok(200);
    }
    let shown = app.as_admin(Method::GET, "/role-bindings/ops").send().await.ok(200);
    assert_eq!(shown["role"], "operator");
    assert_eq!(app.as_admin(Method::GET, "/role-bindings").send().await.ok(200)["items"], json!([shown]));
    assert_eq!(app.as_admin(Method::DELETE, "/role-bindings/ops").send().await.status, 204);
    for method in [Method::GET, Method::DELETE] {
        app.as_admin(method, "/role-bindings/ops").send().await.problem(404, "role_binding_not_found");
    }
    let records = app.as_admin(Method::GET, "/audit").send().await.ok(200);
    assert_eq!(records["items"].as_array().unwrap().len(), 3, "{records}");
}

#[tokio::test]
async fn a_binding_that_matches_strangers_or_nobody_is_refused() {
    let (app, _provider) = TestApp::with_provider();
    for (mut binding, pointer) in [
        (json!({"claims": {}}), "/claims"),
        (json!({"claims": {"email_verified": "true"}}), "/claims"),
        (json!({"claims": {"email": "*@example.com"}}), "/claims"),
        (json!({"claims": {"groups": ""}}), "/claims"),
        (json!({"issuer": GITHUB, "audience": "a", "claims": {"ref": "refs/heads/main", "workflow": "w"}}), "/claims"),
        (json!({"issuer": GITHUB, "claims": {"repository_id": "7"}}), "/audience"),
        (json!({"audience": TestProvider::CLIENT_ID, "claims": {"groups": "ops"}}), "/audience"),
        (json!({"issuer": "http://ci.example", "audience": "a", "claims": {"sub": "7"}}), "/issuer"),
    ] {
        binding["role"] = json!("viewer");
        let problem = app.put_binding("b", &binding).await.problem(422, "validation_failed");
        assert_eq!(problem["errors"][0]["pointer"], pointer, "{binding}");
    }
}

#[tokio::test]
async fn a_job_gets_the_highest_role_of_its_bindings_and_is_no_person() {
    let app = TestApp::new();
    let issuer = trust(&app).await;
    let (review, deploy) = (issuer.jwt(&job("topic")), issuer.jwt(&job("main")));
    let put = |jwt, path| with_jwt(&app, jwt, Method::PUT, path).json(&json!({"selector": "env=edge"})).send();
    put(&review, "/api/v1/groups/edge?dry_run=true").await.ok(200);
    put(&review, "/api/v1/groups/edge").await.problem(403, "forbidden");
    put(&deploy, "/api/v1/groups/edge").await.ok(201);
    let records = app.as_admin(Method::GET, "/audit?action=group.put").send().await.ok(200);
    assert_eq!([&records["items"][0]["actor"], &records["items"][0]["token_id"]], ["project:7:main", "binding:deploy"]);
    let session = with_jwt(&app, &deploy, Method::GET, SESSION).send().await.ok(200);
    assert_eq!([&session["via"], &session["person"]], [&json!("jwt"), &json!(null)]);
    with_jwt(&app, &deploy, Method::POST, "/api/v1/session/links").send().await.problem(403, "forbidden");
}

#[tokio::test]
async fn a_job_gets_the_team_of_its_binding() {
    let (app, issuer) = (TestApp::new(), TestProvider::start());
    let binding = json!({"issuer": issuer.url, "audience": "fleet", "claims": {"project_id": "7"}, "role": "operator", "team": "pay"});
    app.put_binding("deploy", &binding).await.problem(404, "team_not_found");
    app.as_admin(Method::PUT, "/teams/pay").json(&json!({})).send().await.ok(201);
    app.put_binding("deploy", &binding).await.ok(201);
    app.as_admin(Method::DELETE, "/teams/pay").send().await.problem(409, "team_in_use");
    let jwt = issuer.jwt(&job("main"));
    let put = with_jwt(&app, &jwt, Method::PUT, "/api/v1/groups/edge").json(&json!({"selector": "*"}));
    assert_eq!(put.send().await.ok(201)["team"], "pay");
}

#[tokio::test]
async fn other_jwts_are_refused_and_an_issuer_without_a_binding_is_never_called() {
    let (app, provider) = TestApp::with_provider();
    let (issuer, stranger) = (trust(&app).await, TestProvider::start());
    app.put_binding("people", &json!({"claims": {"project_id": "7"}, "role": "admin"})).await.ok(201);
    let other = json!({"issuer": issuer.url, "audience": "other", "claims": {"project_id": "8"}, "role": "admin"});
    app.put_binding("other", &other).await.ok(201);
    for jwt in [
        issuer.jwt(&json!({"aud": "fleet", "project_id": 8})),
        issuer.jwt(&json!({"aud": "other", "project_id": 7})),
        issuer.jwt(&json!({"aud": "fleet", "project_id": 7, "exp": 1})),
        stranger.jwt(&job("main")),
        stranger.jwt(&json!({"iss": issuer.url, "aud": "fleet", "project_id": 7})),
        provider.jwt(&json!({"project_id": 7})),
        "a.b.c".to_owned(),
    ] {
        with_jwt(&app, &jwt, Method::GET, SESSION).send().await.problem(401, "unauthenticated");
    }
    assert_eq!((stranger.key_fetches(), provider.key_fetches()), (0, 0));
}

#[tokio::test]
async fn an_issuer_that_is_down_is_not_blamed_on_the_job() {
    let app = TestApp::new();
    let issuer = trust(&app).await;
    issuer.set_down(true);
    with_jwt(&app, &issuer.jwt(&job("main")), Method::GET, SESSION).send().await.problem(502, "issuer_unavailable");
}

#[tokio::test]
async fn the_jwt_that_a_proxy_passes_on_does_not_replace_its_user() {
    let app = TestApp::with(Settings { proxy_auth: true, ..Settings::default() });
    let request = with_jwt(&app, "a.b.c", Method::GET, SESSION).header("x-forwarded-user", "Ada");
    assert_eq!(
        request.ingress(Ingress { is_tls: false, is_trusted_proxy: true }).send().await.ok(200)["person"],
        "ada"
    );
}

#[tokio::test]
async fn a_stream_ends_when_its_jwt_expires_or_its_binding_is_deleted() {
    for expires in [true, false] {
        let app = TestApp::new();
        let mut claims = job("topic");
        claims["exp"] = json!(WALL_TIME.as_ms() / 1_000 + 300);
        let issuer = trust(&app).await;
        let header = format!("Bearer {}", issuer.jwt(&claims));
        let request = Request::get("/api/v1/events").header("authorization", header).extension(ClientAddr::LOCAL);
        let response = app.router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), 200);
        if expires {
            app.advance_wall_time(360_000);
        } else {
            app.as_admin(Method::DELETE, "/role-bindings/review").send().await;
        }
        let end = tokio::time::timeout(ampora_test_kit::TIMEOUT, response.into_body().collect()).await;
        assert!(end.is_ok(), "the stream is still open");
    }
}
