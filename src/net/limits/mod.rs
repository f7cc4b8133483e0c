//! Limits shared by all listeners: connection slots with eviction, and a write timeout.

mod seats;
mod unread;

pub use seats::{Seat, Seats};
pub use unread::Unread;

use crate::telemetry::names;

/// The reason why the server closed a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The peer sent no complete request in time.
    Silent,
    /// The connection was evicted, or no slot was free.
    Crowded,
    /// The peer stopped reading.
    Unread,
}

/// Counts a connection that the server closed.
pub fn cut(door: &'static str, why: Cut) {
    let reason = match why {
        Cut::Silent => "silent",
        Cut::Crowded => "crowded",
        Cut::Unread => "unread",
    };
    metrics::counter!(names::CONNECTIONS_CUT, "door" => door, "reason" => reason).increment(1);
}
