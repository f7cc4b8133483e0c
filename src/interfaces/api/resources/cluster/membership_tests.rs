//! Tests that membership changes are audited and idempotent.

use ampora_ids::NodeId;
use ampora_raft::Progress;
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::{Backend, MemberStep};
use crate::testing::{TestApp, TestResponse};

impl TestApp {
    /// Counts the audit records of an action.
    pub(super) async fn audit_count(&self, action: &str) -> usize {
        self.audit_records(action).await.len()
    }

    async fn audit_records(&self, action: &str) -> Vec<Value> {
        let path = format!("/api/v1/audit?action={action}");
        let response = self.request(Method::GET, &path).role("admin").send().await;
        let records = response.ok(200)["items"].clone();
        records.as_array().unwrap().clone()
    }

    async fn send_with_key(&self, method: Method, path: &str, body: Option<Value>, key: &str) -> TestResponse {
        let request = self.request(method, &format!("/api/v1/cluster{path}"));
        let request = request.role("admin").header("idempotency-key", key);
        match body {
            Some(body) => request.json(&body).send().await,
            None => request.send().await,
        }
    }

    async fn set_member_role(&self, node: u64, role: &str, key: &str) -> TestResponse {
        let body = json!({"node_id": node, "role": role});
        self.send_with_key(Method::POST, "/members", Some(body), key).await
    }

    fn is_demoted(&self, node: u64) -> bool {
        self.memory.view().fleet.is_demoted(NodeId(node))
    }
}

#[tokio::test]
async fn replayed_role_change_is_audited_once() {
    let app = TestApp::new();
    app.add_members(3, 0);
    for _ in 0..2 {
        let membership = app.set_member_role(3, "learner", "k1").await.ok(200);
        assert_eq!((&membership["voters"], &membership["learners"]), (&json!([1, 2]), &json!([3])));
    }
    let records = app.audit_records("node.demote").await;
    assert_eq!(records.len(), 1);
    assert_eq!((&records[0]["actor"], &records[0]["target"]), (&json!("admin"), &json!("3")));
    assert_eq!(records[0]["before"], json!({"demoted": false, "role": "voter"}));
    assert_eq!(records[0]["after"], json!({"demoted": true, "role": "learner"}));
    assert!(app.is_demoted(3));
    let reused = app.set_member_role(2, "learner", "k1").await;
    reused.problem(409, "idempotency_key_reused");
    let promoted = app.set_member_role(3, "voter", "k2").await.ok(200);
    assert_eq!(promoted["voters"], json!([1, 2, 3]));
    assert_eq!((app.audit_count("node.promote").await, app.is_demoted(3)), (1, false));
    // A late retry does not undo the newer change.
    let step_count = app.membership_steps().len();
    let late_replay = app.set_member_role(3, "learner", "k1").await.ok(200);
    assert_eq!(late_replay["voters"], json!([1, 2, 3]));
    assert_eq!((app.membership_steps().len(), app.audit_count("node.demote").await), (step_count, 1));
    app.stop_node(2);
    let without_quorum = app.set_member_role(3, "learner", "k3").await;
    without_quorum.problem(409, "quorum_would_be_lost");
    let replayed = app.set_member_role(3, "learner", "k1").await;
    replayed.ok(200);
}

#[tokio::test]
async fn removal_can_be_replayed_after_the_node_is_gone() {
    let app = TestApp::new();
    app.add_members(3, 0);
    for _ in 0..2 {
        let membership = app.send_with_key(Method::DELETE, "/members/3", None, "k").await;
        assert_eq!(membership.ok(200)["voters"], json!([1, 2]));
        // Simulate that the leader has dropped node 3 from the Raft membership.
        app.add_members(2, 0);
    }
    assert_eq!(app.audit_count("node.remove").await, 1);
    assert_eq!(app.audit_count("node.demote").await, 1, "the node should be demoted first");
    assert_eq!(app.membership_steps().len(), 1);
    let with_new_key = app.send_with_key(Method::DELETE, "/members/3", None, "other").await;
    with_new_key.problem(404, "node_not_found");
}

#[tokio::test]
async fn leadership_transfer_is_audited_and_not_repeated() {
    let app = TestApp::new();
    app.add_members(3, 0);
    let to_node_2 = || Some(json!({"node_id": 2}));
    for _ in 0..2 {
        let leader = app.send_with_key(Method::POST, "/leader", to_node_2(), "k").await.ok(200);
        assert_eq!(leader["leader_id"], 2);
    }
    assert_eq!(app.membership_steps(), [MemberStep::TransferLeadership(Some(NodeId(2)))]);
    let records = app.audit_records("leader.transfer").await;
    assert_eq!(records.len(), 1);
    assert_eq!((&records[0]["before"], &records[0]["after"]), (&json!({"leader": 1}), &json!({"leader": 2})));
    let back = json!({"node_id": 1});
    app.send_with_key(Method::POST, "/leader", Some(back), "back").await.ok(200);
    let late = app.send_with_key(Method::POST, "/leader", to_node_2(), "k").await.ok(200);
    assert_eq!(late["leader_id"], 1, "the later transfer remains in effect");
    assert_eq!(app.membership_steps().len(), 2);
    app.stop_node(2);
    let to_stopped_node = app.send_with_key(Method::POST, "/leader", to_node_2(), "new").await;
    to_stopped_node.problem(409, "quorum_would_be_lost");
    let late = app.send_with_key(Method::POST, "/leader", to_node_2(), "k").await;
    assert_eq!(late.ok(200)["leader_id"], 1);
}

#[tokio::test]
async fn promotion_of_a_demoted_learner_is_deferred_until_it_can_vote() {
    let app = TestApp::new();
    app.add_members(1, 2);
    for (node, key) in [(2, "h2"), (3, "h3")] {
        let membership = app.set_member_role(node, "learner", key).await.ok(200);
        assert_eq!(membership["voters"], json!([1]));
        assert!(app.is_demoted(node));
    }
    let body = app.get("/cluster").await.ok(200);
    // A demoted node is excluded from automatic promotion.
    let demoted = |node: usize| body["nodes"][node]["demoted"].clone();
    assert_eq!([demoted(0), demoted(1), demoted(2)], [json!(false), json!(true), json!(true)]);
    let pending = app.set_member_role(2, "voter", "p2").await.ok(202);
    assert_eq!((&pending["voters"], app.is_demoted(2)), (&json!([1]), false));
    let even_voter_count = app.set_member_role(2, "voter", "again").await;
    even_voter_count.problem(409, "voters_limit");
}

#[tokio::test]
async fn lag_is_based_on_the_progress_that_the_leader_reports() {
    let app = TestApp::new();
    app.add_members(3, 0);
    let without_progress = app.get("/cluster").await.ok(200);
    let lags = |body: &Value| [0, 1, 2].map(|node| body["nodes"][node]["lag"].clone());
    assert_eq!(lags(&without_progress), [json!(0), Value::Null, Value::Null]);
    let committed_index = without_progress["applied_index"].as_u64().unwrap() + 5;
    app.set_progress(Progress {
        committed_index,
        reached: vec![(NodeId(2), committed_index), (NodeId(3), committed_index - 2)],
    });
    let with_progress = app.get("/cluster").await.ok(200);
    assert_eq!(lags(&with_progress), [json!(5), json!(0), json!(2)]);
}
