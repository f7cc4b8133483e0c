//! The structural mistakes that need a collector with connectors, and with a component that lacks a signal.

use super::{Mistake, assert_both_refuse};
use crate::interop::clients::CollectorVersion;

const VALID: &str = "\
extensions: {file_storage: {directory: .}}
receivers: {file_log: {include: [a.log], storage: file_storage}}
exporters: {nop: }
connectors: {forward: , count: }
service:
  extensions: [file_storage]
  pipelines:
    logs/in: {receivers: [file_log], exporters: [forward]}
    logs/out: {receivers: [forward], exporters: [nop, count]}
    metrics: {receivers: [count], exporters: [nop]}
";

#[rustfmt::skip]
const MISTAKES: &[Mistake] = &[
    ("receivers: [forward]", "receivers: [file_log]", "one_sided_connector", "any supported receiver"),
    ("exporters: [forward]", "exporters: [nop]", "one_sided_connector", "any supported exporter"),
    ("[nop, count]", "[forward, count]", "connector_cycle", "cycle detected"),
    ("exporters: [nop]", "exporters: [count]", "connector_cycle", "cycle detected"),
    ("logs/out", "traces", "unsupported_signal", "any supported receiver"),
    ("receivers: [count]", "receivers: [count, forward]", "unsupported_signal", "any supported exporter"),
    ("receivers: [count]", "receivers: [count, file_log]", "unsupported_signal", "telemetry type is not supported"),
];

#[test]
fn every_mistake_with_connectors_and_signals_has_a_finding() {
    assert_both_refuse(&CollectorVersion::Common.build("collector").join("otelcol"), VALID, MISTAKES);
}
