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
/// Matches an address, a URL or a gRPC target, after each character of its references has been replaced with `$`.
static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) ^ (?: (?i: dns | passthrough ) :// [^/]* / | (?<scheme> [A-Za-z0-9+.$-]+ ) :// )?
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

/// The parts of an address or URL. `${…}` references are kept, but anything in them that could be a credential is
/// removed.
pub(crate) struct Address {
    /// The scheme in lower case, unless it is missing or names a gRPC resolver, such as `dns`.
    pub(crate) scheme: Option<String>,
    pub(crate) host: String,
    pub(crate) port: Option<String>,
    /// Whether the scheme, the credentials or the port contain a reference, whose value could change the host.
    pub(crate) may_name_other_host: bool,
}

impl Address {
    /// Parses an address or URL; `None` if it names no host.
    ///
    /// `default_port` applies if neither the address nor its scheme gives a port, and the host does not end in a
    /// reference, which could include a port.
    pub(crate) fn parse(endpoint: &str, default_port: Option<&str>) -> Option<Self> {
        let endpoint = endpoint.trim();
        // The separators within a reference are not those of the address.
        let masked = REFERENCE.replace_all(endpoint, |found: &Captures<'_>| "$".repeat(found[0].len()));
        let parts = ADDRESS.captures(&masked)?;
        let sanitized = |name| parts.name(name).map(|part| sanitize_references(&endpoint[part.range()]));
        let host = sanitized("host")?;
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
            port: sanitized("port").or(implied_port.map(str::to_owned)),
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

/// Returns the DNS server in a gRPC target of the form `dns://SERVER/NAME`.
pub(crate) fn resolver(endpoint: &str) -> Option<String> {
    let (scheme, rest) = endpoint.trim().split_once("://")?;
    if scheme.eq_ignore_ascii_case("dns") { host_and_port(rest.split_once('/')?.0, None) } else { None }
}

/// Removes possible credentials from each reference. Only the name of a variable, and the host and port of its default,
/// are kept.
fn sanitize_references(text: &str) -> String {
    let sanitized = REFERENCE.replace_all(text, |found: &Captures<'_>| {
        let Some(variable) = VARIABLE.captures(&found[1]) else {
            return "${…}".to_owned();
        };
        match variable.name("default").and_then(|default| host_and_port(default.as_str(), None)) {
            Some(default) => format!("${{{}:-{default}}}", &variable["name"]),
            None => format!("${{{}}}", &variable["name"]),
        }
    });
    sanitized.into_owned()
}
