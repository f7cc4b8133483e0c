//! Changes made through the REST API of a cluster of real processes.
//!
//! A change is repeated if its outcome is unknown.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use super::{Cluster, TIMEOUT};

/// Pause before a change is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl Cluster {
    /// Sends a request that changes state. Repeats it with the same idempotency key while its outcome is unknown,
    /// because a busy machine may still be electing a leader.
    #[expect(clippy::disallowed_methods, reason = "a call may take long, so the limit needs a real clock")]
    pub(crate) fn change(&self, slot: u64, method: Method, path: &str, body: &Value) -> (u16, Value) {
        static CHANGES: AtomicU64 = AtomicU64::new(0);
        let key = format!("change-{}", CHANGES.fetch_add(1, Ordering::Relaxed));
        let began = Instant::now();
        loop {
            let (status, response) = self.keyed(slot, method.clone(), path, Some(body), &key);
            if !matches!(status, 0 | 503 | 504) || began.elapsed() > TIMEOUT {
                return (status, response);
            }
            std::thread::park_timeout(RETRY_PAUSE);
        }
    }

    /// Creates a group.
    pub(crate) fn put_group(&self, slot: u64, group: &str) {
        let body = json!({"selector": "a=b"});
        let path = format!("/groups/{group}");
        let (status, response) = self.change(slot, Method::PUT, &path, &body);
        assert!(matches!(status, 200 | 201), "{response}");
    }

    /// Creates a version of the configuration `label` and assigns it to all agents with the label `conf=<label>` at
    /// once. Returns its hash.
    pub(crate) fn assign(&self, slot: u64, label: &str, text: &str) -> String {
        self.assign_to(slot, label, &format!("conf={label}"), text)
    }

    /// Like [`Self::assign`], for the agents of a selector.
    pub(crate) fn assign_to(&self, slot: u64, name: &str, selector: &str, text: &str) -> String {
        let files = json!([{"name": "", "content_type": "text/yaml", "body": text}]);
        let body = json!({"files": files});
        let path = format!("/configurations/{name}/versions");
        let (status, created) = self.change(slot, Method::POST, &path, &body);
        assert!(matches!(status, 200 | 201), "{status}: {created}");
        let configuration = json!({"name": name, "version": created["version"]});
        let body = json!({
            "selector": selector,
            "configuration": configuration,
            "pace": "all-at-once",
        });
        let path = format!("/groups/{name}");
        let (status, response) = self.change(slot, Method::PUT, &path, &body);
        assert!(matches!(status, 200 | 201), "{status}: {response}");
        created["hash"].as_str().unwrap().to_owned()
    }

    /// Repeats the creation of a group until it succeeds.
    #[expect(clippy::disallowed_methods, reason = "a call may take long, so the limit needs a real clock")]
    pub(crate) fn write_until(&self, slot: u64, group: &str, within: Duration) {
        let body = json!({"selector": "a=b"});
        let path = format!("/groups/{group}");
        let began = Instant::now();
        loop {
            let (status, response) = self.try_request(slot, Method::PUT, &path, Some(&body));
            if matches!(status, 200 | 201) {
                return;
            }
            assert!(began.elapsed() < within, "no write succeeded within {within:?}: {response}");
        }
    }
}
