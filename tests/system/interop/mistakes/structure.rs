//! Makes each structural mistake for which a collector refuses a file, and compares the check with `otelcol validate`.
//!
//! The list follows the collector's source: the resolver and the decoder of `confmap`, the IDs of `component` and
//! `pipeline`, `otelcol/config.go`, `service/pipelines` and the graph builder. Only `ambiguous_id` is missing, because no
//! collector of these tests has a type that is both a connector and a receiver or exporter.

mod nightly;

use std::path::Path;
use std::process::Command;

use ampora_api_types::checks::Severity;
use ampora_test_kit::Process;
use tempfile::TempDir;

use crate::interop::clients::build;
use crate::interop::collector_files::{findings, validate};

const VALID: &str = "\
receivers: {nop: }
processors: {batch: }
exporters: {debug: {}}
service:
  pipelines:
    logs: {receivers: [nop], processors: [batch], exporters: [debug]}
";

/// A mistake: a text in a valid file, its replacement, the rule that reports it, and a part of the collector's error.
type Mistake = (&'static str, &'static str, &'static str, &'static str);

#[rustfmt::skip]
const MISTAKES: &[Mistake] = &[
    (VALID, "", "no_pipelines", "empty configuration file"),
    (VALID, "receivers: {nop: }\nexporters: {debug: }", "no_pipelines", "at least one pipeline"),
    (VALID, "sampling_rate: 1", "foreign_file", "invalid keys"),
    (VALID, "mode: daemonset\nimage: {tag: a}", "wrapped_configuration", "invalid keys"),
    (VALID, "service: {type: ClusterIP}\nconfig: {exporters: {debug: }}", "wrapped_configuration", "invalid keys"),
    (VALID, "kind: OpenTelemetryCollector\nspec: {config: {}}", "wrapped_configuration", "invalid keys"),
    (VALID, "kind: ConfigMap\ndata: {a: 'receivers: exporters: pipelines:'}", "wrapped_configuration", "invalid keys"),
    ("service:", "extension: {}\nservice:", "unknown_key", "invalid keys: extension"),
    ("service:", "x-shared: &a {}\nservice:", "unknown_key", "invalid keys: x-shared"),
    ("service:", "config_sources: {}\nservice:", "special_collector", "invalid keys: config_sources"),
    ("service:", "Service:", "unknown_key", "invalid keys: Service"),
    ("  pipelines:", "  pipeline:", "unknown_key", "invalid keys: pipeline"),
    ("service:", "service:\n  telemetry: {log: }", "unknown_key", "invalid keys: log"),
    ("processors: [", "processor: [", "unknown_key", "invalid keys: processor"),
    ("{batch: }", "[batch]", "wrong_type", "expected a map"),
    ("{batch: }", "batch", "wrong_type", "expected a map"),
    ("{batch: }", "{batch: 'null'}", "wrong_type", "unconvertible type"),
    ("{batch: }", "{batch: []}", "wrong_type", "unconvertible type"),
    ("  pipelines:\n    logs:", "  - logs:", "wrong_type", "expected a map"),
    ("    logs:", "  - logs:", "wrong_type", "unconvertible type"),
    ("    logs:", "    traces: [nop]\n    logs:", "wrong_type", "expected a map"),
    ("service:", "service:\n  telemetry: {logs: debug}", "wrong_type", "expected a map"),
    ("service:", "service:\n  extensions: {opamp: }", "wrong_type", "must be an array"),
    ("[nop]", "nop", "wrong_type", "must be an array"),
    ("[nop]", "[nop, ~]", "wrong_type", "not configured"),
    ("[nop]", "[nop: ]", "wrong_type", "invalid keys"),
    ("{batch: }", "{batch: , batch-2: }", "invalid_id", "invalid character(s) in type"),
    ("{batch: }", "{batch: , batch:}", "invalid_id", "invalid character(s) in type"),
    ("{batch: }", "{batch: , /a: }", "invalid_id", "should not be empty"),
    ("{batch: }", "{batch: , batch/: }", "invalid_id", "should not be empty"),
    ("{batch: }", "{batch: , batch/a b: }", "invalid_id", "invalid character(s) in name"),
    ("{batch: }", "{batch: , batch/a+b: }", "invalid_id", "invalid character(s) in name"),
    ("{batch: }", "{batch: , 'batch/${env:A}': }", "invalid_id", "invalid character(s) in name"),
    ("{batch: }", "{batch: , 'batch ': }", "invalid_id", "duplicate name"),
    ("logs:", "trace:", "invalid_id", "unknown pipeline signal"),
    ("logs:", "traces_2:", "invalid_id", "unknown pipeline signal"),
    ("logs:", "logs/a b:", "invalid_id", "invalid character(s) in name"),
    ("logs:", "profiles:", "special_collector", "feature gate"),
    ("{}", "{a: '${1}'}", "invalid_reference", "invalid name"),
    ("{}", "{a: ['${env:A B}']}", "invalid_reference", "invalid name"),
    ("{}", "{a: '${PORT:-1}'}", "invalid_reference", "not supported"),
    ("{}", "{a: '${a_b:c}'}", "invalid_reference", "invalid uri"),
    ("{}", "{a: '${env:A:-$b}'}", "invalid_reference", "unsupported characters"),
    ("receivers: {nop: }", "", "undefined_component", "no receiver configuration"),
    ("exporters: {debug: {}}", "", "undefined_component", "no exporter configuration"),
    ("[nop]", "[nop/2]", "undefined_component", "references receiver"),
    ("[batch]", "[debug]", "undefined_component", "references processor"),
    ("[debug]", "[nop]", "undefined_component", "references exporter"),
    ("[nop], processors: [batch]", "&a [nop], processors: *a", "undefined_component", "references processor"),
    ("service:", "service::extensions: [zpages]\nservice:", "undefined_component", "references extension"),
    ("receivers: [nop], ", "", "incomplete_pipeline", "at least one receiver"),
    ("[debug]", "[]", "incomplete_pipeline", "at least one exporter"),
    ("[batch]", "[batch, batch]", "repeated_processor", "multiple times"),
];

