//! Finds addresses on which nothing can listen, and two listeners on one address. The collector then exits at startup,
//! and `otelcol validate` does not notice.

use std::collections::BTreeMap;

use ampora_redact::REPLACEMENT;

use super::findings::{Findings, shorten};
use super::outline::{Id, Outline};
use crate::components::ComponentKind::{self, Exporter, Extension, Receiver};
use crate::tree::{SourceRange, YamlNode};

/// The rule for an address that has the wrong form.
pub const INVALID_ADDRESS: &str = "invalid_address";

const TCP: &str = "tcp";
const UDP: &str = "udp";

/// A setting with which a type of component listens on the network.
struct Listener {
    kind: ComponentKind,
    /// The type of the component, without underscores.
    type_name: &'static str,
    /// The keys of the address. A nested listener, such as `protocols::grpc`, is active only if its key is present.
    address_path: &'static [&'static str],
    transport: &'static str,
    /// The port on `localhost` that is used if no address is set.
    default_port: Option<u16>,
}

impl Listener {
    const fn new(
        kind: ComponentKind,
        type_name: &'static str,
        address_path: &'static [&'static str],
        transport: &'static str,
        default_port: Option<u16>,
    ) -> Self {
        Self { kind, type_name, address_path, transport, default_port }
    }
}

static LISTENERS: [Listener; 18] = [
    Listener::new(Receiver, "collectd", &["endpoint"], TCP, Some(8081)),
    Listener::new(Receiver, "fluentforward", &["endpoint"], TCP, None),
    Listener::new(Receiver, "jaeger", &["protocols", "grpc", "endpoint"], TCP, Some(14250)),
    Listener::new(Receiver, "jaeger", &["protocols", "thrift_binary", "endpoint"], UDP, Some(6832)),
    Listener::new(Receiver, "jaeger", &["protocols", "thrift_compact", "endpoint"], UDP, Some(6831)),
    Listener::new(Receiver, "jaeger", &["protocols", "thrift_http", "endpoint"], TCP, Some(14268)),
    Listener::new(Receiver, "otlp", &["protocols", "grpc", "endpoint"], TCP, Some(4317)),
    Listener::new(Receiver, "otlp", &["protocols", "http", "endpoint"], TCP, Some(4318)),
    Listener::new(Receiver, "statsd", &["endpoint"], UDP, Some(8125)),
    Listener::new(Receiver, "syslog", &["tcp", "listen_address"], TCP, None),
    Listener::new(Receiver, "syslog", &["udp", "listen_address"], UDP, None),
    Listener::new(Receiver, "tcplog", &["listen_address"], TCP, None),
    Listener::new(Receiver, "udplog", &["listen_address"], UDP, None),
    Listener::new(Receiver, "zipkin", &["endpoint"], TCP, Some(9411)),
    Listener::new(Exporter, "prometheus", &["endpoint"], TCP, None),
    Listener::new(Extension, "healthcheck", &["endpoint"], TCP, Some(13133)),
    Listener::new(Extension, "pprof", &["endpoint"], TCP, Some(1777)),
    Listener::new(Extension, "zpages", &["endpoint"], TCP, Some(55679)),
];

const OWN_METRICS: [&str; 3] = ["service", "telemetry", "metrics"];

/// The port on which a collector serves its own metrics unless it has other readers.
const OWN_METRICS_PORT: u16 = 8888;

/// The host that stands for all addresses.
const ANY_HOST: &str = "";

/// Detects two listeners on one address.
struct Ports<'a> {
    /// The names of the listeners seen so far, by transport and port, and then by host.
    taken: BTreeMap<(&'a str, u16), BTreeMap<&'a str, String>>,
    findings: &'a mut Findings,
}

/// Checks the components that are started, and the readers of the collector's own metrics.
pub(super) fn check(root: &YamlNode, outline: &Outline<'_>, findings: &mut Findings) {
    let mut ports = Ports { taken: BTreeMap::new(), findings };
    ports.add_own_metrics(root);
    for kind in [Extension, Receiver, Exporter] {
        for (key, settings) in root.get(kind.section()).map(YamlNode::entries).unwrap_or_default() {
            let id = Id::of(key);
            if !outline.is_used(kind, &id.text) {
                continue;
            }
            let type_name = id.type_name().replace('_', "");
            let listeners =
                LISTENERS.iter().filter(|listener| listener.kind == kind && listener.type_name == type_name);
            for listener in listeners {
                let Some((address_key, parents)) = listener.address_path.split_last() else { continue };
                let Some(map) = settings.at(parents).filter(|map| is_literal_and_enabled(map)) else { continue };
                let transport = map.get("transport").and_then(YamlNode::text).unwrap_or(listener.transport);
                let (address, at) = match map.get(address_key).filter(|address| !address.is_null()) {
                    Some(address) => (address.text().and_then(split_host_port), address.location),
                    None => (listener.default_port.map(|port| ("localhost", port)), key.location),
                };
                let path = [&[kind.section(), id.truncated()], parents].concat();
                if let Some(written) = map.get(address_key).filter(|address| !address.is_null()) {
                    check_address_syntax(written, transport, &[&path[..], &[address_key]].concat(), ports.findings);
                }
                address.into_iter().for_each(|address| ports.add(transport, address, at, &path));
            }
        }
    }
}

