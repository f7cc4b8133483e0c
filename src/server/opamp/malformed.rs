//! Throttles clients that send malformed messages (C-298).
//!
//! Replies are delayed but the connection stays open, because a broken agent may share its socket
//! with healthy ones.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ampora_base::net::limits::ClientNetwork;
use ampora_time::BootTime;

/// The number of proxied clients tracked individually. Further clients share one limiter.
const CLIENTS_MAX: usize = 4096;

/// The number of malformed messages that are answered without delay.
const BURST: u64 = 16;

/// The delay added by each malformed message after the burst. This limits replies to four per second.
const DELAY_PER_MESSAGE_MS: u64 = 250;

/// The rate limiter for malformed messages of one connection or client.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MalformedLimiter {
    /// The time at which a full [`BURST`] is allowed again. Each malformed message adds [`DELAY_PER_MESSAGE_MS`].
    refilled_at: BootTime,
}

impl MalformedLimiter {
    /// Records a malformed message and returns the delay for its reply, in milliseconds.
    pub(super) fn record(&mut self, now: BootTime) -> u64 {
        self.refilled_at = self.refilled_at.max(now) + DELAY_PER_MESSAGE_MS;
        self.refilled_at.ms_since(now).saturating_sub(BURST * DELAY_PER_MESSAGE_MS)
    }
}

/// The limiters of clients behind proxies, by network.
#[derive(Debug, Default)]
pub(super) struct PerClientLimiter {
    clients: BTreeMap<ClientNetwork, MalformedLimiter>,
    shared_limiter: MalformedLimiter,
}

impl PerClientLimiter {
    /// Records a client's malformed message and returns the delay for its reply, in milliseconds.
    pub(super) fn record(&mut self, client: IpAddr, now: BootTime) -> u64 {
        let client = ClientNetwork::from(client);
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(&client) {
            self.clients.retain(|_, limiter| limiter.refilled_at > now);
        }
        let limiter = if self.clients.len() < CLIENTS_MAX {
            self.clients.entry(client).or_default()
        } else {
            self.clients.get_mut(&client).unwrap_or(&mut self.shared_limiter)
        };
        limiter.record(now)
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
        assert_eq!(client_limiters.clients.len(), CLIENTS_MAX);
        assert!(
            client_limiters.record(client(30_000), BootTime::ZERO) > 0,
            "untracked clients should share one limiter"
        );
        assert!(client_limiters.record(client(1), BootTime::ZERO) > 0, "still tracked");
        assert_eq!(client_limiters.record(client(30_000), BootTime::from_ms(60_000)), 0);
        assert_eq!(client_limiters.clients.len(), 1);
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
