//! Stores a week of data rates, as one time series for the fleet, each group, each destination and each *edge*. An edge
//! is the traffic from one group to one destination.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use ampora_base::net::limits::Shares;
use ampora_flow::{GroupKey, MAX_DESTINATIONS, PerSignal, Point, Rates, Series, Signal, Sum};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Tiers, Traffic};

/// The maximum number of series of each [kind](Subject::kind). A full series takes about 40 kB.
///
/// The limits are separate because agents can report any number of destinations, which must not displace groups.
const SERIES_MAX: [usize; 4] = [1, 1024, MAX_DESTINATIONS + 1, 1024];

/// A team's share of the series of destinations, and of those of edges.
const SHARE_PERCENT: usize = 75;

/// A series that has had no rates for this time makes room for a new one of its kind.
const UNUSED_MS: u64 = 10 * 60_000;

/// What a series measures.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The fleet, from end to end.
    Fleet,
    /// A group, or the agents without one.
    Group(GroupKey),
    /// The destination with this name.
    Destination(Arc<str>),
    /// The data from a group to a destination.
    Edge(GroupKey, Arc<str>),
}

impl Subject {
    const fn kind(&self) -> usize {
        match self {
            Self::Fleet => 0,
            Self::Group(_) => 1,
            Self::Destination(_) => 2,
            Self::Edge(..) => 3,
        }
    }
}

/// The series of the fleet, its groups, its destinations and the edges between them.
#[derive(Debug, Default)]
pub struct Archive {
    series: BTreeMap<Subject, Series>,
    /// The number of series of each kind.
    counts: [usize; 4],
}

impl Archive {
    /// Sets the rates of the minute that contains `now`. If no agent reports, the minute stays a gap.
    pub fn record(&mut self, now: WallTime, traffic: &Traffic, tiers: &Tiers) {
        if traffic.groups.is_empty() {
            return;
        }
        let fleet = [(Subject::Fleet, tiers.end_to_end(traffic))];
        let groups = traffic.groups.iter().map(|(name, sums)| (Subject::Group(name.clone()), sums.rates()));
        let destinations = traffic.destinations().into_iter();
        let destinations = destinations.map(|(name, sums)| (Subject::Destination(name), sums.rates()));
        let edges = traffic.edges.clone().into_iter().map(|((from, to), sums)| (Subject::Edge(from, to), sums.rates()));
        let mut lacks_room = [false; 4];
        let refused = self.beyond_shares(traffic, tiers, now);
        let subjects = fleet.into_iter().chain(groups).chain(destinations).chain(edges);
        for (subject, rates) in subjects.filter(|(subject, _)| !refused.contains(subject)) {
            let kind = subject.kind();
            match self.series_mut(subject) {
                Some(series) => series.record(now, &rates),
                None => lacks_room[kind] |= self.counts[kind] == SERIES_MAX[kind],
            }
        }
        for (kind, lacks_room) in lacks_room.into_iter().enumerate() {
            self.drop_oldest(
                |subject| subject.kind() == kind,
                if lacks_room { UNUSED_MS } else { Series::SPAN_MS },
                now,
            );
        }
    }

    /// Returns the new edges and destinations that exceed the share of their group's team.
    ///
    /// Also drops one unused series of each such team. A destination is charged to the group of its first edge.
    fn beyond_shares(&mut self, traffic: &Traffic, tiers: &Tiers, now: WallTime) -> BTreeSet<Subject> {
        let edges = traffic.edges.keys().map(|(from, to)| Subject::Edge(from.clone(), Arc::clone(to)));
        let new = Vec::from_iter(edges.filter(|edge| !self.series.contains_key(edge)));
        let mut refused = BTreeSet::new();
        let mut crowded = BTreeSet::new();
        if new.is_empty() {
            return refused;
        }
        let mut shares = SERIES_MAX.map(|max| Shares::new(max, SHARE_PERCENT));
        let mut owners = BTreeMap::new();
        for edge in self.series.keys().chain(&new) {
            let Subject::Edge(from, to) = edge else { continue };
            let Some(quota_key) = tiers.quota_key(from.as_ref()) else { break };
            let subjects = [Subject::Destination(Arc::clone(to)), edge.clone()];
            let lacks_room = |subject: &Subject| {
                !self.series.contains_key(subject)
                    && !owners.contains_key(subject)
                    && !shares[subject.kind()].has_room(&quota_key, 1)
            };
            if let Some(full) = subjects.iter().find(|subject| lacks_room(subject)) {
                crowded.insert((quota_key.party(), full.kind()));
                refused.extend(subjects);
                continue;
            }
            for subject in subjects {
                owners.entry(subject).or_insert_with_key(|subject| {
                    shares[subject.kind()].force_take(&quota_key, 1);
                    quota_key.party()
                });
            }
        }
        refused.retain(|subject| !owners.contains_key(subject) && !self.series.contains_key(subject));
        for (party, kind) in crowded {
            self.drop_oldest(|subject| subject.kind() == kind && owners.get(subject) == Some(&party), UNUSED_MS, now);
        }
        refused
    }

