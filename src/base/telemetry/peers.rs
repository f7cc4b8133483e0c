//! Counts refused peer connections and messages by reason.

use super::names;

/// The reason why a peer connection or message was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRejection {
    /// The key is missing or not trusted.
    Key,
    /// The handshake failed for another reason: no TLS, no common version, or a timeout.
    Handshake,
    /// A connection limit was reached.
    Overloaded,
    /// The message exceeds a size limit.
    Oversize,
    /// The message could not be decoded.
    Malformed,
    /// The call number was already used on this connection.
    Replayed,
    /// A non-member made a call that is reserved for members.
    NotAMember,
    /// The response matches no pending call.
    Unsolicited,
}

impl PeerRejection {
    const ALL: [Self; 8] = [
        Self::Key,
        Self::Handshake,
        Self::Overloaded,
        Self::Oversize,
        Self::Malformed,
        Self::Replayed,
        Self::NotAMember,
        Self::Unsolicited,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Handshake => "handshake",
            Self::Overloaded => "overloaded",
            Self::Oversize => "oversize",
            Self::Malformed => "malformed",
            Self::Replayed => "replayed",
            Self::NotAMember => "stranger",
            Self::Unsolicited => "unsolicited",
        }
    }

    /// Counts one refusal.
    pub fn count(self) {
        metrics::counter!(names::PEER_REFUSED, "reason" => self.label()).increment(1);
    }
}

/// Initializes all counters to 0, so that they are exported before their first increment.
pub fn register() {
    for reason in PeerRejection::ALL {
        metrics::counter!(names::PEER_REFUSED, "reason" => reason.label()).absolute(0);
    }
}
