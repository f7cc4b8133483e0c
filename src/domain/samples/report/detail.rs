//! The masked records at one step or exporter, with their differences by field and by service.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ampora_api_types::replays::{FieldChange, FieldEffect, RecordChange, ReplayDetail, ReplayFocus, ServiceOutcome};
use ampora_api_types::sentences::enumerated;

use super::{Comparison, Delivery, StepPairs, UnknownFocus};
use crate::matching::{self, Pair};
use crate::record::{FieldDiff, text};
use crate::{Record, sensitive};

/// The most fields, and the most services, that are listed.
const LISTED_MAX: usize = 50;

/// The number of records that are shown unless the focus says otherwise, and the most that it may ask for.
const RECORDS_DEFAULT: usize = 200;
const RECORDS_MAX: usize = 2000;

/// Returns the records at the step or exporter that `focus` names. Returns `None` if it names no component, and no step
/// or exporter matches.
pub(super) fn of(
    comparison: &Comparison,
    steps: &StepPairs<'_>,
    deliveries: &[Delivery<'_>],
    focus: &ReplayFocus,
) -> Result<Option<ReplayDetail>, UnknownFocus> {
    let pipelines = &comparison.new.plan.pipelines;
    let none = BTreeSet::new();
    let at_steps = steps.iter().map(|((pipeline_index, position), pairs)| {
        (&pipelines[*pipeline_index].steps[*position].id, Some(&pipelines[*pipeline_index].id), pairs, &none)
    });
    let mut at_exits: Vec<_> =
        deliveries.iter().map(|delivery| (&delivery.exit.0, None, &delivery.pairs, &comparison.varying)).collect();
    at_exits.sort_by_cached_key(|(_, _, pairs, _)| Reverse(pairs.len() as u64 - matching::count(*pairs).kept));
    let places: Vec<_> = at_exits.into_iter().chain(at_steps).collect();
    let found = places.iter().find(|(id, pipeline, ..)| {
        focus.component.as_ref().is_none_or(|wanted| wanted == *id)
            && (focus.pipeline.is_none() || focus.pipeline.as_ref() == *pipeline)
    });
    let Some(&(component, pipeline, pairs, ignored)) = found else {
        let known = Vec::from_iter(places.iter().map(|(id, ..)| *id).collect::<BTreeSet<_>>());
        let known = if known.is_empty() { "none".to_owned() } else { enumerated(&known) };
        return focus.component.clone().map_or(Ok(None), |wanted| Err(UnknownFocus(wanted, known)));
    };
    let is_sensitive = |pair: &Pair<'_>| pair.after.is_some_and(|record| !record.sensitive().is_empty());
    let wanted = focus.text.as_deref().map(str::to_lowercase);
    let has_text = |record: &Record, wanted: &str| {
        record
            .to_masked_api_record()
            .fields
            .iter()
            .any(|(name, value)| format!("{name}={value}").to_lowercase().contains(wanted))
    };
    let mut selected: Vec<_> = (pairs.iter())
        .filter(|pair| focus.outcomes.is_empty() || focus.outcomes.contains(&pair.outcome))
        .filter(|pair| !focus.sensitive || is_sensitive(pair))
        .filter(|pair| {
            wanted
                .as_ref()
                .is_none_or(|text| pair.before.iter().chain(&pair.after).any(|record| has_text(record, text)))
        })
        .collect();
    selected.sort_by_key(|pair| !pair.dropped().is_some_and(Record::is_error));
    let droppers = droppers(comparison, steps);
    let change = |pair: &&Pair<'_>| RecordChange {
        outcome: pair.outcome.into(),
        before: pair.before.map(Record::to_masked_api_record),
        after: pair.after.map(Record::to_masked_api_record),
        changed_fields: pair
            .differences(ignored)
            .keys()
            .map(|name| sensitive::masked(sensitive::NO_KEY, name))
            .collect(),
        dropped_by: pair
            .dropped()
            .and_then(|record| pipeline.map(|_| component).or(droppers.get(&record.number).copied()))
            .cloned(),
    };
    Ok(Some(ReplayDetail {
        component: component.clone(),
        pipeline: pipeline.cloned(),
        counts: matching::count(pairs),
        sensitive: pairs.iter().filter(|pair| is_sensitive(pair)).count() as u64,
        fields: field_effects(pairs, ignored),
        services: services(pairs),
        total: selected.len(),
        records: selected.iter().take(focus.limit.unwrap_or(RECORDS_DEFAULT).min(RECORDS_MAX)).map(change).collect(),
    }))
}

