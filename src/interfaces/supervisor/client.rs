//! Makes the HTTP clients for the server and for downloads. They take their proxy from the environment.

use std::time::Duration;

use ampora_enroll::Proxy;
use ampora_time::duration::parse_retry_after;
use anyhow::{Context as _, Result};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{Certificate, Client, ClientBuilder, Identity, redirect};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower::ServiceExt as _;
use url::Url;

use crate::settings::{Pem, Tls, read_text};

/// The value of the header `User-Agent`.
pub(crate) const PRODUCT: &str = concat!("ampora-supervisor/", env!("CARGO_PKG_VERSION"));
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(900);

/// The PEM text of the configured CA certificates, and of the client certificate with its key.
#[derive(PartialEq, Eq)]
pub(crate) struct Credentials {
    authorities: Option<String>,
    identity: Option<String>,
}

impl Credentials {
    pub(crate) fn read(tls: &Tls) -> Result<Self> {
        let read = |pem: &Option<Pem>| match pem {
            Some(Pem::File(path)) => {
                read_text(path).map(Some).with_context(|| format!("cannot read {}", path.display()))
            }
            Some(Pem::Text(text)) => Ok(Some(text.clone())),
            None => Ok(None),
        };
        let cert = read(&tls.cert)?;
        let key = read(&tls.key)?;
        let identity = cert.map(|cert| format!("{cert}\n{}", key.filter(|key| *key != cert).unwrap_or_default()));
        Ok(Self { authorities: read(&tls.ca)?, identity })
    }

    /// Returns a client for the server. It follows no redirects, which would send the configured headers to another
    /// URL.
    pub(crate) fn for_server(&self, tls: &Tls, url: &Url) -> Result<Client> {
        let trusts_system = self.authorities.is_none() || tls.include_system_ca_certs_pool;
        Ok(self.builder(tls, trusts_system && url.scheme() == "https")?.redirect(redirect::Policy::none()).build()?)
    }

    /// Returns a client that also trusts the system's CA certificates, if there are any, because the URL may point to a
    /// mirror.
    pub(crate) fn for_download(&self, tls: &Tls) -> Result<Client> {
        self.builder(tls, true)?.build().or_else(|_| Ok(self.builder(tls, false)?.build()?))
    }

    fn builder(&self, tls: &Tls, trusts_system: bool) -> Result<ClientBuilder> {
        let own_cas = Certificate::from_pem_bundle(self.authorities.as_deref().unwrap_or_default().as_bytes())?;
        let mut builder = Client::builder()
            .user_agent(PRODUCT)
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .tls_version_min(tls.min_version)
            .tls_danger_accept_invalid_certs(tls.insecure_skip_verify);
        builder = if trusts_system { builder.tls_certs_merge(own_cas) } else { builder.tls_certs_only(own_cas) };
        if let Some(identity) = &self.identity {
            builder = builder.identity(Identity::from_pem(identity.as_bytes()).context("bad client certificate")?);
        }
        Ok(builder.proxy(reqwest::Proxy::custom(proxy_address)))
    }
}

/// Returns the address of the proxy for an HTTP or HTTPS URL.
fn proxy_address(url: &Url) -> Option<String> {
    Proxy::for_url(url, &crate::environment()).map(|proxy| proxy.address)
}

/// Converts a WebSocket URL to HTTP, and leaves others as they are.
pub(crate) fn as_http(url: &Url) -> Result<Url> {
    let Some(rest) = url.as_str().strip_prefix("ws") else { return Ok(url.clone()) };
    Ok(format!("http{rest}").parse()?)
}

/// Opens a tunnel with `CONNECT` if `endpoint` is a `ws://` URL behind a proxy. The HTTP client does that only for TLS,
/// and a proxy does not pass an upgrade on.
pub(crate) async fn tunnel(endpoint: &Url) -> Result<Option<TcpStream>> {
    if endpoint.scheme() != "ws" {
        return Ok(None);
    }
    let Some(address) = proxy_address(&as_http(endpoint)?) else { return Ok(None) };
    let target =
        format!("http://{}:{}", endpoint.host_str().unwrap_or_default(), endpoint.port().unwrap_or(80)).parse()?;
    let Some(proxy) = Matcher::builder().all(address).build().intercept(&target) else { return Ok(None) };
    let mut tunnel = Tunnel::new(proxy.uri().clone(), HttpConnector::new());
    if let Some(authorization) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(authorization.clone());
    }
    Ok(Some(timeout(CONNECT_TIMEOUT, tunnel.oneshot(target)).await??.into_inner()))
}

/// Returns the pause that a response asks for.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let pause = parse_retry_after(headers.get(RETRY_AFTER))?;
    Some(pause.clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX))
}
