//! Determines the URL at which a client reached this node, and whether a request is same-origin.

use axum::extract::FromRequestParts;
use http::request::Parts;
use http::uri::Authority;
use http::{Extensions, HeaderMap, Uri};

use crate::Api;
use crate::http::problem::{Code, Problem};

/// Properties of a request's connection. The listener adds them as an extension.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ingress {
    pub(crate) is_tls: bool,
    /// Whether the connection comes from one of `admin.trusted_proxies`.
    pub(crate) is_trusted_proxy: bool,
}

impl Ingress {
    pub(crate) fn of(extensions: &Extensions) -> Ingress {
        extensions.get().copied().unwrap_or_default()
    }
}

/// The scheme and authority with which the client addressed this node.
#[derive(Clone, Debug)]
pub(crate) struct RequestedUrl {
    pub(crate) is_https: bool,
    pub(crate) authority: Authority,
}

impl FromRequestParts<Api> for RequestedUrl {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> Result<Self, Self::Rejection> {
        let ingress = Ingress::of(&parts.extensions);
        let header_is_https =
            |name| single_header(&parts.headers, name).is_some_and(|value| value.starts_with("https"));
        let authority = host(&parts.uri, &parts.headers).and_then(|host| host.parse().ok());
        Ok(RequestedUrl {
            // `Origin` covers proxies that terminate TLS but do not set `X-Forwarded-Proto`. Forging `Origin` is
            // harmless: the client only restricts itself to HTTPS.
            is_https: ingress.is_tls
                || header_is_https("origin")
                || (ingress.is_trusted_proxy && header_is_https("x-forwarded-proto")),
            authority: authority.unwrap_or(Authority::from_static("localhost")),
        })
    }
}

/// Returns whether a request comes from a page of this node, or `None` if no header identifies its origin.
pub(crate) fn is_same_origin(uri: &Uri, headers: &HeaderMap) -> Option<bool> {
    if let Some(site) = headers.get("sec-fetch-site") {
        return Some(site == "same-origin");
    }
    let origin = headers.get("origin")?.to_str().unwrap_or_default();
    let hosts = origin.split_once("://").zip(host(uri, headers));
    Some(hosts.is_some_and(|((_, origin), host)| origin.eq_ignore_ascii_case(host)))
}

pub(crate) fn cross_origin_error() -> Problem {
    Problem::new(
        Code::Forbidden,
        "a change from a browser needs `Sec-Fetch-Site: same-origin` or an `Origin` that equals the host",
    )
}

fn host<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> Option<&'a str> {
    uri.authority().map(Authority::as_str).or_else(|| single_header(headers, "host"))
}

/// Returns the value of a header that occurs exactly once.
pub(crate) fn single_header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let mut values = headers.get_all(name).into_iter();
    let value = values.next()?;
    if values.next().is_some() {
        return None;
    }
    std::str::from_utf8(value.as_bytes()).ok()
}
