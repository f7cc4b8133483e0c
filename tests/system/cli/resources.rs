//! Tests the commands for configurations, groups and dispatches, in every output format.

use ampora_test_kit::eventually;

use super::{assert_contains, json, run, run_line, run_with_input};
use crate::AMPORA;

const UNKNOWN_UID: &str = "01890a5d-ac96-774b-bcce-b302099a8057";

#[test]
fn configurations_can_be_created_listed_and_shown() {
    let node = AMPORA.start(&[]);
    let first = "receivers:\r\n  otlp: {}\n";
    let put = ["configs", "put", "edge", "-"];
    let created = run_with_input(&node, &put, first).ok();
    assert_contains(&created, &["edge@1 created, hash "]);
    let again = run_with_input(&node, &put, first).ok();
    assert_contains(&again, &["edge@1 is the newest version and has these bytes already"]);
    let file = node.data_dir().join("second.yaml");
    std::fs::write(&file, "a: 1\n").unwrap();
    let file = file.display().to_string();
    let put = ["configs", "put", "edge", &file, "--comment", "the second"];
    let named = run(&node, &[&put[..], &["-o", "name"]].concat()).ok();
    assert_eq!(named, "edge@2\n");

    assert_contains(&run_line(&node, "configs list").ok(), &["\nedge  2       2         "]);
    assert_contains(&run_line(&node, "configs versions edge").ok(), &["the second"]);
    let versions = run_line(&node, "configs versions edge -o name").ok();
    assert_eq!(versions, "edge@2\nedge@1\n");
    let newest = run_line(&node, "configs versions edge --limit 1 -o name").ok();
    assert_eq!(newest, "edge@2\n");
    let output = run_line(&node, "configs show edge").ok();
    assert_contains(&output, &["version  edge@2\n", "text/yaml\na: 1\n"]);
    assert_eq!(run_line(&node, "configs show edge@1 --raw").ok(), first);
    let reverted = run_with_input(&node, &["configs", "put", "edge", "-"], first).ok();
    assert_contains(&reverted, &["edge@3 created", "the same bytes as edge@1", "--config edge@3"]);
    let output = json(&node, "configs show edge@1");
    assert_eq!(output["files"][0]["body"], first);
}

#[test]
fn configuration_errors_contain_the_location_and_a_hint() {
    let node = AMPORA.start(&[]);
    let put = ["configs", "put", "edge", "-"];
    let broken = run_with_input(&node, &put, "a: [\n").failed(1);
    assert_contains(&broken, &["code: invalid_yaml", "line 2, column 1"]);
    let empty = run_with_input(&node, &put, "").failed(1);
    assert_contains(&empty, &["code: empty_configuration", "--allow-empty"]);
    assert_contains(&run_line(&node, "configs show edge").failed(1), &["code: configuration_not_found"]);
    run_with_input(&node, &[&put[..], &["--allow-empty"]].concat(), "").ok();
    assert_contains(&run_line(&node, "configs show edge@9").failed(1), &["code: version_not_found"]);
    assert_contains(
        &run_line(&node, "configs put edge absent.yaml").failed(1),
        &["cannot read absent.yaml: No such file"],
    );
}

