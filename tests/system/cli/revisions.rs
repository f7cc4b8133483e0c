//! Tests the commands that show revisions, incidents and the timeline, and those that steer a rollout by its group.

use std::fs;
use std::process::Stdio;

use ampora_api_types::rollouts::RolloutState;
use ampora_test_kit::{Agent, Node, Process, eventually};

use super::changes::fleet_on_first_version;
use super::{assert_contains, command_for, json, run_line, run_with_input};

/// Lets the agent apply its offers until the group has settled on this version of `edge`.
fn settle(node: &Node, agent: &mut Agent, version: u32) {
    eventually("the revision on the agent", || {
        agent.send_heartbeat();
        agent.apply();
        let group = node.group("prod");
        group.next.is_none() && group.settled.is_some_and(|settled| settled.version == version)
    });
}

#[test]
fn revisions_are_listed_compared_and_returned_to() {
    let (node, mut agent) = fleet_on_first_version();
    settle(&node, &mut agent, 1);
    run_line(&node, "groups put prod --config edge@2 --comment quieter").ok();
    settle(&node, &mut agent, 2);
    run_with_input(&node, &["configs", "put", "cut", "-"], "b: 1\n").ok();
    assert_contains(&run_line(&node, "groups put prod --part cut").ok(), &["revision 3: added part cut"]);
    assert_contains(&run_line(&node, "rollouts show prod").ok(), &["prod revision 3: added part cut\n"]);
    assert_contains(&run_line(&node, "status").ok(), &["\nprod ", "revision 3: added part cut"]);

    assert_eq!(run_line(&node, "rollouts history prod -o name").ok(), "3\n2\n1\n");
    assert_contains(&run_line(&node, "rollouts history prod").ok(), &["quieter\n", "added part cut"]);
    assert_contains(&run_line(&node, "rollouts history prod 1 3").ok(), &["-a: 1\n", "+a: 2\n", "+b: 1\n"]);
    assert!(!run_line(&node, "rollouts history prod 3").ok().contains("+a: 2"));
    run_line(&node, "rollouts history prod 1 9").failed(1);

    run_line(&node, "rollouts rollback prod --to-revision 9").failed(1);
    assert_eq!(node.group("prod").revision_number, Some(3));
    run_line(&node, "rollouts rollback prod --to-revision 1").ok();
    assert_eq!(node.group("prod").revision_number, Some(1));
}

#[test]
fn an_open_rollout_is_steered_by_its_group_without_a_question() {
    let (node, mut agent) = fleet_on_first_version();
    settle(&node, &mut agent, 1);
    run_line(&node, "groups put prod --config edge@2 --plan 100 --soak 1h").ok();
    let id = node.group("prod").rollout.unwrap();
    run_line(&node, "rollouts pause prod").ok();
    assert_eq!(node.rollout(&id).state, RolloutState::Paused);
    run_line(&node, "rollouts rollback prod").ok();
    assert_eq!(node.group("prod").revision_number, Some(1));
    eventually("the end of the rollout", || {
        agent.send_heartbeat();
        agent.apply();
        node.group("prod").rollout.is_none()
    });

    assert_contains(&run_line(&node, "rollouts resume prod").failed(1), &["prod has no open rollout"]);
}

#[test]
fn a_failed_revision_is_an_incident_and_is_retried_but_not_rolled_back_unasked() {
    let (node, mut agent) = fleet_on_first_version();
    settle(&node, &mut agent, 1);
    let offers = agent.offers.len();
    let mut command = command_for(&node, &["groups", "put", "prod", "--config=edge@2", "--plan=100", "--watch"]);
    let steps_file = node.home().join("steps.txt");
    let watch = Process::spawn(command.stdout(fs::File::create(&steps_file).unwrap()).stderr(Stdio::piped()));
    agent.wait_for_offers(offers + 1);
    agent.fail("no such exporter");
    agent.wait_for_offers(offers + 2);
    agent.apply();
    assert_contains(&watch.wait_for_output().failed(1), &["the rollout of prod revision 2 ended as rolled back"]);
    let steps = fs::read_to_string(steps_file).unwrap();
    for step in ["stage 1 opens for 1 agent: enough to reach 100%", "blocked, so its agents go back", "rolled back\n"] {
        assert_eq!(steps.matches(&format!("prod revision 2: {step}")).count(), 1, "{steps}");
    }

    let text = eventually("the incident", || json(&node, "status")["incidents"][0]["text"].as_str().map(str::to_owned));
    assert_contains(&text, &["prod"]);
    assert!(run_line(&node, "status").ok().starts_with("incident "));
    for command in ["configs list", "configs versions edge", "configs show edge@2"] {
        assert_contains(&run_line(&node, command).ok(), &["edge@2 has failed in prod"]);
    }
    assert_contains(&run_line(&node, "rollouts rollback prod").failed(1), &["a gate may just have gone back", "--yes"]);
    assert_contains(&run_line(&node, "rollouts retry prod").ok(), &["prod rolls out revision 2"]);
}

#[test]
fn the_timeline_has_comments_and_a_revision_has_its_commit() {
    let (node, _agent) = fleet_on_first_version();
    run_line(&node, "groups put lab --selector env=lab --silence-after 10m --comment elsewhere").ok();
    run_line(&node, "export fleet").ok();
    assert_contains(
        &fs::read_to_string(node.home().join("fleet/groups/lab.yaml")).unwrap(),
        &["silence_after_seconds: 600"],
    );
    fs::write(node.home().join("fleet/groups/lab.yaml"), "selector: env=lab\nconfiguration: {name: edge}\n").unwrap();
    run_line(&node, "apply -f fleet --commit 4f2a91c --comment merged").ok();
    assert_eq!(node.group("lab").silence_after_seconds, 300);
    assert_eq!(json(&node, "rollouts history lab")["items"][0]["commit"], "4f2a91c");

    let timeline = |options: &str| run_line(&node, &format!("timeline {options}")).ok();
    assert_contains(&timeline("--since 1h --kind change,rollout"), &["\"merged\"", "\"elsewhere\"", "lab revision 1"]);
    assert!(!timeline("--group prod").contains("elsewhere"));
    assert!(!timeline("--kind incident").contains("elsewhere"));
    assert_eq!(timeline("--until 1h"), "there are no such events; times are in UTC\n");
    assert_contains(&timeline("--agent 01010101"), &["prod revision 1"]);
    assert_contains(&timeline("--group lab -o csv"), &["at,id,", ",elsewhere,"]);
}

#[test]
fn an_unknown_group_or_time_names_the_nearest_valid_one() {
    let (node, _agent) = fleet_on_first_version();
    run_line(&node, "groups put staging --selector env=staging").ok();
    for command in
        ["groups show", "rollouts show", "rollouts history", "rollouts rollback", "rollouts retry", "timeline --group"]
    {
        assert_contains(&run_line(&node, &format!("{command} stagign")).failed(1), &["staging"]);
    }
    assert_contains(&run_line(&node, "flow --since 1h --until 2026-02-30").failed(2), &["2026-02-28"]);
}
