//! Tests of the settings of notifications, and that their credentials stay hidden.

use ampora_fleet::proposal::NoteAttempt;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::{TestApp, TestResponse};

const URL: &str = "https://chat.example/hooks/S3CRETx9";
const SIGNING_SECRET: &str = "whsec_S3CRETx9S3CRETx9S3CRETx9S3CRETx9";

async fn put(app: &TestApp, body: Value) -> TestResponse {
    app.as_admin(Method::PUT, "/notifications/chat").json(&body).send().await
}

async fn as_admin(app: &TestApp, method: Method, path: &str) -> TestResponse {
    app.as_admin(method, path).send().await
}

#[tokio::test]
async fn omitted_fields_stay_and_a_repeated_request_changes_nothing() {
    let app = TestApp::new();
    app.write(Method::PUT, "/groups/prod").json(&json!({"selector": "*"})).send().await.ok(201);
    let settings =
        |body: Value| json!([body["format"], body["kinds"], body["group"], body["signing_secret"].is_string()]);
    assert_eq!(settings(put(&app, json!({"url": URL})).await.ok(201)), json!(["json", ["*"], null, true]));
    let all =
        json!({"url": URL, "signing_secret": SIGNING_SECRET, "format": "slack", "kinds": ["node.*"], "group": "prod"});
    put(&app, all.clone()).await.ok(200);
    let audited = app.memory.view().fleet.audit().last;
    for same in [all, json!({})] {
        assert_eq!(settings(put(&app, same).await.ok(200)), json!(["slack", ["node.*"], "prod", false]));
    }
    assert_eq!(app.memory.view().fleet.audit().last, audited);
    let cleared = put(&app, json!({"signing_secret": null, "group": null})).await.ok(200);
    assert_eq!(settings(cleared), json!(["slack", ["node.*"], null, true]));

    assert_eq!(as_admin(&app, Method::DELETE, "/notifications/chat").await.status, 204);
    for (method, suffix) in [(Method::GET, ""), (Method::DELETE, ""), (Method::POST, "/test")] {
        as_admin(&app, method, &format!("/notifications/chat{suffix}")).await.problem(404, "notification_not_found");
    }
}

#[tokio::test]
async fn a_mistake_is_named_without_repeating_a_credential() {
    let app = TestApp::new();
    for (body, pointer) in [
        (json!({}), json!("/url")),
        (json!({"url": "ftp://chat.example/S3CRETx9"}), json!("/url")),
        (json!({"url": "http://169.254.169.254/S3CRETx9"}), json!("/url")),
        (json!({"url": URL, "signing_secret": "S3CRETx9"}), json!("/signing_secret")),
        (json!({"url": URL, "format": URL}), json!("/format")),
        (json!({"url": URL, "kinds": []}), json!("/kinds")),
        (json!({"url": URL, "kinds": ["data_loss", "rollouts.*"]}), json!("/kinds/1")),
        (json!({"kinds": URL}), Value::Null),
    ] {
        let problem = put(&app, body).await.problem(422, "validation_failed");
        assert_eq!(problem["errors"][0]["pointer"], pointer, "{problem}");
        assert!(!problem.to_string().contains("S3CRETx9"), "{problem}");
    }
    put(&app, json!({"url": URL, "group": "absent"})).await.problem(404, "group_not_found");
}

#[tokio::test]
async fn no_answer_and_no_row_has_a_credential() {
    let app = TestApp::new();
    let mut shown = vec![put(&app, json!({"url": URL, "signing_secret": SIGNING_SECRET})).await.ok(201)];
    for path in ["/notifications", "/notifications/chat", "/timeline", "/audit"] {
        shown.push(as_admin(&app, Method::GET, path).await.ok(200));
    }
    assert_eq!(shown[4]["items"][0]["after"]["url"], "new");
    let fleet = app.memory.view().fleet;
    let stored = fleet.notification("chat").unwrap().settings.sealed().map(|it| String::from_utf8_lossy(&it.bytes));
    let text = format!("{shown:?} {fleet:?} {:?}", Vec::from_iter(stored));
    assert!(!text.contains("S3CRETx9") && !text.contains("chat.example"));
}

#[tokio::test]
async fn a_lasting_failure_is_a_warning() {
    let app = TestApp::new();
    put(&app, json!({"url": URL})).await.ok(201);
    let is_listed = async || app.get("/summary").await.ok(200)["warnings"].to_string().contains("notification_failing");
    let resource_version = app.memory.view().fleet.notification("chat").unwrap().resource_version;
    let attempt = |error: Option<&str>| NoteAttempt {
        notification: "chat".into(),
        resource_version,
        seq: 1,
        error: error.map(Into::into),
    };
    app.open_loss(None, Some("prod"));
    app.apply(attempt(Some("refused")).into());
    let shown = as_admin(&app, Method::GET, "/notifications/chat").await.ok(200);
    assert_eq!((&shown["waiting"], &shown["failure"]["error"]), (&json!(1), &json!("refused")));
    assert!(!is_listed().await);
    app.advance_wall_time(60_000);
    assert!(is_listed().await);
    app.apply(attempt(None).into());
    assert!(!is_listed().await);
}

#[tokio::test]
async fn credentials_that_were_lost_with_the_key_must_be_set_again() {
    let app = TestApp::new();
    put(&app, json!({"url": URL, "signing_secret": SIGNING_SECRET})).await.ok(201);
    app.apply(ampora_secrets::Vault::default().new_keyring(&app.memory.view().fleet).unwrap().into());
    assert_eq!(as_admin(&app, Method::GET, "/notifications/chat").await.ok(200)["lost"], true);
    let tested = as_admin(&app, Method::POST, "/notifications/chat/test").await.ok(200);
    assert!(tested["delivered"] == false && tested["error"].to_string().contains("set both again"), "{tested}");

    let rotate = app.as_admin(Method::POST, "/secrets-key/rotate");
    rotate.json(&json!({"discard_values": true})).send().await.ok(200);
    put(&app, json!({"url": URL})).await.problem(422, "validation_failed");
    assert_eq!(put(&app, json!({"url": URL, "signing_secret": SIGNING_SECRET})).await.ok(200)["lost"], false);
}
