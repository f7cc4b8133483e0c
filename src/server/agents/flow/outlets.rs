//! Caches the *outlets* of agents' configurations: their pipelines, the destinations of their exporters, and their
//! settings for own metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::composition::Layer;
use ampora_collector::destinations::{self, Outlets};
use ampora_collector::own_metrics::Obstacle;
use ampora_fleet::records::{AgentRecord, RevisionSpec, RevisionSpecRef, Rollout};
use ampora_fleet::state::Fleet;
use ampora_flow::Difference;
use ampora_flow::PerSignal;
use ampora_history::reported;
use ampora_ids::{BodyHash, ConfigHash, InstanceUid, RevisionSpecId};
use ampora_proto::config::{File, Files};
use lru::LruCache;
use parking_lot::Mutex;

use super::Flow;
use crate::offers::cache::read_files;

/// The maximum number of cached combinations of a revision and parts. A group without parts has one or two at a time.
const COMBINATIONS_MAX: NonZeroUsize = NonZeroUsize::new(2048).expect("the number is not zero");

/// The largest effective configuration that is read. The exports of all other agents wait meanwhile.
const REPORTED_BYTES_MAX: usize = 128 * 1024;

/// The outlets by [combination](AgentRecord::combination_of).
#[derive(Debug)]
pub(super) struct OutletCache {
    cached: Mutex<LruCache<ConfigHash, Arc<Outlets>>>,
    /// The combinations that [`load_requested`] will load, each with one of its agents and its revision.
    requested: Mutex<BTreeMap<ConfigHash, (InstanceUid, RevisionSpecId)>>,
}

impl Default for OutletCache {
    fn default() -> Self {
        Self { cached: Mutex::new(LruCache::sparse(COMBINATIONS_MAX)), requested: Mutex::default() }
    }
}

impl OutletCache {
    /// Returns the outlets that a revision gives an agent if they are cached, and requests them otherwise.
    pub(super) fn get_or_request(&self, spec: &RevisionSpecRef, agent: &AgentRecord) -> Option<Arc<Outlets>> {
        let combination = agent.combination_of(spec);
        let cached = self.cached.lock().get(&combination).cloned();
        self.requested.lock().extend(cached.is_none().then_some((combination, (agent.uid, spec.id))));
        cached
    }
}

/// Loads the outlets that were requested since the last call.
pub(super) async fn load_requested(flow: &Flow, fleet: &Fleet) {
    let requested = std::mem::take(&mut *flow.outlets.requested.lock());
    for (uid, spec) in requested.into_values() {
        if let Some(agent) = fleet.agent_record(uid) {
            load_spec(flow, fleet.revision_spec(spec), agent).await;
        }
    }
}

/// Returns the outlets of an agent. They are empty if it has no revision, or the files are gone or cannot be read.
pub(super) async fn load(flow: &Flow, fleet: &Fleet, agent: &AgentRecord) -> Arc<Outlets> {
    load_spec(flow, spec_of(fleet, agent), agent).await
}

/// Returns the outlets in the effective configuration of an agent that sends its metrics unasked. Returns `None` if
/// this node cannot read that configuration yet, and empty outlets if it is too large.
pub(super) async fn load_reported(flow: &Flow, effective: BodyHash) -> Option<Arc<Outlets>> {
    let reports = Arc::clone(&flow.reports);
    let reading = heavy(move || {
        let body = Some(reports.bodies.get(effective).ok()??).filter(|body| body.len() <= REPORTED_BYTES_MAX);
        let files = body.and_then(|body| reported::files(body).ok()).unwrap_or_default().into_iter();
        let files = files.map(|(name, file)| File { name, content_type: String::new(), body: file.body });
        Some(Arc::new(destinations::outlets(&Files::new(files.collect()).unwrap_or_default())))
    });
    reading.await.ok()?
}

/// Compares the files of a rollout's revision with those that some agents ran before, each given with its revision.
pub async fn difference(
    flow: &Flow,
    rollout: &Rollout,
    earlier: &[(InstanceUid, Option<RevisionSpecId>)],
) -> Difference {
    let fleet = flow.node.consensus.view().fleet.clone();
    let mut difference = Difference::default();
    let secrets = rollout.renewed_secrets();
    let mut seen = BTreeSet::new();
    for (agent, earlier) in earlier.iter().filter_map(|(uid, earlier)| Some((fleet.agent(*uid)?, *earlier))) {
        let pair = RevisionPair::of(&fleet, rollout, agent, earlier);
        if seen.insert(pair.combinations()) {
            let old = load_spec(flow, pair.old, agent).await;
            let new = load_spec(flow, pair.new, agent).await;
            pair.add_difference(&old, &new, &secrets, &mut difference);
        }
    }
    difference
}

