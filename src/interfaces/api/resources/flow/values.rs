//! Converts rates, series and causes to their form in the API.

use std::sync::Arc;

use ampora_api_types::flow::{FlowPoint, NotReportingCause, Rates, RevisionMarker, SignalRates};
use ampora_changes::groups::group_revision;
use ampora_fleet::records::{RevisionSpecRef, Rollout, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_flow::{AgentPoint, PerSignal, Point};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

/// The length of the series of an agent, and of other series by default.
pub(super) const HOUR_MS: u64 = 3_600_000;
pub(crate) use ampora_samples::signal_name;

/// The step of the series that are built from the last hour of individual agents.
pub(super) const MINUTE_SECONDS: u32 = 60;

/// Keeps four significant digits, so that a small loss is never rounded to zero and a long series stays short.
pub(super) fn rounded(value: f64) -> f64 {
    format!("{value:.3e}").parse().unwrap_or(value)
}

/// Combines rates with the fill level of each signal's fullest queue.
pub(crate) fn signal_rates(
    rates: &PerSignal<ampora_flow::Rates>,
    queue_share: impl Fn(ampora_flow::Signal) -> Option<f64>,
) -> SignalRates {
    let PerSignal { traces, metrics, logs } = PerSignal::from_fn(|signal| {
        let ampora_flow::Rates { accepted, refused, filtered, sent, failed } = rates[signal].map(rounded);
        Rates {
            accepted,
            refused,
            filtered,
            sent,
            failed,
            unconfirmed: 0.0,
            queue_share: queue_share(signal).map(rounded),
        }
    });
    SignalRates { traces, metrics, logs }
}

/// Adds the rates of the items whose delivery is not confirmed.
pub(super) fn with_unconfirmed(
    rates: SignalRates,
    items: impl Iterator<Item = (ampora_flow::Signal, f64)>,
) -> SignalRates {
    let mut sums = PerSignal::<f64>::default();
    items.for_each(|(signal, rate)| sums[signal] += rate);
    let with = |rates, sum| Rates { unconfirmed: rounded(sum), ..rates };
    SignalRates {
        traces: with(rates.traces, sums.traces),
        metrics: with(rates.metrics, sums.metrics),
        logs: with(rates.logs, sums.logs),
    }
}

pub(super) fn stored_point(point: &Point) -> FlowPoint {
    FlowPoint {
        at: rfc3339(point.at),
        signals: signal_rates(&point.signals, |_| None),
        memory_bytes: None,
        cpu_cores: None,
    }
}

pub(super) fn agent_point(point: &AgentPoint) -> FlowPoint {
    FlowPoint {
        at: rfc3339(point.at),
        signals: signal_rates(&point.signals, |signal| Some(point.queue_share[signal])),
        memory_bytes: Some(point.memory_bytes).filter(|bytes| *bytes > 0),
        cpu_cores: Some(rounded(point.cpu_cores)).filter(|cores| *cores > 0.0),
    }
}

/// Returns the markers of a rollout that made its first offer at `offered_at`: that offer, and the rollback if any.
pub(super) fn markers(
    fleet: &Fleet,
    rollout: &Rollout,
    offered_at: WallTime,
    since: WallTime,
) -> impl Iterator<Item = RevisionMarker> {
    let marker = move |(at, from, to): (WallTime, Option<&RevisionSpecRef>, &RevisionSpecRef)| RevisionMarker {
        at: rfc3339(at),
        group: Arc::clone(&rollout.group),
        from: from.map(|from| group_revision(fleet, &rollout.group, from)),
        to: group_revision(fleet, &rollout.group, to),
        rollout: rollout.id.to_string(),
    };
    let goes_back = rollout.is_withdrawn() && rollout.state != RolloutState::Replaced;
    let rollback_target = if goes_back { rollout.from.as_ref() } else { None };
    let back = rollback_target.map(|from| (rollout.changed_at, Some(&rollout.to), from));
    let changes = [(offered_at, rollout.from.as_ref(), &rollout.to)].into_iter().chain(back);
    changes.filter(move |(at, ..)| *at >= since).map(marker)
}

/// Returns why agents do not report, and the remedy.
pub(super) fn not_reporting_text(cause: NotReportingCause) -> &'static str {
    match cause {
        NotReportingCause::Disconnected => "The agent is not connected.",
        NotReportingCause::OwnMetricsUnsupported => {
            "Ampora cannot ask the agent for its metrics. Add the lines that `ampora agents onboard --kind extension` prints."
        }
        NotReportingCause::Starting => {
            "The first rates take up to two minutes after a collector starts or joins a node."
        }
        NotReportingCause::OwnReaders => {
            "The collector has `service.telemetry.metrics.readers` to which Ampora has not added its own. Write them out \
             in the configuration instead of a file on the host, and roll it out."
        }
        NotReportingCause::MetricsOff => {
            "The configuration switches the collector's metrics off. Remove `level: none`, or the empty `metrics` key, \
             from `service.telemetry`."
        }
        NotReportingCause::Unreachable => {
            "The collector probably cannot reach the offered address, or does not trust its certificate. Check \
             `opamp.public_url` and the proxy, and run `ampora enroll --ca-file FILE --install` for a private CA."
        }
        NotReportingCause::Stopped => "The collector has stopped sending its metrics. It may still deliver data.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_keeps_a_small_rate() {
        assert_eq!(
            [0.000_012_345_6, 0.0, 1_234_567.0].map(|rate| rounded(rate).to_string()),
            ["0.00001235", "0", "1235000"]
        );
    }
}
