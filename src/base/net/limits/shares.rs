//! Divides a limit between tokens or addresses, so that none of them can take all of it.
//!
//! A consumer may hold a fixed percentage of the capacity that the others leave. No list of consumers is needed, and a
//! consumer that is alone can use nearly everything.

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
pub enum Consumer {
    /// All clients that use the token with this ID.
    Token(Arc<str>),
    /// The clients of one network that need no token.
    Network(ClientNetwork),
}

impl Consumer {
    /// Returns the consumer of a client: its token, or else its network. Clients without a known address are one
    /// consumer.
    pub fn of(token: Option<Arc<str>>, address: Option<IpAddr>) -> Self {
        token.map_or_else(|| Self::Network(address.unwrap_or(Ipv6Addr::UNSPECIFIED.into()).into()), Self::Token)
    }
}

/// The amounts of one limit that its consumers hold.
#[derive(Debug)]
pub struct Shares {
    free: usize,
    percent: usize,
    /// Consumers that hold nothing have no entry.
    held: BTreeMap<Consumer, usize>,
}

impl Shares {
    /// Creates a limit of `capacity` units. A consumer may hold `percent` (1 to 100) of the units that no other
    /// consumer holds, rounded up.
    pub fn new(capacity: usize, percent: usize) -> Self {
        Self { free: capacity, percent, held: BTreeMap::new() }
    }

    /// Charges `units` to the consumer if they fit into its share, and returns whether they did.
    pub fn take(&mut self, consumer: &Consumer, units: usize) -> bool {
        let held = self.held.get(consumer).copied().unwrap_or(0);
        let share = (self.free + held).saturating_mul(self.percent).div_ceil(100);
        let fits = held.saturating_add(units) <= share;
        if fits && units > 0 {
            self.free -= units;
            self.held.insert(consumer.clone(), held + units);
        }
        fits
    }

    /// Returns `units` that the consumer has taken.
    pub fn give_back(&mut self, consumer: &Consumer, units: usize) {
        let Some(held) = self.held.get_mut(consumer) else {
            return;
        };
        *held -= units;
        self.free += units;
        if *held == 0 {
            self.held.remove(consumer);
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

    /// Takes a place. Returns `None` if the consumer has used up its share.
    pub fn take(&self, consumer: Consumer) -> Option<Place> {
        let fits = self.0.lock().take(&consumer, 1);
        fits.then(|| Place { limit: self.clone(), consumer })
    }
}

/// One place of a [`SharedLimit`], released on drop.
#[derive(Debug)]
pub struct Place {
    limit: SharedLimit,
    consumer: Consumer,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.limit.0.lock().give_back(&self.consumer, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(limit: &SharedLimit, token: &str) -> Vec<Place> {
        std::iter::from_fn(|| limit.take(Consumer::Token(token.into()))).collect()
    }

    #[test]
    fn each_consumer_leaves_a_part_for_the_next() {
        let limit = SharedLimit::new(1_000, 90);
        let places = ["a", "b", "c", "d", "e"].map(|token| take_all(&limit, token));
        assert_eq!(places.each_ref().map(Vec::len), [900, 90, 9, 1, 0]);
        drop(places);
        assert!(limit.0.lock().held.is_empty());
        assert_eq!(take_all(&limit, "e").len(), 900);
    }
}