/// Checks that an address is `HOST:PORT`, ignoring the parts that `${…}` references hide. The message never repeats the
/// address.
fn check_address_syntax(address: &YamlNode, transport: &str, path: &[&str], findings: &mut Findings) {
    let text = address.text().unwrap_or_default();
    // The receiver `fluent_forward` accepts the path of a Unix socket as `unix://PATH`.
    let is_socket = text.starts_with("unix://") && path.get(1).is_some_and(|id| id.starts_with("fluent"));
    if text.is_empty() || is_socket || text.contains(REPLACEMENT) || !matches!(transport.get(..3), Some(TCP | UDP)) {
        return;
    }
    // A reference may hold any number of colons, so only the text before the first and after the last is known.
    let start = text.split('$').next().unwrap_or(text);
    let end = text.rsplit('}').next().unwrap_or(text);
    let is_literal = !text.contains('$');
    let is_name = |port: &str| port.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
    let (is_error, requirement) = match end.rsplit_once(':').filter(|(_, port)| !port.contains(['$', ']'])) {
        _ if start.contains("://") => (true, "be HOST:PORT, without a scheme"),
        // A path is only a warning, because a merged configuration may set `transport: unix`.
        None if is_literal => (!text.starts_with(['/', '.', '@']), "end with a port, such as :4317"),
        Some((host, _)) if is_literal && host.contains(':') && !host.starts_with('[') => {
            (true, "have an IPv6 address in brackets, such as [::1]:4317")
        }
        // A named or empty port is only a warning: the OS may resolve a name such as `http`, and picks a port if it is
        // empty.
        Some((_, port)) if port.parse::<u16>().is_err() => {
            (!is_name(port) || port.parse::<i128>().is_ok(), "end with a port from 0 to 65535")
        }
        Some(_) | None => return,
    };
    let report = if is_error { Findings::error } else { Findings::warning };
    report(findings, INVALID_ADDRESS, address.location, path, format!("{} must {requirement}", path.join("::")));
}

/// Returns whether settings are null, or are written out (not a `${…}` reference) and not disabled with `enabled`.
fn is_literal_and_enabled(map: &YamlNode) -> bool {
    let is_on = map.get("enabled").is_none_or(|enabled| enabled.text() == Some("true"));
    map.is_null() || map.text().is_none() && is_on
}

/// Splits an address into its host and port. A host such as `${env:IP}` is kept as text, so equal references clash.
fn split_host_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

impl<'a> Ports<'a> {
    fn add_own_metrics(&mut self, root: &'a YamlNode) {
        let Some(service) = root.get("service") else { return };
        let setting = |name| root.at(&OWN_METRICS).and_then(|metrics| metrics.get(name));
        let mut maps = (1..=OWN_METRICS.len()).filter_map(|length| root.at(&OWN_METRICS[..length]));
        let level = setting("level").and_then(YamlNode::text).unwrap_or_default();
        if level.eq_ignore_ascii_case("none") || level.contains("${") || !maps.all(is_literal_and_enabled) {
            return;
        }
        let Some(readers) = setting("readers") else {
            return self.add(TCP, ("localhost", OWN_METRICS_PORT), service.location, &OWN_METRICS);
        };
        for server in readers.items().iter().filter_map(|reader| reader.at(&["pull", "exporter", "prometheus"])) {
            let [host, port] = ["host", "port"].map(|name| server.get(name).and_then(YamlNode::text));
            if let Some(address) = host.zip(port.and_then(|port| port.parse().ok())) {
                self.add(TCP, address, server.location, &OWN_METRICS);
            }
        }
    }

    fn add(&mut self, transport: &'a str, (host, port): (&'a str, u16), at: SourceRange, path: &[&str]) {
        if port == 0 || ![TCP, UDP].contains(&transport) {
            return;
        }
        let host = match host {
            "0.0.0.0" | "::" | "[::]" => ANY_HOST,
            "localhost" => "127.0.0.1",
            host => host,
        };
        let hosts = self.taken.entry((transport, port)).or_default();
        let name = path.join("::");
        let other = if host == ANY_HOST { hosts.values().next() } else { hosts.get(host).or(hosts.get(ANY_HOST)) };
        if let Some(other) = other {
            let message = format!("{name} and {} both listen on port {port}, so the collector exits", shorten(other));
            self.findings.warning("address_in_use", at, path, message);
        }
        hosts.entry(host).or_insert(name);
    }
}

#[cfg(test)]
mod tests {
    use crate::check::{Severity, SourceFile, check};

