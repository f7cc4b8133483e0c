//! Tests what a real node does after a panic in one of its tasks.

use ampora_api_types::cluster::LIST_LEASES;
use ampora_test_kit::{Node, eventually, sample};

use crate::AMPORA;

const REASON: &str = "a test has asked for this panic";

/// The alert `AmporaTaskPanicked` fires when this series increases.
const ROLLOUT_PANICS: &str = r#"ampora_task_panics_total{task="rollout"}"#;

fn start_node() -> Node {
    AMPORA.under(&["env", "TEST_PANICS=1"]).start(&[])
}

fn trigger(node: &Node, file: &str) {
    std::fs::write(node.home().join(file), "").unwrap();
}

/// Waits until the lease of the rollout task has a higher fence than `earlier`, and returns that fence.
fn wait_for_rollout_lease(node: &Node, earlier: Option<u64>) -> u64 {
    eventually("the rollout task has a new lease", || {
        let leases = node.try_call(&LIST_LEASES.call()).ok()?.items;
        let lease = leases.into_iter().find(|lease| &*lease.name == "rollout")?;
        (Some(lease.fence) > earlier).then_some(lease.fence)
    })
}

#[test]
fn a_panic_in_a_critical_task_stops_the_node() {
    let node = start_node();
    trigger(&node, "panic-in-batches");
    assert_eq!(node.process.wait_for_exit().code(), Some(1));
    let log = node.log();
    assert!(log.contains("a critical task panicked: session batches, at ") && log.contains(REASON), "{log}");
}

#[test]
fn a_singleton_task_that_panics_releases_its_lease_is_counted_and_runs_again() {
    let node = start_node();
    let mut fence = wait_for_rollout_lease(&node, None);
    // Prometheus sees the first increase only if the series exists before it.
    assert_eq!(sample(&node.metrics(), ROLLOUT_PANICS), Some(0.0));
    // Only a task that runs again can panic a second time.
    for panics in [1.0, 2.0] {
        trigger(&node, "panic-in-rollout");
        // A node that acquires a lease which it still holds keeps the fence, so a higher one shows a release.
        fence = wait_for_rollout_lease(&node, Some(fence));
        eventually("the panic is counted", || sample(&node.metrics(), ROLLOUT_PANICS) == Some(panics));
    }
    node.wait_for_log("a background task panicked");
    node.wait_for_log(REASON);
    node.stop();
}
