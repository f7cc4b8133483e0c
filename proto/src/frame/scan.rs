//! Finds the uid in a message that cannot be decoded.
//!
//! With the uid, the error reply reaches the right agent on a shared socket (C-294). The functions are safe on any
//! input.

use std::ops::Range;

use bytes::Bytes;

/// The protobuf key of `instance_uid`: field 1, length-delimited.
const UID_KEY: u64 = 0x0A;

/// Returns the last value of field 1 (`instance_uid`) that precedes the first invalid field. Returns empty bytes if
/// there is no such value.
pub(super) fn uid(body: &Bytes) -> Bytes {
    let mut found = Bytes::new();
    let mut offset = 0;
    // Each iteration consumes at least the key's byte, so the length of the body bounds the loop.
    while let Some((key, key_length)) = body.get(offset..).and_then(varint) {
        offset += key_length;
        let Some(Range { start, end }) = value_range(body, offset, key) else {
            break;
        };
        if key == UID_KEY {
            found = body.slice(start..end);
        }
        offset = end;
    }
    found
}

/// Returns the range of the value that follows `key`.
fn value_range(body: &Bytes, offset: usize, key: u64) -> Option<Range<usize>> {
    let rest = body.get(offset..)?;
    // The low three bits of a key are the wire type: 0 is a varint, 1 has 64 bits, 2 has a length, and 5 has 32 bits.
    let (start, length) = match key & 7 {
        0 => (offset, varint(rest)?.1),
        1 => (offset, 8),
        2 => {
            let (length, prefix_length) = varint(rest)?;
            (offset + prefix_length, usize::try_from(length).ok()?)
        }
        5 => (offset, 4),
        _ => return None,
    };
    let end = start.checked_add(length)?;
    (end <= body.len()).then_some(start..end)
}

/// Returns the value and length of the leading varint, or `None` if it is incomplete or exceeds 64 bits.
pub(super) fn varint(bytes: &[u8]) -> Option<(u64, usize)> {
    let mut value = 0_u64;
    for (index, byte) in bytes.iter().take(10).enumerate() {
        let bits = u64::from(byte & 0x7F);
        if index == 9 && bits > 1 {
            return None;
        }
        value |= bits << (7 * index);
        if byte & 0x80 == 0 {
            return Some((value, index + 1));
        }
    }
    None
}
