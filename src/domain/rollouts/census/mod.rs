//! Takes the census of all open rollouts in one pass over the agents.
//!
//! A [`Census`] holds everything that the planner needs to know about the agents of one rollout. `counting` adds one
//! agent to it. `teams` keeps a separate census for each team of a shared group, so that no team can alter the evidence
//! of another. `data` collects what the data gate needs, and `rollback` counts the agents that a rollback still waits for.
//!
//! # Guests
//!
//! Most groups select agents by labels that the agents report themselves. An enrollment token is *dedicated* to a group
//! if its labels put its agents into that group. If a group has such a token, members that merely report those labels
//! are *guests*. All guests with the same token count as one agent toward a gate. Otherwise three fake agents could take
//! a working revision away from the whole group. A guest that loses data is reverted, but that says nothing about the
//! revision.

mod counting;
mod data;
mod rollback;
mod teams;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Gate, RevertSummary, Rollout, RolloutFailure, RolloutPlan};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::limits::STAGE_NAMED_MAX;
use ampora_fleet::state::{Account, Fleet};
use ampora_flow::agreeing_agents_min;
use ampora_ids::{InstanceUid, RolloutId};
use ampora_time::FleetTime;

use self::counting::{Inputs, current_stage_index};
pub(crate) use self::data::DataCensus;
use self::rollback::RollbackCounts;
use self::teams::TeamCensuses;
use crate::coverage::Coverage;
use crate::data_gate::{DataSample, Readings};
use crate::departures::Departures;
use crate::health::UnhealthyAgents;
use crate::kinds::Survey;
use crate::status::{AgentStatus, StatusCounts};
use crate::upgrades::UpgradableAgents;

/// The reports that the owners of the agents make outside the Raft log.
#[derive(Clone, Debug, Default)]
pub struct OwnerReports {
    /// The agents from which an offer is withheld, because a restart would discard a stuck queue.
    pub held: BTreeSet<InstanceUid>,
    /// The agents that may lose data because of a new revision; see [`ampora_flow::needs_comparison`].
    pub suspects: BTreeSet<InstanceUid>,
}

/// The censuses of all open rollouts, and of some that are watched, while they are taken.
#[derive(Debug)]
pub struct Censuses<'a> {
    fleet: &'a Fleet,
    now: FleetTime,
    reports: OwnerReports,
    by_rollout: BTreeMap<RolloutId, UnfinishedCensus>,
}

#[derive(Debug)]
struct UnfinishedCensus {
    /// The census of the whole group.
    whole: Census,
    teams: TeamCensuses,
}

/// The agents of one rollout, or of one team in it.
#[derive(Debug)]
pub struct Census {
    pub rollout: Arc<Rollout>,
    /// The census of each team, if the teams are judged apart. This census then lacks the teams that were stopped.
    pub(crate) teams: Vec<Census>,
    /// The team, if this is the census of one. The agents without a team count as one more team.
    pub(crate) team: Option<Arc<str>>,
    /// The number of agents that the current stage may name for this census.
    pub(crate) named_max: usize,
    /// For each opened stage, the number of members that it covered from its start without naming them.
    initial_members: Vec<u32>,
    /// The members that each opened stage adds.
    pub(crate) stages: Vec<StatusCounts>,
    /// The agents that no stage covers, but that were sent the revision, or are offered it because it has settled.
    pub(crate) unstaged: StatusCounts,
    /// The members that the rollout has yet to reach.
    pub(crate) waiting: StatusCounts,
    /// The members that ran the revision before. They are not canaries, because the rollout does nothing to them.
    pub(crate) unchanged: StatusCounts,
    /// The number of unchanged members that work, and that the selector of the current stage matches.
    pub(crate) unchanged_in_stage: u32,
    /// Whether the rollout would wait for a connected member now, if the revision could be rendered for it.
    pub(crate) has_unrenderable: bool,
    /// The members that later stages can cover.
    pub(crate) coverage: Coverage,
    /// The agents that the current stage names.
    pub(crate) named: Vec<NamedAgent>,
    /// For each set of agents that counts as one, the gate of its first failure.
    votes: BTreeMap<Voter, Gate>,
    pub(crate) departures: Departures,
    pub(crate) unhealthy: UnhealthyAgents,
    pub(crate) stuck_queues: StuckQueues,
    pub(crate) upgradable: UpgradableAgents,
    /// The errors of the agents that have failed, the most frequent first.
    pub(crate) failures: Vec<RolloutFailure>,
    /// The reverts of all members, including the guests.
    pub(crate) revert_summary: RevertSummary,
    pub(crate) rollback: RollbackCounts,
    /// The earliest fleet time at which the status of an agent changes without a new report.
    pub(crate) changes_at: Option<FleetTime>,
    /// The fleet time of the latest offer to an agent that was known before the rollout.
    pub(crate) last_offer_at: Option<FleetTime>,
    /// The members whose data decides about the revision, which are all but the guests.
    pub(crate) data: DataCensus,
    pub(crate) data_of_guests: DataCensus,
    has_dedicated_token: bool,
}

