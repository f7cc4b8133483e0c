//! Tests that membership changes are audited and idempotent.

use ampora_raft::consensus::Progress;
use ampora_raft::ids::NodeId;
use http::Method;
use serde_json::{Value, json};

use crate::api::backend::{Backend, MemberStep};
use crate::api::testing::{TestApp, TestResponse};

impl TestApp {
    /// Counts the audit records of an action.
    pub(super) async fn audit_count(&self, action: &str) -> usize {
        self.records(action).await.len()
    }

    async fn records(&self, action: &str) -> Vec<Value> {
        let path = format!("/api/v1/audit?action={action}");
        let response = self.request(Method::GET, &path).role("admin").send().await;
        let records = response.ok(200)["items"].clone();
        records
            .as_array()
            .expect("the field should be an array")
            .clone()
    }

    async fn send_with_key(
        &self,
        method: Method,
        path: &str,
        form: Option<Value>,
        key: &str,
    ) -> TestResponse {
        let request = self.request(method, &format!("/api/v1/cluster{path}"));
        let request = request.role("admin").header("idempotency-key", key);
        match form {
            Some(form) => request.json(&form).send().await,
            None => request.send().await,
        }
    }

    async fn role(&self, node: u64, role: &str, key: &str) -> TestResponse {
        let form = json!({"node_id": node, "role": role});
        self.send_with_key(Method::POST, "/members", Some(form), key)
            .await
    }

    fn is_demoted(&self, node: u64) -> bool {
        self.memory.view().fleet.is_demoted(NodeId(node))
    }
}

#[tokio::test]
async fn replayed_role_change_is_audited_once() {
    let app = TestApp::new();
    app.members(3, 0);
    for _ in 0..2 {
        let membership = app.role(3, "learner", "k1").await.ok(200);
        assert_eq!(
            (&membership["voters"], &membership["learners"]),
            (&json!([1, 2]), &json!([3]))
        );
    }
    let records = app.records("node.demote").await;
    assert_eq!(records.len(), 1);
    assert_eq!(
        (&records[0]["actor"], &records[0]["target"]),
        (&json!("admin"), &json!("3"))
    );
    assert_eq!(
        records[0]["before"],
        json!({"held": false, "role": "voter"})
    );
    assert_eq!(
        records[0]["after"],
        json!({"held": true, "role": "learner"})
    );
    assert!(app.is_demoted(3));
    let reused = app.role(2, "learner", "k1").await;
    reused.problem(409, "idempotency_key_reused");
    let back = app.role(3, "voter", "k2").await.ok(200);
    assert_eq!(back["voters"], json!([1, 2, 3]));
    assert_eq!(
        (app.audit_count("node.promote").await, app.is_demoted(3)),
        (1, false)
    );
    // A late replay does not undo the newer change.
    let steps = app.steps().len();
    let now = app.role(3, "learner", "k1").await.ok(200);
    assert_eq!(now["voters"], json!([1, 2, 3]));
    assert_eq!(
        (app.steps().len(), app.audit_count("node.demote").await),
        (steps, 1)
    );
    app.stop_node(2);
    let lost = app.role(3, "learner", "k3").await;
    lost.problem(409, "quorum_would_be_lost");
    let replayed = app.role(3, "learner", "k1").await;
    replayed.ok(200);
}

#[tokio::test]
async fn removal_can_be_replayed_after_the_node_is_gone() {
    let app = TestApp::new();
    app.members(3, 0);
    for _ in 0..2 {
        let membership = app
            .send_with_key(Method::DELETE, "/members/3", None, "k")
            .await;
        assert_eq!(membership.ok(200)["voters"], json!([1, 2]));
        // The leader has dropped the learner.
        app.members(2, 0);
    }
    assert_eq!(app.audit_count("node.remove").await, 1);
    assert_eq!(
        app.audit_count("node.demote").await,
        1,
        "it stopped voting first"
    );
    assert_eq!(app.steps().len(), 1);
    let other = app
        .send_with_key(Method::DELETE, "/members/3", None, "other")
        .await;
    other.problem(404, "node_not_found");
}

#[tokio::test]
async fn leadership_transfer_is_audited_and_not_repeated() {
    let app = TestApp::new();
    app.members(3, 0);
    let form = || Some(json!({"node_id": 2}));
    for _ in 0..2 {
        let leader = app
            .send_with_key(Method::POST, "/leader", form(), "k")
            .await
            .ok(200);
        assert_eq!(leader["leader_id"], 2);
    }
    assert_eq!(app.steps(), [MemberStep::Lead(Some(NodeId(2)))]);
    let records = app.records("leader.transfer").await;
    assert_eq!(records.len(), 1);
    assert_eq!(
        (&records[0]["before"], &records[0]["after"]),
        (&json!({"leader": 1}), &json!({"leader": 2}))
    );
    let back = json!({"node_id": 1});
    app.send_with_key(Method::POST, "/leader", Some(back), "back")
        .await
        .ok(200);
    let late = app
        .send_with_key(Method::POST, "/leader", form(), "k")
        .await
        .ok(200);
    assert_eq!(late["leader_id"], 1, "the later transfer remains in effect");
    assert_eq!(app.steps().len(), 2);
    app.stop_node(2);
    let dead = app
        .send_with_key(Method::POST, "/leader", form(), "new")
        .await;
    dead.problem(409, "quorum_would_be_lost");
    let late = app
        .send_with_key(Method::POST, "/leader", form(), "k")
        .await;
    assert_eq!(late.ok(200)["leader_id"], 1);
}

#[tokio::test]
async fn held_learner_can_be_released_before_it_can_vote() {
    let app = TestApp::new();
    app.members(1, 2);
    for (node, key) in [(2, "h2"), (3, "h3")] {
        let held = app.role(node, "learner", key).await.ok(200);
        assert_eq!(held["voters"], json!([1]));
        assert!(app.is_demoted(node));
    }
    let body = app.get("/cluster").await.ok(200);
    let held = |node: usize| body["nodes"][node]["held"].clone();
    assert_eq!(
        [held(0), held(1), held(2)],
        [json!(false), json!(true), json!(true)]
    );
    let pending = app.role(2, "voter", "p2").await.ok(202);
    assert_eq!(
        (&pending["voters"], app.is_demoted(2)),
        (&json!([1]), false)
    );
    let even = app.role(2, "voter", "again").await;
    even.problem(409, "voters_limit");
}

#[tokio::test]
async fn lag_comes_from_the_leader() {
    let app = TestApp::new();
    app.members(3, 0);
    let unknown = app.get("/cluster").await.ok(200);
    let lags = |body: &Value| [0, 1, 2].map(|node| body["nodes"][node]["lag"].clone());
    assert_eq!(lags(&unknown), [json!(0), Value::Null, Value::Null]);
    let committed_index = unknown["applied_index"]
        .as_u64()
        .expect("the value should be a number")
        + 5;
    app.set_progress(Progress {
        committed_index,
        reached: vec![
            (NodeId(2), committed_index),
            (NodeId(3), committed_index - 2),
        ],
    });
    let reported = app.get("/cluster").await.ok(200);
    assert_eq!(lags(&reported), [json!(5), json!(0), json!(2)]);
}
