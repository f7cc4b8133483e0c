//! Decides when to offer an agent its packages. This module sees only the hash of the whole set of packages.
//!
//! An offer is made if the agent has reported another hash (C-222), and only once. It is repeated if the agent may lack
//! it: after a new connection or process, a repeated message, or the report of yet another hash. An agent tries a
//! failed package again only with a new offer (C-224), so the caller can also force an offer with `repeat_packages`.

use super::Session;
use crate::capabilities::agent::ACCEPTS_PACKAGES;
use crate::wire;

/// The desired, reported and offered hashes of all packages.
#[derive(Debug, Default)]
pub(super) struct PackageOffers {
    desired: Option<[u8; 32]>,
    reported: Option<[u8; 32]>,
    offered: Option<[u8; 32]>,
}

impl Session {
    /// Sets the hash of the packages that the agent should have. With `None`, it keeps those that it has (C-226).
    pub fn set_packages(&mut self, hash: Option<[u8; 32]>) {
        if hash.is_some() || self.packages.is_some() {
            self.packages.get_or_insert_default().desired = hash;
        }
    }

    /// Makes an offer due, although the agent has reported the desired hash.
    pub fn repeat_packages(&mut self) {
        if let Some(packages) = &mut self.packages {
            packages.reported = None;
            packages.offered = None;
        }
    }

    /// Notes that the last offer may not have reached the agent.
    pub(super) fn mark_packages_offer_lost(&mut self) {
        if let Some(packages) = &mut self.packages {
            packages.offered = None;
        }
    }

    pub(super) fn record_package_statuses(&mut self, statuses: &wire::PackageStatuses) {
        let reported = statuses.server_provided_all_packages_hash[..].try_into().ok();
        if reported.is_some() || self.packages.is_some() {
            let packages = self.packages.get_or_insert_default();
            if std::mem::replace(&mut packages.reported, reported) != reported && packages.offered != reported {
                packages.offered = None;
            }
        }
    }

    /// Returns the offer that is due, without its packages, and records it.
    pub(super) fn take_packages(&mut self) -> Option<Box<wire::PackagesAvailable>> {
        let packages = self.packages.as_mut()?;
        if self.capabilities & ACCEPTS_PACKAGES == 0 {
            return None;
        }
        let hash = packages.desired.filter(|hash| packages.offered.or(packages.reported) != Some(*hash))?;
        packages.offered = Some(hash);
        Some(Box::new(wire::PackagesAvailable { all_packages_hash: hash.to_vec().into(), ..Default::default() }))
    }
}
