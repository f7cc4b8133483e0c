//! The components that Ampora adds to merged files: taps for samples, counters for volume, and a reader for flow.
//!
//! They are a further part, which only the offer has. Checks, policies and diffs read the files without it. Its IDs have
//! a [prefix](Prefix) that the files do not use, so no component of an operator can pass for one of them.
//!
//! No added component can block or fail a pipeline: whatever can fail lies behind `batch`, which returns no error, or
//! behind `failover`, whose last level is `nop`. See `docs/adr/2026-12-30-samples.md`.

mod readers;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::records::TapShape;
use ampora_flow::volume::INTERVAL_SECONDS;
use ampora_flow::{MAX_POINTS, Signal, TAP_POINTS_HEADER, TAPS_PATH, TapPoint, VOLUME_PATH};
use ampora_proto::config::{File, Files};
use serde_json::{Value, json};

pub(crate) use self::readers::AddedReaders;
pub use self::readers::Reader;
use crate::components::{Component, ComponentKind};
use crate::destinations;
use crate::own_metrics::{BASE_URL, CREDENTIAL};
use crate::pipelines::{self, Pipeline};
use crate::tree::YamlNode;

/// The modules of `failover` with which `tests/system/interop/samples` has shown the standing tap to be harmless.
const TESTED_FAILOVERS: [&str; 1] =
    ["github.com/open-telemetry/opentelemetry-collector-contrib/connector/failoverconnector v0.146.0"];

/// The most records in a batch from an entrance, and the most counts in one export.
const BATCH_RECORDS: u32 = 500;

/// The name of the part in messages.
pub(crate) const PART_NAME: &str = "Ampora's own part";

/// The tag of a list that replaces the pipeline's own. JSON has no tags, so it ends the key until the text is written.
const OVERRIDE: &str = "!override";

/// The components to add.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generated {
    /// Whether to count the records at each exit.
    pub volume: bool,
    /// The tap at each entrance and exit.
    pub tap: Option<TapShape>,
    /// The reader of the collector's own metrics.
    pub reader: Option<Reader>,
}

/// The start of the names of all components and pipelines that Ampora would add to some files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefix(Option<String>);

impl Prefix {
    /// Returns the prefix for merged files. It matches nothing if Ampora cannot add to them.
    pub(crate) fn of(root: &YamlNode) -> Self {
        let Some(pipelines) = pipelines::read(root) else { return Self(None) };
        let sections = ComponentKind::ALL.into_iter().filter_map(|kind| root.get(kind.section()));
        let keys = sections.chain(root.at(&["service", "pipelines"])).flat_map(YamlNode::entries);
        let mut ids: Vec<_> = keys.filter_map(|(key, _)| key.text()).collect();
        let lists =
            pipelines.iter().flat_map(|pipeline| [&pipeline.receivers, &pipeline.processors, &pipeline.exporters]);
        ids.extend(lists.flatten().map(String::as_str));
        let mut prefixes = (1..=9).map(|n| if n == 1 { "ampora-".to_owned() } else { format!("ampora{n}-") });
        Self(prefixes.find(|prefix| ids.iter().all(|id| !id.contains(prefix))))
    }

    /// Returns `true` if Ampora has added the component with this ID.
    #[must_use]
    pub fn matches(&self, id: &str) -> bool {
        self.0.as_ref().zip(id.split_once('/')).is_some_and(|(prefix, (_, name))| name.starts_with(prefix))
    }
}

/// Returns the components that counting needs.
#[must_use]
pub fn required_for_volume() -> [Component; 4] {
    use ComponentKind::{Connector, Exporter, Processor};
    [(Connector, "count"), (Connector, "forward"), (Processor, "batch"), (Exporter, "otlphttp")]
        .map(|(kind, name)| Component { kind, name: name.to_owned() })
}

