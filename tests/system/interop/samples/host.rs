//! A replay takes the environment of the hosts from its options, and depends neither on the clock nor on its own start.

use super::{Workplace, shop, with_processors};
use crate::cli::assert_contains;

#[test]
fn a_setting_from_the_environment_is_not_made_up() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[shop::spans(0)]);
    let steps = [
        ("filter", "{error_mode: '${env:ON_ERROR}'}"),
        ("probabilistic_sampler", "{sampling_percentage: '${env:PCT}'}"),
    ];
    place.write("sample.yaml", &with_processors(&["traces"], &steps));
    let replay = "samples replay sample.jsonl --config sample.yaml";
    assert_contains(&place.run(replay).succeeded(), &["skipped filter and probabilistic_sampler", "--env"]);
    let variables = "--env ON_ERROR=ignore --env PCT=0";
    assert_contains(&place.run(&format!("{replay} {variables}")).succeeded(), &["drops 20 of the 20 records"]);
    assert_contains(&place.run(&format!("configs test . --update {variables}")).succeeded(), &["delivers 0 records"]);
    assert_contains(&place.run(&format!("{replay} --feature-gates no.such.gate")).failed(1), &["no.such.gate"]);
}

#[test]
fn a_sample_does_not_age() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[shop::logs(0)]);
    let filter = ("filter", r#"{logs: {log_record: ['time < Now() - Duration("1h")']}}"#);
    let replay = place.replay(&with_processors(&["logs"], &[filter]), &with_processors(&["logs"], &[]));
    assert_contains(&replay.summary, &["the same 100 records", "only approximates filter"]);
}

#[test]
fn first_points_are_no_saving() {
    let place = Workplace::new();
    let mut metrics = shop::metrics(0);
    metrics["resourceMetrics"][0]["scopeMetrics"][0]["metrics"][0]["sum"]["aggregationTemporality"] = 2.into();
    place.write_sample("sample.jsonl", &[metrics]);
    let replay =
        place.replay(&with_processors(&["metrics"], &[("cumulativetodelta", "")]), &with_processors(&["metrics"], &[]));
    assert_eq!(replay.exporters[0].counts.after(), 16, "{}", replay.summary);
}

#[test]
fn span_metrics_does_not_count_the_spans_again() {
    let place = Workplace::new();
    place.write_sample("sample.jsonl", &[shop::spans(0)]);
    let yaml = with_processors(&["traces"], &[]).replace("[otlp_http]", "[otlp_http, span_metrics]")
        + "    metrics: {receivers: [span_metrics], exporters: [otlp_http]}\nconnectors: {span_metrics: }";
    assert_contains(&place.replay(&yaml, &yaml).summary, &["the same 20 records", "skipped span_metrics"]);
}