#[test]
fn groups_can_be_created_listed_shown_and_deleted() {
    let node = AMPORA.start(&[]);
    run_with_input(&node, &["configs", "put", "edge", "-"], "a: 1\n").ok();
    let put = "groups put prod --selector env=prod --config edge@1 --priority 10 --max-affected 0";
    let dry_run = run_line(&node, &format!("{put} --dry-run")).ok();
    assert_contains(&dry_run, &["nothing was changed", "no connected agent would get another configuration"]);
    assert_eq!(run_line(&node, "groups list -o name").ok(), "");
    let created = run_line(&node, put).ok();
    assert_contains(&created, &["prod created: env=prod\nruns    revision 1: ", ", rolling out\n"]);
    assert_contains(&created, &["0 agents, 0 up to date, 0 outdated"]);
    let unchanged = run_line(&node, "groups put prod --priority 10").ok();
    assert_contains(&unchanged, &["prod unchanged: env=prod\n"]);
    let changed = run_line(&node, "groups put prod --unset config").ok();
    assert_contains(&changed, &["prod changed: env=prod", "nothing is assigned"]);

    let list = run_line(&node, "groups list").ok();
    assert_contains(&list, &["\nprod  10        env=prod  -  ", "nothing is assigned\n"]);
    let group = json(&node, "groups show prod");
    assert_eq!(group["priority"], 10);
    assert!(group["configuration"].is_null(), "{group}");
    let yaml = run_line(&node, "groups show prod -o yaml").ok();
    assert_contains(&yaml, &["\npriority: 10\n", "\nselector: env=prod\n"]);
    let output = run_line(&node, "groups show prod").ok();
    assert_contains(&output, &["plan           slow-start\n"]);

    eventually("the end of the rollout", || node.group("prod").rollout.is_none());
    let dry_run = run_line(&node, "groups delete prod --dry-run").ok();
    assert_contains(&dry_run, &["prod would be deleted\nno connected agent would get", "nothing was changed\n"]);
    run_line(&node, "groups show prod").ok();
    let deleted = run_line(&node, "groups delete prod --max-affected 0").ok();
    assert_eq!(deleted, "prod deleted\nno connected agent will get another configuration\n");
    for command in ["groups delete prod", "groups show prod"] {
        assert_contains(&run_line(&node, command).failed(1), &["code: group_not_found"]);
    }
}

#[test]
fn group_errors_contain_the_location_and_the_reason() {
    let node = AMPORA.start(&[]);
    run_line(&node, "groups put prod --selector *").ok();
    let selector = ["groups", "put", "x", "--selector", "env in (a"];
    let refused = run(&node, &selector).failed(1);
    assert_contains(&refused, &["code: invalid_selector", "at /selector, line 1"]);
    for (words, code) in [
        ("rollouts retry prod", "nothing_blocked"),
        ("rollouts rollback prod", "nothing_to_roll_back"),
        ("groups put prod --config other", "configuration_not_found"),
        ("groups put x --priority 1", "validation_failed"),
    ] {
        assert_contains(&run_line(&node, words).failed(1), &["code: ", code]);
    }
}

#[test]
fn lists_can_be_empty_and_are_merged_from_pages() {
    let node = AMPORA.start(&[]);
    assert_contains(&run_line(&node, "agents list").ok(), &["no agents\n"]);
    let agents = json(&node, "agents list");
    assert_eq!(agents["items"].as_array().map(Vec::len), Some(0));
    assert_eq!(agents["total"], 0);
    for n in 1..=3 {
        run_line(&node, &format!("groups put g{n} --selector *")).ok();
    }
    let first_two = run_line(&node, "groups list --limit 2");
    assert!(first_two.err.contains("there are more"), "{first_two:?}");
    let first_two = run_line(&node, "groups list --limit 2 -o name").ok();
    assert_eq!(first_two, "g1\ng2\n");
    let all_groups = json(&node, "groups list");
    assert_eq!(all_groups["items"].as_array().map(Vec::len), Some(3));
    assert!(all_groups["continue"].is_null(), "{all_groups}");
    assert!(all_groups["applied_index"].is_u64(), "{all_groups}");
}

#[test]
fn dispatches_can_be_rejected_listed_and_cancelled() {
    let node = AMPORA.start(&[]);
    for words in ["agents restart", "agents push", "agents show"] {
        let unknown = run_line(&node, &format!("{words} {UNKNOWN_UID}")).failed(1);
        assert_contains(&unknown, &["code: agent_not_found", "`ampora agents list`"]);
    }
    assert_contains(&run_line(&node, "timeline --kind agent").ok(), &["there are no such events"]);
    let output = run_line(&node, "agents restart --selector *").ok();
    assert_contains(&output, &["no agent matched"]);
    assert_contains(&run_line(&node, "timeline --kind agent").ok(), &["(id 1)"]);
    assert_contains(&run_line(&node, "timeline 1").ok(), &["state     done\n"]);
    assert_eq!(json(&node, "agents cancel 1")["state"], "done");
    let absent = run_line(&node, "timeline 9").failed(1);
    assert_contains(&absent, &["code: dispatch_not_found"]);
}
