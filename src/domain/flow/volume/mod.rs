//! Volume: the records that leave the pipelines of each group, by destination and [`Producer`].
//!
//! Collectors send the counts since their last export, so any node can add them to its [`Ledger`], and the ledgers of
//! all nodes add up to the total. A collector exports four times a minute, so a [`Window`] of whole minutes covers
//! exactly that many minutes of its counts. A collector with many counts exports earlier, and a window may then have
//! one export too many or too few.
//!
//! The size of records comes from the batches that taps offer at the exits.

mod history;
mod producer;
#[cfg(test)]
mod tests;
mod usage;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

pub use self::history::{GroupIdentity, History, NAMED_STREAMS_MAX, Step};
pub use self::producer::{Producer, ResourceNames};
pub use self::usage::{Amount, ByteCount, Stream, Usage};
use crate::signal::Signal;

/// The time for which a collector gathers its counts.
pub const INTERVAL_SECONDS: u64 = 15;

/// The length of the longest window.
pub const MINUTES_MAX: u32 = 5;

/// The name under which the producers and destinations beyond a limit count.
pub const OTHER: &str = "(other)";

/// The most pairs of a destination and a producer that one node keeps for the groups of one team. Each takes about 1 kB.
pub const TEAM_CELLS_MAX: usize = 10_000;

/// The most such pairs of all teams.
const CELLS_MAX: usize = 50_000;

/// The length of a *tick*, the unit of time in which counts are kept.
const TICK_MS: u64 = 10_000;
const TICKS_PER_MINUTE: u32 = 6;

/// The ticks for which counts are kept, so that the longest window can end some minutes ago.
const TICKS_KEPT: u32 = (MINUTES_MAX + 3) * TICKS_PER_MINUTE;

/// The ticks for which the last measured sizes are kept: a day.
const SIZE_TICKS_KEPT: u32 = 24 * 60 * TICKS_PER_MINUTE;

/// The number of records whose size is measured in half a minute, for one destination of a group.
const MEASURED_MAX: u64 = 500;

/// A span of whole minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The first tick after it.
    end: u32,
    pub minutes: u32,
    /// The number of ticks before its end in which the group ran the same revision. Earlier sizes do not apply.
    revision_ticks: u32,
}

impl Window {
    /// Returns the longest window that ends at `to` and starts after `from`; `None` if there is no room for a minute.
    /// The group must have had no change since `from`.
    pub fn between(from: WallTime, to: WallTime) -> Option<Self> {
        let revision_ticks = tick(to).saturating_sub(tick(from) + 1);
        let minutes = MINUTES_MAX.min(revision_ticks / TICKS_PER_MINUTE);
        (minutes > 0).then(|| Self { end: tick(to), minutes, revision_ticks })
    }

    /// Returns the whole minutes of the window that lie after `from`, if there are any. Earlier sizes still apply.
    pub fn after(self, from: WallTime) -> Option<Self> {
        let minutes = self.minutes.min(self.end.saturating_sub(tick(from) + 1) / TICKS_PER_MINUTE);
        (minutes > 0).then_some(Self { minutes, ..self })
    }

    /// Returns the last minute of the window.
    #[must_use]
    pub fn last_minute(self) -> Self {
        Self { minutes: 1, ..self }
    }

    /// Converts the window to another node's clock, which shows `theirs` while this one shows `ours`. If the clocks
    /// differ by less than a tick, the window is unchanged, so that an export counts once whichever node it reaches.
    #[must_use]
    pub fn shifted(self, ours: WallTime, theirs: WallTime) -> Self {
        let is_near = ours.abs_diff(theirs) < TICK_MS;
        if is_near {
            self
        } else {
            Self { end: self.end.saturating_add(tick(theirs)).saturating_sub(tick(ours)), ..self }
        }
    }

    /// Returns `true` if a ledger that has existed from `since` until `now` has the whole window.
    pub fn is_covered(self, since: WallTime, now: WallTime) -> bool {
        tick(since) < self.start() && tick(now) <= self.start().saturating_add(TICKS_KEPT)
    }

    /// Returns `true` if the window ends at this time.
    pub fn ends_at(self, time: WallTime) -> bool {
        self.end == tick(time)
    }

    fn start(self) -> u32 {
        self.end.saturating_sub(self.minutes.saturating_mul(TICKS_PER_MINUTE))
    }

    fn sum(self, counts: &VecDeque<(u32, u64)>) -> u64 {
        counts.iter().filter(|(at, _)| (self.start()..self.end).contains(at)).map(|(_, count)| count).sum()
    }
}

