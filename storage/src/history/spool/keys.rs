//! Encodes the keys of the history spool, and those values that consist only of big-endian numbers.
//!
//! Keys and values are persistent, and golden tests protect them. In the table, `ordinal` is a stream's number within
//! this spool, `at` is a wall time, `!` inverts all bits to reverse the sort order, `│part` is the part number of a
//! split value, and *sealed* means encoded by [`crate::codec`]. Each line shows a key, its value, and possibly a note
//! on the order of the keys.
//!
//! ```text
//! s ordinal                                 header of a stream (sealed)     ordinals grow: older streams come first
//! i stream id                               its ordinal
//! e ordinal seq │part                       an event (sealed, in parts)
//! a agent kind !at !stream !seq             ordinal, fence                  newest first, as histories are read
//! t at ordinal seq                          nothing                         oldest first, as events expire
//! d hash │part                              the text of a document (in parts)
//! c hash                                    number of events that refer to a document, and its size if it is stored
//! n                                         approximate size and number of all events
//! x ordinal                                 the last event that the sink has confirmed, and the last one sent to it
//! ```

use std::io;

use ampora_raft::ids::{BodyHash, Fence, InstanceUid};

use crate::history::event::{EventKind, StreamId};
use crate::history::query::Position;

/// Prefix of stream headers.
const STREAM_HEADERS: u8 = b's';
const STREAM_IDS: u8 = b'i';
const EVENTS: u8 = b'e';
const AGENT_INDEX: u8 = b'a';
const TIME_INDEX: u8 = b't';
const DOCUMENTS: u8 = b'd';
const REF_COUNTS: u8 = b'c';
const SENT_CURSORS: u8 = b'x';

/// The key of the totals.
pub(super) const TOTALS: &[u8] = b"n";

/// Length of the position in the key of an agent's index entry.
const INDEX_POSITION_BYTES: usize = 32;

/// The location of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EventLocation {
    /// The ordinal of its stream.
    pub(super) ordinal: u32,
    /// Its sequence number within the stream.
    pub(super) seq: u64,
}

/// Returns the range of all keys with a prefix.
fn prefix_range(prefix: u8) -> (Vec<u8>, Vec<u8>) {
    (vec![prefix], vec![prefix + 1])
}

fn key(prefix: u8, parts: &[&[u8]]) -> Vec<u8> {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = Vec::with_capacity(1 + bytes);
    out.push(prefix);
    for part in parts {
        out.extend_from_slice(part);
    }
    out
}

/// Reads numbers from the front of a key or value.
struct KeyReader<'a> {
    rest: &'a [u8],
}

impl KeyReader<'_> {
    fn take<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(damaged)?;
        self.rest = rest;
        Ok(*bytes)
    }

    fn expect_end(&self) -> io::Result<()> {
        match self.rest {
            [] => Ok(()),
            _ => Err(damaged()),
        }
    }
}

fn damaged() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "a key or number of the history spool is damaged",
    )
}

pub(super) fn stream_header_range() -> (Vec<u8>, Vec<u8>) {
    prefix_range(STREAM_HEADERS)
}

pub(super) fn stream_header_key(ordinal: u32) -> Vec<u8> {
    key(STREAM_HEADERS, &[&ordinal.to_be_bytes()])
}

/// Returns the ordinal in the key of a stream header or of a [`SentCursor`].
pub(super) fn ordinal_in_key(key: &[u8]) -> io::Result<u32> {
    let mut reader = KeyReader {
        rest: key.get(1..).unwrap_or_default(),
    };
    let ordinal = u32::from_be_bytes(reader.take()?);
    reader.expect_end().map(|()| ordinal)
}

pub(super) fn stream_id_key(stream: StreamId) -> Vec<u8> {
    key(STREAM_IDS, &[&stream.0.to_be_bytes()])
}

pub(super) fn encode_ordinal(ordinal: u32) -> Vec<u8> {
    ordinal.to_be_bytes().to_vec()
}

pub(super) fn decode_ordinal(value: &[u8]) -> io::Result<u32> {
    let mut reader = KeyReader { rest: value };
    let ordinal = u32::from_be_bytes(reader.take()?);
    reader.expect_end().map(|()| ordinal)
}

