//! Tests of leases across nodes: mutual exclusion, lock delay, fencing and panics.

use std::sync::atomic::{AtomicU64, Ordering};

use ampora_agents::testing::{TTL, TestNodes, run, until};
use ampora_base::clock::SystemClock;
use ampora_base::tasks::RESTART_DELAY_MIN;
use ampora_fleet::proposal::{DrainNode, MarkDeliveries};
use ampora_ids::NodeId;
use parking_lot::Mutex;

use super::*;

/// The lock delay in these tests. It is longer than the lifetime of a lease that is not renewed.
const LOCK_DELAY: Duration = Duration::from_secs(5);

/// The successive holders of the lease, and the number of singleton tasks that ended.
#[derive(Default)]
struct Holders {
    guards: Mutex<Vec<(u64, LeaseGuard)>>,
    ended_tasks: AtomicU64,
}

impl Holders {
    fn nodes(&self) -> Vec<u64> {
        self.guards.lock().iter().map(|(node, _)| *node).collect()
    }

    fn last(&self) -> LeaseGuard {
        self.guards.lock().last().unwrap().1.clone()
    }
}

fn spawn_holder(node: &Arc<LocalNode>, holders: &Arc<Holders>, tasks: &Tasks) {
    let number = node.id.0;
    let holders = holders.clone();
    tasks.spawn(hold(node.clone(), "test", LOCK_DELAY, tasks.stopping(), move |lease| {
        holders.guards.lock().push((number, lease));
        let holders = holders.clone();
        async move {
            let _count_on_drop = CountOnDrop(&holders.ended_tasks);
            std::future::pending::<()>().await;
        }
    }));
}

/// Spawns a singleton task that panics as soon as `bad_input` is cancelled.
fn spawn_panicking_holder(node: &Arc<LocalNode>, holders: &Arc<Holders>, tasks: &Tasks, bad_input: &CancellationToken) {
    let number = node.id.0;
    let holders = holders.clone();
    let bad_input = bad_input.clone();
    spawn(tasks, node, TaskName::Rollout, "test", LOCK_DELAY, move |lease| {
        holders.guards.lock().push((number, lease));
        panic_on(bad_input.clone())
    });
}

async fn panic_on(bad_input: CancellationToken) {
    bad_input.cancelled().await;
    panic!("a bad input");
}

struct CountOnDrop<'a>(&'a AtomicU64);

impl Drop for CountOnDrop<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns a proposal that has no effect and is allowed under any lease.
fn no_op(node: u64, epoch: Epoch) -> Proposal {
    Proposal::MarkDeliveries(MarkDeliveries { node: NodeId(node), epoch, marks: Vec::new() })
}

