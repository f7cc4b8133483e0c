//! Teams, and the fleet as one of them sees it. See `docs/adr/2026-12-27-teams.md`.

pub(crate) mod delete_team;
mod permit;
pub(crate) mod put_team;

use std::sync::Arc;

use super::context::Context;
use super::dispatches::mark_deliveries::finished;
use super::{Fleet, limit_reached};
use crate::outcome::Rejection;
use crate::records::{AgentRecord, DeliveryState, Group, RolloutHistory, Team};

impl Fleet {
    /// Returns a view of the fleet with a team filter, in constant time. Every method of the view ignores the records
    /// that the team does not see, and an entry that is applied to it counts as made by that team. If this fleet
    /// already has a team filter, the view keeps that filter.
    #[must_use]
    pub fn narrowed(&self, team: &Arc<str>) -> Self {
        let mut fleet = self.clone();
        fleet.set_scope(self.scope().or(Some(team)).cloned());
        fleet
    }

    /// Returns the fleet without a team filter.
    pub(super) fn unfiltered(&self) -> Self {
        let mut fleet = self.clone();
        fleet.set_scope(None);
        fleet
    }

    /// Returns a group that agents of the team can be members of, even if it belongs to no team.
    pub fn own_or_teamless_group(&self, name: &Arc<str>) -> Option<&Arc<Group>> {
        self.groups.get_own_or_teamless(name)
    }

    /// Returns the team to which the fleet is [narrowed](Self::narrowed).
    pub fn scope(&self) -> Option<&Arc<str>> {
        self.teams.scope()
    }

    /// Returns the team with this name. With a team filter, other teams are hidden.
    pub fn team(&self, name: &str) -> Option<&Arc<Team>> {
        self.teams.get(name)
    }

    /// Iterates over the teams, sorted by name and starting after the name `after`.
    pub fn teams(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Team>> + use<'_> {
        self.teams.after(after.map(Arc::from))
    }

    /// Returns the team of a new object: the one that its proposal names, or else that of the proposer.
    pub(super) fn owner_of_new(
        &self,
        cx: &Context<'_>,
        named: Option<&Arc<str>>,
    ) -> Result<Option<Arc<str>>, Rejection> {
        let owner = named.or(cx.team);
        match owner.filter(|owner| self.team(owner).is_none() || cx.team.is_some_and(|own| own != *owner)) {
            Some(unknown) => Err(Rejection::UnknownTeam(Arc::clone(unknown))),
            None => Ok(owner.cloned()),
        }
    }

    /// Rejects the use of a configuration by a group of `team`, unless it is that team's or has no team.
    pub(super) fn check_usable(&self, team: Option<&Arc<str>>, configuration: &Arc<str>) -> Result<(), Rejection> {
        match self.configurations.get(configuration).and_then(|stored| stored.team.as_ref()) {
            Some(owner) if Some(owner) != team => Err(Rejection::UnknownConfiguration(Arc::clone(configuration))),
            Some(_) | None => Ok(()),
        }
    }

    /// Clears `has_foreign_files` once an agent that has changed its team runs a revision that it got after that
    /// change.
    pub(super) fn follow_foreign_files(&self, agent: &mut AgentRecord) {
        if agent.rollout_history.has_foreign_files
            && let Some(given) = agent.rollout_history.spec.and_then(|id| self.revision_specs.get(&id))
            && agent.stays_on(&given.reference)
        {
            Arc::make_mut(&mut agent.rollout_history).has_foreign_files = false;
        }
    }

    /// Cancels the deliveries that wait for an agent, but come from a team that it has left.
    pub(super) fn cancel_foreign_deliveries(
        &mut self,
        cx: &mut Context<'_>,
        agent: &AgentRecord,
    ) -> Result<(), Rejection> {
        let queued = self
            .queued_dispatches(agent.uid)
            .filter(|id| self.dispatch(*id).is_some_and(|dispatch| !dispatch.may_reach(agent)));
        let foreign: Vec<_> = queued.filter_map(|id| self.delivery(id, agent.uid)).cloned().collect();
        // Each cancellation changes the rows of the delivery and of its dispatch. One more row is needed for the agent.
        let max = cx.rows_left().saturating_sub(1) / 2;
        if foreign.len() > max {
            return Err(limit_reached("queued deliveries of an agent that changes its team", max));
        }
        for delivery in foreign {
            let cancelled = finished(&delivery, cx, DeliveryState::Cancelled);
            self.put_delivery(cx, cancelled);
        }
        Ok(())
    }
}

/// Rejects a write to the existing object `name`, unless the proposal or its proposer names that object's team. All
/// teams share one namespace, so a proposer without a team may intend a new object, and must not overwrite a team's
/// object by accident.
pub(super) fn check_same_team(
    cx: &Context<'_>,
    name: &Arc<str>,
    stored: Option<&Arc<str>>,
    named: Option<&Arc<str>>,
) -> Result<(), Rejection> {
    match (stored, named.or(cx.team)) {
        (stored, meant) if stored == meant => Ok(()),
        (Some(team), None) => Err(Rejection::TeamNotNamed(Arc::clone(name), Arc::clone(team))),
        (_, _) => Err(Rejection::TeamIsFixed(Arc::clone(name))),
    }
}

/// Resets the rollout history of an agent whose team differs from that in `before`, so that it cannot be rolled back to
/// a revision of its former team.
pub(super) fn reset_history_if_team_changed(cx: &Context<'_>, before: &AgentRecord, agent: &mut AgentRecord) {
    if before.team() != agent.team() {
        agent.rollout_history = Arc::new(RolloutHistory {
            is_unverified: before.rollout_history.is_unverified,
            has_unknown_files: before.rollout_history.has_unknown_files,
            has_foreign_files: before.config.sent_hash.is_some() || before.config.reported().is_some(),
            telemetry: before.rollout_history.telemetry.clone(),
            was_protected: before.rollout_history.was_protected,
            has_strayed: before.rollout_history.has_strayed,
            team_since: cx.wall_time,
            ..RolloutHistory::default()
        });
    }
}
