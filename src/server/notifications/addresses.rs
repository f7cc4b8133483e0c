//! Keeps notifications from being sent to the node's own host or to cloud metadata services (SSRF).
//!
//! Such services often trust whoever can reach them, and the role `admin` must not grant access to the host. Private
//! networks are allowed, because many receivers are there.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use url::{Host, Url};

/// The metadata services that have no link-local address: those of Alibaba, Azure, AWS and Google.
const METADATA_SERVICES: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
];

/// A receiver has only addresses that are not allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the host has a loopback, link-local or metadata address that is not in notifications.allowed_networks")]
pub(crate) struct InternalAddress;

/// Decides which addresses get messages. It holds `notifications.allowed_networks`.
#[derive(Clone, Debug)]
pub(crate) struct AddressRules(pub(crate) Arc<[IpNet]>);

impl AddressRules {
    /// Checks a URL whose host is an IP address. A host name is instead checked each time it is resolved.
    pub(crate) fn check(&self, url: &Url) -> Result<(), InternalAddress> {
        match url.host() {
            Some(Host::Ipv4(address)) if !self.allows(address.into()) => Err(InternalAddress),
            Some(Host::Ipv6(address)) if !self.allows(address.into()) => Err(InternalAddress),
            Some(_) | None => Ok(()),
        }
    }

    fn allows(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let is_local = match address {
            IpAddr::V4(address) => address.octets()[0] == 0 || address.is_link_local(),
            IpAddr::V6(address) => address.is_unspecified() || address.is_unicast_link_local(),
        };
        let is_internal = is_local || address.is_loopback() || METADATA_SERVICES.contains(&address);
        !is_internal || self.0.iter().any(|network| network.contains(&address))
    }
}

/// The client connects to exactly the addresses that were checked, which prevents DNS rebinding.
impl Resolve for AddressRules {
    fn resolve(&self, name: Name) -> Resolving {
        let rules = self.clone();
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let allowed: Vec<_> = found.filter(|address| rules.allows(address.ip())).collect();
            if allowed.is_empty() { Err(InternalAddress.into()) } else { Ok(Box::new(allowed.into_iter()) as Addrs) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(networks: &[&str], host: &str) -> bool {
        let rules = AddressRules(networks.iter().map(|network| network.parse().unwrap()).collect());
        rules.check(&format!("http://{host}/hook").parse().unwrap()).is_ok()
    }

    #[test]
    fn an_internal_address_is_refused_in_every_notation() {
        let version_4 = ["127.0.0.1", "127.9", "2130706433", "0.0.0.0", "169.254.169.254", "100.100.100.200"];
        let version_6 = ["[::1]", "[::]", "[::ffff:127.0.0.1]", "[fe80::1]", "[fd00:ec2::254]"];
        for host in version_4.into_iter().chain(version_6) {
            assert!(!is_allowed(&[], host), "{host}");
        }
        for host in ["10.0.0.7", "192.0.2.1", "[fd00::7]", "chat.example"] {
            assert!(is_allowed(&[], host), "{host}");
        }
    }

    #[test]
    fn the_setting_allows_only_its_networks() {
        let allowed = ["127.0.0.1", "[::ffff:127.0.0.1]", "127.0.0.2"].map(|host| is_allowed(&["127.0.0.1/32"], host));
        assert_eq!(allowed, [true, true, false]);
    }
}
