//! Maintains this node's liveness lease and epoch. The node must renew the lease to remain the owner of its agents. The
//! epoch grows each time the node registers with the cluster.
//!
//! One lease covers all agents of a node, and is renewed four times per TTL. The node measures the TTL on its monotonic
//! clock (boot time), starting before it sends the renewal. It therefore stops sending offers and deliveries before
//! the cluster considers the lease expired. A node that was declared dead registers a new epoch and reclaims its
//! connected agents.
//!
//! Reclaiming costs a claim for each agent, so a node must not lose its lease merely because it is busy. The renewals
//! therefore run on the Raft runtime, and leave all work that grows with the number of agents to the node's *main*
//! runtime.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::Tasks;
use ampora_cluster::origin;
use ampora_fleet::proposal::{Origin, RegisterNode};
use ampora_fleet::state::Fleet;
use ampora_ids::{Epoch, NodeId};
use ampora_raft::{Consensus, ProposeError, RaftStatus};
use ampora_time::BootTime;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{Owner, claims};
use crate::node::LocalNode;
use crate::node::liveness::NEVER_EXPIRES;

/// The number of renewals per TTL. Three in a row may be lost.
const RENEWALS_PER_TTL: u32 = 4;

/// The minimum timeout of a renewal. The leader commits renewals only twice a second.
const RENEWAL_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The delay after a failed renewal or registration.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// How long renewals continue while the main runtime runs no task. After that, the lease is left to expire, so that
/// other nodes take over this node's singleton tasks.
const STALL_MAX: Duration = Duration::from_secs(60);

/// Renews this node's lease through the leader.
pub trait LeaseRenewer: Send + Sync + 'static {
    /// Renews the lease once. Returns `false` if the epoch has ended.
    ///
    /// # Errors
    /// Fails if the leader is unknown or does not answer.
    fn renew(&self, epoch: Epoch) -> BoxFuture<'_, Result<bool, ProposeError>>;
}

impl LeaseRenewer for Consensus {
    fn renew(&self, epoch: Epoch) -> BoxFuture<'_, Result<bool, ProposeError>> {
        Box::pin(Consensus::renew(self, epoch))
    }
}

/// The result of checking the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseCheck {
    /// The epoch is not known to have ended.
    Current,
    /// The fleet has ended the epoch.
    Fenced,
}

fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Whether `node` is the only member and the only registered node.
fn is_alone(status: &RaftStatus, fleet: &Fleet, node: NodeId) -> bool {
    let members = status.voters.iter().chain(&status.learners);
    members.copied().all(|member| member == node) && fleet.nodes().all(|record| record.id == node)
}

/// Whether the epoch has ended. An ended epoch never resumes, so `true` is reliable even if this node's copy of the
/// fleet is outdated.
fn has_epoch_ended(fleet: &Fleet, node: NodeId, epoch: Epoch) -> bool {
    fleet.node(node).is_some_and(|record| record.epoch > epoch || (record.epoch == epoch && !record.live))
}

/// Runs `work` on the main runtime. It is aborted if the caller is dropped, and a panic in it propagates to the caller.
async fn run_on(main: &Handle, work: impl Future<Output = ()> + Send + 'static) {
    let result = AbortOnDropHandle::new(Tasks::new().spawn_critical_on(main, "lease renewal", work)).await;
    if let Err(Ok(panic)) = result.map_err(JoinError::try_into_panic) {
        std::panic::resume_unwind(panic);
    }
}

/// An empty task on the main runtime. Whether it finishes distinguishes a busy node from one that hangs.
struct Watchdog {
    task: JoinHandle<()>,
    spawned_at: BootTime,
}

impl Watchdog {
    fn new(main: &Handle, now: BootTime) -> Self {
        Self { task: Tasks::new().spawn_on(main, async {}), spawned_at: now }
    }

