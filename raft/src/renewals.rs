//! Renews liveness leases, which every node must hold to count as alive.
//!
//! Each node sends its renewals to the leader. The leader combines them into one log entry, a *tick*, which also ends
//! overdue leases. A lease belongs to an *epoch*, a number that increases whenever the node registers.

use std::collections::BTreeMap;
use std::time::Duration;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::{Command, CommandResult, LeaderStart, Origin, Tick};
use ampora_ids::{Epoch, NodeId};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::handle::Consensus;
use crate::propose::unexpected_response;
use crate::wire::{ProposeError, RaftRequest, Request, Response};

/// The interval between entries with renewals.
const TICK_PERIOD: Duration = Duration::from_millis(500);

/// The grace period after an election, during which no lease expires. Renewals may have been sent to the previous
/// leader.
const GRACE_MS: u64 = 2_000;

/// The maximum number of renewals waiting for an entry: several for each possible member.
const PENDING_MAX: usize = 256;

/// How long a renewal waits for its entry.
const RENEW_DEADLINE: Duration = Duration::from_secs(5);

/// Renewals that wait for the next tick.
#[derive(Debug)]
pub(super) struct Renewals {
    /// This node.
    node: NodeId,
    /// How long a lease lasts after a renewal.
    pub(super) ttl_ms: u64,
    pending: Mutex<Vec<PendingRenewal>>,
}

#[derive(Debug)]
struct PendingRenewal {
    node: NodeId,
    epoch: Epoch,
    reply: oneshot::Sender<Result<bool, ProposeError>>,
}

impl Renewals {
    pub(super) fn new(node: NodeId, ttl: Duration) -> Self {
        Self { node, ttl_ms: u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX), pending: Mutex::default() }
    }

    /// Queues a renewal, and waits until a tick has renewed the lease. Returns `false` if the epoch is over.
    pub(super) async fn add(&self, node: NodeId, epoch: Epoch) -> Result<bool, ProposeError> {
        let (reply, renewed) = oneshot::channel();
        {
            let mut pending = self.pending.lock();
            if pending.len() >= PENDING_MAX {
                return Err(ProposeError::Overloaded);
            }
            pending.push(PendingRenewal { node, epoch, reply });
        }
        match tokio::time::timeout(RENEW_DEADLINE, renewed).await {
            Ok(Ok(renewed)) => renewed,
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        }
    }

    /// Takes the waiting renewals. Only each node's newest epoch is returned; older epochs are answered with `false`.
    fn take_newest(&self) -> Vec<PendingRenewal> {
        let pending = std::mem::take(&mut *self.pending.lock());
        let mut newest_epochs: BTreeMap<NodeId, Epoch> = BTreeMap::new();
        for renewal in &pending {
            let epoch = newest_epochs.entry(renewal.node).or_insert(renewal.epoch);
            *epoch = renewal.epoch.max(*epoch);
        }
        let is_newest = |renewal: &PendingRenewal| newest_epochs.get(&renewal.node) == Some(&renewal.epoch);
        let (newest, older): (Vec<_>, Vec<_>) = pending.into_iter().partition(is_newest);
        for renewal in older {
            drop(renewal.reply.send(Ok(false)));
        }
        newest
    }

    /// Fails all waiting renewals.
    fn fail_all(&self, error: &ProposeError) {
        for pending in self.pending.lock().drain(..) {
            drop(pending.reply.send(Err(error.clone())));
        }
    }
}

impl Consensus {
    /// Renews the liveness lease of this node. Returns `false` if its epoch is over.
    ///
    /// # Errors
    /// If no leader responds in time. It is then unknown whether the lease was renewed, and the caller must assume
    /// that it was not. A follower also gets an error if it has not heard from the leader for half a lease.
    pub async fn renew(&self, epoch: Epoch) -> Result<bool, ProposeError> {
        let status = self.status();
        // A node that can call the leader, but does not receive the log, would act on an outdated fleet for ever.
        let receives_log = self.ms_since_leader_message().is_some_and(|ms| ms <= self.renewals.ttl_ms / 2)
            || mutants::is_active(Mutant::LeaseWithoutLog);
        match status.leader {
            None => Err(ProposeError::not_leader(None)),
            Some(leader) if leader == status.node => self.renewals.add(leader, epoch).await,
            Some(leader) if !receives_log => Err(ProposeError::not_leader(Some(leader))),
            Some(leader) => {
                let request = RaftRequest(Request::Renew { epoch });
                let response = self.call(leader, request).await?;
                if let Response::Renewed(renewed) = response {
                    return renewed;
                }
                Err(unexpected_response(&response))
            }
        }
    }

    /// Proposes a tick with the waiting renewals twice a second while this node leads a cluster of several nodes.
    /// Never returns; drop the future to stop it.
    pub async fn drive_leases(self) {
        let mut period = tokio::time::interval(TICK_PERIOD);
        period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        // The term in which this leader has begun to handle renewals.
        let mut started_term = None;
        loop {
            period.tick().await;
            let status = self.status();
            if status.leader != Some(status.node) {
                started_term = None;
                self.renewals.fail_all(&ProposeError::not_leader(status.leader));
                continue;
            }
            if started_term != Some(status.term) {
                let start = LeaderStart { grace_ms: GRACE_MS };
                if self.uses_leases() && self.propose_as_leader(start).await.is_err() {
                    continue;
                }
                started_term = Some(status.term);
            }
            self.tick().await;
        }
    }

    /// Returns `true` if the cluster has several nodes. A single node's lease never expires, because no other
    /// node could take over.
    fn uses_leases(&self) -> bool {
        self.view.load().fleet.nodes().nth(1).is_some()
    }

    /// Answers the waiting renewals. Proposes a tick for them if the cluster uses leases.
    async fn tick(&self) {
        let pending = self.renewals.take_newest();
        if !self.uses_leases() {
            let fleet = &self.view.load().fleet;
            for renewal in pending {
                let live = fleet.node(renewal.node).is_some_and(|node| node.live && node.epoch == renewal.epoch);
                drop(renewal.reply.send(Ok(live)));
            }
            return;
        }
        let renewals = pending.iter().map(|renewal| (renewal.node, renewal.epoch)).collect();
        let proposal = Tick { ttl_ms: self.renewals.ttl_ms, renewals };
        let outcome = self.propose_as_leader(proposal).await;
        for renewal in pending {
            let result = match &outcome {
                Ok(Ok(tick)) => Ok(!tick.fenced.contains(&renewal.node)),
                Ok(Err(_)) => Err(ProposeError::OutcomeUnknown),
                Err(error) => Err(error.clone()),
            };
            drop(renewal.reply.send(result));
        }
    }

    /// Makes a proposal with this node as its actor. This node must be the leader.
    pub(super) async fn propose_as_leader<C: Command>(&self, command: C) -> Result<CommandResult<C>, ProposeError> {
        let origin = Origin {
            actor: format!("node:{}", self.renewals.node.0).into(),
            request_id: "".into(),
            idempotency: None,
            team: None,
            trace: None,
        };
        let committed = self.propose_locally(origin, command.into()).await?;
        Ok(committed.outcome.into_result())
    }
}
