//! The data gate of a rollout, which compares the data of the agents on the new revision with that of the others.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use crate::flow::{Signal, SignalRates};

/// The percentage of each signal that one change is meant to filter, sample or remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExpectedDrop {
    #[schema(maximum = 100)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traces: Option<u32>,
    #[schema(maximum = 100)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics: Option<u32>,
    #[schema(maximum = 100)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logs: Option<u32>,
}

impl ExpectedDrop {
    /// Returns the percentage of one signal, for reading or writing.
    pub fn percent_mut(&mut self, signal: Signal) -> &mut Option<u32> {
        match signal {
            Signal::Traces => &mut self.traces,
            Signal::Metrics => &mut self.metrics,
            Signal::Logs => &mut self.logs,
        }
    }
}

named_enum! {
    /// The result of comparing the data of the new revision with that of the old one.
    DataVerdict {
        /// More reports are needed.
        Pending = "pending",
        /// The new revision seems to lose data, and the next report decides.
        Suspect = "suspect",
        /// The new revision delivers its data.
        Ok = "ok",
        /// An agent on the new revision loses data, and nothing else explains that.
        Losing = "losing",
        /// Data is lost in a way that looks like an outage, so the revision is not blamed.
        Backend = "backend",
        /// The agents receive too little data for a verdict.
        TooLittleTraffic = "too_little_traffic",
        /// The agents do not report their metrics.
        NotReporting = "not_reporting",
        /// No loss is known, but the counters of a component would not show one.
        CannotBeJudged = "cannot_be_judged",
    }
}

/// The verdict of the data gate, with its evidence.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DataCheck {
    pub verdict: DataVerdict,
    /// The verdict in words. For a loss, it names the signal and the place.
    pub text: String,
    /// The time of the evidence.
    pub at: String,
    /// The signal that is lost.
    pub signal: Option<Signal>,
    /// The destination or the component at which it is lost.
    pub place: Option<Arc<str>>,
    /// Whether the configuration itself drops the items, so that `expected_drop` could allow for the loss.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_intended: bool,
    /// The agents on the new revision.
    pub new: DataSide,
    /// The agents that still run the old revision.
    pub old: DataSide,
}

/// The agents on one revision that the gate has looked at. In a large group, they are a sample.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DataSide {
    pub agents: u32,
    /// Those of `agents` whose current rates are known.
    pub active: u32,
    /// Those of `active` that lose data.
    pub losing: u32,
    /// The median of their resident memory.
    pub memory_bytes: Option<u64>,
    /// The sums of their current rates.
    pub signals: SignalRates,
    /// The sums of their rates before they got the new revision, if they are known. Null for the old revision.
    pub before: Option<SignalRates>,
    /// Up to three of the agents that lose data.
    #[schema(value_type = Vec<String>)]
    pub examples: Vec<Uuid>,
    /// The name of the first example; null if that agent has no name or has been forgotten.
    pub example_name: Option<Arc<str>>,
}
