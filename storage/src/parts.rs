//! Stores values of any size in a store that only holds small values.
//!
//! A value is split into numbered parts under adjacent keys. The first part starts with a header that holds the
//! number of parts, the length and a checksum. A large value is first compressed as an LZ4 block, because the store
//! writes each byte several times, and reads all of them at startup.

use std::io;

use crate::codec::compress;
use crate::kv::{Kv, Op, VALUE_BYTES_MAX};

/// Payload bytes of a part. This leaves room for the header in the first part.
const PART_BYTES: usize = VALUE_BYTES_MAX - HEADER_BYTES;

/// Size of the header: `[parts u16][length u32][crc32c u32]`, big-endian.
const HEADER_BYTES: usize = 10;

/// The bit of the number of parts that marks a compressed value. The length and the checksum are those of the original.
const COMPRESSED_BIT: u16 = 1 << 15;

/// Maximum number of parts of a value.
///
/// 320 parts hold 1.3 MB, more than the 1 MiB limit of stored values. The limit also keeps the first byte of a part
/// number at 0 or 1, so the parts of the key `a` sort before those of a longer key such as `ab`.
const PARTS_MAX: usize = 320;

/// Length of the part number at the end of a key.
const NUMBER_BYTES: usize = 2;

/// Returns the key of a part.
pub(crate) fn part_key(key: &[u8], part: usize) -> io::Result<Vec<u8>> {
    let number = u16::try_from(part).map_err(io::Error::other)?;
    let mut out = Vec::with_capacity(key.len() + NUMBER_BYTES);
    out.extend_from_slice(key);
    out.extend_from_slice(&number.to_be_bytes());
    Ok(out)
}

/// The start of the first part of a value.
#[derive(Clone, Copy, Debug)]
struct Header {
    parts: usize,
    is_compressed: bool,
    length: usize,
    crc: u32,
}

fn parse_header(value: &[u8]) -> Option<Header> {
    let parts = u16::from_be_bytes(value.get(..2)?.try_into().ok()?);
    let length = u32::from_be_bytes(value.get(2..6)?.try_into().ok()?);
    Some(Header {
        parts: usize::from(parts & !COMPRESSED_BIT),
        is_compressed: parts & COMPRESSED_BIT != 0,
        length: usize::try_from(length).ok().filter(|length| count(*length) <= PARTS_MAX)?,
        crc: u32::from_be_bytes(value.get(6..HEADER_BYTES)?.try_into().ok()?),
    })
}

/// Returns the number of parts into which a value of this size is split at most. Writing each part takes one [`Op`].
pub fn count(bytes: usize) -> usize {
    bytes.div_ceil(PART_BYTES).max(1)
}

/// Appends to `ops` the changes that store `value`. The key must not have a value yet.
///
/// # Errors
/// Fails if the value is larger than a store may hold.
pub fn put_new(ops: &mut Vec<Op>, key: &[u8], value: &[u8]) -> io::Result<()> {
    if count(value.len()) > PARTS_MAX {
        return Err(io::Error::other(format!("a value of {} bytes is larger than a store may hold", value.len())));
    }
    let length = u32::try_from(value.len()).map_err(io::Error::other)?;
    let compressed = compress(value);
    let (payload, flag) = compressed.as_deref().map_or((value, 0), |compressed| (compressed, COMPRESSED_BIT));
    let parts = count(payload.len());
    let part_count = u16::try_from(parts).map_err(io::Error::other)? | flag;
    for part in 0..parts {
        let from = part * PART_BYTES;
        let bytes = &payload[from..payload.len().min(from + PART_BYTES)];
        let mut stored = Vec::with_capacity(HEADER_BYTES + bytes.len());
        if part == 0 {
            stored.extend_from_slice(&part_count.to_be_bytes());
            stored.extend_from_slice(&length.to_be_bytes());
            stored.extend_from_slice(&crc32c::crc32c(value).to_be_bytes());
        }
        stored.extend_from_slice(bytes);
        ops.push(Op::Put(part_key(key, part)?, stored));
    }
    Ok(())
}

