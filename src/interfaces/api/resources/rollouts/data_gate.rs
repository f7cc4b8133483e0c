//! The API representation of the verdict of the *data gate*, the rollout check that detects lost data, and of a
//! *declared drop*, the percentage of the data that a change is meant to remove.

use std::sync::Arc;

use ampora_api_types::data_gate::{self as rest, DataSide, DataVerdict};
use ampora_fleet::records::{DataCheck, ExpectedDrop};
use ampora_fleet::state::Fleet;
use ampora_flow::{Counts, Figures, PerSignal, Signal, Verdict};
use ampora_ids::InstanceUid;
use ampora_time::timestamp::rfc3339;

use crate::resources::agents::agent_name;
use crate::resources::flow::values::{signal_name, signal_rates};

const MINUTE_MS: u64 = 60_000;

pub(super) fn data_body(fleet: &Fleet, check: &DataCheck) -> rest::DataCheck {
    let judgment = &check.judgment;
    let loss = check.judgment.loss.as_ref();
    rest::DataCheck {
        verdict: match judgment.verdict {
            Verdict::Pending => DataVerdict::Pending,
            Verdict::Suspect => DataVerdict::Suspect,
            Verdict::Ok => DataVerdict::Ok,
            Verdict::Losing => DataVerdict::Losing,
            Verdict::Backend => DataVerdict::Backend,
            Verdict::TooLittleTraffic => DataVerdict::TooLittleTraffic,
            Verdict::NotReporting => DataVerdict::NotReporting,
            Verdict::CannotBeJudged => DataVerdict::CannotBeJudged,
        },
        text: ampora_redact::text(&judgment.text).into_owned(),
        at: rfc3339(check.at),
        signal: loss.map(|loss| signal_name(loss.signal)),
        place: loss.and_then(|loss| loss.destination.as_ref().or(loss.component.as_ref())).map(ampora_redact::arc_str),
        may_be_intended: loss.is_some_and(|loss| loss.cause.may_be_intended()),
        new: DataSide {
            examples: check.examples.clone(),
            example_name: example_name(fleet, &check.examples),
            ..side_body(&judgment.new)
        },
        old: side_body(&judgment.old),
    }
}

/// Returns the name of the first of some agents, if it has one.
pub(super) fn example_name(fleet: &Fleet, examples: &[InstanceUid]) -> Option<Arc<str>> {
    agent_name(fleet, *examples.first()?)
}

fn side_body(figures: &Figures) -> DataSide {
    let per_second = |per_minute: Counts| per_minute.per_second(MINUTE_MS);
    let current = PerSignal::from_fn(|signal| per_second(figures.signals[signal].per_minute));
    let before = figures.before.map(|before| PerSignal::from_fn(|signal| per_second(before[signal])));
    let queue_share =
        |signal: Signal| (figures.reporting > 0).then(|| figures.signals[signal].queue_percent as f64 / 100.0);
    DataSide {
        agents: figures.agents,
        active: figures.reporting,
        losing: figures.losing,
        memory_bytes: Some(figures.memory_bytes).filter(|bytes| *bytes > 0),
        signals: signal_rates(&current, queue_share),
        before: before.map(|before| signal_rates(&before, |_| None)),
        examples: Vec::new(),
        example_name: None,
    }
}

/// Returns the declared drop; `None` if the change is meant to drop nothing.
pub(super) fn expected_drop_body(drop: ExpectedDrop) -> Option<rest::ExpectedDrop> {
    let [traces, metrics, logs] = Signal::ALL.map(|signal| Some(drop[signal].into()).filter(|percent| *percent > 0));
    (drop != ExpectedDrop::default()).then_some(rest::ExpectedDrop { traces, metrics, logs })
}
