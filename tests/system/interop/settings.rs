//! Compares the check of settings with `otelcol validate`, on each rule by which a collector decodes a value.

use std::path::Path;
use std::process::Command;

use ampora_collector::check::SETTING_RULES;
use ampora_collector::settings;

use super::clients::build;
use super::collector_files::{findings, validate};

const SERVICE: &str = "service::pipelines: {logs: {receivers: [nop], exporters: [nop]}}";

/// Settings that the collector accepts, each as the component's section and type, a space, and its settings.
const VALID: [&str; 11] = [
    "processors::batch {timeout: 1h0.5m, send_batch_size: 0x1_0, send_batch_max_size: 1e3, metadata_keys: 'a,b'}",
    "processors::batch {timeout: 5, send_batch_size: !!int '3', metadata_keys: ~}",
    "processors::batch {timeout: '0', metadata_keys: [yes, 1.2.3, '1', !!str 2, 1234e567]}",
    "exporters::debug {verbosity: Detailed, use_internal_logger: TRUE, sending_queue: {enabled: false}}",
    "receivers::otlp {protocols: {grpc: {keepalive: {enabled: true}}, http: {idle_timeout: 1s, transport: tcp}}}",
    "receivers::otlp {protocols: {http: {response_headers: {a: b}}}}",
    "receivers::otlp {protocols: {http: {response_headers: [{name: a, value: b}]}}}",
    "processors::batch {send_batch_size: 10, send_batch_max_size: 0}",
    "service::telemetry::logs {level: WARNING, encoding: json, output_paths: stdout, sampling: {tick: 1s}}",
    "service::telemetry::traces {level: none, propagators: [b3], processors: [], sampler: {}, limits: {}}",
    "service::telemetry::resource {a: b, c: null}",
];

/// Settings that the collector refuses.
const INVALID: [&str; 19] = [
    "processors::batch {timout: 5s}",
    "processors::batch {Timeout: 5s}",
    "processors::batch {timeout: 1d}",
    "processors::batch {timeout: '5'}",
    "processors::batch {send_batch_size: '5'}",
    "processors::batch {metadata_keys: [1]}",
    "processors::batch {metadata_keys: {a: b}}",
    "exporters::debug {verbosity: verbose}",
    "exporters::debug {use_internal_logger: yes}",
    "exporters::debug {sending_queue: true}",
    "receivers::otlp {protocols: {grpc: {tls: {insecure: true}}}}",
    "receivers::otlp {protocols: {grpc: {middlewares: a}}}",
    "receivers::otlp {protocols: {http: {response_headers: {a: 1}}}}",
    "receivers::otlp {protocols: {http: {response_headers: [{name: a, value: true}]}}}",
    "processors::batch {send_batch_size: 10, send_batch_max_size: 9}",
    "service::telemetry {metrics: {address: ':8888'}}",
    "service::telemetry {logs: {level: verbose}}",
    "service::telemetry {traces: {level: all}}",
    "service::telemetry {resource: {a: 1}}",
];

/// Returns whether the collector and the check accept a case.
fn verdicts(collector: &Path, case: &str) -> (Result<(), String>, bool) {
    let (component, settings) = case.split_once(' ').unwrap();
    let text = format!("receivers::nop:\nexporters::nop:\n{component}: {settings}\n{SERVICE}\n");
    let has_finding = findings(text.as_bytes()).iter().any(|finding| SETTING_RULES.contains(&&*finding.rule));
    (validate(collector, text.as_bytes()), !has_finding)
}

#[test]
fn the_table_describes_the_pinned_collector() {
    let output = Command::new(build("collector").join("otelcol")).arg("--version").output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    assert!(output.split_whitespace().any(settings::describes), "run `make collector-settings` for {output}");
}

#[test]
fn settings_that_the_collector_accepts_get_no_finding() {
    let collector = build("collector").join("otelcol");
    for case in VALID {
        assert_eq!(verdicts(&collector, case), (Ok(()), true), "{case}");
    }
}

#[test]
fn settings_that_the_collector_refuses_get_a_finding() {
    let collector = build("collector").join("otelcol");
    for case in INVALID {
        let verdicts = verdicts(&collector, case);
        let component_type = case.split([':', ' ']).nth(2).unwrap();
        assert!(matches!(&verdicts, (Err(why), false) if why.contains(component_type)), "{case}: {verdicts:?}");
    }
}

#[test]
fn a_misspelt_key_that_the_collector_ignores_gets_a_finding() {
    let case = "receivers::otlp {protocols: {http: {endpont: 'localhost:1'}}}";
    assert_eq!(verdicts(&build("collector").join("otelcol"), case), (Ok(()), false));
}
