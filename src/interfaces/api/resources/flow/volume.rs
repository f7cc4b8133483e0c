//! `GET /volume`: records and bytes by service, namespace, workload or destination.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use ampora_api_types::flow::Signal;
use ampora_api_types::samples::MEASURE;
use ampora_api_types::sentences::enumerated;
use ampora_api_types::volume::{RevisionVolume, Volume, VolumeBy, VolumeQuery, VolumeRates, VolumeRow};
use ampora_fleet::records::{self, Group, VolumeFigure};
use ampora_fleet::state::Fleet;
use ampora_flow::volume::{Amount, ByteCount, Stream, Usage};
use ampora_index::flow::volume;
use ampora_samples::{percent_text, sensitive, signal_name};
use ampora_time::WallTime;
use axum::Json;
use axum::extract::State;

use super::fleet::parse_period;
use super::values::rounded;
use crate::Api;
use crate::http::blocking::blocking;
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::http::reject::find_group;

/// The most rows in an answer.
const ROWS_MAX: usize = 1000;

/// The most groups that one note names.
const NAMED_MAX: usize = 5;

/// The minutes that a period may lack without a note, because they are not recorded yet.
const PENDING_MINUTES: u64 = 2;

const OFF: &str = "volume is off: `ampora groups put GROUP --observe volume` makes the collectors count their records";

/// The volume of some groups, and the reasons why it is incomplete.
#[derive(Default)]
struct Figures {
    groups: BTreeMap<Arc<str>, Usage>,
    lacks_nodes: bool,
    notes: Vec<String>,
}

/// The subject of a row. The order puts the rows of one destination next to each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RowKey<'a> {
    signal: Signal,
    destination: &'a Arc<str>,
    service: Option<&'a str>,
    namespace: Option<&'a str>,
    workload: Option<&'a str>,
}

impl<'a> RowKey<'a> {
    fn of(Stream { signal, destination, producer }: &'a Stream, by: VolumeBy) -> Self {
        Self {
            signal: signal_name(*signal),
            destination,
            service: (by == VolumeBy::Service).then(|| producer.service()),
            namespace: matches!(by, VolumeBy::Namespace | VolumeBy::Workload).then(|| producer.namespace()),
            workload: (by == VolumeBy::Workload).then(|| producer.workload()),
        }
    }
}

pub(super) async fn show(
    State(api): State<Api>,
    QueryParams(query): QueryParams<VolumeQuery>,
) -> Result<Json<Volume>, Problem> {
    let fleet = api.backend.view().fleet;
    let period = parse_period(query.since.as_deref(), query.until.as_deref(), api.backend.now().wall_time)?;
    let named = query.group.as_deref().map(|name| find_group(&fleet, name)).transpose()?;
    let groups = fleet.groups(None).filter(|group| group.volume && named.is_none_or(|named| named.name == group.name));
    let groups: Vec<_> = groups.cloned().collect();
    let figures = match period {
        _ if groups.is_empty() => Figures { notes: vec![OFF.to_owned()], ..Figures::default() },
        None => Figures::current(&api, &fleet, &groups).await,
        Some(period) => blocking(move || Figures::past(&api, &groups, &period)).await?,
    };
    blocking(move || figures.into_volume(query.by.unwrap_or(VolumeBy::Service), query.signal)).await.map(Json)
}

