//! Withholds files that were written for a group's collector package from agents that keep their own collector, if that
//! collector lacks a required component.

use std::num::NonZeroUsize;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::components::Component;
use ampora_collector::composition::Layer;
use ampora_collector::files::check_files;
use ampora_collector::generated::required_for_volume;
use ampora_fleet::records::{AgentRecord, RevisionSpec};
use ampora_fleet::state::Fleet;
use ampora_history::reported;
use ampora_ids::{BodyHash, ConfigHash};
use ampora_proto::config::Files;
use lru::LruCache;
use serde_json::Value;
use tokio::sync::Mutex;

use super::cache::{OfferError, find_spec, read_files};
use crate::reports::Reports;

/// The number of cached results. Agents with the same files and the same collector build share one.
const RESULTS_MAX: NonZeroUsize = NonZeroUsize::new(1024).expect("the number is not zero");

/// Caches the missing component, if any, by the combination of files and the hash of an agent's list of available
/// components. The lock is held during a search, so that concurrent agents wait for its result.
#[derive(Debug)]
pub(crate) struct Suitability(Mutex<LruCache<(ConfigHash, BodyHash), Option<String>>>);

impl Default for Suitability {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(RESULTS_MAX)))
    }
}

impl Suitability {
    /// Checks the offer with this hash. An agent whose components are unknown passes, as it would in a group without a
    /// collector package.
    pub(crate) async fn check(
        &self,
        reports: &Arc<Reports>,
        hash: ConfigHash,
        record: impl FnOnce(&Fleet) -> Option<Arc<AgentRecord>>,
    ) -> Result<(), Arc<OfferError>> {
        let subject = {
            let fleet = &reports.node.consensus.view().fleet;
            let agent = fleet
                .packages(None)
                .next()
                .and_then(|_| record(fleet))
                .filter(|agent| agent.package_platform().is_none());
            agent.and_then(|agent| {
                let spec = find_spec(fleet, &agent, hash).filter(|spec| spec.reference.collector().is_some());
                Some((Arc::clone(spec?), agent.profile.components?, agent))
            })
        };
        let Some((spec, list, agent)) = subject else { return Ok(()) };
        let mut results = self.0.lock().await;
        let key = (agent.combination_of(&spec.reference), list);
        if !results.contains(&key)
            && let Some(found) = Box::pin(find_missing(reports, &spec, &agent, list)).await
        {
            results.put(key, found);
        }
        results.get(&key).cloned().flatten().map_or(Ok(()), |missing| Err(Arc::new(OfferError::Unsuited(missing))))
    }
}

/// Names a component that the list lacks, if there is one. Returns `None` if the files or the list cannot be read.
async fn find_missing(
    reports: &Arc<Reports>,
    spec: &RevisionSpec,
    agent: &AgentRecord,
    list: BodyHash,
) -> Option<Option<String>> {
    // Read the list first. If it is unavailable, nothing is cached, and each offer would merge the files under the lock
    // in vain.
    let holder = Arc::clone(reports);
    let list = heavy(move || reported::components(holder.bodies.get(list).ok()??).ok()).await.ok()??;
    let layers = Layer::of_agent(spec, agent);
    let counts_volume = spec.reference.counts_volume();
    let files = read_files(layers.clone(), &reports.node.consensus).await.ok()?;
    let search = heavy(move || {
        // Users with the viewer role can read this text, and the component's name may come from a variable whose value
        // is secret.
        let is_hidden =
            |name: &str| layers.iter().flat_map(|layer| layer.variables.values()).any(|value| value.contains(name));
        first_missing(&files, counts_volume, &list).map(|component| {
            format!(
                "{} {}",
                component.kind.name(),
                if is_hidden(&component.name) { ampora_redact::REPLACEMENT } else { &component.name }
            )
        })
    });
    search.await.ok()
}

/// Returns a component that an offer of these files needs, and that the list lacks. The counters for volume are not in
/// `files`, because they are added only to the offer.
fn first_missing(files: &Files, counts_volume: bool, list: &Value) -> Option<Component> {
    let mut required = check_files(files).required;
    if counts_volume {
        required.extend(required_for_volume());
    }
    required.into_iter().find(|component| component.is_missing(list))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collector_needs_the_counters_only_in_a_group_with_volume() {
        let list = serde_json::json!({"connectors": {"components": {"forward": {}}}});
        let missing =
            |counts_volume| first_missing(&Files::default(), counts_volume, &list).map(|component| component.name);
        assert_eq!([false, true].map(missing), [None, Some("count".to_owned())]);
    }
}
