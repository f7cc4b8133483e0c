//! Reads and masks the records of samples, and compares what two configurations do to them. This crate has no I/O.
//!
//! A [`Batch`] is one OTLP export request. A replay [numbers](Input) the records of some batches, runs them through a
//! collector, and gathers the output of each step in a [`Run`]. A [`Comparison`] matches the records by their numbers.
//! In a replay, a *step* is a processor of a pipeline, and an *exit* is an exporter with a signal.
//! See `docs/adr/2026-12-30-samples.md`.

mod batch;
mod disguise;
pub mod expected;
mod lines;
mod matching;
mod otlp;
mod record;
mod report;
mod run;
pub mod savings;
pub mod sensitive;
mod severity;

pub use self::batch::{Batch, BatchError};
pub use self::disguise::Disguise;
pub use self::lines::{LineError, SampleFile, SampleOrigin};
pub use self::record::Record;
pub use self::report::{Comparison, UnknownFocus, made_up_text, percent_text};
pub use self::run::{Failure, Input, Run};

/// Returns the name of a signal in the API.
pub fn signal_name(signal: ampora_flow::Signal) -> ampora_api_types::flow::Signal {
    use ampora_api_types::flow::Signal as Name;
    match signal {
        ampora_flow::Signal::Traces => Name::Traces,
        ampora_flow::Signal::Metrics => Name::Metrics,
        ampora_flow::Signal::Logs => Name::Logs,
    }
}
