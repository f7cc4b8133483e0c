//! Nodes join a busy cluster whose log no longer contains its first entries.
//!
//! They receive a snapshot, catch up and become voters, without any effect on clients.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan, SimulationSummary};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::eventually;

/// Limits the log to about 1000 entries. The log is purged in steps of 512 entries.
const SETTINGS: [&str; 1] = ["cluster.log_max_entries=1000"];

/// Number of concurrent clients. Each sends one change at a time.
const WRITERS: u64 = 4;
/// Number of groups that each client changes in turn.
const GROUPS: u64 = 8;
/// Number of changes after which the log no longer contains its first entries.
const WRITES: u64 = 2_000;

const AGENTS: usize = 200;

/// State that the test shares with the clients that continuously change groups.
#[derive(Default)]
struct WriteLoad {
    stop: AtomicBool,
    done: AtomicU64,
}

impl WriteLoad {
    /// Changes groups until `stop` is set. A change may fail only during a leader election, and is then retried.
    fn write(&self, url: &str, token: &str, writer: u64) {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().unwrap();
        let client = reqwest::Client::builder().no_proxy().build();
        let client = client.unwrap();
        let send_request = |request: reqwest::RequestBuilder| {
            let request = request.bearer_auth(token);
            runtime.block_on(async {
                let response = request.send().await.unwrap();
                (response.status(), response.text().await.unwrap())
            })
        };
        let term = || {
            let (status, text) = send_request(client.get(format!("{url}/api/v1/cluster")));
            assert!(status.is_success(), "{status} {text}");
            let view: Value = serde_json::from_str(&text).unwrap();
            view["term"].as_u64().unwrap()
        };
        let (mut number, mut known_term, mut refused) = (0, term(), None);
        while !self.stop.load(Ordering::Relaxed) {
            let group = number % GROUPS;
            let body = json!({"selector": format!("load={number}")});
            let request = client.put(format!("{url}/api/v1/groups/load-{writer}-{group}"));
            let (status, text) = send_request(request.json(&body));
            if matches!(status.as_u16(), 503 | 504) {
                refused = Some(text);
                continue;
            }
            assert!(status.is_success(), "write {number}: {status} {text}");
            if let Some(refused) = refused.take() {
                let current_term = term();
                assert_ne!(
                    current_term, known_term,
                    "write {number}, rejected although the leader has not changed: {refused}"
                );
                known_term = current_term;
            }
            self.done.fetch_add(1, Ordering::Relaxed);
            number += 1;
        }
    }
}

/// Starts simulated agents at one node.
fn start_agents(runtime: &Runtime, opamp: std::net::SocketAddr) -> SimulatedFleet {
    let plan = SimulationPlan {
        urls: vec![format!("ws://{opamp}/v1/opamp").parse().unwrap()],
        agents: AGENTS,
        per_socket: 10,
        profile: Profile::Chatty,
        connects_per_second: 200,
        heartbeat: Duration::from_secs(5),
        in_flight: 1,
        effective_bytes: 300,
        resume: false,
        labels: Vec::new(),
        seed: 1,
    };
    runtime.block_on(async {
        let mut simulation = SimulatedFleet::start(plan).await.unwrap();
        let ignore_progress: ProgressCallback = Box::new(|_| {});
        simulation.run(None, &ignore_progress).await;
        simulation
    })
}

/// Checks that no agent lost its connection, was rejected or was assigned a new UID.
fn assert_undisturbed(summary: &SimulationSummary) {
    let faults = [
        summary.connections_lost,
        summary.connects_failed,
        summary.connects_refused,
        summary.messages_undecodable,
        summary.replies_refusing,
        summary.renamed,
    ];
    assert_eq!(faults, [0; 6], "{summary:?}");
}

/// Waits until the clients have made this number of additional changes.
fn wait_for_more_writes(writes: &WriteLoad, count: u64) {
    let goal = writes.done.load(Ordering::Relaxed) + count;
    let what = "more writes";
    eventually(what, 4 * TIMEOUT, || {
        (writes.done.load(Ordering::Relaxed) >= goal || writes.stop.load(Ordering::Relaxed)).then_some(())
    });
}

#[test]
fn nodes_join_by_a_snapshot_while_clients_are_active() {
    let mut cluster = Cluster::one_with(&SETTINGS);
    let runtime = Runtime::new().unwrap();
    let simulation = start_agents(&runtime, cluster.node(1).opamp_addr);
    let writes = WriteLoad::default();
    let (url, token) = (cluster.node(1).admin_url.clone(), cluster.node(1).token.clone());
    thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| {
                let (writes, url, token) = (&writes, &url, &token);
                scope.spawn(move || writes.write(url, token, writer))
            })
            .collect();
        let guard = StopOnDrop(&writes);
        wait_for_more_writes(&writes, WRITES);
        cluster.join_two();
        wait_for_more_writes(&writes, WRITES / 10);
        drop(guard);
        for writer in writers {
            writer.join().unwrap();
        }
    });
    for slot in [2, 3] {
        eventually("the node has received a snapshot", TIMEOUT, || {
            let log = cluster.node(slot).log();
            log.contains("a snapshot was installed").then_some(())
        });
    }
    assert_undisturbed(&simulation.summary());
    let last = cluster.get(1, "/cluster?consistent=true")["applied_index"].clone();
    let last = last.as_u64().unwrap();
    let groups = cluster.get(1, "/groups?limit=1000")["items"].clone();
    for slot in [2, 3] {
        cluster.until(slot, "/cluster", "the node has everything", |view| {
            (view["applied_index"].as_u64()? >= last).then_some(())
        });
        assert_eq!(cluster.get(slot, "/groups?limit=1000")["items"], groups);
        let agents = &cluster.get(slot, "/agents?limit=1000")["items"];
        assert_eq!(agents.as_array().map(Vec::len), Some(AGENTS));
    }
    assert_undisturbed(&runtime.block_on(simulation.stop()));
}

/// Stops the clients when it is dropped. Otherwise a failed test would wait for them forever.
struct StopOnDrop<'a>(&'a WriteLoad);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop.store(true, Ordering::Relaxed);
    }
}
