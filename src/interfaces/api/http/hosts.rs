//! Checks the host name of requests to the admin listener, to prevent DNS rebinding.
//!
//! A web page can point its own name at this node's address. The browser then treats the node and the page as
//! the same origin, and only the `Host` header reveals the attack.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use http::uri::Authority;
use http::{HeaderMap, Uri, header};

/// A host name that is always allowed.
const LOCALHOST: &str = "localhost";

/// The host names that are allowed in addition to IP addresses and `localhost`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hosts {
    /// Any name. This is safe if the listener uses TLS, because browsers verify the name against the certificate.
    Any,
    /// The listed names, in lower case.
    Named(Arc<BTreeSet<String>>),
}

impl Default for Hosts {
    fn default() -> Self {
        Self::Named(Arc::default())
    }
}

impl Hosts {
    /// Allows the given names. Ports are ignored.
    pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let names = names.into_iter().filter_map(normalize_host);
        Self::Named(Arc::new(names.collect()))
    }

    /// Returns whether the URI authority (HTTP/2) and every `Host` header (HTTP/1) are allowed. A
    /// request with neither is accepted, because it cannot come from a browser.
    pub(crate) fn allows(&self, uri: &Uri, headers: &HeaderMap) -> bool {
        let authority = uri.authority().map(Authority::as_str);
        let headers = headers.get_all(header::HOST).iter();
        // A non-ASCII value becomes the empty name, which is rejected.
        let headers = headers.map(|value| value.to_str().unwrap_or_default());
        authority.into_iter().chain(headers).all(|name| self.allows_name(name))
    }

    fn allows_name(&self, name: &str) -> bool {
        let Self::Named(names) = self else {
            return true;
        };
        normalize_host(name).is_some_and(|host| {
            let address = host.trim_start_matches('[').trim_end_matches(']');
            host == LOCALHOST || address.parse::<IpAddr>().is_ok() || names.contains(&host)
        })
    }
}

/// Returns the host of `host:port` in lower case, without a trailing dot.
fn normalize_host(name: &str) -> Option<String> {
    let authority: Authority = name.parse().ok()?;
    if authority.as_str().contains('@') {
        return None;
    }
    let host = authority.host().to_ascii_lowercase();
    let host = host.strip_suffix('.').unwrap_or(&host);
    (!host.is_empty()).then(|| host.to_owned())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn allows(hosts: &Hosts, uri: &str, headers: &[&str]) -> bool {
        let mut map = HeaderMap::new();
        for host in headers {
            map.append(header::HOST, HeaderValue::from_str(host).unwrap());
        }
        hosts.allows(&uri.parse().unwrap(), &map)
    }

    #[test]
    fn ip_addresses_localhost_and_listed_names_are_allowed_in_any_spelling() {
        let hosts = Hosts::named(["Ampora.Example.com:443", "node-1"]);
        for name in [
            "127.0.0.1",
            "192.0.2.7:4321",
            "[::1]:4321",
            "[2001:db8::1]",
            "localhost:4321",
            "LocalHost",
            "localhost.",
            "ampora.example.com",
            "AMPORA.example.com.:8443",
            "node-1:4321",
        ] {
            assert!(allows(&hosts, "/", &[name]), "{name}");
            assert!(allows(&hosts, &format!("http://{name}/"), &[]), "{name}");
        }
        assert!(allows(&hosts, "/", &[]), "HTTP/1.0 health checks send no host");
    }

    #[test]
    fn any_unlisted_name_rejects_the_request() {
        let hosts = Hosts::named(["ampora.example.com"]);
        for name in [
            "evil.example",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "ampora.example.com.evil.example",
            "x.ampora.example.com",
            "localhost@evil.example",
            "2130706433",
            "",
            "a b",
        ] {
            assert!(!allows(&hosts, "/", &[name]), "{name}");
        }
        assert!(!allows(&hosts, "/", &["localhost", "evil.example"]));
        assert!(!allows(&hosts, "http://evil.example/", &["localhost"]));
        assert!(allows(&Hosts::Any, "/", &["evil.example"]));
    }
}
