//! `GET /volume`: records and bytes by service or destination.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::flow::Signal;
use ampora_api_types::samples::MEASURE;
use ampora_api_types::sentences::enumerated;
use ampora_api_types::volume::{RevisionVolume, Volume, VolumeBy, VolumeQuery, VolumeRates, VolumeRow};
use ampora_fleet::records::{self, VolumeFigure};
use ampora_fleet::state::Fleet;
use ampora_flow::volume::{Rate, rates};
use ampora_index::flow::volume;
use ampora_samples::{percent_text, sensitive, signal_name};
use axum::Json;
use axum::extract::State;

use super::values::rounded;
use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::http::reject::find_group;

/// The most rows in an answer.
const ROWS_MAX: usize = 1000;

/// The most groups that one note names.
const NAMED_MAX: usize = 5;

/// The rates in one row, each with its group, by signal, destination and service.
type Rows<'a> = BTreeMap<(Signal, &'a Arc<str>, Option<&'a Arc<str>>), Vec<(&'a Arc<str>, Rate)>>;

pub(super) async fn show(
    State(api): State<Api>,
    QueryParams(query): QueryParams<VolumeQuery>,
) -> Result<Json<Volume>, Problem> {
    let fleet = api.backend.view().fleet;
    let now = api.backend.now().wall_time;
    let named = query.group.as_deref().map(|name| find_group(&fleet, name)).transpose()?;
    let groups = fleet.groups(None).filter(|group| group.volume && named.is_none_or(|named| named.name == group.name));
    let mut windows = BTreeMap::new();
    let mut starting = BTreeSet::new();
    for group in groups {
        match volume::window(&fleet, group, now) {
            Some(window) => drop(windows.insert(Arc::clone(&group.name), window)),
            None => drop(starting.insert(&group.name)),
        }
    }
    let mut notes =
        Vec::from_iter(note(&starting, "has no figures yet: they come a minute and a half after all its agents count"));
    if windows.is_empty() {
        let off = "volume is off: `ampora groups put GROUP --observe volume` makes the collectors count their records";
        notes.extend(starting.is_empty().then(|| off.to_owned()));
        return Ok(Json(Volume { measure: MEASURE.to_owned(), items: Vec::new(), omitted: 0, notes }));
    }
    let (tallies, missing) =
        volume::gather(&fleet, &windows, now, |node, question| api.backend.ask_owner(node, question)).await;
    let mut rows = Rows::new();
    let mut unmeasured = BTreeSet::new();
    let mut counting = BTreeSet::new();
    for ((group, signal, destination), services) in &tallies {
        for (service, rate) in windows.get(group).into_iter().flat_map(|window| rates(services, *window)) {
            counting.insert(group);
            if query.signal.is_none_or(|wanted| wanted == signal_name(*signal)) {
                let service = if query.by == Some(VolumeBy::Destination) { None } else { Some(service) };
                rows.entry((signal_name(*signal), destination, service)).or_default().push((group, rate));
                unmeasured.extend(rate.bytes.is_none().then_some(group));
            }
        }
    }
    let idle = windows.keys().filter(|group| !counting.contains(group)).collect();
    notes.extend(note(&idle, "has sent no counts: it has no traffic, or its collectors cannot reach /v1/volume"));
    notes.extend(note(&unmeasured, "lacks some sizes: they need `--observe samples`, and records at a tap"));
    let nodes: Vec<_> = missing.iter().filter_map(|id| Some(&fleet.node(*id)?.name)).collect();
    notes.extend(
        (!nodes.is_empty())
            .then(|| format!("the rates may be too low: counts from {} are missing", enumerated(&nodes))),
    );
    let mut items = table(rows);
    let omitted = items.split_off(ROWS_MAX.min(items.len())).len();
    for row in &mut items {
        row.service = row.service.as_deref().map(|name| sensitive::masked(sensitive::NO_KEY, name).into());
    }
    Ok(Json(Volume { measure: MEASURE.to_owned(), items, omitted, notes }))
}

/// Returns a sentence about some groups, in which each is the subject of `predicate`.
fn note(groups: &BTreeSet<&Arc<str>>, predicate: &str) -> Option<String> {
    let rest = (groups.len() > NAMED_MAX).then(|| format!("{} more", groups.len() - NAMED_MAX));
    let names: Vec<_> = groups.iter().take(NAMED_MAX).map(ToString::to_string).chain(rest).collect();
    let each = if names.len() > 1 { "each of " } else { "" };
    (!names.is_empty()).then(|| format!("{each}{} {predicate}", enumerated(&names)))
}

fn table(rows: Rows<'_>) -> Vec<VolumeRow> {
    let rows = rows.into_iter().map(|((signal, destination, service), rates)| VolumeRow {
        service: service.cloned(),
        destination: ampora_redact::arc_str(destination),
        signal: signal.into(),
        groups: Vec::from_iter(rates.iter().map(|(group, _)| Arc::clone(group)).collect::<BTreeSet<_>>()),
        records_per_second: rounded(rates.iter().map(|(_, rate)| rate.records).sum()),
        bytes_per_second: rates.iter().map(|(_, rate)| rate.bytes).sum::<Option<f64>>().map(rounded),
        rough: rates.iter().any(|(_, rate)| rate.is_rough),
        share: 0.0,
    });
    let mut items: Vec<_> = rows.collect();
    let share_same_total = |a: &VolumeRow, b: &VolumeRow| {
        a.service.is_none() || (&a.signal, &a.destination) == (&b.signal, &b.destination)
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
    let size = |row: &VolumeRow| (row.bytes_per_second, row.records_per_second);
    items.sort_by(|a, b| size(b).partial_cmp(&size(a)).unwrap_or(std::cmp::Ordering::Equal));
    items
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