/// Returns the key of an event. It sorts before all parts of the event.
pub(super) fn event_key(location: EventLocation) -> Vec<u8> {
    key(
        EVENTS,
        &[&location.ordinal.to_be_bytes(), &location.seq.to_be_bytes()],
    )
}

/// Returns a key after all events of a stream.
pub(super) fn events_end(ordinal: u32) -> Vec<u8> {
    key(EVENTS, &[&ordinal.to_be_bytes(), &[0xff; 9]])
}

/// Returns the location in an event's key, with or without a part number at the end.
pub(super) fn event_location(key: &[u8]) -> io::Result<EventLocation> {
    let mut reader = KeyReader {
        rest: key.get(1..).unwrap_or_default(),
    };
    Ok(EventLocation {
        ordinal: u32::from_be_bytes(reader.take()?),
        seq: u64::from_be_bytes(reader.take()?),
    })
}

/// Returns the range of the index by agent.
pub(super) fn agent_index_range() -> (Vec<u8>, Vec<u8>) {
    prefix_range(AGENT_INDEX)
}

/// Returns the stored number of a kind: its index in [`EventKind::ALL`].
fn kind_number(kind: EventKind) -> u8 {
    match kind {
        EventKind::Connected => 0,
        EventKind::Disconnected => 1,
        EventKind::Health => 2,
        EventKind::Description => 3,
        EventKind::ConfigStatus => 4,
        EventKind::EffectiveConfig => 5,
        EventKind::Packages => 6,
    }
}

fn agent_kind_prefix(agent: InstanceUid, kind: EventKind) -> Vec<u8> {
    key(AGENT_INDEX, &[agent.as_bytes(), &[kind_number(kind)]])
}

/// Returns the index key of an event. Later positions have smaller keys.
pub(super) fn agent_index_key(agent: InstanceUid, kind: EventKind, position: Position) -> Vec<u8> {
    let mut out = agent_kind_prefix(agent, kind);
    out.extend_from_slice(&(!position.at_ms).to_be_bytes());
    out.extend_from_slice(&(!position.stream.0).to_be_bytes());
    out.extend_from_slice(&(!position.seq).to_be_bytes());
    out
}

/// Returns the key at which to start scanning the events of an agent and kind, going back in time from `at_ms`.
pub(super) fn agent_index_start(agent: InstanceUid, kind: EventKind, at_ms: u64) -> Vec<u8> {
    let mut out = agent_kind_prefix(agent, kind);
    out.extend_from_slice(&(!at_ms).to_be_bytes());
    out
}

/// Returns the key at which to stop scanning the events of an agent and kind, after including those at `at_ms`.
pub(super) fn agent_index_end(agent: InstanceUid, kind: EventKind, at_ms: u64) -> Vec<u8> {
    let mut out = agent_index_start(agent, kind, at_ms);
    out.extend_from_slice(&[0xff; INDEX_POSITION_BYTES]);
    out
}

/// Returns the prefix of an index key that identifies the agent and kind.
pub(super) fn agent_kind_prefix_of(key: &[u8]) -> io::Result<&[u8]> {
    let prefix_len = key.len().checked_sub(INDEX_POSITION_BYTES);
    prefix_len
        .and_then(|end| key.get(..end))
        .ok_or_else(damaged)
}

pub(super) fn agent_index_position(key: &[u8]) -> io::Result<Position> {
    let mut reader = KeyReader {
        rest: &key[agent_kind_prefix_of(key)?.len()..],
    };
    Ok(Position {
        at_ms: !u64::from_be_bytes(reader.take()?),
        stream: StreamId(!u128::from_be_bytes(reader.take()?)),
        seq: !u64::from_be_bytes(reader.take()?),
    })
}

pub(super) fn encode_agent_value(ordinal: u32, fence: Fence) -> Vec<u8> {
    [&ordinal.to_be_bytes()[..], &fence.0.to_be_bytes()].concat()
}

pub(super) fn decode_agent_value(value: &[u8]) -> io::Result<(u32, Fence)> {
    let mut reader = KeyReader { rest: value };
    let ordinal = u32::from_be_bytes(reader.take()?);
    let fence = Fence(u64::from_be_bytes(reader.take()?));
    reader.expect_end().map(|()| (ordinal, fence))
}

