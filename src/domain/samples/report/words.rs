//! The verdict of a replay in one line. It quotes no record, because change requests store it.

use ampora_api_types::replays::{ExporterOutcome, Replay, ReplayFindingKind};
use ampora_api_types::sentences::{enumerated, number};
use ampora_text::pluralize;

use crate::matching;

/// The most untried components that the verdict names. The report lists all of them.
const UNTRIED_NAMES_MAX: usize = 20;

/// Returns the one-line verdict of a replay, with the counts from `outcomes`.
pub(super) fn summary(replay: &Replay, outcomes: &[ExporterOutcome]) -> String {
    let counts = matching::sum(outcomes.iter().map(|outcome| outcome.counts));
    let name = &replay.config;
    let all = match &replay.against {
        Some(old) => format!("the {} that {old} delivers", records(counts.before())),
        None => format!("the {}", records(counts.before())),
    };
    let mut effects = Vec::new();
    for (verb, count) in
        [("drops", counts.dropped), ("changes", counts.changed)].into_iter().filter(|counted| counted.1 > 0)
    {
        let of_all = if effects.is_empty() { format!(" of {all}") } else { String::new() };
        let errors = if verb == "drops" { errors(outcomes) } else { String::new() };
        effects.push(format!("{verb} {}{of_all}{errors}", figure(count)));
    }
    effects.extend((counts.added > 0).then(|| format!("adds {}", records(counts.added))));
    let mut clauses = vec![match &replay.against {
        _ if effects.is_empty() && counts.kept == 0 => format!("{name} delivers no record of the sample"),
        Some(old) if effects.is_empty() => format!("{name} delivers the same {} as {old}", records(counts.kept)),
        None if effects.is_empty() => format!("{name} delivers {all} unchanged"),
        _ => {
            let bytes = percent_text(counts.bytes_before as f64, counts.bytes_after as f64);
            effects.extend(bytes.map(|change| format!("sends {change} bytes")));
            format!("{name} {}", enumerated(&effects))
        }
    }];
    let unknown = outcomes.iter().map(|outcome| outcome.possible_errors_dropped).sum();
    clauses.extend(
        (unknown > 0).then(|| format!("it drops {} without a severity, so errors may be lost", records(unknown))),
    );
    clauses.extend(warnings(replay));
    clauses.extend(made_up_text(replay));
    clauses.join("; ")
}

/// Returns the caution for a replay whose sample has made-up values.
pub fn made_up_text(replay: &Replay) -> Option<String> {
    let count = replay.unknowns.made_up_values;
    let values = pluralize(count, "value", "values");
    (count > 0)
        .then(|| format!("the sample has {} made-up {values}, so real records may match differently", figure(count)))
}

fn errors(outcomes: &[ExporterOutcome]) -> String {
    let sum = |of: fn(&ExporterOutcome) -> u64| outcomes.iter().map(of).sum::<u64>();
    match (sum(|outcome| outcome.errors_dropped), sum(|outcome| outcome.errors)) {
        (_, 0) => String::new(),
        (0, 1) => " (not the one error)".to_owned(),
        (0, all) => format!(" (none of the {} errors)", figure(all)),
        (dropped, all) => format!(" (including {} of {} errors)", figure(dropped), figure(all)),
    }
}

fn warnings(replay: &Replay) -> impl Iterator<Item = String> {
    let with = |kind: ReplayFindingKind, what: &str| {
        let mut ids: Vec<_> = replay
            .findings
            .iter()
            .filter(|finding| finding.kind == kind && !finding.known)
            .map(|finding| &finding.component)
            .collect();
        ids.dedup();
        (!ids.is_empty()).then(|| format!("{what} {}", enumerated(&ids)))
    };
    let [mut skipped, approximate, untried] =
        [&replay.unknowns.skipped, &replay.unknowns.approximate, &replay.unknowns.untried]
            .map(|steps| Vec::from_iter(steps.iter().map(|step| &step.id)));
    skipped.retain(|id| !untried.contains(id));
    let reached: Vec<_> = replay
        .exporters
        .iter()
        .filter(|exporter| !exporter.sensitive.is_empty())
        .map(|exporter| &exporter.id)
        .collect();
    let is_new = replay.against.is_none() || replay.exporters.iter().any(|exporter| exporter.newly_sensitive > 0);
    let still = if is_new { "" } else { "still " };
    let all = [
        (!untried.is_empty())
            .then(|| format!("the replay did not try the change of {}", first_names(&untried, UNTRIED_NAMES_MAX))),
        with(ReplayFindingKind::BrokenTraces, "spans lose their parents in"),
        with(ReplayFindingKind::InvalidText, "text that is not UTF-8 comes from"),
        with(ReplayFindingKind::Failure, "a statement fails in"),
        with(ReplayFindingKind::NoMatch, "a pattern or condition matches nothing in"),
        (!reached.is_empty()).then(|| format!("personal data or secrets {still}reach {}", enumerated(&reached))),
        (!skipped.is_empty()).then(|| format!("the replay skipped {}", enumerated(&skipped))),
        (!approximate.is_empty()).then(|| format!("the replay only approximates {}", enumerated(&approximate))),
    ];
    all.into_iter().flatten()
}

/// Returns a change such as `31 % fewer`; `None` if it rounds to nothing, or if there was nothing before.
pub fn percent_text(before: f64, after: f64) -> Option<String> {
    let percent = (100.0 * (after - before).abs() / before).round();
    (before > 0.0 && percent >= 1.0).then(|| format!("{percent} % {}", if after < before { "fewer" } else { "more" }))
}

pub(super) fn figure(count: u64) -> String {
    number(usize::try_from(count).unwrap_or(usize::MAX))
}

pub(super) fn records(count: u64) -> String {
    format!("{} {}", figure(count), pluralize(count, "record", "records"))
}

/// Lists at most `max` names, and counts the rest.
pub(super) fn first_names(names: impl IntoIterator<Item: ToString>, max: usize) -> String {
    let mut names = names.into_iter();
    let mut listed: Vec<_> = names.by_ref().take(max).map(|name| name.to_string()).collect();
    let rest = names.count();
    listed.extend((rest > 0).then(|| format!("{rest} more")));
    enumerated(&listed)
}
