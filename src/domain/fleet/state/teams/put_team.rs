//! `PutTeam`: creates a team, or changes its description.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Team};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{DETAIL_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX, TEAMS_MAX};
use crate::state::{Fleet, limit_reached};

/// Creates a team, or changes its description.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutTeam {
    pub name: Arc<str>,
    /// The description, at most 512 bytes; `None` keeps it.
    pub description: Option<Arc<str>>,
}

impl Command for PutTeam {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        check_length(&self.name, SERVER_LABEL_VALUE_BYTES_MAX, "name")?;
        let stored = fleet.team(&self.name).map(|stored| &**stored);
        let mut team = match stored {
            Some(stored) => stored.clone(),
            None if fleet.teams.len() >= TEAMS_MAX => return Err(limit_reached("teams", TEAMS_MAX)),
            None if has_leftover_records(fleet, &self.name) => {
                return Err(Rejection::TeamRemains(Arc::clone(&self.name)));
            }
            None => Team {
                name: Arc::clone(&self.name),
                description: Arc::default(),
                created_index: cx.index,
                created_at: cx.wall_time,
                created_by: Arc::clone(cx.actor),
                audit_after: fleet.audit().last,
            },
        };
        team.description = self.description.clone().unwrap_or(team.description);
        check_length(&team.description, DETAIL_BYTES_MAX, "description")?;
        if stored != Some(&team) {
            cx.audit_in(Some(&self.name), AuditAction::TeamPut, &self.name, Json::or_null(stored), Json::from(&team));
            fleet.teams.put(cx, Arc::clone(&self.name), team);
        }
        Ok(())
    }
}

/// Returns `true` if a deleted team with this name has left records that a new team would see.
fn has_leftover_records(fleet: &Fleet, name: &Arc<str>) -> bool {
    let own = fleet.narrowed(name);
    own.rollouts.values().next().is_some()
        || own.change_requests(None).next().is_some()
        || own.dispatches.values().next().is_some()
        || own.blocked_revisions.values().any(|row| row.team().is_some())
        || own.incidents().any(|incident| incident.alert.team.is_some())
}
