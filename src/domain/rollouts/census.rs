//! Takes the census of all open rollouts in one pass over the agents.
//!
//! Most groups select agents by labels that the agents report themselves. An enrollment token is *dedicated* to a group
//! if its labels put its agents into that group. If a group has such a token, members that merely report those labels
//! are *guests*. All guests with the same token count as one agent toward a gate. Otherwise three fake agents could take
//! a working release away from the whole group.
//!
//! In a group of several teams, each team also gets a census of its own, so that no other team can alter its evidence.
//! A team that was returned counts there as one agent, like the guests of a token.

mod teams;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::records::{
    AgentRecord, Attempt, ConfigStatus, ErrorClass, Gate, Group, RevisionSpecRef, Rollout, RolloutFailure, RolloutPlan,
    Transport, normalized_words,
};
use ampora_fleet::state::limits::{FAILURE_EXAMPLES_MAX, FAILURE_MESSAGES_MAX, STAGE_NAMED_MAX};
use ampora_fleet::state::{Account, Basis, Fleet, Reason};
use ampora_ids::{InstanceUid, RolloutId};
use ampora_time::FleetTime;

use self::teams::Teams;
use crate::coverage::Coverage;
use crate::data_gate::{DataReading, DataSample, Member, Readings};
use crate::departures::Departures;
use crate::illnesses::Illnesses;
use crate::kinds::{Survey, kinds_of};
use crate::reverts::Reverts;
use crate::standing::{Standing, Tally, until};
use crate::takers::Takers;

/// The time for which a stage without a selector waits for a polling agent to fetch its offer, if another agent works.
const POLL_WAIT_MS: u64 = 10_000;

/// What the owners of the agents report outside the Raft log.
#[derive(Clone, Debug, Default)]
pub struct OwnerReports {
    /// The agents from which an offer is withheld, because a restart would discard a stuck queue.
    pub held: BTreeSet<InstanceUid>,
    /// The agents that may lose data because of a new revision; see [`ampora_flow::needs_comparison`].
    pub suspects: BTreeSet<InstanceUid>,
}

/// The censuses of all open rollouts, and of some that are watched.
#[derive(Debug)]
pub struct Censuses<'a> {
    fleet: &'a Fleet,
    now: FleetTime,
    reports: OwnerReports,
    by_rollout: BTreeMap<RolloutId, (Census, Teams)>,
}

/// The agents of one rollout.
#[derive(Debug)]
pub struct Census {
    /// The rollout.
    pub rollout: Arc<Rollout>,
    /// The census of each team, if the teams are judged apart. This one then lacks the teams that were stopped.
    pub(crate) teams: Vec<Census>,
    /// The team, in the census of one. The agents without a team count as one more team.
    pub(crate) team: Option<Arc<str>>,
    /// The number of agents that the current stage may name for this census.
    pub(crate) named_max: usize,
    /// For each opened stage, the members that it covered from its start without naming them.
    first_members: Vec<u32>,
    /// The members that each opened stage adds.
    pub(crate) stages: Vec<Tally>,
    /// Agents that no stage covers, but that were sent the release or are offered it because it has settled.
    pub(crate) unstaged: Tally,
    /// Members that the rollout has yet to reach.
    pub(crate) waiting: Tally,
    /// Members that ran the release before. They are no canaries, because the rollout does nothing to them.
    pub(crate) unchanged: Tally,
    /// The number of those that work, and that the selector of the current stage matches.
    pub(crate) unchanged_in_stage: u32,
    /// Whether the rollout would wait for a connected member now, if the release could be rendered for it.
    pub(crate) has_unrenderable: bool,
    /// The members that later stages can cover.
    pub(crate) coverage: Coverage,
    /// The named agents of the current stage.
    pub(crate) named: Vec<(InstanceUid, Standing)>,
    /// The gate of the first failure of each party that has only one vote.
    pub(crate) votes: BTreeMap<Voter, Gate>,
    pub(crate) departures: Departures,
    pub(crate) illnesses: Illnesses,
    /// The number of members that are [held](Standing::Held), and the names of the first.
    pub(crate) held: (u32, Vec<Arc<str>>),
    pub(crate) takers: Takers,
    pub(crate) failures: Vec<RolloutFailure>,
    pub(crate) reverts: Reverts,
    pub(crate) returns: Returns,
    /// The earliest fleet time at which the standing of an agent changes by itself.
    pub(crate) changes_at: Option<FleetTime>,
    /// The fleet time of the latest offer to an agent that was known before the rollout.
    pub(crate) last_offer_at: Option<FleetTime>,
    /// The latest reading of the data gate.
    pub(crate) data_reading: Option<DataReading>,
    pub(crate) data_sample: Option<DataSample>,
    has_dedicated_token: bool,
}

