//! Tests `ampora agents adopt`, which stores a collector's effective configuration on the server. Sending the adopted
//! configuration back to the collector must not change its effective configuration.

mod nightly;

use ampora_test_kit::{TIMEOUT, is_healthy};
use serde_json::{Value, json};

use super::clients::{CollectorVersion, Settings, Supervisor, Transport};
use super::testbed::{POLL_TIMEOUT, Testbed};

const ORIGINAL: &str = r#"
receivers:
  otlp:
    protocols:
      http: {endpoint: "127.0.0.1:0"}
processors:
  batch: {timeout: 0s, metadata_keys: ["1_000", "$${x}"]}
exporters:
  debug:
service:
  telemetry:
    resource: {api_key: swordfish-0815, marker: "${ampora:marker}"}
  pipelines:
    traces: {receivers: [otlp], processors: [batch], exporters: [debug]}
"#;

/// Waits until the collector itself reports a configuration with this marker, and returns it unredacted.
fn wait_for_raw_config(testbed: &Testbed, uid: &str, marker: &str) -> String {
    let path = format!("/agents/{uid}/effective-config?raw=true");
    let body = |response: &Value| response["files"][0]["body"].as_str().unwrap_or_default().to_owned();
    // The supervisor may first report the file as it was sent. Only the collector's own report contains defaults such as
    // `send_batch_size`.
    body(&testbed.node.until_within(POLL_TIMEOUT, &path, "the collector runs the configuration", |response| {
        body(response).contains(marker) && body(response).contains("send_batch_size")
    }))
}

fn check_round_trip(collector_version: CollectorVersion) {
    let testbed = Testbed::new(&[]);
    let assign = |name: &str, marker: &str| {
        let group = json!({"selector": "*", "plan": "all-at-once", "flow": "off", "configuration": {"name": name}, "variables": {"marker": marker}});
        testbed.node.put("/groups/everyone", &group)
    };
    testbed.node.create_version("original", ORIGINAL);
    let settings = Settings {
        collector_version,
        // The test waits for reports, so the speed of the collector must not matter.
        apply_timeout: "10m",
        agent: &["env: {TELEMETRY_RESOURCE_API_KEY: swordfish-0815}"],
        ..Settings::new(&testbed.opamp, Transport::WebSocket)
    };
    let _supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap();
    // A supervisor can lose an offer that arrives while it starts.
    testbed.node.until_agent(uid, "the first collector is healthy", |agent| is_healthy(agent) == Some(true));
    assign("original", "oslo").expect_status(201);
    let before = wait_for_raw_config(&testbed, uid, "oslo");

    for (code, expected_text) in [(0, "TELEMETRY_RESOURCE_API_KEY"), (1, "exists")] {
        let output = testbed.node.try_run(&["agents", "adopt", uid, "adopted"]);
        assert!(output.code == Some(code) && output.err.contains(expected_text), "{output:?}");
    }
    let version = testbed.node.get("/configurations/adopted/versions/1?raw=true");
    let adopted = version["files"][0]["body"].as_str().unwrap();
    for removed in
        ["swordfish", "opamp", uid, "host.name", "team", "send_batch_size", "url_path", "sampling", "encoding", "grpc"]
    {
        assert!(before.contains(removed) && !adopted.contains(removed), "{removed}: {adopted}");
    }

    // Switch to another marker first, so that the final report can only come from the adopted configuration.
    assign("original", "lisbon").expect_status(200);
    wait_for_raw_config(&testbed, uid, "lisbon");
    assign("adopted", "unused").expect_status(200);
    assert_eq!(wait_for_raw_config(&testbed, uid, "oslo"), before);
}

#[test]
fn an_adopted_configuration_changes_nothing() {
    check_round_trip(CollectorVersion::Newest);
}

#[test]
fn an_adopted_configuration_changes_nothing_on_an_older_collector() {
    check_round_trip(CollectorVersion::V0149);
}
