//! Encodes stored values and messages between nodes: bincode in a versioned envelope with a checksum.
//!
//! This is the only module that uses bincode. Decoding always has a size limit and fails if bytes are left over.
//!
//! The encoding differs from plain bincode in one point: a struct starts with the number of its fields. Any struct can
//! therefore gain fields, as often as needed. Append the field with `#[serde(default, skip_serializing_if = …)]`:
//!
//! - While the field has its default, the bytes stay the same, and older programs can read them.
//! - Bytes without the field are read with its default.
//! - An older program refuses bytes with the field, instead of losing its value.

mod decoder;
mod encoder;

use std::fmt::Display;
use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::decoder::{CountedFields, Decoder, StructLayout};
pub(crate) use self::encoder::to_bytes;

/// First byte of every envelope.
const MAGIC: u8 = 0xA5;

/// Version of the encoding of values. It must change whenever the encoding changes.
const FORMAT: u16 = 2;

/// `[magic u8][format u16][kind u16][length u32]`, big-endian.
const HEADER_BYTES: usize = 9;

/// crc32c of all preceding bytes.
const CHECKSUM_BYTES: usize = 4;

/// Largest stored value. Log entries stay below 512 KiB, and parts of configuration bodies below 300 KiB.
const VALUE_BYTES_MAX: usize = 1024 * 1024;

/// Largest message between nodes: a body of 8 MiB plus its surrounding fields.
const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024 + 32 * 1024;

/// The size from which compression is worth its time.
const COMPRESSED_BYTES_MIN: usize = 384;

/// The maximum number of fields of a struct: the bits of the mask that says which are present.
const FIELDS_MAX: usize = u64::BITS as usize;

/// Replaces a struct's field count if an omitted field precedes a present one. A bit mask of present fields follows.
const HAS_GAPS: u8 = u8::MAX;

/// The reason why a value cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CodecError(Box<str>);

impl CodecError {
    #[cold]
    pub(crate) fn new(reason: impl Display) -> Self {
        Self(reason.to_string().into())
    }
}

impl serde::ser::Error for CodecError {
    fn custom<T: Display>(reason: T) -> Self {
        Self::new(reason)
    }
}

impl serde::de::Error for CodecError {
    fn custom<T: Display>(reason: T) -> Self {
        Self::new(reason)
    }
}

/// The type of the value in an envelope. The numbers are persistent: append new ones, never reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum EnvelopeKind {
    /// A log entry with its ID.
    LogEntry = 1,
    /// A Raft vote.
    Vote = 2,
    /// A log ID, for example how far the log was purged.
    LogId = 3,
    /// The last log entry that the stored rows reflect.
    Applied = 4,
    /// A row of the fleet.
    Row = 5,
    /// The header of a backup.
    BackupHead = 6,
    /// Rows of a backup.
    BackupRows = 7,
    /// The end of a backup.
    BackupEnd = 8,
    /// The export cursors and the hidden events of a history spool.
    SpoolMarks = 9,
    /// A page of the time series of the data flow.
    FlowSeries = 10,
    /// A page of the history of volume.
    VolumeHistory = 11,
    /// A request to another node. Never stored.
    PeerCall = 32,
    /// A response of another node. Never stored.
    PeerAnswer = 33,
}

/// Encodes a value for storage.
///
/// # Errors
/// Fails if the value is larger than the limit for stored values.
pub fn encode<T: Serialize>(kind: EnvelopeKind, value: &T) -> io::Result<Vec<u8>> {
    seal(kind, &to_bytes(value).map_err(io::Error::other)?, VALUE_BYTES_MAX)
}

/// Encodes a message to another node.
///
/// # Errors
/// Fails if the value is larger than the limit for messages.
pub fn encode_message<T: Serialize>(kind: EnvelopeKind, value: &T) -> io::Result<Vec<u8>> {
    seal(kind, &to_bytes(value).map_err(io::Error::other)?, MESSAGE_BYTES_MAX)
}

