//! Volume: the records that leave the pipelines of each group, by destination and service.
//!
//! Collectors send the counts since their last export, so any node can add them to its [`Ledger`], and the ledgers of
//! all nodes add up to the total. A collector exports four times a minute, so a [`Window`] of whole minutes covers
//! exactly that many minutes of its counts. A collector with many counts exports earlier, and a window may then have
//! one export too many or too few.
//!
//! The size of records comes from the batches that taps offer at the exits.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::signal::Signal;

/// The time for which a collector gathers its counts.
pub const INTERVAL_SECONDS: u64 = 15;

/// The length of the longest window.
pub const MINUTES_MAX: u32 = 5;

/// The name under which the services and destinations beyond a team's limit count.
pub const OTHER: &str = "(other)";

/// The name of the service of records that have none.
pub const NO_SERVICE: &str = "(none)";

/// The most pairs of a destination and a service that one node keeps for the groups of one team. Each takes about 1 kB.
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
}

impl Window {
    /// Returns the longest window that ends at `to` and starts after `from`; `None` if there is no room for a minute.
    pub fn between(from: WallTime, to: WallTime) -> Option<Self> {
        let minutes = MINUTES_MAX.min(tick(to).saturating_sub(tick(from) + 1) / TICKS_PER_MINUTE);
        (minutes > 0).then(|| Self { end: tick(to), minutes })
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
pub type Route = (Arc<str>, Signal, Arc<str>);

/// The counts and sizes that have reached one node.
#[derive(Debug, Default)]
pub struct Ledger {
    routes: BTreeMap<Route, BTreeMap<Arc<str>, Cell>>,
    /// The number of cells that count toward the limit of each team.
    cells: BTreeMap<Option<Arc<str>>, usize>,
}

/// One service on one route, by tick.
#[derive(Debug, Default)]
struct Cell {
    team: Option<Arc<str>>,
    counts: VecDeque<(u32, u64)>,
    sizes: VecDeque<(u32, Size)>,
}

/// The sums of one service on one route in a window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    records: u64,
    /// The records that were measured since the window began.
    recent: Size,
    /// The records that were measured before the window.
    earlier: Size,
}

/// The tallies of services by route.
pub type Tallies = BTreeMap<Route, BTreeMap<Arc<str>, Tally>>;

impl Ledger {
    /// Adds counted records, each number with its service.
    pub fn count<'a>(&mut self, place: Place<'_>, counts: impl Iterator<Item = (&'a str, u32)>, now: WallTime) {
        self.update(place, counts, |cell, records| *current_value(&mut cell.counts, now) += u64::from(records));
    }

    /// Adds measured records, each size with its service.
    pub fn measure<'a>(&mut self, place: Place<'_>, sizes: impl Iterator<Item = (&'a str, Size)>, now: WallTime) {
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
        items: impl Iterator<Item = (&'a str, T)>,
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
        let services = self.routes.entry(route).or_default();
        for (service, item) in items {
            let service = if service.is_empty() { NO_SERVICE } else { service };
            if let Some(cell) = services.get_mut(service) {
                add(cell, item);
                continue;
            }
            let name = if *held < limit { service } else { OTHER };
            let cell = services.entry(name.into()).or_insert_with(|| {
                *held += 1;
                Cell { team: place.team.cloned(), ..Cell::default() }
            });
            add(cell, item);
        }
    }

    /// Drops expired counts and sizes, and the groups for which `is_kept` returns `false`.
    pub fn sweep(&mut self, now: WallTime, is_kept: impl Fn(&str) -> bool) {
        self.cells.clear();
        self.routes.retain(|(group, ..), services| {
            services.retain(|_, cell| {
                cell.counts.retain(|(at, _)| at.abs_diff(tick(now)) <= TICKS_KEPT);
                cell.sizes.retain(|(at, _)| at.abs_diff(tick(now)) <= SIZE_TICKS_KEPT);
                let is_used = is_kept(group) && !(cell.counts.is_empty() && cell.sizes.is_empty());
                *self.cells.entry(cell.team.clone()).or_default() += usize::from(is_used);
                is_used
            });
            !services.is_empty()
        });
    }

    /// Sums some groups, each in its window. Takes time in proportion to their services.
    pub fn tallies(&self, windows: &BTreeMap<Arc<str>, Window>) -> Tallies {
        let sum = |cell: &Cell, window: Window| {
            let counts = cell.counts.iter().filter(|(at, _)| (window.start()..window.end).contains(at));
            let mut tally = Tally { records: counts.map(|(_, records)| records).sum(), ..Tally::default() };
            for (at, size) in cell.sizes.iter().filter(|(at, _)| *at < window.end) {
                if *at < window.start() { tally.earlier.add(*size) } else { tally.recent.add(*size) }
            }
            tally
        };
        let routes = self.routes.iter().filter_map(|(route, services)| {
            let window = *windows.get(&route.0)?;
            Some((route.clone(), services.iter().map(|(name, cell)| (Arc::clone(name), sum(cell, window))).collect()))
        });
        routes.collect()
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

/// Adds the tallies of another node.
pub fn merge(sum: &mut Tallies, other: Tallies) {
    for (route, services) in other {
        let own = sum.entry(route).or_default();
        for (service, Tally { records, recent, earlier }) in services {
            let tally = own.entry(service).or_default();
            tally.records = tally.records.saturating_add(records);
            tally.recent.add(recent);
            tally.earlier.add(earlier);
        }
    }
}

/// The rates of one service on one route, per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate {
    pub records: f64,
    /// Their bytes; `None` if no record of the route was measured.
    pub bytes: Option<f64>,
    /// Whether `bytes` is estimated from other services, because no record of this service was measured.
    pub is_rough: bool,
    /// Whether the size was measured before the window, and so perhaps under another revision.
    pub is_old: bool,
}

/// Returns the rates of the services of one route that had records in the window.
pub fn rates(services: &BTreeMap<Arc<str>, Tally>, window: Window) -> impl Iterator<Item = (&Arc<str>, Rate)> {
    let mut recent = Size::default();
    let mut earlier = Size::default();
    for tally in services.values() {
        recent.add(tally.recent);
        earlier.add(tally.earlier);
    }
    let is_old = recent.records == 0;
    services.iter().filter(|(_, tally)| tally.records > 0).map(move |(service, tally)| {
        let records = tally.records as f64 / f64::from(window.minutes * 60);
        let own = tally.recent.mean().or(tally.earlier.mean());
        let bytes = own.or(recent.mean()).or(earlier.mean()).map(|size| size * records);
        (service, Rate { records, bytes, is_rough: own.is_none() && bytes.is_some(), is_old })
    })
}
