//! Finds settings that expose data to the network: open listeners, and connections without verified TLS.

use super::findings::{Findings, shorten};
use super::outline::Outline;
use super::walk::walk;
use crate::components::ComponentKind;
use crate::endpoints::{self, Endpoint, Security};
use crate::tree::YamlNode;

/// Settings that hold the address of a listener.
const LISTEN_ADDRESS_KEYS: [&str; 2] = ["endpoint", "listen_address"];
/// The settings with which a listener authenticates its clients.
const AUTHENTICATION: [&[&str]; 2] = [&["auth", "authenticator"], &["tls", "client_ca_file"]];
/// The extensions that answer the probes of other hosts, and neither accept nor reveal telemetry.
const HEALTH_CHECKS: [&str; 2] = ["health_check", "healthcheckv2"];
/// The extensions that reveal the collector's memory and data for debugging. Other hosts never need to reach them,
/// whereas a receiver in a container or on a gateway has to listen on all addresses.
const DEBUG_PAGES: [&str; 2] = ["pprof", "zpages"];

/// Checks the settings of the components that are started.
pub(super) fn check(outline: &Outline<'_>, findings: &mut Findings) {
    for kind in [ComponentKind::Receiver, ComponentKind::Extension] {
        for (id, settings) in outline.started(kind) {
            let type_name = id.split('/').next().unwrap_or(id);
            if HEALTH_CHECKS.contains(&type_name) {
                continue;
            }
            let is_debug_page = kind == ComponentKind::Extension && DEBUG_PAGES.contains(&type_name);
            walk(settings, &mut vec![kind.section(), id], &mut |path, map| {
                check_listener(path, map, is_debug_page, findings)
            });
        }
    }
    for (id, settings) in outline.started(ComponentKind::Exporter) {
        let type_name = id.split('/').next().unwrap_or(id).trim();
        let endpoints = endpoints::of(ComponentKind::Exporter, type_name, settings, &[]);
        endpoints.iter().for_each(|endpoint| check_connection(id, endpoint, findings));
    }
}

fn check_listener(path: &[&str], settings: &YamlNode, is_debug_page: bool, findings: &mut Findings) {
    for key in LISTEN_ADDRESS_KEYS {
        if let Some(address) = settings.get(key)
            && let Some(text) = address.text().filter(|text| is_wildcard_address(text))
            && !AUTHENTICATION.iter().any(|path| settings.has(path))
        {
            let at = address.location;
            let path = [path, &[key]].concat();
            let exposure = format!("{} listens on all addresses of the host, without authentication", shorten(text));
            if is_debug_page {
                findings.warning("open_debug_page", at, &path, format!("{exposure}, and reveals the collector's data"));
            } else {
                findings.info("open_listener", at, &path, exposure);
            }
        }
    }
}

fn check_connection(id: &str, endpoint: &Endpoint, findings: &mut Findings) {
    let (rule, how) = match endpoint.security {
        Security::Plaintext if !endpoint.is_loopback => ("insecure_connection", "without TLS"),
        Security::Unverified if !endpoint.is_loopback => ("unverified_connection", "whose certificate is not verified"),
        Security::Plaintext | Security::Unverified | Security::Unknown | Security::Verified => return,
    };
    let (keys, at) = &endpoint.cause;
    let path: Vec<_> = ["exporters", id].into_iter().chain(keys.iter().map(String::as_str)).collect();
    let comma = if endpoint.security == Security::Unverified { "," } else { "" };
    findings.warning(rule, *at, &path, format!("data goes to {}{comma} {how}", shorten(&endpoint.host)));
}