impl Figures {
    async fn current(api: &Api, fleet: &Fleet, groups: &[Arc<Group>]) -> Self {
        let now = api.backend.now().wall_time;
        let windows: BTreeMap<_, _> = groups
            .iter()
            .filter_map(|group| Some((Arc::clone(&group.name), volume::window(fleet, group, now)?)))
            .collect();
        let starting = groups.iter().map(|group| &group.name).filter(|name| !windows.contains_key(*name));
        let mut notes = Vec::from_iter(note(
            starting,
            "has no figures yet: they come a minute and a half after all its agents count",
        ));
        if windows.is_empty() {
            return Self { notes, ..Self::default() };
        }
        let gathered =
            volume::gather(fleet, &windows, now, |node, question| api.backend.ask_owner(node, question)).await;
        let nodes: Vec<_> = gathered.missing.iter().filter_map(|id| Some(&fleet.node(*id)?.name)).collect();
        if !nodes.is_empty() {
            notes.push(format!("the rates may be too low: counts from {} are missing", enumerated(&nodes)));
        }
        let mut figures = Self { groups: gathered.groups, lacks_nodes: !nodes.is_empty(), notes };
        figures.note_groups(
            |usage| usage.streams.is_empty() && usage.dropped_exports == 0,
            "has sent no counts: it has no traffic, or its collectors cannot reach /v1/volume",
        );
        figures
    }

    fn past(api: &Api, groups: &[Arc<Group>], period: &Range<WallTime>) -> Self {
        let groups = groups.iter().map(|group| (Arc::clone(&group.name), api.backend.past_volume(&group.name, period)));
        let mut figures = Self { groups: groups.collect(), ..Self::default() };
        figures.note_groups(|usage| usage.minutes == 0, "has no figures for this period");
        let minutes = period.end.ms_since(period.start) / 60_000;
        let has_gaps = |usage: &Usage| usage.minutes > 0 && u64::from(usage.minutes) + PENDING_MINUTES < minutes;
        let known: BTreeSet<_> =
            figures.groups.values().filter(|usage| has_gaps(usage)).map(|usage| usage.minutes).collect();
        if let Some((least, most)) = known.first().zip(known.last()) {
            let known = if least == most { least.to_string() } else { format!("{least} to {most}") };
            figures.note_groups(
                has_gaps,
                &format!("has figures for only {known} of these {minutes} minutes, and the rates are their means"),
            );
        }
        figures
    }

    /// Adds a note about the groups that `is_meant` accepts, if there are any.
    fn note_groups(&mut self, is_meant: impl Fn(&Usage) -> bool, predicate: &str) {
        let names = self.groups.iter().filter(|(_, usage)| is_meant(usage)).map(|(name, _)| name);
        self.notes.extend(note(names, predicate));
    }

    fn into_volume(mut self, by: VolumeBy, signal: Option<Signal>) -> Volume {
        for usage in self.groups.values_mut() {
            usage.streams.retain(|(stream, _)| signal.is_none_or(|wanted| wanted == signal_name(stream.signal)));
        }
        self.note_groups(
            |usage| usage.dropped_exports > 0,
            "has higher rates than shown: a node has dropped some of its counts, under overload or as invalid",
        );
        self.note_groups(
            |usage| usage.streams.iter().any(|(_, amount)| amount.bytes() == ByteCount::NotMeasured),
            "lacks some sizes: they need `--observe samples`, and without standing taps a sample after each change",
        );
        let mut rows = BTreeMap::<_, BTreeMap<_, Amount>>::new();
        for (group, usage) in &self.groups {
            for (stream, amount) in &usage.streams {
                rows.entry(RowKey::of(stream, by)).or_default().entry(group).or_default().add(*amount);
            }
        }
        let mut items: Vec<_> = rows.iter().map(|(key, amounts)| self.row(*key, amounts)).collect();
        set_shares(&mut items, by);
        let size = |row: &VolumeRow| (row.bytes_per_second, row.records_per_second);
        items.sort_by(|a, b| size(b).partial_cmp(&size(a)).unwrap_or(std::cmp::Ordering::Equal));
        let omitted = items.split_off(ROWS_MAX.min(items.len())).len();
        for name in items.iter_mut().flat_map(|row| [&mut row.service, &mut row.namespace, &mut row.workload]).flatten()
        {
            *name = sensitive::masked(sensitive::NO_KEY, name).into();
        }
        Volume { measure: MEASURE.to_owned(), items, omitted, notes: self.notes }
    }

