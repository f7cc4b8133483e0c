//! `ampora agents flow`: shows the data that one agent receives, sends and loses.

use ampora_api_types::flow::{AgentFlow, FlowState};

use crate::client::cells::{age, cell, optional, spaced, yes_no};
use crate::client::flow::SWITCH_HINT;
use crate::client::flow::numbers::{
    delivered, mebibytes, rate, rate_with_share, share, signals_with_traffic, with_rates,
};
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::{RenderOptions, card};

/// The view of an agent's data.
pub(super) const VIEW: Renderers<AgentFlow> = Renderers { text, names: |flow| vec![cell(&flow.state)] };

/// Formats the state with its reason, for the overview of an agent.
pub(super) fn state_text(flow: &AgentFlow) -> String {
    let reason = if flow.state == FlowState::Off.into() { None } else { flow.reason.as_ref() };
    spaced(&flow.state) + &reason.map(|reason| format!(": {}", cell(reason))).unwrap_or_default()
}

fn text(flow: &AgentFlow, options: &RenderOptions) -> String {
    let signals: Vec<_> = flow.signals.iter().flat_map(signals_with_traffic).collect();
    let signals = Table::new(&signals, options).column("SIGNAL", |(signal, _)| signal);
    let receivers = Table::new(&flow.receivers, options)
        .column("RECEIVER", |receiver| &receiver.id)
        .column("SIGNAL", |receiver| receiver.signal)
        .column("ACCEPTED", |receiver| rate(receiver.accepted))
        .column("REFUSED", |receiver| rate_with_share(receiver.refused, receiver.accepted + receiver.refused));
    let processors = Table::new(&flow.processors, options)
        .column("PROCESSOR", |processor| &processor.id)
        .column("SIGNAL", |processor| processor.signal)
        .column("IN", |processor| rate(processor.incoming))
        .column("OUT", |processor| rate(processor.outgoing))
        .column("FILTERED", |processor| rate_with_share(processor.filtered, processor.incoming));
    let exporters = Table::new(&flow.exporters, options)
        .column("EXPORTER", |exporter| &exporter.id)
        .column("SIGNAL", |exporter| exporter.signal)
        .column("DESTINATION", |exporter| optional(exporter.destination.as_ref()))
        .column("SENT", |exporter| delivered(exporter.sent, exporter.unconfirmed))
        .column("FAILED", |exporter| rate_with_share(exporter.failed, exporter.sent + exporter.failed))
        .column("QUEUE", |exporter| optional(exporter.queue_share.map(share)))
        .column("LOSING", |exporter| if exporter.unconfirmed > 0.0 { "unknown" } else { yes_no(exporter.losing) });
    [
        card(&summary_lines(flow, options)),
        with_rates(signals, |(_, rates)| **rates).render_as_section(),
        receivers.render_as_section(),
        processors.render_as_section(),
        exporters.render_as_section(),
    ]
    .concat()
}

fn summary_lines(flow: &AgentFlow, options: &RenderOptions) -> Vec<(&'static str, String)> {
    let since = flow.losing_since.as_ref().map(|since| format!(", since {}", age(since, options.now)));
    let mut lines = vec![("state", spaced(&flow.state) + &since.unwrap_or_default())];
    lines.extend(flow.reason.as_ref().map(|reason| ("reason", cell(reason))));
    lines.extend(flow.region.as_ref().map(|region| ("cluster", cell(region))));
    lines.extend(flow.at.as_ref().map(|at| ("last report", age(at, options.now))));
    lines.extend(flow.memory_bytes.map(|bytes| ("memory", mebibytes(bytes))));
    lines.extend(flow.cpu_cores.map(|cores| ("processor", format!("{} of a core", share(cores)))));
    if flow.state == FlowState::Losing.into() {
        lines.push(("hint", "`ampora agents logs AGENT` shows the collector's own explanation".to_owned()));
    } else if flow.state == FlowState::Off.into() {
        lines.push(("hint", SWITCH_HINT.to_owned()));
    }
    lines
}

#[cfg(test)]
mod tests {
    use ampora_api_types::flow::{ExporterFlow, FlowSeries, ProcessorFlow, ReceiverFlow, Signal};

    use super::*;
    use crate::client::flow::tests::signals;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn a_loss_is_shown_with_its_exporter() {
        let signal = Signal::Logs;
        let flow = AgentFlow {
            state: FlowState::Losing.into(),
            reason: Some("Exporter `otlphttp` fails to send logs to `logs.example.com:443`.".to_owned()),
            cause: None,
            losing_since: Some(A_MINUTE_AGO.to_owned()),
            at: Some(A_MINUTE_AGO.to_owned()),
            interval_seconds: Some(60.0),
            signals: Some(signals(3.0)),
            receivers: vec![ReceiverFlow { id: "otlp".into(), signal, accepted: 9_700.0, refused: 0.0 }],
            processors: vec![ProcessorFlow {
                id: "filter".into(),
                signal,
                incoming: 9_700.0,
                outgoing: 9_700.0,
                filtered: 0.0,
            }],
            exporters: vec![ExporterFlow {
                id: "otlphttp".into(),
                signal,
                destination: Some("logs.example.com:443".into()),
                sent: 9_697.0,
                failed: 3.0,
                unconfirmed: 0.0,
                queue_share: Some(0.84),
                losing: true,
            }],
            memory_bytes: Some(212_400_000),
            cpu_cores: Some(0.075),
            series: FlowSeries::default(),
            region: None,
        };
        insta::assert_snapshot!(rendered(VIEW, &flow));
    }
}
