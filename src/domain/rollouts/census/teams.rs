//! Takes a census of each team, in a group that admits other teams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::records::{Gate, Rollout, StoppedTeam};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::STAGE_NAMED_MAX;

use super::{Census, Voter};
use crate::standing::Standing;

/// The censuses of the teams of one rollout, while they are taken.
#[derive(Debug)]
pub(super) struct Teams {
    /// `None` if the teams are not told apart.
    censuses: Option<BTreeMap<Option<Arc<str>>, Census>>,
    /// The teams that have a dedicated token.
    dedicated: BTreeSet<Option<Arc<str>>>,
}

impl Teams {
    pub(super) fn new(fleet: &Fleet, rollout: &Rollout, dedicated: BTreeSet<Option<Arc<str>>>) -> Self {
        let admits_teams = fleet.group(&rollout.group).is_some_and(|group| !group.admitted_teams.is_empty());
        let are_apart = admits_teams || rollout.teams_left_out().next().is_some();
        Self { censuses: (are_apart && !rollout.is_rolling_back()).then(BTreeMap::new), dedicated }
    }

    /// Returns the census of a team, if the teams are told apart.
    pub(super) fn census_of(&mut self, rollout: &Arc<Rollout>, team: Option<&Arc<str>>) -> Option<&mut Census> {
        Some(self.censuses.as_mut()?.entry(team.cloned()).or_insert_with_key(|team| {
            // The token of one team makes no guests of the agents of another.
            let has_dedicated_token = self.dedicated.contains(team) || self.dedicated.contains(&None);
            Census { team: team.clone(), ..Census::new(rollout, has_dedicated_token) }
        }))
    }

    /// Returns the census of the rollout. It has those of the teams, unless a single team stands for the group.
    pub(super) fn finish(self, mut whole: Census) -> Census {
        let mut teams: Vec<_> = self.censuses.into_iter().flat_map(BTreeMap::into_values).collect();
        if teams.len() <= 1 && teams.iter().all(|team| team.stop().is_none()) {
            let has_unrenderable = whole.has_unrenderable;
            return teams.pop().map_or(whole, |only| Census { has_unrenderable, ..only });
        }
        share_names(&mut teams);
        let count = teams.len();
        for team in &mut teams {
            team.resize_stages();
            team.count_returned_teams();
            let is_returned = team.stop().is_some_and(|stop| stop.is_returned);
            team.data_sample.take_if(|_| is_returned);
            team.data_sample.iter_mut().for_each(|sample| sample.narrow(team.team.clone(), count));
        }
        whole.coverage.has_several_teams = true;
        Census { teams, data_sample: None, ..whole }
    }
}

/// Divides the names that a stage can list among the teams. If they are too many, those that have names keep them.
fn share_names(teams: &mut [Census]) {
    teams.iter_mut().for_each(|team| team.named_max = 0);
    let needs_names = |it: &&mut Census| it.stop().is_none() && (!it.named.is_empty() || it.coverage.connected() > 0);
    let mut teams: Vec<_> = teams.iter_mut().filter(needs_names).collect();
    teams.sort_by_key(|team| team.named.is_empty());
    teams.truncate(STAGE_NAMED_MAX);
    let share = STAGE_NAMED_MAX / teams.len().max(1);
    teams.into_iter().for_each(|team| team.named_max = share);
}

impl Census {
    /// Returns the record that has ended the offers to the team of this census.
    pub(crate) fn stop(&self) -> Option<&StoppedTeam> {
        self.rollout.stop_of(self.team.as_ref(), self.rollout.to.id)
    }

    /// Gives the stages the sizes that they have within the team.
    fn resize_stages(&mut self) {
        let stages = &mut Arc::make_mut(&mut self.rollout).stages;
        stages.iter_mut().zip(&self.first_members).for_each(|(stage, members)| stage.size = (*members).max(1));
        if let Some(current) = stages.last_mut() {
            current.size = current.size.max(self.named.iter().map(|_| 1).sum());
        }
    }

    /// Adds a vote for each returned team. Votes only add to failures of the team's own, however low a limit is.
    fn count_returned_teams(&mut self) {
        let reached = self.reached();
        let gate = if reached[Standing::Failed] > 0 { Gate::Failed } else { Gate::Unhealthy };
        if reached.sum(&[Standing::Failed, Standing::Unhealthy]) > 0 {
            let recent =
                self.rollout.teams_left_out().filter(|it| it.is_returned && it.at >= self.rollout.counted_since);
            self.votes.extend(recent.map(|it| (Voter::Team(it.team.clone()), gate)));
        }
    }
}