/// An agent that the current stage lists by its UID.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NamedAgent {
    pub(crate) uid: InstanceUid,
    pub(crate) status: AgentStatus,
}

/// The members from which the revision is withheld, because a restart would discard a stuck queue.
#[derive(Debug, Default)]
pub(crate) struct StuckQueues {
    pub(crate) agents: u32,
    /// The names of the first few.
    pub(crate) names: Vec<Arc<str>>,
}

/// A set of agents whose failures together count as one toward a gate.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Voter {
    /// The guests with this enrollment token or rule, or all those whose token was revoked.
    Guests(Option<Arc<str>>),
    /// Another team, which was rolled back.
    Team(Option<Arc<str>>),
}

/// Returns `true` if a member runs the revision, and got it neither from the rollout nor from one that was withdrawn.
pub fn is_unchanged(fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord) -> bool {
    let attempt = agent.attempt().filter(|attempt| attempt.spec == rollout.to.id);
    attempt.is_none_or(|attempt| !rollout.has_made(attempt) && !fleet.is_given_up(agent, attempt))
        && agent.stays_on(&rollout.to)
}

impl<'a> Censuses<'a> {
    /// Starts a census at this fleet time, of all open rollouts and of the `watched` ones, which have succeeded.
    pub fn new(fleet: &'a Fleet, now: FleetTime, reports: OwnerReports, watched: &BTreeSet<RolloutId>) -> Self {
        let accounts = LazyCell::new(|| fleet.accounts().collect::<Vec<_>>());
        let mut by_rollout = BTreeMap::new();
        for rollout in fleet.open_rollouts().chain(watched.iter().filter_map(|id| fleet.rollout(*id))) {
            let dedicated = teams_with_dedicated_token(fleet, rollout, accounts.as_slice());
            let whole = Census::new(rollout, !dedicated.is_empty());
            let teams = TeamCensuses::new(fleet, rollout, dedicated);
            by_rollout.insert(rollout.id, UnfinishedCensus { whole, teams });
        }
        Self { fleet, now, reports, by_rollout }
    }

    /// Returns `true` if no rollout needs a census.
    pub fn is_empty(&self) -> bool {
        self.by_rollout.is_empty()
    }

    /// Counts an agent for the rollout of its group, and for the rollout that has sent it a revision.
    pub fn add(&mut self, agent: &AgentRecord) {
        let fleet = self.fleet;
        let now = self.now;
        let rollout_of_group = fleet
            .group_of(agent)
            .and_then(|group| fleet.open_rollout(&group.name).or_else(|| fleet.watched_rollout(group, now)));
        let mut counted_in = None;
        if let Some(rollout) = rollout_of_group {
            if agent.can_join_rollout(&rollout.to) {
                self.add_to(rollout.id, agent, true);
                counted_in = Some(rollout.id);
            } else if let Some(census) = self.by_rollout.get_mut(&rollout.id) {
                census.whole.add_incompatible(fleet, agent);
            }
        }
        if let Some(rollout) = agent.attempt().and_then(|attempt| fleet.rollout_of(attempt))
            && counted_in != Some(rollout.id)
        {
            self.add_to(rollout.id, agent, false);
        }
    }

