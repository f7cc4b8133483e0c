//! Tests what a source owns, prunes and withdraws, and how edits by hand are treated.

use super::*;
use crate::testing::incidents::Watched;

/// Returns the directory of the source `git` for the node of [`Watched`], with this text in its configuration.
fn directory(text: &str) -> Value {
    json!({
        "source": "git", "prune": true,
        "configurations": {"edge": version(text)}, "groups": {"prod": group("env=prod", "edge")},
    })
}

async fn owned() -> Watched {
    let site = Watched::new().await;
    apply(&site.app, "?commit=c1", &directory("a: 1\n")).await.ok(200);
    site
}

async fn source_of_prod(app: &TestApp) -> Value {
    app.get("/groups/prod").await.ok(200)["source"].take()
}

#[tokio::test]
async fn an_edit_by_hand_needs_a_comment_and_is_drift_until_the_next_apply() {
    let mut site = owned().await;
    let source = source_of_prod(&site.app).await;
    assert_eq!([&source["name"], &source["commit"], &source["state"]], ["git", "c1", "in_sync"]);
    let edit = json!({"priority": 3});
    site.app.write(Method::PUT, "/groups/prod").json(&edit).send().await.problem(422, "comment_required");
    site.app.write(Method::PUT, "/groups/prod?comment=outage").json(&edit).send().await.ok(200);
    site.run(120);
    assert_eq!(source_of_prod(&site.app).await["state"], "drifted");
    assert_eq!(site.column("/incidents?state=open", "kind").await, ["drift"]);

    apply(&site.app, "?commit=c1", &directory("a: 1\n")).await.ok(200);
    site.run(900);
    assert_eq!(source_of_prod(&site.app).await["state"], "in_sync");
    assert!(site.column("/incidents?state=open", "kind").await.is_empty());
}

#[tokio::test]
async fn an_unchanged_directory_writes_nothing_even_from_a_later_commit() {
    let site = owned().await;
    let mut body = directory("a: 1\n");
    body["teams"] = json!({"pay": {"description": "Payments"}});
    body["policies"] = json!({"any": {"expression": "true", "message": "No.", "mode": "deny"}});
    apply(&site.app, "", &body).await.problem(403, "forbidden");
    site.app.request(Method::POST, "/api/v1/apply").role("admin").json(&body).send().await.ok(200);
    site.app.get("/policies/any").await.ok(200);
    let before = site.app.memory.view().applied_index;
    assert_eq!(apply(&site.app, "?commit=c2", &body).await.ok(200)["unchanged"], 4);
    assert_eq!(site.app.memory.view().applied_index, before);
}

#[tokio::test]
async fn going_back_needs_no_comment_and_the_next_apply_does_not_undo_it() {
    let site = owned().await;
    apply(&site.app, "?commit=c2", &directory("a: 2\n")).await.ok(200);
    site.settle();
    site.app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
    assert_eq!(apply(&site.app, "", &directory("a: 2\n")).await.ok(200)["skipped"][0]["group"], "prod");
    assert_ne!(source_of_prod(&site.app).await["state"], "in_sync");
}

#[tokio::test]
async fn a_source_prunes_only_its_own_objects_and_takes_none_of_another() {
    let app = owned().await.app;
    app.set_group("by-hand", json!({"selector": "env=lab"})).await;
    let other = |name: &str| json!({"source": "other", "prune": true, "groups": {name: {"selector": "env=dev"}}});
    apply(&app, "", &other("prod")).await.problem(409, "source_conflict");
    apply(&app, "", &other("old")).await.ok(200);
    let result = apply(&app, "", &other("new")).await.ok(200);
    assert_eq!(field_of_changes(&result, "name"), ["new", "old"]);
    let without_source = json!({"prune": true, "groups": {"plain": {"selector": "env=test"}}});
    assert_eq!(field_of_changes(&apply(&app, "", &without_source).await.ok(200), "name"), ["plain", "by-hand"]);

    assert_eq!(app.write(Method::DELETE, "/sources/git").send().await.status, 204);
    assert_eq!(source_of_prod(&app).await, Value::Null);
}

