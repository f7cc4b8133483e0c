//! Exports events exactly once from the spool (the node's local history files) to a sink (a database).
//!
//! For each stream, the sink stores a *cursor*: the number of the last exported event. It writes the cursor in the
//! same transaction as the events. The exporter continues from the cursor, so it never repeats or skips an event.
//!
//! [`sink`] defines what a sink must provide, and [`step`] is the export loop.

mod losses;
mod mark;
pub mod sink;
pub mod step;

pub use mark::ExportMark;
pub use sink::{Batch, Cursors, Sink, SinkError};
pub use step::{ExportLimits, ExportStep, Exporter};
