//! Reads the network addresses in the settings of components.

use std::sync::LazyLock;

use regex::{Captures, Regex};

/// A reference, such as `${env:HOST}`.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$\{([^}]*)\}").expect("the pattern is valid"));
/// The content of a reference to a variable of the environment, or to a value that Ampora fills in.
static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(?<name>ampora:[A-Za-z0-9_./-]+|(?:env:)?[A-Za-z0-9_.-]+)(?::-(?<default>.*))?$")
        .expect("the pattern is valid")
});
/// An address, a URL or a target of gRPC, in which each reference is masked with `$`.
static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) ^ (?: (?: dns | passthrough ) :// [^/]* / | (?<scheme> [A-Za-z0-9+.$-]+ ) :// )?
        (?<user> [^/?\#]* @ )?
        (?<host> \[ [0-9A-Fa-f]* : [0-9A-Za-z:.%]{1,64} \] | [^\s:/?\#@\[\]{}]+ )
        (?: : (?<port> [0-9$]+ ) )?
        (?: [/?\#] .* )? $";
    Regex::new(pattern).expect("the pattern is valid")
});

/// Returns the host of an address or URL.
pub(crate) fn host(endpoint: &str) -> &str {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest.trim_start_matches('/'));
    let rest = rest.split(['/', '?']).next().unwrap_or(rest);
    let rest = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    if let Some((address, _)) = rest.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return address;
    }
    rest.rsplit_once(':').map_or(rest, |(host, _)| host)
}

/// The parts of an address or URL. References stay, without whatever could be a credential.
pub(crate) struct Address {
    /// The scheme in lower case, unless it is missing or names a resolver of gRPC.
    pub(crate) scheme: Option<String>,
    pub(crate) host: String,
    pub(crate) port: Option<String>,
    /// Whether the credentials or the port have a reference, whose value could name another host.
    pub(crate) may_name_other_host: bool,
}

impl Address {
    /// Parses an address or URL; `None` if it names no host.
    ///
    /// `default_port` applies if neither the address nor its scheme gives a port, and no reference may hold one.
    pub(crate) fn parse(endpoint: &str, default_port: Option<&str>) -> Option<Self> {
        let endpoint = endpoint.trim();
        // The separators within a reference are not those of the address.
        let masked = REFERENCE.replace_all(endpoint, |found: &Captures<'_>| "$".repeat(found[0].len()));
        let parts = ADDRESS.captures(&masked)?;
        let shown = |name| parts.name(name).map(|part| shown_references(&endpoint[part.range()]));
        let host = shown("host")?;
        let scheme = parts.name("scheme").map(|scheme| scheme.as_str().to_ascii_lowercase());
        let implied_port = match scheme.as_deref() {
            _ if host.ends_with('}') => None,
            Some("http") => Some("80"),
            Some("https") => Some("443"),
            Some(_) | None => default_port.filter(|port| port.parse::<u16>().is_ok()),
        };
        let mut others = ["scheme", "user", "port"].into_iter().filter_map(|name| parts.name(name));
        Some(Self {
            scheme,
            host: if host.contains('$') { host } else { host.to_ascii_lowercase() },
            port: shown("port").or(implied_port.map(str::to_owned)),
            may_name_other_host: others.any(|part| part.as_str().contains('$')),
        })
    }
}

/// Returns an address or URL as `HOST:PORT`, without credentials and path; see [`Address::parse`].
pub(crate) fn host_and_port(endpoint: &str, default_port: Option<&str>) -> Option<String> {
    let Address { host, port, .. } = Address::parse(endpoint, default_port)?;
    Some(match port {
        Some(port) => format!("{host}:{port}"),
        None => host,
    })
}

/// Returns the DNS server that a target of gRPC names.
pub(crate) fn resolver(endpoint: &str) -> Option<String> {
    host_and_port(endpoint.trim().strip_prefix("dns://")?.split_once('/')?.0, None)
}

/// Shortens each reference to what cannot be a credential: the name of a variable, and the address in its default.
fn shown_references(text: &str) -> String {
    let shown = REFERENCE.replace_all(text, |found: &Captures<'_>| {
        let Some(variable) = VARIABLE.captures(&found[1]) else {
            return "${…}".to_owned();
        };
        match variable.name("default").and_then(|default| host_and_port(default.as_str(), None)) {
            Some(default) => format!("${{{}:-{default}}}", &variable["name"]),
            None => format!("${{{}}}", &variable["name"]),
        }
    });
    shown.into_owned()
}