    /// Drops the candidate that has been unused for longest, if that is longer than `age_max_ms`. The edges to a
    /// destination go with it.
    fn drop_oldest(&mut self, is_candidate: impl Fn(&Subject) -> bool, age_max_ms: u64, now: WallTime) {
        let candidates = self.series.iter().filter(|(subject, _)| is_candidate(subject));
        let oldest = candidates.map(|(subject, series)| (series.latest(), subject)).min();
        let Some((_, oldest)) =
            oldest.filter(|(latest, _)| latest.is_none_or(|latest| now.ms_since(latest) > age_max_ms))
        else {
            return;
        };
        let oldest = oldest.clone();
        self.series.retain(|subject, _| {
            let leads_to_oldest =
                matches!((subject, &oldest), (Subject::Edge(_, to), Subject::Destination(dropped)) if to == dropped);
            let is_dropped = *subject == oldest || leads_to_oldest;
            self.counts[subject.kind()] -= usize::from(is_dropped);
            !is_dropped
        });
    }

    /// Fills the gaps in a series from another copy of it.
    pub fn fill_from(&mut self, subject: Subject, other: &Series) {
        if let Some(series) = self.series_mut(subject) {
            series.fill_from(other);
        }
    }

    fn series_mut(&mut self, subject: Subject) -> Option<&mut Series> {
        if !self.series.contains_key(&subject) {
            let lacks_destination = matches!(&subject, Subject::Edge(_, to)
                if !self.series.contains_key(&Subject::Destination(Arc::clone(to))));
            let kind = subject.kind();
            if lacks_destination || self.counts[kind] == SERIES_MAX[kind] {
                return None;
            }
            self.counts[kind] += 1;
        }
        Some(self.series.entry(subject).or_default())
    }

    /// Returns a copy of the series of one group and of its edges from the time `since` on, for reading.
    #[must_use]
    pub fn of_group(&self, group: &str, since: WallTime) -> Self {
        let is_own = |subject: &Subject| {
            let (Subject::Group(name) | Subject::Edge(name, _)) = subject else { return false };
            name.as_deref() == Some(group)
        };
        let own = self.series.iter().filter(|(subject, _)| is_own(subject));
        let mut copy = Self::default();
        for (subject, series) in own {
            copy.counts[subject.kind()] += 1;
            copy.series.insert(subject.clone(), series.since(since));
        }
        copy
    }

    /// Returns copies of the first `limit` series after `after`.
    pub fn page(&self, after: Option<&Subject>, limit: usize) -> Vec<(Subject, Series)> {
        let range = self.series.range::<Subject, _>((after.map_or(Unbounded, Excluded), Unbounded));
        range.take(limit).map(|(subject, series)| (subject.clone(), series.clone())).collect()
    }

    /// Returns the points of a series; see [`Series::points`].
    pub fn points(&self, subject: &Subject, since: WallTime, now: WallTime) -> Vec<Point> {
        self.series.get(subject).map(|series| series.points(since, now)).unwrap_or_default()
    }

