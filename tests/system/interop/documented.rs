//! Runs the official programs with the example files in `docs/guides/clients.md`.

use std::path::Path;

use ampora_test_kit::TIMEOUT;

use super::clients::{Collector, CollectorVersion, Supervisor, Transport, build};
use super::testbed::{Testbed, pipeline};

const PAGE: &str = include_str!("../../../docs/guides/clients.md");

/// Pipelines to add to examples that define none.
pub(super) const PIPELINES: &str = "receivers: {nop: }
exporters: {nop: }
service:
  telemetry: {metrics: {level: none}}
  pipelines: {traces: {receivers: [nop], exporters: [nop]}}
";

/// Returns the YAML blocks in a section of the page.
fn blocks(section: &str) -> Vec<&'static str> {
    let heading = format!("\n## {section}\n");
    let (_, text) = PAGE.split_once(&heading).unwrap();
    let text = text.split("\n## ").next().unwrap();
    let blocks = text.split("```yaml\n").skip(1);
    blocks.map(|rest| rest.split("```").next().unwrap()).collect()
}

/// Replaces values in a text. The text must contain each of them.
pub(super) fn replace_all(text: &str, values: &[(&str, &str)]) -> String {
    values.iter().fold(text.to_owned(), |text, (old, new)| {
        assert!(text.contains(old), "no {old} in {text}");
        text.replace(old, new)
    })
}

#[test]
fn a_supervisor_starts_with_the_documented_file() {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let collector = build("collector").join("otelcol-quiet");
    let store = dir.join("supervisor-store");
    let settings = replace_all(
        blocks("Supervisor")[0],
        &[
            ("127.0.0.1:4320", &testbed.opamp),
            ("/usr/local/bin/otelcol", &collector.display().to_string()),
            ("/var/lib/otelcol/supervisor", &store.display().to_string()),
            // a busy machine needs more time than the default
            ("config_apply_timeout: 5s", "config_apply_timeout: 8s\n  bootstrap_timeout: 30s"),
        ],
    );
    let _supervisor = Supervisor::run(&dir, CollectorVersion::Newest, &settings);
    let agent = testbed.wait_connected(TIMEOUT);
    assert_eq!(agent["reported_labels"]["env"], "prod", "{agent:#}");
    let capabilities = agent["capabilities"].as_array().unwrap();
    for name in ["AcceptsRemoteConfig", "ReportsRemoteConfig", "AcceptsRestartCommand", "ReportsAvailableComponents"] {
        assert!(capabilities.iter().any(|capability| capability == name), "no {name}: {agent:#}");
    }
    testbed.deploy(&pipeline("documented"));
    testbed.wait_applied(agent["instance_uid"].as_str().unwrap(), TIMEOUT);
}

fn check_collector_connects(extension: &str, transport: Transport) {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let write = |name: &str, text: &str| std::fs::write(Path::new(&dir).join(name), text).unwrap();
    write("extension.yaml", &replace_all(extension, &[("127.0.0.1:4320", &testbed.opamp)]));
    write("pipelines.yaml", PIPELINES);
    let _collector = Collector::run(&dir, &["--config", "extension.yaml", "--config", "pipelines.yaml"]);
    let agent = testbed.wait_connected(TIMEOUT);
    assert_eq!(agent["reported_labels"]["env"], "prod", "{agent:#}");
    assert_eq!(agent["transport"], transport.name(), "{agent:#}");
}

#[test]
fn a_collector_starts_with_the_documented_extension() {
    let blocks = blocks("Extension alone");
    check_collector_connects(blocks[0], Transport::WebSocket);
    // the second block replaces the section `server` of the first one
    let (before, rest) = blocks[0].split_once("    server:\n").unwrap();
    let (_, after) = rest.split_once("    agent_description:").unwrap();
    let polling_config = format!("{before}{}    agent_description:{after}", blocks[1]);
    check_collector_connects(&polling_config, Transport::Http);
}
