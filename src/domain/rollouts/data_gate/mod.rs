//! The data gate's part in a rollout: when a verdict holds a stage back, pauses the rollout, or enters the log.
//!
//! The census draws a [`DataSample`]. The task asks the owners of its agents for [`Measurements`], and hands the resulting
//! [`DataReading`] to the planner with a later census. The rules of the verdict itself are in the crate `flow`, and
//! `reverts` decides what happens to the agents that lose data.

mod judge;
mod sample;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::proposal::{LosingAgent, Step};
use ampora_fleet::records::{DataCheck, Gate, GateAction, Obstacle, Rollout, RolloutPlan, RolloutRules};
use ampora_flow::{AfterRevert, AgentVerdict, Verdict};
use ampora_ids::{InstanceUid, RolloutId};
use ampora_time::FleetTime;

pub use self::judge::Measurements;
pub(crate) use self::judge::change_of;
pub use self::sample::DataSample;
pub(crate) use self::sample::{Member, start_of_attempt};
use crate::census::DataCensus;
use crate::kinds::Survey;
use crate::reverts::RevertPlanner;

/// The longest time for which the gate waits for a clear verdict on an agent. An exporter retries for as long.
pub const PATIENCE_MS: u64 = 300_000;

/// The longest time for which a stage waits for a verdict after a revert. Its outcome can take the whole usual time, and
/// the canary that then replaces the reverted agent needs as much again.
pub const PATIENCE_AFTER_REVERT_MS: u64 = 2 * PATIENCE_MS;

/// The time for which a stage waits for each of its chosen agents, which is two exports at the usual interval.
pub const STAGE_WAIT_MS: u64 = 130_000;

/// The age at which the stored figures are replaced although the verdict is the same.
const STORED_AGE_MS: u64 = 30_000;

/// The shortest time between two readings of a rollout, which applies when offers have just begun, or an agent may lose
/// data.
const PERIOD_MIN_MS: u64 = 2_000;

/// The longest time between two readings of a rollout.
const PERIOD_MAX_MS: u64 = 10_000;

/// The age at which a reading no longer counts.
const READING_AGE_MAX_MS: u64 = 3 * PERIOD_MAX_MS;

/// The agents from which a sample is drawn.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    rollout: RolloutId,
    /// Their team, if the teams of the rollout are judged apart.
    team: Option<Arc<str>>,
    is_of_guests: bool,
}

/// The latest reading of each subject.
pub type Readings = BTreeMap<Subject, DataReading>;

/// The result of judging a sample. It lives in the memory of the task, and a new holder of the lease takes another.
#[derive(Clone, Debug)]
pub struct DataReading {
    /// The resource version of the rollout from which the sample was drawn. A step that changes it makes the reading
    /// void. Steps that only concern single agents, such as reverts, do not.
    resource_version: u64,
    pub(crate) at: FleetTime,
    /// `None` if there is no agent to judge, as after an operator has accepted a loss.
    check: Option<Arc<DataCheck>>,
    /// The agents that lose data, and have a revision to return to.
    pub(crate) revertible: Vec<Revertible>,
    /// Whether at least as many agents lose data as deliver it.
    is_loss_widespread: bool,
    /// The time for which the stage has waited since its latest offer.
    waited_ms: u64,
    /// The state of the reverted agents on the old revision.
    pub(crate) after_reverts: BTreeMap<InstanceUid, AfterRevert>,
    /// The verdicts on the agents that run the revision for the second time.
    pub(crate) second_tries: BTreeMap<InstanceUid, AgentVerdict>,
    memory: Memory,
}

/// An agent that loses data, and has a revision to return to.
#[derive(Clone, Debug)]
pub(crate) struct Revertible {
    pub(crate) agent: LosingAgent,
    /// Whether agents on the old revision deliver the data that it loses.
    pub(crate) has_control: bool,
}

/// The facts that each reading hands on to the next.
#[derive(Clone, Debug, Default)]
struct Memory {
    /// The fleet time of the first reading. Agents get their time to report again after a change of the leader.
    first_at: Option<FleetTime>,
    doubt: Option<Doubt>,
    survey: Option<Arc<Survey>>,
}

/// A verdict that neither clears an agent nor finds that it loses data.
#[derive(Clone, Copy, Debug)]
struct Doubt {
    verdict: Verdict,
    since: FleetTime,
}

impl DataReading {
    /// Returns the fleet time at which the rollout needs its next reading.
    pub fn next_at(&self, rollout: &Rollout) -> FleetTime {
        let verdict = self.check.as_ref().map(|check| check.judgment.verdict);
        let is_urgent = self.resource_version != rollout.resource_version
            || matches!(verdict, Some(Verdict::Suspect | Verdict::Losing))
            || self.after_reverts.values().any(|shown| *shown == AfterRevert::Waiting)
            || self.second_tries.values().any(|verdict| *verdict == AgentVerdict::Waiting);
        let quiet_ms = if is_urgent { 0 } else { self.at.ms_since(rollout.offering_since) };
        self.at + (quiet_ms / 10).clamp(PERIOD_MIN_MS, PERIOD_MAX_MS)
    }
}

/// The data gate of one rollout at one time.
pub(crate) struct DataGate<'a> {
    rollout: &'a Rollout,
    /// The reading, if it is current.
    reading: Option<&'a DataReading>,
    /// Whether the gate has a part in the rollout, and an agent to judge.
    applies: bool,
    pub(crate) reverts: RevertPlanner<'a>,
}

