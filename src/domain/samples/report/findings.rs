//! Finds probable mistakes in a replay. Every text that may quote a record is masked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use ampora_api_types::replays::{FieldChange, Outcome, ReplayFinding, ReplayFindingKind as Kind};
use ampora_api_types::samples::SensitiveKind;
use ampora_collector::replay::ReplayedComponent;
use ampora_text::pluralize;
use regex::{Regex, RegexBuilder};

use super::words::{figure, first_names, records};
use super::{Comparison, Delivery, StepPairs, detail, step_pairs};
use crate::matching::Pair;
use crate::{Failure, Record, Run, record, sensitive};

const NO_DETAIL: &str = "";

/// The most findings of a replay.
const FINDINGS_MAX: usize = 50;

/// The most patterns of one step that are tried.
const PATTERNS_MAX: usize = 32;

/// The types whose purpose is to drop or alter some records.
const SELECTIVE_PROCESSORS: [&str; 5] = ["attributes", "filter", "redaction", "resource", "transform"];

/// Matches an OTTL call that replaces text, and captures its pattern as a quoted string.
static REPLACE_PATTERN_CALL: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?:replace_pattern\([^,]+|replace_all_patterns\([^,]+,\s*"\w+"),\s*("(?:[^"\\]|\\.)*")"#;
    Regex::new(pattern).expect("the pattern is valid")
});

pub(super) fn of(comparison: &Comparison, steps: &StepPairs<'_>, deliveries: &[Delivery<'_>]) -> Vec<ReplayFinding> {
    let mut findings = of_steps(&comparison.new, steps);
    if let Some(old) = &comparison.old
        && !findings.is_empty()
    {
        let earlier = of_steps(old, &step_pairs(old));
        findings.iter_mut().for_each(|new| new.known = earlier.iter().any(|old| old.text == new.text));
        // The findings start with the failures. Those are compared by statement instead of by text, because the count
        // in the text depends on the earlier steps.
        for (finding, new) in findings.iter_mut().zip(&comparison.new.failures) {
            let is_same = |old: &Failure| (&old.component, &old.statement) == (&new.component, &new.statement);
            finding.known = old.failures.iter().any(|old| is_same(old) && new.count <= old.count);
        }
    }
    for delivery in deliveries {
        findings.extend(sensitive_findings(delivery, comparison.old.is_some()));
        if comparison.old.is_some() {
            findings.extend(renames(delivery, &comparison.varying));
        }
    }
    let order = [
        Kind::NoTraceId,
        Kind::DropsAll,
        Kind::DropsErrors,
        Kind::Failure,
        Kind::InvalidText,
        Kind::BrokenTraces,
        Kind::Sensitive,
        Kind::NoMatch,
    ];
    findings.sort_by_key(|finding| {
        (finding.known, order.iter().position(|kind| *kind == finding.kind).unwrap_or(order.len()))
    });
    findings.truncate(FINDINGS_MAX);
    findings
}

fn finding(kind: Kind, component: &str, text: String, detail: &str) -> ReplayFinding {
    ReplayFinding {
        kind,
        component: component.to_owned(),
        text,
        detail: sensitive::masked(sensitive::NO_KEY, detail),
        known: false,
    }
}