/// Agents whose failures count as one.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Voter {
    /// The guests with this enrollment token or rule, or all those whose token was revoked.
    Guests(Option<Arc<str>>),
    /// Another team, which was returned.
    Team(Option<Arc<str>>),
}

/// The agents of a rollback that have not been restored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Returns {
    /// Connected agents that have yet to confirm their rollback target.
    pub(crate) pending: u32,
    /// Connected agents on which the rollback target has failed.
    pub(crate) failed: u32,
    /// Agents that have no rollback target.
    pub(crate) stranded: u32,
}

/// Returns `true` if a member runs the release without having been given it by the rollout, or by one that was withdrawn.
pub fn is_unchanged(fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord) -> bool {
    let attempt = agent.attempt().filter(|attempt| attempt.spec == rollout.to.id);
    attempt.is_none_or(|attempt| !rollout.has_made(attempt) && !fleet.is_given_up(agent, attempt))
        && agent.stays_on(&rollout.to)
}

impl<'a> Censuses<'a> {
    /// Starts a census at this fleet time, of all open rollouts and of the `watched` ones, which have succeeded.
    pub fn new(fleet: &'a Fleet, now: FleetTime, reports: OwnerReports, watched: &BTreeSet<RolloutId>) -> Self {
        let accounts = LazyCell::new(|| fleet.accounts().collect::<Vec<_>>());
        let by_rollout = fleet.open_rollouts().chain(watched.iter().filter_map(|id| fleet.rollout(*id))).map(|open| {
            let is_dedicated = |it: &&Account<'_>| {
                fleet.group(&open.group).is_some_and(|group| group.selector.matches_by_server_labels(it.labels))
            };
            let dedicated: BTreeSet<_> = accounts.iter().filter(is_dedicated).map(|it| it.team().cloned()).collect();
            (open.id, (Census::new(open, !dedicated.is_empty()), Teams::new(fleet, open, dedicated)))
        });
        Self { fleet, now, reports, by_rollout: by_rollout.collect() }
    }

    /// Returns `true` if no rollout needs a census.
    pub fn is_empty(&self) -> bool {
        self.by_rollout.is_empty()
    }

    /// Counts an agent for the rollout of its group, and for the rollout that has sent it a release.
    pub fn add(&mut self, agent: &AgentRecord) {
        let (fleet, group) = (self.fleet, self.fleet.group_of(agent));
        let open =
            group.and_then(|group| fleet.open_rollout(&group.name).or_else(|| fleet.watched_rollout(group, self.now)));
        let of_group = open.filter(|open| agent.can_join_rollout(&open.to)).map(|open| open.id);
        if let Some((census, _)) =
            open.filter(|_| of_group.is_none()).and_then(|open| self.by_rollout.get_mut(&open.id))
        {
            census.add_unable(fleet, agent);
        }
        let of_attempt = agent.attempt().and_then(|attempt| fleet.rollout_of(attempt)).map(|rollout| rollout.id);
        for id in of_group.into_iter().chain(of_attempt.filter(|id| Some(*id) != of_group)) {
            if let Some((whole, teams)) = self.by_rollout.get_mut(&id) {
                let member_of = group.filter(|_| Some(id) == of_group).map(|group| &**group);
                let of_team = teams.census_of(&whole.rollout, agent.team());
                let is_stopped = of_team.as_ref().is_some_and(|census| census.stop().is_some());
                for census in of_team.into_iter().chain((!is_stopped).then_some(whole)) {
                    census.add(fleet, agent, member_of, &self.reports, self.now);
                }
            }
        }
    }

    /// Returns the censuses, the oldest rollout first.
    pub fn finish(self) -> impl Iterator<Item = Census> + use<> {
        self.by_rollout.into_values().map(|(whole, teams)| {
            let mut census = teams.finish(whole);
            census.teams.iter_mut().for_each(Census::finish);
            census.finish();
            census
        })
    }
}

