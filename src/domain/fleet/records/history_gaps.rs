//! The periods from which events of agents are known to be missing.
//!
//! History is stored outside the replicated state. Its gaps are stored inside, so that every node can name them, whichever node
//! or database has lost the events.

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::state::limits::{HISTORY_GAP_DISTANCE_MS, HISTORY_GAPS_MAX};

/// The reason why events are missing. Variants are only appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GapCause {
    /// They arrived faster than a node could write them, or while it was stopping.
    Overload,
    /// A node's disk, or its share for history, was full.
    NoSpace,
    /// A node's files of history could not be written, or were damaged or missing.
    Damage,
    /// Postgres went back to an earlier state.
    DatabaseWentBack,
    /// The node that stored them was removed from the cluster.
    NodeRemoved,
}

/// A period from which some events are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryGap {
    pub cause: GapCause,
    /// The start; [`WallTime::ZERO`] if it is unknown.
    pub since: WallTime,
    /// The end, inclusive.
    pub until: WallTime,
    /// The number of missing events; `None` if it is unknown.
    pub events: Option<u64>,
}

impl HistoryGap {
    /// Returns the time between two gaps; 0 if they overlap.
    fn distance_ms(&self, other: &Self) -> u64 {
        self.since.ms_since(other.until).max(other.since.ms_since(self.until))
    }

    fn joined_with(self, other: Self) -> Self {
        let events = self.events.zip(other.events).map(|(own, others)| own.saturating_add(others));
        Self { since: self.since.min(other.since), until: self.until.max(other.until), events, ..self }
    }
}

/// At most [`HISTORY_GAPS_MAX`] gaps, the most recently changed one last. No gap is ever forgotten: neighbors with the same
/// cause are joined, and so are the oldest ones if there are too many.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryGaps {
    gaps: Vec<HistoryGap>,
}

impl HistoryGaps {
    /// Adds a gap.
    pub fn add(&mut self, mut gap: HistoryGap) {
        let is_near =
            |other: &HistoryGap| other.cause == gap.cause && other.distance_ms(&gap) <= HISTORY_GAP_DISTANCE_MS;
        if let Some(position) = self.gaps.iter().rposition(is_near) {
            gap = gap.joined_with(self.gaps.remove(position));
        }
        self.gaps.push(gap);
        if self.gaps.len() > HISTORY_GAPS_MAX {
            self.join_oldest();
        }
    }

    /// Returns the gaps.
    pub fn as_slice(&self) -> &[HistoryGap] {
        &self.gaps
    }

    /// Joins the oldest two gaps that have the same cause.
    fn join_oldest(&mut self) {
        let pair = self.gaps.iter().enumerate().find_map(|(second, gap)| {
            Some((self.gaps[..second].iter().position(|earlier| earlier.cause == gap.cause)?, second))
        });
        if let Some((first, second)) = pair {
            let removed = self.gaps.remove(second);
            self.gaps[first] = self.gaps[first].joined_with(removed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(cause: GapCause, minute: u64) -> HistoryGap {
        let at = WallTime::from_ms(minute * 60_000);
        HistoryGap { cause, since: at, until: at, events: Some(1) }
    }

    #[test]
    fn neighbors_with_the_same_cause_are_joined() {
        let mut gaps = HistoryGaps::default();
        let (early, late, other) = (gap(GapCause::NoSpace, 1), gap(GapCause::NoSpace, 2), gap(GapCause::Damage, 1));
        [early, other, late].into_iter().for_each(|gap| gaps.add(gap));
        assert_eq!(gaps.as_slice(), [other, HistoryGap { until: late.until, events: Some(2), ..early }]);
        gaps.add(HistoryGap { events: None, ..late });
        assert_eq!(gaps.as_slice()[1].events, None, "a part of the number is not the number");
    }

    #[test]
    fn the_list_is_limited_but_covers_every_loss() {
        let mut gaps = HistoryGaps::default();
        let losses =
            Vec::from_iter((0..200).map(|n| gap([GapCause::NoSpace, GapCause::Overload][n % 2], n as u64 * 10)));
        losses.iter().for_each(|loss| gaps.add(*loss));
        assert_eq!(gaps.as_slice().len(), HISTORY_GAPS_MAX);
        assert_eq!(gaps.as_slice().iter().map(|gap| gap.events).sum::<Option<u64>>(), Some(200));
        for loss in losses {
            assert!(gaps.as_slice().iter().any(|gap| gap.cause == loss.cause && gap.distance_ms(&loss) == 0));
        }
    }
}
