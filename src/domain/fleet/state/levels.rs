//! Feature levels, which let two versions of the program share one Raft log during an upgrade.
//!
//! A version that changes how entries are encoded or applied adds a [`Feature`], and behaves in the new way only where
//! [`Fleet::supports`] allows it. An operator raises the level of the fleet once every node runs that version.

use std::sync::atomic::{AtomicBool, Ordering};

use super::Fleet;
use crate::proposal::Proposal;

/// The name of a feature level. A level includes all lower ones.
///
/// The code that handles the levels below a feature can be deleted once upgrades from those levels are no longer
/// supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// The formats and rules of version 0.5.0. Lower levels belong to versions whose formats this one cannot use.
    Base = 3,
    /// The level to which tests upgrade. No released program supports it; see [`Feature::enable_test_level`].
    TestOnly = 1000,
}

static HAS_TEST_LEVEL: AtomicBool = AtomicBool::new(false);

impl Feature {
    /// Returns the feature level: the number that records, files and messages contain.
    pub const fn level(self) -> u16 {
        self as u16
    }

    /// Returns the feature with this level, if this program knows it.
    pub fn with_level(level: u16) -> Option<Self> {
        [Self::Base, Self::TestOnly].into_iter().find(|feature| feature.level() == level)
    }

    /// Returns the first version of the program that supports the feature.
    pub fn first_version(self) -> &'static str {
        match self {
            Self::Base => "0.5.0",
            Self::TestOnly => "test",
        }
    }

    /// Returns the highest feature level that this process supports. `apply` must not depend on it.
    pub fn newest_level() -> u16 {
        if HAS_TEST_LEVEL.load(Ordering::Relaxed) { Self::TestOnly.level() } else { Self::Base.level() }
    }

    /// Makes this process support [`Self::TestOnly`], so that it can play the next version in a rolling upgrade.
    pub fn enable_test_level() {
        HAS_TEST_LEVEL.store(true, Ordering::Relaxed);
    }
}

/// A proposal needs a feature level that the fleet has not reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster is at feature level {current} and this needs {needed}: update every node, then run \
     `ampora cluster finalize-upgrade`"
)]
pub struct LevelNotReached {
    current: u16,
    needed: u16,
}

impl Fleet {
    /// Returns `true` if the fleet's level includes a feature, so that every node knows its records and rules.
    pub fn supports(&self, feature: Feature) -> bool {
        self.feature_level() >= feature.level()
    }

    fn feature_level(&self) -> u16 {
        // The stored level is 0 until the fleet is initialized.
        self.meta.feature_level.max(Feature::Base.level())
    }

    /// Returns the highest feature level that every member has announced; `None` for a node without peers.
    pub fn level_of_members(&self) -> Option<u16> {
        self.peers().map(|peer| peer.level).min()
    }

    /// Checks that every node can apply a proposal. Call this before the proposal enters the log.
    ///
    /// # Errors
    /// If the proposal, or one that it wraps, belongs to a higher level than the fleet's.
    pub fn check_level(&self, proposal: &Proposal) -> Result<(), LevelNotReached> {
        let current = self.feature_level();
        let needed = proposal.level();
        if needed > current { Err(LevelNotReached { current, needed }) } else { Ok(()) }
    }
}
