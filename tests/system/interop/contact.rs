//! Tests the first connection of a supervisor, and the state that the API then returns for it.

use std::path::Path;

use ampora_api_types::agents::{AgentListQuery, SHOW_AGENT_HEALTH, SHOW_COMPONENTS};
use ampora_test_kit::{is_healthy, requests};
use serde_json::Value;

use super::clients::{CollectorVersion, Supervisor, Transport};
use super::testbed::{PIPELINE_SECRET, POLL_TIMEOUT, Testbed, pipeline};

/// Number of attempts in case the supervisor hits the race described at [`check_preassigned_config`]. The race is rare,
/// so hitting it every time indicates a bug.
const ATTEMPTS_MAX: usize = 4;

/// Checks the description that every agent reports in its first messages, with the names of the JSON fields.
pub(crate) fn assert_described(agent: &Value, transport: Transport, collector_version: CollectorVersion) {
    assert_eq!(agent["transport"], transport.name(), "{agent:#}");
    assert_eq!(agent["agent_type"], "otelcol", "{agent:#}");
    assert_eq!(agent["agent_version"], collector_version.version(), "{agent:#}");
    let labels = &agent["reported_labels"];
    assert_eq!(labels["service.name"], "otelcol", "{agent:#}");
    assert_eq!(labels["os.type"], "linux", "{agent:#}");
    assert_eq!(labels["host.name"], agent["name"], "{agent:#}");
}

/// Checks that the API lists the collector's components, grouped by kind.
pub(crate) fn assert_components(testbed: &Testbed, uid: &str) {
    // An agent first reports only the hash of its components.
    let response = testbed
        .node
        .call_until(&SHOW_COMPONENTS.at([uid]), "components are known", |response| !response.components.is_null());
    assert!(response.hash.is_some(), "{response:#?}");
    let components = response.components.to_string();
    for name in ["otlp", "nop", "batch", "debug", "opamp"] {
        assert!(components.contains(name), "no {name} in {response:#?}");
    }
    for kind in ["receivers", "processors", "exporters", "extensions"] {
        let parts = &response.components[kind];
        assert!(parts.is_object(), "no {kind} in {response:#?}");
    }
}

/// Checks the health of an agent with one trace pipeline.
pub(crate) fn assert_health_tree(testbed: &Testbed, uid: &str) {
    testbed.node.call_until(&SHOW_AGENT_HEALTH.at([uid]), "the pipeline is in the health tree", |health| {
        let pipeline = health.components.get("pipeline:traces");
        health.healthy && health.start_time.is_some() && pipeline.is_some_and(|pipeline| pipeline.healthy)
    });
}

fn check_first_connection(transport: Transport) {
    let testbed = Testbed::new(&[]);
    let supervisor = Supervisor::start(&testbed.client_dir("agent"), &testbed.opamp, transport);
    let uid = &testbed.wait_for_uid();
    let agent = testbed.agent(uid);
    assert_described(&agent, transport, CollectorVersion::Newest);
    let labels = &agent["reported_labels"];
    assert_eq!(labels["service.instance.id"], agent["instance_uid"]);
    assert_eq!((labels["env"].as_str(), labels["team"].as_str()), (Some("interop"), Some("core")));
    let capabilities = agent["capabilities"].as_array().unwrap();
    for name in [
        "ReportsStatus",
        "AcceptsRemoteConfig",
        "ReportsRemoteConfig",
        "ReportsEffectiveConfig",
        "AcceptsRestartCommand",
        "ReportsHealth",
        "ReportsAvailableComponents",
        "ReportsHeartbeat",
    ] {
        assert!(capabilities.iter().any(|capability| capability == name), "{agent:#}");
    }
    assert_eq!(agent["config"]["reported_status"], "unset", "{agent:#}");
    assert_eq!(agent["config"]["desired_hash"], Value::Null, "{agent:#}");
    assert_components(&testbed, uid);

    let in_state = |state: &str| {
        requests::list_agents().query(&AgentListQuery { state: Some(state.to_owned()), ..AgentListQuery::default() })
    };
    for (list, count) in [
        (requests::select_agents("env=interop,team in (core)"), 1),
        (requests::select_agents("env=other"), 0),
        (in_state("connected"), 1),
        (in_state("stale"), 0),
    ] {
        assert_eq!(testbed.node.read(&list).items.len(), count, "{}", list.request.target());
    }
    // no configuration was assigned, so the collector has only the extension
    testbed.wait_effective(uid, "opamp");
    testbed.node.until_agent(uid, "the agent is healthy", |agent| is_healthy(agent) == Some(true));
    assert_eq!(supervisor.offers(), 0);
}

#[test]
fn a_supervisor_reports_its_state() {
    check_first_connection(Transport::WebSocket);
}

#[test]
fn a_supervisor_reports_its_state_over_http() {
    check_first_connection(Transport::Http);
}

/// Returns the configuration that the supervisor has passed to its collector.
fn collector_config(dir: &Path) -> String {
    std::fs::read_to_string(dir.join("supervisor-store/effective.yaml")).unwrap_or_default()
}

/// Assigns a configuration before the agent connects.
///
/// At startup, a supervisor builds its configuration twice, concurrently. If an offer arrives in between, it may
/// write the older configuration last and still report APPLIED. This cannot be detected from outside and is not a
/// fault of the server, so the test is repeated.
fn check_preassigned_config(transport: Transport) {
    for _ in 0..ATTEMPTS_MAX {
        if try_preassigned_config(transport) {
            return;
        }
    }
    panic!("the supervisor had a race condition {ATTEMPTS_MAX} times in a row");
}

/// Runs one attempt. Returns `false` if the supervisor hit its race condition.
fn try_preassigned_config(transport: Transport) -> bool {
    let testbed = Testbed::new(&[]);
    testbed.node.create_version("edge", &pipeline("first"));
    let group = testbed.assign();
    assert_eq!(group.agents, 0, "{group:#?}");
    let dir = testbed.client_dir("agent");
    let supervisor = Supervisor::start(&dir, &testbed.opamp, transport);
    let uid = &testbed.wait_for_uid();
    let agent = testbed.wait_applied(uid, POLL_TIMEOUT);
    if !collector_config(&dir).contains("interop.marker") {
        return false;
    }
    assert_eq!(agent.group.as_deref(), Some("everyone"));
    assert_eq!(&*agent.config.desired.unwrap().name, "edge");
    let effective = testbed.wait_effective(uid, "interop.marker: first");
    assert!(!effective.contains(PIPELINE_SECRET), "{effective}");
    assert!(effective.contains("interop.api_key: \"[REDACTED]\""), "{effective}");
    assert_health_tree(&testbed, uid);
    assert_components(&testbed, uid);
    assert_eq!(supervisor.offers(), 1);
    let group = testbed.node.group("everyone");
    assert_eq!((group.agents, group.up_to_date, group.failed), (1, 1, 0), "{group:#?}");
    true
}

#[test]
fn a_configuration_assigned_in_advance_is_applied() {
    check_preassigned_config(Transport::WebSocket);
}

#[test]
fn a_configuration_assigned_in_advance_is_applied_over_http() {
    check_preassigned_config(Transport::Http);
}
