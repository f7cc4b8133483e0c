//! Agents that have left stay out of tables, and can be forgotten together or by their token.

use ampora_test_kit::Agent;

use super::{CAPABLE, assert_contains, connect_agent, disconnect, json, run_line};
use crate::AMPORA;

#[test]
fn agents_that_have_left_are_listed_on_request_and_forgotten_by_a_filter() {
    let node = AMPORA.start(&[]);
    let [_running, mut first, mut second] = [1, 2, 3].map(|number| connect_agent(&node, number, CAPABLE));
    first.report_unhealthy("Supervisor is shutdown");
    disconnect(&node, &mut first);
    disconnect(&node, &mut second);
    let table = run_line(&node, "agents list --filter env=prod||env=dev").succeeded();
    assert_contains(&table, &["host-1", "--filter state=left"]);
    assert!(!table.contains("host-2"), "{table}");
    for asking in ["--filter state=left", "--state left --filter env=prod", "-q host-2"] {
        let table = run_line(&node, &format!("agents list {asking}")).succeeded();
        assert!(table.contains("host-2") && table.contains(" left ") && !table.contains("unhealthy"), "{table}");
    }
    assert_eq!(json(&node, "agents list")["items"].as_array().unwrap().len(), 3, "scripts get every agent");
    assert_contains(&run_line(&node, "status").succeeded(), &["2 left"]);

    assert_eq!(run_line(&node, "agents forget --filter env=dev").succeeded(), "0 agents forgotten\n");
    assert_eq!(run_line(&node, "agents forget --filter env=prod").succeeded(), "2 agents forgotten\n");
    assert_eq!(json(&node, "agents list")["items"].as_array().unwrap().len(), 1);
}

#[test]
fn forgetting_by_a_filter_skips_the_agents_that_a_rollout_counts() {
    let node = AMPORA.start(&[]);
    let [_running, mut evicted] = [1, 2].map(|number| connect_agent(&node, number, CAPABLE));
    node.assign_to("pods", "env=prod", "a: 1\n");
    disconnect(&node, &mut evicted);
    let output = run_line(&node, "agents forget --filter state=left");
    assert_contains(&output.err, &["1 agent skipped: rollout ", " of group pods keeps"]);
    assert_eq!(output.succeeded(), "0 agents forgotten\n");
}

#[test]
fn a_token_gives_its_agents_the_time_after_which_they_are_forgotten() {
    let node = AMPORA.start(&["opamp.auth=token"]);
    let refused = run_line(&node, "admin enrollment create pods --forget-after 5s");
    assert_contains(&refused.err, &["from a minute to ten years"]);
    let token = json(&node, "admin enrollment create pods --forget-after 10m");
    assert_eq!((token["forget_after_seconds"].as_u64(), token["labels"].to_string()), (Some(600), "{}".to_owned()));
    let mut agent = Agent::new("pod");
    agent.headers.push(("authorization", format!("Bearer {}", token["token"].as_str().unwrap())));
    agent.connect(node.opamp_addr);
    agent.hello();
    node.until_agent(agent.uid, "the label", |agent| {
        agent.server_labels.get("ampora.forget_after_seconds").is_some_and(|seconds| &**seconds == "600")
    });
}
