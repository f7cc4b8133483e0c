//! Tests `ampora agents adopt`, which stores a collector's effective configuration on the server. Sending the adopted
//! configuration back to the collector must not change its effective configuration.

use std::process::Command;

use serde_json::json;

use super::clients::{CollectorVersion, Settings, Supervisor, Transport};
use super::testbed::Testbed;
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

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
async fn wait_for_raw_config(testbed: &Testbed, uid: &str, marker: &str) -> String {
    let path = format!("/agents/{uid}/effective-config?raw=true");
    until("the collector runs the configuration", POLL_TIMEOUT, async || {
        let response = testbed.rest().get(&path).await.try_status(200)?;
        let body = response["files"][0]["body"].as_str().unwrap_or_default().to_owned();
        // The supervisor may first report the file as it was sent. Only the collector's own report contains
        // defaults such as `send_batch_size`.
        if body.contains(marker) && body.contains("send_batch_size") { Ok(body) } else { Err(body) }
    })
    .await
}

async fn check_round_trip(collector_version: CollectorVersion) {
    let testbed = Testbed::new(&[]).await;
    let assign = async |name: &str, marker: &str| {
        let group = json!({"selector": "*", "pace": "all-at-once", "configuration": {"name": name}, "variables": {"marker": marker}});
        testbed.rest().put("/groups/everyone", &group).await
    };
    testbed.rest().create_version("original", ORIGINAL).await;
    assign("original", "oslo").await.expect_status(201);
    let settings = Settings {
        collector_version,
        // The test waits for reports, so the speed of the collector must not matter.
        apply_timeout: "10m",
        agent: &["env: {TELEMETRY_RESOURCE_API_KEY: swordfish-0815}"],
        ..Settings::new(&testbed.server.opamp, Transport::WebSocket)
    };
    let _supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
    let agent = testbed.wait_connected(TIMEOUT).await;
    let uid = agent["instance_uid"].as_str().unwrap();
    let before = wait_for_raw_config(&testbed, uid, "oslo").await;

    let (url, token) = testbed.rest().url_and_token();
    let mut adopt = Command::new(env!("CARGO_BIN_EXE_ampora"));
    adopt.args(["agents", "adopt", uid, "adopted", "--url", &url, "--token", &token]);
    for (code, expected_text) in [(0, "TELEMETRY_RESOURCE_API_KEY"), (1, "exists")] {
        let output = adopt.output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected_text), "{output:?}");
    }
    let version = testbed.rest().get("/configurations/adopted/versions/1?raw=true").await.expect_status(200);
    let adopted = version["files"][0]["body"].as_str().unwrap();
    for removed in
        ["swordfish", "opamp", uid, "host.name", "team", "send_batch_size", "url_path", "sampling", "encoding", "grpc"]
    {
        assert!(before.contains(removed) && !adopted.contains(removed), "{removed}: {adopted}");
    }

    // Switch to another marker first, so that the final report can only come from the adopted configuration.
    assign("original", "lisbon").await.expect_status(200);
    wait_for_raw_config(&testbed, uid, "lisbon").await;
    assign("adopted", "unused").await.expect_status(200);
    assert_eq!(wait_for_raw_config(&testbed, uid, "oslo").await, before);
}

#[tokio::test]
async fn an_adopted_configuration_changes_nothing() {
    check_round_trip(CollectorVersion::Newest).await;
}

#[tokio::test]
async fn an_adopted_configuration_changes_nothing_on_an_older_collector() {
    check_round_trip(CollectorVersion::V0149).await;
}
