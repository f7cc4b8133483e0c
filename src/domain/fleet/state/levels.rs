//! Feature levels, which let two versions of the program share one log during an upgrade.
//!
//! A version that changes how entries are encoded or applied adds a level, and behaves in the new way only from that
//! level on. An operator raises the level of the fleet once every node supports it.

use super::Fleet;
use crate::proposal::Proposal;
use crate::records::FileRules;

/// The level of a new fleet, whatever version creates it. `SetFeatureLevel` raises it afterwards.
///
/// The value must not change, because later versions replay the first entry and must get the same result.
pub const FIRST_LEVEL: u16 = 1;

/// The level of version 0.4.0: gates that compare with a control, shares of teams, and the second rules for files.
const SECOND_LEVEL: u16 = 2;

/// The highest feature level that this version supports.
pub const FEATURE_LEVEL: u16 = SECOND_LEVEL;

/// Returns the first version of the program that supports a feature level, or `None` above [`FEATURE_LEVEL`].
pub const fn first_version(level: u16) -> Option<&'static str> {
    match level {
        ..=FIRST_LEVEL => Some("0.3.0"),
        SECOND_LEVEL => Some("0.4.0"),
        _ => None,
    }
}

const _: () = assert!(first_version(FEATURE_LEVEL).is_some());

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
    /// Returns `true` if every node knows the records and rules of feature level 2.
    pub fn has_level_2(&self) -> bool {
        self.meta.feature_level >= SECOND_LEVEL
    }

    /// Returns the newest rules for merging and filling in that every node knows.
    pub fn file_rules(&self) -> FileRules {
        if self.has_level_2() { FileRules::Second } else { FileRules::First }
    }

    /// The highest feature level that every node supports. A node without peers has only its own program to consider.
    pub fn supported_level(&self) -> u16 {
        self.peers().map(|peer| peer.level).min().unwrap_or(FEATURE_LEVEL)
    }

    /// Checks that every node can apply a proposal. Call this before the proposal enters the log.
    ///
    /// # Errors
    /// If the proposal, or one that it wraps, belongs to a higher level than the fleet's.
    pub fn check_level(&self, proposal: &Proposal) -> Result<(), LevelNotReached> {
        // The level is 0 until the fleet is initialized.
        let (current, needed) = (self.meta.feature_level.max(FIRST_LEVEL), proposal.level());
        if needed > current { Err(LevelNotReached { current, needed }) } else { Ok(()) }
    }
}
