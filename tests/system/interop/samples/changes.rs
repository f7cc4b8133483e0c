//! One command turns a saving, a mask or a starter processor into a rollout, and a dry run asks the group's collector.

use std::fs;

use ampora_api_types::flow::SHOW_AGENT_FLOW;
use ampora_samples::SampleFile;
use ampora_test_kit::Node;
use serde_json::{Value, json};

use super::shop;
use super::taps::{LAYOUT, PIPELINES, add_logs, open, run, tapped_site};
use crate::cli::assert_contains;
use crate::interop::data_gate::site::{GROUP, Site};
use crate::interop::data_gate::traffic::Pattern;

fn failure(node: &Node, line: &str) -> String {
    let output = node.try_run(&Vec::from_iter(line.split(' ')));
    let printed = output.printed();
    output.failed(1);
    printed
}

fn newest_rollout(node: &Node) -> Value {
    node.get("/rollouts")["items"][0].clone()
}

#[test]
fn filters_declare_their_drop_and_masks_are_one_way() {
    let site = tapped_site(LAYOUT, PIPELINES, "samples");
    site.traffic.set_pattern(Pattern::Nothing);
    let node = site.node();
    let new_filter = format!("configs new filter --group {GROUP} --processor drop-by-pattern --set pattern=timed.out");
    assert_contains(&failure(node, &new_filter), &["ampora samples take", "--expect-drop logs="]);
    let id = open(node);
    add_logs(&site, &id, SampleFile::parse(&shop::logs(0).to_string()).unwrap().batches[0].encode());
    let question = node.try_run(&Vec::from_iter(new_filter.split(' '))).printed();
    assert_contains(&question, &["including 10 of 10 errors", "--yes"]);
    assert_eq!(node.get("/configurations")["items"].as_array().unwrap().len(), 1);

    run(node, &format!("samples savings {id} drop-debug-search --roll-out"));
    let rollout = newest_rollout(node);
    assert!(rollout["expected_drop"]["logs"].as_u64() > Some(0) && rollout["one_way_reason"].is_null(), "{rollout}");

    run(node, &format!("configs new tenth --group {GROUP} --processor sample-traces --set percent=10"));
    assert_eq!(newest_rollout(node)["expected_drop"]["traces"], 90);

    let savings = run(node, &format!("samples savings {id}"));
    let mask = savings.lines().find(|line| line.starts_with("mask-card-numbers")).expect(&savings);
    assert!(mask.contains("changes 6 of") && !mask.contains("reach") && !mask.contains("matches nothing"), "{mask}");
    run(node, &format!("samples savings {id} mask-card-numbers --roll-out"));
    assert!(newest_rollout(node)["one_way_reason"].is_string());
    let rollback = run(node, &format!("rollouts rollback {GROUP} --dry-run"));
    assert_contains(&rollback, &["lose transform/mask-card-numbers", "reach the backend"]);

    // No part depends on an earlier one.
    let effect = run(node, &format!("groups put {GROUP} --unset part.drop-debug-search --dry-run"));
    assert_contains(&effect, &["collector 0.164.0 accepts the settings"]);
    assert!(!effect.contains("unstated_order"), "{effect}");
}

#[test]
fn a_generated_part_takes_no_other_change_along() {
    let site = Site::start(LAYOUT, &[]);
    site.until_running(&site.deploy(PIPELINES));
    let node = site.node();
    node.create_version("edge", &PIPELINES.replace("key: digit", "key: other"));
    run(node, &format!("groups put {GROUP} --config edge --plan 50,100 --soak 1h"));
    let new_mask = format!("configs new mask --group {GROUP} --processor mask-tokens");
    assert_contains(&failure(node, &new_mask), &["is still being rolled out"]);
    run(node, &format!("rollouts rollback {GROUP} --yes"));
    run(node, &new_mask);
    assert_eq!(node.get(&format!("/groups/{GROUP}"))["configuration"]["version"], 1);
}

