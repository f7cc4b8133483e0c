//! Takes the census of all open rollouts in one pass over the agents.
//!
//! Most groups select agents by labels that the agents report themselves. An enrollment token is *dedicated* to a group
//! if its labels put its agents into that group. If a group has such a token, members that merely report those labels
//! are *guests*. All guests with the same token count as one agent toward a gate. Otherwise three fake agents could take
//! a working release away from the whole group.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::records::{
    AgentRecord, Attempt, ConfigStatus, Gate, Group, ReleaseReason, ReleaseRef, Rollout, RolloutFailure, Transport,
    normalized_words,
};
use ampora_fleet::state::limits::{FAILURE_EXAMPLES_MAX, FAILURE_MESSAGES_MAX};
use ampora_fleet::state::{Account, Basis, Fleet, Reason};
use ampora_ids::{InstanceUid, RolloutId};
use ampora_time::FleetTime;

use crate::coverage::Coverage;
use crate::data_gate::{DataReading, DataSample};
use crate::departures::Departures;
use crate::illnesses::Illnesses;
use crate::standing::{Standing, Tally, until};

/// The time for which a stage without a selector waits for a polling agent to fetch its offer, if another agent works.
const POLL_WAIT_MS: u64 = 10_000;

/// The censuses of all open rollouts.
#[derive(Debug)]
pub struct Censuses<'a> {
    fleet: &'a Fleet,
    now: FleetTime,
    held: BTreeSet<InstanceUid>,
    by_rollout: BTreeMap<RolloutId, Census>,
}

/// The agents of one rollout.
#[derive(Debug)]
pub struct Census {
    /// The rollout.
    pub rollout: Arc<Rollout>,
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
    /// The gate of the first failed guest of each enrollment token.
    pub(crate) guest_votes: BTreeMap<Arc<str>, Gate>,
    pub(crate) departures: Departures,
    pub(crate) illnesses: Illnesses,
    /// The number of members that are [held](Standing::Held), and the names of the first.
    pub(crate) held: (u32, Vec<Arc<str>>),
    pub(crate) failures: Vec<RolloutFailure>,
    pub(crate) returns: Returns,
    /// The earliest fleet time at which the standing of an agent changes by itself.
    pub(crate) changes_at: Option<FleetTime>,
    /// The fleet time of the latest offer to an agent that was known before the rollout.
    pub(crate) last_offer_at: Option<FleetTime>,
    /// The latest reading of the data gate, which the caller adds before it plans.
    pub data_reading: Option<DataReading>,
    data_sample: Option<DataSample>,
    has_dedicated_token: bool,
    /// Whether all nodes can read the steps of feature level 2.
    pub(crate) has_controls: bool,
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
    let attempt = agent.attempt().filter(|attempt| attempt.release == rollout.to.id);
    attempt.is_none_or(|attempt| !rollout.has_made(attempt) && !fleet.is_given_up(attempt))
        && agent.stays_on(&rollout.to)
}

impl<'a> Censuses<'a> {
    /// Starts a census at this fleet time. The nodes withhold their offers from the agents in `held`, because a restart
    /// would discard a stuck queue.
    pub fn new(fleet: &'a Fleet, now: FleetTime, held: BTreeSet<InstanceUid>) -> Self {
        let accounts = LazyCell::new(|| fleet.accounts().collect::<Vec<_>>());
        let by_rollout = fleet.open_rollouts().map(|open| (open.id, Census::new(fleet, open, &accounts))).collect();
        Self { fleet, now, held, by_rollout }
    }

    /// Counts an agent for the rollout of its group, and for the rollout that has sent it a release.
    pub fn add(&mut self, agent: &AgentRecord) {
        let (fleet, group) = (self.fleet, self.fleet.group_of(agent));
        let open = group.and_then(|group| fleet.open_rollout(&group.name));
        let of_group = open.filter(|open| agent.takes_part(&open.to)).map(|open| open.id);
        if let Some(census) = open.filter(|_| of_group.is_none()).and_then(|open| self.by_rollout.get_mut(&open.id)) {
            census.add_unable(fleet, agent);
        }
        let of_attempt = agent.attempt().and_then(|attempt| fleet.rollout_of(attempt)).map(|rollout| rollout.id);
        for id in of_group.into_iter().chain(of_attempt.filter(|id| Some(*id) != of_group)) {
            if let Some(census) = self.by_rollout.get_mut(&id) {
                let member_of = group.filter(|_| Some(id) == of_group).map(|group| &**group);
                census.add(fleet, agent, member_of, (self.now, self.held.contains(&agent.uid)));
            }
        }
    }