impl Census {
    fn new(rollout: &Arc<Rollout>, has_dedicated_token: bool) -> Self {
        Self {
            rollout: Arc::clone(rollout),
            teams: Vec::new(),
            team: None,
            named_max: STAGE_NAMED_MAX,
            first_members: vec![0; rollout.stages.len()],
            stages: vec![Tally::default(); rollout.stages.len()],
            unstaged: Tally::default(),
            waiting: Tally::default(),
            unchanged: Tally::default(),
            unchanged_in_stage: 0,
            has_unrenderable: false,
            coverage: Coverage::default(),
            named: Vec::new(),
            votes: BTreeMap::new(),
            departures: Departures::default(),
            illnesses: Illnesses::default(),
            held: Default::default(),
            takers: Takers::default(),
            failures: Vec::new(),
            reverts: Reverts::default(),
            returns: Returns::default(),
            changes_at: None,
            last_offer_at: None,
            data_reading: None,
            data_sample: DataSample::of(rollout),
            has_dedicated_token,
        }
    }

    fn finish(&mut self) {
        self.failures.sort_by_key(|failure| (failure.message.is_empty(), std::cmp::Reverse(failure.agents)));
        let unrelated_drops = self.reverts.unrelated_drops(self.present());
        if let Some(sample) = &mut self.data_sample {
            sample.last_offer_at = self.last_offer_at;
            sample.unrelated_drops = unrelated_drops;
        }
    }

    /// Takes the latest readings of the data gate, and returns the samples for the next ones. Call it before planning.
    pub fn exchange_readings(&mut self, readings: &Readings) -> Vec<DataSample> {
        if let Some(sample) = &mut self.data_sample {
            self.data_reading = readings.get(&sample.subject()).cloned();
            sample.follow(self.data_reading.as_ref());
        }
        let own = self.data_sample.as_ref().filter(|sample| sample.needs_reading()).cloned();
        own.into_iter().chain(self.teams.iter_mut().flat_map(|team| team.exchange_readings(readings))).collect()
    }

