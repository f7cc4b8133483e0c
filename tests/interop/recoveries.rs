//! Tests two features of newer clients: supervisors that revert a failed configuration themselves, and collectors that
//! report their original configuration files.

use ampora_test_kit::TIMEOUT;

use super::clients::{Collector, Settings, Supervisor, Transport};
use super::testbed::{POLL_TIMEOUT, REJECTED_CONFIG, Testbed, pipeline};

/// Starts a supervisor and waits until it runs the first version.
fn start_configured(testbed: &Testbed, settings: &Settings) -> (Supervisor, String) {
    let supervisor = Supervisor::with(&testbed.client_dir("agent"), settings);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap().to_owned();
    testbed.deploy(&pipeline("first"));
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    (supervisor, uid)
}

/// After a failure, the supervisor reports the previous version as applied. The server must report the agent as failed,
/// and must not offer the failed version again.
#[test]
fn a_supervisor_that_reverts_a_version_itself_is_not_offered_it_again() {
    let testbed = Testbed::new(&[]);
    let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
    settings.agent = &["automatic_config_rollback: true"];
    // The rollback is reported after this time. At 6 s or more, the server would assume a slow start-up and retry once.
    settings.apply_timeout = "4s";
    let (supervisor, uid) = start_configured(&testbed, &settings);
    // If the collector starts slowly, the first version is offered twice.
    let offers = supervisor.offers();
    testbed.deploy(REJECTED_CONFIG);
    let has_reverted = |agent: &serde_json::Value| {
        let config = &agent["config"];
        config["status"] == "failed"
            && config["why"] == "failed"
            && config["reported_hash"] != config["desired_hash"]
            && agent["health"]["healthy"] == true
    };
    let agent = testbed.wait_for_agent(&uid, "the agent has reverted the version", POLL_TIMEOUT, has_reverted);
    let error = agent["config"]["error"].as_str().unwrap();
    assert!(error.contains("exited unexpectedly"), "{agent:#}");
    testbed.wait_effective(&uid, "interop.marker: first");
    assert_eq!(supervisor.offers(), offers + 1);
    let group = testbed.node.get("/groups/everyone");
    assert_eq!((&group["confirmed"], &group["failed"]), (&0.into(), &1.into()), "{group:#}");
}

/// Newer collectors report their original configuration file in addition to the effective configuration. Secrets must
/// be redacted in both.
#[test]
fn the_original_configuration_is_shown_without_its_secrets() {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let yaml = format!(
        "extensions:
  opamp:
    reports_raw_config: true
    server: {{ws: {{endpoint: \"ws://{}/v1/opamp\", tls: {{insecure: true}}}}}}
receivers: {{nop: }}
exporters: {{nop: }}
service:
  extensions: [opamp]
  telemetry: {{metrics: {{level: none}}, resource: {{interop.api_key: swordfish-raw}}}}
  pipelines: {{traces: {{receivers: [nop], exporters: [nop]}}}}
",
        testbed.opamp
    );
    std::fs::write(dir.join("raw.yaml"), yaml).unwrap();
    let _collector = Collector::run(&dir, &["--config", "raw.yaml"]);
    let agent = testbed.wait_connected(TIMEOUT);
    let uid = agent["instance_uid"].as_str().unwrap();
    testbed.wait_effective(uid, "reports_raw_config");
    let path = format!("/agents/{uid}/effective-config");
    let view = testbed.node.get(&path);
    let names: Vec<_> = view["files"].as_array().unwrap().iter().map(|file| &file["name"]).collect();
    assert_eq!(names, ["", "raw"], "{view:#}");
    assert!(!view.to_string().contains("swordfish"), "{view:#}");
}

mod nightly {
    use serde_json::json;

    use super::*;

    /// Rolls out a version that makes the collector exit, with a supervisor in the first stage, and checks the
    /// rollback.
    fn check_failing_canary(options: &'static [&'static str]) {
        let testbed = Testbed::new(&[]);
        let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
        settings.agent = options;
        let (_supervisor, uid) = start_configured(&testbed, &settings);
        testbed.node.create_version("edge", REJECTED_CONFIG);
        let plan = json!({
            "group": "everyone",
            "configuration": {"name": "edge"},
            "replaces": testbed.node.get("/groups/everyone")["rollout"],
            "allow_missing": true,
            "stages": [{"percent": 10, "soak_seconds": 600}, {"percent": 100}],
        });
        let started = testbed.node.post("/rollouts", &plan).expect_status(201);
        let path = format!("/rollouts/{}", started["id"].as_str().unwrap());
        testbed.node.until_within(POLL_TIMEOUT, &path, "the rollback", |rollout| rollout["state"] == "rolled_back");
        testbed.wait_for_agent(&uid, "the collector runs again", POLL_TIMEOUT, |agent| {
            let config = &agent["config"];
            config["status"] == "applied"
                && config["reported_hash"] == started["from"]["hash"]
                && agent["health"]["healthy"] == true
        });
        testbed.wait_effective(&uid, "interop.marker: first");
        let rollout = testbed.node.get(&path);
        assert_eq!(rollout["stages"][0]["failed"], 1, "{rollout:#}");
        assert_eq!(rollout["stages"][1]["state"], "pending");
        let message = rollout["failures"][0]["message"].as_str().unwrap();
        assert!(message.contains("exited unexpectedly"), "{rollout:#}");
    }

    #[test]
    fn a_gate_rolls_back_a_supervisor_that_keeps_a_failed_version() {
        check_failing_canary(&[]);
    }

    #[test]
    fn a_gate_records_the_failure_of_a_supervisor_that_reverts_itself() {
        check_failing_canary(&["automatic_config_rollback: true"]);
    }
}
