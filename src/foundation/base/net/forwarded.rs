//! Determines the client address from `X-Forwarded-For`.
//!
//! The header is read from the right, for as long as each entry was added by a trusted proxy.
//! Entries further left may be forged.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, HeaderName};

/// Each proxy appends the address from which it received the request.
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The maximum number of entries to examine.
const HOPS_MAX: usize = 32;

/// Returns the address of the client that is behind the trusted proxies, for a connection from `peer`.
///
/// If a trusted proxy reports no valid address, the address of that proxy is returned.
pub(super) fn client_address(peer: IpAddr, headers: &HeaderMap, is_trusted: impl Fn(IpAddr) -> bool) -> IpAddr {
    let lines = headers.get_all(FORWARDED_FOR).iter().rev();
    let hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    let mut client = peer;
    for hop in hops.take(HOPS_MAX) {
        if !is_trusted(client) {
            break;
        }
        let Some(earlier_hop) = parse_address(hop) else {
            break;
        };
        client = earlier_hop;
    }
    client
}

/// Parses an address with an optional port, which some load balancers add.
fn parse_address(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?.trim();
    let unbracketed = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let address: IpAddr = match unbracketed.unwrap_or(text).parse() {
        Ok(address) => address,
        Err(_) => text.parse::<SocketAddr>().ok()?.ip(),
    };
    Some(address.to_canonical())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use ipnet::IpNet;

    use super::*;

    fn client_of(peer: &str, lines: &[&str]) -> String {
        let trusted: [IpNet; 2] = ["10.0.0.0/8", "fd00::/8"].map(|text| text.parse().unwrap());
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(FORWARDED_FOR, HeaderValue::from_str(line).unwrap());
        }
        let is_trusted = |address| trusted.iter().any(|network| network.contains(&address));
        client_address(peer.parse().unwrap(), &headers, is_trusted).to_string()
    }

    #[test]
    fn the_client_is_the_nearest_untrusted_address() {
        assert_eq!(client_of("10.0.0.1", &["192.0.2.7"]), "192.0.2.7");
        assert_eq!(client_of("10.0.0.1", &["192.0.2.7, 10.0.0.2"]), "192.0.2.7");
        assert_eq!(client_of("10.0.0.1", &["192.0.2.7", "10.0.0.2"]), "192.0.2.7");
        assert_eq!(
            client_of("10.0.0.1", &["198.51.100.1, 192.0.2.7"]),
            "192.0.2.7",
            "the client itself wrote the first entry"
        );
        assert_eq!(client_of("fd00::1", &["2001:db8::7,::ffff:10.0.0.2"]), "2001:db8::7");
        assert_eq!(client_of("10.0.0.1", &["10.0.0.9, 10.0.0.2"]), "10.0.0.9");
        assert_eq!(client_of("10.0.0.1", &["192.0.2.7:51234"]), "192.0.2.7");
        assert_eq!(client_of("10.0.0.1", &["[2001:db8::7]:443"]), "2001:db8::7");
        assert_eq!(client_of("10.0.0.1", &["[2001:db8::7]"]), "2001:db8::7");
    }

    #[test]
    fn the_header_of_an_untrusted_peer_is_ignored() {
        assert_eq!(client_of("192.0.2.1", &["198.51.100.1"]), "192.0.2.1");
        assert_eq!(client_of("192.0.2.1", &["10.0.0.1"]), "192.0.2.1");
    }

    #[test]
    fn an_invalid_entry_yields_the_address_of_the_proxy_that_added_it() {
        for line in ["unknown", "", "192.0.2.7, unknown", "192.0.2.7,,", "_secret"] {
            assert_eq!(client_of("10.0.0.1", &[line]), "10.0.0.1", "{line:?}");
        }
        assert_eq!(client_of("10.0.0.1", &["unknown, 10.0.0.2"]), "10.0.0.2");
        assert_eq!(client_of("10.0.0.1", &[]), "10.0.0.1");
    }

    #[test]
    fn the_number_of_hops_is_limited() {
        let line = ["10.0.0.9"; 10_000].join(",");
        assert_eq!(client_of("10.0.0.1", &["192.0.2.7", &line]), "10.0.0.9");
    }
}
