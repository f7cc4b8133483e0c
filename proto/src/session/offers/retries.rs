//! Decides when an offer is repeated.

use ampora_time::BootTime;

use super::{LastOffer, OFFER_RETRY_FIRST_MS, OFFER_RETRY_MAX_MS, OFFER_RETRY_POLL_MS, Recipient};
use crate::session::Transport;

/// The first retry delay for polling agents that cannot report a configuration status.
const OFFER_RETRY_UNREPORTED_MS: u64 = 30_000;
/// How many times one hash is offered to a polling agent that cannot report a configuration status.
pub(super) const UNREPORTED_TRIES_MAX: u8 = 3;

impl LastOffer {
    /// Returns `true` if the agent applied the offer and then ran for a while before restarting.
    pub(super) fn ran_before_restart(&self, now: BootTime) -> bool {
        let age_ms = now.ms_since(self.at);
        self.applied && self.restarted && age_ms >= OFFER_RETRY_FIRST_MS
    }

    /// When to repeat this offer, by the table of the [parent module](super): `None` for never, [`BootTime::ZERO`] for
    /// immediately.
    pub(super) fn due_at(&self, recipient: Recipient) -> Option<BootTime> {
        let retry_at = |tries: u8| self.at + retry_delay_ms(tries);
        let is_polling = recipient.transport == Transport::Http;
        if !self.written {
            Some(retry_at(self.tries))
        } else if self.lost || self.superseded && recipient.reports_status() {
            Some(if self.tries <= 1 { BootTime::ZERO } else { retry_at(self.tries - 1) })
        } else if !recipient.reports_status() {
            let is_repeated = is_polling && self.tries < UNREPORTED_TRIES_MAX;
            let wait_ms = OFFER_RETRY_UNREPORTED_MS.saturating_mul(u64::from(self.tries));
            is_repeated.then(|| self.at + wait_ms)
        } else if self.tries == 0 {
            Some(BootTime::ZERO)
        } else if self.answered {
            None
        } else if !is_polling {
            Some(retry_at(self.tries))
        } else if self.tries == 1 {
            Some(self.at + OFFER_RETRY_POLL_MS)
        } else {
            Some(retry_at(self.tries - 1))
        }
    }
}

/// The delay before the next offer after `tries` offers. The first offer counts as 1.
fn retry_delay_ms(tries: u8) -> u64 {
    let doublings = u32::from(tries.saturating_sub(1)).min(10);
    (OFFER_RETRY_FIRST_MS << doublings).min(OFFER_RETRY_MAX_MS)
}
