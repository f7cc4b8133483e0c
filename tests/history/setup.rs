//! Checks of nodes that store history.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use ampora_test_kit::postgres::PASSWORD;
use ampora_test_kit::{Node, TIMEOUT, eventually, fetch, within};
use serde_json::Value;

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

/// Returns the status and reason of the `history` part of the readiness report. Asserts that the node is ready,
/// because problems with history must not affect readiness.
pub(crate) fn history_status(node: &Node) -> (String, String) {
    let url = format!("{}/health/ready", node.admin_url());
    let report =
        eventually("the node has started", || Some(fetch(&url)).filter(|report| report["status"] != "starting"))
            .expect_status(200);
    let part = &report["parts"]["history"];
    let text = |field: &str| part[field].as_str().unwrap_or_default().to_owned();
    (text("status"), text("reason"))
}

/// Waits until history is degraded for a reason that contains one of these texts.
pub(crate) fn wait_for_degraded(node: &Node, reasons: &[&str]) -> String {
    let reason = within(2 * TIMEOUT).until("history is degraded for the expected reason", || {
        let (state, reason) = history_status(node);
        let is_expected = state == "degraded" && reasons.iter().any(|text| reason.contains(text));
        if is_expected { Ok(reason) } else { Err(format!("{state}: {reason}")) }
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
        let (state, reason) = history_status(node);
        (state == "ok").then_some(()).ok_or(reason)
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
    eventually("all agents are served", || {
        let pages = node.pages("/agents?state=connected&limit=1000");
        let agents = pages.iter().flat_map(|page| page["items"].as_array().unwrap());
        let described = agents.filter(|agent| !agent["name"].is_null());
        let uids: Vec<_> = described.map(|agent| agent["instance_uid"].as_str().unwrap().to_owned()).collect();
        (uids.len() == count).then_some(uids)
    })
}

/// Returns a page of an agent's history.
pub(crate) fn history_page(node: &Node, uid: &str, query: &str) -> Value {
    node.get(&format!("/agents/{uid}/history?{query}"))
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
    let path = node.restart_agent(uid);
    node.until(&path, "the restart", |view| view["counts"]["succeeded"] == 1);
}

fn change_configuration(node: &Node, uid: &str, attempt: usize) {
    let (name, selector) = (&uid[28..], format!("service.instance.id={uid}"));
    let text = format!("again: {attempt}\n");
    let hash = node.assign_to(&format!("again-{name}"), &selector, &text);
    let path = format!("/agents/{uid}");
    node.until(&path, "the agent runs the desired configuration", |view| {
        let config = &view["config"];
        config["reported_hash"] == hash && config["status"] == "applied"
    });
}

/// Checks that the latest events of an agent can be read regardless of the state of Postgres, and that the page's
/// `complete` flag matches `responses`.
pub(crate) fn assert_recent_events(node: &Node, uid: &str, responses: ExpectedResponses) {
    let path = format!("/agents/{uid}/history?limit=5");
    // earlier events may only be in Postgres, but the agent reports a new one every second
    eventually("the latest event is available", || {
        let page = node.get(&path);
        match responses {
            ExpectedResponses::Complete => assert_eq!(page["complete"], true, "{page}"),
            ExpectedResponses::Incomplete => assert_eq!(page["complete"], false, "{page}"),
            ExpectedResponses::Either => {}
        }
        page["items"][0]["at"].as_str().map(drop)
    });
}

fn timed(work: impl FnOnce()) -> Duration {
    let started = Instant::now();
    work();
    started.elapsed()
}
