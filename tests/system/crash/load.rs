//! Clients that make all kinds of changes and remember what was acknowledged.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::thread;
use std::time::Duration;

use ampora_api_types::client::{CallError, Reply};
use ampora_api_types::configurations::{CREATE_VERSION, CreatedVersion, SHOW_VERSION};
use ampora_api_types::dispatches::{LIST_DISPATCHES, SHOW_DISPATCH};
use ampora_api_types::groups::{PutGroup, SHOW_GROUP};
use ampora_api_types::problem::Code;
use ampora_test_kit::{Api, Node, requests};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// A configuration body that is generated from a seed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Body {
    pub(crate) seed: u64,
    pub(crate) bytes: usize,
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
    pub(crate) versions: BTreeMap<(String, u32), (Body, String)>,
    /// Groups by name, with the last acknowledged and the last requested priority.
    pub(crate) groups: BTreeMap<String, (i32, i32)>,
    /// Dispatches by idempotency key.
    pub(crate) dispatches: BTreeMap<String, String>,
    /// The idempotency key of a dispatch request that got no response.
    pub(crate) pending_key: Option<String>,
    dispatch_count: u64,
    uploads: u64,
    priority: i32,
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

    /// Makes changes one after another until the server does not respond.
    fn run(&mut self, api: &Api, round: usize) {
        loop {
            let reply = match self.rng.random_range(0..10) {
                0..6 => self.create_version(api, round),
                6..9 => self.put_group(api),
                _ => self.dispatch(api),
            };
            if reply.is_none() {
                return;
            }
        }
    }

    fn create_version(&mut self, api: &Api, round: usize) -> Option<()> {
        let body = Body::random(&mut self.rng);
        let name = format!("c{}-{}-{round}", self.name, self.results.uploads / VERSIONS_PER_CONFIG);
        self.results.uploads += 1;
        let created = answered(upload(api, &name, body.text()), &[201])?.version;
        let before = self.results.versions.insert((name, created.version), (body, created.hash));
        assert!(before.is_none(), "a version number was used twice");
        Some(())
    }

    fn put_group(&mut self, api: &Api) -> Option<()> {
        let name = format!("g{}-{}", self.name, self.rng.random_range(0..5));
        self.results.priority += 1;
        let priority = self.results.priority;
        let priorities = self.results.groups.entry(name.clone()).or_insert((0, 0));
        priorities.1 = priority;
        let change = PutGroup { priority: Some(priority), ..requests::selecting("env=prod") };
        answered(api.attempt(&requests::put_group(&name, &change), None), &[200, 201])?;
        priorities.0 = priority;
        Some(())
    }

    fn dispatch(&mut self, api: &Api) -> Option<()> {
        self.results.dispatch_count += 1;
        let key = format!("d{}-{}", self.name, self.results.dispatch_count);
        self.results.pending_key = Some(key.clone());
        let id = create_dispatch(api, &key)?;
        self.results.dispatches.insert(key, id);
        self.results.pending_key = None;
        Some(())
    }

    /// Repeats the dispatch request that got no response, if any. The same key must not create a second dispatch.
    pub(crate) fn retry(&mut self, api: &Api) {
        if let Some(key) = self.results.pending_key.take() {
            let id = create_dispatch(api, &key).expect("the node responds");
            self.results.dispatches.insert(key, id);
        }
    }
}

/// Creates a version of a configuration from the bytes of a YAML file.
pub(crate) fn upload(api: &Api, name: &str, yaml: Vec<u8>) -> Result<Reply<CreatedVersion>, CallError> {
    api.attempt(&CREATE_VERSION.at([name]).raw_body("text/yaml", yaml.into()), None)
}

/// Returns whether a call has no complete response, as happens when the process ends.
pub(crate) fn is_unanswered(error: &CallError) -> bool {
    matches!(error, CallError::Unreachable { .. } | CallError::NoResponse { .. })
}

