//! Matches two sets of records by their numbers.
//!
//! A copied record keeps its number, an aggregated record has the number of one of its inputs, and a new record has 0.
//! Among the records with the same number, equal ones are matched first, and the rest in the order of their fields.

use std::collections::{BTreeMap, BTreeSet};

use ampora_api_types::replays::{Outcome, OutcomeCounts};
use serde_json::Value;

use crate::Record;
use crate::record::FieldDiff;

/// A record before and after a step or a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pair<'a> {
    pub(crate) outcome: Outcome,
    pub(crate) before: Option<&'a Record>,
    pub(crate) after: Option<&'a Record>,
}

impl<'a> Pair<'a> {
    fn new(before: Option<&'a Record>, after: Option<&'a Record>, ignored: &BTreeSet<String>) -> Self {
        let outcome = match (before, after) {
            (Some(before), Some(after)) if before.is_same(after, ignored) => Outcome::Kept,
            (Some(_), Some(_)) => Outcome::Changed,
            (Some(_), None) => Outcome::Dropped,
            (None, _) => Outcome::Added,
        };
        Self { outcome, before, after }
    }

    /// Returns the record if it is dropped.
    pub(crate) fn dropped(&self) -> Option<&'a Record> {
        if self.outcome == Outcome::Dropped { self.before } else { None }
    }

    /// Returns the fields in which a changed record differs.
    pub(crate) fn differences(&self, ignored: &BTreeSet<String>) -> BTreeMap<String, FieldDiff> {
        let both = if self.outcome == Outcome::Changed { self.before.zip(self.after) } else { None };
        both.map(|(before, after)| before.differences(after, ignored)).unwrap_or_default()
    }
}

/// Returns the pairs in the order of their numbers. The `ignored` fields make no difference.
pub(crate) fn pairs<'a>(before: &[&'a Record], after: &[&'a Record], ignored: &BTreeSet<String>) -> Vec<Pair<'a>> {
    let mut pairs = Vec::new();
    for mut sides in group_by(before, after, |record| record.number).into_values() {
        if sides.before.len() > 1 || sides.after.len() > 1 {
            sides = take_equal(&sides, ignored, &mut pairs);
        }
        let Sides { before, after } = &sides;
        let at = |index| Pair::new(before.get(index).copied(), after.get(index).copied(), ignored);
        pairs.extend((0..before.len().max(after.len())).map(at));
    }
    pairs
}

/// The records before and after a step that have yet to be matched.
#[derive(Default)]
struct Sides<'a> {
    before: Vec<&'a Record>,
    after: Vec<&'a Record>,
}

fn group_by<'a, K: Ord>(
    before: &[&'a Record],
    after: &[&'a Record],
    key: impl Fn(&Record) -> K,
) -> BTreeMap<K, Sides<'a>> {
    let mut groups = BTreeMap::<K, Sides<'a>>::new();
    for &record in before {
        groups.entry(key(record)).or_default().before.push(record);
    }
    for &record in after {
        groups.entry(key(record)).or_default().after.push(record);
    }
    groups
}

/// Adds the pairs of equal records to `pairs`, and returns the other records.
fn take_equal<'a>(sides: &Sides<'a>, ignored: &BTreeSet<String>, pairs: &mut Vec<Pair<'a>>) -> Sides<'a> {
    let content = |record: &Record| {
        let fields = record.fields().into_iter().filter(|(name, _)| !ignored.contains(name));
        Value::Object(fields.collect()).to_string()
    };
    let mut rest = Sides::default();
    for Sides { before, after } in group_by(&sides.before, &sides.after, content).into_values() {
        let equal = before.iter().zip(&after);
        pairs.extend(equal.map(|(old, new)| Pair { outcome: Outcome::Kept, before: Some(old), after: Some(new) }));
        rest.before.extend(before.iter().skip(after.len()));
        rest.after.extend(after.iter().skip(before.len()));
    }
    rest
}

pub(crate) fn count<'a, 'b: 'a>(pairs: impl IntoIterator<Item = &'a Pair<'b>>) -> OutcomeCounts {
    let mut counts = OutcomeCounts::default();
    for pair in pairs {
        *match pair.outcome {
            Outcome::Kept => &mut counts.kept,
            Outcome::Changed => &mut counts.changed,
            Outcome::Dropped => &mut counts.dropped,
            Outcome::Added => &mut counts.added,
        } += 1;
        counts.bytes_before += pair.before.map_or(0, |record| record.bytes);
        counts.bytes_after += pair.after.map_or(0, |record| record.bytes);
    }
    counts
}

/// Adds up counts.
pub(crate) fn sum(all: impl Iterator<Item = OutcomeCounts>) -> OutcomeCounts {
    all.fold(OutcomeCounts::default(), |sum, counts| OutcomeCounts {
        kept: sum.kept + counts.kept,
        changed: sum.changed + counts.changed,
        dropped: sum.dropped + counts.dropped,
        added: sum.added + counts.added,
        bytes_before: sum.bytes_before + counts.bytes_before,
        bytes_after: sum.bytes_after + counts.bytes_after,
    })
}
