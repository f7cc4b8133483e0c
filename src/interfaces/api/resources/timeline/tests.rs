//! Tests the order, the filters and the pages of the timeline, and that its rows never change.

use ampora_fleet::records::ReleaseReason;
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_storage_history::event::{EventKind, StreamId};
use ampora_storage_history::query::{Item, Position};
use ampora_time::timestamp::rfc3339;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::incidents::Watched;
use crate::testing::{TestApp, WALL_TIME};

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
    let mut health = ampora_fleet::records::Health::new(false, "", "broken");
    health.since = node.app.memory.now().wall_time;
    node.app.report(node.agents[0], ampora_fleet::records::AgentUpdate { health: Some(health), ..Default::default() });
    node.run(60);
    node.app.write(Method::POST, "/groups/prod/rollback?comment=no%20good").send().await.ok(200);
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

/// Reads all pages of the timeline with this query.
async fn all_rows(app: &TestApp, query: &str) -> Vec<Value> {
    let mut rows = Vec::new();
    let mut next = Some(String::new());
    while let Some(token) = next {
        let page = app.get(&format!("/timeline?{query}{token}")).await.ok(200);
        rows.extend(page["items"].as_array().unwrap().iter().cloned());
        next = page["continue"].as_str().map(|token| format!("&continue={token}"));
    }
    rows
}

#[tokio::test]
async fn pages_of_any_size_add_up_to_the_whole() {
    let (node, _) = eventful().await;
    // One comment belongs to three rows, which small pages separate.
    let groups = json!({"a": {"selector": "env=a"}, "b": {"selector": "env=b"}, "c": {"selector": "env=c"}});
    node.app.write(Method::POST, "/apply?comment=new%20sites").json(&json!({"groups": groups})).send().await.ok(200);
    let whole = node.app.get("/timeline").await.ok(200);
    assert_eq!(whole["continue"], Value::Null);
    for limit in 1..=3 {
        let rows = all_rows(&node.app, &format!("limit={limit}")).await;
        assert_eq!(rows.iter().filter(|row| row["comment"] == "new sites").count(), 3);
        assert_eq!(Value::from(rows), whole["items"]);
    }
}

/// The rows that the whole timeline and that of `prod` had when they were last read.
#[derive(Default)]
struct SeenRows([Vec<Value>; 2]);

impl SeenRows {
    /// Checks that the earlier rows are unchanged and in the same order, and that there are new ones if `is_longer`.
    async fn check(&mut self, app: &TestApp, step: &str, is_longer: bool) {
        let count = self.0[0].len();
        for (seen, query) in self.0.iter_mut().zip(["limit=100", "group=prod"]) {
            let rows = all_rows(app, query).await;
            let is_known = |row: &&Value| seen.iter().any(|earlier| earlier["id"] == row["id"]);
            let known: Vec<Value> = rows.iter().filter(is_known).cloned().collect();
            assert_eq!(known, *seen, "{step}: {query}");
            *seen = rows;
        }
        assert_eq!(self.0[0].len() > count, is_longer, "{step}");
    }
}

#[tokio::test]
async fn a_row_never_changes() {
    let mut node = Watched::new().await;
    let mut seen = SeenRows::default();
    let leaving = node.agents[9];
    let in_lab = node.app.add_agent(20, &[("env", "lab")]);
    node.app.set_group("lab", json!({"selector": "env=lab"})).await;
    node.app.upload_version("edge", "a: 2\n").await;
    let change = node.app.write(Method::PUT, "/groups/prod?comment=less%20noise");
    change.json(&json!({"configuration": {"name": "edge"}})).send().await.ok(200);
    node.settle();
    let labels = node.app.write(Method::PUT, &format!("/agents/{leaving}/labels"));
    labels.json(&json!({"ring": "last"})).send().await.ok(200);
    node.app.report_health(node.agents[0], "broken");
    node.run(60);
    seen.check(&node.app, "opened", true).await;

    let failing = [node.agents[0], node.agents[1], in_lab];
    for uid in failing {
        node.app.report_health(uid, "broken");
    }
    node.run(60);
    assert_eq!(node.column("/incidents?group=lab", "title").await, ["3 agents are unhealthy"]);
    seen.check(&node.app, "continued", false).await;

    for uid in failing {
        node.app.report_health(uid, "");
    }
    node.run(30);
    seen.check(&node.app, "closed", true).await;

    node.app.report_health(node.agents[2], "broken");
    node.run(60);
    assert_eq!(node.column("/incidents?state=all", "until").await, [Value::Null]);
    seen.check(&node.app, "reopened", true).await;

    node.app.release(leaving, ReleaseReason::Goodbye);
    assert_eq!(node.app.write(Method::DELETE, &format!("/agents/{leaving}")).send().await.status, 204);
    seen.check(&node.app, "agent forgotten", true).await;
    let texts = node.column("/timeline?kind=agent", "text").await;
    assert_eq!(texts, ["Removed agent host-10", "Changed the labels of host-10"]);

    assert_eq!(node.app.write(Method::DELETE, "/groups/prod?max_affected=10").send().await.status, 204);
    seen.check(&node.app, "group deleted", true).await;
}

