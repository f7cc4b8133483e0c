//! Tests the files that starter parts give.

use super::*;
use crate::check::{self, Severity, SourceFile, Unchecked};
use crate::tree::{self, YamlNode};

/// Returns a choice in which the required fields have their examples, unless `values` has others.
fn choice(sources: &str, destinations: &str, values: &[(&str, &str)]) -> StarterChoice {
    let names = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    let mut choice = StarterChoice { sources: names(sources), destinations: names(destinations), ..Default::default() };
    let required = fields(&choice).into_iter().flatten().filter(|(_, field)| field.required);
    choice.values.extend(required.map(|(key, field)| (key, field.example.clone())));
    choice.values.extend(values.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    choice
}

fn tree_of(choice: &StarterChoice) -> YamlNode {
    tree::read(&combine(choice).unwrap().body, 0).unwrap()
}

fn refusal(choice: &StarterChoice) -> String {
    combine(choice).unwrap_err().to_string()
}

fn everything() -> StarterChoice {
    let names = |starters: Vec<Starter>| starters.into_iter().map(|it| it.name + " ").collect::<String>();
    let keys = [("otlp.key", "a"), ("otlp-http.key", "b"), ("prometheus-remote-write.key", "c")];
    let mut choice = choice(&names(all().sources), &names(all().destinations), &keys);
    for processor in all().processors {
        choice.values.extend(values::fields(&processor).map(|(key, field)| (key, field.example.clone())));
        choice.processors.push(processor.name);
    }
    choice
}

#[test]
fn every_file_passes_the_check_without_a_warning_and_the_table_knows_its_components() {
    let mut choices = vec![everything()];
    for source in all().sources {
        let fits = |it: &Starter| it.signals.iter().any(|signal| source.signals.contains(signal));
        choices.extend(all().destinations.into_iter().filter(fits).map(|it| choice(&source.name, &it.name, &[])));
    }
    assert_eq!(choices.len(), 26);
    for choice in choices {
        let body = combine(&choice).unwrap().body;
        let report = check::check(&[SourceFile { name: "", body: body.as_bytes() }]);
        assert!(report.findings.is_empty(), "{:?}\n{body}", report.findings);
        assert!(!report.unchecked.contains(&Unchecked::ComponentsWithoutSchema), "{body}");
    }
}

#[test]
fn every_comment_of_the_library_stays_above_its_line() {
    let body = combine(&everything()).unwrap().body;
    let entries = LIBRARY.sources.iter().chain(&LIBRARY.processors).chain(&LIBRARY.destinations);
    let lines = entries
        .flat_map(|entry| &entry.yaml)
        .chain([&LIBRARY.base])
        .chain(LIBRARY.fragments.values())
        .flat_map(|text| text.lines());
    for comment in lines.map(str::trim).filter(|line| line.starts_with('#')) {
        assert!(body.contains(comment), "{comment}");
    }
    assert!(body.contains("dropping lines.\n    retry_on_failure:\n      enabled: true\n"), "{body}");
    assert_eq!(body.matches("The first rule that fits").count(), 1);
}

#[test]
fn each_signal_goes_to_the_destinations_that_take_it() {
    let pipelines = |sources, destinations| {
        let body = combine(&choice(sources, destinations, &[])).unwrap().body;
        let found = check::check(&[SourceFile { name: "", body: body.as_bytes() }]).pipelines.into_iter();
        found
            .map(|it| [vec![it.name], it.receivers, it.processors, it.exporters].concat().join(" "))
            .collect::<Vec<_>>()
    };
    let expected = [
        "metrics/host-metrics host_metrics memory_limiter resource_detection k8s_attributes delta_to_cumulative otlp_grpc \
         prometheus_remote_write",
        "logs/pod-logs file_log/pods memory_limiter k8s_attributes otlp_grpc",
    ];
    assert_eq!(
        pipelines("kubernetes-attributes pod-logs host-metrics pod-logs", "prometheus-remote-write otlp"),
        expected
    );
    assert_eq!(
        pipelines("otlp", "prometheus-remote-write"),
        ["metrics/otlp otlp memory_limiter resource_detection/unless-set delta_to_cumulative prometheus_remote_write"]
    );
}

#[test]
fn parts_that_do_not_fit_together_are_refused() {
    for (sources, destinations, expected) in [
        ("pod-logs host-metrics", "prometheus-remote-write", "no chosen destination takes the logs of pod-logs"),
        ("journald", "otlp prometheus-remote-write", "the destination prometheus-remote-write takes only"),
        ("kubernetes-attributes", "otlp", "choose a source"),
        ("otlp", "", "no chosen destination takes"),
        ("otlp", "kafka", "there is no destination \"kafka\": use one of otlp, otlp-http"),
    ] {
        let refusal = refusal(&choice(sources, destinations, &[]));
        assert!(refusal.starts_with(expected), "{refusal}");
    }
}

#[test]
fn a_path_arrives_as_given_whatever_it_contains() {
    for path in
        [r"C:\logs\*.log", "a\"]\u{2028}b: 'c' # d", "{{component}}", "*x", "null", "- a: &b", "/{a,{b,c}}/*.log"]
    {
        let root = tree_of(&choice("log-files", "otlp", &[("log-files.paths", &format!("{path}, /b"))]));
        let items = root.at(&["receivers", "file_log", "include"]).unwrap().items();
        assert_eq!(items.iter().map(|item| item.text().unwrap()).collect::<Vec<_>>(), [path, "/b"]);
        assert!(items.iter().all(|item| !item.is_plain));
    }
}

#[test]
fn malformed_values_and_references_are_refused_without_being_repeated() {
    let long = "a".repeat(5000);
    for (key, value) in [
        ("log-files.paths", "/a\nb: hunter"),
        ("log-files.paths", "${ampora:secret.hunter}"),
        ("log-files.paths", "/hunter,"),
        ("log-files.paths", &long),
        ("prometheus.targets", "a:1, hunter"),
        ("otlp.endpoint", ""),
        ("otlp.endpoint", "hunter"),
        ("otlp.key", "Bearer hunter"),
        ("otlp.header", "hunter::b"),
        ("otlp.header", "hunter"),
        ("otlp-http.endpoint", "https://ada:hunter@example.com"),
        ("otlp-http.endpoint", "https://example.com/${env:hunter}"),
        ("otlp-http.endpoint", "https://hunter.example/v1/logs"),
        ("otlp.ca_file", "${env:hunter}"),
        ("gateway.endpoint", "hunter:4317"),
    ] {
        let refusal = refusal(&choice("log-files prometheus", "otlp otlp-http", &[(key, value)]));
        assert!(refusal.contains(key) && !refusal.contains("hunter"), "{value}: {refusal}");
    }
}

#[test]
fn tls_is_verified_and_binds_the_key_to_its_host_unless_the_endpoint_says_http() {
    for (endpoint, insecure, hosts) in [
        ("a.example:443", "false", vec!["a.example".into()]),
        ("https://[::1]:443", "false", vec!["[::1]".into()]),
        ("http://a.example:4317", "true", vec![]),
    ] {
        let values = [("otlp.endpoint", endpoint), ("otlp.key", "vendor"), ("otlp.header", "api-key")];
        let choice = choice("otlp", "otlp", &values);
        let root = tree_of(&choice);
        let setting = |map, key| root.at(&["exporters", "otlp_grpc", map, key]).and_then(YamlNode::text);
        assert_eq!(setting("tls", "insecure"), Some(insecure));
        assert_eq!(setting("headers", "api-key"), Some("${ampora:secret.vendor}"));
        assert_eq!(combine(&choice).unwrap().secrets, [("vendor".to_owned(), hosts)].into());
    }
}

#[test]
fn every_destination_may_hold_its_key() {
    let StarterFile { body, secrets, .. } = combine(&everything()).unwrap();
    let uses = crate::secrets::uses(&Files::new(vec![File { body: body.into(), ..File::default() }]).unwrap()).unwrap();
    let accepting =
        all().destinations.into_iter().filter(|destination| destination.fields.iter().any(|field| field.name == "key"));
    assert_eq!(uses.len(), accepting.count());
    for used in uses {
        let hosts = &secrets[&used.secret];
        assert_eq!((hosts.len(), used.check_hosts(hosts)), (1, Ok(())));
    }
}

#[test]
fn every_destination_takes_a_private_ca_unless_it_has_no_tls() {
    for Starter { name, .. } in all().destinations {
        let (ca_file, endpoint) = (format!("{name}.ca_file"), format!("{name}.endpoint"));
        let body = combine(&choice("otlp", &name, &[(&ca_file, "/ca.pem")])).unwrap().body;
        let report = check::check(&[SourceFile { name: "", body: body.as_bytes() }]);
        assert!(body.contains("ca_file: \"/ca.pem\""), "{body}");
        assert!(report.findings.iter().all(|it| it.severity == Severity::Info), "{:?}", report.findings);
        let refusal = refusal(&choice("otlp", &name, &[(&ca_file, "/ca.pem"), (&endpoint, "http://a.example:1")]));
        assert!(refusal.ends_with("needs an endpoint with TLS"), "{refusal}");
    }
}

/// Returns the placement in files that have routes, a metrics pipeline and an earlier filter.
fn placement() -> Placement {
    let body = "connectors: {forward: }\nprocessors: {filter/drop-by-pattern: }\nservice: {pipelines: {\
                logs/in: {exporters: [forward]}, logs/out: {exporters: [debug]}, metrics: {exporters: [debug]}}}";
    Placement::of(&Files::new(vec![File { body: body.into(), ..File::default() }]).unwrap())
}

fn part_with(processor: &str, values: &[(&str, &str)]) -> Result<StarterFile, StarterError> {
    let values = values.iter().map(|(field, value)| (format!("{processor}.{field}"), (*value).to_owned())).collect();
    part(&[processor.to_owned()], &values, &placement())
}

#[test]
fn a_part_joins_the_exporting_pipelines_of_its_signals_and_declares_its_purpose() {
    let filter = part_with("drop-by-pattern", &[("pattern", r#"it's "\d+"$"#)]).unwrap();
    assert!(filter.body.ends_with("pipelines:\n    logs/out:\n      processors: [filter/drop-by-pattern-2] # last\n"));
    let root = tree::read(&filter.body, 0).unwrap();
    let conditions = root.at(&["processors", "filter/drop-by-pattern-2", "logs", "log_record"]).unwrap();
    assert_eq!(conditions.items()[0].text(), Some(r#"IsMatch(body, "it's \"\\d+\"$")"#));
    assert!(!filter.one_way && filter.drops == [Signal::Logs]);
    let mask = part_with("mask-tokens", &[]).unwrap();
    assert!(mask.one_way && mask.drops.is_empty());
    assert_eq!(combine(&everything()).unwrap().expected_drop.traces, Some(90));
    assert!(matches!(part_with("sample-traces", &[("percent", "5")]), Err(StarterError::UnusedProcessor(_))));
}

#[test]
fn the_value_of_a_processor_can_be_neither_a_reference_nor_further_ottl() {
    for (processor, field, value) in [
        ("drop-by-pattern", "pattern", "a${1}"),
        ("drop-by-pattern", "pattern", "a$$"),
        ("drop-by-pattern", "pattern", "(open"),
        ("drop-by-severity", "below", "info or true"),
        ("drop-by-severity", "below", "fatal"),
        ("remove-attribute", "attribute", "${env:HOME}"),
        ("sample-traces", "percent", "0"),
    ] {
        assert!(matches!(part_with(processor, &[(field, value)]), Err(StarterError::InvalidValue(..))), "{value}");
    }
}
