//! Tests labeling and forgetting agents, comparing versions, the limit on the number of agents, and idempotency keys
//! across restarts.

use ampora_api_types::dispatches::LIST_DISPATCHES;
use ampora_test_kit::{Node, eventually};
use reqwest::Method;
use serde_json::json;

use super::{CAPABLE, assert_contains, connect_agent, disconnect, json, new_agent, run, run_line, run_with_input};
use crate::AMPORA;

#[test]
fn labels_can_be_added_previewed_and_removed() {
    let node = AMPORA.start(&[]);
    let uid = connect_agent(&node, 1, CAPABLE).uid.to_string();
    run_with_input(&node, &["configs", "put", "edge", "-"], "a: 1\n").ok();
    run_line(&node, "groups put edge --selector env=edge --config edge").ok();
    let printed = run_line(&node, &format!("agents label {uid} team=core zone=a")).ok();
    assert_contains(&printed, &["team=core, zone=a"]);
    let dry_run = run_line(&node, &format!("agents label {uid} env=edge --dry-run")).ok();
    assert_contains(
        &dry_run,
        &["1 agent would get another configuration", "edge would take 1 agent", "nothing was changed"],
    );
    let refused = run_line(&node, &format!("agents label {uid} env=edge --max-affected 0"));
    assert_contains(&refused.failed(1), &["code: too_many_affected"]);
    let printed = run_line(&node, &format!("agents label {uid} env=edge zone-")).ok();
    assert_contains(&printed, &["env=edge, team=core, group edge"]);
    let agent = json(&node, &format!("agents show {uid}"));
    assert_eq!(agent["server_labels"], json!({"env": "edge", "team": "core"}));
    assert_eq!(agent["reported_labels"]["env"], "prod");
    let output = run_line(&node, &format!("agents show {uid}")).ok();
    assert_contains(&output, &["server labels"]);
    let bad = run(&node, &["agents", "label", &uid, "a b=c"]).failed(1);
    assert_contains(&bad, &["code: validation_failed", "/a b"]);
    for (words, reason) in [("", "required arguments"), ("team", "expected KEY=VALUE"), ("=x", "expected KEY=VALUE")] {
        assert_contains(&run_line(&node, &format!("agents label {uid} {words}")).failed(2), &[reason]);
    }
}

#[test]
fn an_agent_can_be_removed_once_it_is_disconnected() {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    let forget = format!("agents forget {}", agent.uid);
    let refused = run_line(&node, &forget).failed(1);
    assert_contains(&refused, &["code: agent_connected", "only a disconnected agent"]);
    let id = run_line(&node, &format!("agents restart {} --no-wait -o name", agent.uid));
    let id = id.ok();
    // cancel the restart, because it would otherwise be delivered in the response to the agent's disconnect message
    run_line(&node, &format!("agents cancel {id}")).ok();
    disconnect(&node, &mut agent);
    let dispatch_request = format!("agents push {} --no-wait -o name", agent.uid);
    let id = run_line(&node, &dispatch_request).ok();
    assert_contains(&run_line(&node, &forget).ok(), &[&agent.uid.to_string(), "forgotten"]);
    let dispatch = json(&node, &format!("timeline {id}"));
    assert_eq!(dispatch["deliveries"][0]["error"], "agent_forgotten");
    assert_contains(&run_line(&node, &forget).failed(1), &["code: agent_not_found"]);
    let reconnected = connect_agent(&node, 1, CAPABLE);
    assert_eq!(reconnected.uid.to_string(), agent.uid.to_string(), "the agent may connect again");
}

#[test]
fn differences_are_shown_as_patches() {
    let node = AMPORA.start(&[]);
    for body in ["a: 1\nb: 2\n", "a: 1\nb: 3\n"] {
        run_with_input(&node, &["configs", "put", "edge", "-"], body).ok();
    }
    let patch = "--- edge@1\n+++ edge@2\n@@ -1,2 +1,2 @@\n a: 1\n-b: 2\n+b: 3\n";
    assert_eq!(run_line(&node, "configs diff edge 1 2").ok(), patch);
    assert_eq!(run_line(&node, "configs diff edge 1 newest").ok(), patch);
    assert_eq!(run_line(&node, "configs diff edge 2 2").ok(), "");
    let response = json(&node, "configs diff edge 2 1");
    assert_eq!(response["files"][0]["change"], "changed");
    assert_contains(&run_line(&node, "configs diff edge 1 9").failed(1), &["code: version_not_found"]);
    assert_contains(&run_line(&node, "configs diff edge 1 x").failed(2), &["expected a version number"]);
}

#[test]
fn a_repeated_key_returns_the_same_response_after_restarts() {
    let mut node = AMPORA.start(&[]);
    let uid = connect_agent(&node, 1, CAPABLE).uid.to_string();
    let dispatch_request = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    let group = json!({"selector": "*"});
    let other = json!({"selector": "env=prod"});
    let first = node.keyed(Method::POST, "/dispatches", &dispatch_request, "order").expect_status(202);
    let created = node.keyed(Method::PUT, "/groups/g", &group, "group").expect_status(201);
    for end in [Node::kill, Node::stop] {
        end(&node);
        node.start_again();
        let again = node.keyed(Method::POST, "/dispatches", &dispatch_request, "order").expect_status(202);
        assert_eq!(again["id"], first["id"]);
        let again = node.keyed(Method::PUT, "/groups/g", &group, "group").expect_status(201);
        assert_eq!(again["resource_version"], created["resource_version"]);
        node.keyed(Method::PUT, "/groups/g", &other, "group").expect_problem(409, "idempotency_key_reused");
        let dispatches = json!(node.call(&LIST_DISPATCHES.call()));
        assert_eq!(dispatches["items"].as_array().map(Vec::len), Some(1), "{dispatches}");
    }
}

#[test]
fn the_agent_limit_evicts_the_longest_disconnected_unlabeled_agent() {
    let node = AMPORA.start(&["agents.max=3"]);
    let mut departed = [3, 2, 1].map(|number| connect_agent(&node, number, CAPABLE));
    run_line(&node, &format!("agents label {} rack=7", departed[0].uid)).ok();
    for agent in &mut departed {
        disconnect(&node, agent);
    }
    assert_contains(&run_line(&node, "status").ok(), &["opamp ok: 3 of 3 agents"]);
    let are_listed = || {
        let list = run_line(&node, "agents list -o name").ok();
        departed.each_ref().map(|agent| list.contains(&agent.uid.to_string()))
    };
    connect_agent(&node, 4, CAPABLE);
    assert_eq!(are_listed(), [true, false, true]);
    connect_agent(&node, 5, CAPABLE);
    assert_eq!(are_listed(), [true, false, false]);
    let mut refused = new_agent(&node, 6, CAPABLE);
    eventually("a refusal", || refused.exchange(refused.full_state()).error_response);
    assert_contains(&run_line(&node, "status").ok(), &["degraded: new agents are refused"]);
}
