//! Converts internal values to the form that users see in the REST API, history, events and the command line.

pub mod names;
pub mod redact;
pub mod reported;