/// Returns the body of a response, which must have one of these statuses, or `None` if the process was killed.
#[track_caller]
fn answered<R>(result: Result<Reply<R>, CallError>, statuses: &[u16]) -> Option<R> {
    if result.as_ref().is_err_and(is_unanswered) {
        return None;
    }
    let reply = result.unwrap();
    assert!(statuses.contains(&reply.status.as_u16()), "{} {}", reply.status, reply.json);
    Some(reply.body)
}

/// Creates a dispatch for a selector that matches no agent. The dispatch finishes immediately and remains visible.
fn create_dispatch(api: &Api, key: &str) -> Option<String> {
    let restart = requests::restart(requests::agents_of("env=none"));
    Some(answered(api.attempt(&restart, Some(key)), &[202])?.summary.id)
}

/// Checks that a client's acknowledged changes exist. Only versions from `round` are checked, or all if it is 0.
pub(crate) fn verify(api: &Api, results: &WriteResults, round: usize) {
    let round_suffix = format!("-{round}");
    for ((name, number), (body, hash)) in &results.versions {
        if round == 0 || name.ends_with(&round_suffix) {
            let found = api.try_call(&SHOW_VERSION.at([name, &number.to_string()]));
            let found = found.unwrap_or_else(|error| panic!("lost {name} {number}: {error}"));
            assert_eq!(found.hash, *hash);
            let bytes = found.files[0].body.as_ref().expect("text").as_bytes();
            assert!(bytes == body.text(), "{name} {number} has different content");
        }
    }
    for (name, (acknowledged, requested)) in &results.groups {
        match api.try_call(&SHOW_GROUP.at([name])) {
            Ok(group) => assert!((*acknowledged..=*requested).contains(&group.priority), "{name}: {}", group.priority),
            Err(CallError::Refused(problem)) if *acknowledged == 0 && problem.is(Code::GroupNotFound) => {}
            Err(error) => panic!("lost {name}: {error}"),
        }
    }
    for (key, id) in &results.dispatches {
        api.try_call(&SHOW_DISPATCH.at([id])).unwrap_or_else(|error| panic!("lost dispatch {id} of {key}: {error}"));
    }
}

/// Checks that the node has all acknowledged changes, and one dispatch for each key. Returns the number of versions.
pub(crate) fn verify_all(api: &Api, clients: &mut [Client]) -> usize {
    let (mut versions, mut dispatches) = (0, 0);
    for client in clients {
        client.retry(api);
        verify(api, &client.results, 0);
        versions += client.results.versions.len();
        dispatches += client.results.dispatches.len();
    }
    let pages = api.read_pages(&LIST_DISPATCHES.call().limit(1000));
    let stored: usize = pages.iter().map(|page| page.items.len()).sum();
    assert_eq!(stored, dispatches, "one dispatch for each key");
    println!("{versions} versions and {dispatches} dispatches were acknowledged");
    versions
}

/// Checks that the store keeps no value in a file of its own.
pub(crate) fn assert_no_blobs(data: &Path) {
    let blobs = std::fs::read_dir(data.join("store/blobs"));
    assert_eq!(blobs.map_or(0, Iterator::count), 0, "blobs/ is not empty");
}

/// Runs all clients for `duration`, calls `interrupt`, and kills the node. Returns the result of `interrupt`.
pub(crate) fn load_and_kill<T>(
    node: &Node,
    clients: &mut [Client],
    round: usize,
    duration: Duration,
    interrupt: impl FnOnce() -> T,
) -> T {
    thread::scope(|scope| {
        for client in clients {
            scope.spawn(move || client.run(node, round));
        }
        thread::sleep(duration);
        // The clients end with the node, so it is killed even after a panic.
        let result = catch_unwind(AssertUnwindSafe(interrupt));
        node.kill();
        result.unwrap()
    })
}

/// Returns the random decisions of a run, and prints their seed. `AMPORA_SEED` sets it.
pub(crate) fn seeded_rng() -> StdRng {
    let seed =
        std::env::var("AMPORA_SEED").map_or_else(|_| rand::random_range(0..1_000_000), |seed| seed.parse().unwrap());
    println!("AMPORA_SEED={seed}");
    StdRng::seed_from_u64(seed)
}
