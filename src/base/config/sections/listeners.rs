//! `admin.*`, `peer.*` and `metrics.*`, and the settings that all listeners share.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use super::{Auth, IpNetwork};
use crate::config::{
    key::{ConfigKey, DisplayValue, KeyStatus},
    raw::RawValue,
};

/// Maximum number of networks in `trusted_proxies`. The list is scanned for every connection.
const TRUSTED_PROXIES_MAX: usize = 256;

/// Maximum number of names in `admin.hosts`.
const HOSTS_MAX: usize = 256;

/// The TLS files of a listener.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TlsSection {
    /// Certificate chain, PEM.
    pub cert_file: Option<PathBuf>,
    /// Private key, PEM.
    pub key_file: Option<PathBuf>,
    /// CA certificates, PEM. If set, clients must present a certificate.
    pub client_ca_file: Option<PathBuf>,
}

impl TlsSection {
    /// Returns whether a certificate is configured.
    pub const fn is_configured(&self) -> bool {
        self.cert_file.is_some()
    }
}

/// The admin listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdminSection {
    /// Address of the listener; port 0 lets the system choose.
    pub listen: SocketAddr,
    /// Allows a non-loopback address without TLS.
    pub insecure: bool,
    /// TLS settings.
    pub tls: TlsSection,
    /// Networks whose forwarding headers are trusted.
    pub trusted_proxies: Vec<IpNetwork>,
    /// Host names accepted in addition to IP addresses and `localhost`.
    pub hosts: Vec<String>,
    /// The URL at which browsers reach the dashboard, without a trailing slash.
    pub public_url: Option<String>,
    /// Whether trusted proxies may set the user and the role in request headers.
    pub proxy_auth: bool,
}

impl Default for AdminSection {
    fn default() -> Self {
        Self {
            listen: loopback(4321),
            insecure: false,
            tls: TlsSection::default(),
            trusted_proxies: Vec::new(),
            hosts: Vec::new(),
            public_url: None,
            proxy_auth: false,
        }
    }
}

/// The peer listener. It stays closed until the node has issued or used a join token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerSection {
    /// Address of the listener; port 0 lets the system choose.
    pub listen: SocketAddr,
    /// The address that other nodes connect to; `None` means the listener's address.
    pub advertise: Option<String>,
}

impl Default for PeerSection {
    fn default() -> Self {
        Self { listen: loopback(4322), advertise: None }
    }
}

/// Metrics, and an optional separate listener for `/metrics` and `/health/*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricsSection {
    /// Whether `/metrics` requires a token.
    pub auth: Auth,
    /// The address of the separate listener. With `None`, the admin listener serves `/metrics` and `/health/*`.
    pub listen: Option<SocketAddr>,
    /// Allows a non-loopback address.
    pub insecure: bool,
}

impl Default for MetricsSection {
    fn default() -> Self {
        Self { auth: Auth::Open, listen: None, insecure: false }
    }
}

pub(super) const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

pub(super) fn parse_networks(raw: &RawValue) -> Result<Vec<IpNetwork>, String> {
    let items = raw.list();
    if items.len() > TRUSTED_PROXIES_MAX {
        return Err(format!("expected at most {TRUSTED_PROXIES_MAX} networks"));
    }
    items.iter().map(|item| item.parse().map_err(|error| format!("{error}"))).collect()
}

fn parse_hosts(raw: &RawValue) -> Result<Vec<String>, String> {
    let names = raw.list();
    if names.len() > HOSTS_MAX {
        return Err(format!("expected at most {HOSTS_MAX} names"));
    }
    let is_name = |name: &String| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
        (1..=253).contains(&name.len()) && name.bytes().all(is_allowed)
    };
    match names.iter().find(|name| !is_name(name)) {
        Some(name) => {
            Err(format!("expected names such as ampora.example.com, without scheme and port, found `{name}`"))
        }
        None => Ok(names),
    }
}

fn parse_public_url(raw: &RawValue) -> Result<String, String> {
    let url = url::Url::parse(raw.text()?).ok();
    let origin = url.and_then(|url| {
        let origin = url.origin().ascii_serialization();
        let is_origin_only = url.as_str().strip_suffix('/') == Some(&origin);
        (is_origin_only && matches!(url.scheme(), "http" | "https")).then_some(origin)
    });
    origin.ok_or_else(|| "expected a URL without a path, such as https://ampora.example.com".to_owned())
}

pub(super) fn display_networks(networks: &[IpNetwork]) -> DisplayValue {
    if networks.is_empty() {
        return DisplayValue::Unset;
    }
    DisplayValue::List(networks.iter().map(ToString::to_string).collect())
}

pub(super) fn display_path(path: Option<&PathBuf>) -> DisplayValue {
    DisplayValue::optional(path, |path| DisplayValue::path(path))
}

