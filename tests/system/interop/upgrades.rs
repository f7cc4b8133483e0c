//! Tests the steps for collectors in `docs/guides/collector-upgrades.md` with official collectors and supervisors.

use ampora_test_kit::{Agent, Node, Output};
use serde_json::{Value, json};

use super::clients::CollectorVersion;
use super::testbed::{Testbed, pipeline};

/// A configuration with three mistakes, of which a collector reports one at a time.
const OUTDATED: &str = "\
receivers:
  nop:
processors:
  batch:
    timout: 5s
    send_batch_size: ${ampora:size}
exporters:
  nop:
  logging:
service:
  pipelines:
    logs: {receivers: [nop], exporters: [nop, logging]}
";

/// A configuration that is valid only with the environment of a host, and with the supervisor's extension.
const HOST_BOUND: &str = "\
receivers:
  otlp:
    protocols:
      http: {endpoint: '${env:POD_IP}:4318', traces_url_path: '${file:/etc/otelcol/path}'}
processors:
  batch: {timeout: '${env:DELAY}', send_batch_size: '${env:SIZE:-100}'}
exporters: {debug: {use_internal_logger: '${env:TO_LOG}'}}
extensions: {opamp: {agent_description: {non_identifying_attributes: {a: b}}}}
service:
  extensions: [opamp]
  pipelines:
    logs: {receivers: [otlp], processors: [batch], exporters: [debug]}
";

/// Runs `configs check --collector` for the newest collector.
fn check(node: &Node, options: &str) -> Output {
    let collector = CollectorVersion::Newest.build("collector").join("otelcol").display().to_string();
    let words = ["configs", "check", "--collector", &collector].into_iter().chain(options.split(' '));
    node.try_run(&words.collect::<Vec<_>>())
}

#[test]
fn the_groups_and_lines_that_a_collector_refuses_are_named() {
    let testbed = Testbed::new(&[]);
    let node = &testbed.node;
    let sdk = "sampler: always_on";
    for (name, text) in [("good", &*pipeline("a")), ("host", HOST_BOUND), ("old", OUTDATED), ("sdk", sdk)] {
        node.create_version(name, text);
        let variables = json!({"size": "plenty-0815"});
        let group = json!({"selector": format!("env={name}"), "configuration": {"name": name}, "variables": variables});
        node.put(&format!("/groups/{name}"), &group).expect_status(201);
    }
    let all = check(node, "--all-groups -o json");
    let report: Value = serde_json::from_str(&all.out).unwrap();
    assert!(all.failed(1).contains("the collector refuses 1 configuration"));
    let items = report["items"].as_array().unwrap().iter().map(|item| {
        let lines: Vec<_> = item["findings"].as_array().unwrap().iter().map(|finding| &finding["line"]).collect();
        json!([item["group"], item["verdict"], lines])
    });
    let expected = json!([
        ["good", "accepted", []],
        ["host", "undecided", [7]],
        ["old", "refused", [5, 6, 9]],
        ["sdk", "skipped", []]
    ]);
    assert_eq!(items.collect::<Value>(), expected, "{report:#}");

    let old = check(node, "--group old").printed();
    assert!(old.contains("--> old@1:6:5") && old.contains("${ampora:size}") && !old.contains("0815"), "{old}");
    let (of_collector, own) = old.split_once("Ampora's own check finds:").unwrap();
    assert!(of_collector.contains("timout") && own.contains("did you mean \"timeout\"?"), "{old}");
    let host = check(node, "--group host --env TO_LOG=true").succeeded();
    assert!(host.contains("accepted") && host.contains("stand-in"), "{host}");
    let draft = testbed.client_dir("draft").join("broken.yaml");
    std::fs::write(&draft, "receivers:\n  nop: [\n").unwrap();
    assert!(check(node, draft.to_str().unwrap()).failed(1).contains("refuses 1 configuration"));
    std::fs::write(&draft, HOST_BOUND.replace("${env:POD_IP}", "http://a")).unwrap();
    assert!(check(node, draft.to_str().unwrap()).failed(1).contains("own check finds errors in 1 configuration"));
    let other = node.try_run(&["configs", "check", "--collector", "true", "--all-groups"]).failed(1);
    assert!(other.contains("is not a collector"), "{other}");
}