/// Puts an encoded value into an envelope.
fn seal(kind: EnvelopeKind, body: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
    check_size(body, bytes_max)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    let mut out = Vec::with_capacity(HEADER_BYTES + body.len() + CHECKSUM_BYTES);
    out.push(MAGIC);
    out.extend_from_slice(&FORMAT.to_be_bytes());
    out.extend_from_slice(&(kind as u16).to_be_bytes());
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(body);
    let crc = crc32c::crc32c(&out);
    out.extend_from_slice(&crc.to_be_bytes());
    Ok(out)
}

/// Decodes a value that [`encode`] wrote.
///
/// # Errors
/// Fails if the kind, the format or the checksum is wrong, or if bytes are left over.
pub fn decode<T: DeserializeOwned>(kind: EnvelopeKind, bytes: &[u8]) -> io::Result<T> {
    decode_envelope(kind, bytes, VALUE_BYTES_MAX)
}

/// Decodes a message that another node encoded with [`encode_message`].
///
/// # Errors
/// Fails in the same cases as [`decode`].
pub fn decode_message<T: DeserializeOwned>(kind: EnvelopeKind, bytes: &[u8]) -> io::Result<T> {
    decode_envelope(kind, bytes, MESSAGE_BYTES_MAX)
}

fn decode_envelope<T: DeserializeOwned>(kind: EnvelopeKind, bytes: &[u8], bytes_max: usize) -> io::Result<T> {
    let body = verify_envelope(kind, FORMAT, bytes)?;
    check_size(body, bytes_max)?;
    Decoder::<CountedFields>::new(body).read_all().map_err(|error| invalid(kind, &error))
}

fn check_size(body: &[u8], bytes_max: usize) -> io::Result<()> {
    if body.len() > bytes_max {
        return Err(io::Error::other(format!("a value of {} bytes is larger than {bytes_max}", body.len())));
    }
    Ok(())
}

/// Checks the checksum and the header of an envelope, and returns the encoded value inside it.
pub(crate) fn verify_envelope(kind: EnvelopeKind, format: u16, bytes: &[u8]) -> io::Result<&[u8]> {
    let crc_offset = bytes.len().checked_sub(CHECKSUM_BYTES);
    let (head, body, crc) = crc_offset
        .and_then(|crc_offset| {
            let (rest, crc) = bytes.split_at(crc_offset);
            let (head, body) = rest.split_at_checked(HEADER_BYTES)?;
            Some((head, body, crc))
        })
        .ok_or_else(|| invalid(kind, &"the envelope is incomplete"))?;
    let computed_crc = crc32c::crc32c(&bytes[..bytes.len() - CHECKSUM_BYTES]).to_be_bytes();
    if computed_crc != crc {
        return Err(invalid(kind, &"the checksum does not match"));
    }
    let mut expected = vec![MAGIC];
    expected.extend_from_slice(&format.to_be_bytes());
    expected.extend_from_slice(&(kind as u16).to_be_bytes());
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    expected.extend_from_slice(&length.to_be_bytes());
    if head != expected {
        return Err(invalid(kind, &"it has another kind or was written by another version of this program"));
    }
    Ok(body)
}

/// Returns `bytes` as an LZ4 block, unless they are few or would not shrink.
pub(crate) fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    let compressed = (bytes.len() >= COMPRESSED_BYTES_MIN).then(|| lz4_flex::block::compress(bytes));
    compressed.filter(|compressed| compressed.len() < bytes.len())
}

