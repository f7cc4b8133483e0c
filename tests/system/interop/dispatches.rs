//! Tests dispatches with a real supervisor. A dispatch, such as a restart, has one delivery for each
//! targeted agent.

use std::time::Duration;

use ampora_api_types::agents::SHOW_AGENT_HEALTH;
use ampora_api_types::dispatches::{DeliveryState, Dispatch, DispatchQuery, NewDispatch, NewTarget};
use ampora_api_types::endpoint::Call;
use ampora_test_kit::TIMEOUT;
use ampora_test_kit::requests::{agents_of, one_agent, push_config, restart};

use super::clients::{Settings, Supervisor, SupervisorKind, Transport};
use super::configurations::{start_configured, wait_failed};
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};

/// Time limit for pushing an unchanged configuration. The agent does not respond, which counts as success after 60 s.
const PUSH_TIMEOUT: Duration = Duration::from_secs(100);

/// Creates a dispatch, and checks that its only delivery goes to this agent and succeeds within `limit`.
pub(crate) fn deliver(
    testbed: &Testbed,
    create: &Call<Dispatch, DispatchQuery, NewDispatch>,
    uid: &str,
    limit: Duration,
) {
    let done = testbed.node.within(limit).until_delivered(&testbed.node.call(create).summary.id);
    let [delivery] = &done.page.deliveries[..] else { panic!("{done:#?}") };
    assert_eq!(delivery.agent.to_string(), uid, "{done:#?}");
    assert_eq!((&delivery.state, &delivery.error), (&DeliveryState::Succeeded.into(), &None), "{done:#?}");
    assert!(delivery.sent_at.is_some() && delivery.ended_at.is_some(), "{done:#?}");
}

fn check_restart(transport: Transport, target: impl Fn(&str) -> NewTarget) {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, transport);
    let before = supervisor.collector().unwrap();
    deliver(&testbed, &restart(target(&uid)), &uid, POLL_TIMEOUT);
    let after = supervisor.collector().unwrap();
    assert_ne!(before, after, "the collector is the same process");
    testbed.wait_applied(&uid, POLL_TIMEOUT);
    // the dispatch is carried out once
    assert_eq!(supervisor.restarts(), 1);
}

#[test]
fn an_agent_can_be_restarted_by_its_uid() {
    check_restart(Transport::WebSocket, |uid| one_agent(uid));
}

#[test]
fn agents_can_be_restarted_by_selector_over_http() {
    check_restart(Transport::Http, |_| agents_of("env=interop && !gone"));
}

/// If only the start time changes, the server writes it to the Raft log at most once a minute. The new value may
/// therefore appear well after the restart.
#[test]
fn a_restart_changes_the_start_time() {
    let testbed = Testbed::new(&[]);
    let (_supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let show = SHOW_AGENT_HEALTH.at([&uid]);
    let started = testbed.node.read(&show).start_time;
    assert!(started.is_some());
    deliver(&testbed, &restart(one_agent(&uid)), &uid, TIMEOUT);
    testbed
        .node
        .within(POLL_TIMEOUT)
        .call_until(&show, "the new start time is available", |health| health.healthy && health.start_time != started);
}

#[test]
fn an_unchanged_configuration_can_be_pushed_again() {
    let testbed = Testbed::new(&[]);
    let (supervisor, uid) = start_configured(&testbed, Transport::WebSocket);
    let collector = supervisor.collector();
    deliver(&testbed, &push_config(one_agent(&uid)), &uid, PUSH_TIMEOUT);
    // the configuration was offered twice, but it is unchanged, so nothing happens
    assert_eq!(supervisor.offers(), 2);
    assert_eq!(supervisor.collector(), collector);
}

/// The supervisor reports a configuration as failed if the collector was not healthy in time, although it may be
/// healthy later.
#[test]
fn a_failed_configuration_can_be_pushed_again_and_applied() {
    let testbed = Testbed::new(&[]);
    let dir = testbed.client_dir("agent");
    let mut settings = Settings::new(&testbed.opamp, Transport::WebSocket);
    // `ampora-supervisor` waits for a slow collector instead.
    (settings.kind, settings.apply_timeout) = (SupervisorKind::Stock, "1ms");
    let supervisor = Supervisor::with(&dir, &settings);
    let uid = &testbed.wait_for_uid();
    testbed.deploy(&pipeline("first"));
    wait_failed(&testbed, uid, "timeout");
    testbed.wait_effective(uid, "interop.marker: first");
    assert_eq!(supervisor.offers(), 1);

    deliver(&testbed, &push_config(one_agent(uid)), uid, PUSH_TIMEOUT);
    testbed.wait_applied(uid, TIMEOUT);
    assert_eq!(supervisor.offers(), 2);
}
