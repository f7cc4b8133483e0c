//! Helpers for clusters that store history.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::eventually;
use crate::support::postgres::PASSWORD;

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

impl Cluster {
    /// Returns the status and reason of the `history` part of the readiness report. Asserts that the node is ready,
    /// because problems with history must not affect readiness.
    pub(crate) fn history_status(&self, slot: u64) -> (String, String) {
        let url = format!("{}/health/ready", self.node(slot).admin_url);
        let (status, report) = eventually("the node has started", TIMEOUT, || {
            let (status, report) = self.fetch(&url);
            (report["status"] != "starting").then_some((status, report))
        });
        assert_eq!(status, 200, "{report}");
        let part = &report["parts"]["history"];
        let text = |field: &str| part[field].as_str().unwrap_or_default().to_owned();
        (text("status"), text("reason"))
    }

    /// Waits until history is degraded for a reason that contains one of these texts.
    pub(crate) fn wait_for_degraded(&self, slot: u64, reasons: &[&str]) -> String {
        let mut last = LastObserved(Default::default());
        let reason = eventually("history is degraded for the expected reason", 2 * TIMEOUT, || {
            last.0 = self.history_status(slot);
            let (state, reason) = &last.0;
            let is_expected = state == "degraded" && reasons.iter().any(|text| reason.contains(text));
            is_expected.then(|| reason.clone())
        });
        let status = self.run(slot, &["status"]);
        assert!(status.contains("degraded"), "{status}");
        for text in [&reason, &status] {
            assert!(!text.contains(PASSWORD), "the reason contains a password: {text}");
        }
        reason
    }

    /// Waits until history is exported as configured.
    pub(crate) fn wait_for_export(&self, slot: u64) {
        let mut last = LastObserved(Default::default());
        eventually("history is exported", 2 * TIMEOUT, || {
            last.0 = self.history_status(slot);
            (last.0.0 == "ok").then_some(())
        });
    }

    /// Checks that the log of a node contains no password.
    pub(crate) fn assert_no_password_logged(&self, slot: u64) {
        let log = self.node(slot).log();
        let line = log.lines().find(|line| line.contains(PASSWORD));
        assert_eq!(line, None);
    }

    /// Waits until `count` agents are connected and have reported their description. Returns their instance UIDs.
    pub(crate) fn agents(&self, slot: u64, count: usize) -> Vec<String> {
        eventually("all agents are served", TIMEOUT, || {
            let uids = self.described_agents(slot);
            (uids.len() == count).then_some(uids)
        })
    }

    /// Returns the instance UIDs of all connected agents that have reported their state.
    fn described_agents(&self, slot: u64) -> Vec<String> {
        let mut uids = Vec::new();
        let mut path = "/agents?state=connected&limit=1000".to_owned();
        loop {
            let page = self.get(slot, &path);
            let items = page["items"].as_array().unwrap().iter();
            let described = items.filter(|agent| !agent["name"].is_null());
            uids.extend(described.map(|agent| agent["instance_uid"].as_str().unwrap().to_owned()));
            let Some(next) = page["continue"].as_str() else {
                return uids;
            };
            path = format!("/agents?state=connected&limit=1000&continue={next}");
        }
    }

    /// Returns a page of an agent's history.
    pub(crate) fn page(&self, slot: u64, uid: &str, query: &str) -> Value {
        self.get(slot, &format!("/agents/{uid}/history?{query}"))
    }

    /// Checks that an operator can create a group and restart an agent in the usual time.
    ///
    /// If the first attempt is too slow, further attempts time a configuration change instead, because callers expect
    /// exactly one restart.
    pub(crate) fn assert_operational(&self, slot: u64, uid: &str) {
        let mut durations = vec![timed(|| self.restart_agent(slot, uid))];
        while durations.last() >= Some(&CHANGE_TIME_LIMIT) {
            assert!(durations.len() < ATTEMPTS_MAX, "the changes took {durations:?}");
            let attempt = durations.len();
            durations.push(timed(|| self.change_configuration(slot, uid, attempt)));
        }
    }

    fn restart_agent(&self, slot: u64, uid: &str) {
        self.put_group(slot, &format!("meanwhile-{}", &uid[28..]));
        let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
        let (status, accepted) = self.change(slot, Method::POST, "/dispatches", &body);
        assert_eq!(status, 202, "{accepted}");
        let path = format!("/dispatches/{}", accepted["id"].as_str().unwrap());
        self.until(slot, &path, "the restart", |view| (view["counts"]["succeeded"] == 1).then_some(()));
    }

    fn change_configuration(&self, slot: u64, uid: &str, attempt: usize) {
        let (name, selector) = (&uid[28..], format!("service.instance.id={uid}"));
        let text = format!("again: {attempt}\n");
        let hash = self.assign_to(slot, &format!("again-{name}"), &selector, &text);
        let path = format!("/agents/{uid}");
        self.until(slot, &path, "the agent runs the desired configuration", |view| {
            let config = &view["config"];
            (config["reported_hash"] == hash && config["status"] == "applied").then_some(())
        });
    }

    /// Checks that the latest events of an agent can be read regardless of the state of Postgres, and that the page's
    /// `complete` flag matches `responses`.
    pub(crate) fn assert_recent_events(&self, slot: u64, uid: &str, responses: ExpectedResponses) {
        let path = format!("/agents/{uid}/history?limit=5");
        // earlier events may only be in Postgres, but the agent reports a new one every second
        eventually("the latest event is available", TIMEOUT, || {
            let (status, page) = self.try_request(slot, Method::GET, &path, None);
            assert_eq!(status, 200, "{page}");
            match responses {
                ExpectedResponses::Complete => assert_eq!(page["complete"], true, "{page}"),
                ExpectedResponses::Incomplete => assert_eq!(page["complete"], false, "{page}"),
                ExpectedResponses::Either => {}
            }
            page["items"][0]["at"].as_str().map(drop)
        });
    }
}

fn timed(work: impl FnOnce()) -> Duration {
    let started = Instant::now();
    work();
    started.elapsed()
}

/// The last observed value. It is printed if the test fails.
pub(crate) struct LastObserved<T: Debug>(pub(crate) T);

impl<T: Debug> Drop for LastObserved<T> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let text = format!("last value: {:?}\n", self.0);
            drop(std::io::Write::write_all(&mut std::io::stderr(), text.as_bytes()));
        }
    }
}
