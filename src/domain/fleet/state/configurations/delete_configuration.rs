//! `DeleteConfiguration`: removes a configuration that no group uses, oldest versions first.
//!
//! The name can be used again. Version numbers then start at 1.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::{Rejection, Removal};
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::retention::BODY_ROWS;

/// Removes a configuration that no group uses. Takes several entries if it has many versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteConfiguration {
    pub name: Arc<str>,
}

impl Command for DeleteConfiguration {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Removal;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Removal, Rejection> {
        let name = &self.name;
        let stored = fleet.configurations.get(name).cloned();
        let stored = stored.ok_or_else(|| Rejection::UnknownConfiguration(Arc::clone(name)))?;
        if let Some(group) =
            stored.versions.iter().find_map(|version| fleet.group_needing(&stored.reference_to(version))).cloned()
        {
            return Err(Rejection::ConfigurationInUse { configuration: Arc::clone(name), group });
        }
        let before = Json::object([
            ("newest", Json::from(stored.newest)),
            ("versions", Json::from(stored.versions.len() as u64)),
        ]);
        cx.audit_in(stored.team.as_ref(), AuditAction::ConfigurationDelete, name, before, Json::Null);
        let mut count = 0_usize;
        for version in &stored.versions {
            // One more row is needed for the configuration itself.
            if cx.rows_left() <= BODY_ROWS {
                break;
            }
            fleet.release_body(cx, version.hash);
            count += 1;
        }
        let more = count < stored.versions.len();
        if more {
            let mut remaining = Arc::unwrap_or_clone(stored);
            remaining.versions.drain(..count);
            fleet.put_configuration(cx, remaining);
        } else {
            fleet.remove_configuration(cx, name);
        }
        Ok(Removal { count: u32::try_from(count).unwrap_or(u32::MAX), more })
    }
}
