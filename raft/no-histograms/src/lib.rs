//! Stands in for the part of `base2histogram` that openraft uses, and records nothing.
//!
//! openraft 0.10.0-alpha.37 creates histograms for its runtime statistics even if that feature is disabled. The first
//! real histogram builds 26 MiB of lookup tables, which is half the memory of a new node. Ampora never reads these
//! statistics. openraft 0.10.2 no longer creates the histograms, so delete this crate with the next upgrade.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that is always empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram.
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a sample.
    pub fn record(&mut self, _value: u64) {}

    /// Discards several equal samples.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns the statistics of an empty histogram.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The number of samples and their percentiles. All fields are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart of histograms, which is always blank.
#[derive(Clone, Copy, Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates a chart.
    pub fn new() -> Self {
        Self
    }

    /// Discards a histogram.
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }

    /// Returns the text of the chart.
    pub fn detailed(&self) -> &'static str {
        ""
    }
}
