//! Recognizes loopback addresses in URLs.

use url::{Host, Url};

/// Returns `true` if the host of `url` is `localhost` or a loopback address.
pub fn has_loopback_host(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.to_canonical().is_loopback(),
    })
}