/// Returns whether an address is a port on all interfaces. A URL is the address of a server that a component calls.
fn is_wildcard_address(address: &str) -> bool {
    ["0.0.0.0:", "[::]:", ":"].iter().any(|prefix| address.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use crate::check::{SourceFile, check};

    /// Returns the rule, path and line of each finding in a pipeline with one receiver and one exporter.
    fn findings_in(receiver: &str, exporter: &str) -> Vec<(&'static str, String, usize)> {
        let text = format!(
            "receivers: {{a: {receiver}}}\nexporters: {{b: {exporter}}}\n\
             extensions: {{oidc: , health_check: {{endpoint: '0.0.0.0:13133'}}}}\n\
             service: {{extensions: [oidc, health_check], pipelines: {{logs: {{receivers: [a], exporters: [b]}}}}}}"
        );
        let report = check(&[SourceFile { name: "", body: text.as_bytes() }]);
        report.findings.into_iter().map(|finding| (finding.rule, finding.path, finding.location.line)).collect()
    }

    #[test]
    fn open_listeners_and_connections_without_tls_are_reported_with_their_position() {
        let expected = [
            ("insecure_connection", "exporters::b::tls::insecure".to_owned(), 2),
            ("open_listener", "receivers::a::grpc::endpoint".to_owned(), 1),
        ];
        for (address, endpoint) in
            [("0.0.0.0:4317", "gateway:4317"), (":4317", "http://gateway"), ("[::]:4317", "dns:///gateway:4317")]
        {
            let receiver = format!("{{grpc: {{endpoint: '{address}'}}, http: {{endpoint: 'localhost:4318'}}}}");
            let exporter = format!("{{endpoint: '{endpoint}', tls: {{insecure: true}}}}");
            assert_eq!(findings_in(&receiver, &exporter), expected, "{address} {endpoint}");
        }
    }

    #[test]
    fn every_exporter_that_sends_in_clear_or_does_not_verify_is_reported() {
        for (exporter, rule, path) in [
            ("{endpoint: 'http://backend'}", "insecure_connection", "endpoint"),
            ("{logs_endpoint: 'http://127.example.com'}", "insecure_connection", "logs_endpoint"),
            ("{endpoint: '${env:GATEWAY}:4317', tls: {insecure: true}}", "insecure_connection", "tls::insecure"),
            (
                "{endpoint: 'https://backend', tls: {insecure_skip_verify: true}}",
                "unverified_connection",
                "tls::insecure_skip_verify",
            ),
        ] {
            assert_eq!(findings_in("", exporter), [(rule, format!("exporters::b::{path}"), 2)], "{exporter}");
        }
        assert_eq!(findings_in("", "{endpoint: '${env:URL}'}"), []);
    }

    #[test]
    fn a_debug_page_is_reported_only_if_it_is_enabled() {
        for (enabled, rule) in [("zpages/a", "open_debug_page"), ("", "no_pipelines")] {
            let text =
                format!("service: {{extensions: [{enabled}]}}\nextensions: {{zpages/a: {{endpoint: ':55679'}}}}");
            let report = check(&[SourceFile { name: "", body: text.as_bytes() }]);
            assert_eq!(report.findings.last().map(|finding| finding.rule), Some(rule));
        }
    }

    #[test]
    fn local_protected_and_unknown_addresses_are_accepted() {
        for endpoint in [
            "localhost:4317",
            "127.0.0.1:4317",
            "[::1]:4317",
            "0.0.0.0:4317",
            "unix:///run/otel.sock",
            "https://gateway",
        ] {
            assert_eq!(
                findings_in("", &format!("{{endpoint: '{endpoint}', tls: {{insecure: true}}}}")),
                [],
                "{endpoint}"
            );
        }
        assert_eq!(findings_in("", "{endpoint: 'gateway:4317', tls: {insecure: true, ca_file: ca.pem}}"), []);
        for receiver in [
            "{endpoint: ':4317', auth: {authenticator: oidc}}",
            "{endpoint: ':4317', tls: {client_ca_file: ca.pem}}",
            "{endpoint: 'unix:///var/run/docker.sock'}",
            "{endpoint: 'http://0.0.0.0:8080/status'}",
        ] {
            assert_eq!(findings_in(receiver, ""), [], "{receiver}");
        }
    }
}