pub(super) const ADMIN_KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "admin.listen",
        accepts: "address",
        default: "127.0.0.1:4321",
        description: "Address of the REST API, `/health/*` and `/metrics`. A non-loopback address \
             requires TLS or `admin.insecure: true`.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.socket_address().map(|listen| config.admin.listen = listen),
        get: |config| DisplayValue::text(config.admin.listen),
    },
    ConfigKey {
        name: "admin.insecure",
        accepts: "`true`, `false`",
        default: "false",
        description: "Allows the admin listener on a network without TLS. Tokens are then sent unencrypted.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.flag().map(|insecure| config.admin.insecure = insecure),
        get: |config| DisplayValue::Flag(config.admin.insecure),
    },
    ConfigKey {
        name: "admin.tls.cert_file",
        accepts: "path",
        default: "none",
        description: "Certificate chain of this listener, PEM.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.admin.tls.cert_file = Some(path)),
        get: |config| display_path(config.admin.tls.cert_file.as_ref()),
    },
    ConfigKey {
        name: "admin.tls.key_file",
        accepts: "path",
        default: "none",
        description: "Private key of this listener, PEM.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.admin.tls.key_file = Some(path)),
        get: |config| display_path(config.admin.tls.key_file.as_ref()),
    },
    ConfigKey {
        name: "admin.tls.client_ca_file",
        accepts: "path",
        default: "none",
        description: "CA certificates, PEM. If set, operators must present a client certificate.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.admin.tls.client_ca_file = Some(path)),
        get: |config| display_path(config.admin.tls.client_ca_file.as_ref()),
    },
    ConfigKey {
        name: "admin.trusted_proxies",
        accepts: "list of networks",
        default: "none",
        description: "Networks whose `X-Forwarded-For` or PROXY header names the client for limits, logs and audit.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_networks(raw).map(|list| config.admin.trusted_proxies = list),
        get: |config| display_networks(&config.admin.trusted_proxies),
    },
    ConfigKey {
        name: "admin.hosts",
        accepts: "list of names",
        default: "none",
        description: "Host names accepted without TLS, such as `ampora.example.com` behind a proxy. IP \
             addresses, `localhost` and the node's name are always accepted; other names get \
             status 421.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_hosts(raw).map(|hosts| config.admin.hosts = hosts),
        get: |config| match &config.admin.hosts[..] {
            [] => DisplayValue::Unset,
            hosts => DisplayValue::List(hosts.to_vec()),
        },
    },
    ConfigKey {
        name: "admin.public_url",
        accepts: "URL",
        default: "the address of the request",
        description: "The address of the dashboard in login links, such as `https://ampora.example.com`. Its name need not be in `admin.hosts`.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_public_url(raw).map(|url| config.admin.public_url = Some(url)),
        get: |config| DisplayValue::optional(config.admin.public_url.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "admin.proxy_auth",
        accepts: "`true`, `false`",
        default: "false",
        description: "Lets `admin.trusted_proxies` name the user in `X-Forwarded-User` and the role in `X-Forwarded-Role`. They must replace both headers in every request.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.flag().map(|is_on| config.admin.proxy_auth = is_on),
        get: |config| DisplayValue::Flag(config.admin.proxy_auth),
    },
];

pub(super) const PEER_AND_METRICS_KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "peer.listen",
        accepts: "address",
        default: "127.0.0.1:4322",
        description: "Address for connections from other nodes. The listener stays closed until a join \
             token is issued or used.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.socket_address().map(|listen| config.peer.listen = listen),
        get: |config| DisplayValue::text(config.peer.listen),
    },
    ConfigKey {
        name: "peer.advertise",
        accepts: "host:port",
        default: "the listener's address",
        description: "Address that other nodes connect to. With a wildcard listen address, the default is \
             the local address from which this node reaches the cluster.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.host_and_port().map(|address| config.peer.advertise = Some(address)),
        get: |config| DisplayValue::optional(config.peer.advertise.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "metrics.auth",
        accepts: "`open`, `token`",
        default: "open",
        description: "With `token`, scrapers must send an API token of any role: `Authorization: Bearer \
             amp_…`.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let choices = [("open", Auth::Open), ("token", Auth::Token)];
            raw.one_of(&choices).map(|auth| config.metrics.auth = auth)
        },
        get: |config| {
            DisplayValue::text(match config.metrics.auth {
                Auth::Open => "open",
                Auth::Token => "token",
            })
        },
    },
    ConfigKey {
        name: "metrics.listen",
        accepts: "address",
        default: "none",
        description: "Moves `/metrics` and `/health/*` to a listener of their own. A non-loopback address \
             requires `metrics.insecure: true`.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.socket_address().map(|listen| config.metrics.listen = Some(listen)),
        get: |config| DisplayValue::optional(config.metrics.listen, DisplayValue::text),
    },
    ConfigKey {
        name: "metrics.insecure",
        accepts: "`true`, `false`",
        default: "false",
        description: "Allows the metrics listener on a network, although it requires no token.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.flag().map(|insecure| config.metrics.insecure = insecure),
        get: |config| DisplayValue::Flag(config.metrics.insecure),
    },
];