#[test]
fn every_combination_in_use_is_tried_and_the_part_is_named() {
    let testbed = Testbed::new(&[]);
    let node = &testbed.node;
    for app in ["nginx", "redis"] {
        let mut agent = Agent::new("");
        agent.labels = vec![("app".into(), app.into()), ("size".into(), "large".into())];
        agent.poll_at(node.opamp_addr);
        agent.hello();
    }
    node.until_agents("both agents", |agents| agents.len() == 2);
    node.create_version("edge", &pipeline("a"));
    node.create_version("sized", "processors: {batch/b: {send_batch_size: ${ampora:label.size}}}");
    node.create_version("typo", "# Waits longer.\nprocessors:\n  batch/b: {timout: 5s}\n");
    let parts = json!([
        {"name": "sized"},
        {"name": "typo", "selector": "app=nginx"},
        {"name": "typo", "selector": "app=absent"},
    ]);
    let group = json!({"selector": "*", "configuration": {"name": "edge"}, "parts": parts});
    node.put("/groups/web", &group).expect_status(201);

    let report: Value = serde_json::from_str(&check(node, "--all-groups -o json").out).unwrap();
    let items = report["items"].as_array().unwrap().iter().map(|item| {
        let finding = &item["findings"][0];
        json!([item["configuration"], item["verdict"], finding["source"], finding["line"]])
    });
    let expected =
        json!([["edge@1+sized@1", "accepted", null, null], ["edge@1+sized@1+typo@1", "refused", "typo@1", 3]]);
    assert_eq!(items.collect::<Value>(), expected, "{report:#}");
    let text = check(node, "--group web").printed();
    assert!(text.contains("--> typo@1:3:3") && text.contains("3 |   batch/b: {timout: 5s}"), "{text}");
}

mod nightly {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::path::Path;

    use ampora_test_kit::TIMEOUT;

    use super::super::clients::{Settings, Supervisor, Transport};
    use super::*;

    const PAGE: &str = include_str!("../../../docs/guides/collector-upgrades.md");

    /// Replaces the collector in a directory while it runs, as a package manager does.
    fn install(dir: &Path, version: CollectorVersion) {
        let programs = version.build("collector");
        fs::copy(programs.join("otelcol-quiet"), dir.join("otelcol-quiet")).unwrap();
        symlink(programs.join("otelcol"), dir.join("otelcol.new")).unwrap();
        fs::rename(dir.join("otelcol.new"), dir.join("otelcol")).unwrap();
    }

    /// Runs a command with a filter, after checking that the page has it.
    fn run_documented(node: &Node, verb: &str, filter: &str) -> String {
        assert!(PAGE.contains(&format!("ampora agents {verb} --filter '{filter}'")), "{verb} {filter}");
        node.run(&["agents", verb, "--filter", filter])
    }

    fn assert_runs(supervisor: &Supervisor, version: CollectorVersion) {
        let program = fs::read_link(format!("/proc/{}/exe", supervisor.collector().unwrap())).unwrap();
        assert_eq!(program, version.build("collector").join("otelcol").canonicalize().unwrap());
    }

    #[test]
    fn a_batch_is_upgraded_from_0_149_and_the_other_agents_are_left_alone() {
        let (old, new) = (CollectorVersion::V0149, CollectorVersion::Newest);
        let testbed = Testbed::new(&[]);
        let node = &testbed.node;
        testbed.deploy(&pipeline("first"));
        let start = |dir: &Path, collector_version| {
            let settings = Settings { collector_version, ..Settings::new(&testbed.opamp, Transport::WebSocket) };
            Supervisor::with_collector(dir, &dir.join("otelcol-quiet"), &settings)
        };
        let [canary_dir, other_dir] = ["canary", "other"].map(|name| testbed.client_dir(name));
        install(&canary_dir, old);
        install(&other_dir, old);
        let canary = start(&canary_dir, old);
        let uid = &testbed.wait_for_uid();
        node.run(&["agents", "label", uid, "ring=canary"]);
        let other = start(&other_dir, old);
        for agent in node.until_agents("both agents", |agents| agents.len() == 2) {
            testbed.wait_applied(&agent.instance_uid.to_string(), TIMEOUT);
        }
        let outdated = || run_documented(node, "list", "agent_version<0.164");
        assert_eq!(outdated().matches(old.version()).count(), 2);
        assert!(check(node, "--all-groups").succeeded().contains("accepted"));

        install(&canary_dir, new);
        assert_runs(&canary, old);
        run_documented(node, "restart", "ring=canary, agent_version<0.164");
        assert_runs(&canary, new);
        let agent = testbed.wait_applied(uid, TIMEOUT);
        assert_eq!(&*agent.agent_version, old.version(), "the page says that the supervisor reports the old version");

        canary.stop();
        let canary = start(&canary_dir, new);
        node.until_agent(uid, "the new version", |agent| *agent.agent_version == *new.version());
        testbed.wait_applied(uid, TIMEOUT);
        assert_runs(&canary, new);
        let left = outdated();
        assert!(!left.contains(uid) && left.contains(old.version()), "{left}");
        assert_eq!(other.restarts(), 0);
        assert_runs(&other, old);
    }
}
