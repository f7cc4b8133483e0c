//! Counts each event that the sink has lost only once, even if the same backup is restored several times.

use std::ops::Range;

use crate::event::StreamId;

/// The maximum number of remembered ranges. Beyond it, the oldest is forgotten, and its events may be counted again.
const RANGES_MAX: usize = 256;

/// The numbers of the events that were counted as lost, as ranges that do not overlap, the oldest loss first.
#[derive(Debug, Default)]
pub(super) struct CountedLosses(Vec<(StreamId, Range<u64>)>);

impl CountedLosses {
    /// Records that the events with the numbers in `missing` are lost. Returns how many of them were not counted before.
    pub(super) fn add(&mut self, stream: StreamId, missing: Range<u64>) -> u64 {
        if missing.is_empty() {
            return 0;
        }
        let overlapping = self
            .0
            .extract_if(.., |(id, range)| *id == stream && range.start < missing.end && missing.start < range.end);
        let mut merged = missing.clone();
        let mut counted_before = 0;
        for (_, range) in overlapping {
            merged = merged.start.min(range.start)..merged.end.max(range.end);
            counted_before += range.end - range.start;
        }
        let newly_lost = merged.end - merged.start - counted_before;
        if self.0.len() == RANGES_MAX {
            self.0.remove(0);
        }
        self.0.push((stream, merged));
        newly_lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_part_of_a_range_that_is_new_to_its_stream_counts() {
        let mut losses = CountedLosses::default();
        let counts = [(1, 10..20), (1, 30..40), (1, 12..18), (2, 10..20), (1, 15..35), (1, 0..50)]
            .map(|(stream, missing)| losses.add(StreamId(stream), missing));
        assert_eq!(counts, [10, 10, 0, 10, 10, 20]);
    }
}
