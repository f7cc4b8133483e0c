//! Finds the URL by which a client has reached the listener.
//!
//! A client can name any host, also without a proxy. The URL is therefore offered only to that client, and the
//! headers of a proxy count whether or not the proxy is trusted.

use std::sync::Arc;

use ampora_base::net::SCHEME_HEADER;
use http::uri::Authority;
use http::{HeaderMap, Request};

/// The maximum length of a host name with a port.
const AUTHORITY_BYTES_MAX: usize = 259;

/// Returns `true` if a proxy has added one of its usual headers to a request.
pub(super) fn is_proxied(headers: &HeaderMap) -> bool {
    ["x-forwarded-for", "x-forwarded-proto", "forwarded"].iter().any(|name| headers.contains_key(*name))
}

/// Returns the scheme, host and port of a request; `None` if it names no valid host.
pub(super) fn of_request<B>(request: &Request<B>, is_tls: bool) -> Option<Arc<str>> {
    // Each proxy may append a value. The first one is that of the client.
    let header = |name: &str| Some(request.headers().get(name)?.to_str().ok()?.split(',').next()?.trim());
    let host = header("x-forwarded-host").or_else(|| header("host"));
    let host = host.or_else(|| request.uri().authority().map(Authority::as_str))?;
    // A proxy that does not name the scheme may have ended TLS. A wrong guess must not send credentials unencrypted. A load
    // balancer on layer 4 adds no header, so the agent has to state the scheme. If it does not, the port is the only
    // hint, and a client omits 443 just as it omits 80.
    let may_be_port_443 = host.parse::<Authority>().ok()?.port_u16().is_none_or(|port| port == 443);
    let is_secure = |scheme| !matches!(scheme, "http" | "ws");
    let may_be_tls =
        is_tls || is_proxied(request.headers()) || header(SCHEME_HEADER).map_or(may_be_port_443, is_secure);
    let scheme = header("x-forwarded-proto").or_else(|| scheme_in(header("forwarded")?));
    let is_tls = header(SCHEME_HEADER).is_some_and(is_secure) || scheme.map_or(may_be_tls, is_secure);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    let is_valid = (1..=AUTHORITY_BYTES_MAX).contains(&host.len()) && host.bytes().all(is_plain);
    is_valid.then(|| [if is_tls { "https://" } else { "http://" }, host].concat().into())
}

/// Returns the parameter `proto` of an element of the header `Forwarded` (RFC 7239, section 5.4).
fn scheme_in(element: &str) -> Option<&str> {
    let mut parameters = element.split(';').filter_map(|parameter| parameter.trim().split_once('='));
    Some(parameters.find(|(name, _)| name.eq_ignore_ascii_case("proto"))?.1.trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_is_the_one_that_the_client_used() {
        let url = |headers: &[(&str, &str)], is_tls| {
            let request =
                headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
            of_request(&request.body(()).unwrap(), is_tls)
        };
        assert_eq!(url(&[("host", "[::1]:4320")], true).unwrap(), "https://[::1]:4320".into());
        let proxied = [("host", "node"), ("x-forwarded-host", "a.example, b"), ("x-forwarded-proto", "https")];
        assert_eq!(url(&proxied, false).unwrap(), "https://a.example".into());
        let without_scheme = [("host", "a.example"), ("x-forwarded-for", "192.0.2.1")];
        assert_eq!(url(&without_scheme, false).unwrap(), "https://a.example".into());
        for plain in [("x-forwarded-proto", "http"), ("forwarded", "for=192.0.2.1;Proto=http, proto=https")] {
            assert_eq!(url(&[("host", "a.example"), plain], true).unwrap(), "http://a.example".into());
        }
        assert_eq!(url(&[("host", "user@a.example")], false), None);
        assert_eq!(url(&[], false), None);
        for host in ["a.example", "a.example:443"] {
            assert_eq!(*url(&[("host", host)], false).unwrap(), format!("https://{host}"));
        }
        assert_eq!(url(&[("host", "a:4320")], false).unwrap(), "http://a:4320".into());
        assert_eq!(url(&[("host", "a:4320"), (SCHEME_HEADER, "wss")], false).unwrap(), "https://a:4320".into());
    }
}
