//! The questions that only one node can answer, such as the owner of an agent.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::samples::SensitiveKind;
use ampora_flow::volume::{Tallies, Window};
use ampora_flow::{AgentPoint, LogLine, Report, Signal, TapPoint};
use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Figures, FlowStatus};

/// A question to the owner of agents. Nodes exchange it, so new variants belong at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// Asks for [`Answer::Agent`].
    Agent(InstanceUid),
    /// Asks for [`Answer::Selection`].
    Selection {
        /// The agents to sum.
        uids: Vec<InstanceUid>,
        /// Whether to sum their last hour too, which costs far more than their current rates.
        with_hour: bool,
    },
    /// Asks for [`Answer::Log`].
    Log {
        uid: InstanceUid,
        /// The number of the last line that the caller has.
        after: u64,
    },
    /// Asks a node that stores samples for [`Answer::Samples`].
    Samples,
    /// Asks the node that stores the sample with this id for [`Answer::Batches`].
    Batches(Arc<str>),
    /// Asks for [`Answer::Volume`].
    Volume {
        /// The groups to sum, each with its window.
        windows: BTreeMap<Arc<str>, Window>,
        /// The time by the clock of the asker.
        now: WallTime,
    },
}

/// The answer to a [`Question`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The figures of one agent; `None` if the node has not asked it for its metrics.
    Agent(Option<Box<AgentFigures>>),
    /// The sums of several agents.
    Selection(Box<Figures>, HourSums),
    /// The lines of a collector's own log.
    Log(LogPage),
    /// The figures of the samples that the node has, by id.
    Samples(BTreeMap<Arc<str>, BTreeMap<TapPoint, PointFigures>>),
    /// The encoded requests of a sample in the order of their arrival; `None` if the node does not have it.
    Batches(Option<Vec<(TapPoint, Bytes)>>),
    /// The counts that have reached the node.
    Volume(Tallies, Coverage),
}

/// How much of the requested windows the counts of a node cover. It is encoded as a plain `bool`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Coverage {
    /// Whether the node has the counts of all windows in full.
    pub is_complete: bool,
}

/// Statistics of the records that a sample has from one point in the collector's pipelines.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PointFigures {
    pub records: u64,
    pub bytes: u64,
    /// Where records leave the collector, the number of records with each kind of personal data or secret.
    pub sensitive: BTreeMap<SensitiveKind, u64>,
}

/// The figures of one agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AgentFigures {
    pub status: FlowStatus,
    /// Its last known rates.
    pub report: Option<Report>,
    /// The time since which it has been losing data.
    pub losing_since: Option<WallTime>,
    /// Its last hour.
    pub hour: Vec<AgentPoint>,
}

/// The newest lines of a collector's own log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogPage {
    /// The redacted lines with their numbers, oldest first.
    pub lines: Vec<(u64, LogLine)>,
    /// The number of lines that were dropped to make room for newer ones.
    pub dropped: u64,
}

/// The last hour of several agents: for each minute, their number and the sum of their points.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HourSums(BTreeMap<WallTime, (u32, AgentPoint)>);

impl HourSums {
    /// Adds one minute. `point` is the sum over this number of `agents`.
    pub fn add(&mut self, agents: u32, point: &AgentPoint) {
        let (count, sum) = self.0.entry(point.at).or_default();
        *count += agents;
        sum.at = point.at;
        for signal in Signal::ALL {
            sum.signals[signal] += point.signals[signal];
            sum.queue_share[signal] = sum.queue_share[signal].max(point.queue_share[signal]);
        }
        sum.memory_bytes = sum.memory_bytes.saturating_add(point.memory_bytes);
        sum.cpu_cores += point.cpu_cores;
    }

    /// Adds the sums of other agents.
    pub fn merge(&mut self, other: &Self) {
        other.0.values().for_each(|(agents, point)| self.add(*agents, point));
    }

    /// Returns the minutes with the sums of the rates, the fullest queues, and the means of memory and processor time.
    pub fn into_points(self) -> impl Iterator<Item = AgentPoint> {
        self.0.into_values().map(|(agents, sum)| AgentPoint {
            memory_bytes: sum.memory_bytes / u64::from(agents.max(1)),
            cpu_cores: sum.cpu_cores / f64::from(agents.max(1)),
            ..sum
        })
    }
}
