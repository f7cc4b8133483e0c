//! Tests of the rules. `tests/system/interop/mistakes/structure.rs` compares them with a real collector.

use super::{CheckReport, Severity, SourceFile, Unchecked, check};

const COMPLETE: &str = "\
receivers: {otlp: {protocols: {grpc: }}, kafka/a: }
processors:
  batch:
exporters: {debug: {}, otlp/x: {endpoint: 'a:1'}}
connectors: {forward: }
extensions: {health_check: }
service:
  extensions: [health_check, opamp]
  pipelines:
    traces: {receivers: [otlp, kafka / a], processors: [batch], exporters: [forward, debug]}
    traces/2: {receivers: [forward], exporters: [otlp/x]}
";

fn check_text(text: &str) -> CheckReport {
    let body = text.as_bytes();
    check(&[SourceFile { name: "", body }])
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
fn a_complete_configuration_has_no_findings() {
    assert!(violated_rules(COMPLETE).is_empty(), "{:?}", check_text(COMPLETE));
    let complete = check_text(COMPLETE);
    let second = &complete.pipelines[1];
    assert_eq!((second.signal(), &*second.name), ("traces", "traces/2"));
    assert_eq!(complete.pipelines[0].receivers, ["otlp", "kafka/a"]);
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
        ("receivers: [otlp, kafka / a], ", "", "pipeline traces has no receiver"),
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
        let text =
            COMPLETE.replace("  batch:\n", "  batch:\n  memory_limiter/a: {check_interval: 1s, limit_mib: 99}\n");
        violated_rules(&text.replace("[batch]", order))
    };
    assert_eq!(with_order("[batch, memory_limiter/a]"), ["processor_order"]);
    assert!(with_order("[memory_limiter/a, batch]").is_empty());
}

#[test]
fn configurations_without_pipelines_are_reported() {
    for text in [
        "",
        "# a comment",
        "receivers: {otlp: }",
        "receivers: {otlp: }\n<<: {service: {}}",
        "extensions: {a: }\nservice: {extensions: [a]}",
        "processors: {a: }\nservice: {pipelines: }",
        "connectors: {a: }\nservice: {pipelines: {}}",
    ] {
        assert_eq!(violated_rules(text), ["no_pipelines"], "{text}");
    }
    for text in ["service:\n", "exporters: {debug: }\nservice:"] {
        assert_eq!(violated_rules(text), ["no_pipelines", "empty_section"], "{text}");
    }
    for text in [
        "receivers: {nop: }\nservice: ${file:service.yaml}",
        "receivers: {nop: }\nservice: {pipelines: \"${file:pipelines.yaml}\"}",
    ] {
        assert!(violated_rules(text).is_empty(), "{text}");
    }
}

