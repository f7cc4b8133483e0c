//! Tests of signing in, through the router.

mod command_line;
mod provider;

use ampora_fleet::proposal::{DeleteToken, Proposal};
use ampora_fleet::records::Role;
use ampora_time::DeadlineTime;
use http::Method;
use serde_json::{Value, json};

use super::{LINK_LIFETIME_MS, SESSION_LIFETIME_MS};
use crate::http::backend::ProposeError;
use crate::http::browser::Ingress;
use crate::http::settings::Settings;
use crate::http::state::ANONYMOUS_WAITS_MAX;
use crate::testing::{TestApp, TestRequest, TestResponse};

const SESSION: &str = "/api/v1/session";
const LINKS: &str = "/api/v1/session/links";
const PROXY: Ingress = Ingress { is_tls: false, is_trusted_proxy: true };

fn cookie_from(response: &TestResponse) -> String {
    response.ok(200);
    response.header("set-cookie").split(';').next().unwrap().to_owned()
}

async fn post_session(app: &TestApp, body: &Value) -> TestResponse {
    app.request(Method::POST, SESSION).json(body).send().await
}

/// Signs in with the token of this name, and returns the session cookie.
async fn sign_in(app: &TestApp, name: &str) -> String {
    cookie_from(&post_session(app, &json!({"token": format!("amp_{name}")})).await)
}

/// Builds a same-origin request with the session cookie, as the dashboard would send it.
fn browser_request<'a>(app: &'a TestApp, cookie: &str, method: Method, path: &str) -> TestRequest<'a> {
    let cookies = format!("other=ä; {cookie}");
    app.request(method, path).header("cookie", &cookies).header("sec-fetch-site", "same-origin")
}

async fn is_signed_in(app: &TestApp, cookie: &str) -> bool {
    let status = browser_request(app, cookie, Method::GET, SESSION).send().await.status;
    assert!(status == 200 || status == 401, "{status}");
    status == 200
}

/// Creates a login link and returns the body that redeems it.
async fn create_link(app: &TestApp, cookie: &str) -> Value {
    let link = browser_request(app, cookie, Method::POST, LINKS).send().await.ok(201);
    json!({"code": link["url"].as_str().unwrap().split_once('#').unwrap().1})
}

#[tokio::test]
async fn a_session_has_the_role_of_its_token_until_the_user_signs_out() {
    let app = TestApp::new();
    let (first, other) = (sign_in(&app, "operator").await, sign_in(&app, "operator").await);
    let user = browser_request(&app, &first, Method::GET, SESSION).send().await.ok(200);
    assert_eq!(user["role"], "operator");
    assert_eq!(user["expires_at"], "2023-11-15T10:13:20.000Z");
    sign_in(&app, "admin").await;
    assert!(!is_signed_in(&app, &first.replace("operator", "admin")).await);
    let sign_out = browser_request(&app, &first, Method::DELETE, SESSION).send().await;
    assert!(sign_out.header("set-cookie").contains("Max-Age=0"));
    assert!(!is_signed_in(&app, &first).await);
    assert!(is_signed_in(&app, &other).await);
    assert_eq!(app.get("/timeline?kind=access").await.ok(200)["items"][0]["action"], "session.delete");
}

#[tokio::test]
async fn a_session_ends_after_twelve_hours_or_with_its_token() {
    let app = TestApp::new();
    app.add_token("brief", Role::Viewer, Some(DeadlineTime::from_ms(6_000)));
    let brief = sign_in(&app, "brief").await;
    let revoked = sign_in(&app, "viewer").await;
    let replaced = sign_in(&app, "operator").await;
    let lasting = sign_in(&app, "admin").await;
    app.apply(Proposal::DeleteToken(DeleteToken { id: "viewer".into() }));
    app.add_token("viewer", Role::Viewer, None);
    app.add_token("operator", Role::Admin, None);
    app.advance_fleet_time(SESSION_LIFETIME_MS - 1);
    for ended in [brief, revoked, replaced] {
        assert!(!is_signed_in(&app, &ended).await, "{ended}");
    }
    assert!(is_signed_in(&app, &lasting).await);
    app.advance_fleet_time(1);
    assert!(!is_signed_in(&app, &lasting).await);
}

#[tokio::test]
async fn the_twenty_first_session_ends_the_oldest() {
    let app = TestApp::new();
    let mut cookies = Vec::new();
    for _ in 0..21 {
        cookies.push(sign_in(&app, "viewer").await);
    }
    assert!(!is_signed_in(&app, &cookies[0]).await);
    assert!(is_signed_in(&app, &cookies[1]).await);
}

