//! Recognizes, by their names, the settings that decide where a component connects, and whether it uses TLS.

use crate::address::host_and_port;
use crate::references;
use crate::tree::{YamlNode, YamlValue};

/// The exporters that send nothing over the network. `prometheus` listens at its endpoint.
pub(crate) const LOCAL_EXPORTERS: [&str; 5] = ["debug", "file", "logging", "nop", "prometheus"];
/// The settings that hold the destinations of an exporter, each with its default port.
const ADDRESS_SETTINGS: [(&[&str], Option<&str>); 11] = [
    (&["endpoint"], None),
    (&["http", "endpoint"], None),
    (&["s3uploader", "endpoint"], None),
    (&["endpoints"], None),
    (&["url"], None),
    (&["api_url"], None),
    (&["ingest_url"], None),
    (&["brokers"], Some("9092")),
    (&["resolver", "static", "hostnames"], Some("4317")),
    (&["resolver", "dns", "hostname"], Some("4317")),
    (&["resolver", "k8s", "service"], Some("4317")),
];
/// The last words of the settings that hold an address, in the singular.
const ADDRESS_WORDS: [&str; 14] = [
    "addr", "address", "broker", "domain", "dsn", "endpoint", "host", "hostname", "node", "server", "site", "target",
    "uri", "url",
];
/// The last words of the settings from which a component builds an address.
const ADDRESS_PART_WORDS: [&str; 4] = ["cloudid", "realm", "region", "subdomain"];
/// The settings that name a host to which the component does not connect.
const NAME_KEYS: [&str; 3] = ["authority", "server_name", "server_name_override"];
/// The settings that hold the address of a proxy.
const PROXY_KEYS: [&str; 3] = ["proxy", "proxy_address", "proxy_url"];
/// The suffixes of the keys that configure service discovery, with which a component finds addresses while it runs.
const DISCOVERY_ENDINGS: [&str; 6] =
    ["_sd_configs", "aws_cloud_map", "k8s", "relabel_configs", "scrape_config_files", "watch_observers"];
/// The exporters that use TLS for an address without a scheme, unless that is switched off.
const GRPC_EXPORTERS: [&str; 5] = ["load_balancing", "loadbalancing", "otelarrow", "otlp", "otlp_grpc"];
/// The schemes that mean TLS.
pub(crate) const TLS_SCHEMES: [&str; 2] = ["https", "wss"];

/// The meaning of a setting for the connections of its component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It holds an address at which the component connects or listens.
    Endpoint,
    /// It holds the address of a proxy.
    Proxy,
    /// It holds a server name for TLS or for the `Host` header, not an address to connect to.
    Name,
    /// The component builds an address from it.
    AddressPart,
    Other,
}

impl Role {
    /// Classifies the setting at a path of keys in lower case.
    pub(crate) fn of(path: &[impl AsRef<str>]) -> Self {
        let mut keys = path.iter().rev().map(AsRef::as_ref);
        match (keys.next().unwrap_or_default(), keys.next()) {
            ("host", Some("headers")) => Self::Name,
            (_, Some("headers")) => Self::Other,
            // A limit such as `max_idle_conns_per_host`.
            (key, _) if key.ends_with("_per_host") => Self::Other,
            (key, _) if NAME_KEYS.contains(&key) => Self::Name,
            (key, _) if PROXY_KEYS.contains(&key) => Self::Proxy,
            (key, _) if ends_with_word(key, &ADDRESS_WORDS) => Self::Endpoint,
            (key, _) if ends_with_word(key, &ADDRESS_PART_WORDS) => Self::AddressPart,
            _ => Self::Other,
        }
    }
}

/// Returns whether the setting with this key, or one below it, can decide where a component connects.
pub(crate) fn is_address_setting(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    matches!(Role::of(&[&key]), Role::Endpoint | Role::Proxy | Role::Name) || is_discovery(&key)
}

/// Returns whether the setting at a path holds a destination of an exporter.
pub(super) fn is_destination(path: &[&str]) -> bool {
    ADDRESS_SETTINGS.iter().any(|(known, _)| *known == path)
}

