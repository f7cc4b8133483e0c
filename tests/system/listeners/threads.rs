//! The threads for agents and for Raft. See `docs/adr/2026-12-26-runtimes.md`.

use std::fs;

use ampora_test_kit::{Agent, eventually};
use rustix::process::{getpriority_process, setpriority_process};

use crate::AMPORA;

/// The fields of `proc_pid_stat(5)` with the processor time in user mode, in clock ticks, and with the nice value.
const USER_TICKS: usize = 14;
const NICE: usize = 19;

/// Returns a field of each thread with this name.
fn fields(pid: u32, thread_name: &str, field: usize) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let values = threads.filter_map(|thread| {
        let stat = fs::read_to_string(thread.ok()?.path().join("stat")).ok()?;
        // The name is field 2.
        let (_, after_name) = stat.split_once(&format!("({thread_name}) "))?;
        after_name.split(' ').nth(field - 3)?.parse().ok()
    });
    values.collect()
}

/// Only a privileged process may lower a nice value. For any other, the log shows what the thread has asked for.
#[test]
fn the_raft_thread_takes_precedence_or_logs_the_refusal() {
    let ordinary = getpriority_process(None).unwrap();
    let wanted = ordinary - 10;
    let raise = move || setpriority_process(None, wanted).and_then(|()| getpriority_process(None));
    let permitted = std::thread::spawn(raise).join().unwrap();
    let node = AMPORA.start(&["log.level=debug", "log.format=json"]);
    if permitted.is_err() {
        let refusal = [r#""thread":"raft""#.to_owned(), format!(r#""nice":{wanted}"#)];
        eventually("the refusal", || node.log().lines().any(|line| refusal.iter().all(|field| line.contains(field))));
    }
    let lowest = |name| fields(node.process.pid(), name, NICE).into_iter().min();
    let expected = [permitted.unwrap_or(ordinary), ordinary].map(Some);
    eventually("the nice values", || ["raft", "opamp"].map(lowest) == expected);
}

#[test]
fn agents_are_served_by_threads_of_their_own() {
    let node = AMPORA.start(&[]);
    let mut agent = Agent::connected("busy", node.opamp_addr);
    // Idle threads never get this far.
    eventually("work on the threads for agents", || {
        for _ in 0..100 {
            agent.send_heartbeat();
        }
        fields(node.process.pid(), "opamp", USER_TICKS).iter().sum::<i32>() >= 5
    });
}
