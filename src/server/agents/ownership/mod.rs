//! Takes and gives up the ownership of agents, and maintains the sessions that this node owns.
//!
//! Only one node owns an agent at a time. [`crate::sessions::ownership`] decides when this node claims and releases it,
//! and [`transitions`] and [`claims`] carry that out. [`renewal`] keeps the lease on which all sessions of the node
//! depend, and [`shedding`] sends the agents away if it stays lost. [`reconcile`] and [`timers`] update sessions when the
//! fleet changes or a deadline passes.

pub(crate) mod barred;
pub mod capacity;
pub mod claims;
pub mod reconcile;
pub mod renewal;
pub mod shedding;
pub mod takeovers;
pub mod timers;
pub mod transitions;

use std::sync::Arc;

use self::capacity::Capacity;
use self::renewal::LeaseRenewer;
use self::takeovers::Takeovers;
use crate::node::LocalNode;
use crate::offers::Offers;
use crate::reports::Reports;
use crate::sessions::Sessions;

/// This node as the owner of agents.
pub struct Owner {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) reports: Arc<Reports>,
    offers: Arc<Offers>,
    /// Renews the liveness lease.
    renewals: Arc<dyn LeaseRenewer>,
    /// Sessions recently taken from other nodes.
    pub(crate) takeovers: Takeovers,
    /// Disconnected agents that can be removed to make room for new ones.
    capacity: Capacity,
}

impl Owner {
    pub(crate) fn new(
        sessions: &Arc<Sessions>,
        reports: &Arc<Reports>,
        offers: &Arc<Offers>,
        renewals: Arc<dyn LeaseRenewer>,
    ) -> Self {
        Self {
            node: sessions.node.clone(),
            sessions: sessions.clone(),
            reports: reports.clone(),
            offers: offers.clone(),
            renewals,
            takeovers: Takeovers::default(),
            capacity: Capacity::default(),
        }
    }
}
