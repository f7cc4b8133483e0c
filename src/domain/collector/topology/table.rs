//! What the counters of each component mean, and which data a restart of the component loses or repeats.
//!
//! `docs/reference/counters.md` has the same facts, with the versions of the collectors on which they were seen. Types
//! are compared without their underscores, because newer collectors have added some.

use crate::components::{Component, ComponentKind};
use crate::tree::YamlNode;

const DEFAULT_QUEUE_SIZE: u32 = 1000;

/// The processors whose purpose is to drop items.
const REDUCERS: [&str; 3] = ["filter", "probabilisticsampler", "tailsampling"];

/// The components, apart from `REDUCERS`, that are known to have no counters. Items that disappear in them count as
/// lost.
const UNCOUNTED: [(ComponentKind, &str); 8] = [
    (ComponentKind::Processor, "batch"),
    (ComponentKind::Processor, "deltatocumulative"),
    (ComponentKind::Processor, "groupbytrace"),
    (ComponentKind::Exporter, "nop"),
    (ComponentKind::Connector, "count"),
    (ComponentKind::Connector, "forward"),
    (ComponentKind::Connector, "routing"),
    (ComponentKind::Connector, "spanmetrics"),
];

/// The common components that count every item, so their counters are missing only until their first item arrives.
const COUNTED: [&str; 16] = [
    "attributes",
    "debug",
    "file",
    "kafka",
    "k8sattributes",
    "loadbalancing",
    "memorylimiter",
    "otlp",
    "otlpgrpc",
    "otlphttp",
    "prometheus",
    "prometheusremotewrite",
    "redaction",
    "resource",
    "resourcedetection",
    "transform",
];

/// Returns the type in an ID, without underscores.
pub(super) fn type_of(id: &str) -> String {
    Component::from_id(ComponentKind::Receiver, id).map(|component| component.name.replace('_', "")).unwrap_or_default()
}

/// Returns `true` for a processor that drops items on purpose.
pub(super) fn is_reducer(id: &str) -> bool {
    REDUCERS.contains(&&*type_of(id))
}

/// Returns `true` if the table says what the counters of a processor, exporter or connector mean.
pub(super) fn is_known(kind: ComponentKind, id: &str) -> bool {
    let name = type_of(id);
    UNCOUNTED.contains(&(kind, &name))
        || kind != ComponentKind::Connector && (is_reducer(id) || COUNTED.contains(&&*name))
}

/// Returns the reason why an exporter's count of sent items does not mean that they were delivered, and the remedy.
/// The text continues a sentence whose subject is the exporter.
pub(crate) fn why_delivery_unconfirmed(id: &str, settings: &YamlNode) -> Option<&'static str> {
    match &*type_of(id) {
        "loadbalancing" if gateway_queue_capacity(id, settings).is_some() => Some(
            "counts items as sent when it has queued them, and fails only when that queue is full; with \
             `protocol::otlp::sending_queue::enabled: false`, it counts deliveries",
        ),
        "prometheus" => Some("counts items as sent whether or not they are scraped"),
        "elasticsearch" | "opensearch" => Some("counts documents as sent although the backend has refused them"),
        "alibabacloudlogservice" | "azuremonitor" | "datadog" => {
            Some("counts items as sent when it has handed them to its vendor's library")
        }
        "googlecloud" | "googlemanagedprometheus" if settings.has(&["metric", "experimental_wal_config"]) => Some(
            "counts items as sent when it has written them to its log; without `metric::experimental_wal_config`, it \
             counts deliveries",
        ),
        "syslog" if settings.get("network").and_then(YamlNode::text) == Some("udp") => {
            Some("counts items as sent when it has written a datagram; with `network: tcp`, a wrong endpoint fails")
        }
        _ => None,
    }
}

/// Returns the requests that a load-balancing exporter queues for each gateway without waiting for their results;
/// `None` if it has no such queues.
pub(super) fn gateway_queue_capacity(id: &str, settings: &YamlNode) -> Option<u32> {
    let setting = |name: &str| settings.at(&["protocol", "otlp", "sending_queue", name]).and_then(YamlNode::text);
    let counts_deliveries = setting("enabled") == Some("false") || setting("wait_for_result") == Some("true");
    if type_of(id) != "loadbalancing" || counts_deliveries {
        return None;
    }
    // A queue of items or bytes holds at most as many requests.
    Some(setting("queue_size").and_then(|size| size.parse().ok()).unwrap_or(DEFAULT_QUEUE_SIZE))
}

/// Returns `true` if an exporter's queue survives a restart.
pub(super) fn has_persistent_queue(settings: &YamlNode) -> bool {
    settings.has(&["sending_queue", "storage"]) || settings.has(&["wal"])
}

/// The data that a component loses or repeats when its collector restarts.
pub(crate) struct RestartCost {
    /// The continuation of a sentence whose subject is the component.
    pub(crate) text: &'static str,
    /// Whether a setting would prevent it.
    pub(crate) is_avoidable: bool,
}

/// Returns the cost of restarting a component, if it has one.
pub(crate) fn restart_cost(kind: ComponentKind, id: &str, settings: &YamlNode) -> Option<RestartCost> {
    let starts_at_beginning = settings.get("start_at").and_then(YamlNode::text) == Some("beginning");
    // A reference may stand for all settings.
    let lacks_storage = !settings.has(&["storage"]) && settings.text().is_none_or(|text| !text.contains('$'));
    let (text, is_avoidable) = match (kind, &*type_of(id)) {
        (ComponentKind::Receiver, "filelog") if lacks_storage && starts_at_beginning => {
            ("reads and sends its files again, because it has no `storage`", true)
        }
        (ComponentKind::Receiver, "filelog") if lacks_storage => {
            ("skips the lines that are written meanwhile, because it has no `storage`", true)
        }
        (ComponentKind::Receiver, "statsd") => ("discards its open interval, up to `aggregation_interval`", false),
        (ComponentKind::Processor, "groupbytrace") => ("discards the spans that wait, up to `wait_duration`", false),
        _ => return None,
    };
    Some(RestartCost { text, is_avoidable })
}
