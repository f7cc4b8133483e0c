//! The rules that turn collectors' own metrics into rates and verdicts. This crate has no I/O and reads no clock.
//!
//! Any node decodes a request into an [`Export`]. The node that holds the agent's session records it in the agent's
//! [`Track`], which gives a [`Report`] for the agent's page, a [`Delta`] for the [`Sums`] of groups and destinations,
//! and [`Evidence`] for the data gate's [`Comparison`]. A [`Series`] keeps the rates of one group or destination for a
//! week, and a [`SourceWatch`] tells when a source has fallen silent.
//!
//! `docs/reference/data-gate.md` explains the gate.

mod buffers;
mod decode;
mod export;
mod gate;
mod hour;
mod loss;
mod packed;
mod process;
mod report;
mod series;
mod signal;
mod silence;
mod sums;
mod tap;
#[cfg(test)]
mod testing;
mod track;
pub mod volume;
mod wiring;

pub use self::{
    decode::{
        DecodeError, Level, LogLine, MAX_LINE_BYTES, MAX_LINES, MAX_REQUEST_BYTES, ResourceCount, decode_counts,
        decode_instance_id, decode_logs, decode_metrics,
    },
    export::{Buffer, Export, Kind, LogCounters, MAX_COMPONENTS, MAX_NAME_BYTES, Reading},
    gate::{
        AfterRevert, AgentVerdict, Assessment, Canary, Change, Comparison, Difference, Evidence, FREQUENT_INTERVAL_MS,
        Figures, Judgment, MeasuredLoss, SignalFigures, Verdict, agreeing_agents_min, needs_comparison,
    },
    hour::AgentPoint,
    loss::{Cause, Loss},
    report::{Delivery, Delta, ExporterRates, ProcessorRates, ReceiverRates, Report, State},
    series::{Point, Series},
    signal::{Counts, Outcomes, PerSignal, Rates, Signal},
    silence::{Activity, SourceWatch},
    sums::{GroupKey, GroupSums, MAX_DESTINATIONS, OTHER_DESTINATIONS, Sum, Sums},
    tap::{MAX_POINTS, TAP_POINTS_HEADER, TAPS_PATH, TapPoint, VOLUME_PATH},
    track::{AgentTraffic, Track},
    wiring::{CounterSemantics, TAIL_SAMPLER},
};
