//! Changes made through the REST API of a cluster of real processes.
//!
//! A change is repeated if its outcome is unknown.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use super::{Cluster, SOON};

/// Pause before a change is repeated.
const BETWEEN: Duration = Duration::from_millis(50);

impl Cluster {
    /// Makes a change. Repeats it with the same idempotency key while its outcome is unknown, because a busy machine
    /// may still be electing a leader.
    #[expect(
        clippy::disallowed_methods,
        reason = "a call may take long, so the limit needs a real clock"
    )]
    pub(crate) fn change(
        &self,
        slot: u64,
        method: Method,
        path: &str,
        form: &Value,
    ) -> (u16, Value) {
        static CHANGES: AtomicU64 = AtomicU64::new(0);
        let key = format!("change-{}", CHANGES.fetch_add(1, Ordering::Relaxed));
        let began = Instant::now();
        loop {
            let (status, answer) = self.keyed(slot, method.clone(), path, Some(form), &key);
            if !matches!(status, 0 | 503 | 504) || began.elapsed() > SOON {
                return (status, answer);
            }
            std::thread::park_timeout(BETWEEN);
        }
    }

    /// Creates a group.
    pub(crate) fn put(&self, slot: u64, group: &str) {
        let form = json!({"selector": "a=b"});
        let path = format!("/groups/{group}");
        let (status, answer) = self.change(slot, Method::PUT, &path, &form);
        assert!(matches!(status, 200 | 201), "{answer}");
    }

    /// Creates a version of the configuration `label` and assigns it to all agents with that label at once. Returns
    /// its hash.
    pub(crate) fn assign(&self, slot: u64, label: &str, text: &str) -> String {
        self.assign_to(slot, label, &format!("conf={label}"), text)
    }

    /// Like [`Self::assign`], for the agents of a selector.
    pub(crate) fn assign_to(&self, slot: u64, name: &str, selector: &str, text: &str) -> String {
        let files = json!([{"name": "", "content_type": "text/yaml", "body": text}]);
        let form = json!({"files": files});
        let path = format!("/configurations/{name}/versions");
        let (status, made) = self.change(slot, Method::POST, &path, &form);
        assert!(matches!(status, 200 | 201), "{status}: {made}");
        let configuration = json!({"name": name, "version": made["version"]});
        let form = json!({
            "selector": selector,
            "configuration": configuration,
            "pace": "all-at-once",
        });
        let path = format!("/groups/{name}");
        let (status, answer) = self.change(slot, Method::PUT, &path, &form);
        assert!(matches!(status, 200 | 201), "{status}: {answer}");
        made["hash"].as_str().expect("a hash").to_owned()
    }

    /// Repeats the creation of a group until it succeeds.
    #[expect(
        clippy::disallowed_methods,
        reason = "a call may take long, so the limit needs a real clock"
    )]
    pub(crate) fn write_until(&self, slot: u64, group: &str, within: Duration) {
        let form = json!({"selector": "a=b"});
        let path = format!("/groups/{group}");
        let began = Instant::now();
        loop {
            let (status, answer) = self.try_request(slot, Method::PUT, &path, Some(&form));
            if matches!(status, 200 | 201) {
                return;
            }
            assert!(
                began.elapsed() < within,
                "no write succeeded within {within:?}: {answer}"
            );
        }
    }
}