    /// Returns the traffic of the members, as far as it is known; `None` while the first stage waits for it.
    pub(crate) fn survey(&self) -> Option<Cow<'_, Survey>> {
        let samples = || self.teams.iter().chain([self]).filter_map(|census| census.data_sample.as_ref());
        if samples().any(DataSample::awaits_survey) {
            return None;
        }
        Some(match samples().filter_map(DataSample::survey).collect::<Vec<_>>()[..] {
            [only] => Cow::Borrowed(only),
            ref several => Cow::Owned(several.iter().flat_map(|survey| Survey::clone(survey)).collect()),
        })
    }

    /// Returns `true` if an agent of any team was reverted, and needs to be looked at again.
    pub(crate) fn has_open_reverts(&self) -> bool {
        self.reverts.need_readings() || self.teams.iter().any(Self::has_open_reverts)
    }

    /// Returns the number of agents that are not gone.
    pub(crate) fn present(&self) -> u32 {
        self.reached().present() + self.waiting.present() + self.unchanged.present()
    }

    /// Returns `true` if the planner may be about to choose agents by their kinds.
    fn needs_kinds(&self) -> bool {
        self.rollout.plan == RolloutPlan::SlowStart && self.rollout.is_between_stages() && self.rollout.may_offer()
    }

    /// Counts an agent. `member_of` is the rollout's group if the agent is a member.
    fn add(
        &mut self,
        fleet: &Fleet,
        agent: &AgentRecord,
        member_of: Option<&Group>,
        reports: &OwnerReports,
        now: FleetTime,
    ) {
        let rollout = Arc::clone(&self.rollout);
        let is_held = reports.held.contains(&agent.uid);
        let attempt = agent.attempt().filter(|attempt| rollout.has_made(attempt));
        let stage = member_of.and_then(|_| rollout.stage_of(agent));
        let (standing, changes_at) = match Standing::of(fleet, &rollout, agent, attempt, now) {
            (Standing::Unsent, _) => standing_before_offer(&rollout, agent, stage, (now, is_held)),
            found => found,
        };
        let is_downloading = member_of.is_some() && self.takers.add(&rollout, agent, standing, stage.is_some());
        self.changes_at = self.changes_at.into_iter().chain(changes_at.filter(|at| *at > now)).min();
        // New agents may never stop arriving.
        let offered_at = attempt.filter(|_| agent.first_seen <= rollout.started_at).map(|attempt| attempt.offered_at);
        self.last_offer_at = self.last_offer_at.max(offered_at);
        let is_guest = self.is_guest(fleet, agent);
        if member_of.is_some() {
            self.reverts.add(fleet, &rollout, agent, now);
        }
        if let Some(sample) = self.data_sample.as_mut().filter(|_| member_of.is_some()) {
            let is_in_stage = stage == rollout.stages.len().checked_sub(1);
            let is_suspect = reports.suspects.contains(&agent.uid);
            sample.add(fleet, Member { agent, attempt, standing, is_guest, is_in_stage, is_suspect });
        }
        let is_unchanged = member_of.is_some() && is_unchanged(fleet, &rollout, agent);
        let is_compared = !is_guest && !is_unchanged;
        if is_compared && member_of.is_some() {
            self.departures.add(fleet, &rollout, (agent, attempt), now);
        }
        if standing != Standing::Held || !is_guest {
            self.note_health((agent, attempt), standing, is_compared, changes_at.is_some_and(|at| at <= now));
        }
        let problems = [Standing::AGAINST, Standing::LEAVING, &[Standing::Lost, Standing::Updating, Standing::Held]];
        let has_problem = problems.iter().any(|it| it.contains(&standing));
        let standing = if is_guest && has_problem {
            self.count_vote(fleet.account_of(agent.uid), standing)
        } else if standing == Standing::Works && member_of.is_none() {
            Standing::Left
        } else {
            standing
        };
        let failure = attempt.and_then(|attempt| attempt.failure.as_deref());
        if let Some(failure) = failure {
            count_message(&mut self.failures, agent.uid, &failure.message, failure.error_class);
        }
        if let Some(attempt) = attempt.filter(|_| rollout.is_rolling_back()) {
            self.returns.add(fleet, &rollout, agent, attempt);
        }
        let current = rollout.stages.len().checked_sub(1);
        let tally = if member_of.is_none() {
            &mut self.unstaged
        } else if is_unchanged {
            let selector = current.and_then(|index| rollout.planned_stage(index)?.selector());
            self.unchanged_in_stage +=
                u32::from(standing == Standing::Works && selector.is_some_and(|it| it.matches(agent)));
            &mut self.unchanged
        } else if let Some(stage) = stage {
            self.add_covered(agent, stage, standing);
            &mut self.stages[stage]
        } else {
            if rollout.is_under_way() {
                self.add_uncovered(fleet, agent, failure.is_none() && standing != Standing::Held, is_guest);
            }
            if attempt.is_some() || rollout.settled_at.is_some() { &mut self.unstaged } else { &mut self.waiting }
        };
        tally.add(standing, failure.map(|failure| failure.gate), agent.runs(&rollout.to));
        tally.downloading += u32::from(is_downloading);
    }

    /// Notes a member of the stage with this index.
    fn add_covered(&mut self, agent: &AgentRecord, index: usize, standing: Standing) {
        let stage = &self.rollout.stages[index];
        self.coverage.add_covered();
        if self.needs_kinds() && stage.named.binary_search(&agent.uid).is_ok() {
            self.coverage.reached_kinds.push((agent.uid, kinds_of(&self.rollout, agent)));
        }
        if stage.named.binary_search(&agent.uid).is_err() {
            self.first_members[index] += u32::from(standing != Standing::Absent && agent.first_seen <= stage.opened_at);
        } else if index + 1 == self.stages.len() {
            self.named.push((agent.uid, standing));
        }
    }

    /// Notes a member that a later stage can cover. Unless it `is_free`, no stage counts on it.
    fn add_uncovered(&mut self, fleet: &Fleet, agent: &AgentRecord, is_free: bool, is_guest: bool) {
        let is_ready = fleet.session_valid(agent) && fleet.silence(agent).is_none() && is_free;
        let stages = self.rollout.staged_plan().map_or(&[][..], |plan| &plan.stages);
        self.coverage.add_uncovered(stages, self.rollout.to.hash, agent, is_ready);
        let kinds = if self.needs_kinds() { kinds_of(&self.rollout, agent) } else { Vec::new() };
        if let Some(added) = self.coverage.last_added() {
            added.is_guest = is_guest;
            added.has_rollback_target = fleet.rollback_target_of(agent).is_some();
            added.keeps_collector = self.rollout.changes_collector() && agent.package_platform().is_none();
            added.kinds = kinds;
        }
    }

    /// Notes the ill health of an agent, or its stuck queue. Only an agent that `is_compared` can excuse others.
    fn note_health(
        &mut self,
        (agent, attempt): (&AgentRecord, Option<&Attempt>),
        standing: Standing,
        is_compared: bool,
        is_due: bool,
    ) {
        if standing == Standing::Held && agent.download_error(&self.rollout.to).is_none() {
            let (count, names) = &mut self.held;
            *count += 1;
            names.extend((names.len() < FAILURE_EXAMPLES_MAX).then(|| agent.description.name().into()));
        }
        let Some(health) = agent.health.as_ref().filter(|health| !health.healthy) else {
            return;
        };
        match (attempt, standing) {
            (None, Standing::Unsent | Standing::Dormant | Standing::Held) if is_compared => {
                self.illnesses.add_control(agent);
            }
            (Some(attempt), Standing::Suspect | Standing::Updating) => self.illnesses.add_new(agent, attempt, is_due),
            (Some(attempt), Standing::Excused) if is_compared && attempt.failure.is_none() => {
                self.illnesses.add_as_before(agent, health, attempt);
            }
            _ => {}
        }
    }

    /// Notes a member that takes no part in the rollout.
    fn add_unable(&mut self, fleet: &Fleet, agent: &AgentRecord) {
        let rollout = &self.rollout;
        let is_awaited = rollout.settled_at.is_some() || rollout.stage_of(agent) == rollout.stages.len().checked_sub(1);
        let cannot_render = || agent.check_can_run(&rollout.to) == Err(Reason::CannotRender);
        self.has_unrenderable |= is_awaited && fleet.session_valid(agent) && agent.accepts_config() && cannot_render();
    }

    /// Returns `true` if members run the release without having been sent it, and no other agent has it or waits for it.
    pub(crate) fn is_untried(&self) -> bool {
        let reached = self.reached();
        self.unchanged.present() > 0 && self.waiting.present() == 0 && reached.members() == reached[Standing::Absent]
    }

    /// Returns `true` if an agent is a guest.
    fn is_guest(&self, fleet: &Fleet, agent: &AgentRecord) -> bool {
        let depends_on_reports = || {
            let group = fleet.group(&self.rollout.group);
            group.is_some_and(|group| group.selector.depends_on_reports(&agent.profile.server_labels))
        };
        self.has_dedicated_token && fleet.was_admitted(agent.uid) && depends_on_reports()
    }

    /// Counts the standing of a guest that speaks against the release, and returns the standing that replaces it.
    fn count_vote(&mut self, token: Option<&Arc<str>>, standing: Standing) -> Standing {
        if matches!(standing, Standing::Failed | Standing::Unhealthy) {
            let gate = if standing == Standing::Failed { Gate::Failed } else { Gate::Unhealthy };
            self.votes.entry(Voter::Guests(token.cloned())).or_insert(gate);
        }
        Standing::Guest
    }

    /// Returns the sum of the agents that the rollout has reached.
    pub(crate) fn reached(&self) -> Tally {
        let mut sum = self.unstaged;
        self.stages.iter().for_each(|stage| sum += stage);
        sum
    }
}

