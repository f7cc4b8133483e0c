//! Tests for the nodes of a cluster: joining, liveness, leases and removal.

mod joining;
mod leases;
mod liveness;
mod members;
mod progress;

use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::*;
use crate::outcome::Rejection;
use crate::proposal::{AcquireLease, Tick};
use crate::records::{JoinToken, Peer};
use crate::state::Feature;

/// The duration of a liveness lease, in milliseconds.
const TTL_MS: u64 = 10_000;
/// The second node of the cluster; the first is `NODE`.
const SECOND: NodeId = NodeId(2);

fn rejected(rejection: Rejection) -> Outcome {
    Outcome::Rejected(rejection)
}

impl Log {
    /// Sets the fleet time of the following entries.
    fn at(&mut self, fleet_time: FleetTime) -> &mut Self {
        self.fleet_time = fleet_time;
        self
    }

    /// Creates two nodes that have registered once and hold liveness leases, at time 0.
    fn with_two_live_nodes() -> Self {
        let mut log = Self::with_node();
        log.register(SECOND);
        assert_eq!(log.tick(&[]), []);
        log
    }

    /// Applies a tick, the entry that renews and expires liveness leases. Returns the nodes whose renewals were
    /// rejected because their epoch has ended.
    fn tick(&mut self, renewals: &[(NodeId, Epoch)]) -> Vec<NodeId> {
        let ticked = self.outcome(Proposal::Tick(Tick { ttl_ms: TTL_MS, renewals: renewals.to_vec() }));
        match ticked {
            Outcome::Ticked { fenced } => fenced,
            other => panic!("{other:?}"),
        }
    }

    fn acquire(&mut self, name: &str, node: NodeId) -> Outcome {
        let epoch = self.fleet.node(node).map_or(Epoch(1), |node| node.epoch);
        self.outcome(Proposal::AcquireLease(AcquireLease { name: name.into(), node, epoch, lock_delay_ms: 5_000 }))
    }

    /// Acquires a lease and returns its fence. Panics if the request is rejected.
    fn acquire_ok(&mut self, name: &str, node: NodeId) -> Fence {
        match self.acquire(name, node) {
            Outcome::Lease { fence } => fence,
            other => panic!("{other:?}"),
        }
    }

    fn is_live(&self, node: NodeId) -> bool {
        self.fleet.node(node).unwrap().live
    }
}

/// Builds a join token whose hash repeats the first byte of `id`.
fn token(id: &str, max_uses: u32, expires_ms: u64) -> JoinToken {
    JoinToken {
        id: id.into(),
        hash: [id.as_bytes()[0]; 32],
        max_uses,
        expires_at: DeadlineTime::from_ms(expires_ms),
        created_at: WallTime::from_ms(3),
        created_by: "".into(),
        redeemed: Vec::new(),
    }
}

/// Builds a peer whose key repeats the byte `key`. In a join request, the id 0 lets the cluster choose the id.
fn peer(id: u64, key: u8) -> Peer {
    Peer { id: NodeId(id), key: [key; 32], address: "host:4322".into(), level: Feature::newest_level() }
}
