//! The part of a census that concerns lost data.
//!
//! Each census has one for its guests, and one for its other members. Both kinds of agent are reverted by the same rules,
//! but apart, so that the metrics of a guest can neither stop a revision nor cover up the loss of a member.

use std::sync::Arc;

use ampora_fleet::records::Rollout;
use ampora_fleet::state::Fleet;
use ampora_time::FleetTime;

use crate::data_gate::{DataReading, DataSample, Member, Readings};
use crate::reverts::Reverts;
use crate::status::AgentStatus;

/// Agents whose data is judged together.
#[derive(Debug)]
pub(crate) struct DataCensus {
    /// The number of those that are not gone.
    pub(crate) present: u32,
    pub(crate) reverts: Reverts,
    /// The latest reading of the data gate.
    pub(crate) reading: Option<DataReading>,
    /// The agents for the next reading; `None` if the data gate has no part in the rollout.
    pub(crate) sample: Option<DataSample>,
}

impl DataCensus {
    pub(super) fn new(rollout: &Arc<Rollout>, is_of_guests: bool) -> Self {
        Self { present: 0, reverts: Reverts::default(), reading: None, sample: DataSample::of(rollout, is_of_guests) }
    }

    pub(super) fn add(&mut self, fleet: &Fleet, rollout: &Rollout, member: Member<'_>, now: FleetTime) {
        self.present += u32::from(!AgentStatus::GONE.contains(&member.status));
        self.reverts.add(fleet, rollout, member, now);
        if let Some(sample) = &mut self.sample {
            sample.add(fleet, member);
        }
    }

    /// Completes the sample. `last_offer_at` is the time of the latest offer to an agent that was known before the rollout.
    pub(super) fn finish(&mut self, last_offer_at: Option<FleetTime>) {
        if let Some(sample) = &mut self.sample {
            sample.last_offer_at = last_offer_at;
            sample.last_revert_at = self.reverts.latest_at();
            sample.unrelated_drops = self.reverts.unrelated_drops(self.present);
        }
    }

    /// Takes the latest reading, and returns the sample for the next one if that is needed.
    pub(super) fn exchange_reading(&mut self, readings: &Readings) -> Option<DataSample> {
        let sample = self.sample.as_mut()?;
        self.reading = readings.get(sample.subject()).cloned();
        sample.follow(self.reading.as_ref());
        sample.needs_reading().then(|| sample.clone())
    }
}
