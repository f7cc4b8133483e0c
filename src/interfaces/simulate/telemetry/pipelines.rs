//! Reads from a configuration which components handle which share of a collector's traffic, and which of them fail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use ampora_proto::wire;
use parking_lot::Mutex;
use serde_json::Value;
use url::Url;

use super::records::{PERCENT_WITHOUT_HEALTH_CHECKS, ProcessorEffects};
use crate::config::{contains, merge_files};
use crate::plan::LOSS_MARKER;

/// The signals, in the order of [`OwnMetrics::items_per_second`](crate::OwnMetrics::items_per_second).
pub(super) const SIGNALS: [&str; 3] = ["traces", "metrics", "logs"];

/// The condition of a filter that keeps only the logs of errors, and the percentage of those.
const BELOW_ERROR: &str = "< SEVERITY_NUMBER_ERROR";
const PERCENT_OF_ERRORS: f64 = 10.0;

/// The index of a signal in [`SIGNALS`], and the ID of a component.
pub(super) type Key = (usize, String);

/// The components that a configuration uses. A *share* is a multiple of all items of a signal that arrive.
#[derive(Debug, Default)]
pub(super) struct Pipelines {
    /// The receivers of a signal have equal shares.
    pub(super) receivers: BTreeMap<Key, f64>,
    /// The incoming and the outgoing share of each processor. `batch` is left out, because it reports neither.
    pub(super) processors: BTreeMap<Key, (f64, f64)>,
    pub(super) exporters: BTreeMap<Key, Exporter>,
    pub(super) cleaning: ProcessorEffects,
}

#[derive(Debug)]
pub(super) struct Exporter {
    pub(super) share: f64,
    /// The host and port of its endpoint.
    pub(super) server: Option<(String, u16)>,
    pub(super) fault: Option<Fault>,
}

/// The way in which an exporter loses all items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Its host is in the domain `.invalid`. It fills its queue, and counts no failure until the queue is full.
    UnknownHost,
    /// The configuration contains [`LOSS_MARKER`]. It fails at once, as if its backend answered 401.
    Rejected,
}

impl Pipelines {
    /// Reads the offered files. They have no pipelines if one of them is not a YAML mapping.
    fn of(files: Option<&wire::AgentConfigMap>) -> Self {
        let mut result = Self::default();
        let Ok(config) = merge_files(Value::Null, files) else {
            return result;
        };
        let has_loss_marker =
            files.iter().flat_map(|files| files.config_map.values()).any(|file| contains(&file.body, LOSS_MARKER));
        for (index, signal) in SIGNALS.into_iter().enumerate() {
            let all = config["service"]["pipelines"].as_object().into_iter().flatten();
            let pipelines: Vec<_> = all.filter(|(name, _)| kind(name) == signal).map(|(_, lists)| lists).collect();
            let receivers: BTreeSet<_> = pipelines.iter().flat_map(|lists| ids(&config, &lists["receivers"])).collect();
            let receiver_share = 1.0 / receivers.len().max(1) as f64;
            result.receivers.extend(receivers.into_iter().map(|id| ((index, id.to_owned()), receiver_share)));
            for lists in pipelines {
                let mut share = receiver_share * ids(&config, &lists["receivers"]).count() as f64;
                for id in ids(&config, &lists["processors"]).filter(|id| kind(id) != "batch") {
                    let (incoming, outgoing) = result.processors.entry((index, id.to_owned())).or_default();
                    let settings = &config["processors"][id];
                    let mut kept_percent = settings["sampling_percentage"].as_f64().unwrap_or(100.0);
                    if signal == "logs" && result.cleaning.note(kind(id), settings) {
                        kept_percent = PERCENT_WITHOUT_HEALTH_CHECKS;
                    }
                    if signal == "logs" && kind(id) == "filter" && settings.to_string().contains(BELOW_ERROR) {
                        kept_percent = PERCENT_OF_ERRORS;
                    }
                    *incoming += share;
                    share *= kept_percent.clamp(0.0, 100.0) / 100.0;
                    *outgoing += share;
                }
                for id in ids(&config, &lists["exporters"]) {
                    let new_exporter = || Exporter::new(&config["exporters"][id], signal, has_loss_marker);
                    result.exporters.entry((index, id.to_owned())).or_insert_with(new_exporter).share += share;
                }
            }
        }
        result
    }
}

impl Exporter {
    fn new(settings: &Value, signal: &str, has_loss_marker: bool) -> Self {
        let endpoint = settings[format!("{signal}_endpoint")].as_str().or(settings["endpoint"].as_str());
        let server = endpoint.and_then(|endpoint| {
            let scheme = if endpoint.contains("://") { "" } else { "https://" };
            let url = Url::parse(&format!("{scheme}{endpoint}")).ok()?;
            Some((url.host_str()?.to_owned(), url.port_or_known_default()?))
        });
        let is_unknown = server.as_ref().is_some_and(|(host, _)| host.ends_with(".invalid"));
        let fault = if is_unknown { Some(Fault::UnknownHost) } else { has_loss_marker.then_some(Fault::Rejected) };
        Self { share: 0.0, server, fault }
    }
}

/// Returns the part of an ID before its slash.
pub(super) fn kind(id: &str) -> &str {
    id.split_once('/').map_or(id, |(kind, _)| kind)
}

/// Returns the IDs in a list of a pipeline. Connectors count nothing, and are left out.
fn ids<'a>(config: &'a Value, list: &'a Value) -> impl Iterator<Item = &'a str> {
    let ids = list.as_array().into_iter().flatten().filter_map(Value::as_str);
    ids.filter(|id| config["connectors"].get(id).is_none())
}

/// The pipelines that collectors run, by the hash of the offer, so that a configuration is parsed once.
#[derive(Debug, Default)]
pub(super) struct PipelineCache(Mutex<BTreeMap<Vec<u8>, Weak<Pipelines>>>);

impl PipelineCache {
    pub(super) fn pipelines(&self, offer: &wire::AgentRemoteConfig) -> Arc<Pipelines> {
        let mut cache = self.0.lock();
        if let Some(pipelines) = cache.get(&*offer.config_hash).and_then(Weak::upgrade) {
            return pipelines;
        }
        let pipelines = Arc::new(Pipelines::of(offer.config.as_ref()));
        cache.retain(|_, pipelines| pipelines.strong_count() > 0);
        cache.insert(offer.config_hash.to_vec(), Arc::downgrade(&pipelines));
        pipelines
    }
}
