//! Nodes join a busy cluster whose log no longer contains its first entries.
//!
//! They receive a snapshot, catch up and become voters, without any effect on clients.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use ampora_api_types::client::CallError;
use ampora_api_types::cluster::SHOW_CLUSTER;
use ampora_api_types::groups::LIST_GROUPS;
use ampora_test_kit::{Api, TIMEOUT, requests, within};
use serde_json::json;

use crate::AMPORA;
use crate::simulated::Fleet;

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
    fn write(&self, api: &Api, writer: u64) {
        let term = || api.cluster().term;
        let (mut number, mut known_term, mut refused) = (0, term(), None);
        while !self.stop.load(Ordering::Relaxed) {
            let group = number % GROUPS;
            let change = requests::selecting(&format!("load={number}"));
            match api.try_call(&requests::put_group(&format!("load-{writer}-{group}"), &change)) {
                Ok(_) => {}
                Err(CallError::Refused(problem)) if matches!(problem.status, 503 | 504) => {
                    refused = Some(problem);
                    continue;
                }
                Err(error) => panic!("write {number}: {error}"),
            }
            if let Some(refused) = refused.take() {
                let current_term = term();
                assert_ne!(
                    current_term, known_term,
                    "write {number}, rejected although the leader has not changed: {refused:?}"
                );
                known_term = current_term;
            }
            self.done.fetch_add(1, Ordering::Relaxed);
            number += 1;
        }
    }
}

/// Waits until the clients have made this number of additional changes.
fn wait_for_more_writes(writes: &WriteLoad, count: u64) {
    let goal = writes.done.load(Ordering::Relaxed) + count;
    within(4 * TIMEOUT)
        .until("more writes", || writes.done.load(Ordering::Relaxed) >= goal || writes.stop.load(Ordering::Relaxed));
}

#[test]
fn nodes_join_by_a_snapshot_while_clients_are_active() {
    let mut cluster = AMPORA.cluster_of_one(&SETTINGS);
    let fleet = Fleet::chatty(AGENTS, &cluster[1]);
    let writes = WriteLoad::default();
    let api = Api::clone(&cluster[1]);
    thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| {
                let (writes, api) = (&writes, &api);
                scope.spawn(move || writes.write(api, writer))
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
        cluster[slot].wait_for_log("a snapshot was installed");
    }
    let last = cluster[1].read(&SHOW_CLUSTER.call().consistent()).applied_index;
    let groups_at = |slot| json!(cluster[slot].read(&LIST_GROUPS.call().limit(1000)).items);
    let groups = groups_at(1);
    for slot in [2, 3] {
        cluster[slot].until_cluster("the node has everything", |view| view.applied_index >= last);
        assert_eq!(groups_at(slot), groups);
        assert_eq!(cluster[slot].agents().len(), AGENTS);
    }
    fleet.stop();
}

/// Stops the clients when it is dropped. Otherwise a failed test would wait for them forever.
struct StopOnDrop<'a>(&'a WriteLoad);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop.store(true, Ordering::Relaxed);
    }
}