    /// Returns the censuses, the oldest rollout first.
    pub fn finish(self) -> impl Iterator<Item = Census> + use<> {
        self.by_rollout.into_values().map(|mut census| {
            census.failures.sort_by_key(|failure| (failure.message.is_empty(), std::cmp::Reverse(failure.agents)));
            if let Some(sample) = &mut census.data_sample {
                sample.has_turnover = census.departures.has_turnover();
            }
            census
        })
    }
}

impl Census {
    fn new(fleet: &Fleet, rollout: &Arc<Rollout>, accounts: &[Account<'_>]) -> Self {
        let has_dedicated_token = fleet.group(&rollout.group).is_some_and(|group| {
            accounts.iter().any(|account| group.selector.matches_by_server_labels(account.labels))
        });
        Self {
            rollout: Arc::clone(rollout),
            stages: vec![Tally::default(); rollout.stages.len()],
            unstaged: Tally::default(),
            waiting: Tally::default(),
            unchanged: Tally::default(),
            unchanged_in_stage: 0,
            has_unrenderable: false,
            coverage: Coverage::default(),
            named: Vec::new(),
            guest_votes: BTreeMap::new(),
            departures: Departures::default(),
            illnesses: Illnesses::default(),
            held: Default::default(),
            failures: Vec::new(),
            returns: Returns::default(),
            changes_at: None,
            last_offer_at: None,
            data_reading: None,
            data_sample: DataSample::of(rollout),
            has_dedicated_token,
            has_controls: fleet.has_controls(),
        }
    }

    /// Returns the agents that the data gate compares; `None` if the gate has nothing to judge.
    pub fn data_sample(&self) -> Option<&DataSample> {
        self.data_sample.as_ref().filter(|sample| sample.has_subject())
    }

    /// Counts an agent. `member_of` is the rollout's group if the agent is a member.
    fn add(
        &mut self,
        fleet: &Fleet,
        agent: &AgentRecord,
        member_of: Option<&Group>,
        (now, is_held): (FleetTime, bool),
    ) {
        let rollout = Arc::clone(&self.rollout);
        let attempt = agent.attempt().filter(|attempt| rollout.has_made(attempt));
        let stage = member_of.and_then(|_| rollout.stage_of(agent));
        let (standing, changes_at) = match Standing::of(fleet, &rollout, agent, attempt, now) {
            (Standing::Unsent, _) if is_held && rollout.spares_queues() => (Standing::Held, None),
            (Standing::Unsent, _) if may_have_ended(&rollout, agent, stage) => {
                until(now, rollout.offering_since + POLL_WAIT_MS, Standing::Unsent, Standing::Dormant)
            }
            found => found,
        };
        self.changes_at = self.changes_at.into_iter().chain(changes_at.filter(|at| *at > now)).min();
        // New agents may never stop arriving.
        let offered_at = attempt.filter(|_| agent.first_seen <= rollout.started_at).map(|attempt| attempt.offered_at);
        self.last_offer_at = self.last_offer_at.max(offered_at);
        let guest_token = self.guest_token(fleet, agent);
        if let Some(sample) = self.data_sample.as_mut().filter(|_| member_of.is_some()) {
            let has_passed = stage.is_some_and(|index| index + 1 < rollout.stages.len());
            sample.add((agent, attempt), standing, guest_token.is_some(), has_passed);
        }
        let is_unchanged = member_of.is_some() && is_unchanged(fleet, &rollout, agent);
        let is_compared = guest_token.is_none() && !is_unchanged;
        if is_compared && member_of.is_some() {
            self.departures.add(fleet, &rollout, (agent, attempt), now);
        }
        if standing != Standing::Held || guest_token.is_none() {
            self.note_health((agent, attempt), standing, is_compared, changes_at.is_some_and(|at| at <= now));
        }
        let problems = [Standing::AGAINST, Standing::LEAVING, &[Standing::Lost, Standing::Updating, Standing::Held]];
        let has_problem = problems.iter().any(|it| it.contains(&standing));
        let standing = match guest_token {
            Some(token) if has_problem => self.count_vote(token, standing),
            _ if standing == Standing::Works && member_of.is_none() => Standing::Left,
            _ => standing,
        };
        let failure = attempt.and_then(|attempt| attempt.failure.as_deref());
        if let Some(failure) = failure {
            count_message(&mut self.failures, agent.uid, &failure.message);
        }
        if let Some(attempt) = attempt.filter(|_| !rollout.is_active()) {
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
            self.coverage.add_covered();
            if Some(stage) == current && rollout.stages[stage].named.binary_search(&agent.uid).is_ok() {
                self.named.push((agent.uid, standing));
            }
            &mut self.stages[stage]
        } else {
            if rollout.is_under_way() {
                self.add_uncovered(
                    fleet,
                    agent,
                    failure.is_none() && standing != Standing::Held,
                    guest_token.is_some(),
                );
            }
            if attempt.is_some() || rollout.settled_at.is_some() { &mut self.unstaged } else { &mut self.waiting }
        };
        tally.add(standing, failure.map(|failure| failure.gate), agent.runs(&rollout.to));
    }

    /// Notes a member that a later stage can cover. Unless it `is_free`, no stage counts on it.
    fn add_uncovered(&mut self, fleet: &Fleet, agent: &AgentRecord, is_free: bool, is_guest: bool) {
        let is_ready = fleet.session_valid(agent) && fleet.silence(agent).is_none() && is_free;
        let stages = self.rollout.staged_plan().map_or(&[][..], |plan| &plan.stages);
        self.coverage.add_uncovered(stages, self.rollout.to.hash, agent, is_ready);
        self.coverage.rank_last(is_guest, fleet.rollback_target_of(agent).is_some());
    }

    /// Notes the ill health of an agent, or its stuck queue. Only an agent that `is_compared` can excuse others.
    fn note_health(
        &mut self,
        (agent, attempt): (&AgentRecord, Option<&Attempt>),
        standing: Standing,
        is_compared: bool,
        is_due: bool,
    ) {
        if standing == Standing::Held {
            let (count, names) = &mut self.held;
            *count += 1;
            names.extend((names.len() < FAILURE_EXAMPLES_MAX).then(|| Arc::clone(&agent.description.name)));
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

    /// Returns the enrollment token or rule of an agent if the agent is a guest.
    fn guest_token<'a>(&self, fleet: &'a Fleet, agent: &AgentRecord) -> Option<&'a Arc<str>> {
        let group = self.has_dedicated_token.then(|| fleet.group(&self.rollout.group))??;
        fleet.account_of(agent.uid).filter(|_| group.selector.depends_on_reports(&agent.server_labels))
    }

    /// Counts the standing of a guest that speaks against the release, and returns the standing that replaces it.
    fn count_vote(&mut self, token: &Arc<str>, standing: Standing) -> Standing {
        if matches!(standing, Standing::Failed | Standing::Unhealthy) {
            let gate = if standing == Standing::Failed { Gate::Failed } else { Gate::Unhealthy };
            self.guest_votes.entry(Arc::clone(token)).or_insert(gate);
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
        let has_left = agent.released().is_some_and(|released| released.reason == ReleaseReason::Goodbye);
        let is_reachable = fleet.session_valid(agent) && fleet.silence(agent).is_none();
        let is_same = |release: &ReleaseRef| agent.offer_of(release) == agent.offer_of(&rollout.to);
        match desired.version.filter(|it| !is_same(it) || desired.basis != Basis::Kept) {
            None => {
                self.stranded += u32::from(!is_rid_of_it && !has_left && desired.reason != Some(Reason::Unverified))
            }
            // Another group gives the agent the same release.
            Some(rollback_target) if is_same(&rollback_target) => {}
            Some(rollback_target) if !is_reachable || agent.runs(&rollback_target) => {}
            Some(rollback_target) if runs_during_outage(agent, &rollback_target) => {}
            Some(rollback_target) if agent.has_refused(&rollback_target) && !agent.has_refused(&rollout.to) => {
                self.failed += 1
            }
            Some(_) => self.pending += 1,
        }
    }
}

/// Returns `true` for a polling agent in a stage that does not single it out.
fn may_have_ended(rollout: &Rollout, agent: &AgentRecord, stage: Option<usize>) -> bool {
    let is_selected = |index| rollout.planned_stage(index).is_some_and(|stage| stage.selector().is_some());
    agent.session.is_some_and(|session| session.transport == Transport::Http)
        && stage.map_or(rollout.settled_at.is_some(), |index| !is_selected(index))
}

/// Returns `true` if a collector runs a release with an ill component. Its supervisor calls any release failed then.
fn runs_during_outage(agent: &AgentRecord, release: &ReleaseRef) -> bool {
    agent.config.status == ConfigStatus::Failed
        && agent.config.reported() == Some(agent.hash_of(release))
        && agent.health.as_ref().is_some_and(|health| health.components.names_components())
}

/// Counts an error message. The last slot of the list has an empty message, and counts all messages without a slot.
fn count_message(failures: &mut Vec<RolloutFailure>, agent: InstanceUid, text: &Arc<str>) {
    let matching = failures.iter().position(|failure| normalized_words(&failure.message).eq(normalized_words(text)));
    if matching.is_none() && failures.len() < FAILURE_MESSAGES_MAX {
        let message = if failures.len() + 1 == FAILURE_MESSAGES_MAX { "".into() } else { Arc::clone(text) };
        failures.push(RolloutFailure { message, agents: 0, examples: Vec::new() });
    }
    let position = matching.unwrap_or(failures.len() - 1);
    let failure = &mut failures[position];
    failure.agents += 1;
    failure.examples.extend((failure.examples.len() < FAILURE_EXAMPLES_MAX).then_some(agent));
}