#[tokio::test]
async fn a_request_is_kept_while_the_directory_asks_for_it_and_withdrawn_afterwards() {
    let app = Watched::new().await.app;
    let protected = |text: &str| {
        let mut body = directory(text);
        body["groups"]["prod"]["approval"] = json!("always");
        body
    };
    apply(&app, "", &protected("a: 1\n")).await.ok(200);
    let id = apply(&app, "?commit=c2", &protected("a: 2\n")).await.ok(202)["id"].take();
    assert_eq!(apply(&app, "?commit=c3", &protected("a: 2\n")).await.ok(202)["id"], id);
    for (query, state) in [("?dry_run=true", "open"), ("?commit=c4", "withdrawn")] {
        assert_eq!(apply(&app, query, &protected("a: 1\n")).await.ok(200)["withdrawn"], json!([id]));
        assert_eq!(app.get(&format!("/change-requests/{}", id.as_str().unwrap())).await.ok(200)["state"], state);
    }
}

#[tokio::test]
async fn a_source_does_not_prune_a_later_object_of_the_same_name() {
    let app = owned().await.app;
    let mut body = directory("a: 1\n");
    (body["configurations"]["tmp"], body["groups"]["web"]) = (version("b: 1"), json!({"selector": "env=web"}));
    apply(&app, "", &body).await.ok(200);
    app.request(Method::PUT, "/api/v1/teams/pay").role("admin").json(&json!({})).send().await.ok(201);
    assert!(app.write(Method::DELETE, "/groups/web?comment=moved").send().await.status.is_success());
    app.set_group("web", json!({"selector": "*", "team": "pay"})).await;
    assert_eq!(field_of_changes(&apply(&app, "", &directory("a: 1\n")).await.ok(200), "name"), ["tmp"]);
    app.upload_version("tmp", "b: 2").await;
    assert_eq!(apply(&app, "", &directory("a: 1\n")).await.ok(200)["changes"], json!([]));
}

fn with_key(host: &str, value: &str) -> Value {
    let mut body = directory(&format!("host: {host}\nkey: ${{ampora:secret.key}}\n"));
    body["secrets"] = json!({"key": {"value": value}});
    body
}

#[tokio::test]
async fn new_files_and_a_new_value_make_one_revision() {
    let site = owned().await;
    apply(&site.app, "", &with_key("old", "key of the old")).await.ok(200);
    let revisions = || site.app.memory.view().fleet.revisions("prod").count();
    let before = revisions();
    apply(&site.app, "", &with_key("new", "key of the new")).await.ok(200);
    assert_eq!(revisions(), before + 1);
    let again = apply(&site.app, "", &with_key("new", "key of the new")).await.ok(200);
    assert_eq!((&again["changes"], &again["skipped"]), (&json!([]), &json!([])));
}

#[tokio::test]
async fn a_new_value_waits_for_a_paused_rollout_and_holds_up_nothing_else() {
    let site = owned().await;
    let staged = |value| {
        let mut body = with_key("a", value);
        body["groups"]["prod"]["plan"] = json!("slow-start");
        body
    };
    apply(&site.app, "", &staged("first value")).await.ok(200);
    let open = || site.app.memory.view().fleet.open_rollout("prod").map(|open| open.id).unwrap();
    let id = open();
    site.app.write(Method::POST, &format!("/rollouts/{id}/pause")).send().await.ok(200);
    let mut body = staged("second value");
    body["configurations"]["other"] = version("b: 1\n");
    let result = apply(&site.app, "", &body).await.ok(200);
    assert_eq!(field_of_changes(&result, "name"), ["key", "other"]);
    assert!(result["skipped"][0]["reason"].as_str().unwrap().contains("is paused") && open() == id, "{result}");

    site.app.write(Method::POST, &format!("/rollouts/{id}/resume")).send().await.ok(200);
    let result = apply(&site.app, "", &body).await.ok(200);
    assert_eq!(field_of_changes(&result, "details"), [json!(["group prod gets the stored value"])]);
    assert_ne!(open(), id);
}

