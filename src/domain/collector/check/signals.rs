//! Knows the signals that common components support, and reports a component in a pipeline of another signal.
//!
//! The tables describe the upstream distributions. A later version can add a signal to a component, so a finding that
//! rests on them is a warning. The component types in the tables are spelled as by [`normalize_type`].

use std::collections::BTreeSet;

use super::Unchecked;
use super::findings::Findings;
use super::outline::{Id, Outline};
use crate::components::ComponentKind::{self, Connector, Exporter, Processor, Receiver};
use crate::components::normalize_type;

/// The signals that a pipeline can carry.
pub(super) const SIGNALS: [&str; 4] = ["traces", "metrics", "logs", PROFILES];
/// The signal that is still in development. The tables say nothing about it.
const PROFILES: &str = "profiles";
const STABLE: &[&str] = &["traces", "metrics", "logs"];

/// The signals of receivers, processors and exporters. Each row lists the types that support the same signals.
const SUPPORTED: [(ComponentKind, &[&str], &str); 14] = [
    (Receiver, STABLE, "kafka nop otlp"),
    (Receiver, &["traces"], "awsxray jaeger zipkin"),
    (Receiver, &["metrics"], "dockerstats httpcheck kubeletstats prometheus statsd windowsperfcounters"),
    (Receiver, &["logs"], "filelog fluentforward journald k8sevents k8sobjects syslog tcplog udplog windowseventlog"),
    (Receiver, &["metrics", "logs"], "hostmetrics k8scluster"),
    (
        Processor,
        STABLE,
        "attributes batch filter groupbyattrs k8sattributes memorylimiter redaction resource resourcedetection transform",
    ),
    (Processor, &["traces"], "groupbytrace span tailsampling"),
    (Processor, &["metrics"], "cumulativetodelta deltatocumulative deltatorate metricsgeneration metricstransform"),
    (Processor, &["logs"], "logdedup"),
    (Processor, &["traces", "logs"], "probabilisticsampler"),
    (Exporter, STABLE, "debug file kafka loadbalancing nop otlp otlphttp"),
    (Exporter, &["traces"], "awsxray zipkin"),
    (Exporter, &["metrics"], "awsemf googlemanagedprometheus prometheus prometheusremotewrite"),
    (Exporter, &["logs"], "awscloudwatchlogs syslog"),
];

/// Returns whether a connector turns the signal `from` into the signal `to`, or `None` if that is not known.
pub(super) fn connects(connector: &Id, from: &str, to: &str) -> Option<bool> {
    if !STABLE.contains(&from) || !STABLE.contains(&to) {
        return None;
    }
    match &*normalize_type(connector.type_name()) {
        "failover" | "forward" | "roundrobin" | "routing" => Some(from == to),
        "count" | "signaltometrics" | "sum" => Some(to == "metrics"),
        "servicegraph" | "spanmetrics" => Some(from == "traces" && to == "metrics"),
        "datadog" => Some(from == "traces" && to != "logs"),
        "exceptions" => Some(from == "traces" && to != "traces"),
        "otlpjson" => Some(from == "logs"),
        _ => None,
    }
}

fn supported_signals(kind: ComponentKind, component: &Id) -> Option<&'static [&'static str]> {
    let name = normalize_type(component.type_name());
    let row = SUPPORTED
        .iter()
        .find(|(row_kind, _, types)| *row_kind == kind && types.split(' ').any(|type_name| type_name == name));
    row.map(|(_, signals, _)| *signals)
}

/// Checks the signal of each pipeline against its receivers, processors and exporters.
pub(super) fn check(outline: &Outline<'_>, findings: &mut Findings, unchecked: &mut BTreeSet<Unchecked>) {
    for pipeline in &outline.pipelines {
        let signal = pipeline.id.type_name();
        if signal == PROFILES {
            let message = "only a collector with the feature gate service.profilesSupport accepts profiles";
            findings.info(
                "special_collector",
                pipeline.id.location,
                &["service", "pipelines", &pipeline.id.text],
                message,
            );
        }
        if !STABLE.contains(&signal) {
            unchecked.insert(Unchecked::Signals);
            continue;
        }
        for (role, ids) in pipeline.lists() {
            for id in &ids.ids {
                let is_connector = Connector.can_act_as(role) && outline.defined(Connector).contains(&id.text);
                let is_defined = outline.defined(role).contains(&id.text);
                let supported = if is_defined { supported_signals(role, id) } else { None };
                match supported {
                    Some(signals) if signals.contains(&signal) => {}
                    Some(signals) => {
                        let kind = role.name();
                        let signals = signals.join(" and ");
                        let message = format!("{kind} {:?} supports {signals}, but not {signal}", id.truncated());
                        findings.warning("unsupported_signal", id.location, &pipeline.path(role), message);
                    }
                    None if is_connector && connects(id, signal, signal).is_some() => {}
                    None => unchecked.extend([Unchecked::Signals]),
                }
            }
        }
    }
}
