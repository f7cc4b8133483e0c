//! The threads that serve agents. See `docs/adr/2026-12-26-runtimes.md`.

use std::fs;

use ampora_test_kit::{Agent, eventually};

use crate::AMPORA;

/// Returns the processor time, in clock ticks, that the threads with this name have spent in user mode.
fn user_ticks(pid: u32, thread_name: &str) -> u64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let ticks = threads.filter_map(|thread| {
        let stat = fs::read_to_string(thread.ok()?.path().join("stat")).ok()?;
        let (_, after_name) = stat.split_once(&format!("({thread_name}) "))?;
        // `utime` is field 14 of proc_pid_stat(5), and the name is field 2.
        after_name.split(' ').nth(11)?.parse::<u64>().ok()
    });
    ticks.sum()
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
        user_ticks(node.process.pid(), "opamp") >= 5
    });
}
