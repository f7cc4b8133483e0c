//! The volume of each group over a week, in the same steps as a [`Series`](crate::Series).
//!
//! Producers come and go, so a step keeps the names of its own largest streams. A workload that floods for an hour is
//! therefore found later, however many others there were before it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::Usage;
use crate::hour::MINUTE_MS;
use crate::series::{TIERS, tier};

/// The number of named streams in one step of all groups together. A week of them takes about 75 MB.
pub const NAMED_STREAMS_MAX: usize = 2000;

/// The most named streams in one step of one group. With their longest names, they fit into a stored value.
const GROUP_STREAMS_MAX: usize = 500;

/// The number of streams at which a page ends.
const PAGE_STREAMS: usize = 500;

/// A group. The time of its creation tells it from an earlier one of the same name, which another team may have had.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupIdentity {
    pub name: Arc<str>,
    pub created_at: WallTime,
}

/// One step in the history of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Step {
    group: GroupIdentity,
    /// The number of its minutes.
    width: u64,
    /// Its first minute, counted from 1970.
    start: u64,
}

/// The usage of all groups. A minute without counts is a gap, and not a minute without traffic.
#[derive(Debug, Default)]
pub struct History(BTreeMap<Step, Arc<Usage>>);

impl History {
    /// Sets the usage of the minute that contains `at`. `share` is the group's part of [`NAMED_STREAMS_MAX`].
    pub fn record(&mut self, group: &GroupIdentity, at: WallTime, usage: Usage, share: usize) {
        let limit = share.clamp(1, GROUP_STREAMS_MAX);
        let minute = at.as_ms() / MINUTE_MS;
        self.fill(Step { group: group.clone(), width: 1, start: minute }, Arc::new(usage.largest(limit)));
        for (width, _) in &TIERS[1..] {
            let start = minute - minute % width;
            let sum = Usage::sum(self.steps(group, 1, start..start + width).map(|(_, usage)| &**usage));
            self.fill(Step { group: group.clone(), width: *width, start }, Arc::new(sum.largest(limit)));
        }
    }

    /// Adds a step, unless this history has it with at least as many minutes.
    pub fn fill(&mut self, step: Step, usage: Arc<Usage>) {
        let Some((_, steps_max)) = TIERS.into_iter().find(|(width, _)| *width == step.width) else { return };
        if self.0.get(&step).is_some_and(|known| known.minutes >= usage.minutes) {
            return;
        }
        self.0.insert(step.clone(), usage);
        // Trim by number and not by age, so that one reading of a wrong clock cannot erase the week.
        let oldest = self.steps(&step.group, step.width, 0..u64::MAX).nth_back(steps_max).map(|(step, _)| step.clone());
        if let Some(oldest) = oldest {
            self.0.remove(&oldest);
        }
    }

    /// Drops the groups for which `is_kept` returns `false`.
    pub fn retain(&mut self, is_kept: impl Fn(&GroupIdentity) -> bool) {
        self.0.retain(|step, _| is_kept(&step.group));
    }

    /// Sums the steps that overlap a period, among the finest that reach back so far from `now`.
    pub fn usage(&self, group: &GroupIdentity, period: &Range<WallTime>, now: WallTime) -> Usage {
        let (width, _) = TIERS[tier(period.start, now)];
        let first = period.start.as_ms() / MINUTE_MS;
        let starts = first - first % width..period.end.as_ms().div_ceil(MINUTE_MS).max(first);
        Usage::sum(self.steps(group, width, starts).map(|(_, usage)| &**usage))
    }

    /// Returns the first steps after `after`, with a limited number of streams.
    pub fn page(&self, after: Option<&Step>) -> Vec<(Step, Arc<Usage>)> {
        let mut page = Vec::new();
        let mut streams = 0;
        for (step, usage) in self.0.range::<Step, _>((after.map_or(Unbounded, Excluded), Unbounded)) {
            streams += usage.streams.len().max(1);
            if streams > PAGE_STREAMS && !page.is_empty() {
                break;
            }
            page.push((step.clone(), Arc::clone(usage)));
        }
        page
    }

    fn steps(
        &self,
        group: &GroupIdentity,
        width: u64,
        starts: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = (&Step, &Arc<Usage>)> {
        let step = |start| Step { group: group.clone(), width, start };
        self.0.range(step(starts.start)..step(starts.end))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Amount, ByteCount, ResourceNames, Stream};
    use super::*;
    use crate::Signal;

    const WEEK: u64 = 7 * 24 * 60;

    fn minute(number: u64) -> WallTime {
        WallTime::from_ms((30_000_000 + number) * MINUTE_MS)
    }

    fn group() -> GroupIdentity {
        GroupIdentity { name: "pods".into(), created_at: minute(0) }
    }

    fn record(history: &mut History, number: u64, services: &[(&str, u64)]) {
        let streams = services.iter().map(|(name, records)| {
            let producer = ResourceNames::of([("service.name", *name)]).to_producer();
            let stream = Stream { signal: Signal::Logs, destination: "out".into(), producer };
            (stream, Amount::new(*records, ByteCount::Measured(100.0)))
        });
        history.record(
            &group(),
            minute(number),
            Usage { minutes: 1, dropped_exports: 0, streams: streams.collect() },
            2,
        );
    }

    fn records(usage: &Usage) -> BTreeMap<&str, u64> {
        usage.streams.iter().map(|(stream, amount)| (stream.producer.service(), amount.records)).collect()
    }

    #[test]
    fn a_short_flood_keeps_its_name_for_a_week_and_no_record_is_lost_to_the_limit() {
        let mut history = History::default();
        for number in 0..WEEK {
            let job = if (600..610).contains(&number) { ("flood", 9000) } else { (&*format!("job-{number}"), 1) };
            record(&mut history, number, &[("cart", 50), ("search", 20), job]);
        }
        let week = history.usage(&group(), &(minute(0)..minute(WEEK)), minute(WEEK));
        assert_eq!(u64::from(week.minutes), WEEK);
        assert_eq!(records(&week)["flood"], 90_000);
        assert_eq!(records(&week).values().sum::<u64>(), 71 * WEEK - 10 + 90_000);
        assert!(history.0.len() <= 495);
        let later = history.usage(&group(), &(minute(660)..minute(720)), minute(WEEK));
        assert_eq!(records(&later), [("(other)", 60), ("cart", 3000), ("search", 1200)].into());
    }

    #[test]
    fn a_gap_is_no_minute_without_traffic_and_another_copy_fills_it() {
        let mut whole = History::default();
        (0..400).for_each(|number| record(&mut whole, number, &[("a", 3), ("b", 2), ("c", 1)]));
        let mut partial = History::default();
        record(&mut partial, 399, &[("a", 3), ("b", 2), ("c", 1)]);
        let period = minute(0)..minute(400);
        assert_eq!(partial.usage(&group(), &period, period.end).minutes, 1);
        let mut page = whole.page(None);
        while let Some((last, _)) = page.last().cloned() {
            page.into_iter().for_each(|(step, usage)| partial.fill(step, usage));
            page = whole.page(Some(&last));
        }
        assert_eq!(partial.0, whole.0);
        let namesake = GroupIdentity { created_at: minute(400), ..group() };
        assert_eq!(whole.usage(&namesake, &period, period.end), Usage::default());
    }
}
