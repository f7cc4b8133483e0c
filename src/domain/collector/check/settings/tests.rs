//! Tests the findings about settings. `tests/system/interop/settings.rs` compares the rules with a real collector.

use super::SETTING_RULES;
use crate::check::{Finding, Severity, SourceFile, Unchecked, check};

fn findings(text: &str) -> Vec<Finding> {
    let mut findings = check(&[SourceFile { name: "", body: text.as_bytes() }]).findings;
    findings.retain(|finding| SETTING_RULES.contains(&finding.rule));
    findings
}

/// Returns the messages without the release that they start with.
fn messages(text: &str) -> Vec<String> {
    findings(text).iter().map(|finding| finding.message.split_once(", ").unwrap().1.to_owned()).collect()
}

#[test]
fn a_misspelt_setting_is_a_warning_at_its_key_with_the_nearest_name() {
    let text = "processors:\n  batch/2:\n    timout: 5s\n";
    assert_eq!(messages(text), ["processors::batch/2 has no setting \"timout\": did you mean \"timeout\"?"]);
    let Finding { severity, rule, location, path, .. } = findings(text).remove(0);
    assert_eq!((severity, rule, &*path), (Severity::Warning, "unknown_setting", "processors::batch/2::timout"));
    assert_eq!((location.line, location.column, location.end_column), (3, 5, 11));
}

#[test]
fn keys_that_the_collector_ignores_are_found_under_former_and_current_names() {
    for text in [
        "receivers: {otlp: {protocols: {http: {endpont: 'localhost:1'}}}}",
        "exporters: {otlp_http: {endpont: 'https://a'}}",
        "exporters: {otlphttp/a: {endpont: 'https://a'}}",
    ] {
        assert!(messages(text).concat().ends_with("did you mean \"endpoint\"?"), "{text}");
    }
}

#[test]
fn a_wrong_value_is_explained_without_being_repeated() {
    for (settings, expected) in [
        ("timeout: 5 seconds", "timeout must be a duration such as 500ms, 30s or 1h30m"),
        ("tls: {insecure: 'true'}", "tls::insecure must be true or false, without quotes"),
        ("tls: {key_pem: 12345}", "tls::key_pem must be a string: put the value in quotes"),
        ("tls: [a]", "tls must be a map"),
        ("sending_queue: {queue_size: many}", "sending_queue::queue_size must be a number, without quotes"),
        ("encoding: text", "encoding must be one of proto, json"),
    ] {
        let text = format!("exporters: {{otlp_http: {{{settings}}}}}");
        assert_eq!(messages(&text), [format!("exporters::otlp_http::{expected}")]);
    }
}

#[test]
fn references_and_hidden_values_are_not_judged() {
    let references = ["'${env:A}'", "'${ampora:label.a}s'", "${ampora:label.a:-1}", "${ampora:secret.a}"];
    for value in references.into_iter().chain(["'${file:/a}'", "[REDACTED]", "'[REDACTED]'", "~"]) {
        for key in ["timeout", "tls", "compression", "middlewares", "endpoint"] {
            assert_eq!(findings(&format!("exporters: {{otlp_http: {{{key}: {value}}}}}")), []);
        }
    }
    assert_eq!(findings("processors: {batch: {'${ampora:key}': 1}}"), []);
}

#[test]
fn a_component_outside_the_table_is_named_as_not_checked() {
    let report = check(&[SourceFile { name: "", body: b"processors: {own: {timout: 5s}}" }]);
    assert!(report.unchecked.contains(&Unchecked::ComponentsWithoutSchema));
    assert!(report.findings.iter().all(|finding| !SETTING_RULES.contains(&finding.rule)));
}

#[test]
fn the_own_telemetry_and_the_values_of_headers_are_checked() {
    let quotes = "must be a string: put the value in quotes";
    for (text, place, expected) in [
        ("service::telemetry::metrics::address: ':8888'", "service::telemetry::metrics", "has no setting \"address\""),
        ("service::telemetry::logs::level: verbose", "service::telemetry::logs::level", "must be one of debug, info"),
        ("service::telemetry::resource: {a: 1, attributes: []}", "service::telemetry::resource::a", quotes),
        ("exporters::otlp_http::headers: {a: 1, b: c}", "exporters::otlp_http::headers::a", quotes),
        ("exporters::otlp_http::headers: [{name: a, value: true}]", "exporters::otlp_http::headers::value", quotes),
    ] {
        let found = messages(text);
        assert!(found.len() == 1 && found[0].starts_with(&format!("{place} {expected}")), "{found:?}");
    }
    assert_eq!(findings("service::telemetry::logs: {level: WARN, initial_fields: {headers: 1}}"), []);
}

#[test]
fn rules_between_settings_are_checked() {
    for (text, expected) in [
        ("processors::batch: {send_batch_size: 1_0, send_batch_max_size: 9}", "must not exceed send_batch_max_size"),
        ("processors::memory_limiter: {limit_mib: 5, spike_limit_mib: 5}", "must be less than limit_mib"),
        ("processors::memory_limiter: {check_interval: 0s}", "must be greater than 0"),
        ("exporters::otlp: {endpoint: 'https://gateway'}", "must end with a port, such as :4317"),
        ("exporters::otlp::retry_on_failure: {max_interval: 1m1s, max_elapsed_time: 60s}", "max_elapsed_time"),
    ] {
        assert!(matches!(&messages(text)[..], [only] if only.ends_with(expected)), "{text}");
    }
    for text in [
        "processors::batch: {send_batch_size: 10, send_batch_max_size: 0}",
        "processors::batch: {send_batch_size: '${env:A}', send_batch_max_size: 1}",
        "exporters::otlp: {endpoint: '${env:A}', sending_queue: {enabled: false, queue_size: 0}}",
        "exporters::otlp: {endpoint: 'unix:///a', retry_on_failure: {max_interval: 900ms, max_elapsed_time: 1s}}",
        "exporters::load_balancing::protocol::otlp::endpoint: unused",
    ] {
        assert_eq!(findings(text), [], "{text}");
    }
}

