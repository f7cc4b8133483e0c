//! Finds risky settings: plaintext secrets, listeners on all interfaces, and disabled TLS.

use super::check::{FINDINGS_MAX, Finding, Severity};
use super::components::ComponentKind;
use super::tree::{YamlNode, YamlValue};

/// Settings that hold the address of a listener.
const LISTEN_ADDRESS_KEYS: [&str; 2] = ["endpoint", "listen_address"];

/// Checks the settings of all components.
pub(super) fn check(root: &YamlNode, is_secret: fn(&str, &str) -> bool, findings: &mut Vec<Finding>) {
    for kind in ComponentKind::ALL {
        let section = root.get(kind.section()).map(YamlNode::entries);
        for (name, settings) in section.unwrap_or_default() {
            let id = name.text().unwrap_or_default();
            let mut visitor =
                SettingsVisitor { kind, is_secret, path: vec![kind.section().to_owned(), id.to_owned()], findings };
            visitor.visit_map(settings);
        }
    }
}

/// Visits the settings of one component. The recursion is bounded, because `yaml::read` has checked the depth.
struct SettingsVisitor<'a> {
    kind: ComponentKind,
    is_secret: fn(&str, &str) -> bool,
    path: Vec<String>,
    findings: &'a mut Vec<Finding>,
}

impl SettingsVisitor<'_> {
    fn visit_map(&mut self, settings: &YamlNode) {
        for (name, value) in settings.entries() {
            let name = name.text().unwrap_or_default();
            self.path.push(name.to_owned());
            self.check_setting(name, value);
            self.visit_nested(value);
            self.path.pop();
        }
        if self.kind == ComponentKind::Exporter {
            self.check_tls(settings);
        }
    }

    fn visit_nested(&mut self, value: &YamlNode) {
        match &value.value {
            YamlValue::Map(_) => self.visit_map(value),
            YamlValue::List(items) => items.iter().for_each(|item| self.visit_nested(item)),
            YamlValue::Text(_) | YamlValue::Alias => {}
        }
    }

    fn check_setting(&mut self, name: &str, value: &YamlNode) {
        let Some(text) = value.text() else { return };
        if (self.is_secret)(name, text) {
            let message = format!("{name} holds a secret in plain text: use ${{env:NAME}}");
            self.warn("plain_secret", message, value);
        }
        let can_listen = matches!(self.kind, ComponentKind::Receiver | ComponentKind::Extension);
        if can_listen && LISTEN_ADDRESS_KEYS.contains(&name) && is_wildcard_address(text) {
            let message = format!("{text} listens on all addresses of the host");
            self.warn("open_listener", message, value);
        }
    }

    fn check_tls(&mut self, settings: &YamlNode) {
        let insecure = settings.get("tls").and_then(|tls| tls.get("insecure"));
        let endpoint = settings.get("endpoint").and_then(YamlNode::text);
        if let (Some(insecure), Some(endpoint)) = (insecure, endpoint)
            && insecure.text() == Some("true")
            && is_remote_host(endpoint)
        {
            let message = format!("data goes to {} without TLS", host(endpoint));
            self.path.extend(["tls", "insecure"].map(str::to_owned));
            self.warn("insecure_connection", message, insecure);
            self.path.truncate(self.path.len() - 2);
        }
    }

    fn warn(&mut self, rule: &'static str, message: String, at: &YamlNode) {
        if self.findings.len() >= FINDINGS_MAX {
            return;
        }
        self.findings.push(Finding {
            severity: Severity::Warning,
            rule,
            message,
            location: at.location,
            path: self.path.join("::"),
        });
    }
}

/// Returns the host of an address or URL.
fn host(endpoint: &str) -> &str {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    let rest = rest.split(['/', '?']).next().unwrap_or(rest);
    let rest = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    if let Some((address, _)) = rest.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return address;
    }
    rest.rsplit_once(':').map_or(rest, |(host, _)| host)
}

fn is_wildcard_address(endpoint: &str) -> bool {
    endpoint.contains(':') && matches!(host(endpoint), "" | "0.0.0.0" | "::")
}

/// Returns whether an address appears to be remote: it is not loopback or a Unix socket, and has no variable.
fn is_remote_host(endpoint: &str) -> bool {
    let host = host(endpoint);
    let is_local = matches!(host, "" | "localhost" | "::1") || host.starts_with("127.");
    !is_local && !endpoint.contains('$') && !endpoint.starts_with("unix:")
}

#[cfg(test)]
mod tests {
    use crate::check::{SourceFile, check};

    fn findings_in(text: &str) -> Vec<(&'static str, String, usize)> {
        let body = text.as_bytes();
        let is_secret = |name: &str, value: &str| name == "password" && !value.starts_with('$');
        let report = check(&[SourceFile { name: "", body }], is_secret);
        let findings = report.findings.into_iter();
        let settings = findings.filter(|finding| finding.rule != "no_pipelines");
        settings.map(|finding| (finding.rule, finding.path, finding.location.line)).collect()
    }

    #[test]
    fn risky_settings_are_reported_with_their_position() {
        let text = "\
receivers:
  otlp:
    protocols:
      grpc: {endpoint: '0.0.0.0:4317'}
      http: {endpoint: 'localhost:4318'}
exporters:
  otlp:
    endpoint: https://gateway.example:4317
    tls: {insecure: true}
    auth: [{password: hunter22}, {password: '${env:P}'}]
";
        let expected = [
            ("open_listener", "receivers::otlp::protocols::grpc::endpoint", 4),
            ("insecure_connection", "exporters::otlp::tls::insecure", 9),
            ("plain_secret", "exporters::otlp::auth::password", 10),
        ];
        let expected = expected.map(|(rule, path, line)| (rule, path.to_owned(), line));
        assert_eq!(findings_in(text), expected);
    }

    #[test]
    fn local_addresses_and_variables_are_accepted() {
        for endpoint in
            ["localhost:4317", "127.0.0.1:4317", "'[::1]:4317'", "unix:///run/otel.sock", "'${env:GATEWAY}:4317'"]
        {
            let text = format!("exporters: {{otlp: {{endpoint: {endpoint}, tls: {{insecure: true}}}}}}");
            assert_eq!(findings_in(&text), [], "{endpoint}");
        }
        for endpoint in ["':4317'", "'[::]:4317'"] {
            let text = format!("extensions: {{zpages: {{endpoint: {endpoint}}}}}");
            assert_eq!(findings_in(&text).len(), 1, "{endpoint}");
        }
    }
}
