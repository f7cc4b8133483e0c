//! Tests of signing in at the identity provider.

use ampora_test_kit::TestProvider;

use super::*;

const PROVIDER: &str = "/api/v1/session/provider";

/// Returns a node at which the group `ops` are operators and the nested role `read` makes a viewer.
async fn app() -> (TestApp, TestProvider) {
    let (app, provider) = TestApp::with_provider();
    app.put_binding("ops", &json!({"claims": {"groups": "ops"}, "role": "operator"})).await.ok(201);
    app.put_binding("read", &json!({"claims": {"realm.roles": "read"}, "role": "viewer"})).await.ok(201);
    (app, provider)
}

fn ada() -> Value {
    json!({"email": "Ada@example.com", "email_verified": true, "groups": ["ops", "chess"], "realm": {"roles": ["read"]}})
}

async fn sign_in_as(app: &TestApp, provider: &TestProvider, claims: &Value) -> TestResponse {
    post_session(app, &app.provider_answer(provider, claims).await).await
}

async fn people(app: &TestApp) -> Value {
    app.as_admin(Method::GET, "/people").send().await.ok(200)["items"].take()
}

#[tokio::test]
async fn an_open_session_follows_the_bindings_and_the_audit_names_the_person() {
    let (app, provider) = app().await;
    let cookie = cookie_from(&sign_in_as(&app, &provider, &ada()).await);
    let user = async || browser_request(&app, &cookie, Method::GET, SESSION).send().await;
    let session = user().await.ok(200);
    assert_eq!([&session["person"], &session["role"]], ["ada@example.com", "operator"]);
    let put = browser_request(&app, &cookie, Method::PUT, "/api/v1/groups/edge");
    put.json(&json!({"selector": "env=edge"})).send().await.ok(201);
    let records = app.as_admin(Method::GET, "/audit?actor=ada@example.com").send().await.ok(200);
    assert_eq!(records["items"].as_array().unwrap().len(), 2, "{records}");
    assert_eq!(people(&app).await[0]["claims"], json!(["groups=ops", "realm.roles=read"]));

    app.as_admin(Method::DELETE, "/role-bindings/ops").send().await;
    assert_eq!(user().await.ok(200)["role"], "viewer");
    app.as_admin(Method::DELETE, "/role-bindings/read").send().await;
    user().await.problem(401, "unauthenticated");
}

#[tokio::test]
async fn a_person_with_a_team_sees_only_that_team() {
    let (app, provider) = app().await;
    app.as_admin(Method::PUT, "/teams/pay").json(&json!({})).send().await.ok(201);
    app.set_group("base", json!({"selector": "*"})).await;
    app.put_binding("ops", &json!({"claims": {"groups": "ops"}, "role": "admin", "team": "pay"})).await.ok(200);
    let cookie = cookie_from(&sign_in_as(&app, &provider, &ada()).await);
    let call = |method, path: &str| browser_request(&app, &cookie, method, &format!("/api/v1{path}"));
    assert_eq!(call(Method::GET, "/session").send().await.ok(200)["team"], "pay");
    call(Method::GET, "/groups/base").send().await.problem(404, "group_not_found");
    assert_eq!(call(Method::PUT, "/groups/edge").json(&json!({"selector": "*"})).send().await.ok(201)["team"], "pay");
    let newest = call(Method::GET, "/audit").send().await.ok(200)["items"][0].take();
    assert_eq!([&newest["actor"], &newest["action"]], ["ada@example.com", "group.put"]);
    let wider = json!({"claims": {"groups": "ops"}, "role": "admin"});
    call(Method::PUT, "/role-bindings/ops").json(&wider).send().await.problem(403, "forbidden");
    call(Method::POST, "/session/links").send().await.ok(201);
    assert_eq!(call(Method::DELETE, "/session").send().await.status, 204);
    assert!(!is_signed_in(&app, &cookie).await);
}