    /// Returns the clashes in a file whose receivers `otlp` and `otlp/b` have these protocols.
    fn clashes([first, second]: [&str; 2], more: &str) -> Vec<String> {
        let text = format!(
            "receivers: {{otlp: {{protocols: {{{first}}}}}, otlp/b: {{protocols: {{{second}}}}}, otlp/unused: \
             {{protocols: {{http: }}}}}}\n{more}\n\
             service::pipelines::logs: {{receivers: [otlp, otlp/b, statsd], exporters: [prometheus]}}"
        );
        let findings = check(&[SourceFile { name: "", body: text.as_bytes() }]).findings.into_iter();
        findings.filter(|finding| finding.rule == "address_in_use").map(|finding| finding.message).collect()
    }

    fn clash_count(addresses: [&str; 2]) -> usize {
        let [first, second] = addresses.map(|address| format!("grpc: {{endpoint: '{address}'}}"));
        clashes([&first, &second], "").len()
    }

    /// Returns the severity of the finding about an address of the receiver with this ID. `@` stands for the address.
    fn address_severity(id: &str, settings: &str, address: &str) -> Option<Severity> {
        let settings = settings.replace('@', &format!("endpoint: '{address}'"));
        let text = format!("receivers::{id}: {settings}\nservice::pipelines::logs::receivers: [otlp, fluent_forward]");
        let findings = check(&[SourceFile { name: "", body: text.as_bytes() }]).findings;
        findings.into_iter().find(|finding| finding.rule == "invalid_address").map(|finding| finding.severity)
    }

    #[test]
    fn an_address_is_an_error_only_if_no_host_can_listen_on_it() {
        let refused = "http://a:1 http://${env:A}:1 unix:///a a 4317 [::1] ::1:1 a:65536 a:-1 a:1/v1 ${env:A}:99999";
        let accepted = ":1 a:0 [::]:65535 ${env:A} ${env:A:-http://a} a:${ampora:label.a:-b} $A a:$B [REDACTED] ";
        for (addresses, expected) in
            [(refused, Some(Severity::Error)), ("a:http a: /run/a", Some(Severity::Warning)), (accepted, None)]
        {
            for address in addresses.split(' ') {
                assert_eq!(address_severity("otlp", "{protocols: {grpc: {@}}}", address), expected, "{address}");
            }
        }
    }

    #[test]
    fn the_address_of_a_socket_or_of_an_idle_listener_has_any_form() {
        for more in ["transport: unix", "transport: '${env:A}'", "enabled: false"] {
            let settings = format!("{{protocols: {{grpc: {{@, {more}}}}}}}");
            assert_eq!(address_severity("otlp", &settings, "a"), None, "{more}");
        }
        assert_eq!(address_severity("otlp/unused", "{protocols: {grpc: {@}}}", "a"), None);
        assert_eq!(address_severity("fluent_forward", "{@}", "unix:///a"), None);
        assert_eq!(address_severity("fluent_forward", "{@}", "tcp://a:1"), Some(Severity::Error));
    }

    #[test]
    fn addresses_clash_if_they_overlap() {
        for pair in [["localhost:1", "127.0.0.1:1"], ["a:1", ":1"], ["[::]:1", "a:1"], ["${env:IP}:1", "${env:IP}:1"]] {
            assert_eq!(clash_count(pair), 1, "{pair:?}");
        }
        for pair in [["a:1", "a:2"], ["a:1", "b:1"], ["a:0", "a:0"], ["${env:A}:1", "${env:B}:1"], ["${A}", ":4317"]] {
            assert_eq!(clash_count(pair), 0, "{pair:?}");
        }
    }

    #[test]
    fn default_ports_clash_unless_the_listener_is_off_or_unknown() {
        let expected = "receivers::otlp/b::protocols::http and receivers::otlp::protocols::http both listen on port \
                        4318, so the collector exits";
        assert_eq!(clashes(["http: ", "http: {endpoint: 'localhost:4318'}"], ""), [expected]);
        for second in ["grpc: ", "http: {enabled: false}", "http: '${file:a}'"] {
            assert_eq!(clashes(["http: ", second], ""), [""; 0], "{second}");
        }
    }

    #[test]
    fn other_components_and_the_own_metrics_take_ports_too() {
        let reader =
            "service::telemetry::metrics::readers: [{pull: {exporter: {prometheus: {host: '::', port: 4318}}}}]";
        for (more, expected) in [
            ("receivers::statsd: {endpoint: ':4318'}", 0),
            ("receivers::statsd: {endpoint: ':4318', transport: tcp}", 1),
            ("exporters::prometheus: {endpoint: ':8888'}", 1),
            ("exporters::prometheus: {endpoint: ':8888'}\nservice::telemetry::metrics::level: none", 0),
            ("extensions::health_check: {endpoint: ':4317'}\nservice::extensions: [health_check]", 1),
            (reader, 1),
        ] {
            assert_eq!(clashes(["http: ", "grpc: "], more).len(), expected, "{more}");
        }
    }
}
