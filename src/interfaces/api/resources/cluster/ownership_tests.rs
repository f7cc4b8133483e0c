//! Tests of `GET /cluster/leases` and `GET /cluster/sessions`.

use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{AcquireLease, LeaveNode, Proposal, Tick};
use ampora_ids::{Epoch, NodeId};
use serde_json::{Value, json};

use crate::testing::TestApp;

fn acquire_lease(name: &str, epoch: u64) -> Proposal {
    Proposal::AcquireLease(AcquireLease {
        name: name.into(),
        node: NodeId(1),
        epoch: Epoch(epoch),
        lock_delay_ms: 10_000,
    })
}

#[tokio::test]
async fn leases_report_holder_and_remaining_time() {
    let app = TestApp::new();
    assert_eq!(app.get("/cluster/leases").await.ok(200)["items"], json!([]));
    let Outcome::Lease { fence } = app.apply(acquire_lease("rollout", 1)) else {
        panic!("the lease should be granted");
    };
    let lease = app.get("/cluster/leases").await.ok(200)["items"][0].clone();
    assert_eq!(
        lease,
        json!({
            "epoch": 1,
            "expires_in_ms": null,
            "fence": fence.0,
            "held": true,
            "name": "rollout",
            "node_id": 1,
        })
    );
    app.apply(Proposal::Tick(Tick { ttl_ms: 10_000, renewals: vec![(NodeId(1), Epoch(1))] }));
    let lease = app.get("/cluster/leases").await.ok(200)["items"][0].clone();
    assert_eq!(lease["expires_in_ms"], 10_000);
    app.apply(Proposal::LeaveNode(LeaveNode { node: NodeId(1), epoch: Epoch(1) }));
    assert_eq!(app.get("/cluster/leases").await.ok(200)["items"], json!([]));
}

#[tokio::test]
async fn sessions_are_paginated_and_report_validity() {
    let app = TestApp::new();
    let uids: Vec<_> = (1..=5).map(|n| app.add_agent(n, &[]).to_string()).collect();
    let first_page = app.get("/cluster/sessions?limit=3").await.ok(200);
    let uids_of = |page: &Value| {
        let items = page["items"].as_array().unwrap().clone();
        items.into_iter().map(|item| item["agent"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(uids_of(&first_page), uids[..3]);
    let item = &first_page["items"][0];
    assert_eq!((&item["node_id"], &item["epoch"]), (&json!(1), &json!(1)));
    assert_eq!((&item["node_name"], &item["valid"]), (&json!("node-one"), &json!(true)));
    let next = first_page["continue"].as_str().unwrap();
    let second_page = app.get(&format!("/cluster/sessions?limit=3&continue={next}")).await.ok(200);
    assert_eq!(uids_of(&second_page), uids[3..]);
    assert_eq!(second_page["continue"], Value::Null);
    let single_page = app.get("/cluster/sessions?limit=5&node=1").await.ok(200);
    assert_eq!((uids_of(&single_page).len(), &single_page["continue"]), (5, &Value::Null));
    let other_node = app.get("/cluster/sessions?node=2").await.ok(200);
    assert_eq!(uids_of(&other_node).len(), 0);
    app.get("/cluster/sessions?node=x").await.problem(400, "invalid_parameter");
    app.apply(Proposal::LeaveNode(LeaveNode { node: NodeId(1), epoch: Epoch(1) }));
    let after_leave = app.get("/cluster/sessions").await.ok(200);
    assert_eq!(after_leave["items"][0]["valid"], false);
}

#[tokio::test]
async fn agents_of_a_dead_node_are_stale_before_they_are_disconnected() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    app.apply(Proposal::LeaveNode(LeaveNode { node: NodeId(1), epoch: Epoch(1) }));
    let path = format!("/agents/{uid}");
    assert_eq!(app.get(&path).await.ok(200)["state"], "stale");
    // The agent counts as disconnected exactly 40 seconds after its node has left.
    app.advance_fleet_time(39_999);
    assert_eq!(app.get(&path).await.ok(200)["state"], "stale");
    app.advance_fleet_time(1);
    assert_eq!(app.get(&path).await.ok(200)["state"], "disconnected");
}
