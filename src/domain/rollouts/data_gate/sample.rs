//! Chooses the agents whose data the gate compares.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Attempt, Revert, RevertOutcome, Rollout, RolloutPlan};
use ampora_fleet::state::{Fleet, placement};
use ampora_flow::Loss;
use ampora_ids::{InstanceUid, RevisionSpecId};
use ampora_time::FleetTime;

use super::{DataReading, Memory, STAGE_WAIT_MS, Subject};
use crate::kinds::Survey;
use crate::status::AgentStatus;

/// The number of agents that the gate looks at on each of its lists.
const SAMPLE_MAX: usize = 50;

/// The number of agents on each list that the samples of all teams share.
const TEAMS_SAMPLE_MAX: usize = 10 * SAMPLE_MAX;

/// The fewest agents on each list that a team keeps.
const TEAM_SAMPLE_MIN: usize = 5;

/// An offer is recorded up to this long after it was sent, and the collector may have restarted by then.
const RECORDING_DELAY_MS: u64 = 5_000;

/// The agents of one rollout that the data gate compares.
#[derive(Clone, Debug)]
pub struct DataSample {
    /// The rollout.
    pub rollout: Arc<Rollout>,
    pub(super) subject: Subject,
    /// Agents on the new revision that their owners have reported, or that run it for the second time.
    suspects: Shortlist<Offered>,
    /// Other agents on the new revision.
    canaries: Shortlist<Offered>,
    /// Agents that have yet to get the revision.
    pub(super) control: Shortlist<InstanceUid>,
    /// Agents that have returned from it.
    pub(super) reverted: Shortlist<(InstanceUid, Arc<Revert>)>,
    /// The members whose traffic is needed to choose the first stage.
    surveyed: Vec<InstanceUid>,
    /// Whether an agent that the rollout has reached works, even if it cannot be in the sample.
    has_working_agent: bool,
    /// The number of agents that got the revision, and ended too soon after their arrival to export their metrics twice.
    pub(super) early_ends: u32,
    /// The fleet time of the latest offer to an agent that was known before the rollout.
    pub(crate) last_offer_at: Option<FleetTime>,
    pub(crate) last_revert_at: Option<FleetTime>,
    /// See [`ampora_flow::Change::unrelated_drops`].
    pub(crate) unrelated_drops: Vec<Loss>,
    pub(super) memory: Memory,
}

/// A member of the group, as the census has classified it.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) agent: &'a AgentRecord,
    /// Its attempt, if the rollout made it.
    pub(crate) attempt: Option<&'a Attempt>,
    pub(crate) status: AgentStatus,
    /// Whether it belongs to the latest stage, or the rollout has no stages.
    pub(crate) is_in_stage: bool,
    /// Whether its owner has reported that it may lose data.
    pub(crate) may_lose_data: bool,
}

/// An agent on the new revision.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offered {
    pub(super) uid: InstanceUid,
    pub(super) arrived_at: FleetTime,
    /// The fleet time at which the offer was recorded.
    pub(super) offered_at: FleetTime,
    /// A fleet time that is not later than the sending of the offer.
    began_at: FleetTime,
    pub(super) confirmed_at: Option<FleetTime>,
    rollback_target: Option<RevisionSpecId>,
    pub(super) can_revert: bool,
    pub(super) is_in_stage: bool,
    pub(super) is_second_try: bool,
    pub(super) reports_often: bool,
}

/// The agents with the lowest ranks. A rank is a priority and a hash of the agent, so the list is the same in every
/// census and on every node.
#[derive(Clone, Debug)]
pub(super) struct Shortlist<T> {
    agents: BTreeMap<(u8, u64), T>,
    /// The number of agents that were left out.
    left_out: usize,
}

impl<T> Shortlist<T> {
    fn new() -> Self {
        Self { agents: BTreeMap::new(), left_out: 0 }
    }

    fn add(&mut self, rank: (u8, u64), agent: impl FnOnce() -> T) {
        if self.agents.len() < SAMPLE_MAX || self.agents.last_key_value().is_some_and(|(highest, _)| rank < *highest) {
            self.agents.insert(rank, agent());
            self.truncate(SAMPLE_MAX);
        } else {
            self.left_out += 1;
        }
    }

