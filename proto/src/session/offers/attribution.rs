//! Finds the configuration that an agent means if it reports FAILED without a hash.
//!
//! The specification requires the hash, but some clients omit it. The session fills it in, so that the rest of the
//! system sees an ordinary failure.

use bytes::Bytes;

use super::{LastOffer, OfferState};
use crate::wire;

impl OfferState {
    /// Fills in the hash of a FAILED status that has none, unless the failed configuration is unknown.
    ///
    /// The failure belongs to the offer that awaits its result. If `may_repeat` is set, the status may be an old one
    /// that is sent again, so this holds only if no earlier offer can have caused the failure. A repeated failure keeps
    /// the hash that it was given.
    pub(in crate::session) fn attribute_failure(&self, status: &mut wire::RemoteConfigStatus, may_repeat: bool) {
        if status.status() != wire::RemoteConfigStatuses::Failed || !status.last_remote_config_hash.is_empty() {
            return;
        }
        let open_offer = self.offered.as_ref().filter(|offered| self.awaits_result(offered));
        let cause = open_offer.filter(|offered| !(may_repeat && (self.reported_failed || offered.follows_open_offer)));
        let hash = match (cause, self.reported()) {
            (Some(offered), _) => *offered.hash,
            (None, Some(hash)) if self.reported_failed => hash,
            (None, _) => return,
        };
        status.last_remote_config_hash = Bytes::copy_from_slice(&hash);
    }

    /// Whether an offer of `hash` would follow an offer of another configuration whose result may still arrive.
    pub(super) fn follows_open_offer(&self, hash: [u8; 32]) -> bool {
        self.offered
            .as_ref()
            .is_some_and(|last| if *last.hash == hash { last.follows_open_offer } else { self.awaits_result(last) })
    }

    /// Whether the offer was written, and the agent has reported neither APPLIED nor FAILED for it.
    fn awaits_result(&self, offered: &LastOffer) -> bool {
        let is_reported = self.reported() == Some(*offered.hash);
        offered.written && if is_reported { self.reported_applying } else { !offered.answered }
    }
}
