//! Throttles clients that send malformed messages (C-298).
//!
//! Replies are delayed but the connection stays open, because a broken agent may share its socket
//! with healthy ones.

use std::net::IpAddr;

use ampora_base::net::limits::ClientNetwork;
use ampora_time::BootTime;
use ampora_time::rate::{Buckets, TokenBucket};

/// The number of proxied clients tracked individually. Further clients share one limiter.
const CLIENTS_MAX: usize = 4096;

/// The number of malformed messages that are answered without delay.
const BURST: u64 = 16;

/// The delay added by each malformed message after the burst. This limits replies to four per second.
const DELAY_PER_MESSAGE_MS: u64 = 250;

const FULL_BUCKET: TokenBucket = TokenBucket::new(BURST, BURST * DELAY_PER_MESSAGE_MS);

/// Charges a malformed message and returns the delay for its reply, in milliseconds.
fn charge(bucket: &mut TokenBucket, now: BootTime) -> u64 {
    bucket.spend(1, u64::MAX, now);
    bucket.wait_ms(0, now)
}

/// The rate limiter for malformed messages of one connection. Most connections never allocate its bucket.
#[derive(Debug, Default)]
pub(super) struct MalformedLimiter(Option<Box<TokenBucket>>);

impl MalformedLimiter {
    /// Records a malformed message and returns the delay for its reply, in milliseconds.
    pub(super) fn record(&mut self, now: BootTime) -> u64 {
        charge(self.0.get_or_insert_with(|| Box::new(FULL_BUCKET)), now)
    }
}

/// The limiters of clients behind proxies, by network.
#[derive(Debug)]
pub(super) struct PerClientLimiter {
    clients: Buckets<ClientNetwork>,
    shared_limiter: MalformedLimiter,
}

impl Default for PerClientLimiter {
    fn default() -> Self {
        Self { clients: Buckets::new(FULL_BUCKET, CLIENTS_MAX), shared_limiter: MalformedLimiter::default() }
    }
}

impl PerClientLimiter {
    /// Records a client's malformed message and returns the delay for its reply, in milliseconds.
    pub(super) fn record(&mut self, client: IpAddr, now: BootTime) -> u64 {
        let client = ClientNetwork::from(client);
        if !self.clients.has_room_for(client, now) {
            return self.shared_limiter.record(now);
        }
        self.clients.update(client, |bucket| charge(bucket, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_behind_a_proxy_do_not_wait_for_each_other() {
        let mut client_limiters = PerClientLimiter::default();
        let client = |number: u32| IpAddr::from(number.to_be_bytes());
        for _ in 0..=BURST {
            client_limiters.record(client(1), BootTime::ZERO);
        }
        assert!(client_limiters.record(client(1), BootTime::ZERO) > 0);
        assert_eq!(client_limiters.record(client(2), BootTime::ZERO), 0);
        for number in 3..20_000 {
            client_limiters.record(client(number), BootTime::ZERO);
        }
        let is_tracked = |number: &u32| client_limiters.clients.get(client(*number).into()).full_at() > BootTime::ZERO;
        assert_eq!((1..20_000).filter(is_tracked).count(), CLIENTS_MAX);
        assert!(
            client_limiters.record(client(30_000), BootTime::ZERO) > 0,
            "untracked clients should share one limiter"
        );
        assert!(client_limiters.record(client(1), BootTime::ZERO) > 0, "still tracked");
        assert_eq!(client_limiters.record(client(30_000), BootTime::from_ms(60_000)), 0);
    }

    #[test]
    fn replies_are_limited_to_four_a_second_after_a_burst() {
        let mut limiter = MalformedLimiter::default();
        for _ in 0..BURST {
            assert_eq!(limiter.record(BootTime::from_ms(1_000)), 0);
        }
        assert_eq!(limiter.record(BootTime::from_ms(1_000)), DELAY_PER_MESSAGE_MS);
        assert_eq!(limiter.record(BootTime::from_ms(1_000 + DELAY_PER_MESSAGE_MS)), DELAY_PER_MESSAGE_MS);
        assert_eq!(limiter.record(BootTime::from_ms(60_000)), 0, "the budget refills");
    }
}