#[test]
fn components_can_come_from_references_and_merge_keys() {
    for (from, to) in [
        ("receivers: {otlp: {protocols: {grpc: }}, kafka/a: }", "receivers: ${file:receivers.yaml}"),
        (
            "receivers: {otlp: {protocols: {grpc: }}, kafka/a: }",
            "<<: {receivers: {otlp: {protocols: {grpc: }}, kafka/a: }}",
        ),
        ("{forward: }", "{<<: {forward: }}"),
        ("[otlp, ", "[\"${env:RECEIVER}\", "),
        ("[batch]", "'${file:processors.yaml}'"),
        ("[batch]", "&none []"),
        ("  batch:", "  ${ampora:processor}:"),
        ("traces/2:", "'traces/${ampora:name}':"),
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

fn check_files(files: &[(&str, &str)]) -> CheckReport {
    let files: Vec<_> = files.iter().map(|(name, text)| SourceFile { name, body: text.as_bytes() }).collect();
    check(&files)
}

const PIPELINES: &str = "\
service:
  pipelines:
    logs/a: {receivers: [otlp], exporters: [debug]}
";

#[test]
fn files_are_merged_by_name_and_the_one_without_a_name_comes_last() {
    let parts = "receivers: {otlp: {protocols: {grpc: }}}\nexporters: {debug: , file: }\n";
    let last = "exporters: {file: {path: x}}\nservice: {extensions: [a]}\nextensions: {a: , b: }\n";
    let report =
        check_files(&[("", last), ("b.yaml", PIPELINES), ("a.yaml", parts), ("c.yaml", "service: {extensions: [b]}")]);
    assert_eq!(report.extensions, ["b", "a"]);
    assert_eq!(report.pipelines[0].signal(), "logs");
    let rules: Vec<_> = report.findings.iter().map(|finding| finding.rule).collect();
    assert_eq!(rules, ["unused_component"], "{:?}", report.findings);
    assert_eq!(report.findings[0].location.file, 2);
}

#[test]
fn an_invalid_file_is_an_error_and_other_checks_are_skipped() {
    let report = check_files(&[("a", PIPELINES), ("b", "receivers: [\n")]);
    let [finding] = &report.findings[..] else {
        panic!("{report:?}");
    };
    assert_eq!((&finding.severity, finding.rule, finding.location.file), (&Severity::Error, "invalid_yaml", 1));
    assert!(report.pipelines.is_empty());
}

#[test]
fn each_defined_component_type_is_listed_once() {
    let text = "receivers: {otlp: , otlp/2: , '${env:X}': }\nprocessors:\nconnectors: {forward: }\n";
    let components = check_files(&[("", text)]).required_components;
    let names: Vec<_> = components.iter().map(|component| (component.kind.name(), &*component.name)).collect();
    assert_eq!(names, [("receiver".into(), "otlp"), ("connector".into(), "forward")]);
}

#[test]
fn messages_say_how_to_mend_the_mistake() {
    for (from, to, expected) in [
        (
            "\nextensions: {health_check: }",
            "\nextensions: {health_check: }\nextension:",
            r#"the top level has no key "extension": did you mean "extensions"?"#,
        ),
        (
            "  pipelines:",
            "  logs:\n  pipelines:",
            r#"service has no key "logs": use one of extensions, pipelines, telemetry"#,
        ),
        (
            "traces/2",
            "trace/2",
            r#""trace/2" is not a valid ID: a pipeline is named after its signal; did you mean "traces"?"#,
        ),
        (
            "traces/2",
            "traces_2",
            r#""traces_2" is not a valid ID: a pipeline is named after its signal; did you mean "traces/2"?"#,
        ),
        (
            "otlp/x: {endpoint: 'a:1'}",
            "otlp/x: {endpoint: 'a:1'}, nop:",
            r#""nop:" is not a valid ID: within brackets, a colon needs a space after it"#,
        ),
        ("[batch]", "batch", "service::pipelines::traces::processors must be a list of IDs, such as [a, b]"),
        ("debug: {}", "debug: {a: '${PORT:-hunter22}'}", "a default value needs the prefix env: write ${env:PORT:-…}"),
        (
            "debug: {}",
            "debug: {a: '${1}'}",
            r#""1" is not the name of an environment variable: write $${ for the text ${"#,
        ),
        ("[otlp, ", "[forward, otlp, ", "connectors lead data in a cycle: traces -> traces"),
    ] {
        let messages: Vec<_> = errors(&COMPLETE.replace(from, to)).into_iter().map(|(message, ..)| message).collect();
        assert_eq!(messages, [expected]);
    }
}

#[test]
fn connectors_need_their_own_id_fitting_signals_and_no_way_back() {
    for (from, to, rule) in [
        ("debug: {}", "debug: {}, forward: ", "ambiguous_id"),
        ("{otlp: ", "{forward: , otlp: ", "ambiguous_id"),
        ("traces/2", "metrics", "unsupported_signal"),
        ("    traces/2", "    logs: {receivers: [forward], exporters: [debug]}\n    traces/2", "unsupported_signal"),
        ("kafka", "syslog", "unsupported_signal"),
        ("[otlp/x]", "[otlp/x, forward]", "connector_cycle"),
    ] {
        assert_eq!(violated_rules(&COMPLETE.replace(from, to)), [rule], "{to}");
    }
    let back = COMPLETE.replace("{forward: }", "{forward: , forward/2: }").replace("[otlp, ", "[otlp, forward/2, ");
    let [(message, ..)] = &errors(&back.replace("[otlp/x]", "[otlp/x, forward/2]"))[..] else { panic!("{back}") };
    assert_eq!(message, "connectors lead data in a cycle: traces -> traces/2 -> traces");
}

#[test]
fn a_cycle_through_an_unknown_connector_is_reported_only_if_it_is_certain() {
    let with_pipelines = |pipelines: &str| {
        violated_rules(&format!(
            "receivers: {{r: }}\nexporters: {{e: }}\nconnectors: {{c: }}\nservice: {{pipelines: {{{pipelines}}}}}"
        ))
    };
    let looped = "logs: {receivers: [r, c], exporters: [e, c]}";
    assert_eq!(with_pipelines(looped), ["connector_cycle"]);
    // The connector may turn traces into logs, and logs into metrics.
    let others = "traces: {receivers: [r], exporters: [c]}, metrics: {receivers: [c], exporters: [e]}";
    assert!(with_pipelines(&format!("{looped}, {others}")).is_empty());
}

#[test]
fn extensions_that_settings_name_must_be_defined_and_enabled() {
    for (from, to) in [
        ("{grpc: }", "{grpc: {auth: {authenticator: x}}}"),
        ("{grpc: }", "{http: {middlewares: [{id: x}]}}"),
        ("kafka/a: ", "kafka/a: {storage: x}"),
        ("kafka/a: ", "kafka/a: {watch_observers: [x]}"),
        ("otlp/x: {endpoint: 'a:1'}", "otlp/x: {endpoint: 'a:1', sending_queue: {storage: x}}"),
    ] {
        // The real receiver has neither storage nor observers.
        let text = COMPLETE.replace(from, to).replace("kafka", "custom");
        let defined = text.replace("{health_check: }", "{health_check: , x: }");
        for (text, absence) in [(&text, "is not defined"), (&defined, "is not in service::extensions")] {
            let messages: Vec<_> = errors(text).into_iter().map(|(message, ..)| message).collect();
            assert_eq!(messages, [format!("this setting needs the extension \"x\", which {absence}")]);
        }
        for enabled in ["[x, health_check,", "['${env:X}', health_check,"] {
            assert!(violated_rules(&defined.replace("[health_check,", enabled)).is_empty(), "{to} {enabled}");
        }
    }
    let without_queue = COMPLETE
        .replace("otlp/x: {endpoint: 'a:1'}", "otlp/x: {endpoint: 'a:1', sending_queue: {enabled: false, storage: x}}");
    assert!(violated_rules(&without_queue).is_empty());
    let never_started = COMPLETE.replace("debug: {}", "debug: {}, otlp: {endpoint: 'a:1', auth: {authenticator: x}}");
    assert_eq!(violated_rules(&never_started), ["unused_component"]);
}

#[test]
fn files_of_other_agents_get_one_warning_and_are_not_merged() {
    for other in [
        "output: stdout\nlevel: info\n",
        "service: {flush: 1}\npipeline: {inputs: [{name: cpu}]}\n",
        "route: {receiver: team}\nreceivers: [{name: team}]\n",
        "file_format: '1.0'\ntracer_provider: {processors: [{batch: }]}\nresource: '${A:-b}'\n",
    ] {
        assert_eq!(violated_rules(other), ["foreign_file"], "{other}");
        let findings = check_files(&[("collector.yaml", COMPLETE), ("other.yaml", other)]).findings;
        let found: Vec<_> = findings.iter().map(|it| (it.rule, &it.severity, it.location.file)).collect();
        assert_eq!(found, [("foreign_file", &Severity::Warning, 1)], "{other}");
    }
}

#[test]
fn the_sections_of_a_distribution_are_no_mistake() {
    let splunk = format!(
        "config_sources: {{vault/a: }}\n{}",
        COMPLETE.replace("debug: {}", "debug: {verbosity: '${vault/a:b}'}")
    );
    let severities: Vec<_> = check_text(&splunk).findings.into_iter().map(|it| (it.rule, it.severity)).collect();
    assert_eq!(severities, [("special_collector", Severity::Info)]);
}

#[test]
fn a_later_file_can_mend_or_break_an_earlier_one() {
    let rules = |first: &str, second: &str| -> Vec<_> {
        check_files(&[("a", first), ("b", second)]).findings.into_iter().map(|finding| finding.rule).collect()
    };
    let repeated = COMPLETE.replace("[batch]", "[batch, batch]");
    assert!(rules(&repeated, "service::pipelines::traces::processors: [batch]").is_empty());
    assert!(rules(COMPLETE, "service: {extensions: }").is_empty());
    assert_eq!(rules(COMPLETE, "processors:"), ["undefined_component"]);
}

#[test]
fn a_second_document_is_reported_only_if_it_has_content() {
    assert!(violated_rules(&format!("---\n{COMPLETE}---\n# the end\n")).is_empty());
    let findings = check_text(&format!("---\n{COMPLETE}---\n\na: 1\n")).findings;
    let found: Vec<_> = findings.iter().map(|finding| (finding.rule, finding.location.line)).collect();
    assert_eq!(found, [("ignored_document", COMPLETE.lines().count() + 4)]);
}

#[test]
fn a_report_says_what_was_not_checked() {
    let unchecked = |text: &str| check_text(text).unchecked.into_iter().collect::<Vec<_>>();
    assert_eq!(unchecked(COMPLETE), [Unchecked::Settings, Unchecked::Components, Unchecked::LocalFiles]);
    assert!(unchecked(&COMPLETE.replace("kafka", "custom")).contains(&Unchecked::Signals));
    assert!(unchecked(&COMPLETE.replace("[batch]", "'${file:a}'")).contains(&Unchecked::References));
    let too_many_aliases = format!("receivers: {{a: &a [{}], b: [{}]}}", "x,".repeat(500), "*a,".repeat(500));
    for text in ["a: [", "a: 1", &too_many_aliases] {
        assert_eq!(unchecked(text), [Unchecked::Content], "{text}");
    }
}

#[test]
fn a_key_with_a_long_path_does_not_exhaust_the_stack() {
    let text = format!("? receivers{}\n: 1\n", "::a".repeat(100_000));
    assert_eq!(violated_rules(&text), ["no_pipelines"]);
}

#[test]
fn an_empty_key_that_erases_settings_of_the_supervisor_is_found_in_any_file() {
    for (text, lines) in [
        ("extensions:\n\nreceivers:\n", &[1][..]),
        ("extensions:\n  opamp:\n", &[2]),
        ("service::telemetry: ~\n", &[1]),
        ("extensions: {}\nservice: {extensions: }\n", &[]),
    ] {
        let files = [("a.yaml", text), ("b.yaml", COMPLETE)];
        let report = check(&files.map(|(name, text)| SourceFile { name, body: text.as_bytes() }));
        let found = report.findings.iter().filter(|finding| finding.rule == "empty_section");
        assert_eq!(Vec::from_iter(found.map(|finding| finding.location.line)), lines, "{text}");
    }
}
