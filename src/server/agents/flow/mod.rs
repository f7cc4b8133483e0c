//! The data flow, as measured by the own metrics and logs that collectors export.
//!
//! Any node accepts an export and passes it to the agent's owner, which keeps the agent's recent exports in a *track*.
//! The nodes exchange *digests*, which summarize their tracks, and each node keeps an archive of the sums. See
//! `docs/adr/2026-12-26-flow-outside-the-log.md`.

mod archive;
mod digests;
mod intake;
mod logs;
mod messages;
mod names;
mod outlets;
mod queues;
mod samples;
mod state;
mod suspects;
mod taps;
mod tracks;
mod volume;
mod volume_history;

pub(crate) use self::intake::receive_export;
pub use self::messages::{Message, Reply, ask, evidence, serve, survey};
pub use self::outlets::difference;
pub use self::state::{Flow, drive};
pub(crate) use self::taps::is_tap_open;
pub use self::tracks::busy_ms;
pub use self::tracks::handover::Handover;
pub(crate) use self::tracks::note_offer;
pub(crate) use self::volume::note_dropped_counts;