#[tokio::test]
async fn a_secret_is_stored_with_its_file_and_rotated_but_a_revoked_value_never_returns() {
    let site = owned().await;
    let with_value = |value: &str| {
        let mut body = directory("a: ${ampora:secret.key}\n");
        body["secrets"] = json!({"key": {"value": value}});
        body
    };
    for (value, kinds) in [
        ("first value", &["secret", "configuration", "group"][..]),
        ("first value", &[]),
        ("second value", &["secret"]),
    ] {
        assert_eq!(field_of_changes(&apply(&site.app, "", &with_value(value)).await.ok(200), "kind"), kinds);
    }
    assert_eq!(site.app.get("/secrets/key").await.ok(200)["version"], 2);
    let revocation = json!({"value": "third value", "revoke_old": true});
    site.app.write(Method::PUT, "/secrets/key").json(&revocation).send().await.ok(200);
    let result = apply(&site.app, "", &with_value("second value")).await.ok(200);
    assert!(result["held"][0].as_str().unwrap().contains("was revoked"), "{result}");
    assert_eq!(site.app.get("/secrets/key").await.ok(200)["version"], 3);
    apply(&site.app, "", &with_value("third value")).await.ok(200);
}

async fn report(app: &TestApp, error: Option<&str>) {
    let body = json!({"error": error, "interval_seconds": 60});
    assert_eq!(app.write(Method::POST, "/sources/git/attempts").json(&body).send().await.status, 204);
}

#[tokio::test]
async fn a_source_that_keeps_failing_or_falls_silent_is_an_incident_unless_it_is_suspended() {
    let mut site = owned().await;
    let open = async |site: &Watched| site.column("/incidents?state=open", "code").await;
    for (error, expected) in [(Some("egde"), &[][..]), (Some("egde"), &["source_failing"]), (None, &[])] {
        report(&site.app, error).await;
        site.run(90);
        assert_eq!(open(&site).await, expected);
    }
    site.run(300);
    assert_eq!(open(&site).await, ["source_stale"]);
    assert_eq!(source_of_prod(&site.app).await["state"], "stale");
    assert_eq!(site.app.write(Method::POST, "/sources/git/suspend").send().await.status, 204);
    site.run(30);
    assert!(open(&site).await.is_empty());
}

#[tokio::test]
async fn a_group_moves_from_a_suspended_source_without_being_deleted() {
    let app = owned().await.app;
    let before = app.get("/groups/prod").await.ok(200)["resource_version"].take();
    let mut moved = directory("a: 1\n");
    moved["source"] = json!("other");
    app.write(Method::POST, "/sources/git/suspend").send().await;
    apply(&app, "", &moved).await.ok(200);
    app.write(Method::POST, "/sources/git/resume").send().await;
    apply(&app, "", &json!({"source": "git", "prune": true, "groups": {"lab": {"selector": "a=b"}}})).await.ok(200);
    assert_eq!(app.get("/groups/prod").await.ok(200)["resource_version"], before);
}

#[tokio::test]
async fn an_edit_of_an_administrators_object_is_drift_too() {
    let app = owned().await.app;
    let policy = |mode| json!({"expression": "true", "message": "No.", "mode": mode});
    let binding = |role| json!({"role": role, "issuer": "https://ci.example", "audience": "a", "claims": {"id": "7"}});
    let mut body = directory("a: 1\n");
    body["teams"] = json!({"pay": {"description": "Payments"}});
    body["policies"] = json!({"any": policy("deny")});
    body["role_bindings"] = json!({"ci": binding("viewer")});
    body["notifications"] = json!({"chat": {"url": "https://chat.example", "kinds": ["rollout.*"]}});
    let state = async || app.get("/sources").await.ok(200)["items"][0]["state"].take();
    for (method, path, edit) in [
        (Method::PUT, "/policies/any", policy("audit")),
        (Method::DELETE, "/policies/any", json!({})),
        (Method::PUT, "/role-bindings/ci", binding("admin")),
        (Method::PUT, "/notifications/chat", json!({"kinds": ["incident.*"]})),
        (Method::PUT, "/notifications/chat", json!({"url": "https://other.example"})),
        (Method::PUT, "/teams/pay", json!({"description": "Others"})),
    ] {
        app.as_admin(Method::POST, "/apply").json(&body).send().await.ok(200);
        assert_eq!(state().await, "in_sync");
        assert!(app.as_admin(method, path).json(&edit).send().await.status.is_success());
        assert_eq!(state().await, "drifted", "{path}");
    }
}