    /// Waits for the main runtime if it has stalled for [`STALL_MAX`].
    async fn check(&mut self, main: &Handle, now: BootTime) {
        if !self.task.is_finished() {
            if now.ms_since(self.spawned_at) < to_millis(STALL_MAX) {
                return;
            }
            tracing::warn!("the tasks of this node hang, so it stops renewing its liveness lease");
            drop((&mut self.task).await);
        }
        *self = Self::new(main, now);
    }
}

/// Renews the lease until `stop` is cancelled. `main` is the runtime of the node's singleton tasks.
pub async fn drive(owner: Arc<Owner>, main: Handle, stop: CancellationToken) {
    let mut could_act = false;
    let mut watchdog = Watchdog::new(&main, owner.node.clock.boot_time());
    loop {
        if stop.run_until_cancelled(watchdog.check(&main, owner.node.clock.boot_time())).await.is_none() {
            return;
        }
        let previous_expiry = owner.node.liveness.valid_until();
        let lease_check = tokio::select! {
            lease_check = check_lease(&owner) => lease_check,
            () = stop.cancelled() => return,
        };
        // If the lease is valid now, but its previous expiry has passed, the renewal came late. Treat that as losing
        // and regaining the lease, so that the work deferred in between is resumed.
        // The same holds if the node was alone until now, because its lease was then invalid until the renewal.
        let has_gap = match previous_expiry {
            NEVER_EXPIRES => !owner.node.liveness.is_alone(),
            expiry => owner.node.clock.boot_time() >= expiry,
        };
        could_act &= !(owner.node.may_act() && has_gap);
        let pause = match lease_check {
            LeaseCheck::Current => owner.node.liveness.ttl / RENEWALS_PER_TTL,
            LeaseCheck::Fenced => {
                tokio::select! {
                    () = start_new_epoch(&owner, &main) => {}
                    () = stop.cancelled() => return,
                }
                // The loss of the lease has already been logged.
                could_act = false;
                Duration::ZERO
            }
        };
        could_act = handle_lease_change(&owner.node, could_act);
        let until = owner.node.liveness.valid_until();
        // Retry quickly while there is no valid lease.
        let pause = if could_act { pause } else { pause.min(RETRY_DELAY) };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = owner.node.liveness.next_recheck() => {}
            () = owner.node.changes.next_nodes() => {}
            () = wait_for_expiry(&owner.node, until), if could_act => {}
            () = stop.cancelled() => return,
        }
    }
}

/// Waits until the boot time reaches `until`.
async fn wait_for_expiry(node: &LocalNode, until: BootTime) {
    loop {
        let left_ms = until.ms_since(node.clock.boot_time());
        if left_ms == 0 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(left_ms)).await;
    }
}

/// Logs the loss of the lease, or wakes deferred work when it is regained. Returns whether the node
/// may act.
fn handle_lease_change(node: &LocalNode, could_act: bool) -> bool {
    let can_act = node.may_act();
    match (could_act, can_act) {
        (false, true) => node.changes.check_all(),
        (true, false) => tracing::warn!(
            epoch = node.liveness.epoch().0,
            "cannot renew the liveness lease without a quorum: agents are acknowledged, but get no offers"
        ),
        (true, true) | (false, false) => {}
    }
    can_act
}