/// Returns what a component lacks, each after its severity. The pipeline `logs` has the components in `used`.
fn needs(component: &str, settings: &str, used: &str) -> Vec<String> {
    let (section, _) = component.split_once("::").unwrap();
    let text = format!("{component}: {settings}\nservice::pipelines::logs::{section}: [{used}]");
    let all = check(&[SourceFile { name: "", body: text.as_bytes() }]).findings.into_iter();
    let missing = all.filter(|it| it.rule == "missing_setting");
    missing.map(|it| format!("{} {}", it.severity, it.message.split_once(" needs ").unwrap().1)).collect()
}

#[test]
fn a_missing_or_empty_setting_is_found() {
    let limiter = |settings| needs("processors::memory_limiter", settings, "memory_limiter");
    assert_eq!(limiter("{limit_mib: 5}"), ["error check_interval"]);
    assert_eq!(limiter(""), ["error check_interval", "error limit_mib or limit_percentage"]);
    for (component, variants, expected) in [
        ("receivers::otlp", "|{}|{protocols: }|{protocols: {grpc: {enabled: false}}}", "error protocols::grpc or"),
        ("receivers::filelog", "|{include: []}", "error include"),
        ("receivers::jaeger", "", "warning protocols"),
        ("processors::batch", "{send_batch_max_size: 100}", "error send_batch_size, whose default"),
        ("exporters::otlp", "|{endpoint: }|{endpoint: ''}|{timeout: 1s}", "error endpoint"),
        ("exporters::otlphttp", "|{}", "error endpoint or logs_endpoint or metrics_endpoint"),
        ("exporters::otlp_http", "{traces_endpoint: 'http://a'}", "error endpoint or logs_endpoint"),
    ] {
        for settings in variants.split('|') {
            let found = needs(component, settings, component.split_once("::").unwrap().1);
            assert!(matches!(&found[..], [only] if only.starts_with(expected)), "{component} {settings}: {found:?}");
        }
    }
    assert_eq!(needs("exporters::file", "", "debug"), ["error path"]);
}

#[test]
fn a_setting_that_may_be_supplied_or_is_not_needed_is_not_missing() {
    for (component, variants, used) in [
        ("processors::memory_limiter", "'${file:a}'|{'${ampora:key}': 1}", "memory_limiter"),
        ("receivers::otlp", "{protocols: {http: }}|{protocols: '${file:a}'}|{protocols: {grpc: {}}}", "otlp"),
        ("exporters::otlp", "{endpoint: '${env:A}'}|{endpoint: ${ampora:secret.a}}|{endpoint: [REDACTED]}", "otlp"),
        ("exporters::otlp_http", "{logs_endpoint: 'http://a'}", "otlp_http"),
        ("receivers::file_log", "", "otlp"),
    ] {
        for settings in variants.split('|') {
            assert_eq!(needs(component, settings, used), [""; 0], "{component} {settings}");
        }
    }
    let fragment = check(&[SourceFile { name: "", body: b"exporters: {otlp: {timeout: 1s}}" }]);
    assert!(fragment.findings.iter().all(|it| it.rule != "missing_setting"));
}

#[test]
fn a_url_without_a_scheme_is_a_warning() {
    for (url, expected) in [("a:4318", vec![Severity::Warning]), ("https://a", vec![]), ("${env:A}/v1", vec![])] {
        let text = format!("exporters::otlp_http::endpoint: {url}\nservice::pipelines::logs::exporters: [otlp_http]");
        let all = check(&[SourceFile { name: "", body: text.as_bytes() }]).findings.into_iter();
        let found: Vec<_> = all.filter(|it| it.rule == "invalid_address").map(|it| it.severity).collect();
        assert_eq!(found, expected, "{url}");
    }
}

#[test]
fn a_removed_component_is_named_with_its_successor() {
    let expected = "exporters::logging/a no longer exists: use the exporter debug";
    assert!(matches!(&messages("exporters: {logging/a: }")[..], [only] if only.starts_with(expected)));
    assert_eq!(findings("receivers: {jaeger: , loki: }\nconnectors: {spanmetrics: }"), []);
}

#[test]
fn settings_that_stop_newer_collectors_or_lose_data_are_named() {
    let pipeline = "service: {pipelines: {metrics: {processors: [queue_batch], exporters: [prometheus_remote_write]}}}";
    let with_log = |more: &str| format!("exporters: {{prometheus_remote_write: {{wal: {{directory: a}}, {more}}}}}");
    for (text, rule, expected) in [
        ("exporters: {otlp_http: {max_idle_conns: 5}}", "removed_setting", true),
        ("exporters: {otlp_http: {keepalive: {max_idle_conns: 5}}}", "removed_setting", false),
        ("receivers: {otlp: {protocols: {http: {idle_timeout: 1m}}}}", "removed_setting", true),
        ("processors: {queue_batch: }", "small_queue", true),
        ("processors: {queue_batch: {queue_size: 1000}}", "small_queue", false),
        (&with_log(""), "unordered_writes", true),
        (&with_log("max_batch_request_parallelism: 1"), "unordered_writes", false),
    ] {
        let report = check(&[SourceFile { name: "", body: format!("{text}\n{pipeline}").as_bytes() }]);
        assert_eq!(report.findings.iter().any(|finding| finding.rule == rule), expected, "{text}");
    }
}
