//! Tests of the variables of groups.

use ampora_fleet::records::ConfigStatus;
use futures_util::FutureExt;
use http::Method;
use serde_json::{Value, json};

use super::put_group;
use crate::testing::TestApp;

const TEMPLATE: &str = "site: ${ampora:site}\npassword: ${ampora:word}\n";

fn variables_for(site: &str) -> Value {
    json!({"variables": {"site": site, "word": "hunter22"}})
}

/// Creates the group `prod`, which is assigned `TEMPLATE` with the variable `site` set to `oslo`.
async fn app() -> (TestApp, Value) {
    let app = TestApp::new();
    app.upload_version("edge", TEMPLATE).await;
    let mut body = variables_for("oslo");
    body["selector"] = json!("env=prod");
    body["plan"] = json!("all-at-once");
    body["configuration"] = json!({"name": "edge"});
    let group = put_group(&app, "prod", body).await.ok(201);
    (app, group)
}

#[tokio::test]
async fn the_hash_covers_the_rendered_files() {
    let (app, group) = app().await;
    let literal = app.upload_version("literal", "site: oslo\npassword: hunter22\n").await;
    let hash = literal["hash"].as_str().unwrap();
    assert_eq!(group["configuration"]["hash"], hash);
    let path = "/configurations/edge/versions/1";
    assert_eq!(app.get(path).await.ok(200)["files"][0]["body"], TEMPLATE);
    let rendered = app.get(&format!("{path}?hash={hash}")).await.ok(200);
    assert_eq!(rendered["files"][0]["body"], "site: oslo\npassword: \"[REDACTED]\"\n");

    let same = put_group(&app, "prod", variables_for("oslo")).await.ok(200);
    assert_eq!(same["resource_version"], group["resource_version"]);
    let mut with_unused_variable = variables_for("oslo");
    with_unused_variable["variables"]["other"] = json!("1");
    for body in [with_unused_variable, json!({"priority": 3}), json!({"configuration": {"name": "edge"}})] {
        let changed = put_group(&app, "prod", body).await.ok(200);
        assert_eq!(changed["configuration"], group["configuration"]);
        assert_eq!(changed["variables"]["other"], "1");
    }
    let audit = app.request(Method::GET, "/api/v1/audit").role("admin");
    let audit = audit.send().await.ok(200).to_string();
    assert!(audit.contains("site, word") && !audit.contains("hunter22"));
}

#[tokio::test]
async fn a_failing_value_is_blocked_and_can_be_rolled_back() {
    let (app, good) = app().await;
    let agents = [1, 2, 3].map(|n| app.add_agent(n, &[("env", "prod")]));
    app.answer_offers(&agents, ConfigStatus::Applied, "");
    let mut body = variables_for("nowhere");
    body["plan"] = json!("slow-start");
    let bad = put_group(&app, "prod", body).await.ok(200);
    assert_eq!(bad["settled"], good["settled"]);
    let hash = bad["next"]["hash"].as_str().unwrap();
    app.open_to_all("prod", 3);
    app.answer_offers(&agents, ConfigStatus::Failed, "no such site");
    app.plan_rollouts();
    let blocked_group = app.get("/groups/prod").await.ok(200);
    assert_eq!(blocked_group["blocked"]["hash"], hash);
    let retry = json!({"variables": {"site": "bergen", "word": "hunter22"}, "plan": "all-at-once"});
    let retry = app.write(Method::PUT, "/groups/prod?dry_run=true").json(&retry).send().await.ok(200);
    assert_eq!(retry["effect"]["starts"][0]["plan"], "slow-start");
    assert!(retry["effect"]["notes"].to_string().contains("so the rollout uses slow start"), "{retry}");
    let rolled_back = app.write(Method::POST, "/groups/prod/rollback").send().await.ok(200);
    for field in ["configuration", "variables"] {
        assert_eq!(rolled_back[field], good[field]);
    }
}

#[tokio::test]
async fn missing_and_invalid_variables_change_nothing() {
    let (app, group) = app().await;
    let lab = json!({"selector": "env=lab", "configuration": {"name": "edge"}});
    let refused = put_group(&app, "lab", lab.clone()).await.problem(409, "variables_missing");
    assert_eq!(refused["detail"], "group lab lacks variables that edge@1 uses: site, word");
    app.dry_run_of_group("lab", "viewer", &lab).await.problem(409, "variables_missing");
    put_group(&app, "prod", json!({"variables": {}})).await.problem(409, "variables_missing");
    for value in ["${ampora:site}", "a\nb", "[REDACTED]"] {
        put_group(&app, "prod", variables_for(value)).await.problem(422, "validation_failed");
    }
    assert_eq!(app.get("/groups/prod").await.ok(200)["resource_version"], group["resource_version"]);

    let check = app.write(Method::POST, "/configurations/check?group=prod");
    let check = check.raw("text/yaml", "a: ${ampora:site}\nb: ${ampora:zone}");
    // The first finding says that the file is not a collector's.
    let finding = &check.send().await.ok(200)["findings"][1];
    assert_eq!(finding["rule"], "undefined_variable");
    assert_eq!([&finding["line"], &finding["column"]], [2, 4]);
}

#[tokio::test]
async fn an_assignment_matches_its_rendering_if_a_version_is_created_meanwhile() {
    let (app, _) = app().await;
    app.upload_version("edge", "second: ${ampora:site}").await;
    let mut pending_request = Box::pin(put_group(&app, "prod", json!({"configuration": {"name": "edge"}})));
    // Poll the request once. It is almost always pending afterwards, because another thread checks the files. The test
    // also passes if the request finishes before the third version is created.
    let early_response = pending_request.as_mut().now_or_never();
    app.upload_version("edge", "third: ${ampora:site}").await;
    let group = match early_response {
        Some(response) => response.ok(200),
        None => pending_request.await.ok(200),
    };
    let text = if group["configuration"]["version"] == 2 { "second: oslo" } else { "third: oslo" };
    assert_eq!(group["configuration"]["hash"], app.upload_version("literal", text).await["hash"]);
}

#[tokio::test]
async fn a_secret_that_looks_like_syntax_is_redacted() {
    let (app, _) = app().await;
    for word in ["#hunter22", "&hunter22", "$hunter22", "a #hunter22"] {
        let body = json!({"variables": {"site": "oslo:1", "word": word}});
        let group = put_group(&app, "prod", body).await.ok(200);
        let hash = group["configuration"]["hash"].as_str().unwrap();
        let path = format!("/configurations/edge/versions/1?hash={hash}");
        assert_eq!(app.get(&path).await.ok(200)["files"][0]["body"], "site: oslo:1\npassword: \"[REDACTED]\"\n");
    }
}