impl Returns {
    /// Counts an agent that the withdrawn `rollout` has sent its release, unless the agent is rid of it.
    fn add(&mut self, fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord, attempt: &Attempt) {
        let desired = fleet.desired(agent);
        // The agent has refused the release, or gone back by itself.
        let is_rid_of_it = attempt.failure.is_some() && agent.runs_other_than(&rollout.to);
        let has_left = agent.has_left();
        let is_reachable = fleet.session_valid(agent) && fleet.silence(agent).is_none();
        let is_same = |release: &RevisionSpecRef| agent.offer_of(release) == agent.offer_of(&rollout.to);
        match desired.version.filter(|it| !is_same(it) || desired.basis != Basis::Kept) {
            None => {
                self.stranded += u32::from(!is_rid_of_it && !has_left && desired.reason != Some(Reason::Unverified))
            }
            // Another group gives the agent the same release.
            Some(rollback_target) if is_same(&rollback_target) => {}
            Some(rollback_target) if !is_reachable || agent.runs(&rollback_target) => {}
            Some(rollback_target) if runs_during_outage(agent, &rollback_target) => {}
            Some(rollback_target)
                if agent.has_failed_to_apply(&rollback_target) && !agent.has_failed_to_apply(&rollout.to) =>
            {
                self.failed += 1
            }
            Some(_) => self.pending += 1,
        }
    }
}

