//! Tests restarting many agents with one command: it skips disconnected agents, works in batches, and stops after
//! failures.

use std::process::Stdio;

use ampora_test_kit::{Agent, Node, Output, Process, TIMEOUT, eventually, within};

use super::{CAPABLE, assert_contains, command_for, connect_agent, run_line};
use crate::AMPORA;

/// Restarts all agents. If `recover` is set, they report that they are healthy afterwards. Returns the command's result
/// and the number of restarts that the agents received.
fn restart_all(node: &Node, agents: &mut [Agent], recover: bool) -> (Output, usize) {
    let mut command = command_for(node, &["agents", "restart", "--selector", "*", "--yes"]);
    let command = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut restarts = 0;
    within(4 * TIMEOUT).until("the end of the restart", || {
        for agent in &mut *agents {
            if agent.send_heartbeat().command.is_some() {
                restarts += 1;
                agent.report_unhealthy("");
                agent.report_healthy();
                if !recover {
                    agent.report_unhealthy("");
                }
            }
        }
        command.exit_status()
    });
    (command.wait_for_output(), restarts)
}

#[test]
fn a_restart_skips_disconnected_agents_and_runs_in_batches() {
    let node = AMPORA.start(&[]);
    let mut agents: Vec<_> = (1..=12).map(|n| connect_agent(&node, n, CAPABLE)).collect();
    connect_agent(&node, 13, CAPABLE).leave();
    eventually("the disconnect", || {
        let dry_run = run_line(&node, "agents restart --selector * --dry-run").ok();
        dry_run.contains("skipped: 1 not connected")
    });
    let (result, restarts) = restart_all(&node, &mut agents, true);
    assert_contains(&result.ok(), &["12 succeeded", "1 not connected", "stage     2"]);
    assert_eq!(restarts, 12);
    let mut returned = connect_agent(&node, 13, CAPABLE);
    assert_eq!((returned.restarts, returned.send_heartbeat().command), (0, None));
}

#[test]
fn a_restart_stops_after_a_batch_that_stays_unhealthy() {
    let node = AMPORA.start(&["rollout.confirm_timeout_seconds=1"]);
    let mut agents: Vec<_> = (1..=12).map(|n| connect_agent(&node, n, CAPABLE)).collect();
    let (result, restarts) = restart_all(&node, &mut agents, false);
    assert_contains(&result.out, &["2 cancelled"]);
    assert_contains(&result.failed(1), &["were not healthy after the restart"]);
    assert_eq!(restarts, 10);
}