#[tokio::test]
async fn a_link_is_single_use_expires_after_a_minute_and_does_not_extend_a_session() {
    let app = TestApp::new();
    let first = sign_in(&app, "admin").await;
    let expired_link = create_link(&app, &first).await;
    app.advance_fleet_time(LINK_LIFETIME_MS);
    post_session(&app, &expired_link).await.problem(401, "unauthenticated");
    let code = create_link(&app, &first).await;
    let as_cookie = format!("ampora_session_00000000={}", code["code"].as_str().unwrap());
    assert!(!is_signed_in(&app, &as_cookie).await);
    let second = cookie_from(&post_session(&app, &code).await);
    post_session(&app, &code).await.problem(401, "unauthenticated");
    assert!(is_signed_in(&app, &second).await);
    app.advance_fleet_time(SESSION_LIFETIME_MS - LINK_LIFETIME_MS);
    assert!(!is_signed_in(&app, &second).await);
}

#[tokio::test]
async fn a_write_authenticated_by_cookie_must_come_from_the_same_origin() {
    let app = TestApp::new();
    let cookie = sign_in(&app, "admin").await;
    for (name, value, status) in [
        ("accept", "*/*", 403),
        ("sec-fetch-site", "same-site", 403),
        ("sec-fetch-site", "none", 403),
        ("origin", "null", 403),
        ("origin", "http://localhost:4322", 403),
        ("origin", "http://localhost:4321", 201),
        ("sec-fetch-site", "same-origin", 201),
    ] {
        let request = app.request(Method::POST, LINKS).header("host", "localhost:4321");
        let response = request.header("cookie", &cookie).header(name, value).send().await;
        assert_eq!(response.status, status, "{name}: {value}");
    }
    let foreign = app.request(Method::POST, SESSION).header("origin", "http://other.example");
    foreign.json(&json!({"token": "amp_admin"})).send().await.problem(403, "forbidden");
}

#[tokio::test]
async fn a_session_created_without_a_quorum_stays_read_only() {
    let app = TestApp::new();
    app.set_error(Some(ProposeError::Unavailable("no quorum".to_owned())));
    let first = sign_in(&app, "admin").await;
    app.set_error(None);
    let second = cookie_from(&post_session(&app, &create_link(&app, &first).await).await);
    assert!(!is_signed_in(&app, &first.replace("=0_", "=1_")).await);
    for cookie in [&first, &second] {
        let user = browser_request(&app, cookie, Method::GET, SESSION).send().await.ok(200);
        assert_eq!(user["read_only"], true);
        let change = browser_request(&app, cookie, Method::DELETE, "/api/v1/groups/a");
        change.send().await.problem(403, "forbidden");
    }
    app.advance_boot_time(SESSION_LIFETIME_MS);
    assert!(!is_signed_in(&app, &first).await);
}

#[tokio::test]
async fn a_lagging_node_waits_until_the_session_is_replicated() {
    // Both nodes generate the same random numbers, so signing in on `behind` simulates replication from `ahead`.
    let (ahead, behind) = (TestApp::new(), TestApp::new());
    let cookie = sign_in(&ahead, "admin").await;
    let early = browser_request(&behind, &cookie, Method::GET, SESSION).header("x-request-id", "a");
    let (response, _) = tokio::join!(biased; early.send(), sign_in(&behind, "admin"));
    response.ok(200);
}

#[tokio::test]
async fn the_cookie_is_secure_if_the_browser_uses_https() {
    let app = TestApp::new();
    let tls = Ingress { is_tls: true, is_trusted_proxy: false };
    for (ingress, suffix) in [(Ingress::default(), ""), (PROXY, "; Secure"), (tls, "; Secure")] {
        let request = app.request(Method::POST, SESSION).ingress(ingress).header("x-forwarded-proto", "https");
        let response = request.json(&json!({"token": "amp_admin"})).send().await;
        let cookie = response.header("set-cookie");
        assert!(cookie.ends_with(&format!("; HttpOnly; SameSite=Strict{suffix}")), "{cookie}");
    }
}

