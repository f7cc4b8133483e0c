//! The records and bytes that one group has sent in some minutes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{OTHER, Producer};
use crate::signal::Signal;

/// The records of one signal that one producer sends to one destination.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stream {
    pub signal: Signal,
    pub destination: Arc<str>,
    pub producer: Producer,
}

/// A number of records, and as much as is known about their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub records: u64,
    /// The number of those records that `bytes` covers.
    sized_records: u64,
    bytes: u64,
    /// Whether the mean size of other producers stands in for that of some of the sized records.
    has_estimate: bool,
}

/// The size of some records.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ByteCount {
    /// Taps have measured records of each producer, under the revision that sent them.
    Measured(f64),
    /// The mean size of other records stands in for that of some.
    Estimated(f64),
    /// No size is known for most of the records.
    NotMeasured,
}

impl ByteCount {
    /// Returns the number of bytes, if there is one.
    pub fn value(self) -> Option<f64> {
        match self {
            Self::Measured(bytes) | Self::Estimated(bytes) => Some(bytes),
            Self::NotMeasured => None,
        }
    }
}

impl Amount {
    /// Creates the amount of `records` whose mean size is `each`.
    pub fn new(records: u64, each: ByteCount) -> Self {
        let Some(size) = each.value() else { return Self { records, ..Self::default() } };
        let bytes = crate::packed::whole(size * records as f64);
        Self { records, sized_records: records, bytes, has_estimate: matches!(each, ByteCount::Estimated(_)) }
    }

    /// Adds further records.
    pub fn add(&mut self, other: Self) {
        self.records = self.records.saturating_add(other.records);
        self.sized_records = self.sized_records.saturating_add(other.sized_records);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.has_estimate |= other.has_estimate;
    }

    /// Returns the size of all the records.
    pub fn bytes(self) -> ByteCount {
        if self.sized_records <= self.records / 2 {
            ByteCount::NotMeasured
        } else if self.has_estimate || self.sized_records < self.records {
            ByteCount::Estimated(self.bytes as f64 * self.records as f64 / self.sized_records as f64)
        } else {
            ByteCount::Measured(self.bytes as f64)
        }
    }
}

/// The volume of one group in some minutes, which need not be consecutive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub minutes: u32,
    /// The number of exports that nodes have dropped or refused. `streams` lacks their counts.
    pub dropped_exports: u64,
    /// Each stream that had records, once.
    pub streams: Vec<(Stream, Amount)>,
}

impl Usage {
    /// Adds up the usage of different minutes.
    pub(super) fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        let mut streams = BTreeMap::<&Stream, Amount>::new();
        for usage in all {
            sum.minutes = sum.minutes.saturating_add(usage.minutes);
            sum.dropped_exports = sum.dropped_exports.saturating_add(usage.dropped_exports);
            for (stream, amount) in &usage.streams {
                streams.entry(stream).or_default().add(*amount);
            }
        }
        Self { streams: streams.into_iter().map(|(stream, amount)| (stream.clone(), amount)).collect(), ..sum }
    }

    /// Keeps the names of the `limit` largest streams. The rest counts as `(other)`, and keeps its destination if one of
    /// the largest has that too.
    #[must_use]
    pub(super) fn largest(mut self, limit: usize) -> Self {
        let has_all_sizes = self.streams.iter().all(|(_, amount)| amount.sized_records == amount.records);
        self.streams.sort_by_key(|(_, amount)| Reverse(if has_all_sizes { amount.bytes } else { amount.records }));
        let Some((largest, rest)) = self.streams.split_at_mut_checked(limit) else { return self };
        let other = Producer::other();
        for (stream, _) in rest {
            stream.producer = other.clone();
            if !largest.iter().any(|(kept, _)| kept.signal == stream.signal && kept.destination == stream.destination) {
                stream.destination = OTHER.into();
            }
        }
        Self::sum([&self].into_iter())
    }
}
