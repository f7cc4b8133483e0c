//! The data gate's part in a rollout: when a verdict holds a stage back, stops the rollout, or enters the log.
//!
//! The census draws a [`DataSample`]. The task asks the owners of its agents for evidence, and hands the resulting
//! [`DataReading`] to the planner with a later census. The rules of the verdict itself are in the crate `flow`.

mod sample;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::proposal::Step;
use ampora_fleet::records::{DataCheck, Gate, Obstacle, Rollout, RolloutState};
use ampora_flow::{Counts, Verdict};
use ampora_ids::RolloutId;
use ampora_time::FleetTime;

pub use self::sample::DataSample;
use crate::census::Census;

/// The time for which a doubt may last before the rollout pauses, and for which the watch awaits a first verdict.
pub(crate) const PATIENCE_MS: u64 = 300_000;

/// A doubt that arises this soon after a confirmation comes from the agent's first three exports.
const FIRST_EXPORTS_MS: u64 = 200_000;

/// The age at which the stored figures are replaced although the verdict is the same.
const STORED_AGE_MS: u64 = 30_000;

/// The shortest time between two readings of a rollout, which applies when offers have just begun.
const PERIOD_MIN_MS: u64 = 2_000;

/// The longest time between two readings of a rollout.
const PERIOD_MAX_MS: u64 = 10_000;

/// The age at which a reading no longer counts.
const READING_AGE_MAX_MS: u64 = 3 * PERIOD_MAX_MS;

/// The rollout that a sample is about, and the team if its teams are judged apart.
pub type Subject = (RolloutId, Option<Option<Arc<str>>>);

/// The latest reading of each subject.
pub type Readings = BTreeMap<Subject, DataReading>;

/// The result of judging a sample. It lives in the memory of the task, and a new holder of the lease takes another.
#[derive(Clone, Debug)]
pub struct DataReading {
    /// The resource version of the rollout from which the sample was drawn. Every step makes the reading void.
    resource_version: u64,
    at: FleetTime,
    /// `None` if an operator has accepted a loss, and no agent has been offered the release since.
    check: Option<Arc<DataCheck>>,
    /// Whether the earlier stages had only idle agents, so that the current one is the first that can show a loss.
    follows_idle_stages: bool,
}

impl DataReading {
    /// Returns the fleet time at which the rollout needs its next reading.
    pub fn next_at(&self, rollout: &Rollout) -> FleetTime {
        let quiet_ms = if self.resource_version == rollout.resource_version {
            self.at.ms_since(rollout.offering_since)
        } else {
            0
        };
        self.at + (quiet_ms / 10).clamp(PERIOD_MIN_MS, PERIOD_MAX_MS)
    }
}

/// Returns the start of the gate's patience if the verdict is a doubt. `earlier` is that of the verdict before, and
/// `confirmed_at` the latest confirmation.
fn doubted_since(
    rollout: &Rollout,
    verdict: Verdict,
    [earlier, confirmed_at]: [Option<FleetTime>; 2],
    now: FleetTime,
) -> Option<FleetTime> {
    // A doubt that arises late in a soak gets the same time as an early one.
    let since = earlier.or(confirmed_at.filter(|at| now.ms_since(*at) <= FIRST_EXPORTS_MS)).unwrap_or(now);
    matches!(verdict, Verdict::Suspect | Verdict::Backend).then(|| since.max(rollout.counted_since))
}

/// The data gate of one rollout at one time.
pub(crate) struct DataGate<'a> {
    rollout: &'a Rollout,
    /// The reading, if it is current.
    reading: Option<&'a DataReading>,
    /// Whether the gate has a part in the rollout, and an agent to judge.
    applies: bool,
    /// The fleet time of the latest switch to a new collector.
    upgraded_at: Option<FleetTime>,
    now: FleetTime,
}