/// Returns the tap that a collector with the `reported` components can have: a temporary one for `signal`, or without a
/// signal a standing one.
#[must_use]
pub fn tap_shape(reported: &Value, signal: Option<Signal>) -> Option<TapShape> {
    let has = |kind: ComponentKind, name: &str| {
        let types = reported[kind.section()]["components"].as_object();
        types.is_some_and(|types| types.keys().any(|id| pipelines::type_of(id) == name))
    };
    if !has(ComponentKind::Processor, "batch") || !has(ComponentKind::Exporter, "otlphttp") {
        return None;
    }
    let module = &reported["connectors"]["components"]["failover"]["metadata"]["code.namespace"];
    let has_forward = has(ComponentKind::Connector, "forward");
    let can_stand =
        has_forward && has(ComponentKind::Exporter, "nop") && TESTED_FAILOVERS.iter().any(|tested| module == tested);
    signal.map(|signal| TapShape::Temporary { signal, has_forward }).or(can_stand.then_some(TapShape::Standing))
}

/// Returns the signals whose entrances can be tapped in merged files.
#[must_use]
pub fn tapped_signals(files: &Files) -> BTreeSet<Signal> {
    let Some(root) = destinations::merge_readable_files(files).filter(|root| Prefix::of(root).0.is_some()) else {
        return [].into();
    };
    let pipelines = pipelines::read(&root).unwrap_or_default();
    entrances(&root, &pipelines, false).into_iter().map(|(point, _)| point.signal).collect()
}

/// Returns the part that adds the components to merged files; `None` if it would add none.
pub(crate) fn part(files: &Files, generated: Generated) -> Option<Files> {
    if !generated.volume && generated.tap.is_none() {
        return None;
    }
    let root = destinations::merge_readable_files(files)?;
    let pipelines = pipelines::read(&root)?;
    let prefix = Prefix::of(&root).0?;
    let mut exporters = pipelines.iter().flat_map(|pipeline| &pipeline.exporters);
    // Older collectors know only the former name, and newer ones warn of it.
    let exporter = if exporters.any(|id| id.starts_with("otlp_http")) { "otlp_http" } else { "otlphttp" };
    let mut part = Builder { document: Value::Null, prefix, exporter };
    let exits = exits(&root, &pipelines);
    if generated.volume && !exits.is_empty() {
        part.add_counters(&exits);
    }
    if let Some(shape) = generated.tap {
        let (only, has_forward) = match shape {
            TapShape::Standing => (None, true),
            TapShape::Temporary { signal, has_forward } => (Some(signal), has_forward),
        };
        let mut points = entrances(&root, &pipelines, has_forward);
        if has_forward {
            points.extend(exits.into_iter().map(|(point, pipeline)| (point, Some(pipeline))));
        }
        let points = points.into_iter().filter(|(point, _)| only.is_none_or(|signal| signal == point.signal));
        points.enumerate().for_each(|(index, (point, pipeline))| part.add_tap(index, &point, pipeline, only.is_none()));
    }
    let text = part.document.is_object().then(|| part.document.to_string())?;
    let body = text.replace(&format!(" {OVERRIDE}\":"), &format!("\": {OVERRIDE} ")).into();
    Files::new(vec![File { name: String::new(), content_type: "text/yaml".to_owned(), body }]).ok()
}

/// Returns one entrance for each receiver of each signal. With `may_cut`, a pipeline that begins with processors which
/// ask their host is an entrance itself, and is returned with it.
fn entrances<'a>(root: &YamlNode, pipelines: &'a [Pipeline], may_cut: bool) -> Vec<(TapPoint, Option<&'a Pipeline>)> {
    let mut found = Vec::new();
    let mut covered = BTreeSet::new();
    let shared = |ids: &[String]| ids.iter().map(|id| id.as_str().into()).collect();
    let point = |signal, ids: &[String], passed: &[String]| TapPoint {
        signal,
        components: shared(ids),
        destinations: Vec::new(),
        passed: shared(passed),
    };
    for pipeline @ Pipeline { signal, receivers, .. } in
        pipelines.iter().filter(|pipeline| may_cut && pipeline.tap_position() > 0)
    {
        let is_free = |id: &String| !pipelines::is_connector(root, id) && !covered.contains(&(*signal, id.clone()));
        if !receivers.is_empty() && receivers.iter().all(is_free) {
            covered.extend(receivers.iter().map(|id| (*signal, id.clone())));
            found.push((point(*signal, receivers, &pipeline.processors[..pipeline.tap_position()]), Some(pipeline)));
        }
    }
    for Pipeline { signal, receivers, .. } in pipelines {
        for id in receivers.iter().filter(|id| !pipelines::is_connector(root, id)) {
            if covered.insert((*signal, id.clone())) {
                found.push((point(*signal, std::slice::from_ref(id), &[]), None));
            }
        }
    }
    found.into_iter().filter(|(point, _)| point.is_within_limits()).take(MAX_POINTS).collect()
}

