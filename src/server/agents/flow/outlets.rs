//! A cache of the outlets of agents' files: the destinations of their exporters, and their settings for own metrics.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::composition::Layer;
use ampora_collector::destinations::{self, Outlets};
use ampora_fleet::records::{AgentRecord, Release};
use ampora_fleet::state::Fleet;
use ampora_ids::{ConfigHash, InstanceUid};
use lru::LruCache;
use parking_lot::Mutex;

use super::Flow;
use crate::offers::cache::read_files;

/// The maximum number of cached combinations. A group without parts has one or two at a time.
const COMBINATIONS_MAX: NonZeroUsize = NonZeroUsize::new(2048).expect("the number is not zero");

/// The outlets by [combination](AgentRecord::combination_of).
#[derive(Debug)]
pub(super) struct OutletCache {
    cached: Mutex<LruCache<ConfigHash, Arc<Outlets>>>,
    /// The combinations that [`load_requested`] will load, each with one of its agents.
    requested: Mutex<BTreeMap<ConfigHash, InstanceUid>>,
}

impl Default for OutletCache {
    fn default() -> Self {
        Self { cached: Mutex::new(LruCache::sparse(COMBINATIONS_MAX)), requested: Mutex::default() }
    }
}

impl OutletCache {
    /// Returns the outlets of an agent if they are cached, and requests them otherwise.
    pub(super) fn get_or_request(&self, fleet: &Fleet, agent: &AgentRecord) -> Option<Arc<Outlets>> {
        let combination = agent.combination_of(&release_of(fleet, agent)?.reference);
        let cached = self.cached.lock().get(&combination).cloned();
        self.requested.lock().extend(cached.is_none().then_some((combination, agent.uid)));
        cached
    }
}

/// Loads the outlets that were requested since the last call.
pub(super) async fn load_requested(flow: &Flow, fleet: &Fleet) {
    let requested = std::mem::take(&mut *flow.outlets.requested.lock());
    for agent in requested.into_values().filter_map(|uid| fleet.agent_record(uid)) {
        load(flow, fleet, agent).await;
    }
}

/// Returns the outlets of an agent. They are empty if it has no release, or the files are gone or cannot be read.
pub(super) async fn load(flow: &Flow, fleet: &Fleet, agent: &AgentRecord) -> Arc<Outlets> {
    let Some(release) = release_of(fleet, agent) else { return Arc::default() };
    let (cache, combination) = (&flow.outlets.cached, agent.combination_of(&release.reference));
    if let Some(outlets) = cache.lock().get(&combination) {
        return Arc::clone(outlets);
    }
    let reading = async {
        let files = read_files(Layer::of_agent(release, agent), &flow.node.consensus).await.ok()?;
        heavy(move || destinations::outlets(&files)).await.ok()
    };
    let Some(outlets) = reading.await.map(Arc::new) else { return Arc::default() };
    cache.lock().put(combination, Arc::clone(&outlets));
    outlets
}

fn release_of<'a>(fleet: &'a Fleet, agent: &AgentRecord) -> Option<&'a Arc<Release>> {
    fleet.release(agent.rollout_history.release?).or_else(|| fleet.release(fleet.release_of(agent)?))
}
