//! Tests of the cluster endpoints.

use ampora_cluster::token::DecodedJoinToken;
use ampora_fleet::proposal::{LeaveNode, Proposal, SessionOp};
use ampora_fleet::records::{ConfigStatus, Transport};
use ampora_fleet::state::Feature;
use ampora_ids::{Epoch, InstanceUid, NodeId};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::{ClusterError, MemberStep};
use crate::testing::{TestApp, TestRequest, TestResponse};

impl TestApp {
    fn admin_request(&self, method: Method, path: &str) -> TestRequest<'_> {
        self.request(method, &format!("/api/v1/cluster{path}")).role("admin")
    }

    async fn post_cluster(&self, path: &str, body: Value) -> TestResponse {
        self.admin_request(Method::POST, path).json(&body).send().await
    }

    async fn remove_member(&self, id: u64) -> TestResponse {
        self.admin_request(Method::DELETE, &format!("/members/{id}")).send().await
    }

    /// Marks a node as stopped.
    pub(super) fn stop_node(&self, id: u64) {
        let (node, epoch) = (NodeId(id), Epoch(1));
        self.apply(Proposal::LeaveNode(LeaveNode { node, epoch }));
    }
}

#[tokio::test]
async fn join_token_includes_addresses_keys_and_a_command() {
    let app = TestApp::new();
    let created = app.post_cluster("/join-tokens", json!({"max_uses": 2, "ttl_seconds": 60})).await.ok(201);
    let text = created["token"].as_str().unwrap();
    let token = DecodedJoinToken::decode(text).unwrap();
    assert_eq!(token.cluster, 0xa1);
    assert_eq!((&*token.addresses[0], token.keys[0]), ("127.0.0.1:4322", [1; 32]));
    assert_eq!(created["expires_at"], "2023-11-14T22:14:20.000Z");
    let command = created["command"].as_str().unwrap();
    let (save_token, serve) = command.split_once(" && ").unwrap();
    assert_eq!(save_token, format!("(umask 077; printf '%s\\n' {text} > ampora-join.token)"));
    assert!(serve.starts_with("ampora serve --data-dir ampora-data-2 "), "{command}");
    assert!(command.contains("--set peer.listen=127.0.0.1:4332 "), "{command}");
    let join_options = "--set cluster.join=127.0.0.1:4322 --set cluster.join_token_file=ampora-join.token";
    assert!(serve.ends_with(join_options), "{command}");
    assert!(!serve.contains(text), "{command}");
    let view = crate::http::backend::Backend::view(&*app.memory);
    let stored = view.fleet.join_tokens().next().unwrap().clone();
    assert_eq!(
        (stored.hash, stored.max_uses, &*stored.created_by),
        (token.derive_holder_key().unwrap().key_hash(), 2, "admin")
    );
}

#[tokio::test]
async fn replay_creates_one_token_and_omits_the_secret() {
    let app = TestApp::new();
    let create_request = || {
        let request = app.admin_request(Method::POST, "/join-tokens").json(&json!({}));
        request.header("idempotency-key", "k")
    };
    let first = create_request().send().await.ok(201);
    let replayed = create_request().send().await.ok(201);
    assert_eq!(first["id"], replayed["id"]);
    assert!(first["token"].is_string() && replayed.get("token").is_none(), "{replayed}");
    assert!(replayed.get("command").is_none(), "{replayed}");
}

#[tokio::test]
async fn join_tokens_are_listed_without_secrets_and_revoked() {
    let app = TestApp::new();
    let created = app.post_cluster("/join-tokens", json!({"max_uses": 2, "ttl_seconds": 60})).await.ok(201);
    let list = async || {
        let request = app.admin_request(Method::GET, "/join-tokens").send().await;
        request.ok(200)["items"].clone()
    };
    let expected = json!([{
        "created_at": "2023-11-14T22:13:20.000Z", "created_by": "admin", "expires_at": created["expires_at"],
        "id": created["id"], "nodes": [], "state": "active", "max_uses": 2,
    }]);
    assert_eq!(list().await, expected);
    let path = format!("/join-tokens/{}", created["id"].as_str().unwrap());
    let revoke = || app.admin_request(Method::DELETE, &path).send();
    assert_eq!(revoke().await.status, 204);
    assert_eq!(list().await, json!([]));
    revoke().await.problem(404, "token_not_found");
    assert_eq!(app.audit_count("join_token.revoke").await, 1);
}

