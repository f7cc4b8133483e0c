//! Reads from a component's settings where it connects or listens, and whether it uses and verifies TLS.
//!
//! Flow, approval, policies, the configuration check and the allowed hosts of secrets all rely on this module.

pub(crate) mod settings;
#[cfg(test)]
mod tests;
mod vendors;

use std::net::IpAddr;

use self::settings::{LOCAL_EXPORTERS, Role, TLS_SCHEMES};
use self::vendors::Vendor;
use crate::address::{Address, resolver};
use crate::check::walk;
use crate::components::ComponentKind;
use crate::tree::{SourceRange, YamlNode};

/// The suffixes of the keys of maps whose entries describe data. A key such as `host` names no endpoint there.
const DATA_MAPS: [&str; 6] = ["attributes", "attrs", "labels", "metadata", "tags", "_mapping"];

/// The keys of maps that can hold an address or TLS settings. If a reference replaces such a map, the endpoint is
/// unknown.
const CONNECTION_MAPS: &str = "api api_tls auth client connection dns domain_settings grpc http ingest_tls k8s log logs \
    metric metrics otlp profiles protocol resolver s3uploader static tls trace traces";

/// The schemes after which an exporter's URL names the host that it dials. Any other may select a resolver of gRPC.
const HOST_SCHEMES: &str = "amqp amqps clickhouse http https pulsar pulsar+ssl tcp udp ws wss";

/// The protection of a connection, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Security {
    /// The connection has no TLS.
    Plaintext,
    /// The settings do not say whether TLS is used, or that depends on a reference.
    Unknown,
    /// The connection has TLS, but accepts any certificate.
    Unverified,
    /// The connection has TLS, and the certificate is verified.
    Verified,
}

/// An address at which a component connects or listens. Proxies and explicitly named DNS servers are endpoints too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The host, which may have references. It is empty if the address is not known.
    pub host: String,
    /// The port, if it is known.
    pub port: Option<u16>,
    /// Whether the address is certainly on the collector's own host.
    pub is_loopback: bool,
    pub security: Security,
    /// The position of the address.
    pub(crate) location: SourceRange,
    /// The setting that decides `security`, with its keys within the component.
    pub(crate) cause: (Vec<String>, SourceRange),
}

/// A setting and its keys within its component.
type Setting<'a> = (Vec<&'a str>, &'a YamlNode);

/// The settings of one component that concern its connections.
struct Reader<'a> {
    kind: ComponentKind,
    type_name: &'a str,
    vendor: Option<&'a Vendor>,
    settings: &'a YamlNode,
    /// The settings that switch TLS or its verification off, or may do so.
    switches: Vec<Setting<'a>>,
}

