//! Tests restarting many agents with one command: it skips disconnected agents, works in batches, and stops after
//! failures.

use std::process::Stdio;

use super::agent::{Agent, CAPABLE};
use super::fleet::{TIMEOUT, connect_agent};
use super::{Background, CommandResult, assert_contains, command_for, run_line};
use crate::support::{Node, eventually, start};

/// Restarts all agents. If `recover` is set, they report that they are healthy afterwards. Returns the command's result
/// and the number of restarts that the agents received.
fn restart_all(node: &Node, agents: &mut [Agent], recover: bool) -> (CommandResult, usize) {
    let mut command = command_for(node, &["agents", "restart", "--selector", "*", "--yes"]);
    let mut command = Background::start(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut restarts = 0;
    eventually("the end of the restart", 4 * TIMEOUT, || {
        for agent in &mut *agents {
            if agent.poll().command.is_some() {
                restarts += 1;
                for is_healthy in [false, true, recover] {
                    agent.report_health(is_healthy);
                }
            }
        }
        command.try_wait()
    });
    (command.wait_for_result(), restarts)
}

#[test]
fn a_restart_skips_disconnected_agents_and_runs_in_batches() {
    let node = start(&[]);
    let mut agents: Vec<_> = (1..=12).map(|n| connect_agent(&node, n, CAPABLE)).collect();
    connect_agent(&node, 13, CAPABLE).leave();
    eventually("the disconnect", TIMEOUT, || {
        let dry_run = run_line(&node, "agents restart --selector * --dry-run").ok();
        dry_run.contains("skipped: 1 not connected").then_some(())
    });
    let (result, restarts) = restart_all(&node, &mut agents, true);
    assert_contains(&result.ok(), &["12 succeeded", "1 not connected", "batch       2"]);
    assert_eq!(restarts, 12);
    assert_eq!(connect_agent(&node, 13, CAPABLE).poll().command, None);
}

#[test]
fn a_restart_stops_after_a_batch_that_stays_unhealthy() {
    let node = start(&["--set", "rollout.confirm_timeout_seconds=1"]);
    let mut agents: Vec<_> = (1..=12).map(|n| connect_agent(&node, n, CAPABLE)).collect();
    let (result, restarts) = restart_all(&node, &mut agents, false);
    assert_contains(&result.out, &["2 cancelled"]);
    assert_contains(&result.failed(1), &["were not healthy after the restart"]);
    assert_eq!(restarts, 10);
}