fn tick(at: WallTime) -> u32 {
    u32::try_from(at.as_ms() / TICK_MS).unwrap_or(u32::MAX)
}

/// The number and the total size of the records that taps have measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    pub records: u64,
    pub bytes: u64,
}

impl Size {
    fn add(&mut self, other: Self) {
        self.records = self.records.saturating_add(other.records);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }

    fn mean(self) -> Option<f64> {
        (self.records > 0).then(|| self.bytes as f64 / self.records as f64)
    }
}

/// The origin and the destination of some records. New names count toward the limit of `team`, the agent's team.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    pub team: Option<&'a Arc<str>>,
    pub group: &'a Arc<str>,
    pub signal: Signal,
    pub destination: &'a Arc<str>,
}

/// A group, a signal and a destination.
type Route = (Arc<str>, Signal, Arc<str>);

/// The counts and sizes that have reached one node.
#[derive(Debug, Default)]
pub struct Ledger {
    routes: BTreeMap<Route, BTreeMap<Producer, Cell>>,
    /// The number of dropped exports of each group, by tick.
    dropped: BTreeMap<Arc<str>, VecDeque<(u32, u64)>>,
    /// The number of cells that count toward the limit of each team.
    cells: BTreeMap<Option<Arc<str>>, usize>,
}

/// One producer on one route, by tick.
#[derive(Debug, Default)]
struct Cell {
    team: Option<Arc<str>>,
    counts: VecDeque<(u32, u64)>,
    sizes: VecDeque<(u32, Size)>,
}

/// The sums of one producer on one route in a window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Tally {
    records: u64,
    /// The records that were measured since the window began.
    recent: Size,
    /// The records that were measured before the window, under the same revision.
    earlier: Size,
}

/// The sums of some groups in their windows, from one node or from several.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tallies {
    routes: BTreeMap<Route, BTreeMap<Producer, Tally>>,
    /// The number of dropped exports of each group.
    dropped: BTreeMap<Arc<str>, u64>,
}

impl Ledger {
    /// Adds counted records, each number with its producer.
    pub fn count<'a>(
        &mut self,
        place: Place<'_>,
        counts: impl Iterator<Item = (ResourceNames<'a>, u32)>,
        now: WallTime,
    ) {
        self.update(place, counts, |cell, records| *current_value(&mut cell.counts, now) += u64::from(records));
    }

    /// Notes that an export of a group has not been counted.
    pub fn note_dropped(&mut self, group: &Arc<str>, now: WallTime) {
        *current_value(self.dropped.entry(Arc::clone(group)).or_default(), now) += 1;
    }

    /// Adds measured records, each size with its producer.
    pub fn measure<'a>(
        &mut self,
        place: Place<'_>,
        sizes: impl Iterator<Item = (ResourceNames<'a>, Size)>,
        now: WallTime,
    ) {
        self.update(place, sizes, |cell, size| current_value(&mut cell.sizes, now).add(size));
    }

    /// Returns `true` if too few records of a place were measured in the last half minute.
    pub fn lacks_sizes(&self, place: Place<'_>, now: WallTime) -> bool {
        let cells = self.routes.get(&place.route()).into_iter().flat_map(BTreeMap::values);
        let recent = cells.flat_map(|cell| &cell.sizes).filter(|(at, _)| at.abs_diff(tick(now)) < TICKS_PER_MINUTE / 2);
        recent.map(|(_, size)| size.records).sum::<u64>() < MEASURED_MAX
    }

    fn update<'a, T>(
        &mut self,
        place: Place<'_>,
        items: impl Iterator<Item = (ResourceNames<'a>, T)>,
        mut add: impl FnMut(&mut Cell, T),
    ) {
        let total: usize = self.cells.values().sum();
        let held = self.cells.entry(place.team.cloned()).or_default();
        let before = *held;
        let mut route = place.route();
        let limit = TEAM_CELLS_MAX.min(before + CELLS_MAX.saturating_sub(total));
        if before >= limit && !self.routes.contains_key(&route) {
            route.2 = OTHER.into();
        }
        let producers = self.routes.entry(route).or_default();
        let mut key = Vec::new();
        for (names, item) in items {
            names.write_key(&mut key);
            if let Some(cell) = producers.get_mut(&*key) {
                add(cell, item);
                continue;
            }
            let producer = if *held < limit { names.to_producer() } else { Producer::other() };
            let cell = producers.entry(producer).or_insert_with(|| {
                *held += 1;
                Cell { team: place.team.cloned(), ..Cell::default() }
            });
            add(cell, item);
        }
    }

