//! Divides a limit between tokens or addresses, so that none of them can take all of it.
//!
//! A quota key may hold a fixed percentage of the capacity that the others leave. No list of quota keys is needed, and
//! a quota key that is alone can use nearly everything.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;

/// The addresses that count as one client: an IPv4 address, or an IPv6 /64, in which a client can choose freely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientNetwork(IpAddr);

impl From<IpAddr> for ClientNetwork {
    fn from(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V4(address) => IpAddr::V4(address),
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX))),
        })
    }
}

/// The party to which the use of a limit is charged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// All clients that use the token with this ID.
    Token(Arc<str>),
    /// The clients of one network that need no token.
    Network(ClientNetwork),
}

impl QuotaKey {
    /// Returns the quota key of a client: its token, or else its network. Clients without a known address share one
    /// quota key.
    pub fn of(token: Option<Arc<str>>, address: Option<IpAddr>) -> Self {
        token.map_or_else(|| Self::Network(address.unwrap_or(Ipv6Addr::UNSPECIFIED.into()).into()), Self::Token)
    }
}

/// The amounts of one limit that its quota keys hold.
#[derive(Debug)]
pub struct Shares {
    free: usize,
    percent: usize,
    /// Quota keys that hold nothing have no entry.
    held: BTreeMap<QuotaKey, usize>,
}

impl Shares {
    /// Creates a limit of `capacity` units. A quota key may hold `percent` (1 to 100) of the units that no other
    /// quota key holds, rounded up.
    pub fn new(capacity: usize, percent: usize) -> Self {
        Self { free: capacity, percent, held: BTreeMap::new() }
    }

    /// Charges `units` to the quota key if they fit into its share, and returns whether they did.
    pub fn take(&mut self, quota_key: &QuotaKey, units: usize) -> bool {
        let held = self.held.get(quota_key).copied().unwrap_or(0);
        let share = (self.free + held).saturating_mul(self.percent).div_ceil(100);
        let fits = held.saturating_add(units) <= share;
        if fits && units > 0 {
            self.free -= units;
            self.held.insert(quota_key.clone(), held + units);
        }
        fits
    }

    /// Returns `units` that the quota key has taken.
    pub fn give_back(&mut self, quota_key: &QuotaKey, units: usize) {
        let Some(held) = self.held.get_mut(quota_key) else {
            return;
        };
        *held -= units;
        self.free += units;
        if *held == 0 {
            self.held.remove(quota_key);
        }
    }
}

/// A limited number of places, such as connections or streams, that are divided as [`Shares`]. Clones share the places.
#[derive(Clone, Debug)]
pub struct SharedLimit(Arc<Mutex<Shares>>);

impl SharedLimit {
    /// Creates `capacity` places; see [`Shares::new`].
    pub fn new(capacity: usize, percent: usize) -> Self {
        Self(Arc::new(Mutex::new(Shares::new(capacity, percent))))
    }

    /// Takes a place. Returns `None` if the quota key has used up its share.
    pub fn take(&self, quota_key: QuotaKey) -> Option<SharePermit> {
        let fits = self.0.lock().take(&quota_key, 1);
        fits.then(|| SharePermit { limit: self.clone(), quota_key })
    }
}

/// One place of a [`SharedLimit`], released on drop.
#[derive(Debug)]
pub struct SharePermit {
    limit: SharedLimit,
    quota_key: QuotaKey,
}

impl Drop for SharePermit {
    fn drop(&mut self) {
        self.limit.0.lock().give_back(&self.quota_key, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(limit: &SharedLimit, token: &str) -> Vec<SharePermit> {
        std::iter::from_fn(|| limit.take(QuotaKey::Token(token.into()))).collect()
    }

    #[test]
    fn each_quota_key_leaves_a_part_for_the_next() {
        let limit = SharedLimit::new(1_000, 90);
        let places = ["a", "b", "c", "d", "e"].map(|token| take_all(&limit, token));
        assert_eq!(places.each_ref().map(Vec::len), [900, 90, 9, 1, 0]);
        drop(places);
        assert!(limit.0.lock().held.is_empty());
        assert_eq!(take_all(&limit, "e").len(), 900);
    }
}