/// Checks whether the epoch has ended and, if not, tries once to renew the lease. A standalone node needs no renewal.
async fn check_lease(owner: &Owner) -> LeaseCheck {
    let liveness = &owner.node.liveness;
    {
        let view = owner.node.consensus.view();
        if has_epoch_ended(&view.fleet, owner.node.id, liveness.epoch()) {
            return LeaseCheck::Fenced;
        }
        if is_alone(&owner.node.consensus.status(), &view.fleet, owner.node.id) {
            liveness.set_alone();
            return LeaseCheck::Current;
        }
        if liveness.is_alone() {
            // Another node has joined, so a real lease is required.
            liveness.invalidate();
        }
    }
    let epoch = liveness.epoch();
    let renewal_start = liveness.start_renewal(owner.node.clock.boot_time());
    match renew(owner, epoch).await {
        Some(true) => {
            // A leader with a different configuration may grant a shorter TTL.
            let view = owner.node.consensus.view();
            let granted = view.fleet.liveness(owner.node.id);
            let granted_ms = granted.map(|granted| granted.ttl_ms).filter(|ms| *ms > 0);
            let ttl_ms = to_millis(liveness.ttl);
            liveness.record_renewal(renewal_start, granted_ms.unwrap_or(ttl_ms).min(ttl_ms));
            LeaseCheck::Current
        }
        Some(false) => LeaseCheck::Fenced,
        None => LeaseCheck::Current,
    }
}

/// Tries once to renew the lease. Returns whether the epoch goes on, or `None` if the leader gave no answer.
async fn renew(owner: &Owner, epoch: Epoch) -> Option<bool> {
    let timeout = (owner.node.liveness.ttl / RENEWALS_PER_TTL).max(RENEWAL_TIMEOUT_MIN);
    let answer = tokio::time::timeout(timeout, owner.renewals.renew(epoch)).await.ok()?;
    answer.inspect_err(|error| tracing::debug!(%error, "cannot renew the liveness lease")).ok()
}

