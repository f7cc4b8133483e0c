//! Exports events exactly once from the spool (the node's local history files) to a sink (a database).
//!
//! The sink stores how far each stream was exported, in the same transaction as the events. An exporter that reads
//! this cursor first never repeats and never skips an event. [`sink`] defines what a sink must provide, [`step`] is
//! the export loop.

pub mod sink;
pub mod step;

pub use sink::{Batch, Cursors, Sink, SinkError};
pub use step::{ExportLimits, ExportStep, Exporter};
