//! Tests the order, the filters and the pages of the timeline.

use ampora_time::timestamp::rfc3339;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::incidents::Watched;

/// Returns a node at which a change, an incident and a rollback follow each other, and the time before the change.
async fn eventful() -> (Watched, String) {
    let mut node = Watched::new().await;
    node.app.upload_version("edge", "a: 2\n").await;
    node.app.set_group("lab", json!({"selector": "env=lab"})).await;
    node.run(600);
    let since = rfc3339(node.app.memory.now().wall_time);
    let change = node.app.write(Method::PUT, "/groups/prod?comment=less%20noise");
    change.json(&json!({"configuration": {"name": "edge"}})).send().await.ok(200);
    node.run(10);
    node.settle();
    node.run(10);
    let mut health = ampora_fleet::records::Health { last_error: "broken".into(), ..Default::default() };
    health.since = node.app.memory.now().wall_time;
    node.app.report(node.agents[0], ampora_fleet::records::AgentUpdate { health: Some(health), ..Default::default() });
    node.run(60);
    node.app.write(Method::POST, "/groups/prod/revert?comment=no%20good").send().await.ok(200);
    node.run(10);
    node.app.report_health(node.agents[0], "");
    node.run(60);
    (node, since)
}

#[tokio::test]
async fn changes_and_incidents_are_listed_by_the_clock_with_their_comments() {
    let (node, since) = eventful().await;
    let path = format!("/timeline?since={since}");
    let texts = [
        "Over: 1 agent of prod is unhealthy",
        "Rolled back to prod revision 1: edge@1",
        "1 agent of prod is unhealthy. The agent is host-1. The error is: broken.",
        "The rollout has succeeded with prod revision 2: edge@1 → edge@2",
        "Created prod revision 2: edge@1 → edge@2",
    ];
    assert_eq!(node.column(&path, "text").await, texts);
    let comments = [Value::Null, json!("no good"), Value::Null, Value::Null, json!("less noise")];
    assert_eq!(node.column(&path, "comment").await, comments);
    assert_eq!(node.column(&format!("{path}&kind=incident"), "text").await, [texts[0], texts[2]]);
    assert_eq!(node.column(&format!("{path}&text=NOISE"), "text").await, [texts[4]]);
    assert_eq!(node.column("/timeline?group=lab", "text").await, ["Created group lab"]);
    assert!(
        node.column(&format!("/timeline?until={since}"), "text")
            .await
            .iter()
            .all(|it| !texts.contains(&it.as_str().unwrap()))
    );
}

#[tokio::test]
async fn pages_of_any_size_add_up_to_the_whole() {
    let (node, _) = eventful().await;
    let whole = node.app.get("/timeline").await.ok(200)["items"].take();
    for limit in 1..=3 {
        let (mut items, mut next) = (Vec::new(), Some(String::new()));
        while let Some(token) = next {
            let page = node.app.get(&format!("/timeline?limit={limit}{token}")).await.ok(200);
            items.extend(page["items"].as_array().unwrap().iter().cloned());
            next = page["continue"].as_str().map(|token| format!("&continue={token}"));
        }
        assert_eq!(Value::from(items), whole);
    }
}

#[tokio::test]
async fn an_unknown_group_or_kind_names_a_valid_one() {
    let node = Watched::new().await;
    for path in ["/timeline?group=prd", "/incidents?group=prd", "/groups/prd/revisions"] {
        assert!(node.app.get(path).await.problem(404, "group_not_found").to_string().contains("the nearest is prod"));
    }
    assert!(node.app.get("/timeline?kind=x").await.problem(400, "invalid_parameter").to_string().contains("incident"));
}
