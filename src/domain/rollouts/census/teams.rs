//! Takes a separate census of each team, in a group that admits other teams.
//!
//! Each team is judged by its own agents. A team that was rolled back counts as one failed agent in the census of
//! another team, like the guests of one token.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::records::{Gate, Rollout, StoppedTeam};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::STAGE_NAMED_MAX;

use super::{Census, Voter};
use crate::status::AgentStatus;

/// The censuses of the teams of one rollout, while they are taken.
#[derive(Debug)]
pub(super) struct TeamCensuses {
    /// `None` if the teams are not judged apart.
    censuses: Option<BTreeMap<Option<Arc<str>>, Census>>,
    /// The teams that have a dedicated token.
    dedicated: BTreeSet<Option<Arc<str>>>,
}

impl TeamCensuses {
    pub(super) fn new(fleet: &Fleet, rollout: &Rollout, dedicated: BTreeSet<Option<Arc<str>>>) -> Self {
        let admits_teams = fleet.group(&rollout.group).is_some_and(|group| !group.admitted_teams.is_empty());
        let are_apart = admits_teams || rollout.teams_left_out().next().is_some();
        Self { censuses: (are_apart && !rollout.is_rolling_back()).then(BTreeMap::new), dedicated }
    }

    /// Returns the census of a team, if the teams are judged apart.
    pub(super) fn census_of(&mut self, rollout: &Arc<Rollout>, team: Option<&Arc<str>>) -> Option<&mut Census> {
        Some(self.censuses.as_mut()?.entry(team.cloned()).or_insert_with_key(|team| {
            // The token of one team does not turn the agents of another team into guests.
            let has_dedicated_token = self.dedicated.contains(team) || self.dedicated.contains(&None);
            Census { team: team.clone(), ..Census::new(rollout, has_dedicated_token) }
        }))
    }

    /// Returns the census of the whole group with those of the teams. If all members belong to one team, and that team
    /// was not stopped, its census stands for the group.
    pub(super) fn finish(self, mut whole: Census) -> Census {
        let mut teams: Vec<_> = self.censuses.into_iter().flat_map(BTreeMap::into_values).collect();
        if teams.len() <= 1 && teams.iter().all(|team| team.team_stop().is_none()) {
            let has_unrenderable = whole.has_unrenderable;
            return teams.pop().map_or(whole, |only| Census { has_unrenderable, ..only });
        }
        divide_named_agents(&mut teams);
        let team_count = teams.len();
        for team in &mut teams {
            team.resize_stages();
            team.count_rolled_back_teams();
            if team.team_stop().is_some_and(|stop| stop.is_returned) {
                team.drop_samples();
            }
            for sample in team.data.sample.iter_mut().chain(&mut team.data_of_guests.sample) {
                sample.narrow(team.team.clone(), team_count);
            }
        }
        whole.coverage.has_several_teams = true;
        whole.drop_samples();
        Census { teams, ..whole }
    }
}

/// Gives each team an equal share of the agents that a stage can name. If there are too many teams for that, those that
/// have named agents already come first.
fn divide_named_agents(teams: &mut [Census]) {
    let mut sharing: Vec<&mut Census> = Vec::new();
    for team in teams {
        team.named_max = 0;
        if team.team_stop().is_none() && (!team.named.is_empty() || team.coverage.connected() > 0) {
            sharing.push(team);
        }
    }
    sharing.sort_by_key(|team| team.named.is_empty());
    sharing.truncate(STAGE_NAMED_MAX);
    let share = STAGE_NAMED_MAX / sharing.len().max(1);
    for team in sharing {
        team.named_max = share;
    }
}

impl Census {
    /// Returns the record that has ended the offers to the team of this census.
    pub(crate) fn team_stop(&self) -> Option<&StoppedTeam> {
        self.rollout.stop_of(self.team.as_ref(), self.rollout.to.id)
    }

    fn drop_samples(&mut self) {
        self.data.sample = None;
        self.data_of_guests.sample = None;
    }

    /// Sets the size of each stage to the number of the team's agents in it, in this census's copy of the rollout. A size
    /// is at least 1, so that the planner looks for a canary if the team has none.
    fn resize_stages(&mut self) {
        let named = u32::try_from(self.named.len()).unwrap_or(u32::MAX);
        let stages = &mut Arc::make_mut(&mut self.rollout).stages;
        for (stage, members) in stages.iter_mut().zip(&self.initial_members) {
            stage.size = (*members).max(1);
        }
        if let Some(current) = stages.last_mut() {
            current.size = current.size.max(named);
        }
    }

    /// Adds a vote for each team that was rolled back, but only if this team has failures of its own. So other teams
    /// alone can never stop it, however low a limit is.
    fn count_rolled_back_teams(&mut self) {
        let reached = self.reached();
        if reached.sum(&[AgentStatus::Failed, AgentStatus::Unhealthy]) == 0 {
            return;
        }
        let gate = if reached[AgentStatus::Failed] > 0 { Gate::Failed } else { Gate::Unhealthy };
        for stop in self.rollout.teams_left_out() {
            if stop.is_returned && stop.at >= self.rollout.counted_since {
                self.votes.insert(Voter::Team(stop.team.clone()), gate);
            }
        }
    }
}
