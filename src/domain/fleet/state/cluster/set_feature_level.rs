//! `SetFeatureLevel`: raises the feature level of the cluster.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Raises the feature level to one that every node supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetFeatureLevel {
    /// The new level, not lower than the current one.
    pub level: u16,
}

impl Command for SetFeatureLevel {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    /// Raises the feature level. Only the current members are checked here. A node that joins later is checked when it
    /// joins, and a node without peers checks its own program before it proposes.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let level = self.level;
        let current = fleet.meta.feature_level;
        if level < current {
            return Err(Rejection::LevelTooLow { level, current });
        }
        if let Some(highest) = fleet.level_of_members()
            && level > highest
            && level > current
        {
            return Err(Rejection::LevelTooHigh { level, highest });
        }
        if level > current {
            let to_json = |level: u16| Json::from(u32::from(level));
            cx.audit(AuditAction::FeatureLevelSet, &level, to_json(current), to_json(level));
            fleet.meta_mut().feature_level = level;
        }
        Ok(())
    }
}