    /// Adds up the rates of several groups. Each has its own number of minutes.
    fn row(&self, key: RowKey<'_>, amounts: &BTreeMap<&Arc<str>, Amount>) -> VolumeRow {
        let seconds = |group: &str| f64::from(self.groups[group].minutes) * 60.0;
        let bytes = amounts.iter().map(|(group, amount)| Some(amount.bytes().value()? / seconds(group)));
        VolumeRow {
            service: key.service.map(Arc::from),
            namespace: key.namespace.map(Arc::from),
            workload: key.workload.map(Arc::from),
            destination: ampora_redact::arc_str(key.destination),
            signal: key.signal.into(),
            groups: amounts.keys().copied().cloned().collect(),
            records_per_second: rounded(
                amounts.iter().map(|(group, amount)| amount.records as f64 / seconds(group)).sum(),
            ),
            bytes_per_second: bytes.sum::<Option<f64>>().map(rounded),
            rough: amounts.values().any(|amount| matches!(amount.bytes(), ByteCount::Estimated(_))),
            incomplete: self.lacks_nodes || amounts.keys().any(|group| self.groups[*group].dropped_exports > 0),
            share: 0.0,
        }
    }
}

/// Returns a sentence about some groups, in which each is the subject of `predicate`.
fn note<'a>(mut groups: impl Iterator<Item = &'a Arc<str>>, predicate: &str) -> Option<String> {
    let mut names: Vec<_> = groups.by_ref().take(NAMED_MAX).map(ToString::to_string).collect();
    let rest = groups.count();
    names.extend((rest > 0).then(|| format!("{rest} more")));
    let each = if names.len() > 1 { "each of " } else { "" };
    (!names.is_empty()).then(|| format!("{each}{} {predicate}", enumerated(&names)))
}

/// Sets the share of each row. The rows are in the order of their keys.
fn set_shares(items: &mut [VolumeRow], by: VolumeBy) {
    let share_same_total = |a: &VolumeRow, b: &VolumeRow| {
        by == VolumeBy::Destination || (&a.signal, &a.destination) == (&b.signal, &b.destination)
    };
    for related_rows in items.chunk_by_mut(share_same_total) {
        let has_bytes = related_rows.iter().all(|row| row.bytes_per_second.is_some());
        let amount = |row: &VolumeRow| match row.bytes_per_second {
            Some(bytes) if has_bytes => bytes,
            _ => row.records_per_second,
        };
        let total: f64 = related_rows.iter().map(amount).sum();
        related_rows.iter_mut().for_each(|row| row.share = rounded(amount(row) / total));
    }
}

/// Returns the volume before and after a revision's rollout, once both are known. Returns `None` for a rollout that was
/// paused or rolled back, because lost data must not be shown as a saving.
pub(crate) fn of_revision(fleet: &Fleet, noted: records::RevisionVolume) -> Option<RevisionVolume> {
    use records::RolloutState::{Paused, RolledBack, RollingBack};
    if fleet.rollout(noted.rollout).is_some_and(|rollout| matches!(rollout.state, Paused | RollingBack | RolledBack)) {
        return None;
    }
    let rates = |figure: VolumeFigure| VolumeRates {
        records_per_second: rounded(figure.records as f64 / 3600.0),
        bytes_per_second: figure.bytes.map(|bytes| rounded(bytes as f64 / 3600.0)),
    };
    let before = rates(noted.before);
    let after = rates(noted.after?);
    let change = |(before, after): (f64, f64), noun: &str| match percent_text(before, after) {
        Some(change) => format!("{change} {noun}"),
        None if before > 0.0 || after <= 0.0 => format!("as many {noun}"),
        None => format!("more {noun}"),
    };
    let bytes = before.bytes_per_second.zip(after.bytes_per_second).map(|both| change(both, "bytes"));
    let records = change((before.records_per_second, after.records_per_second), "records");
    let summary = bytes
        .map_or_else(|| format!("{records}; the bytes were not measured"), |bytes| format!("{bytes} and {records}"));
    Some(RevisionVolume { measure: MEASURE.to_owned(), summary, before, after })
}
