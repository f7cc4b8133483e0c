//! `AcquireLease`: acquires a named lease, which ensures that only one node performs a task at a time.
//!
//! A named lease needs no renewals of its own. It is valid until its holder releases it, restarts or dies. Each new
//! holder gets a *fence*: a number that is higher than all earlier ones. Proposals with an older fence are rejected.

use std::sync::Arc;

use ampora_ids::{Epoch, NodeId};
use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

use crate::outcome::{AcquiredLease, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::Lease;
use crate::state::context::{Context, check_length};
use crate::state::limits::{KEY_BYTES_MAX, LEASES_MAX};
use crate::state::{Fleet, limit_reached};

/// Acquires a named lease. If the node already holds it, the outcome contains the same fence again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcquireLease {
    /// The name of the lease, at most [`crate::state::limits::KEY_BYTES_MAX`] bytes.
    pub name: Arc<str>,
    /// The node that acquires it.
    pub node: NodeId,
    /// The node's epoch. The proposal is rejected unless this epoch is live.
    pub epoch: Epoch,
    /// How much fleet time must pass after the holder fails before another node can acquire the lease.
    pub lock_delay_ms: u64,
}

impl Command for AcquireLease {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = AcquiredLease;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<AcquiredLease, Rejection> {
        let Self { ref name, node, epoch, lock_delay_ms } = *self;
        check_length(name, KEY_BYTES_MAX, "name of a lease")?;
        if fleet.live_node(node, epoch).is_none() {
            return Err(Rejection::Fenced(epoch));
        }
        if fleet.is_draining(node) {
            return Err(Rejection::NodeDraining(node));
        }
        match fleet.lease(name) {
            None if fleet.leases.len() >= LEASES_MAX => {
                return Err(limit_reached("leases", LEASES_MAX));
            }
            None => {}
            Some(lease) if (lease.node, lease.epoch) == (node, epoch) => {
                return Ok(AcquiredLease { fence: lease.fence });
            }
            // The node itself held the lease in an earlier epoch. That epoch is over, so there is no need to wait.
            Some(lease) if lease.node == node => {}
            Some(lease) if fleet.is_lease_held(lease) || cx.fleet_time < lease.not_before => {
                return Err(Rejection::LeaseBusy { node: lease.node, fence: lease.fence });
            }
            Some(_) => {}
        }
        let fence = fleet.next_fence();
        let lease = Lease {
            name: Arc::clone(name),
            node,
            epoch,
            fence,
            not_before: FleetTime::ZERO,
            acquired_at: cx.fleet_time,
            lock_delay_ms,
        };
        fleet.put_lease(cx, lease);
        Ok(AcquiredLease { fence })
    }
}
