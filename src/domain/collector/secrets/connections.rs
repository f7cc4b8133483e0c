//! Decides whether a component may hold a secret that is restricted to certain `hosts`. The rules refuse whatever they
//! cannot confirm.

use std::sync::LazyLock;

use regex::Regex;

use super::holders::{Component, is_encoded};
use crate::check::walk;
use crate::endpoints::settings::{
    Role, TLS_SCHEMES, ends_with_word, has_tls_by_default, is_discovery, is_false, may_hold_more_addresses,
    may_start_with_reference, weakens_tls,
};
use crate::references::{self, ValueKind};
use crate::template::Place;
use crate::tree::{SourceRange, YamlNode};

/// The last words of the settings that are never a map, so that a reference in their place cannot add an address.
const SCALAR_WORDS: [&str; 11] =
    ["compression", "directory", "file", "id", "key", "password", "pem", "secret", "timeout", "token", "username"];

/// An address whose host and port are written out.
static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) ^ (?: dns:/// | (?<scheme> [a-z0-9]+ ) :// )?
        (?<address> (?<host> [a-z0-9._-]+ | \[ [0-9a-f:.]+ \] ) (?: : [0-9]+ )? ) (?<path> [/?] .* )? $";
    Regex::new(pattern).expect("the pattern is valid")
});

/// The reason why a component may not hold a secret that has `hosts`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostProblem {
    /// An endpoint or proxy has this host, which is not allowed.
    #[error("{0} is not one of the secret's hosts")]
    OtherHost(String),
    /// A reference or service discovery may decide where the component connects.
    #[error("this setting may decide where it connects, and is not written out")]
    NotWrittenOut,
    /// A connection has no TLS, or does not verify the server.
    #[error("it does not verify its server with TLS: use https, or set tls::insecure to false")]
    Unverified,
    /// The component states no endpoint, so it passes the secret on or connects to a default.
    #[error("it names no endpoint")]
    NoEndpoint,
}

#[derive(Debug)]
struct HostUse {
    host: String,
    /// The host with its port, if it has one.
    address: String,
    place: Place,
}

/// The connections of one component.
#[derive(Debug, Default)]
pub(super) struct Connections {
    /// The host of each endpoint and proxy.
    hosts: Vec<HostUse>,
    /// The first problem that applies whichever hosts are allowed.
    flaw: Option<(Place, HostProblem)>,
    /// The labels in endpoints and proxies.
    pub(super) labels: Vec<(String, Place)>,
}

impl Connections {
    pub(super) fn of(component: &Component<'_>, place: &impl Fn(SourceRange) -> Place) -> Self {
        let type_name = component.id.split('/').next().unwrap_or_default();
        let asks_for_tls = component.settings.at(&["tls", "insecure"]).is_some_and(is_false);
        let has_tls = asks_for_tls || has_tls_by_default(component.section, type_name);
        let mut found = Self::default();
        let mut has_endpoint = false;
        walk(component.settings, &mut Vec::new(), &mut |written_path, node| {
            let path: Vec<_> =
                written_path.iter().flat_map(|key| key.split("::")).map(str::to_ascii_lowercase).collect();
            let key = path.last().map_or("", String::as_str);
            let role = Role::of(&path);
            let is_endpoint = role == Role::Endpoint;
            let is_address = is_endpoint || matches!(role, Role::Name | Role::Proxy);
            let address = node.text().filter(|text| is_address && !text.is_empty() && !node.is_null());
            let flaw = match address {
                _ if is_encoded(node) => Some(HostProblem::NotWrittenOut),
                Some(address) => {
                    let flaw = found.add(address, place(node.location), is_endpoint.then_some(has_tls));
                    let has_more = may_hold_more_addresses(component.settings, written_path);
                    flaw.or(has_more.then_some(HostProblem::NotWrittenOut))
                }
                None if path.iter().rev().nth(1).is_some_and(|parent| parent == "headers") => None,
                None if role == Role::AddressPart => found.add_part(node, &place(node.location)),
                None => flaw_of_setting(key, node),
            };
            has_endpoint |= is_endpoint && address.is_some();
            found.flaw = found.flaw.take().or_else(|| flaw.map(|flaw| (place(node.location), flaw)));
        });
        let is_authenticator =
            component.section == "extensions" && (type_name.contains("auth") || type_name == "headers_setter");
        if component.section == "resource" || !(has_endpoint || is_authenticator) {
            found.flaw.get_or_insert((place(component.location), HostProblem::NoEndpoint));
        }
        found
    }

    /// Records an address and returns its flaw. `has_tls` tells whether an endpoint without a scheme has TLS, and is
    /// `None` for a proxy or a name.
    fn add(&mut self, address: &str, place: Place, has_tls: Option<bool>) -> Option<HostProblem> {
        self.add_labels(address, &place);
        let address = address.to_ascii_lowercase();
        // Without a scheme, gRPC may take the text before a slash for the name of a resolver.
        let parts =
            ADDRESS.captures(&address).filter(|parts| parts.name("scheme").is_some() || parts.name("path").is_none());
        let Some(parts) = parts else { return Some(HostProblem::NotWrittenOut) };
        self.hosts.push(HostUse { host: parts["host"].to_owned(), address: parts["address"].to_owned(), place });
        let is_verified = parts.name("scheme").map_or(has_tls?, |scheme| TLS_SCHEMES.contains(&scheme.as_str()));
        (!is_verified).then_some(HostProblem::Unverified)
    }

    /// Records a setting from which an address is built, and returns its flaw. A plain word is safe, because it cannot
    /// change the domain of the address.
    fn add_part(&mut self, node: &YamlNode, place: &Place) -> Option<HostProblem> {
        let text = node.text().unwrap_or_default();
        self.add_labels(text, place);
        (!text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')).then_some(HostProblem::NotWrittenOut)
    }

    fn add_labels(&mut self, text: &str, place: &Place) {
        let labels = references::scan(text).filter(|reference| reference.kind == ValueKind::Label);
        self.labels.extend(labels.map(|label| (label.name.to_owned(), place.clone())));
    }

    /// Returns the first reason why the component may not hold a secret that has these hosts.
    pub(super) fn problem(&self, allowed: &[impl AsRef<str>]) -> Option<(Place, HostProblem)> {
        let is_allowed = |text: &str| allowed.iter().any(|host| host.as_ref().eq_ignore_ascii_case(text));
        let other = self.hosts.iter().find(|HostUse { host, address, .. }| !is_allowed(host) && !is_allowed(address));
        let other = other.map(|other| (other.place.clone(), HostProblem::OtherHost(other.address.clone())));
        other.or_else(|| self.flaw.clone())
    }
}

/// Returns the problem with a setting that is not an address, if there is one.
fn flaw_of_setting(key: &str, node: &YamlNode) -> Option<HostProblem> {
    let may_be_map = node.text().is_some_and(may_start_with_reference);
    if node.is_null() {
        None
    } else if weakens_tls(key) {
        (!is_false(node)).then_some(HostProblem::Unverified)
    } else {
        let discovers = is_discovery(key);
        let is_unknown_authenticator = key == "authenticator" && node.text().is_some_and(|text| text.contains("${"));
        let is_unknown = discovers || is_unknown_authenticator || (may_be_map && !ends_with_word(key, &SCALAR_WORDS));
        is_unknown.then_some(HostProblem::NotWrittenOut)
    }
}
