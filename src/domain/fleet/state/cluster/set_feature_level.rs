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
    const LEVEL: u16 = 1;
    type Output = ();

    /// Raises the feature level. Only the current nodes are checked here; a node that joins later is checked when it
    /// joins.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let level = self.level;
        let current = fleet.meta.feature_level;
        if level < current {
            return Err(Rejection::LevelTooLow { level, current });
        }
        let highest = fleet.supported_level();
        if level > highest && level > current {
            return Err(Rejection::LevelTooHigh { level, highest });
        }
        if level > current {
            let to_json = |level: u16| Json::from(u32::from(level));
            cx.audit(AuditAction::FeatureLevelSet, &level, to_json(current), to_json(level));
            let had_revisions = fleet.has_level_2();
            fleet.meta_mut().feature_level = level;
            if fleet.has_level_2() && !had_revisions {
                fleet.number_all_releases(cx);
            }
        }
        Ok(())
    }
}
