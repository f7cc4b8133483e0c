//! The API representation of the data gate's verdict, and of a declared drop.

use ampora_base::timestamp::rfc3339;
use ampora_flow::{Counts, Figures, Signal, Verdict};
use ampora_raft::records::{DataCheck, ExpectedDrop};
use ampora_rest::data_gate::{self as rest, DataSide, DataVerdict, RolloutData};
use ampora_rest::flow::{self, Rates, SignalRates};
use ampora_view::redact;

const MINUTE_MS: u64 = 60_000;

pub(super) fn data_body(check: &DataCheck) -> RolloutData {
    let (judgment, loss) = (&check.judgment, check.judgment.loss.as_ref());
    RolloutData {
        verdict: match judgment.verdict {
            Verdict::Pending => DataVerdict::Pending,
            Verdict::Suspect => DataVerdict::Suspect,
            Verdict::Ok => DataVerdict::Ok,
            Verdict::Losing => DataVerdict::Losing,
            Verdict::Backend => DataVerdict::Backend,
            Verdict::TooLittleTraffic => DataVerdict::TooLittleTraffic,
            Verdict::NoTelemetry => DataVerdict::NoTelemetry,
        },
        text: redact::text(&judgment.text).into_owned(),
        at: rfc3339(check.at),
        signal: loss.map(|loss| match loss.signal {
            Signal::Traces => flow::Signal::Traces,
            Signal::Metrics => flow::Signal::Metrics,
            Signal::Logs => flow::Signal::Logs,
        }),
        place: loss.and_then(|loss| loss.destination.as_ref().or(loss.component.as_ref())).map(redact::shared),
        new: DataSide { examples: check.examples.clone(), ..side_body(&judgment.new) },
        old: side_body(&judgment.old),
    }
}

fn side_body(figures: &Figures) -> DataSide {
    let current = |signal: Signal| Rates {
        queue_share: (figures.reporting > 0).then(|| figures.signals[signal].queue_percent as f64 / 100.0),
        ..rates(figures.signals[signal].per_minute)
    };
    DataSide {
        agents: figures.agents,
        active: figures.reporting,
        losing: figures.losing,
        memory_bytes: Some(figures.memory_bytes).filter(|bytes| *bytes > 0),
        signals: per_signal(current),
        before: figures.before.map(|before| per_signal(|signal| rates(before[signal]))),
        examples: Vec::new(),
    }
}

fn per_signal(rates: impl Fn(Signal) -> Rates) -> SignalRates {
    let [traces, metrics, logs] = Signal::ALL.map(rates);
    SignalRates { traces, metrics, logs }
}

fn rates(per_minute: Counts) -> Rates {
    let [accepted, refused, filtered, sent, failed] = per_minute.per_second(MINUTE_MS).into_array();
    Rates { accepted, refused, filtered, sent, failed, queue_share: None }
}

/// Returns the declared drop; `None` if the change is meant to drop nothing.
pub(super) fn expected_drop_body(drop: ExpectedDrop) -> Option<rest::ExpectedDrop> {
    let [traces, metrics, logs] = Signal::ALL.map(|signal| Some(drop[signal].into()).filter(|percent| *percent > 0));
    (drop != ExpectedDrop::default()).then_some(rest::ExpectedDrop { traces, metrics, logs })
}
