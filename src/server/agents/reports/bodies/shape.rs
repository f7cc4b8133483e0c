//! Decides which effective configurations resemble each other.

/// The *shape* of an effective configuration: its numbers of lines and of colons. Configurations of one quota key and
/// shape usually differ only in a few values. If they do not, they are stored whole.
pub(super) type Shape = [usize; 2];

/// Returns the shape of an encoded `EffectiveConfig` message.
pub(super) fn shape(body: &[u8]) -> Shape {
    [b'\n', b':'].map(|byte| memchr::memchr_iter(byte, body).count())
}