    /// Counts an agent in the census of its team, and in that of the whole group unless the team was stopped.
    fn add_to(&mut self, rollout: RolloutId, agent: &AgentRecord, is_member: bool) {
        let Some(UnfinishedCensus { whole, teams }) = self.by_rollout.get_mut(&rollout) else {
            return;
        };
        let inputs = Inputs { fleet: self.fleet, reports: &self.reports, now: self.now };
        if let Some(team) = teams.census_of(&whole.rollout, agent.team()) {
            team.add(inputs, agent, is_member);
            if team.team_stop().is_some() {
                return;
            }
        }
        whole.add(inputs, agent, is_member);
    }

    /// Returns the censuses, the oldest rollout first.
    pub fn finish(self) -> impl Iterator<Item = Census> + use<> {
        let mut censuses = Vec::new();
        for UnfinishedCensus { whole, teams } in self.by_rollout.into_values() {
            let mut census = teams.finish(whole);
            census.finish(self.fleet);
            censuses.push(census);
        }
        censuses.into_iter()
    }
}

/// Returns the teams that have a token or rule which is dedicated to the group of a rollout.
fn teams_with_dedicated_token(
    fleet: &Fleet,
    rollout: &Rollout,
    accounts: &[Account<'_>],
) -> BTreeSet<Option<Arc<str>>> {
    let Some(group) = fleet.group(&rollout.group) else {
        return BTreeSet::new();
    };
    let dedicated = accounts.iter().filter(|account| group.selector.matches_by_server_labels(account.labels));
    dedicated.map(|account| account.team().cloned()).collect()
}

impl Census {
    fn new(rollout: &Arc<Rollout>, has_dedicated_token: bool) -> Self {
        Self {
            rollout: Arc::clone(rollout),
            teams: Vec::new(),
            team: None,
            named_max: STAGE_NAMED_MAX,
            initial_members: vec![0; rollout.stages.len()],
            stages: vec![StatusCounts::default(); rollout.stages.len()],
            unstaged: StatusCounts::default(),
            waiting: StatusCounts::default(),
            unchanged: StatusCounts::default(),
            unchanged_in_stage: 0,
            has_unrenderable: false,
            coverage: Coverage::default(),
            named: Vec::new(),
            votes: BTreeMap::new(),
            departures: Departures::default(),
            unhealthy: UnhealthyAgents::default(),
            stuck_queues: StuckQueues::default(),
            upgradable: UpgradableAgents::default(),
            failures: Vec::new(),
            revert_summary: RevertSummary::default(),
            rollback: RollbackCounts::default(),
            changes_at: None,
            last_offer_at: None,
            data: DataCensus::new(rollout, false),
            data_of_guests: DataCensus::new(rollout, true),
            has_dedicated_token,
        }
    }

    /// Computes what depends on all agents, in this census and in those of its teams.
    fn finish(&mut self, fleet: &Fleet) {
        for team in &mut self.teams {
            team.finish(fleet);
        }
        if self.needs_kinds() {
            self.coverage.load_kinds(fleet, &self.rollout);
        }
        self.failures.sort_by_key(|failure| (failure.message.is_empty(), Reverse(failure.agents)));
        self.data.finish(self.last_offer_at);
        self.data_of_guests.finish(self.last_offer_at);
    }

    /// Returns `true` if the planner may be about to choose agents by their kinds. Looking those up in every census would
    /// be too slow for a large group.
    fn needs_kinds(&self) -> bool {
        if !self.rollout.is_under_way() || !self.rollout.may_offer() || self.coverage.connected() == 0 {
            return false;
        }
        if self.rollout.is_between_stages() {
            return self.rollout.plan == RolloutPlan::SlowStart || self.coverage.has_several_teams;
        }
        let may_have_vacancy = (self.current_stage().sum(AgentStatus::NEVER_REPLACED) as usize) < self.places();
        !self.stage_has_selector() && (may_have_vacancy || self.upgradable.is_untried())
    }

    /// Returns the number of agents that the current stage keeps by replacing those that leave.
    pub(crate) fn places(&self) -> usize {
        let size = self.rollout.stages.last().map_or(0, |stage| stage.size as usize);
        self.named_max.min(size.max(1))
    }

    /// Returns `true` if an operator has chosen the agents of the current stage with a selector.
    pub(crate) fn stage_has_selector(&self) -> bool {
        self.selector_of_stage().is_some()
    }

    fn selector_of_stage(&self) -> Option<&Selector> {
        self.rollout.planned_stage(current_stage_index(&self.rollout)?)?.selector()
    }

    /// Takes the latest readings of the data gate, and returns the samples for the next ones in the order of their
    /// subjects. Call it before planning.
    pub fn exchange_readings(&mut self, readings: &Readings) -> Vec<DataSample> {
        let mut samples = Vec::from_iter(self.data.exchange_reading(readings));
        samples.extend(self.data_of_guests.exchange_reading(readings));
        for team in &mut self.teams {
            samples.extend(team.exchange_readings(readings));
        }
        samples
    }

    /// Returns the traffic of the members, as far as it is known; `None` while the first stage waits for it.
    pub(crate) fn survey(&self) -> Option<Cow<'_, Survey>> {
        let samples = || self.teams.iter().chain([self]).filter_map(|census| census.data.sample.as_ref());
        if samples().any(DataSample::awaits_survey) {
            return None;
        }
        let surveys: Vec<&Survey> = samples().filter_map(DataSample::survey).collect();
        if let [only] = surveys[..] {
            return Some(Cow::Borrowed(only));
        }
        Some(Cow::Owned(surveys.into_iter().flat_map(Survey::clone).collect()))
    }

    /// Returns `true` if an agent of any team was reverted, and needs to be looked at again.
    pub(crate) fn has_open_reverts(&self) -> bool {
        self.data.reverts.need_readings()
            || self.data_of_guests.reverts.need_readings()
            || self.teams.iter().any(Self::has_open_reverts)
    }

    /// Returns the counts of all agents that the rollout has reached.
    pub(crate) fn reached(&self) -> StatusCounts {
        let mut reached = StatusCounts::total(&self.stages);
        reached += &self.unstaged;
        reached
    }

    /// Returns the counts of the current stage, or of all reached agents if the rollout has no stages.
    pub(crate) fn current_stage(&self) -> &StatusCounts {
        self.stages.last().unwrap_or(&self.unstaged)
    }

    /// Returns the number of agents that are not gone.
    pub(crate) fn present(&self) -> u32 {
        self.reached().present() + self.waiting.present() + self.unchanged.present()
    }

    /// Returns `true` if one failure cannot stop the rollout once this many stages have opened. The later stages of slow
    /// start have only one or two agents in a small group, and one of them must not decide against the earlier stages.
    pub(crate) fn tolerates_one_failure(&self, stage_count: usize) -> bool {
        self.rollout.plan == RolloutPlan::SlowStart && stage_count > 1 && agreeing_agents_min(self.present()) > 1
    }

    /// Returns the number of tokens of guests, and of other teams, that count toward a gate.
    pub(crate) fn votes_for(&self, gate: Gate) -> u32 {
        self.votes.values().map(|vote| u32::from(*vote == gate)).sum()
    }

    /// Returns `true` if members run the revision without having been sent it, and no other agent has it or waits for it.
    pub(crate) fn is_untried(&self) -> bool {
        let reached = self.reached();
        self.unchanged.present() > 0 && self.waiting.present() == 0 && reached.members() == reached[AgentStatus::Absent]
    }
}
