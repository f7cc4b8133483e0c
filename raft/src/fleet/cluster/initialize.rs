//! `Initialize`: creates the fleet (the replicated state) by assigning its lineage.
//!
//! The lineage is a random id that identifies the cluster's log. This module also defines the feature levels.

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, ProposerKind};

/// The highest feature level that this version supports.
///
/// - Level 2 adds joining nodes, liveness and leases.
/// - Level 3 adds operations on members.
/// - Level 4 is [`SAFETY_LEVEL`].
/// - Level 5 is [`SCALE_LEVEL`].
pub const FEATURE_LEVEL: u16 = SCALE_LEVEL;

/// From this level on, operators can promote and demote members, and the fleet remembers removed nodes.
pub const MEMBERS_LEVEL: u16 = 3;

/// From this level on, the log records digests of the fleet and the highest index that each member has confirmed.
///
/// In addition, at this level:
///
/// - Reading the secrets of a configuration leaves an audit record.
/// - Join tokens can be revoked.
/// - A node's claim of an agent contains the agent's first report.
/// - Agents that stay unhealthy with a version count as failures.
pub const SAFETY_LEVEL: u16 = 4;

/// From this level on, the log holds what large installations need, such as other regions and scheduled backups.
pub const SCALE_LEVEL: u16 = 5;

/// Returns the first version of the program that supports a feature level, or `None` above [`FEATURE_LEVEL`].
pub const fn first_version(level: u16) -> Option<&'static str> {
    match level {
        ..=SAFETY_LEVEL => Some("0.1.0"),
        SCALE_LEVEL => Some("0.2.0"),
        _ => None,
    }
}

const _: () = assert!(first_version(FEATURE_LEVEL).is_some());

/// The level of a new fleet, whatever version creates it. `SetFeatureLevel` raises it afterwards.
///
/// The value must not change, because later versions replay the first entry and must get the same result.
const FIRST_LEVEL: u16 = 1;

/// Sets the lineage: the random id of the cluster's log. Rejected if the lineage is already set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Initialize {
    /// Chosen at random by the first node.
    pub lineage: u128,
}

impl Command for Initialize {
    fn proposer(&self) -> ProposerKind {
        ProposerKind::System
    }

    fn level(&self) -> u16 {
        1
    }

    fn size(&self) -> usize {
        17
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Outcome, Rejection> {
        let lineage = self.lineage;
        if fleet.meta.lineage != 0 {
            return Err(Rejection::AlreadyFounded);
        }
        let meta = fleet.meta_mut();
        meta.lineage = lineage;
        meta.feature_level = meta.feature_level.max(FIRST_LEVEL);
        meta.founded_ms = cx.wall_ms;
        Ok(Outcome::Done)
    }
}
