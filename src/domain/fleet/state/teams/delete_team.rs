//! `DeleteTeam`: removes a team that has nothing left.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// The rows that must be left for the removal of one incident. Removing an open incident also queues notices.
const INCIDENT_REMOVAL_ROWS: usize = 9;

/// Removes a team that owns nothing any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteTeam {
    pub name: Arc<str>,
}

impl Command for DeleteTeam {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let name = &self.name;
        let team = fleet.team(name).ok_or_else(|| Rejection::UnknownTeam(Arc::clone(name)))?;
        if let Some(what) = first_owned_kind(fleet, name) {
            return Err(Rejection::TeamInUse(Arc::clone(name), what.into()));
        }
        cx.audit(AuditAction::TeamDelete, name, Json::from(&**team), Json::Null);
        fleet.teams.remove(cx, name);
        let blocked_revisions = fleet.blocked_revisions.values().filter(|row| row.team() == Some(name));
        for group in blocked_revisions.map(|row| Arc::clone(&row.group)).take(cx.rows_left()).collect::<Vec<_>>() {
            fleet.blocked_revisions.remove(cx, &group);
        }
        let incidents = fleet.incidents().filter(|incident| incident.alert.team.as_ref() == Some(name));
        for id in incidents.map(|incident| incident.id).collect::<Vec<_>>() {
            if cx.rows_left() >= INCIDENT_REMOVAL_ROWS {
                fleet.remove_incident(cx, id);
            }
        }
        Ok(())
    }
}

/// Names the first kind of object that the team still owns, and that a later team of the same name would inherit.
fn first_owned_kind(fleet: &Fleet, team: &Arc<str>) -> Option<&'static str> {
    let own = fleet.narrowed(team);
    let kinds = [
        ("agents", fleet.has_agents_in(team)),
        ("groups", own.groups(None).next().is_some()),
        ("configurations", own.configurations(None).any(|configuration| configuration.team.is_some())),
        ("secrets", own.secrets(None).next().is_some()),
        ("API tokens", own.tokens().next().is_some()),
        ("enrollment tokens", own.enrollment_tokens(None).next().is_some()),
        ("role bindings", own.role_bindings(None).next().is_some()),
        ("notifications", own.notifications(None).next().is_some()),
        ("enrollment rules", own.enrollment_rules(None).next().is_some()),
        ("policies", own.policies(None).any(|policy| policy.team.is_some())),
        ("sources", own.sources(None).next().is_some()),
        (
            "a place in the `admitted_teams` of a group",
            fleet.groups(None).any(|group| group.admitted_teams.contains(team)),
        ),
    ];
    kinds.into_iter().find(|(_, exists)| *exists).map(|(what, _)| what)
}
