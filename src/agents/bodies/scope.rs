//! Decides which agents may share parts of their reports, and which effective configurations resemble each other.

use std::sync::Arc;

use ampora_base::net::limits::Consumer;
use ampora_proto::frame::digest;
use ampora_view::reported;
use bytes::Bytes;

/// The agents of one token and one team. Agents without a token are divided by their network instead.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BodyScope {
    /// The token or the network.
    pub consumer: Consumer,
    /// The team.
    pub team: Option<Arc<str>>,
}

/// Hashes the *shape* of an encoded `EffectiveConfig` message: the names of its files, and each line up to its first
/// colon. Configurations of one shape usually differ only in a few values. A collision only costs space.
pub(super) fn shape(body: &Bytes) -> u64 {
    let mix = |hash: u64, bytes: &[u8]| hash.rotate_left(5).wrapping_mul(31).wrapping_add(digest(bytes));
    let mut hash = 0;
    for (name, file) in reported::files(body.clone()).unwrap_or_default() {
        hash = mix(hash, name.as_bytes());
        let mut rest = &file.body[..];
        while let Some(end) = memchr::memchr(b'\n', rest) {
            hash = mix(hash, &rest[..memchr::memchr(b':', &rest[..end]).unwrap_or(0)]);
            rest = &rest[end + 1..];
        }
    }
    hash
}