    fn truncate(&mut self, count: usize) {
        while self.agents.len() > count {
            self.agents.pop_last();
            self.left_out += 1;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.agents.values()
    }
}

impl DataSample {
    /// Returns an empty sample; `None` if the data gate has no part in the rollout.
    pub(crate) fn of(rollout: &Arc<Rollout>, is_of_guests: bool) -> Option<Self> {
        let has_flow = rollout.to.flow || rollout.from.as_ref().is_some_and(|from| from.flow);
        (!rollout.is_rolling_back() && (has_flow || rollout.gates().requires_data)).then(|| Self {
            rollout: Arc::clone(rollout),
            subject: Subject { rollout: rollout.id, team: None, is_of_guests },
            suspects: Shortlist::new(),
            canaries: Shortlist::new(),
            control: Shortlist::new(),
            reverted: Shortlist::new(),
            surveyed: Vec::new(),
            has_working_agent: false,
            early_ends: 0,
            last_offer_at: None,
            last_revert_at: None,
            unrelated_drops: Vec::new(),
            memory: Memory::default(),
        })
    }

    /// Returns the key of the sample's readings.
    pub fn subject(&self) -> &Subject {
        &self.subject
    }

    /// Makes this the sample of one team, and shortens it to that team's share. `teams` is the number of all teams.
    pub(crate) fn narrow(&mut self, team: Option<Arc<str>>, teams: usize) {
        let size = (TEAMS_SAMPLE_MAX / teams).max(TEAM_SAMPLE_MIN);
        self.subject.team = team;
        self.suspects.truncate(size);
        self.canaries.truncate(size);
        self.control.truncate(size);
        self.reverted.truncate(size);
    }

    /// Takes over the memory of the latest reading.
    pub(crate) fn follow(&mut self, latest: Option<&DataReading>) {
        if let Some(latest) = latest {
            self.memory = latest.memory.clone();
        }
        if self.memory.survey.is_some() {
            self.surveyed = Vec::new();
        }
    }

    /// Notes whether the revision works on a member, which may be a guest.
    pub(crate) fn note_working(&mut self, member: Member<'_>) {
        // Flow is on by default, also for agents that have no own metrics. The gate does not wait for those.
        if member.agent.reports_own_metrics() || self.rollout.gates().requires_data {
            self.has_working_agent |= member.attempt.is_some() && member.status == AgentStatus::Works;
        }
    }

    /// Considers an agent for the sample.
    pub(crate) fn add(&mut self, fleet: &Fleet, member: Member<'_>) {
        let Member { agent, attempt, status, .. } = member;
        let rollout = &self.rollout;
        if !rollout.to.flow || !agent.sent_telemetry() {
            return;
        }
        let has_ended_early = agent.released().is_some_and(|end| end.at < agent.arrived_at() + STAGE_WAIT_MS);
        self.early_ends += u32::from(attempt.is_some() && AgentStatus::GONE.contains(&status) && has_ended_early);
        // Stages take agents by the high bits of their placement, and the sample should span all stages.
        let hash = placement(agent.uid, rollout.to.hash).reverse_bits();
        let revert = rollout.revert_of(agent);
        match (attempt, status) {
            (None, AgentStatus::Unsent | AgentStatus::Dormant | AgentStatus::Held) => {
                self.control.add((0, hash), || agent.uid);
                let awaits_first_stage =
                    rollout.stages.is_empty() && rollout.plan != RolloutPlan::AllAtOnce && rollout.may_offer();
                if awaits_first_stage && !self.subject.is_of_guests {
                    self.surveyed.push(agent.uid);
                }
            }
            (_, AgentStatus::Reverted) if fleet.session_valid(agent) && agent.runs_other_than(&rollout.to) => {
                let Some(revert) = revert else { return };
                let priority = match revert.outcome {
                    None => 0,
                    Some(RevertOutcome::Persisted) => 1,
                    Some(RevertOutcome::Recovered | RevertOutcome::Unknown) => 2,
                };
                self.reverted.add((priority, hash), || (agent.uid, Arc::clone(revert)));
            }
            (
                Some(attempt),
                AgentStatus::Works | AgentStatus::Pending | AgentStatus::Suspect | AgentStatus::Excused,
            ) if attempt.failure.is_none() && rollout.loss_accepted_at().is_none_or(|at| attempt.offered_at >= at) => {
                let reports_often = rollout.asks_for_frequent_metrics(agent);
                // The process between two tries may be only seconds old, and must not count as the second try.
                let released_at = revert.and_then(|revert| revert.offered_again_at).unwrap_or(FleetTime::ZERO);
                let offered = || Offered {
                    uid: agent.uid,
                    arrived_at: agent.arrived_at(),
                    offered_at: attempt.offered_at,
                    began_at: start_of_attempt(rollout, attempt.offered_at).max(released_at),
                    confirmed_at: attempt.confirmed_at,
                    rollback_target: attempt.rollback_target,
                    can_revert: fleet.revert_target(rollout, agent).is_some(),
                    is_in_stage: member.is_in_stage,
                    is_second_try: revert.is_some(),
                    reports_often,
                };
                if member.may_lose_data || revert.is_some() {
                    self.suspects.add((u8::from(!member.may_lose_data), hash), offered);
                } else {
                    let priority = 2 * u8::from(!member.is_in_stage) + u8::from(!reports_often);
                    self.canaries.add((priority, hash), offered);
                }
            }
            _ => {}
        }
    }

