//! Counts refused peer connections and messages by reason.

use super::names;

/// The reason why a peer connection or message was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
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
    #[strum(serialize = "stranger")]
    NotAMember,
    /// The response matches no pending call.
    Unsolicited,
}

impl PeerRejection {
    /// Counts one refusal.
    pub fn count(self) {
        metrics::counter!(names::PEER_REFUSED, "reason" => <&str>::from(self)).increment(1);
    }
}
