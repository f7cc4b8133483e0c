//! Checks of nodes that store history.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use ampora_api_types::agents::{AgentListQuery, HistoryList, HistoryQuery, LIST_AGENT_HISTORY};
use ampora_api_types::dispatches::SHOW_DISPATCH;
use ampora_api_types::endpoint::Call;
use ampora_api_types::probes::{HealthStatus, SubsystemReport};
use ampora_test_kit::postgres::PASSWORD;
use ampora_test_kit::{Node, TIMEOUT, eventually, requests, runs, within};

/// Time limit for changes by operators on a busy machine, regardless of the state of Postgres. A change that waited
/// for Postgres would take 12 to 15 seconds.
const CHANGE_TIME_LIMIT: Duration = Duration::from_secs(8);

/// Number of attempts to make a change within [`CHANGE_TIME_LIMIT`], because a busy machine may stall.
const ATTEMPTS_MAX: usize = 3;

/// Returns the setting that connects a node to a database.
pub(crate) fn postgres_setting(url: &str) -> String {
    format!("postgres.url={url}")
}

/// Whether pages of history are expected to be complete during a problem with Postgres.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ExpectedResponses {
    Complete,
    Incomplete,
    /// A page may or may not be complete, depending on timing.
    Either,
}

/// Returns the `history` part of the readiness report. Asserts that the node is ready,
/// because problems with history must not affect readiness.
fn history_status(node: &Node) -> SubsystemReport {
    let (status, report) = eventually("the node has started", || {
        Some(node.readiness()).filter(|(_, report)| report.status != HealthStatus::Starting)
    });
    assert_eq!(status, 200, "{report:?}");
    report.subsystems.history
}

/// Waits until history is degraded for a reason that contains one of these texts.
pub(crate) fn wait_for_degraded(node: &Node, reasons: &[&str]) -> String {
    let reason = within(2 * TIMEOUT).until("history is degraded for the expected reason", || {
        let SubsystemReport { status, reason } = history_status(node);
        let is_expected = status == HealthStatus::Degraded && reasons.iter().any(|text| reason.contains(text));
        if is_expected { Ok(reason) } else { Err(format!("{status}: {reason}")) }
    });
    let status = node.run(&["status"]);
    assert!(status.contains("degraded"), "{status}");
    for text in [&reason, &status] {
        assert!(!text.contains(PASSWORD), "the reason contains a password: {text}");
    }
    reason
}

/// Waits until history is exported as configured.
pub(crate) fn wait_for_export(node: &Node) {
    within(2 * TIMEOUT).until("history is exported", || {
        let SubsystemReport { status, reason } = history_status(node);
        (status == HealthStatus::Ok).then_some(()).ok_or(reason)
    });
}

/// Checks that the log of a node contains no password.
pub(crate) fn assert_no_password_logged(node: &Node) {
    let log = node.log();
    let line = log.lines().find(|line| line.contains(PASSWORD));
    assert_eq!(line, None);
}

/// Waits until `count` agents are connected and have reported their description. Returns their instance UIDs.
pub(crate) fn wait_for_agents(node: &Node, count: usize) -> Vec<String> {
    let connected = AgentListQuery { state: Some("connected".to_owned()), ..AgentListQuery::default() };
    eventually("all agents are served", || {
        let pages = node.read_pages(&requests::list_agents().query(&connected).limit(1000));
        let uids: Vec<_> =
            pages.iter().flat_map(|page| &page.items).map(|agent| agent.instance_uid.to_string()).collect();
        (uids.len() == count).then_some(uids)
    })
}

/// Asks for an agent's history.
pub(crate) fn history(uid: &str) -> Call<HistoryList, HistoryQuery> {
    LIST_AGENT_HISTORY.at([uid])
}

/// Asks for an agent's events of some kinds, which are separated by commas.
pub(crate) fn history_of_kinds(uid: &str, kinds: &str) -> Call<HistoryList, HistoryQuery> {
    history(uid).query(&HistoryQuery { kind: Some(kinds.to_owned()), ..HistoryQuery::default() })
}

/// Checks that an operator can create a group and restart an agent in the usual time.
///
/// If the first attempt is too slow, further attempts time a configuration change instead, because callers expect
/// exactly one restart.
pub(crate) fn assert_operational(node: &Node, uid: &str) {
    let mut durations = vec![timed(|| restart_agent(node, uid))];
    while durations.last() >= Some(&CHANGE_TIME_LIMIT) {
        assert!(durations.len() < ATTEMPTS_MAX, "the changes took {durations:?}");
        let attempt = durations.len();
        durations.push(timed(|| change_configuration(node, uid, attempt)));
    }
}

fn restart_agent(node: &Node, uid: &str) {
    node.put_group(&format!("meanwhile-{}", &uid[28..]));
    node.call_until(&SHOW_DISPATCH.at([&node.restart(uid)]), "the restart", |view| view.summary.counts.succeeded == 1);
}

fn change_configuration(node: &Node, uid: &str, attempt: usize) {
    let (name, selector) = (&uid[28..], format!("service.instance.id={uid}"));
    let text = format!("again: {attempt}\n");
    let hash = node.assign_to(&format!("again-{name}"), &selector, &text);
    node.until_agent(uid, "the agent runs the desired configuration", |view| runs(view, &hash));
}

/// Checks that the latest events of an agent can be read regardless of the state of Postgres, and that the page's
/// `complete` flag matches `responses`.
pub(crate) fn assert_recent_events(node: &Node, uid: &str, responses: ExpectedResponses) {
    // earlier events may only be in Postgres, but the agent reports a new one every second
    eventually("the latest event is available", || {
        let page = node.read(&history(uid).limit(5));
        match responses {
            ExpectedResponses::Complete => assert!(page.complete, "{page:?}"),
            ExpectedResponses::Incomplete => assert!(!page.complete, "{page:?}"),
            ExpectedResponses::Either => {}
        }
        !page.items.is_empty()
    });
}

fn timed(work: impl FnOnce()) -> Duration {
    let started = Instant::now();
    work();
    started.elapsed()
}