#[tokio::test]
async fn join_tokens_are_validated_and_require_the_peer_listener() {
    let app = TestApp::new();
    for body in
        [json!({"max_uses": 0}), json!({"max_uses": 65}), json!({"ttl_seconds": 0}), json!({"ttl_seconds": 2_592_001})]
    {
        app.post_cluster("/join-tokens", body).await.problem(422, "validation_failed");
    }
    app.fail_peers(ClusterError::Listener("the port is taken".to_owned()));
    app.post_cluster("/join-tokens", json!({})).await.problem(409, "peer_listener_closed");
}

#[tokio::test]
async fn cluster_changes_require_the_admin_role() {
    let app = TestApp::new();
    for (method, path) in [
        (Method::POST, "/join-tokens"),
        (Method::POST, "/join"),
        (Method::POST, "/members"),
        (Method::DELETE, "/members/1"),
        (Method::POST, "/leader"),
        (Method::POST, "/feature-level"),
    ] {
        let response = app.write(method, &format!("/cluster{path}")).send().await;
        response.problem(403, "forbidden");
    }
}

#[tokio::test]
async fn quorum_loss_is_rejected_with_an_explanation() {
    let app = TestApp::new();
    app.add_members(3, 0);
    app.stop_node(3);
    let refused = app.remove_member(2).await.problem(409, "quorum_would_be_lost");
    assert_eq!(
        refused["detail"],
        "3 voters, 2 live; removing node 2 leaves 2 voters of which 1 is live: quorum needs 2"
    );
    let demote = json!({"node_id": 2, "role": "learner"});
    let refused = app.post_cluster("/members", demote).await.problem(409, "quorum_would_be_lost");
    assert!(refused["detail"].as_str().unwrap().contains("demoting node 2"), "{refused}");
    assert_eq!(app.membership_steps(), []);
    let membership = app.remove_member(3).await.ok(200);
    assert_eq!(membership["voters"], json!([1, 2]));
}

#[tokio::test]
async fn removal_demotes_the_node_and_then_deletes_its_record() {
    let app = TestApp::new();
    app.add_members(3, 0);
    let membership = app.remove_member(3).await.ok(200);
    assert_eq!(membership, json!({"leader_id": 1, "learners": [], "voters": [1, 2]}));
    assert_eq!(app.membership_steps(), [MemberStep::SetVoters([NodeId(1), NodeId(2)].into())]);
    let cluster = app.get("/cluster").await.ok(200);
    let names: Vec<&Value> = cluster["nodes"].as_array().unwrap().iter().map(|node| &node["name"]).collect();
    assert_eq!(names, ["node-one", "node-2", ""], "the node is a learner until the leader drops it");
    app.remove_member(9).await.problem(404, "node_not_found");
}

#[tokio::test]
async fn the_number_of_voters_stays_odd() {
    let app = TestApp::new();
    app.add_members(1, 1);
    let promote = json!({"node_id": 2, "role": "voter"});
    let refused = app.post_cluster("/members", promote).await.problem(409, "voters_limit");
    assert!(
        refused["detail"].as_str().unwrap().starts_with("2 voters would tolerate no more failures than 1:"),
        "{refused}"
    );
    app.add_members(2, 1);
    let promoted = app.post_cluster("/members", json!({"node_id": 3, "role": "voter"})).await.ok(200);
    assert_eq!(promoted["voters"], json!([1, 2, 3]));
    app.add_members(5, 2);
    let refused = app.post_cluster("/members", json!({"node_id": 6, "role": "voter"})).await;
    let refused = refused.problem(409, "voters_limit");
    assert_eq!(refused["detail"], "`cluster.voters` is 5, and there are 5 voters");
    let invalid = app.post_cluster("/members", json!({"node_id": 6, "role": "boss"})).await;
    invalid.problem(422, "validation_failed");
}

#[tokio::test]
async fn leadership_can_only_be_transferred_to_a_live_voter() {
    let app = TestApp::new();
    app.add_members(3, 1);
    app.stop_node(3);
    for id in [3, 4] {
        app.post_cluster("/leader", json!({"node_id": id})).await.problem(409, "quorum_would_be_lost");
    }
    app.post_cluster("/leader", json!({"node_id": 9})).await.problem(404, "node_not_found");
    let leader = app.post_cluster("/leader", json!({"node_id": 2})).await.ok(200);
    assert_eq!(leader["leader_id"], 2);
    assert_eq!(app.membership_steps(), [MemberStep::TransferLeadership(Some(NodeId(2)))]);
}

