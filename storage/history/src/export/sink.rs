//! The interface of an export destination.
//!
//! A sink is transactional: it stores a whole batch together with its cursor, or nothing.

use std::error::Error;

use futures_util::future::BoxFuture;

use crate::event::{Document, SpooledEvent};
use crate::spool::Stream;

/// An error of a sink. The request may have taken effect.
pub type SinkError = Box<dyn Error + Send + Sync>;

/// The sequence numbers up to which a sink has stored one stream. Zero means that nothing is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursors {
    /// The cursor of the events.
    pub events: u64,
    /// The cursor of the *latest state*, which consists of the newest event per agent and kind.
    pub latest: u64,
}

/// Consecutive events of one stream, sorted by sequence number.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    /// The stream, and the node that wrote it.
    pub stream: Stream,
    /// The cursor that the exporter expects the sink to have. All `events` have larger sequence numbers.
    pub from: u64,
    /// The cursor after the batch. No event in `events` has a larger sequence number.
    ///
    /// A gap in the sequence numbers between `from` and `upto` means that those events were removed from the spool.
    pub upto: u64,
    /// The events. [`Sink::write_events`] receives all events of the range that the spool still has.
    ///
    /// [`Sink::write_latest`] receives only the newest event per agent and kind, compared by fence, time and number.
    pub events: &'a [SpooledEvent],
    /// The documents that `events` refer to and that the spool still has, without duplicates. Empty for
    /// [`Sink::write_latest`].
    pub documents: &'a [Document],
}

/// A destination for history, which stores two cursors for each stream.
///
/// Both write functions first lock the cursor of the stream and compare it with the batch:
/// - If it equals `from`, everything is written and the cursor becomes `upto`.
/// - If it is larger than `from` (the response to an earlier batch was lost), only the events after the cursor
///   are written, and the cursor becomes `upto` unless it is larger already.
/// - If it is smaller than `from` (the sink was reset to an older state), nothing is written.
///
/// They return the resulting cursor. The exporter trims its spool up to that cursor.
pub trait Sink: Send + Sync {
    /// Returns the cursors of a stream. Both are zero for an unknown stream.
    ///
    /// # Errors
    /// Fails if the sink does not respond.
    fn cursors(&self, stream: Stream) -> BoxFuture<'_, Result<Cursors, SinkError>>;

    /// Adds events, and documents that are not stored yet. Returns the cursor of the events.
    ///
    /// # Errors
    /// Fails if the sink does not respond. The batch may have been written.
    fn write_events<'a>(&'a self, batch: Batch<'a>) -> BoxFuture<'a, Result<u64, SinkError>>;

    /// Updates the latest state of each agent for which the batch has newer events. Returns the cursor of that state.
    ///
    /// Events are compared by fence, then time. On a tie, the event in the batch replaces the stored one.
    ///
    /// # Errors
    /// Fails if the sink does not respond. The batch may have been written.
    fn write_latest<'a>(&'a self, batch: Batch<'a>) -> BoxFuture<'a, Result<u64, SinkError>>;
}