/// Returns the endpoints of a component. An exporter that sends one of its `signals` to an address which its settings
/// do not state has an endpoint with an empty host. So has one without `signals` that states no address at all.
pub(crate) fn of(kind: ComponentKind, type_name: &str, settings: &YamlNode, signals: &[&str]) -> Vec<Endpoint> {
    let is_exporter = kind == ComponentKind::Exporter;
    if is_exporter && LOCAL_EXPORTERS.contains(&type_name) {
        return Vec::new();
    }
    let vendor = if is_exporter { Vendor::of_exporter(type_name) } else { None };
    let vendor = vendor.as_ref();
    let mut reader = Reader { kind, type_name, vendor, settings, switches: Vec::new() };
    let mut addresses = Vec::new();
    let mut proxies = Vec::new();
    let mut unknown_address_at = None;
    walk(settings, &mut Vec::new(), &mut |path, node| {
        if node.is_null() {
            return;
        }
        let lower: Vec<_> = path.iter().map(|key| key.to_ascii_lowercase()).collect();
        let Some((key, parents)) = lower.split_last() else { return };
        if parents.iter().any(|key| key == "headers" || DATA_MAPS.iter().any(|ending| key.ends_with(ending))) {
            return;
        }
        let is_hidden_map = node.text().is_some_and(|text| text.contains("${"))
            && CONNECTION_MAPS.split_whitespace().any(|map_key| map_key == key);
        let is_discovery = is_exporter && key != "k8s" && settings::is_discovery(key);
        // The address within a connection string overrides `endpoint`.
        let is_embedded = is_exporter && key == "connection_string";
        unknown_address_at = unknown_address_at.or((is_hidden_map || is_discovery || is_embedded).then_some(node));
        match Role::of(&lower) {
            _ if node.text().is_none_or(str::is_empty) => {}
            _ if vendor.is_some_and(|vendor| vendor.is_no_address(path)) => {}
            _ if settings::weakens_tls(key) && !settings::is_false(node) => reader.switches.push((path.to_vec(), node)),
            Role::Proxy => proxies.push((path.to_vec(), node)),
            Role::Endpoint => addresses.push((path.to_vec(), node)),
            Role::Name | Role::AddressPart | Role::Other => {
                addresses.extend(settings::is_destination(path).then(|| (path.to_vec(), node)));
            }
        }
    });
    let mut found: Vec<_> =
        addresses.iter().map(|setting| reader.endpoint(setting, setting.1.text().unwrap_or_default())).collect();
    if let Some((address, node)) = vendor.and_then(|vendor| vendor.address(settings)) {
        found.push(reader.endpoint(&(Vec::new(), node), &address));
    } else if is_exporter {
        let stated = signals.iter().map(|signal| settings::addresses(type_name, settings, signal));
        match stated.min_by_key(Vec::len).as_deref() {
            Some([]) => unknown_address_at = unknown_address_at.or(Some(settings)),
            Some([Some(default)]) if found.is_empty() => found.push(reader.endpoint(&(Vec::new(), settings), default)),
            None if found.is_empty() => unknown_address_at = unknown_address_at.or(Some(settings)),
            Some(_) | None => {}
        }
    }
    // A proxy passes TLS through, so it gets the security of the component's weakest connection.
    let security = found.iter().map(|endpoint| endpoint.security).min().unwrap_or(Security::Unknown);
    let resolvers = addresses.iter().filter_map(|setting| Some((setting, resolver(setting.1.text()?)?)));
    let proxies = proxies.iter().filter_map(|setting| Some((setting, setting.1.text()?.to_owned())));
    found.extend(
        proxies.chain(resolvers).map(|(setting, address)| Endpoint { security, ..reader.endpoint(setting, &address) }),
    );
    found.extend(unknown_address_at.map(|node| Endpoint::unknown(&(Vec::new(), node))));
    found
}

/// Returns the endpoints to which the settings of `service::telemetry` push a collector's own logs, metrics and traces.
pub(crate) fn of_own_telemetry(settings: &YamlNode) -> Vec<Endpoint> {
    const KEYS_ABOVE_EXPORTER: [&str; 9] =
        ["logs", "metrics", "traces", "processors", "readers", "batch", "simple", "periodic", "exporter"];
    let mut found = Vec::new();
    walk(settings, &mut Vec::new(), &mut |path, node| {
        let hides_exporter = node.text().is_some_and(|text| text.contains("${"))
            && path.iter().all(|key| KEYS_ABOVE_EXPORTER.contains(key));
        if hides_exporter || matches!(path, [.., "exporter", key] if !["console", "prometheus"].contains(key)) {
            found.extend(of(ComponentKind::Exporter, "otlphttp", node, &["logs"]));
        }
    });
    found
}

impl Endpoint {
    /// Returns `true` if the settings state the whole host.
    #[must_use]
    pub fn has_known_host(&self) -> bool {
        !self.host.is_empty() && !self.host.contains('$')
    }

    fn unknown(setting: &Setting<'_>) -> Self {
        let location = setting.1.location;
        let security = Security::Unknown;
        Self { host: String::new(), port: None, is_loopback: false, security, location, cause: cause(setting) }
    }
}

fn cause((path, node): &Setting<'_>) -> (Vec<String>, SourceRange) {
    (path.iter().map(|key| (*key).to_owned()).collect(), node.location)
}