    /// Drops expired counts and sizes, and the groups for which `is_kept` returns `false`.
    pub fn sweep(&mut self, now: WallTime, is_kept: impl Fn(&str) -> bool) {
        self.dropped.retain(|group, _| is_kept(group));
        self.cells.clear();
        self.routes.retain(|(group, ..), producers| {
            producers.retain(|_, cell| {
                cell.counts.retain(|(at, _)| at.abs_diff(tick(now)) <= TICKS_KEPT);
                cell.sizes.retain(|(at, _)| at.abs_diff(tick(now)) <= SIZE_TICKS_KEPT);
                let is_used = is_kept(group) && !(cell.counts.is_empty() && cell.sizes.is_empty());
                *self.cells.entry(cell.team.clone()).or_default() += usize::from(is_used);
                is_used
            });
            !producers.is_empty()
        });
    }

    /// Sums some groups, each in its window. Takes time in proportion to their producers.
    pub fn tallies(&self, windows: &BTreeMap<Arc<str>, Window>) -> Tallies {
        let sum = |cell: &Cell, window: Window| {
            let mut tally = Tally { records: window.sum(&cell.counts), ..Tally::default() };
            let revision = window.end.saturating_sub(window.revision_ticks)..window.end;
            for (at, size) in cell.sizes.iter().filter(|(at, _)| revision.contains(at)) {
                if *at < window.start() { tally.earlier.add(*size) } else { tally.recent.add(*size) }
            }
            tally
        };
        let routes = self.routes.iter().filter_map(|(route, producers)| {
            let window = *windows.get(&route.0)?;
            Some((route.clone(), producers.iter().map(|(name, cell)| (name.clone(), sum(cell, window))).collect()))
        });
        let dropped = self
            .dropped
            .iter()
            .filter_map(|(group, counts)| Some((Arc::clone(group), windows.get(group)?.sum(counts))));
        Tallies { routes: routes.collect(), dropped: dropped.collect() }
    }
}

impl Place<'_> {
    fn route(self) -> Route {
        (Arc::clone(self.group), self.signal, Arc::clone(self.destination))
    }
}

/// Returns the value of the present tick, and adds it if it is missing.
fn current_value<T: Default>(values: &mut VecDeque<(u32, T)>, now: WallTime) -> &mut T {
    if values.back().is_none_or(|(at, _)| *at != tick(now)) {
        values.drain(..values.len().saturating_sub(TICKS_KEPT as usize));
        values.push_back((tick(now), T::default()));
    }
    let last = values.len() - 1;
    &mut values[last].1
}

impl Tallies {
    /// Adds the tallies of another node.
    pub fn merge(&mut self, other: Self) {
        for (route, producers) in other.routes {
            let own = self.routes.entry(route).or_default();
            for (producer, Tally { records, recent, earlier }) in producers {
                let tally = own.entry(producer).or_default();
                tally.records = tally.records.saturating_add(records);
                tally.recent.add(recent);
                tally.earlier.add(earlier);
            }
        }
        for (group, exports) in other.dropped {
            *self.dropped.entry(group).or_default() += exports;
        }
    }

    /// Returns the usage of each group in its window.
    pub fn into_usage(self, windows: &BTreeMap<Arc<str>, Window>) -> BTreeMap<Arc<str>, Usage> {
        let mut groups = BTreeMap::new();
        for (group, window) in windows {
            let dropped_exports = self.dropped.get(group).copied().unwrap_or(0);
            groups.insert(Arc::clone(group), Usage { minutes: window.minutes, dropped_exports, streams: Vec::new() });
        }
        for ((group, signal, destination), producers) in self.routes {
            let Some(usage) = groups.get_mut(&group) else { continue };
            let mut route = Tally::default();
            for tally in producers.values() {
                route.recent.add(tally.recent);
                route.earlier.add(tally.earlier);
            }
            let estimate = route.mean_size().map_or(ByteCount::NotMeasured, ByteCount::Estimated);
            for (producer, tally) in producers.into_iter().filter(|(_, tally)| tally.records > 0) {
                let amount = Amount::new(tally.records, tally.mean_size().map_or(estimate, ByteCount::Measured));
                usage.streams.push((Stream { signal, destination: Arc::clone(&destination), producer }, amount));
            }
        }
        groups
    }
}

impl Tally {
    fn mean_size(self) -> Option<f64> {
        self.recent.mean().or(self.earlier.mean())
    }
}