impl<'a> DataGate<'a> {
    pub(crate) fn of(rollout: &'a Rollout, census: &'a DataCensus, now: FleetTime, is_window_open: bool) -> Self {
        let applies = census.sample.as_ref().is_some_and(DataSample::has_agents);
        let is_current = |reading: &&DataReading| {
            reading.resource_version == rollout.resource_version && now.ms_since(reading.at) < READING_AGE_MAX_MS
        };
        let reading = if applies { census.reading.as_ref().filter(is_current) } else { None };
        let reverts = RevertPlanner {
            rollout,
            reverts: &census.reverts,
            is_reproduced: census.reverts.reproduction().is_some(),
            reading,
            awaits_reading: applies && reading.is_none(),
            members: census.present,
            is_window_open,
            now,
        };
        Self { rollout, reading, applies, reverts }
    }

    /// Returns the current verdict, if there is one.
    pub(crate) fn check(&self) -> Option<&'a Arc<DataCheck>> {
        self.reading?.check.as_ref()
    }

    /// Returns `true` if the gate waits for the task, and not for the agents.
    pub(crate) fn awaits_reading(&self) -> bool {
        self.reverts.awaits_reading
    }

    /// Returns the verdict to store with the census. `step` is the step that the planner takes.
    pub(crate) fn to_store(&self, step: Option<&Step>) -> Option<Arc<DataCheck>> {
        let stored = self.rollout.progress.data.as_ref();
        let stops = matches!(step, Some(Step::Halt { gate: Gate::Data, .. }));
        let replaces = |new: &DataCheck, stored: &DataCheck| {
            let is_stored_loss = stored.judgment.verdict == Verdict::Losing;
            // The evidence of a loss stays while its agents are reverted, and after it has stopped the rollout.
            if is_stored_loss && self.rollout.gate == Some(Gate::Data) {
                return false;
            } else if is_stored_loss && (stops || self.reverts.are_undecided()) {
                return step.is_some() && new.judgment.verdict == Verdict::Losing;
            }
            step.is_some()
                || (new.judgment.verdict, new.doubted_since) != (stored.judgment.verdict, stored.doubted_since)
                || new.at_fleet.ms_since(stored.at_fleet) >= STORED_AGE_MS
        };
        self.check().filter(|new| stored.is_none_or(|stored| replaces(new, stored))).or(stored).cloned()
    }

    /// Returns the step that pauses the rollout, if its agents lose data and reverts do not end that, or if they have
    /// stopped reporting.
    pub(crate) fn pause(&self) -> Option<Step> {
        let reading = self.reading?;
        let judgment = &reading.check.as_ref()?.judgment;
        let has_no_remedy = self.rollout.on_gate() == GateAction::Pause
            || reading.is_loss_widespread && !self.reverts.will_revert() && !self.reverts.are_undecided();
        let is_due = judgment.verdict == Verdict::Losing && (judgment.loss.is_none() || has_no_remedy);
        (is_due && self.rollout.is_active() && self.rollout.gate.is_none()).then(|| Step::Halt {
            gate: Gate::Data,
            agents: judgment.new.losing,
            reason: judgment.text.as_str().into(),
            may_roll_back: false,
        })
    }

    /// Returns the reason why the current stage may not pass, or why the rollout may not end after the last one.
    pub(crate) fn obstacle(&self, rules: RolloutRules) -> Option<Obstacle> {
        let rollout = self.rollout;
        let is_first_default_stage = rollout.plan == RolloutPlan::SlowStart && rollout.stages.len() == 1;
        let requires_data = rollout.gates().requires_data && rollout.settled_at.is_none();
        let Some(reading) = self.reading else {
            // The last known obstacle stays on display until the next reading.
            let is_known = |obstacle: &Obstacle| matches!(obstacle, Obstacle::DataInDoubt | Obstacle::NoData);
            return self.applies.then(|| rollout.progress.obstacle.filter(is_known).unwrap_or(Obstacle::NoVerdict));
        };
        let check = reading.check.as_ref()?;
        let is_doubt_overdue = check.doubted_since.is_some_and(|since| check.at_fleet >= since + PATIENCE_MS);
        let is_in_doubt = match check.judgment.verdict {
            Verdict::Ok | Verdict::CannotBeJudged
                if is_first_default_stage && reading.waited_ms < rules.first_stage_min_ms() =>
            {
                return Some(Obstacle::NoVerdict);
            }
            Verdict::Ok => false,
            Verdict::Pending => return Some(Obstacle::NoVerdict),
            Verdict::TooLittleTraffic | Verdict::NotReporting | Verdict::CannotBeJudged => {
                return requires_data.then_some(Obstacle::NoData);
            }
            // A few agents that have nowhere to return do not keep the revision from the others.
            Verdict::Losing => {
                self.reverts.will_revert() || reading.is_loss_widespread || reading.waited_ms < STAGE_WAIT_MS
            }
            Verdict::Suspect => !is_doubt_overdue || requires_data,
            // Waiting protects nobody once all agents have the revision. The watch goes on.
            Verdict::Backend => !is_doubt_overdue || rollout.settled_at.is_none(),
        };
        is_in_doubt.then_some(Obstacle::DataInDoubt)
    }
}
