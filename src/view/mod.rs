//! The external form of values, shared by REST, history, events and the command line.

pub(crate) mod confirmed;
pub(crate) mod names;
pub mod redact;
pub mod reported;
pub mod timestamp;