/// Registers a new epoch, discards the work of the old one, and reclaims all connected agents.
async fn start_new_epoch(owner: &Arc<Owner>, main: &Handle) {
    let ended_epoch = owner.node.liveness.epoch();
    tracing::warn!(epoch = ended_epoch.0, "this node was declared dead; registering a new epoch");
    owner.node.liveness.invalidate();
    let reports = owner.reports.clone();
    run_on(main, async move { reports.batches.suspend() }).await;
    // Idempotent, so that a late retry cannot end the epoch that an earlier attempt registered.
    let origin = origin::of_node_idempotent(owner.node.id, owner.node.entropy.bytes());
    let epoch = loop {
        if let Some(epoch) = register(&owner.node.consensus, owner.node.id, &origin).await {
            break epoch;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };
    let mut entering = Box::pin(run_on(main, enter_epoch(owner.clone(), epoch)));
    tokio::select! {
        biased;
        () = &mut entering => {}
        _ = tokio::time::timeout(STALL_MAX, keep_alive(owner, epoch)) => entering.await,
    }
}

/// Keeps renewing the lease of a new epoch, without letting this node act in it yet. Never returns.
async fn keep_alive(owner: &Owner, epoch: Epoch) {
    loop {
        tokio::time::sleep(owner.node.liveness.ttl / RENEWALS_PER_TTL).await;
        renew(owner, epoch).await;
    }
}

/// Moves all agents to a newly registered epoch, which can take longer than its first lease lasts.
async fn enter_epoch(owner: Arc<Owner>, epoch: Epoch) {
    // Set the epoch first, so that claims granted in the old epoch are rejected from now on. Then end the sessions that
    // were already granted.
    owner.node.liveness.set_epoch(epoch);
    claims::clear_fences(&owner).await;
    let agents_with_lost_reports = owner.reports.batches.resume(epoch);
    owner.sessions.request_full_states(agents_with_lost_reports);
    tracing::info!(epoch = epoch.0, "registered a new epoch");
    owner.node.tasks.spawn_critical("session claim", claims::reclaim_all(owner.clone()));
}

/// Tries to register a new epoch.
async fn register(consensus: &Consensus, node: NodeId, origin: &Origin) -> Option<Epoch> {
    let record = consensus.view().fleet.node(node).cloned();
    let Some(record) = record else {
        tracing::debug!("this node was removed from the cluster");
        return None;
    };
    let proposal = RegisterNode {
        node,
        name: record.name.clone(),
        version: record.version.clone(),
        opamp_address: record.opamp_address.clone(),
        admin_address: record.admin_address.clone(),
    };
    match consensus.propose(origin.clone(), proposal).await {
        Ok(Ok(registration)) => Some(registration.epoch),
        Ok(Err(rejection)) => {
            tracing::debug!(%rejection, "the new epoch was rejected");
            None
        }
        Err(error) => {
            tracing::debug!(%error, "cannot commit a new epoch");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use ampora_fleet::proposal::Proposal;
    use futures_util::FutureExt as _;
    use tokio::runtime::{Builder, Runtime};

    use super::*;
    use crate::node::changes::AgentSet;
    use crate::testing::{TTL, TestNodes, run, until};

    /// Takes the pending changes, and returns whether they ask for a check of all agents.
    fn take_full_check(node: &LocalNode) -> bool {
        let changes = node.changes.next_desired().now_or_never();
        changes.is_some_and(|changes| changes.agents == AgentSet::All)
    }

    /// Returns a runtime that runs its tasks only during [`take_turn`].
    fn stalled_runtime() -> Runtime {
        Builder::new_current_thread().enable_all().build().unwrap()
    }

    fn take_turn(runtime: &Runtime) {
        std::thread::scope(|scope| drop(scope.spawn(|| runtime.block_on(tokio::task::yield_now()))));
    }

    #[test]
    fn renewals_outlast_a_busy_main_runtime_but_not_one_that_hangs() {
        let main = stalled_runtime();
        let mut watchdog = Watchdog::new(main.handle(), BootTime::ZERO);
        let mut may_renew = |ms| watchdog.check(main.handle(), BootTime::from_ms(ms)).now_or_never().is_some();
        assert!(may_renew(30_000) && may_renew(59_999) && !may_renew(60_000));
        take_turn(&main);
        assert!(may_renew(70_000) && may_renew(129_999) && !may_renew(130_000));
    }

    #[test]
    fn a_new_epoch_is_kept_alive_but_not_used_until_the_agents_have_entered_it() {
        let main = stalled_runtime();
        run(async {
            let nodes = TestNodes::start(2).await;
            let server = nodes.node(2);
            nodes.expire_lease(2).await;
            let ended = server.node.liveness.epoch();
            let mut starting = Box::pin(start_new_epoch(&server.owner, main.handle()));
            assert!((&mut starting).now_or_never().is_none());
            take_turn(&main);
            let renewed = async {
                until(|| nodes.consensus.view().fleet.node(NodeId(2)).unwrap().epoch > ended).await;
                let lease = || format!("{:?}", nodes.consensus.view().fleet.liveness(NodeId(2)));
                let first = lease();
                until(|| lease() != first).await;
            };
            tokio::select! {
                () = &mut starting => panic!("the main runtime has not had its turn"),
                () = renewed => assert!(!server.node.may_act()),
            }
            take_turn(&main);
            starting.await;
            assert!(server.node.liveness.epoch() > ended);
        });
    }

    #[test]
    fn deferred_work_resumes_after_the_first_peer_joins() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let server = nodes.node(1);
            nodes.freeze_clock();
            // Stop the reconciler, so that only this test takes the changes.
            server.node.tasks.stop();
            assert!(server.node.tasks.finished(TTL).await);
            // The renewal task asks for one check when it starts. Restart it, in order to take exactly that check.
            nodes.stop_renewals(1).await;
            take_full_check(&server.node);
            nodes.resume_renewals(1);
            until(|| take_full_check(&server.node)).await;
            assert!(server.node.liveness.is_alone());

            let register = Proposal::RegisterNode(RegisterNode {
                node: NodeId(2),
                name: "node-2".into(),
                version: "1".into(),
                opamp_address: "a:1".into(),
                admin_address: "a:2".into(),
            });
            nodes.propose(register).await;
            until(|| take_full_check(&server.node)).await;
            assert!(server.node.may_act() && !server.node.liveness.is_alone());
        });
    }
}