#[tokio::test]
async fn without_a_binding_there_is_no_access_and_earlier_sessions_end() {
    let (app, provider) = app().await;
    sign_in_as(&app, &provider, &json!({"groups": ["chess"], "realm": "read"})).await.problem(403, "forbidden");
    assert_eq!(people(&app).await, json!([]));
    let cookie = cookie_from(&sign_in_as(&app, &provider, &ada()).await);
    sign_in_as(&app, &provider, &json!({})).await.problem(403, "forbidden");
    assert!(!is_signed_in(&app, &cookie).await);
}

#[tokio::test]
async fn nobody_becomes_another_person_by_editing_a_profile() {
    let (app, provider) = app().await;
    let account = |subject: &str, name: &str| json!({"sub": subject, "preferred_username": name, "email": "boss@example.com", "groups": "ops"});
    let cookie = cookie_from(&sign_in_as(&app, &provider, &account("1", "ada")).await);
    assert_eq!(sign_in_as(&app, &provider, &account("1", "grace")).await.ok(200)["person"], "ada");
    sign_in_as(&app, &provider, &account("2", "Ada")).await.problem(403, "forbidden");

    let path = format!("/people/{}", people(&app).await[0]["id"].as_str().unwrap());
    assert_eq!(app.as_admin(Method::DELETE, &path).send().await.status, 204);
    assert!(!is_signed_in(&app, &cookie).await);
    app.as_admin(Method::DELETE, &path).send().await.problem(404, "person_not_found");
    assert_eq!(sign_in_as(&app, &provider, &account("2", "Ada")).await.ok(200)["person"], "ada");
}

#[tokio::test]
async fn every_bad_answer_gets_the_same_refusal() {
    let (app, provider) = app().await;
    let replayed = app.provider_answer(&provider, &ada()).await;
    post_session(&app, &replayed).await.ok(200);
    let mut answers = vec![replayed];
    for (claim, value) in [("iss", json!("<b>")), ("aud", json!("<b>")), ("nonce", json!("<b>")), ("exp", json!(1))] {
        answers.push(app.provider_answer(&provider, &json!({"groups": "ops", claim: value})).await);
    }
    for field in ["state", "secret", "code", "error"] {
        let mut answer = app.provider_answer(&provider, &ada()).await;
        answer["provider"][field] = json!("<b>");
        answers.push(answer);
    }
    for answer in answers {
        let refusal = post_session(&app, &answer).await.problem(401, "unauthenticated");
        assert_eq!(refusal["detail"], super::super::provider::REFUSED, "{answer}");
    }
}

#[tokio::test]
async fn a_sign_in_returns_only_to_the_dashboard() {
    let (app, _provider) = app().await;
    let begin = |to: &str| app.request(Method::POST, PROVIDER).json(&json!({"return_to": to}));
    for foreign in ["https://evil.example", "//evil.example", "/\\evil.example", "/\t/evil.example", "javascript:1", ""]
    {
        begin(foreign).send().await.problem(422, "validation_failed");
    }
    begin("/").header("sec-fetch-site", "cross-site").send().await.problem(403, "forbidden");
    let attempt = begin("/agents?filter=a%3Db").header("host", "127.0.0.9").send().await.ok(200);
    let url = attempt["url"].as_str().unwrap();
    assert!(url.contains("redirect_uri=https%3A%2F%2Fampora.example%2Fsign-in%2Fcallback&"), "{url}");
    assert!(!url.contains(attempt["secret"].as_str().unwrap()));
}

#[tokio::test]
async fn sessions_and_tokens_work_while_the_provider_is_down() {
    let (app, provider) = app().await;
    let cookie = cookie_from(&sign_in_as(&app, &provider, &ada()).await);
    let answer = app.provider_answer(&provider, &ada()).await;
    provider.set_down(true);
    post_session(&app, &answer).await.problem(502, "issuer_unavailable");
    assert!(is_signed_in(&app, &cookie).await);
    assert!(is_signed_in(&app, &sign_in(&app, "admin").await).await);
}

