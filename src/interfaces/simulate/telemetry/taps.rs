//! Finds the exporters that Ampora has added for taps and volume, and builds their requests.

use std::time::Duration;

use ampora_flow::{Signal, TAP_POINTS_HEADER, TAPS_PATH, TapPoint};
use ampora_proto::wire;
use serde_json::Value;

use super::Target;
use super::metrics::Metrics;
use super::pipelines::{Pipelines, SIGNALS};
use super::records::{ProcessorEffects, encode_counts};
use crate::config::merge_files;

/// The time between two batches of a tap. Counts are sent at the same interval, as a busy collector would send them.
pub(super) const TAP_INTERVAL: Duration = Duration::from_secs(5);

/// The most records in one batch of a tap.
const BATCH_RECORDS_MAX: u32 = 500;

/// An exporter that Ampora has added to a configuration: either for one tap, or for all counters together.
#[derive(Clone, Debug)]
pub(super) struct AddedExporter {
    pub(super) target: Target,
    points: Vec<TapPoint>,
}

impl AddedExporter {
    pub(super) fn all_in(offer: &wire::AgentRemoteConfig) -> Vec<Self> {
        let config = merge_files(Value::Null, offer.config.as_ref()).unwrap_or_default();
        config["exporters"].as_object().into_iter().flatten().filter_map(|(_, settings)| Self::of(settings)).collect()
    }

    fn of(settings: &Value) -> Option<Self> {
        let points = serde_json::from_str(settings["headers"][TAP_POINTS_HEADER].as_str()?).ok()?;
        let endpoint = SIGNALS.iter().find_map(|signal| settings[format!("{signal}_endpoint")].as_str())?.to_owned();
        let headers = settings["headers"].as_object()?.iter();
        let headers =
            headers.filter_map(|(key, value)| Some(wire::Header { key: key.clone(), value: value.as_str()?.into() }));
        Some(Self { target: Target { endpoint, headers: headers.collect() }, points })
    }

    /// Returns one second of logs for a tap, or else the counts of `traffic`. Taps of other signals send nothing.
    pub(super) fn request(&self, pipelines: &Pipelines, traffic: &Metrics) -> Option<Vec<u8>> {
        let cleaning = |point: &TapPoint| {
            if point.is_exit() && point.signal == Signal::Logs {
                pipelines.cleaning
            } else {
                ProcessorEffects::default()
            }
        };
        if self.target.endpoint.ends_with(TAPS_PATH) {
            let point = self.points.first().filter(|point| point.signal == Signal::Logs)?;
            let [.., logs_per_second] = traffic.settings.items_per_second;
            return Some(cleaning(point).logs(logs_per_second.min(BATCH_RECORDS_MAX), traffic.now));
        }
        let counts = self.points.iter().enumerate().filter_map(|(index, point)| {
            let signal = SIGNALS.iter().position(|name| *name == point.signal.name())?;
            let exporter = pipelines.exporters.get(&(signal, point.components.first()?.to_string()))?;
            let records = traffic.items(signal, exporter.share, traffic.seconds());
            Some(cleaning(point).by_service(records).map(move |(service, records)| (index, service, records)))
        });
        Some(encode_counts(counts.flatten(), traffic.now))
    }
}