#[tokio::test]
async fn user_headers_require_a_trusted_proxy_and_proxy_auth() {
    fn proxy_request(app: &TestApp, method: Method, ingress: Ingress) -> TestRequest<'_> {
        app.request(method, SESSION).ingress(ingress).header("x-forwarded-user", "ada@example.com")
    }
    let app = TestApp::with(Settings { proxy_auth: true, ..Settings::default() });
    let get = || proxy_request(&app, Method::GET, PROXY);
    assert_eq!(get().send().await.ok(200)["role"], "viewer");
    assert_eq!(get().header("x-forwarded-role", "admin").send().await.ok(200)["role"], "admin");
    let disabled = TestApp::new();
    for refused in [
        proxy_request(&disabled, Method::GET, PROXY),
        proxy_request(&app, Method::GET, Ingress::default()),
        get().header("x-forwarded-role", "root"),
        get().header("x-forwarded-user", "eve"),
    ] {
        refused.send().await.problem(401, "unauthenticated");
    }
    proxy_request(&app, Method::DELETE, PROXY).send().await.problem(403, "forbidden");
}

#[tokio::test]
async fn failed_sign_ins_are_rate_limited_and_write_no_log_entries() {
    let app = TestApp::new();
    let index = async || app.get("/groups").await.ok(200)["applied_index"].clone();
    let before = index().await;
    post_session(&app, &json!({"token": "x".repeat(9_000)})).await.problem(413, "payload_too_large");
    for _ in 0..100 {
        post_session(&app, &json!({"code": "1_admin_00"})).await;
    }
    post_session(&app, &json!({"token": "amp_guess"})).await.problem(429, "too_many_attempts");
    assert_eq!(index().await, before);
    sign_in(&app, "admin").await;
}

#[tokio::test]
async fn a_viewer_cannot_fill_the_audit_log_by_signing_in() {
    let app = TestApp::new();
    let viewer = sign_in(&app, "viewer").await;
    create_link(&app, &viewer).await;
    sign_in(&app, "operator").await;
    let audit = app.request(Method::GET, "/api/v1/audit").role("admin");
    let audit = audit.send().await.ok(200);
    let records = audit["items"].as_array().unwrap();
    let count = |actor: &str| records.iter().filter(|record| record["actor"] == actor).count();
    assert_eq!((count("viewer"), count("operator")), (0, 1), "{audit}");
}

#[tokio::test]
async fn sign_ins_without_a_body_give_way_to_a_new_one_from_the_same_address() {
    let app = TestApp::new();
    let mut stalled = Vec::new();
    for _ in 0..ANONYMOUS_WAITS_MAX {
        let body = axum::body::Body::from_stream(futures_util::stream::pending::<Result<String, std::io::Error>>());
        let mut request = Box::pin(app.request(Method::POST, SESSION).raw("application/json", body).send());
        assert!(futures_util::poll!(&mut request).is_pending());
        stalled.push(request);
    }
    sign_in(&app, "admin").await;
    stalled.remove(0).await.problem(503, "overloaded");
}

#[tokio::test]
async fn signing_out_ends_the_links_of_a_session_and_the_sessions_that_came_from_them() {
    let app = TestApp::new();
    let follow_link = async |cookie| cookie_from(&post_session(&app, &create_link(&app, cookie).await).await);
    let (owner, other) = (sign_in(&app, "admin").await, sign_in(&app, "admin").await);
    let (child, leaving_child) = (follow_link(&owner).await, follow_link(&owner).await);
    let grandchild = follow_link(&child).await;
    let unused_link = create_link(&app, &grandchild).await;
    browser_request(&app, &leaving_child, Method::DELETE, SESSION).send().await;
    assert!(is_signed_in(&app, &owner).await && is_signed_in(&app, &grandchild).await);
    // A link in the memory of one node would not learn of the sign-out.
    app.set_error(Some(ProposeError::Unavailable("no quorum".to_owned())));
    browser_request(&app, &owner, Method::POST, LINKS).send().await.problem(503, "unavailable");
    app.set_error(None);
    browser_request(&app, &owner, Method::DELETE, SESSION).send().await;
    assert!(!is_signed_in(&app, &child).await && !is_signed_in(&app, &grandchild).await);
    post_session(&app, &unused_link).await.problem(401, "unauthenticated");
    assert!(is_signed_in(&app, &other).await);
}

#[tokio::test]
async fn a_session_from_a_link_ends_when_its_parent_is_evicted() {
    let app = TestApp::new();
    let parent = sign_in(&app, "viewer").await;
    let child = cookie_from(&post_session(&app, &create_link(&app, &parent).await).await);
    for _ in 0..19 {
        sign_in(&app, "viewer").await;
    }
    assert!(!is_signed_in(&app, &child).await);
}