#[tokio::test]
async fn without_a_quorum_a_known_person_can_read() {
    let (app, provider) = app().await;
    sign_in_as(&app, &provider, &ada()).await.ok(200);
    app.set_error(Some(ProposeError::Unavailable("no quorum".to_owned())));
    let session = sign_in_as(&app, &provider, &ada()).await.ok(200);
    assert_eq!([&session["role"], &session["read_only"]], [&json!("viewer"), &json!(true)]);
    sign_in_as(&app, &provider, &json!({"sub": "2", "groups": "ops"})).await.problem(503, "unavailable");
}

#[tokio::test]
async fn a_person_cannot_revoke_the_last_admin_token() {
    let (app, provider) = app().await;
    app.put_binding("ops", &json!({"claims": {"groups": "ops"}, "role": "admin"})).await.ok(200);
    let cookie = cookie_from(&sign_in_as(&app, &provider, &ada()).await);
    let revoke = browser_request(&app, &cookie, Method::DELETE, "/api/v1/tokens/admin");
    revoke.send().await.problem(409, "last_admin_token");
}

#[tokio::test]
async fn an_address_matches_in_any_case_and_a_refusal_names_an_unverified_one() {
    let (app, provider) = app().await;
    let account = |is_verified: bool| json!({"email": "First@Example.com", "email_verified": is_verified});
    let refusal = async || sign_in_as(&app, &provider, &account(false)).await.problem(403, "forbidden").to_string();
    assert!(!refusal().await.contains("not verified"));
    app.put_binding("first", &json!({"claims": {"email": "first@example.com"}, "role": "admin"})).await.ok(201);
    assert!(refusal().await.contains("the provider has not verified it"));
    assert_eq!(sign_in_as(&app, &provider, &account(true)).await.ok(200)["role"], "admin");
}

#[tokio::test]
async fn a_person_in_several_teams_chooses_among_them() {
    let (app, provider) = app().await;
    for (team, group, role) in [("pay", "ops", "admin"), ("shop", "ops", "operator"), ("web", "web", "admin")] {
        app.as_admin(Method::PUT, &format!("/teams/{team}")).json(&json!({})).send().await.ok(201);
        app.put_binding(team, &json!({"claims": {"groups": group}, "role": role, "team": team})).await.ok(201);
    }
    app.as_admin(Method::DELETE, "/role-bindings/ops").send().await;
    let signed_in = sign_in_as(&app, &provider, &ada()).await;
    let choices = [(None, "viewer"), (Some("pay"), "admin"), (Some("shop"), "operator")];
    assert_eq!(signed_in.ok(200)["choices"], json!(choices.map(|(team, role)| json!({"team": team, "role": role}))));
    let call = |cookie: &str, method, path: &str| browser_request(&app, cookie, method, &format!("/api/v1{path}"));
    let pay = cookie_from(&signed_in);
    let choose =
        async |team: Option<&str>| call(&pay, Method::PUT, "/session/team").json(&json!({"team": team})).send().await;
    for (team, role) in choices {
        let chosen = choose(team).await;
        assert_eq!(chosen.ok(200)["token"], Value::Null, "a page must not learn the cookie");
        let session = call(&cookie_from(&chosen), Method::GET, "/session").send().await.ok(200);
        assert_eq!([&session["team"], &session["role"]], [&json!(team), &json!(role)]);
    }
    choose(Some("web")).await.problem(404, "team_not_found");
    assert!(!is_signed_in(&app, &format!("{pay}~web")).await);

    let shop = cookie_from(&choose(Some("shop")).await);
    let put = call(&shop, Method::PUT, "/groups/edge").json(&json!({"selector": "*"}));
    assert_eq!(put.send().await.ok(201)["team"], "shop");
    call(&pay, Method::GET, "/groups/edge").send().await.problem(404, "group_not_found");
    let link = call(&shop, Method::POST, "/session/links").send().await.ok(201);
    let code = link["url"].as_str().unwrap().split_once('#').unwrap().1;
    assert_eq!(post_session(&app, &json!({"code": code})).await.ok(200)["team"], "shop");

    app.as_admin(Method::DELETE, "/role-bindings/shop").send().await;
    assert!(!is_signed_in(&app, &shop).await && is_signed_in(&app, &pay).await);
}