#[test]
fn a_dry_run_fails_only_for_errors_that_the_groups_collector_would_have_on_any_host() {
    let site = Site::start(LAYOUT, &[&format!("replay.collectors={}", super::collector().display())]);
    site.until_running(&site.deploy(PIPELINES));
    let node = site.node();
    let dry_run = format!("groups put {GROUP} --config edge --dry-run --allow-missing");
    let with = |processor: &str| {
        node.create_version("edge", &PIPELINES.replace("processors: {", &format!("processors: {{{processor}, ")))
    };
    with("transform: {log_statements: ['sett(log.body, 1)']}");
    assert_contains(
        &failure(node, &dry_run),
        &["collector 0.164.0 refuses the files", "processors::transform", "sett"],
    );
    let directory = site.dir.path().join("fleet");
    for (file, text) in [
        (
            "configurations/other.yaml".to_owned(),
            PIPELINES.replace("processors: {", "processors: {filter: {logs: {log_record: [hidden]}}, "),
        ),
        (format!("groups/{GROUP}.yaml"), "{selector: '*', configuration: {name: other}}".to_owned()),
    ] {
        fs::create_dir_all(directory.join(&file).parent().unwrap()).unwrap();
        fs::write(directory.join(file), text).unwrap();
    }
    let viewer = node.post("/tokens", &json!({"name": "ci", "role": "viewer"})).expect_status(201);
    let line = format!(
        "apply -f {} --dry-run --url {} --token {}",
        directory.display(),
        node.admin_url(),
        viewer["token"].as_str().unwrap()
    );
    let output = crate::AMPORA.run(site.dir.path(), &Vec::from_iter(line.split(' ')));
    let printed = output.printed();
    output.failed(1);
    let refusal = printed.lines().find(|line| line.contains("refuses the files")).expect(&printed);
    assert!(refusal.contains("processors::filter") && !refusal.contains("hidden"), "{refusal}");
    for undecided in [
        "of_another_distribution: {}",
        "filter: {error_mode: '${env:ON_ERROR:-unset}'}",
        "filter: {error_mode: '${env:ON_ERROR}'}",
        "memory_limiter: {check_interval: 1s, limit_mib: '${env:MIB}', spike_limit_mib: 100}",
    ] {
        with(undecided);
        assert_contains(&run(node, &dry_run), &["were not checked by collector 0.164.0"]);
    }
}

#[test]
fn a_change_request_shows_that_the_groups_collector_refuses_the_files() {
    let site = Site::start(LAYOUT, &[&format!("replay.collectors={}", super::collector().display())]);
    site.until_running(&site.deploy(PIPELINES));
    let node = site.node();
    run(node, &format!("groups put {GROUP} --approval always"));
    node.create_version(
        "edge",
        &PIPELINES.replace("processors: {", "processors: {filter: {logs: {log_record: [hidden]}}, "),
    );
    let change = json!({"configuration": {"name": "edge"}, "allow_missing": true});
    let request = node.put(&format!("/groups/{GROUP}"), &change).expect_status(202);
    let shown = run(node, &format!("rollouts review {}", request["id"].as_str().unwrap()));
    let refusal = shown.lines().find(|line| line.contains("refuses the files")).expect(&shown);
    assert!(refusal.contains("processors::filter") && !refusal.contains("hidden"), "{refusal}");
}

#[test]
fn what_a_connector_passes_on_is_no_delivery() {
    let site = Site::start(LAYOUT, &[]);
    let pipelines = "traces/in: {receivers: [otlp], exporters: [failover]}\n    traces: {receivers: [failover]";
    let yaml = PIPELINES.replace("traces: {receivers: [otlp]", pipelines)
        + "connectors: {failover: {priority_levels: [[traces]]}}";
    site.until_running(&site.deploy(&yaml));
    let node = site.node();
    let show = SHOW_AGENT_FLOW.at([&node.agents()[0].instance_uid.to_string()]);
    node.call_until(&show, "only the exporter delivers", |flow| {
        flow.signals.as_ref().is_some_and(|signals| signals.traces.sent > 0.0)
            && flow.exporters.iter().all(|exporter| &*exporter.id != "failover")
    });
}
