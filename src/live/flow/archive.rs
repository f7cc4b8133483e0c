//! The rates of the last week.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use ampora_flow::{PerSignal, Point, Rates, Series, Signal, Sum};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Tiers, Traffic};

/// The maximum number of series. A full one takes about 40 kB.
const SERIES_MAX: usize = 2048;

/// A full archive gives up a series that has had no rates for this time, to make room for a new one.
const UNUSED_MS: u64 = 10 * 60_000;

/// The thing whose rates a series has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The fleet, from end to end.
    Fleet,
    /// The group with this name.
    Group(Arc<str>),
    /// The destination with this name.
    Destination(Arc<str>),
    /// The data from a group to a destination.
    Edge(Arc<str>, Arc<str>),
}

/// The series of the fleet, its groups, its destinations and the edges between them.
#[derive(Debug, Default)]
pub struct Archive(BTreeMap<Subject, Series>);

impl Archive {
    /// Sets the rates of the minute that contains `now`. If no agent reports, the minute stays a gap.
    pub fn record(&mut self, now: WallTime, traffic: &Traffic, tiers: &Tiers) {
        if traffic.groups.is_empty() {
            return;
        }
        let fleet = [(Subject::Fleet, tiers.end_to_end(traffic))];
        let groups = traffic.groups.iter().map(|(name, sums)| (Subject::Group(Arc::clone(name)), sums.rates()));
        let destinations = traffic.destinations().into_iter();
        let destinations = destinations.map(|(name, sums)| (Subject::Destination(name), sums.rates()));
        let edges = traffic.edges.clone().into_iter().map(|((from, to), sums)| (Subject::Edge(from, to), sums.rates()));
        let mut lacks_room = false;
        for (subject, rates) in fleet.into_iter().chain(groups).chain(destinations).chain(edges) {
            match self.series_mut(subject) {
                Some(series) => series.record(now, &rates),
                None => lacks_room = true,
            }
        }
        let oldest = self.0.iter().map(|(subject, series)| (series.latest(), subject)).min();
        let age_max_ms = if lacks_room { UNUSED_MS } else { Series::SPAN_MS };
        if let Some((latest, subject)) = oldest.map(|(latest, subject)| (latest, subject.clone()))
            && latest.is_none_or(|latest| now.ms_since(latest) > age_max_ms)
        {
            self.0.remove(&subject);
        }
    }

    /// Takes over the minutes of another copy of a series that this one lacks.
    pub fn fill_from(&mut self, subject: Subject, other: &Series) {
        if let Some(series) = self.series_mut(subject) {
            series.fill_from(other);
        }
    }

    fn series_mut(&mut self, subject: Subject) -> Option<&mut Series> {
        (self.0.len() < SERIES_MAX || self.0.contains_key(&subject)).then(|| self.0.entry(subject).or_default())
    }

    /// Returns copies of the first `limit` series after `after`.
    pub fn page(&self, after: Option<&Subject>, limit: usize) -> Vec<(Subject, Series)> {
        let range = self.0.range::<Subject, _>((after.map_or(Unbounded, Excluded), Unbounded));
        range.take(limit).map(|(subject, series)| (subject.clone(), series.clone())).collect()
    }

    /// Returns the points of a series; see [`Series::points`].
    pub fn points(&self, subject: &Subject, since: WallTime, now: WallTime) -> Vec<Point> {
        self.0.get(subject).map(|series| series.points(since, now)).unwrap_or_default()
    }

    /// Replaces the rates in `traffic` with their means since `since`, and adds the groups and edges that had rates only
    /// earlier. The means cover the periods in which the fleet, or the group `only`, has reported.
    pub fn average(&self, traffic: &mut Traffic, only: Option<&Arc<str>>, since: WallTime, now: WallTime) {
        let whole = only.map_or(Subject::Fleet, |group| Subject::Group(Arc::clone(group)));
        let periods = self.points(&whole, since, now).len();
        for (subject, series) in &self.0 {
            let (Subject::Group(group) | Subject::Edge(group, _)) = subject else { continue };
            let points = if only.is_none_or(|only| only == group) { series.points(since, now) } else { Vec::new() };
            if points.is_empty() {
                continue;
            }
            let sums: &mut PerSignal<Sum> = if let Subject::Edge(_, to) = subject {
                traffic.edges.entry((Arc::clone(group), Arc::clone(to))).or_default()
            } else {
                traffic.groups.entry(Arc::clone(group)).or_default()
            };
            for signal in Signal::ALL {
                let mut total = Rates::default();
                points.iter().for_each(|point| total += point.signals[signal]);
                sums[signal].rates = total.map(|sum| sum / periods.max(points.len()) as f64);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(number: u64) -> WallTime {
        WallTime::from_ms((1_000_000 + number) * 60_000)
    }

    fn traffic(groups: impl IntoIterator<Item = String>) -> Traffic {
        let rates = Rates { accepted: 8.0, ..Rates::default() };
        let sums = PerSignal { logs: Sum { rates, ..Sum::default() }, ..PerSignal::default() };
        Traffic { groups: groups.into_iter().map(|name| (name.into(), sums)).collect(), ..Traffic::default() }
    }

    #[test]
    fn a_mean_leaves_out_gaps_and_includes_groups_that_have_stopped() {
        let mut archive = Archive::default();
        for (number, groups) in [(0, &["a", "b"][..]), (1, &[]), (2, &["a"])] {
            archive.record(minute(number), &traffic(groups.iter().map(ToString::to_string)), &Tiers::default());
        }
        let mut means = Traffic::default();
        archive.average(&mut means, None, minute(0), minute(2));
        let accepted = ["a", "b"].map(|group| means.groups[group].logs.rates.accepted.round().to_string());
        assert_eq!(accepted, ["8", "4"]);
    }

    #[test]
    fn a_full_archive_makes_room_only_by_giving_up_unused_series() {
        let (mut archive, new) = (Archive::default(), Subject::Group("new".into()));
        archive.record(minute(0), &traffic((0..SERIES_MAX).map(|number| number.to_string())), &Tiers::default());
        for (number, points) in [(1, 0), (2, 0), (20, 0), (21, 1)] {
            archive.record(minute(number), &traffic(["new".to_owned()]), &Tiers::default());
            assert_eq!(archive.points(&new, minute(0), minute(30)).len(), points, "minute {number}");
        }
        assert_eq!(archive.0.len(), SERIES_MAX);
    }
}
