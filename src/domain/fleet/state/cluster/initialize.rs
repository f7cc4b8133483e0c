//! `Initialize`: creates the fleet (the replicated state) by assigning its lineage.
//!
//! The lineage is a random id that identifies the cluster's log.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::HashKey;
use crate::state::context::Context;
use crate::state::{FIRST_LEVEL, Fleet};

/// Sets the lineage and the key of the cluster's hashes. Rejected if the lineage is already set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Initialize {
    /// Chosen at random by the first node.
    pub lineage: u128,
    /// Also chosen at random by the first node.
    pub hash_key: HashKey,
}

impl Command for Initialize {
    const PROPOSER: ProposerKind = ProposerKind::System;
    const LEVEL: u16 = 1;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let lineage = self.lineage;
        if fleet.meta.lineage != 0 {
            return Err(Rejection::AlreadyInitialized);
        }
        let meta = fleet.meta_mut();
        meta.lineage = lineage;
        meta.hash_key = self.hash_key;
        meta.feature_level = meta.feature_level.max(FIRST_LEVEL);
        meta.founded_at = cx.wall_time;
        Ok(())
    }
}
