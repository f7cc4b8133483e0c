//! `Initialize`: creates the fleet (the replicated state) by assigning its lineage.
//!
//! The lineage is a random id that identifies the cluster's Raft log.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::HashKey;
use crate::state::context::Context;
use crate::state::{Feature, Fleet};

/// Sets the lineage, the key of the cluster's hashes and the feature level. Rejected if the lineage is already set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Initialize {
    /// Chosen at random by the first node.
    pub lineage: u128,
    /// Also chosen at random by the first node.
    pub hash_key: HashKey,
    /// The highest feature level that the first node supports.
    pub feature_level: u16,
}

impl Default for Initialize {
    /// Uses the newest feature level, as a new cluster does.
    fn default() -> Self {
        Self { lineage: 0, hash_key: HashKey::default(), feature_level: Feature::newest_level() }
    }
}

impl Command for Initialize {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let lineage = self.lineage;
        if fleet.meta.lineage != 0 {
            return Err(Rejection::AlreadyInitialized);
        }
        let meta = fleet.meta_mut();
        meta.lineage = lineage;
        meta.hash_key = self.hash_key;
        meta.feature_level = meta.feature_level.max(self.feature_level);
        meta.founded_at = cx.wall_time;
        Ok(())
    }
}
