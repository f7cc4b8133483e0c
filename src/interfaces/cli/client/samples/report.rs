//! Formats the result of a replay.

use ampora_api_types::replays::{FieldEffect, OutcomeCounts, RecordChange, Replay, ReplayDetail, ReplayedStep};

use super::record_line;
use crate::client::cells::{cell, joined, optional, spaced};
use crate::client::flow::numbers::bytes;
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::{RenderOptions, truncate};

/// The maximum number of changed fields that are listed, both in the summary and for one record.
const FIELDS_MAX: usize = 10;

/// The maximum number of characters shown of a field's value.
const VALUE_CHARS_MAX: usize = 200;

pub(super) const REPLAY: Renderers<Replay> = Renderers { text: replay_text, names };

pub(super) const DETAIL: Renderers<Replay> = Renderers {
    text: |replay, options| detail_text(replay, options).trim_start().to_owned() + &remarks(replay),
    names,
};

fn names(replay: &Replay) -> Vec<String> {
    replay.exporters.iter().map(|exporter| cell(&exporter.id)).collect()
}

fn replay_text(replay: &Replay, options: &RenderOptions) -> String {
    let exporters = Table::new(&replay.exporters, options)
        .column("EXPORTER", |exporter| &exporter.id)
        .column("SIGNAL", |exporter| &exporter.signal)
        .column("KEPT", |exporter| exporter.counts.kept)
        .column("CHANGED", |exporter| exporter.counts.changed)
        .column("DROPPED", |exporter| exporter.counts.dropped)
        .column("ADDED", |exporter| exporter.counts.added)
        .column("BYTES", |exporter| size_change(exporter.counts))
        .wide("DESTINATION", |exporter| optional(exporter.destination.as_ref()));
    let steps: Vec<_> = replay
        .pipelines
        .iter()
        .flat_map(|pipeline| pipeline.steps.iter().map(move |step| (&pipeline.id, step)))
        .collect();
    let steps = Table::new(&steps, options)
        .column("PIPELINE", |(pipeline, _)| pipeline)
        .column("STEP", |(_, step)| &step.id)
        .column("RECORDS AFTER", |(_, step)| step.counts.after())
        .column("BYTES AFTER", |(_, step)| bytes(step.counts.bytes_after as f64))
        .column("EFFECT", |(_, step)| effect(step));
    let sections =
        [exporters.render_as_section(), steps.render_as_section(), detail_text(replay, options), remarks(replay)];
    format!("{}\n{}", cell(&replay.summary), sections.concat())
}

pub(super) fn size_change(counts: OutcomeCounts) -> String {
    format!("{} → {}", bytes(counts.bytes_before as f64), bytes(counts.bytes_after as f64))
}

fn effect(ReplayedStep { fidelity, counts, failures, against, .. }: &ReplayedStep) -> String {
    let figures =
        [(counts.dropped, "dropped"), (counts.changed, "changed"), (counts.added, "added"), (*failures, "failures")];
    let figures = figures.into_iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!("{count} {word}"));
    let fidelity = (fidelity.as_str() != "replayed").then(|| spaced(fidelity));
    let novelty =
        against.as_ref().and_then(|compared| compared.new.then_some("new").or(compared.edited.then_some("edited")));
    let words: Vec<_> = novelty.map(str::to_owned).into_iter().chain(fidelity).chain(figures).collect();
    if words.is_empty() { "none".to_owned() } else { words.join(", ") }
}

fn detail_text(replay: &Replay, options: &RenderOptions) -> String {
    let Some(ReplayDetail { component, counts, fields, records, total, .. }) = &replay.detail else {
        return String::new();
    };
    let name = |effect: &FieldEffect| joined([&effect.field].into_iter().chain(&effect.to), " → ");
    let fields = Table::new(&fields[..fields.len().min(FIELDS_MAX)], options)
        .column("FIELD", name)
        .column("CHANGE", |effect| &effect.change)
        .column("RECORDS", |effect| effect.records)
        .render_as_section();
    let OutcomeCounts { kept, changed, dropped, added, .. } = counts;
    let figures = format!("{kept} kept, {changed} changed, {dropped} dropped, {added} added");
    let heading =
        (*total > 0).then(|| format!("\n{} of {total} records at {} ({figures}):\n", records.len(), cell(component)));
    fields + &heading.unwrap_or_default() + &records.iter().map(change_text).collect::<String>()
}

fn change_text(RecordChange { outcome, before, after, changed_fields, dropped_by }: &RecordChange) -> String {
    let Some(record) = before.as_ref().or(after.as_ref()) else { return String::new() };
    let step = dropped_by.as_ref().map(|step| format!(" by {}", cell(step))).unwrap_or_default();
    let mut text = format!("{outcome}{step}: {}\n", record_line(record));
    for name in changed_fields.iter().take(FIELDS_MAX) {
        for (sign, side) in [('-', before), ('+', after)] {
            let value = side.as_ref().and_then(|record| record.fields.get(name));
            text.extend(
                value.map(|value| format!("  {sign} {}: {}\n", cell(name), cell(truncate(value, VALUE_CHARS_MAX)))),
            );
        }
    }
    text
}

/// Formats the findings and the limits of a replay.
fn remarks(replay: &Replay) -> String {
    let findings = replay.findings.iter().map(|finding| {
        let known = if finding.known { ", as before" } else { "" };
        format!("warning: {}{known}. {}", finding.text, finding.detail)
    });
    let skipped = replay.unknowns.skipped.iter().map(|step| format!("skipped: {}, because {}", step.id, step.reason));
    let approximate =
        replay.unknowns.approximate.iter().map(|step| format!("approximate: {}, because {}", step.id, step.reason));
    let untried = replay
        .unknowns
        .untried
        .iter()
        .map(|step| format!("not tried: the change of {}, because {}", step.id, step.reason));
    let scope = format!(
        "Replayed in collector {}. Bytes are {}. Receivers and exporters were not tried, and a sample can miss rare records.",
        replay.collector, replay.measure,
    );
    let lines =
        findings.chain(untried).chain(skipped).chain(approximate).chain(replay.notes.iter().cloned()).chain([scope]);
    lines.fold("\n".to_owned(), |text, line| text + &cell(line.trim_end()) + "\n")
}
