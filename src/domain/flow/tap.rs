//! The places in a collector's pipelines at which Ampora taps or counts records.
//!
//! A *tap* is an exporter that Ampora adds in order to get copies of records. It sits at an *entrance*, near the
//! receivers, or at an *exit*, just before the exporters.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::signal::Signal;

/// The header in which the exporters that Ampora adds name their places, as a JSON list of [`TapPoint`].
///
/// The list of a tap has one item. In an export of volume, the name of each metric is an index into the list.
pub const TAP_POINTS_HEADER: &str = "Ampora-Points";

/// The path to which taps send their batches.
pub const TAPS_PATH: &str = "/v1/taps";

/// The path to which collectors send the counts of their records.
pub const VOLUME_PATH: &str = "/v1/volume";

/// The most entrances, and the most exits, that one collector has taps or counters at.
pub const MAX_POINTS: usize = 16;

/// The entrance or the exit of pipelines.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TapPoint {
    pub signal: Signal,
    /// The IDs of the receivers, or at an exit those of the exporters.
    pub components: Vec<Arc<str>>,
    /// For each exporter, its address or else its ID. An entrance has none.
    #[serde(default)]
    pub destinations: Vec<Arc<str>>,
    /// The IDs of the processors that lie before an entrance.
    #[serde(default)]
    pub passed: Vec<Arc<str>>,
}

impl TapPoint {
    /// Returns `true` for the end of a pipeline.
    pub fn is_exit(&self) -> bool {
        !self.destinations.is_empty()
    }

    /// Returns `true` if the lists and their names are as short as those that Ampora writes.
    pub fn is_within_limits(&self) -> bool {
        [&self.components, &self.destinations, &self.passed].into_iter().all(|names| {
            names.len() <= MAX_POINTS && names.iter().all(|name| (1..=crate::MAX_NAME_BYTES).contains(&name.len()))
        })
    }
}