#[test]
fn the_next_holder_waits_for_the_lock_delay_and_the_previous_one_is_fenced() {
    run(async {
        let nodes = TestNodes::start(2).await;
        nodes.freeze_clock();
        let holders = Arc::new(Holders::default());
        let tasks = Tasks::new();
        spawn_holder(&nodes.node(2).node, &holders, &tasks);
        until(|| holders.nodes() == [2]).await;
        spawn_holder(&nodes.node(1).node, &holders, &tasks);
        let old_lease = holders.last();
        let epoch = nodes.node(2).node.liveness.epoch();
        assert!(old_lease.submit(no_op(2, epoch)).await.is_ok());
        nodes.expire_lease(2).await;
        assert!(!old_lease.is_held(), "the holder should see the expiry locally");
        let view = nodes.consensus.view();
        let liveness = view.fleet.liveness(NodeId(2)).unwrap();
        let died_at = liveness.lost_at.unwrap();
        let delay_ms = u64::try_from(LOCK_DELAY.as_millis()).unwrap();
        let waited_ms = || nodes.consensus.fleet_time().ms_since(died_at);
        while waited_ms() < delay_ms {
            assert_eq!(holders.nodes(), [2], "after {} ms", waited_ms());
            // Slow down near the end of the delay, so that an early takeover has time to happen.
            let is_near_end = waited_ms() + 200 >= delay_ms;
            nodes.advance(if is_near_end { 20 } else { 200 });
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        // The clock stands still at the end of the delay.
        until(|| holders.nodes() == [2, 1]).await;
        // The previous holder is fenced regardless of its clock.
        let fence = old_lease.fence;
        let stale_proposal = no_op(1, nodes.node(1).node.liveness.epoch()).under_lease("test".into(), fence);
        let outcome = nodes.propose(stale_proposal).await;
        assert_eq!(outcome, Outcome::Rejected(Rejection::StaleLease("test".into())));
        nodes.resume_renewals(2);
        until(|| holders.ended_tasks.load(Ordering::Relaxed) == 1).await;
        let epoch = nodes.node(2).node.liveness.epoch();
        let refusal = old_lease.submit(no_op(2, epoch)).await.unwrap_err().to_string();
        assert!(refusal.starts_with("the lease test "), "{refusal}");
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}

#[test]
fn a_restarted_node_reacquires_its_lease_immediately() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let holders = Arc::new(Holders::default());
        let tasks = Tasks::new();
        spawn_holder(&nodes.node(2).node, &holders, &tasks);
        until(|| holders.nodes() == [2]).await;
        let old_lease = holders.last();
        nodes.expire_lease(2).await;
        nodes.resume_renewals(2);
        until(|| holders.nodes() == [2, 2]).await;
        assert!(holders.last().fence > old_lease.fence);
        assert!(!old_lease.is_held() && holders.last().is_held());
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}

#[test]
fn a_draining_node_releases_its_lease() {
    run(async {
        let nodes = TestNodes::start(2).await;
        let holders = Arc::new(Holders::default());
        let tasks = Tasks::new();
        spawn_holder(&nodes.node(2).node, &holders, &tasks);
        until(|| holders.nodes() == [2]).await;
        spawn_holder(&nodes.node(1).node, &holders, &tasks);
        let drain = Proposal::DrainNode(DrainNode { node: NodeId(2), epoch: nodes.node(2).node.liveness.epoch() });
        nodes.propose(drain).await;
        until(|| holders.nodes() == [2, 1]).await;
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}

#[test]
fn a_task_that_panics_leaves_its_lease_to_another_node() {
    run(async {
        let nodes = TestNodes::start(2).await;
        // No liveness lease and no lock delay can expire.
        nodes.freeze_clock();
        let holders = Arc::new(Holders::default());
        let tasks = Tasks::new();
        let bad_input = CancellationToken::new();
        spawn_panicking_holder(&nodes.node(2).node, &holders, &tasks, &bad_input);
        until(|| holders.nodes() == [2]).await;
        let old_lease = holders.last();
        spawn_holder(&nodes.node(1).node, &holders, &tasks);
        bad_input.cancel();
        until(|| holders.nodes().last() == Some(&1)).await;
        assert!(!old_lease.is_held() && holders.last().is_held());
        assert!(nodes.node(2).node.may_act(), "the node should keep serving its agents");
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}

#[test]
fn a_task_that_panics_gets_a_new_lease_only_after_its_backoff() {
    run(async {
        let nodes = TestNodes::start(1).await;
        let holders = Arc::new(Holders::default());
        let tasks = Tasks::new();
        let bad_input = CancellationToken::new();
        spawn_panicking_holder(&nodes.node(1).node, &holders, &tasks, &bad_input);
        until(|| holders.nodes() == [1]).await;
        let old_lease = holders.last();
        let panicked_at = SystemClock.micros();
        bad_input.cancel();
        until(|| holders.nodes().len() > 1).await;
        assert!(SystemClock.elapsed(panicked_at) >= RESTART_DELAY_MIN);
        assert!(holders.last().fence > old_lease.fence);
        tasks.stop();
        assert!(tasks.finished(TTL).await);
    });
}