/// Appends to `ops` the changes that store `value` and remove any surplus parts of the previous value.
///
/// # Errors
/// Fails if the store cannot be read, or if the value is larger than a store may hold.
pub fn put(kv: &dyn Kv, ops: &mut Vec<Op>, key: &[u8], value: &[u8]) -> io::Result<()> {
    let old_part_count = stored_part_count(kv, key)?;
    let ops_before = ops.len();
    put_new(ops, key, value)?;
    for part in ops.len() - ops_before..old_part_count {
        ops.push(Op::Remove(part_key(key, part)?));
    }
    Ok(())
}

/// Appends to `ops` the changes that remove a key with all its parts.
///
/// # Errors
/// Fails if the store cannot be read.
pub fn remove(kv: &dyn Kv, ops: &mut Vec<Op>, key: &[u8]) -> io::Result<()> {
    for part in 0..stored_part_count(kv, key)? {
        ops.push(Op::Remove(part_key(key, part)?));
    }
    Ok(())
}

fn stored_part_count(kv: &dyn Kv, key: &[u8]) -> io::Result<usize> {
    let first = kv.get(&part_key(key, 0)?)?;
    Ok(first.and_then(|first| parse_header(&first)).map_or(0, |header| header.parts))
}

/// Returns the complete value of a key.
///
/// # Errors
/// Fails if the store cannot be read or if the value is incomplete. A partial value is never returned.
pub fn get(kv: &dyn Kv, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let Some(first) = kv.get(&part_key(key, 0)?)? else {
        return Ok(None);
    };
    let mut assembler = PartAssembler::begin(key, first)?;
    while assembler.needs_more_parts() {
        let next = kv.get(&part_key(key, assembler.parts_seen)?)?;
        assembler.add(next.ok_or_else(|| damaged(key, "a part is missing"))?);
    }
    assembler.finish().map(Some)
}

/// Joins parts that arrive in key order, for example from a range scan.
#[derive(Debug)]
pub struct PartAssembler {
    key: Vec<u8>,
    header: Header,
    parts_seen: usize,
    value: Vec<u8>,
}

impl PartAssembler {
    /// Starts with the first part of `key`.
    ///
    /// # Errors
    /// Fails if the part has no header.
    pub fn begin(key: &[u8], first: Vec<u8>) -> io::Result<Self> {
        let header = parse_header(&first).ok_or_else(|| damaged(key, "the header is invalid"))?;
        let mut value = Vec::with_capacity(header.length.min(header.parts * PART_BYTES));
        value.extend_from_slice(first.get(HEADER_BYTES..).unwrap_or_default());
        Ok(Self { key: key.to_vec(), header, parts_seen: 1, value })
    }

    /// Returns whether more parts are needed.
    pub fn needs_more_parts(&self) -> bool {
        self.parts_seen < self.header.parts
    }

    /// Adds the next part.
    pub fn add(&mut self, part: Vec<u8>) {
        self.parts_seen += 1;
        self.value.extend_from_slice(&part);
    }

    /// Returns the joined value.
    ///
    /// # Errors
    /// Fails if the length or the checksum differs from the header.
    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        if self.header.is_compressed {
            let original = lz4_flex::block::decompress(&self.value, self.header.length);
            self.value = original.map_err(|error| damaged(&self.key, &error.to_string()))?;
        }
        if self.needs_more_parts() || self.value.len() != self.header.length {
            return Err(damaged(&self.key, "its length differs from the header"));
        }
        if crc32c::crc32c(&self.value) != self.header.crc {
            return Err(damaged(&self.key, "its checksum does not match"));
        }
        Ok(self.value)
    }
}

fn damaged(key: &[u8], what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the stored value {} is damaged: {what}", hex::encode(key)))
}

/// Number of pairs that [`walk`] reads at a time.
const PAIRS_PER_READ: usize = 256;

