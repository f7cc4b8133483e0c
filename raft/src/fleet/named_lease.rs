//! `AcquireLease`, `ReleaseLease` and `UnderLease`: ensure that only one node performs a task at a time.
//!
//! A named lease needs no renewals of its own. It is valid until its holder releases it, restarts or dies. Each new
//! holder gets a *fence*: a number that is higher than all earlier ones. Proposals with an older fence are rejected.

use std::sync::Arc;

use super::context::{Context, check_length};
use super::limits::{KEY_BYTES_MAX, LEASES_MAX};
use super::{Fleet, limit_reached};
use crate::ids::{Epoch, Fence, NodeId};
use crate::mutants::{self, Mutant};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Proposal, ProposerKind};
use crate::records::Lease;

impl Fleet {
    pub(super) fn acquire_lease(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        (node, epoch): (NodeId, Epoch),
        lock_delay_ms: u64,
    ) -> Result<Outcome, Rejection> {
        check_length(name, KEY_BYTES_MAX, "name of a lease")?;
        if self.live_node(node, epoch).is_none() {
            return Err(Rejection::Fenced(epoch));
        }
        if self.is_draining(node) {
            return Err(Rejection::NodeDraining(node));
        }
        match self.lease(name) {
            None if self.leases.len() >= LEASES_MAX => {
                return Err(limit_reached("leases", LEASES_MAX));
            }
            None => {}
            Some(lease) if (lease.node, lease.epoch) == (node, epoch) => {
                return Ok(Outcome::Lease { fence: lease.fence });
            }
            // The node itself held the lease in an earlier epoch. That epoch is over, so there is no need to wait.
            Some(lease) if lease.node == node => {}
            Some(lease) if self.is_lease_held(lease) || cx.time_ms < lease.not_before_ms => {
                return Err(Rejection::LeaseBusy {
                    node: lease.node,
                    fence: lease.fence,
                });
            }
            Some(_) => {}
        }
        let fence = self.next_fence();
        let lease = Lease {
            name: Arc::clone(name),
            node,
            epoch,
            fence,
            not_before_ms: 0,
            acquired_ms: cx.time_ms,
            lock_delay_ms,
        };
        self.put_lease(cx, lease);
        Ok(Outcome::Lease { fence })
    }

    /// Releases a lease. Does nothing if the lease is no longer held with this fence.
    pub(super) fn release_lease(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        fence: Fence,
    ) -> Outcome {
        if self.holds(name, fence) {
            self.remove_lease(cx, name);
        }
        Outcome::Done
    }

    /// Applies `proposal` only if the lease is still held with this fence.
    pub(super) fn under_lease<'a>(
        &mut self,
        cx: &mut Context<'a>,
        name: &Arc<str>,
        fence: Fence,
        proposal: &'a Proposal,
    ) -> Result<Outcome, Rejection> {
        let is_nested = matches!(
            proposal,
            Proposal::ByOperator { .. } | Proposal::UnderLease { .. }
        );
        match proposal.proposer() {
            ProposerKind::System if !is_nested => {}
            ProposerKind::System | ProposerKind::Operator | ProposerKind::Preparation => {
                return Err(Rejection::NotUnderLease);
            }
        }
        if !self.holds(name, fence) && !mutants::is_active(Mutant::FenceIgnored) {
            return Err(Rejection::StaleLease(Arc::clone(name)));
        }
        self.perform(cx, proposal)
    }
}
