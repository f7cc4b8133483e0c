//! Tests labeling and forgetting agents, comparing versions, the limit on the number of agents, and idempotency keys
//! across restarts.

use serde_json::{Value, json};

use super::agent::{Agent, CAPABLE};
use super::fleet::{TIMEOUT, connect_agent};
use super::{assert_contains, json, run, run_line, run_with_input};
use crate::support::{Node, eventually, start, start_in};

#[test]
fn labels_can_be_added_previewed_and_removed() {
    let node = start(&[]);
    let uid = connect_agent(&node, 1, CAPABLE).uid();
    run_with_input(&node, &["configs", "put", "edge", "-"], "a: 1\n").ok();
    run_line(&node, "groups put edge --selector env=edge --config edge").ok();
    let printed = run_line(&node, &format!("agents label {uid} team=core zone=a")).ok();
    assert_contains(&printed, &["team=core, zone=a"]);
    let dry_run = run_line(&node, &format!("agents label {uid} env=edge --dry-run")).ok();
    assert_contains(&dry_run, &["would be offered another", "nothing was changed"]);
    let refused = run_line(&node, &format!("agents label {uid} env=edge --max-affected 0"));
    assert_contains(&refused.failed(1), &["code: too_many_affected"]);
    let printed = run_line(&node, &format!("agents label {uid} env=edge zone-")).ok();
    assert_contains(&printed, &["env=edge, team=core, group edge"]);
    let agent = json(&node, &format!("agents show {uid}"));
    assert_eq!(agent["server_labels"], json!({"env": "edge", "team": "core"}));
    assert_eq!(agent["labels"]["env"], "prod");
    let output = run_line(&node, &format!("agents show {uid}")).ok();
    assert_contains(&output, &["server labels"]);
    let bad = run(&node, &["agents", "label", &uid, "a b=c"]).failed(1);
    assert_contains(&bad, &["code: validation_failed", "/a b"]);
    for words in ["", "team", "=x"] {
        run_line(&node, &format!("agents label {uid} {words}")).failed(2);
    }
}

#[test]
fn an_agent_can_be_removed_once_it_is_disconnected() {
    let node = start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    let forget = format!("agents forget {}", agent.uid());
    let refused = run_line(&node, &forget).failed(1);
    assert_contains(&refused, &["code: agent_connected", "only a disconnected agent"]);
    let id = run_line(&node, &format!("agents restart {} --no-wait -o name", agent.uid()));
    let id = id.ok();
    // cancel the restart, because it would otherwise be delivered in the response to the agent's disconnect message
    run_line(&node, &format!("dispatch cancel {id}")).ok();
    agent.leave();
    eventually("the disconnect", TIMEOUT, || {
        let output = json(&node, &format!("agents show {}", agent.uid()));
        (output["state"] == "disconnected").then_some(())
    });
    let dispatch_request = format!("agents push {} --no-wait -o name", agent.uid());
    let id = run_line(&node, &dispatch_request).ok();
    assert_contains(&run_line(&node, &forget).ok(), &[&agent.uid(), "forgotten"]);
    let dispatch = json(&node, &format!("dispatch show {id}"));
    assert_eq!(dispatch["deliveries"][0]["error"], "agent_forgotten");
    assert_contains(&run_line(&node, &forget).failed(1), &["code: agent_not_found"]);
    let reconnected = connect_agent(&node, 1, CAPABLE);
    assert_eq!(reconnected.uid(), agent.uid(), "the agent may connect again");
}

#[test]
fn differences_are_shown_as_patches() {
    let node = start(&[]);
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
    run_line(&node, "configs diff edge 1 x").failed(2);
}

/// Sends a request with an idempotency key. Returns the status and the response.
fn send_with_key(node: &Node, method: &str, path: &str, key: &str, body: &Value) -> (u16, Value) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let method = method.parse().unwrap();
        let url = format!("{}/api/v1{path}", node.admin_url);
        let call = reqwest::Client::new().request(method, url);
        let call = call.bearer_auth(&node.token).header("idempotency-key", key);
        let response = call.json(body).send().await.unwrap();
        let status = response.status().as_u16();
        (status, response.json().await.unwrap_or(Value::Null))
    })
}

#[test]
fn a_repeated_key_returns_the_same_response_after_restarts() {
    let home = tempfile::tempdir().unwrap();
    let mut node = start_in(home.path(), &[]);
    let uid = connect_agent(&node, 1, CAPABLE).uid();
    let dispatch_request = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    let group = json!({"selector": "*"});
    let other = json!({"selector": "env=prod"});
    let (status, first) = send_with_key(&node, "POST", "/dispatches", "order", &dispatch_request);
    assert_eq!(status, 202);
    let (status, created) = send_with_key(&node, "PUT", "/groups/g", "group", &group);
    assert_eq!(status, 201);
    for is_killed in [true, false] {
        if is_killed {
            node.kill();
        } else {
            assert!(node.stop().success());
        }
        node = start_in(home.path(), &[]);
        let (status, again) = send_with_key(&node, "POST", "/dispatches", "order", &dispatch_request);
        assert_eq!((status, &again["id"]), (202, &first["id"]));
        let (status, again) = send_with_key(&node, "PUT", "/groups/g", "group", &group);
        assert_eq!((status, &again["revision"]), (201, &created["revision"]));
        let (status, refused) = send_with_key(&node, "PUT", "/groups/g", "group", &other);
        assert_eq!((status, &refused["code"]), (409, &json!("idempotency_key_reused")));
        let dispatches = json(&node, "dispatch list");
        assert_eq!(dispatches["items"].as_array().map(Vec::len), Some(1), "{dispatches}");
    }
}

#[test]
fn the_agent_limit_evicts_the_longest_disconnected_unlabeled_agent() {
    let node = start(&["--set", "agents.max=3"]);
    let mut departed = [3, 2, 1].map(|number| connect_agent(&node, number, CAPABLE));
    run_line(&node, &format!("agents label {} rack=7", departed[0].uid())).ok();
    for agent in &mut departed {
        agent.leave();
        eventually("the disconnect", TIMEOUT, || {
            let output = json(&node, &format!("agents show {}", agent.uid()));
            (output["state"] == "disconnected").then_some(())
        });
    }
    assert_contains(&run_line(&node, "status").ok(), &["opamp ok: 3 of 3 agents"]);
    let are_listed = || {
        let list = run_line(&node, "agents list -o name").ok();
        departed.each_ref().map(|agent| list.contains(&agent.uid()))
    };
    connect_agent(&node, 4, CAPABLE);
    assert_eq!(are_listed(), [true, false, true]);
    connect_agent(&node, 5, CAPABLE);
    assert_eq!(are_listed(), [true, false, false]);
    let mut refused = Agent::connect(node.opamp_addr, 6, CAPABLE);
    eventually("a refusal", TIMEOUT, || refused.poll().error_response);
    assert_contains(&run_line(&node, "status").ok(), &["degraded: new agents are refused"]);
}
