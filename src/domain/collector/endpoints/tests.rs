//! Tests which endpoints the settings of an exporter have, and how they are protected.

use super::Security::{Plaintext, Unknown, Unverified, Verified};
use super::*;
use crate::check::expand_paths;
use crate::files::written_tree;

fn of_exporter(type_name: &str, settings: &str) -> Vec<Endpoint> {
    let file = ampora_proto::config::File {
        name: String::new(),
        content_type: String::new(),
        body: settings.to_owned().into(),
    };
    of(ComponentKind::Exporter, type_name, &expand_paths(written_tree(&file, 0).unwrap()), &["logs"])
}

#[test]
fn the_weakest_endpoint_shows_how_an_exporter_is_protected() {
    for (type_name, settings, expected) in [
        ("otlp", "endpoint: a:4317", Verified),
        ("otlp", "{endpoint: 'a:4317', tls: {insecure: false}}", Verified),
        ("otlp", "{endpoint: 'a:4317', tls: {insecure: true}}", Plaintext),
        ("otlp", "{endpoint: 'a:4317', 'tls::insecure': true}", Plaintext),
        ("otlp", "{endpoint: 'a:4317', tls: {insecure: '${env:INSECURE}'}}", Unknown),
        ("otlp", "{endpoint: 'a:4317', tls: '${file:tls.yaml}'}", Unknown),
        ("otlp", "{endpoint: 'a:4317', tls: {insecure_skip_verify: true}}", Unverified),
        ("otlp", "{endpoint: 'a:4317', tls: {insecure: true, ca_file: ca.pem}}", Verified),
        ("otlp", "{endpoint: 'a:4317', tls: {insecure: true, ca_file: '${env:CA}'}}", Plaintext),
        ("syslog", "{endpoint: a, network: udp, tls: {insecure: false}}", Plaintext),
        ("otlphttp", "endpoint: https://a", Verified),
        ("otlphttp", "endpoint: http://a", Plaintext),
        ("otlphttp", "endpoint: ${env:URL}", Unknown),
        ("otlphttp", "{endpoint: 'https://a', logs_endpoint: 'http://b'}", Plaintext),
        ("elasticsearch", "endpoints: ['https://a', 'http://b']", Plaintext),
        ("kafka", "brokers: ['a:9092']", Plaintext),
        ("kafka", "{brokers: ['a:9092'], tls: {ca_file: ca.pem}}", Verified),
        ("loadbalancing", "{resolver: {dns: {hostname: a}}, protocol: {otlp: {tls: {insecure: true}}}}", Plaintext),
        ("acme", "region: eu-west-1", Unknown),
        ("awsxray", "{region: eu-west-1, proxy_address: 'http://p:3128'}", Verified),
        ("awss3", "s3uploader: {endpoint: 'https://a'}", Verified),
        ("azuremonitor", "{endpoint: 'https://a', connection_string: '${env:CONNECTION}'}", Unknown),
        ("otlphttp", "{endpoint: 'https://a', max_idle_conns_per_host: 10}", Verified),
    ] {
        let weakest = of_exporter(type_name, settings).iter().map(|it| it.security).min();
        assert_eq!(weakest, Some(expected), "{type_name}: {settings}");
    }
}

#[test]
fn only_an_address_that_is_certainly_local_is_loopback() {
    for (address, is_loopback) in [
        ("localhost:4317", true),
        ("http://127.0.0.2", true),
        ("[::1]:4317", true),
        ("unix:///run/otel.sock", true),
        ("http://localhost.example.com", false),
        ("http://localhost@example.com", false),
        ("http://localhost:${env:PORT}", false),
        ("${env:HOST:-localhost}:4317", false),
    ] {
        let endpoints = of_exporter("otlphttp", &format!("endpoint: '{address}'"));
        assert_eq!(Vec::from_iter(endpoints.iter().map(|it| it.is_loopback)), [is_loopback], "{address}");
    }
}

#[test]
fn a_text_that_the_collector_may_split_into_a_list_is_an_unknown_address() {
    for (settings, is_known) in [
        ("endpoints: 'https://a/,https://b'", false),
        ("endpoints: 'https://a/${env:PATH}'", false),
        ("brokers: 'a,b.example.com'", false),
        ("endpoints: 'https://a/logs'", true),
        ("endpoints: ['https://a/?fields=x,y']", true),
        ("endpoint: 'https://a/?fields=x,y'", true),
    ] {
        assert_eq!(of_exporter("acme", settings).iter().all(Endpoint::has_known_host), is_known, "{settings}");
    }
}

#[test]
fn a_proxy_is_an_endpoint_and_a_header_or_label_is_none() {
    let settings =
        "{endpoint: 'https://a', proxy_url: 'http://p:3128', headers: {host: h}, external_labels: {node: n}}";
    let found = of_exporter("prometheusremotewrite", settings);
    let found = Vec::from_iter(found.iter().map(|it| (&*it.host, it.port, it.security)));
    assert_eq!(found, [("a", Some(443), Verified), ("p", Some(3128), Verified)]);
    assert_eq!(of_exporter("prometheus", "endpoint: 0.0.0.0:8889"), []);
}