    /// Replaces the rates in `traffic` with their means since `since`, and adds the groups and edges that had rates only
    /// earlier. The means cover the periods in which the fleet, or the group `only`, has reported.
    pub fn average(&self, traffic: &mut Traffic, only: Option<&Arc<str>>, since: WallTime, now: WallTime) {
        let whole = only.map_or(Subject::Fleet, |group| Subject::Group(Some(Arc::clone(group))));
        let periods = self.points(&whole, since, now).len();
        for (subject, series) in &self.series {
            let (Subject::Group(group) | Subject::Edge(group, _)) = subject else { continue };
            let points = if only.is_none() || only == group.as_ref() { series.points(since, now) } else { Vec::new() };
            if points.is_empty() {
                continue;
            }
            let sums: &mut PerSignal<Sum> = if let Subject::Edge(_, to) = subject {
                traffic.edges.entry((group.clone(), Arc::clone(to))).or_default()
            } else {
                traffic.groups.entry(group.clone()).or_default()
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
        Traffic { groups: groups.into_iter().map(|name| (Some(name.into()), sums)).collect(), ..Traffic::default() }
    }

    #[test]
    fn a_mean_leaves_out_gaps_and_includes_groups_that_have_stopped() {
        let mut archive = Archive::default();
        for (number, groups) in [(0, &["a", "b"][..]), (1, &[]), (2, &["a"])] {
            archive.record(minute(number), &traffic(groups.iter().map(ToString::to_string)), &Tiers::default());
        }
        let mut means = Traffic::default();
        archive.average(&mut means, None, minute(0), minute(2));
        let accepted =
            ["a", "b"].map(|group| means.groups[&Some(group.into())].logs.rates.accepted.round().to_string());
        assert_eq!(accepted, ["8", "4"]);
    }

    #[test]
    fn a_full_archive_makes_room_only_by_giving_up_unused_series() {
        let (mut archive, new) = (Archive::default(), Subject::Group(Some("new".into())));
        archive.record(minute(0), &traffic((0..SERIES_MAX[1]).map(|number| number.to_string())), &Tiers::default());
        for (number, points) in [(1, 0), (2, 0), (20, 0), (21, 1)] {
            archive.record(minute(number), &traffic(["new".to_owned()]), &Tiers::default());
            assert_eq!(archive.points(&new, minute(0), minute(30)).len(), points, "minute {number}");
        }
        assert_eq!(archive.series.len(), 1 + SERIES_MAX[1]);
    }

    #[test]
    fn an_agent_that_keeps_naming_new_destinations_takes_no_room_from_groups() {
        let mut archive = Archive::default();
        for number in 0..200 {
            let mut traffic = traffic([format!("group-{number}")]);
            let edges = (0..16).map(|it| (Some("liar".into()), format!("host-{number}-{it}").into()));
            traffic.edges = edges.map(|edge| (edge, PerSignal::default())).collect();
            archive.record(minute(number), &traffic, &Tiers::default());
        }
        let mut means = Traffic::default();
        archive.average(&mut means, None, minute(0), minute(200));
        assert_eq!(means.groups.len(), 200);
        assert!((MAX_DESTINATIONS..=MAX_DESTINATIONS + 1).contains(&means.destinations().len()));
    }

    #[test]
    fn a_team_that_names_many_destinations_leaves_room_for_others_and_gives_up_only_its_own() {
        let (mut archive, mut tiers) = (Archive::default(), Tiers::default());
        tiers.teams.insert("quiet".into(), "quiet".into());
        tiers.teams.extend((0..8).map(|group| (group.to_string().into(), "hostile".into())));
        let mut record = |number, edges: &mut dyn Iterator<Item = (String, String)>| {
            let edges = edges.map(|(from, to)| ((Some(from.into()), to.into()), PerSignal::default())).collect();
            archive.record(minute(number), &Traffic { edges, ..traffic(["any".to_owned()]) }, &tiers);
        };
        let quiet = |to: &str| std::iter::once(("quiet".to_owned(), to.to_owned()));
        record(0, &mut quiet("old"));
        for number in [1, 20, 21] {
            record(number, &mut (0..8 * 256).map(|it| ((it % 8).to_string(), format!("{}-{}", number / 20, it / 8))));
        }
        record(21, &mut quiet("new"));
        let has = |from: &str, to: &str| archive.series.contains_key(&Subject::Edge(Some(from.into()), to.into()));
        assert!(has("quiet", "old") && has("quiet", "new"));
        assert!((0..8).any(|group| has(&group.to_string(), "1-0")));
    }
}
