//! Tests of `expected_drop` and `one_way` in a group, which hold for one revision.

use super::*;

async fn newest_rollout(app: &TestApp, group: &str) -> Value {
    app.get(&format!("/rollouts?group={group}")).await.ok(200)["items"][0].clone()
}

#[tokio::test]
async fn the_options_must_name_their_revision_and_belong_to_apply() {
    let (app, mut body) = app().await;
    body["groups"]["a"]["one_way"] = json!(true);
    let problem = apply(&app, "", &body).await.problem(422, "validation_failed");
    assert_eq!(problem["errors"][0]["pointer"], "/groups/a/for_revision");
    assert!(problem.to_string().contains("for_revision: 2"), "{problem}");
    let put = app.write(Method::PUT, "/groups/a").json(&json!({"for_revision": 2}));
    put.send().await.problem(422, "validation_failed");
}

#[tokio::test]
async fn the_options_change_nothing_by_themselves_and_excuse_no_later_revision() {
    let (app, mut body) = app().await;
    body["groups"]["a"]["for_revision"] = json!(2);
    body["groups"]["a"]["expected_drop"] = json!({"logs": 30});
    body["groups"]["a"]["one_way"] = json!(true);
    let index_before = app.memory.view().applied_index;
    assert_eq!(apply(&app, "", &body).await.ok(200)["unchanged"], 3);
    assert_eq!(app.memory.view().applied_index, index_before);

    body["configurations"]["edge"] = version("a: 2");
    assert!(!apply(&app, "", &body).await.ok(200)["warnings"].to_string().contains("for_revision"));
    let stated = newest_rollout(&app, "a").await;
    assert_eq!((&stated["expected_drop"], &stated["on_gate"]), (&json!({"logs": 30}), &json!("pause")));
    let other = newest_rollout(&app, "b").await;
    assert!(other["expected_drop"].is_null() && other["on_gate"].is_null(), "{other}");
    assert_eq!(apply(&app, "", &body).await.ok(200)["unchanged"], 3);

    body["configurations"]["edge"] = version("a: 3");
    let warnings = apply(&app, "", &body).await.ok(200)["warnings"].to_string();
    assert!(warnings.contains("group a rolls out revision 3") && warnings.contains("for revision 2"), "{warnings}");
    let later = newest_rollout(&app, "a").await;
    assert!(later["expected_drop"].is_null() && later["on_gate"].is_null(), "{later}");
}
