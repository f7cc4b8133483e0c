//! Withholds a revision from the teams for which a rollout has stopped it, in a group with agents of several teams.

use std::sync::Arc;

use ampora_ids::RevisionSpecId;
use ampora_text::truncate_bytes;

use crate::records::{AgentRecord, AuditAction, Group, RevisionSpecRef, Rollout, StoppedTeam};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::{STOP_REASON_BYTES_MAX, STOPPED_TEAMS_MAX};

impl Fleet {
    /// Returns the record that withholds a revision of a group from a member, because of the member's team.
    pub fn stop_for(&self, group: &Group, agent: &AgentRecord, spec: RevisionSpecId) -> Option<&StoppedTeam> {
        self.rollouts.get_own_or_teamless(&group.rollout?)?.stop_of(agent.team(), spec)
    }

    /// Returns the teams that do not get the revision which is assigned to a group.
    pub fn teams_left_out(&self, group: &Group) -> impl Iterator<Item = &StoppedTeam> + use<'_> {
        let assigned = group.assigned.as_ref().map(|assigned| assigned.id);
        self.stopped_teams(group).iter().filter(move |stop| Some(stop.spec) == assigned)
    }

    /// Returns the revision that a stopped team runs instead.
    pub fn spec_kept_by(&self, stop: &StoppedTeam) -> Option<&RevisionSpecRef> {
        Some(&self.revision_spec(stop.kept?)?.reference)
    }

    /// Iterates over the assigned and the settled revision of a group, and over those that stopped teams run instead.
    pub(in crate::state) fn running_specs<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a RevisionSpecRef> {
        let own = group.assigned.iter().chain(&group.settled);
        own.flat_map(move |spec| {
            let stops = self.stopped_teams(group).iter().filter(move |stop| stop.spec == spec.id);
            [spec].into_iter().chain(stops.filter_map(move |stop| self.spec_kept_by(stop)))
        })
    }

    pub(in crate::state) fn stopped_teams(&self, group: &Group) -> &[StoppedTeam] {
        group.rollout.and_then(|id| self.rollout(id)).map_or(&[], |latest| &latest.stopped_teams)
    }

    /// Returns `true` if a group depends on a rollout to know which teams do not get its revisions.
    pub(super) fn keeps_teams_out(&self, rollout: &Rollout) -> bool {
        !rollout.stopped_teams.is_empty() && self.groups.values().any(|group| group.rollout == Some(rollout.id))
    }

    /// Ends the offers to a team. If the team is stopped already but not rolled back, the new stop replaces the old
    /// one.
    pub(super) fn stop_team(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, stop: &StoppedTeam) {
        let spec = rollout.to.id;
        rollout
            .stopped_teams
            .retain(|earlier| earlier.is_returned || earlier.spec != spec || earlier.team != stop.team);
        let is_full = rollout.teams_left_out().count() >= STOPPED_TEAMS_MAX;
        if is_full || rollout.stop_of(stop.team.as_ref(), spec).is_some() {
            return;
        }
        let reason = truncate_bytes(&stop.reason, STOP_REASON_BYTES_MAX).into();
        let from = rollout.from.as_ref().map(|from| from.id).filter(|from| *from != spec);
        let kept =
            from.and_then(|from| rollout.stop_of(stop.team.as_ref(), from).map_or(Some(from), |earlier| earlier.kept));
        let stop = StoppedTeam { spec, reason, kept, ..stop.clone() };
        let detail = ("reason", Json::Text(stop.sentence()));
        self.record_rollout_event(cx, AuditAction::RolloutTeamStopped, &rollout, [detail]);
        rollout.stopped_teams.push(stop);
        // The data gate's verdict may be based on this team's agents, which no longer count.
        rollout.progress.data = None;
        self.put_rollout(cx, rollout);
    }
}

/// Returns the stopped teams that the new rollout of a group inherits from the `latest` one. Stops of the new revision
/// `to` are dropped if it `is_retried`, or if the group returns to it from another revision.
pub(in crate::state) fn inherited_stops(
    latest: &Rollout,
    group: &Group,
    to: RevisionSpecId,
    is_retried: bool,
) -> Vec<StoppedTeam> {
    let settled = group.settled.as_ref().map(|spec| spec.id);
    let previous = group.previous.as_ref().map(|spec| spec.id);
    let keeps_spec = settled == Some(to) || latest.is_active() && latest.to.id == to;
    let inherit = |stop: &StoppedTeam| {
        if stop.spec == to {
            (keeps_spec && !is_retried).then(|| stop.clone())
        } else {
            let is_kept = [settled, previous].contains(&Some(stop.spec));
            is_kept.then(|| StoppedTeam { reason: Arc::default(), ..stop.clone() })
        }
    };
    latest.stopped_teams.iter().filter_map(inherit).collect()
}