/// Returns the pipelines from which records leave the collector.
fn exits<'a>(root: &YamlNode, pipelines: &'a [Pipeline]) -> Vec<(TapPoint, &'a Pipeline)> {
    let exits = pipelines.iter().map(|pipeline| {
        let ids = pipeline.exporters.iter();
        let ids = ids.filter(|id| !pipelines::is_connector(root, id) && pipelines::type_of(id) != "nop");
        let components: Vec<Arc<str>> = ids.map(|id| id.as_str().into()).collect();
        // The collector would fill in a reference, whose value may be a secret.
        let address = |id: &str| {
            destinations::first_address(root, id, pipeline.signal.name()).filter(|address| !address.contains('$'))
        };
        let destinations = components.iter().map(|id| address(id).unwrap_or_else(|| Arc::clone(id))).collect();
        (TapPoint { signal: pipeline.signal, components, destinations, passed: Vec::new() }, pipeline)
    });
    exits.filter(|(point, _)| point.is_exit() && point.is_within_limits()).take(MAX_POINTS).collect()
}

/// The part while it is written.
struct Builder {
    document: Value,
    prefix: String,
    /// The type of the exporter for OTLP/HTTP.
    exporter: &'static str,
}

impl Builder {
    fn id(&self, kind: &str, name: impl std::fmt::Display) -> String {
        format!("{kind}/{}{name}", self.prefix)
    }

    /// Defines a component, and returns its ID.
    fn define(&mut self, section: &str, kind: &str, name: impl std::fmt::Display, settings: Value) -> String {
        let id = self.id(kind, name);
        self.document[section][&id] = settings;
        id
    }

    fn pipeline(&mut self, id: &str, receivers: &[&String], processors: &[&String], exporters: &[&String]) {
        self.document["service"]["pipelines"][id] =
            json!({"receivers": receivers, "processors": processors, "exporters": exporters});
    }

    fn add_exporter(&mut self, pipeline: &Pipeline, exporter: &str) {
        let list = &mut self.document["service"]["pipelines"][&pipeline.id]["exporters"];
        *list = list.as_array().into_iter().flatten().cloned().chain([json!(exporter)]).collect();
    }

    /// Returns the settings of an exporter that gives up at once, and holds at most `queue_size` batches.
    fn sender(path: &str, signal: Signal, points: &[&TapPoint], queue_size: u32) -> Value {
        json!({
            format!("{signal}_endpoint"): format!("{BASE_URL}{path}"),
            "headers": {"Authorization": format!("Bearer {CREDENTIAL}"), TAP_POINTS_HEADER: json!(points).to_string()},
            "timeout": "2s",
            "retry_on_failure": {"enabled": false},
            "sending_queue": {"queue_size": queue_size, "num_consumers": queue_size / 2},
        })
    }

    fn batch(&mut self, name: &str, seconds: u64) -> String {
        let timeout = format!("{seconds}s");
        let settings =
            json!({"timeout": timeout, "send_batch_size": BATCH_RECORDS, "send_batch_max_size": BATCH_RECORDS});
        self.define("processors", "batch", name, settings)
    }

    fn add_counters(&mut self, exits: &[(TapPoint, &Pipeline)]) {
        let mut counters = Vec::new();
        for (index, (point, pipeline)) in exits.iter().enumerate() {
            let records = match point.signal {
                Signal::Traces => "spans",
                Signal::Metrics => "datapoints",
                Signal::Logs => "logs",
            };
            let settings = json!({records: {index.to_string(): {}}});
            let counter = self.define("connectors", "count", index, settings);
            let mut target = counter.clone();
            if point.signal == Signal::Metrics {
                // `count` refuses a request in which a metric has no points. Without a timeout, `batch` keeps nothing.
                let name = format!("{index}-count");
                target = self.define("connectors", "forward", &name, json!({}));
                let shield = self.define("processors", "batch", "count", json!({"timeout": "0s"}));
                self.pipeline(&self.id("metrics", name), &[&target], &[&shield], &[&counter]);
            }
            self.add_exporter(pipeline, &target);
            counters.push(counter);
        }
        let points: Vec<_> = exits.iter().map(|(point, _)| point).collect();
        let sender = Self::sender(VOLUME_PATH, Signal::Metrics, &points, 8);
        let exporter = self.define("exporters", self.exporter, "volume", sender);
        let batch = self.batch("volume", INTERVAL_SECONDS);
        self.pipeline(&self.id("metrics", "volume"), &Vec::from_iter(&counters), &[&batch], &[&exporter]);
    }

