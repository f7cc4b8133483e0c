//! Decides which effective configurations resemble each other.

/// The *shape* of an effective configuration: its numbers of lines and of colons. Configurations of one quota key and
/// shape usually differ only in a few values. If they do not, they are stored whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Shape {
    lines: usize,
    colons: usize,
}

/// Returns the shape of an encoded `EffectiveConfig` message.
pub(super) fn shape(body: &[u8]) -> Shape {
    let count = |byte| memchr::memchr_iter(byte, body).count();
    Shape { lines: count(b'\n'), colons: count(b':') }
}