/// Returns whether the setting at a path is a text in place of a list, and may hold more addresses than the first. The
/// collector splits such a text at each comma, even in the path of a URL or in the value of a reference.
pub(crate) fn may_hold_more_addresses(settings: &YamlNode, path: &[&str]) -> bool {
    let Some(key) = path.last().map(|key| key.to_ascii_lowercase()) else { return false };
    let expects_list = key.ends_with('s') && !key.ends_with("address");
    let may_be_split = |text: &str| text.contains(',') || (text.contains("${") && text.contains(['/', '?', '#']));
    expects_list && settings.at(path).and_then(YamlNode::text).is_some_and(may_be_split)
}

/// Returns whether a component finds addresses while it runs if it has the setting with this key.
pub(crate) fn is_discovery(key: &str) -> bool {
    DISCOVERY_ENDINGS.iter().any(|ending| key.ends_with(ending))
}

/// Returns whether the setting with this key switches TLS or its verification off, unless it is false.
pub(crate) fn weakens_tls(key: &str) -> bool {
    key.contains("insecure") || key.contains("skip_verify") || ["disable_ssl", "no_verify_ssl"].contains(&key)
}

/// Returns whether a component uses TLS for an address without a scheme, unless a setting [weakens](weakens_tls) it.
pub(crate) fn has_tls_by_default(section: &str, kind: &str) -> bool {
    section == "exporters" && GRPC_EXPORTERS.contains(&kind)
}

/// Returns the port that an exporter of the type `kind` uses if its address at `path` has no port.
pub(super) fn default_port<'a>(kind: &str, settings: &'a YamlNode, path: &[&str]) -> Option<&'a str> {
    let port_path = [&["port"][..], &["resolver", "dns", "port"]].into_iter().find(|path| settings.has(path));
    let of_setting = ADDRESS_SETTINGS.iter().find(|(known, _)| *known == path).and_then(|(_, port)| *port);
    let of_grpc = matches!(kind, "otlp" | "otlp_grpc" | "otelarrow").then_some("443");
    port_path.and_then(|path| settings.at(path)?.text()).or(of_setting).or(of_grpc)
}

/// Returns the addresses to which an exporter of the type `kind` sends a signal; `None` for each that is unreadable.
pub(crate) fn addresses(kind: &str, settings: &YamlNode, signal: &str) -> Vec<Option<String>> {
    let setting = |path: &[&str]| settings.at(path).filter(|node| !node.is_null() && node.text() != Some(""));
    let of_signal = setting(&[&format!("{signal}_endpoint")]).or_else(|| setting(&[signal, "endpoint"]));
    let mut found = Vec::new();
    for (path, _) in ADDRESS_SETTINGS {
        let preferred = if path == ["endpoint"] { of_signal } else { None };
        let Some(node) = preferred.or_else(|| setting(path)) else { continue };
        if may_hold_more_addresses(settings, path) {
            found.push(None);
            continue;
        }
        let items = if let YamlValue::List(items) = &node.value { items } else { std::slice::from_ref(node) };
        found.extend(items.iter().map(|item| host_and_port(item.text()?, default_port(kind, settings, path))));
    }
    if found.is_empty() && kind == "kafka" && settings.text().is_none_or(|text| !text.contains('$')) {
        found.push(Some("localhost:9092".to_owned()));
    }
    found
}

/// Returns whether a text can begin with a reference of the collector. References to labels and secrets before it are
/// skipped, because their values may be empty.
pub(crate) fn may_start_with_reference(text: &str) -> bool {
    let mut end = 0;
    for value in references::scan(text) {
        if value.range.start != end {
            break;
        } else if value.default.is_some_and(|default| default.contains("${")) {
            return true;
        }
        end = value.range.end;
    }
    text[end..].starts_with("${")
}

pub(crate) fn is_false(node: &YamlNode) -> bool {
    node.text().is_some_and(|text| text.eq_ignore_ascii_case("false"))
}

/// Returns whether the last word of a key is one of `words`, or its plural.
pub(crate) fn ends_with_word(key: &str, words: &[&str]) -> bool {
    let last = key.rsplit('_').next().unwrap_or(key);
    words.iter().any(|word| last.strip_prefix(word).is_some_and(|ending| ["", "s", "es"].contains(&ending)))
}
