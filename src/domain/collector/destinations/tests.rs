//! Tests the destinations of collectors and of the collectors of a bridge.

use ampora_proto::config::File;

use super::*;

fn destinations(files: &[(&str, &str)]) -> Destinations {
    let file = |(name, body): &(&str, &str)| File {
        name: (*name).to_owned(),
        content_type: "text/yaml".to_owned(),
        body: (*body).to_owned().into(),
    };
    of(&Files::new(files.iter().map(file).collect()).unwrap())
}

/// Returns the destinations of a collector that sends its logs through one exporter.
fn of_exporter(id: &str, settings: &str) -> Destinations {
    let text = format!("exporters: {{{id}: {settings}}}\nservice: {{pipelines: {{logs/a: {{exporters: [{id}]}}}}}}");
    destinations(&[("", &text)])
}

fn list(texts: &BTreeSet<String>) -> String {
    Vec::from_iter(texts.iter().cloned()).join(" ")
}

#[test]
fn an_endpoint_is_reduced_to_host_and_port() {
    for (endpoint, expected) in [
        ("Gateway:4317", "gateway:4317"),
        ("gateway", "gateway:443"),
        ("http://logs.example.net/v1/logs?key=1", "logs.example.net:80"),
        ("https://logs.example.net", "logs.example.net:443"),
        ("https://logs.example.net/@other.example.net", "logs.example.net:443"),
        ("dns:///gateway:4317", "gateway:4317"),
        ("dns://192.0.2.1/gateway:4317", "gateway:4317"),
        ("[2001:db8::1]:4317", "[2001:db8::1]:4317"),
        ("${env:GATEWAY}", "${env:GATEWAY}"),
        ("${ampora:label.k8s.io/zone:-a}.example:4317", "${ampora:label.k8s.io/zone:-a}.example:4317"),
        ("https://ada:${ampora:secret.word}@a.example", "a.example:443"),
        ("${ampora:gateway}:4317", "${ampora:gateway}:4317"),
        ("https://${env:SITE}.example.net/v1", "${env:SITE}.example.net:443"),
        ("gateway:${env:PORT:-4317}", "gateway:${env:PORT:-4317}"),
    ] {
        let found = of_exporter("otlp", &format!("{{endpoint: '{endpoint}'}}"));
        assert_eq!((list(&found.addresses).as_str(), found.unknown.len()), (expected, 0), "{endpoint}");
    }
}

#[test]
fn credentials_are_never_shown() {
    for (endpoint, expected) in [
        ("https://ada:hunter2@example.net/hunter2", "example.net:443"),
        ("https://ada:hun@ter2@example.net", "example.net:443"),
        ("https://ada:${env:PASSWORD:-hunter2}@example.net", "example.net:443"),
        ("${env:URL:-https://ada:hunter2@example.net/v1}", "${env:URL:-example.net:443}"),
        ("${https://ada:hunter2@example.net/endpoint}", "${…}"),
        ("https://ada:hun/ter2@example.net", ""),
        ("[REDACTED]", ""),
    ] {
        let found = of_exporter("otlphttp", &format!("{{endpoint: '{endpoint}'}}"));
        assert_eq!(list(&found.addresses), expected, "{endpoint}");
        assert_eq!(found.unknown.is_empty(), !expected.is_empty(), "{endpoint}");
    }
}

#[test]
fn each_kind_of_exporter_has_its_own_settings() {
    for (id, settings, expected) in [
        ("otlphttp", "{endpoint: 'https://a', logs_endpoint: 'https://b', traces_endpoint: 'https://c'}", "b:443"),
        ("kafka", "{brokers: [a, 'b:9093']}", "a:9092 b:9093"),
        ("prometheus_remote_write", "{http: {endpoint: 'https://a/write'}}", "a:443"),
        ("kafka/local", "null", "localhost:9092"),
        ("elasticsearch", "{endpoints: ['https://a:9200']}", "a:9200"),
        ("syslog", "{endpoint: a, port: 514}", "a:514"),
        ("loadbalancing", "{resolver: {dns: {hostname: a}}}", "a:4317"),
        ("prometheus", "{endpoint: '0.0.0.0:8889'}", ""),
        ("debug", "null", ""),
    ] {
        let found = of_exporter(id, settings);
        assert_eq!((list(&found.addresses).as_str(), found.unknown.len()), (expected, 0), "{id}");
    }
    assert_eq!(list(&of_exporter("awss3/archive", "{s3uploader: {s3_bucket: a}}").unknown), "awss3/archive");
}

#[test]
fn exporters_outside_the_pipelines_of_the_merged_files_are_listed_separately() {
    let base = "exporters: {otlp: {endpoint: 'old:1'}, otlp/unused: {endpoint: 'unused:1'}}\nconnectors: {count: }\n\
                service: {pipelines: {logs: {exporters: [otlp, count]}}}";
    let found = destinations(&[("a.yaml", base), ("b.yaml", "exporters::otlp::endpoint: new:1"), ("c.yaml", "# none")]);
    let (addresses, signals) = (["new:1".to_owned()].into(), [("new:1".to_owned(), "logs")].into());
    assert_eq!(
        found,
        Destinations { addresses, unused: ["unused:1".to_owned()].into(), signals, ..Destinations::default() }
    );
}

#[test]
fn the_collectors_of_a_bridge_are_not_merged() {
    let config = |host| {
        format!(
            "{{exporters: {{otlp: {{endpoint: {host}}}}}, service: {{pipelines: {{logs: {{exporters: [otlp]}}}}}}}}"
        )
    };
    let [map, text] = [format!("spec: {{config: {}}}", config("a")), format!("spec: {{config: '{}'}}", config("b"))];
    assert_eq!(list(&destinations(&[("prod/a", &map), ("prod/b", &text)]).addresses), "a:443 b:443");
}

#[test]
fn an_incomplete_result_says_so() {
    let hosts: Vec<_> = (0..=LISTED_MAX).map(|number| format!("host{number}")).collect();
    assert!(of_exporter("kafka", &format!("{{brokers: [{}]}}", hosts.join(", "))).is_incomplete);
    for text in ["a: [", "service: ${file:a}", "service: {pipelines: {logs: {exporters: '${env:EXPORTERS}'}}}"] {
        assert!(destinations(&[("", text)]).is_incomplete, "{text}");
    }
}