#[tokio::test]
async fn only_a_standalone_node_can_join_and_existing_data_requires_the_discard_flag() {
    let app = TestApp::new();
    let created = app.post_cluster("/join-tokens", json!({})).await.ok(201);
    let token = created["token"].clone();
    let invalid = app.post_cluster("/join", json!({"token": "ampj_x"})).await;
    invalid.problem(422, "validation_failed");
    // The API tokens that `TestApp` creates count as user data.
    let body = json!({"peer_address": "h:1", "token": token});
    let refused = app.post_cluster("/join", body.clone()).await.problem(409, "holds_data");
    assert!(refused["detail"].as_str().unwrap().contains("holds tokens"), "{refused}");
    app.upload_version("edge", "a: 1\n").await;
    let refused = app.post_cluster("/join", body).await.problem(409, "holds_data");
    assert!(refused["detail"].as_str().unwrap().contains("holds configurations"), "{refused}");
    assert_eq!(app.join_request(), None);
    let discard = json!({"peer_address": "h:1", "token": token, "discard": true});
    let response = app.post_cluster("/join", discard.clone()).await.ok(202);
    assert_eq!(response["state"], "joining");
    assert_eq!(app.join_request().unwrap().0, "h:1");
    app.fail_peers(ClusterError::Refused("the join token is used up".to_owned()));
    let refused = app.post_cluster("/join", discard.clone()).await.problem(409, "join_refused");
    assert_eq!(refused["detail"], "the join token is used up");
    app.add_members(3, 0);
    app.post_cluster("/join", discard).await.problem(409, "already_member");
}

#[tokio::test]
async fn feature_level_cannot_decrease_or_exceed_the_supported_level() {
    let app = TestApp::new();
    app.add_members(2, 0);
    let finalize = async |body| app.post_cluster("/feature-level", body).await;
    app.upgrade_node(1);
    assert_eq!(finalize(json!({})).await.ok(200)["feature_level"], Feature::Base.level());
    finalize(json!({"level": Feature::TestOnly.level()})).await.problem(409, "level_refused");
    app.upgrade_node(2);
    assert_eq!(finalize(json!({})).await.ok(200)["feature_level"], Feature::TestOnly.level());
    finalize(json!({"level": Feature::Base.level()})).await.problem(409, "level_refused");
}

#[tokio::test]
async fn a_single_node_refuses_a_level_above_its_own() {
    let app = TestApp::new();
    let own = Feature::Base.level();
    for level in [own + 1, Feature::TestOnly.level()] {
        app.post_cluster("/feature-level", json!({"level": level})).await.problem(409, "level_refused");
    }
    assert_eq!(app.post_cluster("/feature-level", json!({})).await.ok(200)["feature_level"], own);
    assert_eq!(app.get("/cluster").await.ok(200)["feature_level"], own);
}

#[tokio::test]
async fn finalizing_lists_its_consequences_and_requires_all_nodes_to_be_live() {
    let app = TestApp::new();
    app.add_members(3, 0);
    (1..=3).for_each(|node| app.upgrade_node(node));
    let old_level = app.get("/cluster").await.ok(200)["feature_level"].clone();
    let plan = app.post_cluster("/feature-level?dry_run=true", json!({})).await.ok(200);
    assert!(plan["irreversible"].to_string().contains("Versions before"), "{plan}");
    app.stop_node(3);
    app.post_cluster("/feature-level", json!({})).await.problem(409, "level_refused");
    assert_eq!(app.get("/cluster").await.ok(200)["feature_level"], old_level);
}

#[tokio::test]
async fn agents_without_a_description_are_not_counted() {
    let app = TestApp::new();
    app.add_agent(1, &[]);
    let before = app.get("/cluster").await.ok(200);
    app.batch(SessionOp::Claim {
        uid: InstanceUid::from_u128(2),
        expect: None,
        transport: Transport::WebSocket,
        first: None,
    });
    let after = app.get("/cluster").await.ok(200);
    assert_eq!(after["agents_by_state"], before["agents_by_state"]);
}

#[tokio::test]
async fn an_agent_that_rolled_back_counts_as_failed() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let old = app.upload_version("edge", "a: 1").await;
    let new = app.upload_version("edge", "a: 2").await;
    let group = json!({"selector": "*", "configuration": {"name": "edge"}, "plan": "all-at-once"});
    app.write(Method::PUT, "/groups/all").json(&group).send().await.ok(201);
    for (version, status) in [(new, ConfigStatus::Failed), (old, ConfigStatus::Applied)] {
        app.report_config(uid, version["hash"].as_str().unwrap(), status, "");
    }
    let cluster = app.get("/cluster").await.ok(200);
    assert_eq!(cluster["agents_by_state"]["config_failed"], 1);
}