fn invalid(kind: EnvelopeKind, what: &dyn Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a {kind:?} cannot be read: {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_fails<T>(result: io::Result<T>, reason: &str) {
        let error = result.map(drop).expect_err(reason).to_string();
        assert!(error.contains(reason), "{error}");
    }

    #[test]
    fn encoded_values_are_decoded() {
        let value = (7_u64, "text".to_owned(), vec![1_u8, 2, 3]);
        let bytes = encode(EnvelopeKind::Row, &value).unwrap();
        assert_eq!(decode::<(u64, String, Vec<u8>)>(EnvelopeKind::Row, &bytes).unwrap(), value);
        assert_fails(decode::<(u64, String, Vec<u8>)>(EnvelopeKind::Vote, &bytes), "it has another kind");
    }

    /// One record in three successive versions of the program.
    mod versions {
        use serde::{Deserialize, Serialize};

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        pub(super) struct First {
            pub(super) count: u32,
        }

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        pub(super) struct Second {
            pub(super) count: u32,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub(super) owner: Option<String>,
        }

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        pub(super) struct Third {
            pub(super) count: u32,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub(super) owner: Option<String>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            pub(super) ports: Vec<u16>,
        }
    }

    #[test]
    fn a_record_can_gain_a_field_twice() {
        use versions::{First, Second, Third};

        fn bytes_of(record: impl Serialize) -> Vec<u8> {
            encode(EnvelopeKind::Row, &(vec![record], "end")).unwrap()
        }
        fn read<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
            let (mut records, end): (Vec<T>, String) = decode(EnvelopeKind::Row, bytes)?;
            assert_eq!(end, "end");
            Ok(records.remove(0))
        }
        let third = |owner: Option<&str>, ports: &[u16]| Third {
            count: 7,
            owner: owner.map(str::to_owned),
            ports: ports.to_vec(),
        };

        // Each version reads what the earlier ones wrote, and writes the same while its new fields are not in use.
        let first = bytes_of(First { count: 7 });
        let second = bytes_of(Second { count: 7, owner: Some("ada".into()) });
        assert_eq!(read::<Second>(&first).unwrap(), Second { count: 7, owner: None });
        assert_eq!(read::<Third>(&first).unwrap(), third(None, &[]));
        assert_eq!(read::<Third>(&second).unwrap(), third(Some("ada"), &[]));
        assert_eq!(bytes_of(third(None, &[])), first);
        assert_eq!(bytes_of(third(Some("ada"), &[])), second);

        // An earlier version refuses a field that it does not know, whether the one before it is set or not.
        assert_fails(read::<First>(&second), "a later version");
        for owner in [None, Some("ada")] {
            let bytes = bytes_of(third(owner, &[4317]));
            assert_eq!(read::<Third>(&bytes).unwrap(), third(owner, &[4317]));
            assert_fails(read::<Second>(&bytes), "a later version");
            assert_fails(read::<First>(&bytes), "a later version");
        }
    }

    #[test]
    fn any_changed_byte_is_detected() {
        let bytes = encode(EnvelopeKind::Row, &(7_u64, "text")).unwrap();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_fails(decode::<(u64, String)>(EnvelopeKind::Row, &changed), "the checksum does not match");
        }
        for end in 0..bytes.len() {
            let reason = if end < HEADER_BYTES + CHECKSUM_BYTES { "is incomplete" } else { "does not match" };
            assert_fails(decode::<(u64, String)>(EnvelopeKind::Row, &bytes[..end]), reason);
        }
    }

    #[test]
    fn malicious_lengths_are_errors_and_allocate_nothing() {
        let malicious = encode(EnvelopeKind::Row, &(1_u64 << 40)).unwrap();
        assert_fails(decode::<Vec<u64>>(EnvelopeKind::Row, &malicious), "longer than the rest");
        assert_fails(decode::<String>(EnvelopeKind::Row, &malicious), "longer than the rest");
        let left_over = encode(EnvelopeKind::Row, &(1_u8, 2_u8)).unwrap();
        assert_fails(decode::<u8>(EnvelopeKind::Row, &left_over), "bytes are left over");
    }

    #[test]
    fn messages_may_be_larger_than_stored_values() {
        let large = vec!["x".repeat(VALUE_BYTES_MAX); 8];
        let bytes = encode_message(EnvelopeKind::PeerAnswer, &large).unwrap();
        let decoded: Vec<String> = decode_message(EnvelopeKind::PeerAnswer, &bytes).unwrap();
        assert!(decoded == large);
        assert_fails(decode::<Vec<String>>(EnvelopeKind::PeerAnswer, &bytes), "is larger than");
        assert_fails(encode(EnvelopeKind::PeerAnswer, &large), &format!("is larger than {VALUE_BYTES_MAX}"));
        let larger = "x".repeat(MESSAGE_BYTES_MAX + 1);
        assert_fails(encode_message(EnvelopeKind::PeerAnswer, &larger), &format!("is larger than {MESSAGE_BYTES_MAX}"));
    }
}
