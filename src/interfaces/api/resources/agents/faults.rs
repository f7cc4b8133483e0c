//! Finds the failing component of unhealthy agents.
//!
//! A health tree is an agent's report of the health of its nested components. It is stored as a file on the node that
//! received it. Trees are read on demand, and the results are cached by hash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::records::AgentRecord;
use ampora_ids::BodyHash;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use serde_json::Value;

use crate::Api;
use crate::http::backend::{ReportedBodyRef, ReportedKind};

/// The maximum number of cached results. A full cache is emptied.
const CACHE_MAX: usize = 16_384;
/// The maximum number of trees that are read for one response.
const READS_MAX: usize = 200;
/// The number of trees that are read at the same time.
const CONCURRENT_READS: usize = 4;
/// How long a response waits for trees.
const READ_TIMEOUT: Duration = Duration::from_millis(50);
/// Components with longer names are ignored.
const NAME_BYTES_MAX: usize = 256;

/// Failing components by the hash of the health tree.
#[derive(Debug, Default)]
pub(crate) struct FaultCache(Mutex<BTreeMap<BodyHash, Option<Arc<str>>>>);

impl FaultCache {
    /// Returns the failing component of an agent, if its health tree is cached and has an unhealthy component.
    pub(crate) fn get(&self, record: &AgentRecord) -> Option<Arc<str>> {
        let hash = unhealthy_tree_hash(record)?;
        self.0.lock().get(&hash)?.clone()
    }

    /// Returns the uncached health trees of the unhealthy agents in `records`.
    pub(crate) fn missing<'a>(&self, records: impl Iterator<Item = &'a Arc<AgentRecord>>) -> Vec<ReportedBodyRef> {
        let trees = records.filter_map(|record| Some(super::body_ref(record, unhealthy_tree_hash(record)?)));
        trees.filter(|tree| !self.0.lock().contains_key(&tree.hash)).take(READS_MAX).collect()
    }

    /// Reads `trees` and caches their failing components. Gives up after [`READ_TIMEOUT`].
    pub(crate) async fn load(&self, api: &Api, trees: Vec<ReportedBodyRef>) {
        let reads = stream::iter(trees).for_each_concurrent(CONCURRENT_READS, |tree| async move {
            let Ok(Some(health)) = api.backend.reported_json(ReportedKind::Health, tree).await else {
                return;
            };
            let component = failing_component(&health);
            let mut cache = self.0.lock();
            if cache.len() >= CACHE_MAX {
                cache.clear();
            }
            cache.insert(tree.hash, component);
        });
        // Agents whose tree was not read in time are returned without a failing component.
        let _ = tokio::time::timeout(READ_TIMEOUT, reads).await;
    }
}

fn unhealthy_tree_hash(record: &AgentRecord) -> Option<BodyHash> {
    record.health.as_ref().filter(|health| !health.healthy)?.body
}

/// Names the failing component by descending into the first unhealthy child at each level. Collectors use
/// `pipeline:traces` and `exporter:otlp` as names.
fn failing_component(mut tree: &Value) -> Option<Arc<str>> {
    let mut pipeline = None;
    let mut component = None::<&str>;
    while let Some((name, child)) = first_unhealthy_child(tree) {
        pipeline = component.and_then(|parent| parent.strip_prefix("pipeline:")).or(pipeline);
        component = Some(name.as_str());
        tree = child;
    }
    let component = ampora_redact::text(component?).replacen(':', " ", 1);
    Some(match pipeline {
        Some(pipeline) => format!("{component} in {}", ampora_redact::text(pipeline)).into(),
        None => component.into(),
    })
}

fn first_unhealthy_child(tree: &Value) -> Option<(&String, &Value)> {
    let mut components = tree["components"].as_object()?.iter();
    components.find(|(name, child)| child["healthy"] == false && name.len() <= NAME_BYTES_MAX)
}
