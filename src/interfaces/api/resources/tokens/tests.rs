//! Tests of API tokens and enrollment tokens.

use ampora_fleet::records::Role;
use ampora_time::DeadlineTime;
use http::Method;
use serde_json::{Value, json};

use crate::testing::{TestApp, TestResponse};

impl TestApp {
    async fn create_token(&self, path: &str, request_body: Value) -> TestResponse {
        self.as_admin(Method::POST, path).json(&request_body).send().await
    }

    async fn get_with_token(&self, token: &Value) -> TestResponse {
        let header = format!("Bearer {}", token.as_str().unwrap());
        let request = self.request(Method::GET, "/api/v1/agents");
        request.header("authorization", &header).send().await
    }
}

#[tokio::test]
async fn a_token_is_shown_once_and_works_until_it_is_revoked() {
    let app = TestApp::new();
    let request_body = json!({"name": "ci bot", "role": "viewer", "ttl_seconds": 60});
    let created = app.create_token("/tokens", request_body).await.ok(201);
    assert!(created["token"].as_str().is_some_and(|text| text.starts_with("amp_") && text.len() == 47));
    assert_eq!(created["expires_at"], "2023-11-14T22:14:20.000Z");
    assert_eq!(created["created_by"], "admin");
    app.get_with_token(&created["token"]).await.ok(200);
    let listed = app.as_admin(Method::GET, "/tokens").send().await;
    let text = String::from_utf8(listed.body.to_vec()).unwrap();
    assert!(!text.contains("amp_") && !text.contains("hash"), "{text}");
    let items = listed.ok(200)["items"].as_array().cloned().unwrap();
    let found = items.iter().find(|item| item["id"] == created["id"]);
    assert_eq!(found.unwrap()["role"], "viewer");
    let path = format!("/tokens/{}", created["id"].as_str().unwrap());
    let revoked = app.as_admin(Method::DELETE, &path).send().await;
    assert_eq!(revoked.status, 204);
    app.get_with_token(&created["token"]).await.problem(401, "unauthenticated");
    let again = app.as_admin(Method::DELETE, &path).send().await;
    again.problem(404, "token_not_found");
}

#[tokio::test]
async fn replay_omits_the_secret() {
    let app = TestApp::new();
    for (path, request_body) in [
        ("/tokens", json!({"name": "a", "role": "operator"})),
        ("/enrollment-tokens", json!({"name": "a", "max_uses": 2, "labels": {"env": "x"}})),
    ] {
        let create = || {
            let request = app.as_admin(Method::POST, path).json(&request_body);
            request.header("idempotency-key", path).send()
        };
        let (mut first, second) = (create().await.ok(201), create().await.ok(201));
        let secret = first.as_object_mut().unwrap().remove("token");
        assert!(secret.is_some_and(|text| text.is_string()));
        assert_eq!(first, second);
        let listed = app.as_admin(Method::GET, path).send().await.ok(200);
        let items = listed["items"].as_array().unwrap().iter();
        assert_eq!(items.filter(|item| item["name"] == "a").count(), 1);
    }
}

#[tokio::test]
async fn last_admin_token_cannot_be_revoked() {
    let app = TestApp::new();
    let delete = |id: &str| app.as_admin(Method::DELETE, &format!("/tokens/{id}")).send();
    delete("admin").await.problem(409, "last_admin_token");
    // This admin token has already expired, because the test clock starts at 5000 ms.
    app.add_token("short", Role::Admin, Some(DeadlineTime::from_ms(5_000)));
    delete("admin").await.problem(409, "last_admin_token");
    app.add_token("other", Role::Admin, None);
    assert_eq!(delete("admin").await.status, 204);
    delete("other").await.problem(401, "unauthenticated");
}