impl<'a> DataGate<'a> {
    pub(crate) fn of(census: &'a Census, now: FleetTime) -> Self {
        let rollout = &*census.rollout;
        let applies = census.data_sample().is_some();
        let is_current = |it: &&DataReading| {
            it.resource_version == rollout.resource_version && now.ms_since(it.at) < READING_AGE_MAX_MS
        };
        let reading = census.data_reading.as_ref().filter(is_current).filter(|_| applies);
        let upgraded_at = census.last_offer_at.filter(|_| rollout.changes_collector());
        Self { rollout, reading, applies, upgraded_at, now }
    }

    pub(crate) fn check(&self) -> Option<&'a Arc<DataCheck>> {
        self.reading?.check.as_ref()
    }

    /// Returns `true` if the gate waits for the task, and not for the agents.
    pub(crate) fn awaits_reading(&self) -> bool {
        self.applies && self.reading.is_none()
    }

    /// Returns `true` if the stored verdict says that the release has met no traffic yet, although the group has some.
    pub(crate) fn has_missed_traffic(&self) -> bool {
        self.rollout.progress.data.as_ref().is_some_and(|check| {
            check.judgment.verdict == Verdict::TooLittleTraffic
                && check.judgment.old.signals.iter().any(|(_, figures)| figures.per_minute != Counts::default())
        })
    }

    /// Returns the verdict to store with the census. `step` is the step that the planner takes.
    pub(crate) fn to_store(&self, step: Option<&Step>) -> Option<Arc<DataCheck>> {
        let stored = self.rollout.progress.data.as_ref();
        let replaces = |new: &DataCheck, stored: &DataCheck| match step {
            Some(Step::Stop { gate: Gate::Data, .. }) => true,
            // The evidence that has stopped the rollout stays.
            _ if self.rollout.gate == Some(Gate::Data) && stored.judgment.verdict == Verdict::Losing => false,
            Some(_) => true,
            None => {
                (new.judgment.verdict, new.doubted_since) != (stored.judgment.verdict, stored.doubted_since)
                    || new.at_fleet.ms_since(stored.at_fleet) >= STORED_AGE_MS
            }
        };
        self.check().filter(|new| stored.is_none_or(|stored| replaces(new, stored))).or(stored).cloned()
    }

    /// Returns the step that stops the rollout, if the release loses data or a doubt has lasted too long.
    pub(crate) fn stop(&self) -> Option<Step> {
        let (check, rollout) = (self.check()?, self.rollout);
        let is_due = match check.doubted_since {
            Some(since) => rollout.state == RolloutState::Running && check.at_fleet >= since + PATIENCE_MS,
            None => {
                check.judgment.verdict == Verdict::Losing && (rollout.gate.is_none() || rollout.rolls_back_on(check))
            }
        };
        is_due.then_some(Step::Stop { gate: Gate::Data, agents: check.judgment.new.losing })
    }

    /// Returns the reason why the current stage may not pass, or why the watch after the last one may not end.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        let rollout = self.rollout;
        let requires_data = rollout.gates().requires_data && rollout.settled_at.is_none();
        let Some(reading) = self.reading else {
            // The last known obstacle stays on display until the next reading.
            let is_known = |it: &Obstacle| matches!(it, Obstacle::DataInDoubt | Obstacle::NoData);
            return self.applies.then(|| rollout.progress.obstacle.filter(is_known).unwrap_or(Obstacle::NoVerdict));
        };
        let awaits_verdict = match rollout.settled_at {
            Some(at) => self.now < self.upgraded_at.unwrap_or(at).max(at).max(rollout.counted_since) + PATIENCE_MS,
            None => rollout.stages.len() == 1 || reading.follows_idle_stages || requires_data,
        };
        match reading.check.as_ref()?.judgment.verdict {
            Verdict::Ok => None,
            Verdict::Pending => awaits_verdict.then_some(Obstacle::NoVerdict),
            Verdict::Suspect | Verdict::Backend | Verdict::Losing => Some(Obstacle::DataInDoubt),
            Verdict::TooLittleTraffic | Verdict::NotReporting | Verdict::CannotBeJudged => {
                requires_data.then_some(Obstacle::NoData)
            }
        }
    }
}
