//! Keeps a release from the teams for which a rollout has stopped it, in a group of several teams.

use std::sync::Arc;

use ampora_ids::ReleaseId;
use ampora_text::truncate_bytes;

use crate::records::{AgentRecord, AuditAction, Group, ReleaseRef, Rollout, StoppedTeam};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::{STOP_REASON_BYTES_MAX, STOPPED_TEAMS_MAX};

impl Fleet {
    /// Returns the record that keeps a release of a group from a member, because of the member's team.
    pub fn stop_for(&self, group: &Group, agent: &AgentRecord, release: ReleaseId) -> Option<&StoppedTeam> {
        self.rollouts.follow(&group.rollout?)?.stop_of(agent.team(), release)
    }

    /// Returns the teams that do not get the release which is assigned to a group.
    pub fn teams_left_out(&self, group: &Group) -> impl Iterator<Item = &StoppedTeam> + use<'_> {
        let assigned = group.assigned.as_ref().map(|assigned| assigned.id);
        self.stopped_teams(group).iter().filter(move |stop| Some(stop.release) == assigned)
    }

    /// Returns the release that a stopped team runs instead.
    pub fn release_kept_by(&self, stop: &StoppedTeam) -> Option<&ReleaseRef> {
        Some(&self.release(stop.kept?)?.reference)
    }

    /// Iterates over the assigned and the settled release of a group, and over those that stopped teams run instead.
    pub(in crate::state) fn running_releases<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a ReleaseRef> {
        let own = group.assigned.iter().chain(&group.settled);
        own.flat_map(move |release| {
            let stops = self.stopped_teams(group).iter().filter(move |stop| stop.release == release.id);
            [release].into_iter().chain(stops.filter_map(move |stop| self.release_kept_by(stop)))
        })
    }

    pub(in crate::state) fn stopped_teams(&self, group: &Group) -> &[StoppedTeam] {
        group.rollout.and_then(|id| self.rollout(id)).map_or(&[], |latest| &latest.stopped_teams)
    }

    /// Returns `true` if a group depends on a rollout to know which teams do not get its releases.
    pub(super) fn keeps_teams_out(&self, rollout: &Rollout) -> bool {
        !rollout.stopped_teams.is_empty() && self.groups.values().any(|group| group.rollout == Some(rollout.id))
    }

    /// Ends the offers to a team. A team whose offers have ended can still be returned.
    pub(super) fn stop_team(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, stop: &StoppedTeam) {
        let release = rollout.to.id;
        rollout
            .stopped_teams
            .retain(|earlier| earlier.is_returned || earlier.release != release || earlier.team != stop.team);
        let is_full = rollout.teams_left_out().count() >= STOPPED_TEAMS_MAX;
        if is_full || rollout.stop_of(stop.team.as_ref(), release).is_some() {
            return;
        }
        let reason = truncate_bytes(&stop.reason, STOP_REASON_BYTES_MAX).into();
        let from = rollout.from.as_ref().map(|from| from.id).filter(|from| *from != release);
        let kept =
            from.and_then(|from| rollout.stop_of(stop.team.as_ref(), from).map_or(Some(from), |earlier| earlier.kept));
        let stop = StoppedTeam { release, reason, kept, ..stop.clone() };
        let detail = ("reason", Json::Text(stop.sentence()));
        self.record_rollout_event(cx, AuditAction::RolloutTeamStopped, &rollout, detail);
        rollout.stopped_teams.push(stop);
        // The verdict may be that of this team.
        rollout.progress.data = None;
        self.put_rollout(cx, rollout);
    }
}

/// Returns the stops that the new rollout of a group takes over from the `latest` one. The teams get another chance
/// with its release if that `is_retried`, or if the group returns to it.
pub(in crate::state) fn inherited_stops(
    latest: &Rollout,
    group: &Group,
    to: ReleaseId,
    is_retried: bool,
) -> Vec<StoppedTeam> {
    let [settled, previous] =
        [&group.settled, &group.previous].map(|reference| reference.as_ref().map(|release| release.id));
    let keeps_release = settled == Some(to) || latest.is_active() && latest.to.id == to;
    let inherit = |stop: &StoppedTeam| {
        if stop.release == to {
            (keeps_release && !is_retried).then(|| stop.clone())
        } else {
            let is_kept = [settled, previous].contains(&Some(stop.release));
            is_kept.then(|| StoppedTeam { reason: Arc::default(), ..stop.clone() })
        }
    };
    latest.stopped_teams.iter().filter_map(inherit).collect()
}