/// Like [`difference`] for one agent, but reads no files. If they are not cached, requests them and returns `None`.
pub(super) fn cached_difference(
    flow: &Flow,
    fleet: &Fleet,
    rollout: &Rollout,
    agent: &AgentRecord,
    earlier: Option<RevisionSpecId>,
) -> Option<Difference> {
    let pair = RevisionPair::of(fleet, rollout, agent, earlier);
    let [old, new] = [pair.old, pair.new].map(|spec| match spec {
        Some(spec) => flow.outlets.get_or_request(&spec.reference, agent),
        None => Some(Arc::default()),
    });
    let (old, new) = old.zip(new)?;
    let mut difference = Difference::default();
    pair.add_difference(&old, &new, &rollout.renewed_secrets(), &mut difference);
    Some(difference)
}

/// The revisions of one agent before and after a rollout. Either is `None` if the fleet no longer has it.
struct RevisionPair<'a> {
    agent: &'a AgentRecord,
    old: Option<&'a Arc<RevisionSpec>>,
    new: Option<&'a Arc<RevisionSpec>>,
}

impl<'a> RevisionPair<'a> {
    fn of(fleet: &'a Fleet, rollout: &Rollout, agent: &'a AgentRecord, earlier: Option<RevisionSpecId>) -> Self {
        // A new pod has run nothing before, so it is compared with the revision that the rollout replaces.
        let earlier = earlier.or(rollout.from.as_ref().map(|from| from.id)).unwrap_or(rollout.to.id);
        Self { agent, old: fleet.revision_spec(earlier), new: fleet.revision_spec(rollout.to.id) }
    }

    fn combinations(&self) -> [Option<ConfigHash>; 2] {
        [self.old, self.new].map(|spec| spec.map(|spec| self.agent.combination_of(&spec.reference)))
    }

    /// Adds the difference between the outlets of the two revisions. `secrets` are those that get a new value.
    fn add_difference(&self, old: &Outlets, new: &Outlets, secrets: &BTreeSet<&Arc<str>>, difference: &mut Difference) {
        let was_incomplete = difference.is_incomplete;
        old.topology.add_difference(&new.topology, secrets, difference);
        // Identical files have the same receivers, even if a reference keeps the comparison from seeing them.
        let combinations = self.combinations();
        if combinations[0] == combinations[1] && secrets.is_empty() {
            difference.is_incomplete = was_incomplete;
        }
        // A different collector package may change the behavior of every receiver.
        let collectors = [self.old, self.new].map(|spec| spec.and_then(|spec| self.agent.package_in(&spec.reference)));
        if collectors[0] != collectors[1] {
            difference.is_incomplete = PerSignal::from_fn(|_| true);
        }
    }
}

async fn load_spec(flow: &Flow, spec: Option<&Arc<RevisionSpec>>, agent: &AgentRecord) -> Arc<Outlets> {
    let Some(spec) = spec else { return Arc::default() };
    let cache = &flow.outlets.cached;
    let combination = agent.combination_of(&spec.reference);
    if let Some(outlets) = cache.lock().get(&combination) {
        return Arc::clone(outlets);
    }
    let reading = async {
        let files = read_files(Layer::of_agent(spec, agent), &flow.node.consensus).await.ok()?;
        heavy(move || destinations::outlets(&files)).await.ok()
    };
    let Some(outlets) = reading.await.map(Arc::new) else { return Arc::default() };
    cache.lock().put(combination, Arc::clone(&outlets));
    outlets
}

/// Returns what keeps the metrics of an agent with these outlets from reaching Ampora.
pub(super) fn obstacle(fleet: &Fleet, agent: &AgentRecord, outlets: &Outlets) -> Option<Obstacle> {
    outlets.readers.obstacle(spec_of(fleet, agent)?.reader_rules, agent.config.host_readers.unwrap_or_default())
}

pub(super) fn spec_of<'a>(fleet: &'a Fleet, agent: &AgentRecord) -> Option<&'a Arc<RevisionSpec>> {
    fleet.revision_spec(agent.rollout_history.spec?).or_else(|| fleet.revision_spec(fleet.spec_of(agent)?))
}