/// Replacements that look like mistakes, but that a collector accepts.
const ODDITIES: &[(&str, &str)] = &[
    ("{batch: }", "{batch: NULL}"),
    ("{batch: }", "{batch::timeout: 1s}"),
    ("[nop]", "[nop, nop]"),
    ("[debug]", "[debug, ' debug ']"),
    ("[nop]", "['${env:A:-nop}']"),
    ("[batch]", "'${env:A:-[batch]}'"),
    ("logs:", "logs/a/b.c-ä@1:"),
    ("service:", "connectors:\nextensions: {}\nservice:\n  extensions:\n  telemetry: {}"),
    ("service:", "service:\n  telemetry: {resource: {a: \"$${1} $1 ${env:${env:A:-B}} ${A} \\' ${env:A\"}}"),
];

/// Asserts that the collector refuses each mistake for the stated reason, and that the stated rule reports it.
fn assert_both_refuse(collector: &Path, valid: &str, mistakes: &[Mistake]) {
    assert_both_accept(collector, valid);
    for (from, to, rule, cause) in mistakes {
        let text = valid.replacen(from, to, 1);
        let message = validate(collector, text.as_bytes()).expect_err(&text);
        assert!(message.contains(cause), "{text}\n{message}");
        let findings = findings(text.as_bytes());
        assert_eq!(findings.first().map(|finding| &*finding.rule), Some(*rule), "{text}\n{findings:?}");
        let may_suit_others =
            ["no_pipelines", "foreign_file", "special_collector", "unsupported_signal"].contains(rule);
        assert_eq!(findings[0].severity == Severity::Error, !may_suit_others, "{text}");
    }
}

fn assert_both_accept(collector: &Path, text: &str) {
    let messages: Vec<_> = findings(text.as_bytes()).into_iter().map(|finding| finding.message).collect();
    assert_eq!((validate(collector, text.as_bytes()), messages), (Ok(()), vec![]), "{text}");
}

#[test]
fn every_structural_mistake_has_a_finding() {
    assert_both_refuse(&build("collector").join("otelcol"), VALID, MISTAKES);
}

#[test]
fn oddities_that_a_collector_accepts_have_no_finding() {
    let collector = build("collector").join("otelcol");
    for (from, to) in ODDITIES {
        assert_both_accept(&collector, &VALID.replacen(from, to, 1));
    }
}

/// `otelcol validate` accepts a missing extension, so this test starts the collector.
#[test]
fn a_collector_does_not_start_without_an_extension_that_a_setting_names() {
    let (collector, folder) = (build("collector").join("otelcol"), TempDir::new().unwrap());
    for (setting, cause) in
        [("auth: {authenticator: a}", "authenticator not found"), ("middlewares: [{id: a}]", "middleware not found")]
    {
        let receivers = format!("{{otlp: {{protocols: {{http: {{endpoint: '127.0.0.1:0', {setting}}}}}}}}}");
        let text =
            VALID.replace("{nop: }", &receivers).replace("[nop]", "[otlp]") + "  telemetry: {metrics: {level: none}}";
        let rules: Vec<_> = findings(text.as_bytes()).into_iter().map(|finding| finding.rule).collect();
        assert_eq!(rules, ["missing_extension", "own_metrics"], "{text}");
        let mut command = Command::new(&collector);
        let process = Process::with_log(command.arg(format!("--config=yaml:{text}")), &folder.path().join("log"));
        assert!(!process.wait_for_exit().success() && process.log().contains(cause), "{}", process.log());
    }
}
