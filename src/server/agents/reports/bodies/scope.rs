//! Decides which agents may share parts of their reports, and which effective configurations resemble each other.

use std::sync::Arc;

use ampora_base::net::limits::QuotaKey;

/// The agents of one token and one team. Agents without a token are divided by their network instead.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BodyScope {
    /// The token or the network.
    pub quota_key: QuotaKey,
    /// The team.
    pub team: Option<Arc<str>>,
}

/// The *shape* of an effective configuration: its numbers of lines and of colons. Configurations of one scope and shape
/// usually differ only in a few values. If they do not, they are stored whole.
pub(super) type Shape = [usize; 2];

/// Returns the shape of an encoded `EffectiveConfig` message.
pub(super) fn shape(body: &[u8]) -> Shape {
    [b'\n', b':'].map(|byte| memchr::memchr_iter(byte, body).count())
}
