//! Limits the size of the log.
//!
//! The log keeps the entries that slightly lagging peers still need. It is purged in small steps, because appends
//! wait for each step.

use std::collections::VecDeque;

/// The maximum size of the log. If it is exceeded, the oldest entries are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLimits {
    /// The total size of the entries in bytes, as estimated by [`ampora_fleet::state::sizes`].
    pub bytes: u64,
    /// The number of entries.
    pub entries: u64,
}

impl LogLimits {
    /// Limits that are never exceeded.
    pub const NONE: Self = Self { bytes: u64::MAX, entries: u64::MAX };
}

/// A purge step ends when it has reached this size or `STEP_ENTRIES`. The store needs a few milliseconds for a step.
const STEP_BYTES: u64 = 4 * 1024 * 1024;
const STEP_ENTRIES: u64 = 512;

/// A position in the log.
#[derive(Clone, Copy, Debug, Default)]
struct LogPosition {
    index: u64,
    /// The total size of the entries that this process has applied up to `index`.
    bytes: u64,
}

/// Counts the entries that this process has applied.
///
/// The sizes of entries from earlier runs are unknown. These older entries count only toward the entry limit, and
/// are purged first. The log therefore does not grow with repeated restarts.
#[derive(Debug)]
pub(super) struct LogUsage {
    limits: LogLimits,
    /// The position just before the oldest counted entry that is still in the log.
    first: Option<LogPosition>,
    /// The position of the last applied entry.
    last: LogPosition,
    /// The ends of purge steps, oldest first. Each is removed when its entries are purged, so the list is bounded.
    step_ends: VecDeque<LogPosition>,
}

impl LogUsage {
    pub(super) fn new(limits: LogLimits) -> Self {
        Self { limits, first: None, last: LogPosition::default(), step_ends: VecDeque::new() }
    }

    /// Counts an applied entry.
    pub(super) fn record_applied(&mut self, index: u64, bytes: usize) {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let before = LogPosition { index: index.saturating_sub(1), bytes: 0 };
        let first = *self.first.get_or_insert(before);
        self.last.index = index;
        self.last.bytes = self.last.bytes.saturating_add(bytes);
        let step_start = self.step_ends.back().copied().unwrap_or(first);
        // A low entry limit makes the steps smaller too.
        let step_entries = STEP_ENTRIES.min(self.limits.entries / 4).max(1);
        if self.last.bytes - step_start.bytes >= STEP_BYTES || self.last.index - step_start.index >= step_entries {
            self.step_ends.push_back(self.last);
        }
    }

    /// Returns the last index of the next purge step if the log exceeds a limit. Entries up to the index `purged` have
    /// already been removed.
    pub(super) fn next_purge_index(&mut self, purged: u64) -> Option<u64> {
        while let Some(end) = self.step_ends.front().filter(|end| end.index <= purged) {
            self.first = Some(*end);
            self.step_ends.pop_front();
        }
        let first = self.first?;
        let exceeds_limits = self.last.bytes - first.bytes > self.limits.bytes
            || self.last.index.saturating_sub(purged) > self.limits.entries;
        if !exceeds_limits {
            return None;
        }
        if purged < first.index {
            // Entries from earlier runs are purged in steps too.
            return Some(first.index.min(purged.saturating_add(STEP_ENTRIES)));
        }
        self.step_ends.front().map(|end| end.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_entries_are_purged_in_steps_until_the_log_is_within_its_limits() {
        let mut log_usage = LogUsage::new(LogLimits { bytes: u64::MAX, entries: 10_000 });
        let mut purged = 0;
        for index in 1..=20_000 {
            log_usage.record_applied(index, 100);
        }
        while let Some(upto) = log_usage.next_purge_index(purged) {
            assert!(upto > purged && upto - purged <= STEP_ENTRIES);
            purged = upto;
        }
        assert!((10_000..10_600).contains(&purged), "{purged}");
        assert!(log_usage.step_ends.len() < 30);
    }

    #[test]
    fn large_entries_are_purged_by_their_size() {
        let mut log_usage = LogUsage::new(LogLimits { bytes: 40 * STEP_BYTES, entries: u64::MAX });
        for index in 1..=1_600 {
            log_usage.record_applied(index, 256 * 1024);
        }
        let mut purged = 0;
        while let Some(upto) = log_usage.next_purge_index(purged) {
            assert!(upto - purged <= 16);
            purged = upto;
        }
        assert!((960..=980).contains(&purged), "{purged}");
    }

    /// The process restarts often. Each run applies fewer entries than the limit, and the sizes of entries from earlier
    /// runs are unknown.
    #[test]
    fn entries_of_many_short_runs_are_purged() {
        let mut purged = 0;
        let mut last = 0;
        for _ in 0..20 {
            let mut log_usage = LogUsage::new(LogLimits { bytes: u64::MAX, entries: 1_000 });
            for _ in 0..600 {
                last += 1;
                log_usage.record_applied(last, 100);
                while let Some(upto) = log_usage.next_purge_index(purged) {
                    assert!(upto > purged && upto - purged <= STEP_ENTRIES);
                    purged = upto;
                }
            }
            assert!(last - purged <= 1_000, "{} entries", last - purged);
        }
        assert!(last - purged > 400, "entries for lagging peers are kept");
    }

    #[test]
    fn a_log_within_its_limits_is_not_purged() {
        let mut log_usage = LogUsage::new(LogLimits::NONE);
        for index in 1..=100_000 {
            log_usage.record_applied(index, 200);
        }
        assert_eq!(log_usage.next_purge_index(0), None);
    }
}
