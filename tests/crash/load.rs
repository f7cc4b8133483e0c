//! Clients that make all kinds of changes and remember what was acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::process::{Api, status_and_json};

/// A configuration body that is generated from a seed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Body {
    seed: u64,
    bytes: usize,
}

impl Body {
    /// Returns a random body. Most are small, some have up to 1 MiB.
    fn random(rng: &mut StdRng) -> Self {
        let bytes = match rng.random_range(0..100) {
            0..70 => rng.random_range(100..4_000),
            70..92 => rng.random_range(4_000..60_000),
            92..98 => rng.random_range(60_000..400_000),
            _ => 1024 * 1024,
        };
        let seed = rng.random();
        Self { seed, bytes }
    }

    /// Returns the body as YAML of exactly `self.bytes` bytes.
    pub(crate) fn text(self) -> Vec<u8> {
        let mut rng = StdRng::seed_from_u64(self.seed);
        let head = format!("seed: {}\ntext: ", self.seed);
        let mut text = head.into_bytes();
        while text.len() < self.bytes {
            let word: u64 = rng.random();
            text.extend_from_slice(format!("w{word:x}").as_bytes());
        }
        text.truncate(self.bytes);
        text
    }
}

/// The changes that a client has requested, both acknowledged and unanswered.
#[derive(Default)]
pub(crate) struct WriteResults {
    /// Acknowledged versions by configuration and number.
    pub(crate) versions: BTreeMap<(String, u64), (Body, String)>,
    /// Groups by name, with the last acknowledged and the last requested priority.
    pub(crate) groups: BTreeMap<String, (i64, i64)>,
    /// Dispatches by idempotency key.
    pub(crate) dispatches: BTreeMap<String, String>,
    /// The idempotency key of a dispatch request that got no response.
    pub(crate) pending_key: Option<String>,
    dispatch_count: u64,
    uploads: u64,
    priority: i64,
}

/// Number of versions per configuration. This is below the retention limit, so all acknowledged versions must exist.
const VERSIONS_PER_CONFIG: u64 = 40;

/// A client. It uses names that no other client uses.
pub(crate) struct Client {
    pub(crate) name: usize,
    pub(crate) results: WriteResults,
    rng: StdRng,
}

impl Client {
    pub(crate) fn new(name: usize, seed: u64) -> Self {
        Self { name, results: WriteResults::default(), rng: StdRng::seed_from_u64(seed) }
    }

    /// Makes changes one after another until `stop` is set or the server does not respond.
    pub(crate) async fn run(&mut self, api: &Api, round: usize, stop: Arc<AtomicBool>) {
        while !stop.load(Ordering::Relaxed) {
            let answered = match self.rng.random_range(0..10) {
                0..6 => self.create_version(api, round).await,
                6..9 => self.put_group(api).await,
                _ => self.dispatch(api).await,
            };
            if answered.is_none() {
                return;
            }
        }
    }

    async fn create_version(&mut self, api: &Api, round: usize) -> Option<()> {
        let body = Body::random(&mut self.rng);
        let name = format!("c{}-{}-{round}", self.name, self.results.uploads / VERSIONS_PER_CONFIG);
        self.results.uploads += 1;
        let response = api.version(&name, body.text()).send().await.ok()?;
        let (status, created) = complete_response(response).await?;
        assert_eq!(status, StatusCode::CREATED, "{created}");
        let number = created["version"].as_u64().unwrap();
        let hash = created["hash"].as_str().unwrap().to_owned();
        let before = self.results.versions.insert((name, number), (body, hash));
        assert!(before.is_none(), "a version number was used twice");
        Some(())
    }

    async fn put_group(&mut self, api: &Api) -> Option<()> {
        let name = format!("g{}-{}", self.name, self.rng.random_range(0..5));
        self.results.priority += 1;
        let priority = self.results.priority;
        let priorities = self.results.groups.entry(name.clone()).or_insert((0, 0));
        priorities.1 = priority;
        let response = api
            .request(Method::PUT, &format!("/api/v1/groups/{name}"))
            .json(&json!({"selector": "env=prod", "priority": priority}))
            .send()
            .await
            .ok()?;
        let (status, created) = complete_response(response).await?;
        assert!(status.is_success(), "{status} {created}");
        priorities.0 = priority;
        Some(())
    }

