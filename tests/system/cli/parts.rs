//! Tests the commands for parts: `groups put --part`, `configs rollout`, `agents debug`, `export` and `apply`.

use std::fs;

use ampora_test_kit::{Agent, eventually};
use tempfile::TempDir;

use super::{CAPABLE, assert_contains, connect_agent, run_line};
use crate::AMPORA;

/// Waits until the agent's latest offer contains a text, or does not, and applies it.
fn apply_offer(agent: &mut Agent, text: &str, is_contained: bool) {
    agent.wait_until(text, |it| {
        it.offers.last().is_some_and(|offer| format!("{offer:?}").contains(text) == is_contained)
    });
    agent.apply();
}

#[test]
fn parts_are_put_exported_and_moved_to_their_newest_version() {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    node.assign_to("prod", "*", "a: 1\n");
    node.create_version("shared", "a: 2\n");
    assert_contains(&run_line(&node, "groups put prod --part shared").failed(1), &["parts_conflict", "+override"]);
    assert_contains(
        &run_line(&node, "groups put prod --part shared+override:*").ok(),
        &["revision 2: added part shared"],
    );
    apply_offer(&mut agent, "a: 2", true);
    assert_contains(
        &run_line(&node, &format!("agents show {} --desired-config", agent.uid)).ok(),
        &["shared@1:1 | a: 2"],
    );
    node.create_version("shared", "a: 3\n");
    run_line(&node, "groups put prod --part shared+override --for 1h").ok();

    let directory = TempDir::new().unwrap();
    run_line(&node, &format!("export {}", directory.path().display())).ok();
    let file = fs::read_to_string(directory.path().join("groups/prod.yaml")).unwrap();
    assert!(file.contains("- name: shared\n  version: 1\n") && !file.contains("until"), "{file}");
    let applied = run_line(&node, &format!("apply -f {} --prune", directory.path().display())).ok();
    assert_contains(&applied, &["nothing to change"]);

    assert_contains(&run_line(&node, "configs rollout shared").ok(), &["shared@2 goes to prod"]);
    assert_contains(&run_line(&node, "groups show prod").ok(), &["shared@2 with override for *", " until "]);
    assert!(!run_line(&node, "groups put prod --unset part.shared").ok().contains("unchanged"));
    apply_offer(&mut agent, "a: 1", true);
}

#[test]
fn one_command_switches_on_debug_logs_for_a_while() {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    node.assign_to("prod", "*", "service: {telemetry: {logs: {level: warn}}}\n");
    apply_offer(&mut agent, "level: warn", true);
    let uid = agent.uid;
    assert_contains(&run_line(&node, &format!("agents debug {uid}")).ok(), &["gets debug-logs until"]);
    apply_offer(&mut agent, "level: debug", true);
    // The time may be over before the node has the request.
    eventually("an earlier end", || run_line(&node, &format!("agents debug {uid} --for 2s")).code == Some(0));
    apply_offer(&mut agent, "level: debug", false);
    assert!(node.group("prod").parts.is_empty());
    assert_contains(&run_line(&node, &format!("agents debug {uid} --stop")).failed(1), &["has no temporary part"]);
}