/// Maps the number of each dropped record to the ID of a step that has dropped it.
fn droppers<'a>(comparison: &'a Comparison, steps: &StepPairs<'_>) -> BTreeMap<u32, &'a String> {
    let mut droppers = BTreeMap::new();
    for ((pipeline_index, position), pairs) in steps {
        let id = &comparison.new.plan.pipelines[*pipeline_index].steps[*position].id;
        droppers.extend(pairs.iter().filter_map(Pair::dropped).map(|record| (record.number, id)));
    }
    droppers
}

fn services(pairs: &[Pair<'_>]) -> Vec<ServiceOutcome> {
    let mut by_service = BTreeMap::<_, Vec<_>>::new();
    for pair in pairs {
        by_service.entry(pair.before.or(pair.after).map_or("", Record::service)).or_default().push(pair);
    }
    let outcome = |(service, pairs)| ServiceOutcome {
        service: sensitive::masked(sensitive::NO_KEY, service),
        counts: matching::count(pairs),
    };
    let mut services: Vec<_> = by_service.into_iter().map(outcome).collect();
    services.sort_by_key(|service| Reverse((service.counts.dropped, service.counts.bytes_before)));
    services.truncate(LISTED_MAX);
    services
}

/// Sums the changes by field. A field is renamed if its value moves to a new field.
pub(super) fn field_effects(pairs: &[Pair<'_>], ignored: &BTreeSet<String>) -> Vec<FieldEffect> {
    let mut effects = BTreeMap::<_, (u64, BTreeSet<String>, i64)>::new();
    for pair in pairs {
        let mut differences = pair.differences(ignored);
        while let Some((field, FieldDiff { old, new })) = take_next(&mut differences) {
            let moved = differences.iter().find(|(_, other)| new.is_none() && other.old.is_none() && other.new == old);
            let to = moved.map(|(name, _)| name.clone()).filter(|name| differences.remove(name).is_some());
            let size = |name: &str, value: Option<&serde_json::Value>| {
                value.map_or(0, |value| name.len() + text(value).len()) as i64
            };
            let (change, growth) = match (&old, &new, &to) {
                (_, _, Some(to)) => (FieldChange::Renamed, to.len() as i64 - field.len() as i64),
                (Some(_), None, _) => (FieldChange::Removed, -size(&field, old.as_ref())),
                (None, ..) => (FieldChange::Added, size(&field, new.as_ref())),
                (Some(_), Some(_), _) => {
                    (FieldChange::Replaced, size(&field, new.as_ref()) - size(&field, old.as_ref()))
                }
            };
            let (records, values, sum) = effects.entry((field, change, to)).or_default();
            *records += 1;
            *sum += growth;
            values.extend(new.or(old).as_ref().map(text));
        }
    }
    let effects = effects.into_iter().map(|((field, change, to), (records, values, growth))| FieldEffect {
        change,
        field: sensitive::masked(sensitive::NO_KEY, &field),
        to: to.map(|name| sensitive::masked(sensitive::NO_KEY, &name)),
        records,
        values: values.len(),
        growth,
    });
    let mut effects: Vec<_> = effects.collect();
    effects.sort_by_key(|effect| Reverse(effect.records));
    effects.truncate(LISTED_MAX);
    effects
}

/// Takes the next difference. Removed fields come first, so that the added field of a rename is still in the map.
fn take_next(differences: &mut BTreeMap<String, FieldDiff>) -> Option<(String, FieldDiff)> {
    let removed = differences.iter().find(|(_, diff)| diff.new.is_none()).map(|(name, _)| name.clone());
    removed.and_then(|name| differences.remove_entry(&name)).or_else(|| differences.pop_first())
}
