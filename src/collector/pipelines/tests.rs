//! Tests of the pipeline checks.

use crate::check::{CheckReport, Severity, SourceFile, check};

const COMPLETE: &str = "\
receivers: {otlp: , hostmetrics/a: }
processors:
  batch:
exporters: {debug: {}, otlp/x: {}}
connectors: {forward: }
extensions: {health_check: }
service:
  extensions: [health_check, opamp]
  pipelines:
    traces: {receivers: [otlp, hostmetrics / a], processors: [batch], exporters: [forward, debug]}
    traces/2: {receivers: [forward], exporters: [otlp/x]}
";

fn check_text(text: &str) -> CheckReport {
    let body = text.as_bytes();
    check(&[SourceFile { name: "", body }], |_, _| false)
}

/// Returns the errors in a text, with their lines and columns.
fn errors(text: &str) -> Vec<(String, usize, usize)> {
    let findings = check_text(text).findings.into_iter();
    findings
        .filter(|finding| finding.severity == Severity::Error)
        .map(|finding| (finding.message, finding.location.line, finding.location.column))
        .collect()
}

fn violated_rules(text: &str) -> Vec<&'static str> {
    let findings = check_text(text).findings.into_iter();
    findings.map(|finding| finding.rule).collect()
}

#[test]
fn complete_configurations_and_other_files_have_no_findings() {
    for text in [COMPLETE, "", "a: 1\n", "service:\n", "service: {pipelines: }"] {
        assert!(violated_rules(text).is_empty(), "{text}: {:?}", check_text(text));
    }
    let complete = check_text(COMPLETE);
    let second = &complete.pipelines[1];
    assert_eq!((second.signal(), &*second.name), ("traces", "traces/2"));
    assert_eq!(complete.pipelines[0].receivers, ["otlp", "hostmetrics/a"]);
    assert_eq!(complete.connectors, ["forward"]);
    assert_eq!(complete.extensions, ["health_check", "opamp"]);
}

#[test]
fn undefined_components_are_reported_with_their_position() {
    for (from, to, message) in [
        ("[otlp, ", "[otpl, ", "pipeline traces names the receiver \"otpl\""),
        ("[batch]", "[bacth]", "pipeline traces names the processor \"bacth\""),
        ("[otlp/x]", "[otlp/y]", "pipeline traces/2 names the exporter \"otlp/y\""),
        ("[health_check,", "[health,", "service names the extension \"health\""),
    ] {
        let text = COMPLETE.replace(from, to);
        let offset = text.find(to).unwrap() + 1;
        let line = text[..offset].matches('\n').count() + 1;
        let column = offset - text[..offset].rfind('\n').unwrap();
        let message = format!("{message}, which is not defined");
        assert_eq!(errors(&text), [(message, line, column)], "{text}");
        assert!(violated_rules(&text).contains(&"unused_component"), "{text}");
    }
}

#[test]
fn incomplete_pipelines_and_one_sided_connectors_are_errors() {
    for (from, to, message) in [
        ("receivers: [otlp, hostmetrics / a], ", "", "pipeline traces has no receiver"),
        ("exporters: [otlp/x]", "exporters: []", "pipeline traces/2 has no exporter"),
        ("[forward, debug]", "[debug]", "connector \"forward\" is the exporter of no pipeline"),
        ("receivers: [forward]", "receivers: [otlp]", "connector \"forward\" is the receiver of no pipeline"),
    ] {
        let text = COMPLETE.replace(from, to);
        let messages: Vec<String> = errors(&text).into_iter().map(|(message, ..)| message).collect();
        assert_eq!(messages, [message], "{text}");
    }
}

#[test]
fn memory_limiter_must_precede_batch() {
    let with_order = |order: &str| {
        let text = COMPLETE.replace("  batch:\n", "  batch:\n  memory_limiter/a:\n");
        violated_rules(&text.replace("[batch]", order))
    };
    assert_eq!(with_order("[batch, memory_limiter/a]"), ["processor_order"]);
    assert!(with_order("[memory_limiter/a, batch]").is_empty());
}

#[test]
fn configurations_without_pipelines_are_reported() {
    for text in [
        "receivers: {otlp: }",
        "exporters: {debug: }\nservice:",
        "extensions: {a: }\nservice: {extensions: [a]}",
        "processors: {a: }\nservice: {pipelines: }",
        "connectors: {a: }\nservice: {pipelines: {}}",
    ] {
        assert_eq!(violated_rules(text), ["no_pipelines"], "{text}");
    }
    for text in [
        "receivers: {otlp: }\nservice: ${file:service.yaml}",
        "receivers: {otlp: }\n<<: {service: {}}",
        "receivers: {otlp: }\nservice: {pipelines: \"${file:pipelines.yaml}\"}",
    ] {
        assert!(violated_rules(text).is_empty(), "{text}");
    }
}

#[test]
fn unresolvable_components_are_accepted() {
    for (from, to) in [
        ("receivers: {otlp: , hostmetrics/a: }", "receivers: ${file:receivers.yaml}"),
        ("receivers: {otlp: , hostmetrics/a: }", "<<: {receivers: {otlp: , hostmetrics/a: }}"),
        ("{forward: }", "{<<: {forward: }}"),
        ("[otlp, ", "[\"${env:RECEIVER}\", "),
        ("[batch]", "'${file:processors.yaml}'"),
        ("[batch]", "&none []"),
        ("exporters: [otlp/x]", "exporters: '${file:exporters.yaml}'"),
        ("{receivers: [forward], exporters: [otlp/x]}", "${file:pipeline.yaml}"),
        ("{receivers: [forward],", "{<<: {receivers: [forward]},"),
    ] {
        let text = COMPLETE.replace(from, to);
        assert_ne!(text, COMPLETE);
        assert!(errors(&text).is_empty(), "{text}: {:?}", errors(&text));
    }
}

#[test]
fn findings_are_limited() {
    let names = "x,".repeat(1000);
    let text = format!("service: {{pipelines: {{logs: {{receivers: [{names}]}}}}}}");
    assert_eq!(check_text(&text).findings.len(), 100);
}

#[test]
fn a_long_pipeline_is_not_checked_in_quadratic_time() {
    // With a linear search for each name, this takes many minutes.
    let names: Vec<_> = (0..20_000).map(|n| format!("r{n}")).collect();
    let (defined, used) = (names.join(":\n  "), names.join(", "));
    let text = format!("receivers:\n  {defined}:\nservice:\n  pipelines:\n    logs:\n      receivers: [{used}]");
    assert_eq!(violated_rules(&text), ["incomplete_pipeline"]);
}