#[tokio::test]
async fn a_group_that_joins_an_incident_late_gets_no_row_in_the_past() {
    for joins_at_relapse in [false, true] {
        let mut node = Watched::new().await;
        let in_lab = node.app.add_agent(20, &[("env", "lab")]);
        node.app.set_group("lab", json!({"selector": "env=lab"})).await;
        node.app.report_health(node.agents[0], "broken");
        node.run(60);
        if joins_at_relapse {
            node.app.report_health(node.agents[0], "");
            node.run(30);
        }
        let of_lab = "/timeline?group=lab&kind=incident";
        let past = format!("{of_lab}&until={}", rfc3339(node.app.memory.now().wall_time));
        assert!(node.column(of_lab, "id").await.is_empty());

        node.app.report_health(in_lab, "broken");
        node.run(60);
        assert_eq!(node.column("/incidents?state=all", "until").await, [Value::Null]);
        assert_eq!(node.column(of_lab, "action").await, ["incident.opened"]);
        assert_eq!(node.column(of_lab, "group").await, ["lab"]);
        if !joins_at_relapse {
            assert_eq!(node.column(of_lab, "title").await, ["An incident has spread to lab"]);
            assert!(node.column(&past, "id").await.is_empty());
        }
    }
}

#[tokio::test]
async fn the_report_of_an_agent_does_not_follow_it_to_another_group() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[("env", "prod")]);
    let report = Item {
        position: Position { at: WALL_TIME, stream: StreamId(9), seq: 1 },
        node: NodeId(1),
        fence: Fence(1),
        kind: EventKind::Health,
        body: json!({"healthy": true}).to_string(),
    };
    app.set_history(uid, vec![report]);
    let query = format!("agent={uid}&kind=agent");
    let before = all_rows(&app, &query).await;
    assert_eq!(before[0]["text"], "The agent is healthy");
    app.set_group("prod", json!({"selector": "env=prod"})).await;
    assert_eq!(all_rows(&app, &query).await, before);
}

#[tokio::test]
async fn a_report_names_its_version_after_the_fleet_has_forgotten_the_agent_and_the_hash() {
    let app = TestApp::new();
    let uid = InstanceUid::from_u128(77);
    let report = Item {
        position: Position { at: WALL_TIME, stream: StreamId(9), seq: 1 },
        node: NodeId(1),
        fence: Fence(1),
        kind: EventKind::ConfigStatus,
        body: json!({"hash": "07", "status": "applied", "version": {"name": "edge", "version": 2}}).to_string(),
    };
    app.set_history(uid, vec![report]);
    assert_eq!(all_rows(&app, &format!("agent={uid}&kind=agent")).await[0]["text"], "The agent runs edge@2");
}

#[tokio::test]
async fn an_unknown_group_or_kind_names_a_valid_one() {
    let node = Watched::new().await;
    for path in ["/timeline?group=prd", "/incidents?group=prd", "/groups/prd/revisions"] {
        assert!(node.app.get(path).await.problem(404, "group_not_found").to_string().contains("the nearest is prod"));
    }
    assert!(node.app.get("/timeline?kind=x").await.problem(400, "invalid_parameter").to_string().contains("incident"));
}
