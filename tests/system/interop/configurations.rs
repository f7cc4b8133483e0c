//! Tests how a real supervisor receives configurations, including versions that fail and are then corrected or
//! rolled back.

use ampora_api_types::agents::{Agent, ConfigCondition, ConfigStatus};
use ampora_api_types::groups::{PlanPreset, PutGroup};
use ampora_api_types::problem::Code;
use ampora_test_kit::requests::{assigning, create_version_as, put_group};
use ampora_test_kit::{TIMEOUT, eventually, is_healthy, refusal, runs_desired};

use super::clients::{Supervisor, Transport};
use super::contact::assert_health_tree;
use super::testbed::{PIPELINE_SECRET, POLL_TIMEOUT, REJECTED_CONFIG, Testbed, pipeline};

const INVALID_YAML: &str = "receivers: [unclosed\n\tand: {worse";

fn desired_version(agent: &Agent) -> Option<u32> {
    agent.config.desired.as_ref().map(|desired| desired.version)
}

/// Starts a supervisor that has no version to return to.
fn start_unconfigured(testbed: &Testbed, transport: Transport) -> (Supervisor, String) {
    let supervisor = Supervisor::start(&testbed.client_dir("agent"), &testbed.opamp, transport);
    (supervisor, testbed.wait_for_uid())
}

/// Starts a supervisor and waits until it runs the first version of `edge`.
pub(crate) fn start_configured(testbed: &Testbed, transport: Transport) -> (Supervisor, String) {
    let (supervisor, uid) = start_unconfigured(testbed, transport);
    testbed.deploy(&pipeline("first"));
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    (supervisor, uid)
}

#[test]
fn a_connected_agent_receives_a_configuration_and_its_changes() {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let supervisor = Supervisor::start(&dir, &testbed.opamp, Transport::WebSocket);
    let uid = &testbed.wait_for_uid();
    for (number, marker) in [(1, "first"), (2, "second")] {
        testbed.deploy(&pipeline(marker));
        let agent = testbed
            .node
            .until_agent(uid, "the agent has the new desired version", |agent| desired_version(agent) == Some(number));
        assert_eq!(agent.group.as_deref(), Some("everyone"));
        testbed.wait_applied(uid, TIMEOUT);
        let effective = testbed.wait_effective(uid, &format!("interop.marker: {marker}"));
        assert!(!effective.contains(PIPELINE_SECRET), "{effective}");
        assert_health_tree(&testbed, uid);
        assert_eq!(supervisor.offers(), number as usize);
    }
}

/// Waits until the group's configuration has failed on the agent, with an error that contains `error_text`. An agent that
/// has a rollback target must also have answered the offer of it.
pub(crate) fn wait_failed(testbed: &Testbed, uid: &str, error_text: &str) {
    let agent = testbed.node.within(POLL_TIMEOUT).until_agent(uid, "the configuration has failed", |agent| {
        agent.config.reported_status == ConfigStatus::Failed.into()
            && agent.config.reported_hash == agent.config.desired_hash
    });
    let config = &agent.config;
    assert!(config.error.contains(error_text) && config.outdated && !config.hint.is_empty(), "{agent:#?}");
    assert_eq!(config.reason, ConfigCondition::Failed.into(), "{agent:#?}");
}

/// Waits until the collector has failed to start two more times. The supervisor starts it every 5 s and reports the
/// failure. Each report gives a faulty server a chance to offer the configuration again.
fn wait_for_failed_starts(supervisor: &Supervisor) {
    let starts = supervisor.failed_starts();
    eventually("more failed starts", || {
        let more = supervisor.failed_starts() - starts;
        (more >= 2).then_some(()).ok_or(format!("{more} more"))
    });
}