pub(super) fn time_index_key(at_ms: u64, location: EventLocation) -> Vec<u8> {
    let (ordinal, seq) = (location.ordinal.to_be_bytes(), location.seq.to_be_bytes());
    key(TIME_INDEX, &[&at_ms.to_be_bytes(), &ordinal, &seq])
}

/// Returns the range of all events before `before_ms`.
pub(super) fn time_range_before(before_ms: u64) -> (Vec<u8>, Vec<u8>) {
    (
        vec![TIME_INDEX],
        key(TIME_INDEX, &[&before_ms.to_be_bytes()]),
    )
}

/// Returns the range of all events, in the order of their times.
pub(super) fn time_index_range() -> (Vec<u8>, Vec<u8>) {
    prefix_range(TIME_INDEX)
}

pub(super) fn decode_time_key(key: &[u8]) -> io::Result<(u64, EventLocation)> {
    let mut reader = KeyReader {
        rest: key.get(1..).unwrap_or_default(),
    };
    let at_ms = u64::from_be_bytes(reader.take()?);
    let location = EventLocation {
        ordinal: u32::from_be_bytes(reader.take()?),
        seq: u64::from_be_bytes(reader.take()?),
    };
    reader.expect_end().map(|()| (at_ms, location))
}

pub(super) fn document_key(hash: BodyHash) -> Vec<u8> {
    key(DOCUMENTS, &[&hash.0])
}

pub(super) fn ref_count_key(hash: BodyHash) -> Vec<u8> {
    key(REF_COUNTS, &[&hash.0])
}

/// How many events refer to a document, and its size if it is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DocumentRefs {
    pub(super) events: u64,
    pub(super) bytes: Option<u32>,
}

impl DocumentRefs {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = self.events.to_be_bytes().to_vec();
        if let Some(bytes) = self.bytes {
            out.extend_from_slice(&bytes.to_be_bytes());
        }
        out
    }

    pub(super) fn decode(value: &[u8]) -> io::Result<Self> {
        let mut reader = KeyReader { rest: value };
        let events = u64::from_be_bytes(reader.take()?);
        if reader.rest.is_empty() {
            return Ok(Self {
                events,
                bytes: None,
            });
        }
        let bytes = Some(u32::from_be_bytes(reader.take()?));
        reader.expect_end().map(|()| Self { events, bytes })
    }
}

/// Size and number of all events. Every batch updates them, so that opening the spool need not count events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) bytes: u64,
    pub(super) events: u64,
}

impl Totals {
    pub(super) fn encode(self) -> Vec<u8> {
        [self.bytes.to_be_bytes(), self.events.to_be_bytes()].concat()
    }

    pub(super) fn decode(value: &[u8]) -> io::Result<Self> {
        let mut reader = KeyReader { rest: value };
        let bytes = u64::from_be_bytes(reader.take()?);
        let events = u64::from_be_bytes(reader.take()?);
        reader.expect_end().map(|()| Self { bytes, events })
    }
}

/// The export position of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SentCursor {
    /// The sink has all events up to here.
    pub(super) confirmed: u64,
    /// The events up to here were sent, but the sink may not have stored those after `confirmed`.
    pub(super) attempted: u64,
}

pub(super) fn sent_cursor_key(ordinal: u32) -> Vec<u8> {
    key(SENT_CURSORS, &[&ordinal.to_be_bytes()])
}

pub(super) fn sent_cursor_range() -> (Vec<u8>, Vec<u8>) {
    prefix_range(SENT_CURSORS)
}

impl SentCursor {
    pub(super) fn encode(self) -> Vec<u8> {
        [self.confirmed.to_be_bytes(), self.attempted.to_be_bytes()].concat()
    }

    pub(super) fn decode(value: &[u8]) -> io::Result<Self> {
        let mut reader = KeyReader { rest: value };
        let confirmed = u64::from_be_bytes(reader.take()?);
        let attempted = u64::from_be_bytes(reader.take()?);
        reader.expect_end().map(|()| Self {
            confirmed,
            attempted,
        })
    }
}
