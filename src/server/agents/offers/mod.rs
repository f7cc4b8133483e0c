//! Prepares the configurations, connection settings and deliveries that this node sends to its agents.
//!
//! [`desired`] tells a session which configuration its agent should run, and [`cache`] renders the files.
//! `own_telemetry`, `connection_settings` and `packages` add to a message. [`delivery`] passes dispatches to sessions.

pub mod agent_types;
pub(crate) mod bridges;
pub mod cache;
pub(crate) mod connection_settings;
pub(crate) mod credential;
pub mod delivery;
pub mod desired;
pub(crate) mod own_telemetry;
pub(crate) mod packages;
mod suitability;

use std::sync::{Arc, OnceLock};

use ampora_packages::PackageStore;
use std::sync::atomic::AtomicU16;

use self::agent_types::AgentTypes;
use self::cache::OfferCache;
use self::connection_settings::heartbeat_seconds;
use self::delivery::PendingMarks;
use self::delivery::accepted::AcceptedDispatches;
use crate::node::LocalNode;
use crate::sessions::Sessions;

/// The prepared offers of this node, and the progress of its deliveries.
#[derive(Debug)]
pub struct Offers {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) sessions: Arc<Sessions>,
    /// Encoded configurations.
    pub(crate) cache: OfferCache,
    pub(crate) suitability: suitability::Suitability,
    /// The heartbeat interval to offer, in seconds; 0 for none.
    heartbeat_seconds: AtomicU16,
    /// Agent types that have their own label value in the metric of applied offers.
    pub(crate) agent_types: AgentTypes,
    /// The files of packages, once the node has opened them.
    pub package_store: OnceLock<Arc<PackageStore>>,
    /// Delivery outcomes that are not committed yet.
    pub pending_marks: PendingMarks,
    /// Dispatches that this node accepted and whose deliveries it has not counted yet.
    pub accepted: AcceptedDispatches,
}

impl Offers {
    pub(crate) fn new(sessions: &Arc<Sessions>) -> Self {
        Self {
            node: sessions.node.clone(),
            sessions: sessions.clone(),
            cache: OfferCache::default(),
            suitability: Default::default(),
            heartbeat_seconds: heartbeat_seconds(&sessions.node.settings, 0).into(),
            agent_types: AgentTypes::default(),
            package_store: OnceLock::new(),
            pending_marks: PendingMarks::default(),
            accepted: AcceptedDispatches::default(),
        }
    }
}