/// Calls `visit` with every complete value from `from` (inclusive) to `to` (exclusive), in key order, until it returns
/// false.
///
/// # Errors
/// Fails if the store cannot be read, if a value is incomplete, or if `visit` fails.
pub fn walk(
    kv: &dyn Kv,
    from: &[u8],
    to: &[u8],
    mut visit: impl FnMut(&[u8], Vec<u8>) -> io::Result<bool>,
) -> io::Result<()> {
    let mut from = from.to_vec();
    let mut assembler: Option<PartAssembler> = None;
    loop {
        let page = kv.range(&from, to, PAIRS_PER_READ)?;
        let Some((last, _)) = page.last() else {
            return match assembler {
                Some(assembler) => Err(damaged(&assembler.key, "a part is missing")),
                None => Ok(()),
            };
        };
        from.clone_from(last);
        from.push(0);
        for (key, value) in page {
            let key_len = key.len().saturating_sub(NUMBER_BYTES);
            let current = match assembler.take() {
                None => PartAssembler::begin(&key[..key_len], value)?,
                Some(mut current) if current.key == key[..key_len] => {
                    current.add(value);
                    current
                }
                Some(current) => return Err(damaged(&current.key, "a part is missing")),
            };
            if current.needs_more_parts() {
                assembler = Some(current);
                continue;
            }
            let key = current.key.clone();
            if !visit(&key, current.finish()?)? {
                return Ok(());
            }
        }
    }
}

/// Returns bytes that cannot be compressed.
#[cfg(test)]
pub(crate) fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    blake3::Hasher::new().finalize_xof().fill(&mut noise);
    noise
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::CrashKv;

    fn set(kv: &CrashKv, key: &[u8], value: &[u8]) {
        let mut ops = Vec::new();
        put(kv, &mut ops, key, value).unwrap();
        kv.batch(ops).unwrap();
    }

    #[test]
    fn values_of_all_sizes_are_read_back_and_removed_completely() {
        let kv = CrashKv::default();
        for bytes in [0, 1, PART_BYTES, PART_BYTES + 1, 262_144, 1_048_576, 5] {
            let value = noise(bytes);
            set(&kv, b"key", &value);
            assert_eq!(get(&kv, b"key").unwrap(), Some(value));
            let stored = kv.range(b"a", b"z", 1000).unwrap().len();
            assert_eq!(stored, count(bytes), "{bytes} bytes");
        }
        let mut ops = Vec::new();
        remove(&kv, &mut ops, b"key").unwrap();
        kv.batch(ops).unwrap();
        assert!(kv.range(b"a", b"z", 9).unwrap().is_empty());
    }

    #[test]
    fn a_compressed_value_replaces_all_parts_of_a_longer_one() {
        let (kv, repetitive) = (CrashKv::default(), noise(5_000).repeat(10));
        set(&kv, b"key", &noise(50_000));
        set(&kv, b"key", &repetitive);
        assert_eq!(kv.range(b"a", b"z", 99).unwrap().len(), 2);
        assert_eq!(get(&kv, b"key").unwrap(), Some(repetitive));
        kv.batch(vec![Op::Put(part_key(b"key", 1).unwrap(), noise(1_100))]).unwrap();
        assert_eq!(get(&kv, b"key").unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn walk_returns_joined_values_in_key_order() {
        let kv = CrashKv::default();
        set(&kv, b"ab", &noise(9000));
        set(&kv, b"a", &noise(5000));
        set(&kv, b"b", &[3]);
        let mut seen = Vec::new();
        walk(&kv, b"a", b"z", |key, value| {
            seen.push((key.to_vec(), value.len()));
            Ok(true)
        })
        .unwrap();
        assert_eq!(seen, [(b"a".to_vec(), 5000), (b"ab".to_vec(), 9000), (b"b".to_vec(), 1)]);
    }

    #[test]
    fn an_incomplete_value_is_an_error() {
        let kv = CrashKv::default();
        set(&kv, b"key", &noise(9000));
        let second = part_key(b"key", 1).unwrap();
        kv.batch(vec![Op::Put(second.clone(), vec![8; PART_BYTES])]).unwrap();
        assert!(get(&kv, b"key").unwrap_err().to_string().ends_with("its checksum does not match"));
        kv.batch(vec![Op::Remove(second)]).unwrap();
        assert!(get(&kv, b"key").unwrap_err().to_string().ends_with("a part is missing"));
        assert!(walk(&kv, b"a", b"z", |_, _| Ok(true)).unwrap_err().to_string().ends_with("a part is missing"));
    }
}