    /// Adds the tap at one point. `pipeline` is the one that ends there, or that is cut there.
    fn add_tap(&mut self, index: usize, point: &TapPoint, pipeline: Option<&Pipeline>, is_standing: bool) {
        let mut sender = Self::sender(TAPS_PATH, point.signal, &[point], 2);
        // A closed tap is answered before its body is sent.
        sender["headers"]["Expect"] = json!("100-continue");
        let mut target = self.define("exporters", self.exporter, index, sender);
        if is_standing {
            target = self.add_throttle(index, point.signal, &target);
        }
        let receivers: Vec<_> = match pipeline {
            None => point.components.iter().map(ToString::to_string).collect(),
            // A batch processor would make the pipeline copy all its records.
            Some(pipeline) if point.is_exit() && is_standing => return self.add_exporter(pipeline, &target),
            Some(pipeline) => {
                let forward = self.define("connectors", "forward", index, json!({}));
                if point.is_exit() {
                    self.add_exporter(pipeline, &forward)
                } else {
                    self.cut(index, pipeline, &forward)
                }
                vec![forward]
            }
        };
        let batch = self.batch("tap", 1);
        self.pipeline(&self.id(point.signal.name(), index), &Vec::from_iter(&receivers), &[&batch], &[&target]);
    }

    /// Moves the receivers and the leading processors of a pipeline into a new one, which ends at `forward`. The rest
    /// keeps its name, by which Ampora recognizes the pipeline in an agent's reports.
    fn cut(&mut self, index: usize, pipeline: &Pipeline, forward: &String) {
        let (head, tail) = pipeline.processors.split_at(pipeline.tap_position());
        let id = self.id(pipeline.signal.name(), format_args!("{index}-head"));
        self.pipeline(&id, &Vec::from_iter(&pipeline.receivers), &Vec::from_iter(head), &[forward]);
        let own = &mut self.document["service"]["pipelines"][&pipeline.id];
        own[format!("receivers {OVERRIDE}")] = json!([forward]);
        own[format!("processors {OVERRIDE}")] = json!(tail);
    }

    /// Returns a connector that passes one batch to `exporter` every five seconds, and discards the others.
    ///
    /// Its first level always fails after it has passed the batch on, so `failover` uses the second level until it
    /// tries again. The failure is a further `failover`, which logs one error and then refuses silently.
    fn add_throttle(&mut self, index: usize, signal: Signal, exporter: &String) -> String {
        let name = |role: &str| format!("{index}-{role}");
        let [send, never, rest] = ["send", "never", "rest"].map(|role| self.id(signal.name(), name(role)));
        // With its default queue, `failover` would hide the failure, and pass on nearly every batch.
        let failover = |levels: Value, retry: &str| json!({"priority_levels": levels, "retry_interval": retry, "sending_queue": {"enabled": false}});
        let throttle = self.define("connectors", "failover", index, failover(json!([[send], [rest]]), "5s"));
        let stop = self.define("connectors", "failover", name("stop"), failover(json!([[never]]), "87600h"));
        let full = json!({"endpoint": BASE_URL, "sending_queue": {"sizer": "bytes", "queue_size": 1}});
        let full = self.define("exporters", self.exporter, "fails-on-purpose", full);
        let nop = self.define("exporters", "nop", "rest", json!({}));
        self.pipeline(&send, &[&throttle], &[], &[exporter, &stop]);
        self.pipeline(&never, &[&stop], &[], &[&full]);
        self.pipeline(&rest, &[&throttle], &[], &[&nop]);
        throttle
    }
}
