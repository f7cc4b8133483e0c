//! Tests of the codes that sign a command line in.

use ampora_base::access::secrets;

use super::*;

async fn create_code(app: &TestApp, cookie: &str) -> Value {
    let body = json!({"challenge": hex::encode(secrets::hash("verifier"))});
    browser_request(app, cookie, Method::POST, "/api/v1/session/codes").json(&body).send().await.ok(201)["code"].take()
}

async fn redeem(app: &TestApp, code: &Value, verifier: &str) -> TestResponse {
    app.request(Method::POST, "/api/v1/session/tokens").json(&json!({"code": code, "verifier": verifier})).send().await
}

#[tokio::test]
async fn a_code_works_once_and_only_with_its_verifier() {
    let app = TestApp::new();
    let cookie = sign_in(&app, "operator").await;
    let code = create_code(&app, &cookie).await;
    redeem(&app, &code, "guess").await.problem(401, "unauthenticated");
    post_session(&app, &json!({"code": code})).await.problem(401, "unauthenticated");
    redeem(&app, &create_link(&app, &cookie).await["code"], "verifier").await.problem(401, "unauthenticated");
    assert_eq!(redeem(&app, &code, "verifier").await.ok(200)["session"]["role"], "operator");
    redeem(&app, &code, "verifier").await.problem(401, "unauthenticated");
}

#[tokio::test]
async fn the_session_of_a_command_line_ends_with_that_of_its_browser() {
    let app = TestApp::new();
    let cookie = sign_in(&app, "operator").await;
    let redeemed = redeem(&app, &create_code(&app, &cookie).await, "verifier").await.ok(200);
    let header = format!("Bearer {}", redeemed["token"].as_str().unwrap());
    let call = |method, path| app.request(method, path).header("authorization", &header).send();
    assert_eq!(call(Method::GET, SESSION).await.ok(200)["via"], "token");
    call(Method::POST, LINKS).await.ok(201);
    browser_request(&app, &cookie, Method::DELETE, SESSION).send().await;
    call(Method::GET, SESSION).await.problem(401, "unauthenticated");
}
