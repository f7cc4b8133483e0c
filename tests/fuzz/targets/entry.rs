//! Fuzz target: decodes arbitrary bytes as stored values.
//!
//! The result must be an error, or a value that survives an encode/decode round trip. The first byte selects the
//! type. If its highest bit is set, the remaining bytes are the body, and the target adds a valid envelope, because
//! mutations would hardly ever produce a valid checksum.

use ampora_fleet::rows::{Row, RowKey};
use ampora_storage::codec::{EnvelopeKind, decode, encode};
use ampora_storage::log::{Entry, LogId, Vote};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Panics if a guarantee is violated.
pub(crate) fn check(bytes: &[u8]) {
    let Some((type_byte, rest)) = bytes.split_first() else {
        return;
    };
    let add_envelope = type_byte & 0x80 != 0;
    match type_byte & 0x07 {
        0..=2 => check_round_trip::<Entry>(EnvelopeKind::LogEntry, rest, add_envelope),
        3 => check_round_trip::<Vote>(EnvelopeKind::Vote, rest, add_envelope),
        4 => check_round_trip::<Option<LogId>>(EnvelopeKind::LogId, rest, add_envelope),
        5 | 6 => check_round_trip::<Row>(EnvelopeKind::Row, rest, add_envelope),
        _ => check_row_key(rest),
    }
}

fn check_round_trip<T: Serialize + DeserializeOwned>(kind: EnvelopeKind, bytes: &[u8], add_envelope: bool) {
    let envelope;
    let bytes = if add_envelope {
        envelope = wrap_in_envelope(kind, bytes);
        &envelope
    } else {
        bytes
    };
    let Ok(value) = decode::<T>(kind, bytes) else {
        return;
    };
    let written = encode(kind, &value).expect("a decoded value can be encoded");
    let again = decode::<T>(kind, &written).expect("an encoded value can be decoded");
    assert_eq!(encode(kind, &again).expect("the value should encode again"), written);
}

fn wrap_in_envelope(kind: EnvelopeKind, body: &[u8]) -> Vec<u8> {
    // The first five bytes are the magic byte, the format and the kind.
    let mut out = encode(kind, &()).expect("an empty value can be encoded");
    out.truncate(5);
    let length = u32::try_from(body.len()).expect("inputs are small");
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(body);
    let crc = crc32c::crc32c(&out);
    out.extend_from_slice(&crc.to_be_bytes());
    out
}

fn check_row_key(bytes: &[u8]) {
    if let Some(key) = RowKey::from_bytes(bytes) {
        assert_eq!(key.to_bytes(), bytes);
    }
}