/// Refines the standing [`Standing::Unsent`].
fn standing_before_offer(
    rollout: &Rollout,
    agent: &AgentRecord,
    stage: Option<usize>,
    (now, is_held): (FleetTime, bool),
) -> (Standing, Option<FleetTime>) {
    if is_held && rollout.spares_queues() || agent.download_error(&rollout.to).is_some() {
        (Standing::Held, None)
    } else if may_have_ended(rollout, agent, stage) && agent.package_in(&rollout.to).is_none() {
        until(now, rollout.offering_since + POLL_WAIT_MS, Standing::Unsent, Standing::Dormant)
    } else {
        (Standing::Unsent, None)
    }
}

/// Returns `true` for a polling agent in a stage that does not single it out.
fn may_have_ended(rollout: &Rollout, agent: &AgentRecord, stage: Option<usize>) -> bool {
    let is_selected = |index| rollout.planned_stage(index).is_some_and(|stage| stage.selector().is_some());
    agent.session.is_some_and(|session| session.transport == Transport::Http)
        && stage.map_or(rollout.settled_at.is_some(), |index| !is_selected(index))
}

/// Returns `true` if a collector runs a release with an ill component. Its supervisor calls any release failed then.
fn runs_during_outage(agent: &AgentRecord, release: &RevisionSpecRef) -> bool {
    agent.config.status == ConfigStatus::Failed
        && agent.config.reported() == Some(agent.hash_of(release))
        && agent.health.as_ref().is_some_and(|health| health.components.names_components())
}

/// Counts an error message. The last slot of the list has an empty message, and counts all messages without a slot.
fn count_message(failures: &mut Vec<RolloutFailure>, agent: InstanceUid, text: &Arc<str>, error_class: ErrorClass) {
    let matching = failures.iter().position(|failure| normalized_words(&failure.message).eq(normalized_words(text)));
    if matching.is_none() && failures.len() < FAILURE_MESSAGES_MAX {
        let message = if failures.len() + 1 == FAILURE_MESSAGES_MAX { "".into() } else { Arc::clone(text) };
        failures.push(RolloutFailure { message, agents: 0, examples: Vec::new(), error_class });
    }
    let position = matching.unwrap_or(failures.len() - 1);
    let failure = &mut failures[position];
    failure.agents += 1;
    failure.examples.extend((failure.examples.len() < FAILURE_EXAMPLES_MAX).then_some(agent));
}