#[tokio::test]
async fn validation_errors_point_to_the_invalid_field() {
    let app = TestApp::new();
    let assert_rejected = |request_body: Value, pointer: &'static str| {
        let request = app.create_token("/tokens", request_body);
        async move {
            let body = request.await.problem(422, "validation_failed");
            assert_eq!(body["errors"][0]["pointer"], pointer, "{body}");
        }
    };
    for name in ["", " a", "a ", "node:1", "a\nb", "ä", &"a".repeat(64)] {
        assert_rejected(json!({"name": name, "role": "viewer"}), "/name").await;
    }
    assert_rejected(json!({"name": "a", "role": "root"}), "/role").await;
    for ttl in [0, 315_360_001] {
        assert_rejected(json!({"name": "a", "role": "viewer", "ttl_seconds": ttl}), "/ttl_seconds").await;
    }
    for request_body in [json!({"name": "a"}), json!({"name": "a", "role": "viewer", "more": 1})] {
        app.create_token("/tokens", request_body).await.problem(422, "validation_failed");
    }
    for (request_body, pointer) in [
        (json!({"name": "a", "max_uses": 0}), "/max_uses"),
        (json!({"name": "a", "labels": {"": "x"}}), "/labels"),
        (json!({"name": "a", "labels": {"k": "a\u{7}"}}), "/labels"),
        (json!({"name": "a", "labels": {"k": "x".repeat(600)}}), "/labels"),
    ] {
        let body = app.create_token("/enrollment-tokens", request_body).await;
        let body = body.problem(422, "validation_failed");
        assert_eq!(body["errors"][0]["pointer"], pointer, "{body}");
    }
}

#[tokio::test]
async fn enrollment_token_is_not_an_api_token() {
    let app = TestApp::new();
    let created = app.create_token("/enrollment-tokens", json!({"name": "edge"})).await.ok(201);
    assert_eq!(
        (&created["state"], &created["used"], &created["max_uses"]),
        (&json!("active"), &json!(0), &Value::Null)
    );
    app.get_with_token(&created["token"]).await.problem(401, "unauthenticated");
}

#[tokio::test]
async fn lists_are_paged_by_id() {
    let app = TestApp::new();
    for n in 0..5 {
        app.create_token("/enrollment-tokens", json!({"name": format!("t{n}")})).await.ok(201);
    }
    let mut ids = Vec::new();
    let mut query = "?limit=2".to_owned();
    loop {
        let path = format!("/enrollment-tokens{query}");
        let page = app.as_admin(Method::GET, &path).send().await.ok(200);
        ids.extend(page["items"].as_array().unwrap().iter().map(|item| item["id"].clone()));
        let Some(next) = page["continue"].as_str() else {
            break;
        };
        query = format!("?limit=2&continue={next}");
    }
    assert_eq!(ids.len(), 5);
    assert!(ids.is_sorted_by_key(|id| id.as_str().map(str::to_owned)));
}

#[tokio::test]
async fn invalid_tokens_are_rate_limited_but_valid_ones_are_not() {
    let app = TestApp::new();
    let guess = || {
        let request = app.request(Method::GET, "/api/v1/agents");
        request.header("authorization", "Bearer amp_guess").send()
    };
    for _ in 0..60 {
        guess().await.problem(401, "unauthenticated");
    }
    let limited = guess().await;
    limited.problem(429, "too_many_attempts");
    assert_eq!(limited.header("retry-after"), "1");
    app.request(Method::GET, "/api/nowhere")
        .header("authorization", "Bearer amp_guess")
        .send()
        .await
        .problem(429, "too_many_attempts");
    app.get("/agents").await.ok(200);
    // A request without credentials is not a failed attempt.
    let response = app.request(Method::GET, "/api/v1/agents").send().await;
    response.problem(401, "unauthenticated");
}

#[tokio::test]
async fn a_token_counts_as_its_owner_who_by_default_is_its_creator() {
    let app = TestApp::new();
    let ada = app.create_token("/tokens", json!({"name": "laptop", "role": "admin", "owner": "Ada"})).await.ok(201);
    let header = format!("Bearer {}", ada["token"].as_str().unwrap());
    let as_ada = |method, path| app.request(method, path).header("authorization", &header);
    let session = as_ada(Method::GET, "/api/v1/session").send().await.ok(200);
    assert_eq!([&session["name"], &session["person"]], ["ada", "ada"]);
    for (body, owner) in [
        (json!({"name": "script", "role": "viewer"}), json!("ada")),
        (json!({"name": "ci", "role": "viewer", "owner": null}), json!(null)),
    ] {
        assert_eq!(as_ada(Method::POST, "/api/v1/tokens").json(&body).send().await.ok(201)["owner"], owner);
    }
    let records = app.as_admin(Method::GET, "/audit?actor=ada").send().await.ok(200);
    assert_eq!(records["items"][0]["token_id"], ada["id"]);
    assert!(app.get("/session").await.ok(200)["person"].is_null());
    let blank = json!({"name": "a", "role": "viewer", "owner": " "});
    app.create_token("/tokens", blank).await.problem(422, "validation_failed");
}
