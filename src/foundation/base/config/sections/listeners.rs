//! `admin.*`, `peer.*` and `metrics.*`, and the settings that all listeners share.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use ipnet::IpNet;
use url::Url;

use super::Auth;
use crate::config::{
    key::section,
    raw::RawValue,
    syntax::{Syntax, address, choice, flag, host_and_port, list, parsed, path},
};

/// Maximum number of networks in `trusted_proxies`. The list is scanned for every connection.
const TRUSTED_PROXIES_MAX: usize = 256;

/// Maximum number of names in `admin.hosts`.
const HOSTS_MAX: usize = 256;

section! {
    /// The TLS files of a listener.
    TlsSection {
        /// Certificate chain of this listener, PEM.
        cert_file: Option<PathBuf> => path().optional();
        /// Private key of this listener, PEM.
        key_file: Option<PathBuf> => path().optional();
        /// CA certificates, PEM. If set, clients must present a certificate.
        client_ca_file: Option<PathBuf> => path().optional();
    }
}

impl TlsSection {
    /// Returns whether a certificate is configured.
    pub const fn is_configured(&self) -> bool {
        self.cert_file.is_some()
    }
}

section! {
    /// The admin listener.
    AdminSection {
        /// Address of the REST API, `/health/*` and `/metrics`. A non-loopback address requires TLS or
        /// `admin.insecure: true`.
        listen: SocketAddr = loopback(4321) => address();
        /// Allows the admin listener on a network without TLS. Tokens are then sent unencrypted.
        insecure: bool => flag();
        /// TLS settings.
        tls: TlsSection => TlsSection::keys();
        /// Networks whose `X-Forwarded-For` or PROXY header names the client for limits, logs and audit.
        trusted_proxies: Vec<IpNet> => networks();
        /// Host names accepted without TLS, such as `ampora.example.com` behind a proxy. IP addresses, `localhost` and
        /// the node's name are always accepted; other names get status 421.
        hosts: Vec<String> => list("names", HOSTS_MAX, parse_host_name);
        /// The address of the dashboard in login links, such as `https://ampora.example.com`. Its name need not be in
        /// `admin.hosts`.
        public_url: Option<String> => parsed("URL", parse_public_url).or("the address of the request");
        /// Lets `admin.trusted_proxies` name the user in `X-Forwarded-User` and the role in `X-Forwarded-Role`. They
        /// must replace both headers in every request.
        proxy_auth: bool => flag();
    }
}

section! {
    /// The listener for other nodes.
    PeerSection {
        /// Address for connections from other nodes. The listener stays closed until a join token is issued or used.
        listen: SocketAddr = loopback(4322) => address();
        /// Address that other nodes connect to. With a wildcard listen address, the default is the local address from
        /// which this node reaches the cluster.
        advertise: Option<String> => host_and_port().or("the listener's address");
    }
}

section! {
    /// Metrics, and an optional separate listener for `/metrics` and `/health/*`.
    MetricsSection {
        /// With `token`, scrapers must send an API token of any role: `Authorization: Bearer amp_…`.
        auth: Auth = Auth::Open => choice();
        /// Moves `/metrics` and `/health/*` to a listener of their own. A non-loopback address requires
        /// `metrics.insecure: true`.
        listen: Option<SocketAddr> => address().optional();
        /// Allows the metrics listener on a network, although it requires no token.
        insecure: bool => flag();
    }
}

pub(super) const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

pub(super) fn networks() -> Syntax<Vec<IpNet>> {
    list("networks", TRUSTED_PROXIES_MAX, |raw| {
        let text = raw.text()?;
        parse_network(text).ok_or_else(|| format!("expected a network such as 10.0.0.0/8, found `{text}`"))
    })
}

/// Parses a network or a single address. Unlike the parser of `IpNet`, it rejects ambiguous addresses such as
/// `010.0.0.0`.
fn parse_network(text: &str) -> Option<IpNet> {
    match text.split_once('/') {
        Some((address, bits)) => IpNet::new(address.parse().ok()?, bits.parse().ok()?).ok(),
        None => text.parse::<IpAddr>().ok().map(IpNet::from),
    }
}

fn parse_host_name(raw: &RawValue) -> Result<String, String> {
    let name = raw.text()?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    if name.len() > 253 || !name.bytes().all(is_allowed) {
        return Err(format!("expected names such as ampora.example.com, without scheme and port, found `{name}`"));
    }
    Ok(name.to_owned())
}

/// Parses the public URL of a listener, and returns it without a trailing slash.
pub(super) fn parse_public_url(raw: &RawValue) -> Result<String, String> {
    parse_origin(raw, "https://ampora.example.com").map(|url| url.origin().ascii_serialization())
}

/// Parses an HTTP or HTTPS URL without a path. The error shows `example` instead of the text, which may contain a
/// password.
pub(super) fn parse_origin(raw: &RawValue, example: &str) -> Result<Url, String> {
    let is_origin = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && url.as_str() == url.origin().ascii_serialization() + "/"
    };
    let url = Url::parse(raw.text()?).ok().filter(is_origin);
    url.ok_or_else(|| format!("expected a URL without a path, such as {example}"))
}