    /// Iterates over the agents on the new revision.
    pub(super) fn offered(&self) -> impl Iterator<Item = &Offered> {
        self.suspects.iter().chain(self.canaries.iter())
    }

    /// Returns the items per minute that the agents outside the sample had before the first stage; `None` unless the
    /// survey knows nine in ten of them.
    pub(super) fn unsampled_per_minute(&self) -> Option<u64> {
        let left_out = self.suspects.left_out + self.canaries.left_out + self.control.left_out;
        if left_out == 0 {
            return Some(0);
        }
        let sampled: BTreeSet<_> = self.agents().into_iter().map(|(uid, _)| uid).collect();
        let unsampled = self.survey()?.iter().filter(|(uid, _)| !sampled.contains(uid));
        let rates: Vec<_> = unsampled.map(|(_, traffic)| traffic.items_per_minute).collect();
        (rates.len() * 10 >= left_out * 9).then(|| rates.into_iter().fold(0, u64::saturating_add))
    }

    /// Returns `true` if the rollout has reached an agent, so that there is something to say about its data.
    pub(crate) fn has_agents(&self) -> bool {
        self.offered().next().is_some() || self.reverted.iter().next().is_some() || self.has_working_agent
    }

    /// Returns `true` if the task should take a reading.
    pub(crate) fn needs_reading(&self) -> bool {
        self.has_agents() || !self.surveyed.is_empty() || self.memory.survey.is_some()
    }

    /// Returns `true` if the first stage waits for the traffic of the members.
    pub(crate) fn awaits_survey(&self) -> bool {
        !self.surveyed.is_empty()
    }

    /// Returns the traffic of the members before the first stage, if this node has asked for it.
    pub(crate) fn survey(&self) -> Option<&Survey> {
        self.memory.survey.as_deref()
    }

    /// Returns the agents whose traffic is needed.
    pub fn surveyed_agents(&self) -> &[InstanceUid] {
        &self.surveyed
    }

    /// Returns the agents whose evidence is needed, each with the fleet time that separates its past from its present.
    pub fn agents(&self) -> Vec<(InstanceUid, FleetTime)> {
        if !self.has_agents() {
            return Vec::new();
        }
        let offered = self.offered().map(|agent| (agent.uid, agent.began_at));
        let control = self.control.iter().map(|uid| (*uid, self.rollout.offering_since));
        offered.chain(control).chain(self.reverted.iter().map(|(uid, revert)| (*uid, revert.at))).collect()
    }

    /// Returns the agents on the new revision, each with the revision that it ran before, if any. The reverted
    /// agents follow, each with `None`.
    pub fn earlier_revisions(&self) -> Vec<(InstanceUid, Option<RevisionSpecId>)> {
        let reverted = self.reverted.iter().map(|(uid, _)| (*uid, None));
        self.offered().map(|agent| (agent.uid, agent.rollback_target)).chain(reverted).collect()
    }
}

/// Returns a fleet time that is not later than the sending of an offer which was recorded at `offered_at`.
pub(crate) fn start_of_attempt(rollout: &Rollout, offered_at: FleetTime) -> FleetTime {
    let earliest = if rollout.offering_since <= offered_at { rollout.offering_since } else { FleetTime::ZERO };
    (offered_at - RECORDING_DELAY_MS).max(earliest)
}
