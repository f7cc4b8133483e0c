//! Ensures that a group uses only configurations, parts and secrets that its team may use, whoever makes the change.

use std::sync::Arc;

use super::Rendered;
use crate::outcome::Rejection;
use crate::records::{ALL_TEAMS, Group};
use crate::state::context::Context;
use crate::state::limits::GROUP_TEAMS_MAX;
use crate::state::{Fleet, limit_reached};

impl Fleet {
    /// Keeps a new group from inheriting the rollout or the blocked revisions that another team has left under its
    /// name.
    pub(super) fn claim_name(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        team: Option<&Arc<str>>,
    ) -> Result<(), Rejection> {
        if self.open_rollout(name).is_some_and(|open| open.to.team.as_ref() != team) {
            return Err(Rejection::NameTaken(Arc::clone(name)));
        }
        if self.blocked_revisions(name).iter().any(|blocked| blocked.spec.team.as_ref() != team) {
            self.blocked_revisions.remove(cx, name);
        }
        Ok(())
    }

    /// Checks the teams that a group is to admit.
    pub(super) fn check_teams(&self, group: &Group, teams: &[Arc<str>]) -> Result<(), Rejection> {
        if group.team.is_some() && !teams.is_empty() {
            return Err(Rejection::GroupHasTeam(Arc::clone(&group.name)));
        } else if teams.len() > GROUP_TEAMS_MAX {
            return Err(limit_reached("teams of a group", GROUP_TEAMS_MAX));
        }
        let unknown = teams.iter().find(|team| ***team != *ALL_TEAMS && self.team(team).is_none());
        unknown.map_or(Ok(()), |team| Err(Rejection::UnknownTeam(Arc::clone(team))))
    }

    /// Checks that a group may use a configuration, its parts and the values of their secrets.
    pub(super) fn check_ingredients(
        &self,
        group: &Group,
        configuration: &Arc<str>,
        rendered: Option<&Rendered>,
    ) -> Result<(), Rejection> {
        let team = group.team.as_ref();
        self.check_usable(team, configuration)?;
        let Some(Rendered { base, parts, .. }) = rendered else {
            return Ok(());
        };
        parts.iter().try_for_each(|part| self.check_usable(team, &part.configuration))?;
        let mut secrets = parts.iter().map(|part| &part.source).chain([base]).flat_map(|source| &source.secrets);
        let foreign = secrets
            .find(|(_, id)| id.and_then(|id| self.secret_value(id)).is_some_and(|value| value.team != group.team));
        foreign.map_or(Ok(()), |(name, _)| Err(Rejection::UnknownSecret(Arc::clone(name))))
    }
}
