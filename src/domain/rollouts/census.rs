//! Takes the census of all open rollouts in one pass over the agents.
//!
//! Most groups select agents by labels that the agents report themselves. An enrollment token is *dedicated* to a group
//! if its labels put its agents into that group. If a group has such a token, members that merely report those labels
//! are *guests*. All guests with the same token count as one agent toward a gate. Otherwise three fake agents could take
//! a working release away from the whole group.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Attempt, Gate, Group, ReleaseReason, ReleaseRef, Rollout, RolloutFailure};
use ampora_fleet::state::limits::{FAILED_STEP, FAILURE_EXAMPLES_MAX, FAILURE_MESSAGES_MAX};
use ampora_fleet::state::{Account, Basis, Fleet, Reason};
use ampora_ids::{InstanceUid, RolloutId};
use ampora_time::FleetTime;

use crate::coverage::Coverage;
use crate::data_gate::{DataReading, DataSample};
use crate::standing::{Standing, Tally};

/// The censuses of all open rollouts.
#[derive(Debug)]
pub struct Censuses<'a> {
    fleet: &'a Fleet,
    now: FleetTime,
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
    /// Agents whose bad health has reached its limit, at most [`FAILED_STEP`].
    pub(crate) due: Vec<InstanceUid>,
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
    /// Starts a census at this fleet time.
    pub fn new(fleet: &'a Fleet, now: FleetTime) -> Self {
        let accounts = LazyCell::new(|| fleet.accounts().collect::<Vec<_>>());
        let by_rollout = fleet.open_rollouts().map(|open| (open.id, Census::new(fleet, open, &accounts))).collect();
        Self { fleet, now, by_rollout }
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
                census.add(fleet, agent, member_of, self.now);
            }
        }
    }

    /// Returns the censuses, the oldest rollout first.
    pub fn finish(self) -> impl Iterator<Item = Census> + use<> {
        self.by_rollout.into_values().map(|mut census| {
            census.failures.sort_by_key(|failure| (failure.message.is_empty(), std::cmp::Reverse(failure.agents)));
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
            due: Vec::new(),
            failures: Vec::new(),
            returns: Returns::default(),
            changes_at: None,
            last_offer_at: None,
            data_reading: None,
            data_sample: DataSample::of(rollout),
            has_dedicated_token,
        }
    }

    /// Returns the agents that the data gate compares; `None` if the gate has nothing to judge.
    pub fn data_sample(&self) -> Option<&DataSample> {
        self.data_sample.as_ref().filter(|sample| sample.has_subject())
    }

    /// Counts an agent. `member_of` is the rollout's group if the agent is a member.
    fn add(&mut self, fleet: &Fleet, agent: &AgentRecord, member_of: Option<&Group>, now: FleetTime) {
        let rollout = Arc::clone(&self.rollout);
        let attempt = agent.attempt().filter(|attempt| rollout.has_made(attempt));
        let (standing, changes_at) = Standing::of(fleet, &rollout, agent, attempt, now);
        match changes_at {
            Some(at) if at <= now => self.due.extend((self.due.len() < FAILED_STEP).then_some(agent.uid)),
            _ => self.changes_at = self.changes_at.into_iter().chain(changes_at).min(),
        }
        // New agents may never stop arriving.
        let offered_at = attempt.filter(|_| agent.first_seen <= rollout.started_at).map(|attempt| attempt.offered_at);
        self.last_offer_at = self.last_offer_at.max(offered_at);
        let guest_token = self.guest_token(fleet, agent);
        if let Some(sample) = self.data_sample.as_mut().filter(|_| member_of.is_some()) {
            sample.add(agent, attempt, standing, guest_token.is_some());
        }
        let standing = match guest_token {
            Some(token) if Standing::AGAINST.contains(&standing) => self.count_vote(token, standing),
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
        } else if is_unchanged(fleet, &rollout, agent) {
            let selector = current.and_then(|index| rollout.planned_stage(index)?.selector());
            self.unchanged_in_stage +=
                u32::from(standing == Standing::Works && selector.is_some_and(|it| it.matches(agent)));
            &mut self.unchanged
        } else if let Some(stage) = rollout.stage_of(agent) {
            self.coverage.add_covered();
            if Some(stage) == current && rollout.stages[stage].named.binary_search(&agent.uid).is_ok() {
                self.named.push((agent.uid, standing));
            }
            &mut self.stages[stage]
        } else {
            if rollout.is_under_way() {
                let is_ready = fleet.session_valid(agent) && fleet.silence(agent).is_none() && failure.is_none();
                let stages = rollout.staged_plan().map_or(&[][..], |plan| &plan.stages);
                self.coverage.add_uncovered(stages, rollout.to.hash, agent, is_ready);
                self.coverage.rank_last(guest_token.is_some(), fleet.rollback_target_of(agent).is_some());
            }
            if attempt.is_some() || rollout.settled_at.is_some() { &mut self.unstaged } else { &mut self.waiting }
        };
        tally.add(standing, failure.map(|failure| failure.gate), agent.runs(&rollout.to));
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
            Some(rollback_target) if agent.has_refused(&rollback_target) && !agent.has_refused(&rollout.to) => {
                self.failed += 1
            }
            Some(_) => self.pending += 1,
        }
    }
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

/// Splits a text into words, and replaces every word that contains a digit, such as an address, with `0`.
fn normalized_words(text: &str) -> impl Iterator<Item = &str> {
    let is_word_char = |c: char| c.is_alphanumeric() || matches!(c, '.' | ':' | '-' | '_');
    let words = text.split(move |c| !is_word_char(c)).filter(|word| !word.is_empty());
    words.map(|word| if word.bytes().any(|byte| byte.is_ascii_digit()) { "0" } else { word })
}
