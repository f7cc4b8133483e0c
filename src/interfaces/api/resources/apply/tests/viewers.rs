//! Tests that the dry run of a viewer confirms no guess.

use super::*;

const LITERAL: &str = "password: hunter22\n";
const TEMPLATE: &str = "password: ${ampora:word}\n";

/// Creates the group `a`, whose file has a password, and the group `b`, which has it in a variable. Also returns the
/// request body that created them.
async fn app_with_secrets() -> (TestApp, Value) {
    let app = TestApp::new();
    let agents = [(1, "a"), (2, "b")].map(|(number, env)| app.add_agent(number, &[("env", env)]));
    let mut body = json!({
        "configurations": {"literal": version(LITERAL), "template": version(TEMPLATE)},
        "groups": {"a": group("env=a", "literal"), "b": group("env=b", "template")},
    });
    body["groups"]["b"]["variables"] = json!({"word": "hunter22"});
    apply(&app, "", &body).await.ok(200);
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    (app, body)
}

async fn as_viewer(app: &TestApp, method: Method, path: &str, body: &Value) -> TestResponse {
    app.request(method, &format!("/api/v1{path}")).role("viewer").json(body).send().await
}

/// Makes a dry run with the right password and with a wrong one, and returns the answer, which must be the same.
async fn guess(app: &TestApp, method: Method, path: &str, body: &Value) -> Value {
    let path = format!("{path}?dry_run=true");
    let wrong_body = serde_json::from_str(&body.to_string().replace("hunter22", "hunter99")).unwrap();
    let right = as_viewer(app, method.clone(), &path, body).await.ok(200);
    assert_eq!(right, as_viewer(app, method, &path, &wrong_body).await.ok(200));
    assert!(!right.to_string().contains("hunter"), "{right}");
    right
}

#[tokio::test]
async fn a_right_and_a_wrong_guess_get_the_same_answer() {
    let (app, body) = app_with_secrets().await;
    let index = app.memory.view().applied_index;
    let unchanged = guess(&app, Method::POST, "/apply", &body).await;
    assert_eq!([&unchanged["unchanged"], &unchanged["effect"]["changed"]], [4, 0]);
    assert!(unchanged["effect"]["notes"].to_string().contains("not compared"), "{unchanged}");

    let mut copied = body.clone();
    copied["configurations"]["copy"] = version(LITERAL);
    copied["configurations"]["literal@7"] = version(LITERAL);
    copied["groups"]["a"]["configuration"] = json!({"name": "literal", "version": 7});
    copied["groups"]["b"]["configuration"] = json!({"name": "copy"});
    assert_eq!(guess(&app, Method::POST, "/apply", &copied).await["effect"]["changed"], 1);

    let values = json!({"configuration": {"name": "template"}, "variables": {"word": "hunter22"}});
    for (path, changed) in [("/groups/a", 1), ("/groups/b", 0)] {
        assert_eq!(guess(&app, Method::PUT, path, &values).await["effect"]["changed"], changed);
    }
    assert_eq!(app.memory.view().applied_index, index);
}

#[tokio::test]
async fn a_guess_of_an_earlier_value_does_not_get_the_number_of_its_revision() {
    let (app, body) = app_with_secrets().await;
    app.write(Method::PUT, "/groups/b").json(&json!({"variables": {"word": "other"}})).send().await.ok(200);
    let earlier = json!({"variables": {"word": "hunter22"}});
    let of_operator = app.dry_run_of_group("b", "operator", &earlier).await.ok(200);
    assert_eq!(of_operator["effect"]["starts"][0]["to"]["revision_number"], 1);

    assert_eq!(guess(&app, Method::PUT, "/groups/b", &earlier).await["effect"]["starts"], json!([]));
    guess(&app, Method::POST, "/apply", &body).await;
    guess(&app, Method::PUT, "/groups/b", &json!({"variables": {"word": "hunter22", "unused": "1"}})).await;
}

#[tokio::test]
async fn a_viewers_template_is_not_rendered_with_stored_values() {
    let mut answers = Vec::new();
    // The second value would be refused in that template. Each gets its own node, so that both have as many revisions.
    for word in ["hunter33", "hunter::33"] {
        let (app, mut body) = app_with_secrets().await;
        body["configurations"]["template"] = version("'${ampora:word}': 1\n");
        app.write(Method::PUT, "/groups/b").json(&json!({"variables": {"word": word}})).send().await.ok(200);
        let answer = as_viewer(&app, Method::POST, "/apply?dry_run=true", &body).await.ok(200);
        answers.push(answer["effect"]["starts"][0]["to"].clone());
    }
    assert_eq!((&answers[0]["version"], &answers[0]), (&json!(2), &answers[1]));
}

#[tokio::test]
async fn a_viewer_may_only_make_dry_runs_and_may_not_select_by_secrets() {
    let (app, body) = app_with_secrets().await;
    for query in ["", "?dry_run=false", "?dry_run=true&dry_run=false", "?max_affected=1&x=dry_run=true"] {
        as_viewer(&app, Method::POST, &format!("/apply{query}"), &body).await.problem(403, "forbidden");
    }
    let labels = "/agents/00000000-0000-0000-0000-000000000001/labels";
    let stages = json!([{"selector": "password=hunter22"}, {"percent": 100}]);
    for (method, path, body) in [
        (Method::PUT, "/groups/a", json!({"selector": "password=hunter22"})),
        (Method::PUT, "/groups/a", json!({"plan": {"stages": stages}})),
        (Method::POST, "/apply", json!({"groups": {"a": {"selector": "password=hunter22"}}})),
        (Method::POST, "/rollouts", json!({"group": "a", "configuration": {"name": "literal"}, "stages": stages})),
        (Method::PUT, labels, json!({"password": "hunter22"})),
        (Method::POST, "/rollouts/1/pause", json!({})),
    ] {
        as_viewer(&app, method, &format!("{path}?dry_run=true"), &body).await.problem(403, "forbidden");
    }
    let moved = as_viewer(&app, Method::PUT, &format!("{labels}?dry_run=true"), &json!({"env": "b"})).await.ok(200);
    assert_eq!(moved["effect"]["moved"], json!([{"from": "a", "to": "b", "agents": 1}]));
    let deleted = as_viewer(&app, Method::DELETE, "/groups/a?dry_run=true", &json!({})).await.ok(200);
    assert_eq!(deleted["effect"]["unmanaged"], 1);
}
