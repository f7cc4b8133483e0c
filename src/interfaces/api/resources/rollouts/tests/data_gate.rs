//! Tests of the declared drop of data.

use super::*;

#[tokio::test]
async fn a_declared_drop_is_validated_and_belongs_to_the_change() {
    let (app, _) = app().await;
    assign_version(&app, 1, "all-at-once").await;
    let (edge, logs) = (json!({"name": "edge", "version": 2}), json!({"logs": 90}));
    let stages = json!([{"percent": 100}]);
    for (method, path, body) in [
        (Method::PUT, "/groups/prod", json!({"configuration": edge, "expected_drop": {"logs": 101}})),
        (Method::PUT, "/groups/prod", json!({"plan": {"stages": stages, "expected_drop": logs}})),
        (Method::POST, "/apply", json!({"groups": {"prod": {"selector": "env=prod", "expected_drop": logs}}})),
    ] {
        let problem = app.write(method, path).json(&body).send().await.json();
        assert!(problem["code"].is_string() && problem.to_string().contains("expected_drop"), "{body}: {problem}");
    }
    let groups = json!({"prod": {"selector": "env=prod", "configuration": edge}});
    for (method, path, mut body, percent) in
        [(Method::POST, "/apply", json!({"groups": groups}), 70), (Method::PUT, "/groups/prod", json!({}), 80)]
    {
        body["expected_drop"] = json!({"logs": percent});
        app.write(method, path).json(&body).send().await.ok(200);
        assert_eq!(app.get("/rollouts").await.ok(200)["items"][0]["expected_drop"], body["expected_drop"], "{path}");
    }
    let replaces = app.get("/groups/prod").await.ok(200)["rollout"].clone();
    let body = json!({"group": "prod", "configuration": edge, "replaces": replaces, "expected_drop": logs});
    assert_eq!(app.write(Method::POST, "/rollouts").json(&body).send().await.ok(201)["expected_drop"], logs);
}