fn of_steps(run: &Run, steps: &StepPairs<'_>) -> Vec<ReplayFinding> {
    // A processor that several pipelines share is judged by all its records.
    let mut by_id = BTreeMap::<_, (&ReplayedComponent, Vec<Pair<'_>>)>::new();
    for ((pipeline_index, position), pairs) in steps {
        let step = &run.plan.pipelines[*pipeline_index].steps[*position];
        by_id.entry(&step.id).or_insert((step, Vec::new())).1.extend(pairs);
    }
    let mut findings: Vec<_> = run.failures.iter().map(failure).collect();
    for (step, pairs) in by_id.into_values().filter(|(step, pairs)| step.runs() && !pairs.is_empty()) {
        findings.extend(drops(step, &pairs));
        findings.extend(broken_traces(step, &pairs));
        findings.extend(invalid_text(step, &pairs));
        let has_no_effect =
            SELECTIVE_PROCESSORS.contains(&&*step.kind) && pairs.iter().all(|pair| pair.outcome == Outcome::Kept);
        let all = records(pairs.iter().filter(|pair| pair.before.is_some()).count() as u64);
        if has_no_effect && run.failures.iter().all(|failure| failure.component != step.id) {
            let verb = if step.kind == "filter" { "drops" } else { "changes" };
            let text = format!("{} {verb} none of the {all}", step.id);
            findings.push(finding(
                Kind::NoMatch,
                &step.id,
                text,
                "The sample may lack the records that it is meant for.",
            ));
        } else if step.kind == "transform" {
            for pattern in unmatched_patterns(step, &pairs) {
                let text = format!("the pattern {pattern} of {} matches none of the {all}", step.id);
                findings.push(finding(Kind::NoMatch, &step.id, text, NO_DETAIL));
            }
        }
    }
    findings
}

fn failure(Failure { component, statement, error, count }: &Failure) -> ReplayFinding {
    if statement.is_empty() {
        let batches = pluralize(*count, "batch", "batches");
        let text = format!("{component} fails, and loses {} whole {batches}", figure(*count));
        return finding(Kind::Failure, component, text, error);
    }
    let text = format!("a statement of {component} fails on {}, which pass on", records(*count));
    finding(Kind::Failure, component, text, &format!("{statement}: {error}"))
}

/// Counts the records with some property that enter a step.
#[derive(Clone, Copy)]
struct DropCount {
    dropped: u64,
    total: u64,
}

fn drops(step: &ReplayedComponent, pairs: &[Pair<'_>]) -> Option<ReplayFinding> {
    let count_drops = |has_property: fn(&Record) -> bool| {
        let all = pairs.iter().filter(|pair| pair.before.is_some_and(has_property));
        DropCount { dropped: all.clone().filter_map(Pair::dropped).count() as u64, total: all.count() as u64 }
    };
    let id = &step.id;
    let [untraced, all, errors] = [Record::lacks_trace_id, |_: &Record| true, Record::is_error].map(count_drops);
    let are_all_dropped = |count: DropCount| count.dropped == count.total && count.total >= 5;
    if step.kind == "probabilisticsampler" && are_all_dropped(untraced) {
        let text = format!("{id} drops all {} without a trace ID", records(untraced.dropped));
        Some(finding(
            Kind::NoTraceId,
            id,
            text,
            "With `fail_closed: false`, it keeps the records that it cannot sample.",
        ))
    } else if are_all_dropped(all) && pairs.iter().all(|pair| pair.after.is_none()) {
        Some(finding(Kind::DropsAll, id, format!("{id} drops all {}", records(all.dropped)), ""))
    } else {
        let text = format!("{id} drops {} of {} errors", figure(errors.dropped), figure(errors.total));
        (errors.dropped > 0).then(|| finding(Kind::DropsErrors, id, text, NO_DETAIL))
    }
}

/// Finds the spans that a step keeps although it drops their parents.
fn broken_traces(step: &ReplayedComponent, pairs: &[Pair<'_>]) -> Option<ReplayFinding> {
    let dropped = pairs.iter().filter_map(|pair| pair.dropped()?.span()).filter(|span| !span.span_id.is_empty());
    let dropped: BTreeSet<_> = dropped.map(|span| (&span.trace_id, &span.span_id)).collect();
    let kept = pairs.iter().filter_map(|pair| pair.after?.span());
    let orphans = kept.filter(|span| dropped.contains(&(&span.trace_id, &span.parent_span_id))).count() as u64;
    let text =
        format!("{} leaves {} {} without a parent", step.id, figure(orphans), pluralize(orphans, "span", "spans"));
    let detail = "Drop whole traces instead, in the application's sampler or with `tail_sampling`.";
    (orphans > 0).then(|| finding(Kind::BrokenTraces, &step.id, text, detail))
}

/// Finds the records whose text was valid before a step, and is not afterwards.
fn invalid_text(step: &ReplayedComponent, pairs: &[Pair<'_>]) -> Option<ReplayFinding> {
    let is_broken = |pair: &&Pair<'_>| {
        pair.outcome == Outcome::Changed
            && pair.after.is_some_and(Record::has_invalid_text)
            && !pair.before.is_some_and(Record::has_invalid_text)
    };
    let count = pairs.iter().filter(is_broken).count() as u64;
    let text = format!("{} writes text that is not UTF-8 into {}", step.id, records(count));
    let detail = "`Substring` counts bytes, and can cut a letter in two. A backend may refuse the whole batch.";
    (count > 0).then(|| finding(Kind::InvalidText, &step.id, text, detail))
}

/// Returns the patterns of a step's replacements that match no name and no value before or after it. Go and Rust have
/// nearly the same syntax, and a pattern that cannot be compiled here is not judged.
fn unmatched_patterns<'a>(step: &'a ReplayedComponent, pairs: &[Pair<'_>]) -> Vec<&'a str> {
    let calls = step.scalar_values.iter().flat_map(|text| REPLACE_PATTERN_CALL.captures_iter(text));
    // A replacement in the cache is an intermediate step, whose input no record shows.
    let written = calls.filter(|call| !call[0].contains("cache[")).filter_map(|captures| captures.get(1));
    let compiled =
        written.take(PATTERNS_MAX).filter(|pattern| !pattern.as_str().contains("${")).filter_map(|written| {
            let pattern = serde_json::from_str::<String>(written.as_str()).ok()?.replace("$$", "$");
            Some((written.as_str(), RegexBuilder::new(&pattern).size_limit(1 << 20).build().ok()?))
        });
    let mut unmatched: Vec<_> = compiled.collect();
    for record in pairs.iter().flat_map(|pair| pair.before.into_iter().chain(pair.after)) {
        if unmatched.is_empty() {
            break;
        }
        for (name, value) in record.fields() {
            let texts = [name.split_once('.').map_or("", |(_, key)| key), &record::text(&value)];
            unmatched.retain(|(_, pattern)| !texts.iter().any(|text| pattern.is_match(text)));
        }
    }
    unmatched.into_iter().map(|(written, _)| written).collect()
}

fn sensitive_findings(Delivery { exit: (id, _), address, pairs }: &Delivery<'_>, has_old: bool) -> Vec<ReplayFinding> {
    let delivered = || pairs.iter().filter_map(|pair| Some((pair.before, pair.after?)));
    let describe = |kind: &SensitiveKind| {
        let with_it: Vec<_> = delivered().filter(|(_, after)| after.sensitive().contains(kind)).collect();
        let services = with_it.iter().map(|(_, after)| after.service().to_owned()).filter(|name| !name.is_empty());
        let fields = with_it.iter().flat_map(|(_, after)| after.sensitive_fields()).filter(|(_, own)| own == kind);
        let [services, fields] = [services.collect(), fields.map(|(name, _)| name).collect()]
            .map(|names: BTreeSet<_>| first_names(names, 3));
        let origin = if services.is_empty() { services } else { format!(", in records from {services}") };
        let place = address.as_deref().unwrap_or(id);
        let article = if *kind == SensitiveKind::EmailAddress { "an" } else { "a" };
        let count = figure(with_it.len() as u64);
        let all = records(delivered().count() as u64);
        let noun = sensitive::noun(kind);
        let text =
            format!("{count} of {all} {} {place} with {article} {noun}", pluralize(with_it.len(), "reaches", "reach"));
        let known =
            has_old && with_it.iter().all(|(before, _)| before.is_some_and(|record| record.sensitive().contains(kind)));
        ReplayFinding { known, ..finding(Kind::Sensitive, id, text, &format!("It is in {fields}{origin}.")) }
    };
    delivered().flat_map(|(_, after)| after.sensitive()).collect::<BTreeSet<_>>().into_iter().map(describe).collect()
}

fn renames(delivery: &Delivery<'_>, varying: &BTreeSet<String>) -> impl Iterator<Item = ReplayFinding> {
    let effects = detail::field_effects(&delivery.pairs, varying).into_iter();
    effects.filter(|effect| effect.change == FieldChange::Renamed).map(|effect| {
        let text =
            format!("{} is called {} in {}", effect.field, effect.to.unwrap_or_default(), records(effect.records));
        finding(Kind::Renamed, &delivery.exit.0, text, "Queries and alerts that use the old name no longer find them.")
    })
}