impl Reader<'_> {
    fn endpoint(&self, setting: &Setting<'_>, text: &str) -> Endpoint {
        let unknown = Endpoint::unknown(setting);
        let is_exporter = self.kind == ComponentKind::Exporter;
        if settings::may_hold_more_addresses(self.settings, &setting.0) {
            return unknown;
        }
        if text.starts_with("unix:/") {
            return Endpoint {
                host: "localhost".to_owned(),
                is_loopback: true,
                security: Security::Plaintext,
                ..unknown
            };
        }
        let port = if is_exporter { settings::default_port(self.type_name, self.settings, &setting.0) } else { None };
        let wildcard_address = text.starts_with(':').then(|| format!("0.0.0.0{text}"));
        let Some(address) = Address::parse(wildcard_address.as_deref().unwrap_or(text), port) else { return unknown };
        let is_unknown_scheme = |scheme: &str| !HOST_SCHEMES.split(' ').any(|known| known == scheme);
        if is_exporter && address.scheme.as_deref().is_some_and(is_unknown_scheme) {
            return unknown;
        }
        let (security, switch) = self.security(&setting.0, &address);
        let host = if address.may_name_other_host { "${…}" } else { address.host.trim_matches(['[', ']']) };
        // A client that dials the unspecified address reaches its own host.
        let is_local = |ip: IpAddr| ip.is_loopback() || is_exporter && ip.is_unspecified();
        Endpoint {
            is_loopback: host == "localhost" || host.parse().is_ok_and(is_local),
            host: host.to_owned(),
            port: address.port.and_then(|port| port.parse().ok()),
            security,
            cause: cause(switch.unwrap_or(setting)),
            ..unknown
        }
    }

    /// Returns the security of the address at `path`, and the setting that weakens it, such as `tls::insecure`.
    fn security(&self, path: &[&str], address: &Address) -> (Security, Option<&Setting<'_>>) {
        let scheme = address.scheme.as_deref();
        let is_tls_scheme = scheme.is_some_and(|scheme| TLS_SCHEMES.contains(&scheme));
        let enclosing = (0..path.len()).filter_map(|length| self.settings.at(&path[..length]));
        let mut tls_blocks = enclosing.flat_map(|map| [map.get("tls"), map.at(&["auth", "tls"])]).flatten();
        let is_grpc = settings::has_tls_by_default(self.kind.section(), self.type_name)
            || self.vendor.is_some_and(Vendor::uses_grpc);
        let default_security = match scheme {
            _ if self.settings.get("network").is_some_and(|network| network.text() != Some("tcp")) => {
                Security::Plaintext
            }
            _ if is_tls_scheme => Security::Verified,
            Some("http" | "ws") => Security::Plaintext,
            _ if is_grpc => Security::Verified,
            Some(_) => Security::Unknown,
            // The value of the reference may begin with `http://`.
            None if address.host.starts_with('$') && self.type_name != "kafka" => Security::Unknown,
            None if tls_blocks.any(|tls| !tls.entries().is_empty()) => Security::Verified,
            None if self.type_name == "kafka" => Security::Plaintext,
            None => Security::Unknown,
        };
        let security_with_switch = |(path, node): &Setting<'_>| {
            let siblings = path.split_last().and_then(|(_, parents)| self.settings.at(parents));
            // The value of a reference may be empty.
            let mut authorities = ["ca_file", "ca_pem"]
                .into_iter()
                .filter_map(|key| siblings?.get(key).filter(|node| !node.is_null())?.text());
            let has_authority = authorities.any(|text| !text.is_empty() && !text.starts_with('$'));
            match path.last() {
                // The scheme `https` and a certificate authority both override `insecure`.
                Some(&"insecure") if is_tls_scheme || has_authority => Security::Verified,
                _ if node.text().is_some_and(|text| text.contains("${")) => Security::Unknown,
                Some(&("insecure" | "use_insecure" | "disable_ssl")) => Security::Plaintext,
                Some(_) | None => Security::Unverified,
            }
        };
        let by_switch = self.switches.iter().map(|switch| (security_with_switch(switch), Some(switch)));
        let weakest = by_switch.min_by_key(|(security, _)| *security);
        weakest.filter(|(security, _)| *security <= default_security).unwrap_or((default_security, None))
    }
}