    async fn dispatch(&mut self, api: &Api) -> Option<()> {
        self.results.dispatch_count += 1;
        let key = format!("d{}-{}", self.name, self.results.dispatch_count);
        self.results.pending_key = Some(key.clone());
        let id = create_dispatch(api, &key).await?;
        self.results.dispatches.insert(key, id);
        self.results.pending_key = None;
        Some(())
    }

    /// Repeats the dispatch request that got no response, if any. The same key must not create a second dispatch.
    pub(crate) async fn retry(&mut self, api: &Api) {
        if let Some(key) = self.results.pending_key.take() {
            let id = create_dispatch(api, &key).await.expect("the node responds");
            self.results.dispatches.insert(key, id);
        }
    }
}

/// Creates a dispatch for a selector that matches no agent. The dispatch finishes immediately and remains visible.
async fn create_dispatch(api: &Api, key: &str) -> Option<String> {
    let response = api
        .request(Method::POST, "/api/v1/dispatches")
        .header("idempotency-key", key)
        .json(&json!({"action": {"restart": {}}, "target": {"selector": "env=none"}}))
        .send()
        .await
        .ok()?;
    let (status, created) = complete_response(response).await?;
    assert_eq!(status, StatusCode::ACCEPTED, "{created}");
    created["id"].as_str().map(str::to_owned)
}

/// Returns the status and JSON body, or `None` if the response is truncated because the process was killed.
async fn complete_response(response: reqwest::Response) -> Option<(StatusCode, Value)> {
    let status = response.status();
    let bytes = response.bytes().await.ok()?;
    Some((status, serde_json::from_slice(&bytes).ok()?))
}

/// Checks that a client's acknowledged changes exist. Only versions from `round` are checked, or all if it is 0.
pub(crate) async fn verify(api: &Api, results: &WriteResults, round: usize) {
    let round_suffix = format!("-{round}");
    for ((name, number), (body, hash)) in &results.versions {
        if round == 0 || name.ends_with(&round_suffix) {
            let path = format!("/api/v1/configurations/{name}/versions/{number}");
            let (status, found) = api.get(&path).await;
            assert_eq!(status, StatusCode::OK, "lost {name} {number}");
            assert_eq!(found["hash"].as_str(), Some(&**hash));
            let bytes = found["files"][0]["body"].as_str().expect("text").as_bytes();
            assert!(bytes == body.text(), "{name} {number} has different content");
        }
    }
    for (name, (acknowledged, requested)) in &results.groups {
        let (status, found) = api.get(&format!("/api/v1/groups/{name}")).await;
        if *acknowledged > 0 || status != StatusCode::NOT_FOUND {
            assert_eq!(status, StatusCode::OK, "lost {name}");
            let priority = found["priority"].as_i64().unwrap();
            assert!((*acknowledged..=*requested).contains(&priority), "{name}: {priority}");
        }
    }
    for (key, id) in &results.dispatches {
        let (status, _) = api.get(&format!("/api/v1/dispatches/{id}")).await;
        assert_eq!(status, StatusCode::OK, "lost dispatch {id} of {key}");
    }
}

/// Returns the number of dispatches of the node.
pub(crate) async fn count_dispatches(api: &Api) -> usize {
    let (mut count, mut next) = (0, None::<String>);
    loop {
        let mut request = api.request(Method::GET, "/api/v1/dispatches?limit=1000");
        if let Some(next) = &next {
            request = request.query(&[("continue", next)]);
        }
        let (status, page) = status_and_json(request.send().await.expect("the node responds")).await;
        assert_eq!(status, StatusCode::OK, "{page}");
        count += page["items"].as_array().map_or(0, Vec::len);
        match page["continue"].as_str() {
            Some(more) => next = Some(more.to_owned()),
            None => return count,
        }
    }
}
