//! The data that all supervisors of a run share: the list of their components, and one collector per configuration.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ampora_proto::wire;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use sha2::{Digest, Sha256};

use super::collector::Collector;
use crate::message::{encode_frame, key_value};

/// The version of the collector and of its components.
pub(super) const VERSION: &str = "0.149.0";

/// Each kind of component, how many there are, and the names of the well-known ones. The others are numbered.
const COMPONENTS: [(&str, usize, &[&str]); 5] = [
    ("receiver", 130, &["filelog", "hostmetrics", "jaeger", "kafka", "nop", "otlp", "prometheus", "zipkin"]),
    ("processor", 45, &["attributes", "batch", "filter", "memory_limiter", "resource", "tail_sampling", "transform"]),
    ("exporter", 65, &["debug", "file", "kafka", "nop", "otlp", "otlphttp", "prometheus", "prometheusremotewrite"]),
    ("extension", 45, &["basicauth", "bearertokenauth", "file_storage", "health_check", "opamp", "pprof", "zpages"]),
    ("connector", 15, &["count", "forward", "routing", "spanmetrics"]),
];

/// A build of the collector with 300 components.
#[derive(Debug)]
pub(crate) struct Distribution {
    components_hash: Bytes,
    /// An encoded message that has only the field `available_components`.
    components_field: Vec<u8>,
    local_collector: Arc<Collector>,
    /// The collectors that supervisors run, by the hash of the offer.
    collectors: Mutex<BTreeMap<Vec<u8>, Weak<Collector>>>,
}

impl Distribution {
    /// Builds the shared parts. It fails only if the built-in configuration is not YAML.
    pub(crate) fn new() -> Result<Self, yaml_serde::Error> {
        let kinds = COMPONENTS.map(|(kind, count, names)| (format!("{kind}s"), components_of(kind, count, names)));
        let mut components = wire::AvailableComponents { components: kinds.into(), hash: Bytes::new() };
        components.hash = Sha256::digest(components.encode_to_vec()).to_vec().into();
        Ok(Self {
            components_hash: components.hash.clone(),
            components_field: wire::AgentToServer { available_components: Some(components), ..Default::default() }
                .encode_to_vec(),
            local_collector: Arc::new(Collector::new(None)?),
            collectors: Mutex::default(),
        })
    }

    /// Returns the report of the components that has only their hash.
    pub(super) fn components_hash(&self) -> wire::AvailableComponents {
        wire::AvailableComponents { components: BTreeMap::new(), hash: self.components_hash.clone() }
    }

    /// Encodes a message together with the whole list of components.
    pub(super) fn encode_with_components(&self, message: wire::AgentToServer) -> Vec<u8> {
        // Protobuf reads two concatenated messages as one.
        let mut frame = encode_frame(&wire::AgentToServer { available_components: None, ..message });
        frame.extend_from_slice(&self.components_field);
        frame
    }

    /// Returns the collector that runs before the first offer.
    pub(super) fn local_collector(&self) -> Arc<Collector> {
        self.local_collector.clone()
    }

    /// Returns the collector that runs an offered configuration. It fails if a file is not a YAML mapping.
    pub(super) fn collector(&self, offer: &wire::AgentRemoteConfig) -> Result<Arc<Collector>, yaml_serde::Error> {
        let mut collectors = self.collectors.lock();
        if let Some(collector) = collectors.get(&*offer.config_hash).and_then(Weak::upgrade) {
            return Ok(collector);
        }
        let collector = Arc::new(Collector::new(offer.config.as_ref())?);
        collectors.retain(|_, collector| collector.strong_count() > 0);
        collectors.insert(offer.config_hash.to_vec(), Arc::downgrade(&collector));
        Ok(collector)
    }
}

fn components_of(kind: &str, count: usize, well_known: &[&str]) -> wire::ComponentDetails {
    let numbered = (well_known.len()..count).map(|number| format!("vendor{number:03}"));
    let components = well_known.iter().map(ToString::to_string).chain(numbered).map(|name| {
        let module = format!("github.com/open-telemetry/opentelemetry-collector-contrib/{kind}/{name}{kind}");
        let metadata = vec![key_value("code.namespace", &format!("{module} v{VERSION}"))];
        (name, wire::ComponentDetails { metadata, ..Default::default() })
    });
    wire::ComponentDetails { sub_component_map: components.collect(), ..Default::default() }
}