fn check_rejected_then_corrected(transport: Transport) {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_unconfigured(&testbed, transport);
    testbed.deploy(REJECTED_CONFIG);
    wait_failed(&testbed, &uid, "exited unexpectedly");
    wait_for_failed_starts(&supervisor);
    assert_eq!(supervisor.offers(), 1, "a failed configuration was offered again");
    let agent = testbed.node.agent(&uid);
    assert_eq!(is_healthy(&agent), Some(false), "{agent:#?}");
    assert_eq!(agent.config.reported_status, ConfigStatus::Failed.into(), "{agent:#?}");

    testbed.deploy(&pipeline("healed"));
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    testbed.wait_effective(&uid, "interop.marker: healed");
    assert_eq!(supervisor.offers(), 2);
}

/// The server remembers a failure, regardless of what the agent reports when it reconnects.
#[test]
fn a_failed_configuration_is_not_offered_again_after_the_server_was_killed() {
    let mut testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_unconfigured(&testbed, Transport::WebSocket);
    testbed.deploy(REJECTED_CONFIG);
    wait_failed(&testbed, &uid, "exited unexpectedly");
    testbed.node.kill();
    testbed.node.start_again();
    testbed.wait_for_only_agent(TIMEOUT);
    wait_for_failed_starts(&supervisor);
    wait_failed(&testbed, &uid, "exited unexpectedly");
    assert_eq!(supervisor.offers(), 1, "a failed configuration was offered again");
}

#[test]
fn a_configuration_that_a_collector_rejects_is_not_offered_again() {
    check_rejected_then_corrected(Transport::WebSocket);
}

/// The official supervisor keeps a failed configuration. The server must roll it back, regardless of how the
/// configuration fails.
fn check_rolled_back(content_type: &str, text: &str, transport: Transport) {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, transport);
    testbed.node.call(&create_version_as("edge", content_type, text));
    testbed.node.call(&put_group(
        "everyone",
        &PutGroup { allow_missing: true, ..assigning("edge", Some(PlanPreset::SlowStart)) },
    ));
    let agent =
        testbed.node.within(POLL_TIMEOUT).until_agent(&uid, "the agent runs the previous version again", |agent| {
            agent.config.reason == ConfigCondition::RevisionBlocked.into()
                && runs_desired(agent)
                && is_healthy(agent) == Some(true)
        });
    assert_eq!((desired_version(&agent), agent.config.outdated), (Some(1), false), "{agent:#?}");
    testbed.wait_effective(&uid, "interop.marker: first");
    let blocked = testbed.node.group("everyone").blocked.unwrap();
    assert_eq!((blocked.version, blocked.agents), (2, 1), "{blocked:#?}");
    assert_eq!(supervisor.offers(), 3, "expected offers: version 1, the broken version, version 1 again");
}

#[test]
fn a_configuration_that_a_collector_rejects_is_rolled_back_over_http() {
    check_rolled_back("text/yaml", REJECTED_CONFIG, Transport::Http);
}

#[test]
fn a_configuration_with_invalid_yaml_is_rolled_back() {
    check_rolled_back("text/plain", INVALID_YAML, Transport::WebSocket);
}

#[test]
fn a_configuration_with_invalid_yaml_fails_without_affecting_the_collector() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let collector = supervisor.collector();
    refusal(testbed.node.try_call(&create_version_as("edge", "text/yaml", INVALID_YAML)), Code::InvalidYaml);
    // the server only checks files with a YAML content type, so the agent rejects this one
    testbed.node.call(&create_version_as("edge", "text/plain", INVALID_YAML));
    testbed.assign();
    wait_failed(&testbed, &uid, "yaml");
    assert_eq!(supervisor.collector(), collector);
    testbed.wait_effective(&uid, "interop.marker: first");
    assert_eq!(supervisor.offers(), 3, "expected offers: version 1, the broken version, version 1 again");

    testbed.deploy(&pipeline("healed"));
    testbed.wait_applied(&uid, TIMEOUT);
    testbed.wait_effective(&uid, "interop.marker: healed");
    assert_eq!(supervisor.offers(), 4);
}

/// Over HTTP, each step waits for the next poll of the supervisor, which comes every 30 s.
mod nightly {
    use super::*;

    #[test]
    fn a_configuration_that_a_collector_rejects_is_not_offered_again_over_http() {
        check_rejected_then_corrected(Transport::Http);
    }
}
