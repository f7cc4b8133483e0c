//! Tests two features of newer clients: supervisors that roll a failed configuration back themselves, and collectors that
//! report their original configuration files.

use ampora_api_types::agents::{Agent, ConfigCondition, ConfigStatus, SHOW_EFFECTIVE_CONFIG};
use ampora_test_kit::is_healthy;

use super::clients::{Collector, Settings, Supervisor, Transport};
use super::testbed::{POLL_TIMEOUT, REJECTED_CONFIG, Testbed, pipeline};

/// Starts a supervisor and waits until it runs the first version.
fn start_configured(testbed: &Testbed, settings: &Settings) -> (Supervisor, String) {
    let supervisor = Supervisor::with(&testbed.client_dir("agent"), settings);
    let uid = testbed.wait_for_uid();
    testbed.deploy(&pipeline("first"));
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    (supervisor, uid)
}

/// After a failure, the supervisor reports the previous version as applied. The server must report the agent as failed,
/// and must not offer the failed version again.
#[test]
fn a_supervisor_that_rolls_a_version_back_itself_is_not_offered_it_again() {
    let testbed = Testbed::new(&[]);
    let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
    settings.agent = &["automatic_config_rollback: true"];
    // The rollback is reported after this time. At 6 s or more, the server would assume a slow start-up and retry once.
    settings.apply_timeout = "4s";
    let (supervisor, uid) = start_configured(&testbed, &settings);
    // If the collector starts slowly, the first version is offered twice.
    let offers = supervisor.offers();
    testbed.deploy(REJECTED_CONFIG);
    let has_rolled_back = |agent: &Agent| {
        let config = &agent.config;
        config.reported_status == ConfigStatus::Failed.into()
            && config.reason == ConfigCondition::Failed.into()
            && config.reported_hash == config.desired_hash
            && is_healthy(agent) == Some(true)
    };
    let agent =
        testbed.node.within(POLL_TIMEOUT).until_agent(&uid, "the agent has rolled the version back", has_rolled_back);
    assert!(agent.config.error.contains("exited unexpectedly"), "{agent:#?}");
    testbed.wait_effective(&uid, "interop.marker: first");
    testbed.node.until_group("everyone", "the failure is counted", |group| (group.up_to_date, group.failed) == (0, 1));
    assert_eq!(agent.config.desired.unwrap().version, 1);
    // The server also offers the rollback target, unless the supervisor reports its own return first.
    assert!((1..=2).contains(&(supervisor.offers() - offers)));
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
    let uid = &testbed.wait_for_uid();
    testbed.wait_effective(uid, "reports_raw_config");
    let reply = testbed.node.attempt(&SHOW_EFFECTIVE_CONFIG.at([uid]), None).unwrap();
    assert_eq!(Vec::from_iter(reply.body.files.iter().map(|file| &*file.name)), ["", "raw"], "{reply:#?}");
    assert!(!reply.json.to_string().contains("swordfish"), "{reply:#?}");
}

mod nightly {
    use ampora_api_types::rollout_plans::{NewRollout, NewStage};
    use ampora_api_types::rollouts::{RolloutState, START_ROLLOUT, StageState};
    use ampora_test_kit::requests::{stage, version};

    use super::*;

    /// Rolls out a version that makes the collector exit, with a supervisor in the first stage, and checks the
    /// rollback.
    fn check_failing_canary(options: &'static [&'static str]) {
        let testbed = Testbed::new(&[]);
        let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
        settings.agent = options;
        let (_supervisor, uid) = start_configured(&testbed, &settings);
        testbed.node.create_version("edge", REJECTED_CONFIG);
        let plan = NewRollout {
            replaces: testbed.node.group("everyone").rollout,
            allow_missing: true,
            stages: Some(vec![NewStage { soak_seconds: Some(600), ..stage(10) }, stage(100)]),
            ..NewRollout::new("everyone".to_owned(), version("edge", None))
        };
        let started = testbed.node.call(&START_ROLLOUT.call().body(&plan));
        let previous = Some(started.from.unwrap().hash);
        testbed
            .node
            .within(POLL_TIMEOUT)
            .until_rollout(&started.id, "the rollback", |rollout| rollout.state == RolloutState::RolledBack);
        testbed.node.within(POLL_TIMEOUT).until_agent(&uid, "the collector runs again", |agent| {
            let config = &agent.config;
            config.reported_status == ConfigStatus::Applied.into()
                && config.reported_hash == previous
                && is_healthy(agent) == Some(true)
        });
        testbed.wait_effective(&uid, "interop.marker: first");
        let rollout = testbed.node.rollout(&started.id);
        assert_eq!((rollout.stages[0].failed, &rollout.stages[1].state), (1, &StageState::Pending), "{rollout:#?}");
        assert!(rollout.failures[0].message.contains("exited unexpectedly"), "{rollout:#?}");
    }

    #[test]
    fn a_gate_rolls_back_a_supervisor_that_keeps_a_failed_version() {
        check_failing_canary(&[]);
    }

    #[test]
    fn a_gate_records_the_failure_of_a_supervisor_that_rolls_back_itself() {
        check_failing_canary(&["automatic_config_rollback: true"]);
    }
}
