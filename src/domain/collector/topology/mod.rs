//! Reads from a configuration how data passes through its collector, and compares two configurations in that respect.

pub mod masks;
pub(crate) mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_flow::{CounterSemantics, Difference, Kind, MAX_COMPONENTS, PerSignal, Signal};
use sha2::{Digest, Sha256};

use crate::check::outline::{Id, Outline, PipelineIds};
use crate::components::ComponentKind;
use crate::tree::{YamlNode, YamlValue};

/// The maximum number of chained `forward` connectors that are followed when the copies of an item are counted.
const FORWARDS_MAX: u32 = 2;

/// The start of a reference to a secret.
const SECRET_PREFIX: &str = "ampora:secret.";

/// The pipelines of one collector. The default stands for files that cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The facts that are needed to interpret the collector's counters.
    pub wiring: Arc<CounterSemantics>,
    /// The receivers of each signal; `None` if a reference may hide some.
    receivers: PerSignal<Option<BTreeMap<Arc<str>, Fingerprint>>>,
    exporters: BTreeMap<Arc<str>, Fingerprint>,
    /// The exporters whose queue is stored under their ID.
    persistent_queues: BTreeSet<Arc<str>>,
    /// The filters and samplers of each signal that has a pipeline.
    reducers: PerSignal<Option<BTreeSet<Arc<str>>>>,
    restart_costs: Vec<String>,
    /// Whether a `filelog` receiver keeps its offsets in a storage.
    pub stores_offsets: bool,
}

/// A digest of the settings of a component and of the extensions that they name. It ignores comments and the order of
/// keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Fingerprint {
    digest: [u8; 32],
    /// The texts that refer to secrets, whose values can change while the files stay the same.
    secret_references: Vec<String>,
}

impl Topology {
    /// Returns the IDs of the receivers of a signal; `None` if they are not all known.
    pub fn receivers(&self, signal: Signal) -> Option<impl Iterator<Item = &Arc<str>>> {
        self.receivers[signal].as_ref().map(BTreeMap::keys)
    }

    /// Reads merged files. Takes time in proportion to their size.
    pub(crate) fn of(root: &YamlNode) -> Self {
        let outline = Outline::of(root);
        let mut topology = Self::default();
        let mut wiring = CounterSemantics::default();
        let started = |kind| outline.started(kind).take(MAX_COMPONENTS);
        let mut receivers = BTreeMap::new();
        for kind in [ComponentKind::Receiver, ComponentKind::Processor, ComponentKind::Exporter] {
            for (written, settings) in started(kind) {
                let id: Arc<str> = written.split_whitespace().collect::<String>().into();
                let cost = table::restart_cost(kind, &id, settings);
                topology.restart_costs.extend(cost.map(|cost| format!("{id} {}", cost.text)));
                if kind == ComponentKind::Receiver {
                    topology.stores_offsets |= table::type_of(&id) == "filelog" && settings.has(&["storage"]);
                    receivers.insert(id, Fingerprint::of(root, settings));
                } else if kind == ComponentKind::Exporter {
                    wiring
                        .unconfirmed
                        .extend(table::why_delivery_unconfirmed(&id, settings).map(|why| (Arc::clone(&id), why)));
                    if let Some(capacity) = table::gateway_queue_capacity(&id, settings) {
                        wiring.gateway_queues.insert(Arc::clone(&id), capacity);
                    }
                    if table::has_persistent_queue(settings) {
                        topology.persistent_queues.insert(Arc::clone(&id));
                    }
                    topology.exporters.insert(id, Fingerprint::of(root, settings));
                } else if table::type_of(&id) == "tailsampling" {
                    wiring.tail_sampler.get_or_insert(id);
                }
            }
        }
        let connectors = root.get(ComponentKind::Connector.section()).into_iter().flat_map(YamlNode::entries);
        wiring.connectors.extend(connectors.take(MAX_COMPONENTS).map(|(key, _)| Arc::from(Id::of(key).truncated())));
        let has_all_receivers = outline.started(ComponentKind::Receiver).count() <= MAX_COMPONENTS;
        for signal in Signal::ALL {
            let pipelines = outline.pipelines.iter().filter(|pipeline| pipeline.id.type_name() == signal.name());
            let mut pipelines: Vec<_> = pipelines.collect();
            let has_all_pipelines = pipelines.len() <= MAX_COMPONENTS;
            pipelines.truncate(MAX_COMPONENTS);
            let is_used = |id: &str| pipelines.iter().any(|pipeline| pipeline.receivers.contains(id));
            let used: BTreeMap<_, _> = receivers.clone().into_iter().filter(|(id, _)| is_used(id)).collect();
            let mut cache = BTreeMap::new();
            let copies = &mut wiring.copies[signal];
            copies.extend(
                used.keys().map(|id| (Arc::clone(id), count_paths(&pipelines, id, FORWARDS_MAX, &mut cache) - 1)),
            );
            copies.retain(|_, copies| *copies > 0);
            wiring.unknown[signal] = unknown_components(&outline, &pipelines);
            let is_complete = outline.has_complete_pipelines && outline.defined(ComponentKind::Receiver).is_complete;
            topology.receivers[signal] = (is_complete && has_all_pipelines && has_all_receivers).then_some(used);
            let processors = pipelines.iter().flat_map(|pipeline| &pipeline.processors.ids).map(|id| &*id.text);
            let reducers = processors.filter(|id| table::is_reducer(id)).take(MAX_COMPONENTS).map(Arc::from).collect();
            topology.reducers[signal] = (!pipelines.is_empty()).then_some(reducers);
        }
        Self { wiring: Arc::new(wiring), ..topology }
    }

    /// Adds the changes between these files and `new` to `difference`. `secrets` names the secrets whose values change.
    pub fn add_difference(&self, new: &Self, secrets: &BTreeSet<&Arc<str>>, difference: &mut Difference) {
        difference.old.merge(&self.wiring);
        difference.new.merge(&new.wiring);
        difference.changed_exporters.extend(self.changed_exporters(new, secrets));
        for signal in Signal::ALL {
            let Some((before, after)) = self.receivers[signal].as_ref().zip(new.receivers[signal].as_ref()) else {
                difference.is_incomplete[signal] = true;
                continue;
            };
            let changed = before.iter().filter(|(id, old)| old.differs(after.get(*id), secrets));
            difference.changed_receivers[signal].extend(changed.map(|(id, _)| Arc::clone(id)));
        }
    }

    /// Returns the exporters that `new` adds or alters. `secrets` names the secrets whose values change.
    #[must_use]
    pub fn changed_exporters(&self, new: &Self, secrets: &BTreeSet<&Arc<str>>) -> Vec<Arc<str>> {
        let changed = new.exporters.iter().filter(|(id, exporter)| exporter.differs(self.exporters.get(*id), secrets));
        changed.map(|(id, _)| Arc::clone(id)).collect()
    }

    /// Returns `true` if a restart discards the queue of this exporter.
    #[must_use]
    pub fn has_memory_queue(&self, exporter: &str) -> bool {
        self.exporters.contains_key(exporter) && !self.persistent_queues.contains(exporter)
    }

    /// Returns `true` if the change to `new` alters an exporter with a queue in memory, or anything that it uses.
    #[must_use]
    pub fn alters_exporter(&self, new: &Self, secrets: &BTreeSet<&Arc<str>>, exporter: &str) -> bool {
        self.has_memory_queue(exporter)
            && self.exporters.get(exporter).is_some_and(|old| old.differs(new.exporters.get(exporter), secrets))
    }

    /// Returns what the restart from these files to `new` loses or repeats, as clauses that begin with a component.
    pub fn restart_costs<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = String> + 'a {
        let stranded = self.persistent_queues.difference(&new.persistent_queues).map(|id| {
            format!("{id} leaves the items in its persistent queue behind, because that queue is stored under its ID")
        });
        self.restart_costs.iter().cloned().chain(stranded)
    }

    /// Returns the filters and samplers that `new` adds to the pipelines of a signal which these files already have.
    ///
    /// If `new` also makes more copies of the items, filters are omitted, because they then split the data instead of
    /// reducing it.
    pub fn added_reducers<'a>(&'a self, new: &'a Self, signal: Signal) -> impl Iterator<Item = &'a Arc<str>> {
        let both = self.reducers[signal].as_ref().zip(new.reducers[signal].as_ref());
        let [before, after] =
            [self, new].map(|topology| topology.wiring.copies[signal].values().map(|n| u64::from(*n)).sum::<u64>());
        let added = both.into_iter().flat_map(|(before, after)| after.difference(before));
        added.filter(move |id| after <= before || table::type_of(id) != "filter")
    }
}

/// Returns the number of paths, at least 1, by which an item of a receiver reaches the end of a pipeline.
///
/// A filter before a `forward` drops all later copies at once, so its pipeline counts as one path.
fn count_paths<'a>(
    pipelines: &[&'a PipelineIds],
    from: &'a str,
    depth: u32,
    cache: &mut BTreeMap<(&'a str, u32), u32>,
) -> u32 {
    if let Some(path_count) = cache.get(&(from, depth)) {
        return *path_count;
    }
    let mut path_count = 0_u32;
    for pipeline in pipelines.iter().filter(|pipeline| pipeline.receivers.contains(from)) {
        let follows_forwards = depth > 0 && !pipeline.processors.ids.iter().any(|id| table::is_reducer(&id.text));
        let exporters = pipeline.exporters.ids.iter().take(MAX_COMPONENTS);
        let (forwards, ends): (Vec<&Id>, Vec<_>) =
            exporters.partition(|id| follows_forwards && id.type_name() == "forward");
        let further = forwards.iter().map(|id| count_paths(pipelines, &id.text, depth - 1, cache));
        path_count = further.fold(path_count.saturating_add((!ends.is_empty()).into()), u32::saturating_add);
    }
    *cache.entry((from, depth)).or_insert(path_count.max(1))
}

fn unknown_components(outline: &Outline<'_>, pipelines: &[&PipelineIds]) -> BTreeSet<(Kind, Arc<str>)> {
    let is_connector = |id: &Id| outline.defined(ComponentKind::Connector).contains(&id.text);
    let components = pipelines.iter().flat_map(|pipeline| {
        let processors = pipeline.processors.ids.iter().map(|id| (Kind::Processor, ComponentKind::Processor, id));
        let exporters = pipeline.exporters.ids.iter().map(|id| {
            (Kind::Exporter, if is_connector(id) { ComponentKind::Connector } else { ComponentKind::Exporter }, id)
        });
        processors.chain(exporters)
    });
    let unknown = components.filter(|(_, kind, id)| !table::is_known(*kind, &id.text));
    unknown.take(MAX_COMPONENTS).map(|(role, _, id)| (role, id.truncated().into())).collect()
}

impl Fingerprint {
    fn of(root: &YamlNode, settings: &YamlNode) -> Self {
        let mut texts = BTreeSet::new();
        let mut secret_references = Vec::new();
        let mut digest = Sha256::new().chain_update(hash(settings, &mut texts));
        let extensions = root.get("extensions").map_or(&[][..], YamlNode::entries);
        let used: BTreeMap<_, _> =
            extensions.iter().filter_map(|(id, extension)| Some((*texts.get(id.text()?)?, extension))).collect();
        used.values().for_each(|extension| digest.update(hash(extension, &mut texts)));
        secret_references.extend(texts.into_iter().filter(|text| text.contains(SECRET_PREFIX)).map(str::to_owned));
        Self { digest: digest.finalize().into(), secret_references }
    }

    fn differs(&self, new: Option<&Self>, secrets: &BTreeSet<&Arc<str>>) -> bool {
        let is_used = |name| self.secret_references.iter().any(|text| text.contains(&format!("{SECRET_PREFIX}{name}")));
        new != Some(self) || secrets.iter().any(is_used)
    }
}

/// Hashes a value, and collects its texts. The recursion is bounded, because `yaml::read` has checked the depth.
fn hash<'a>(node: &'a YamlNode, texts: &mut BTreeSet<&'a str>) -> [u8; 32] {
    let (tag, mut parts): (u8, Vec<[u8; 32]>) = match &node.value {
        _ if node.is_null() => (0, Vec::new()),
        YamlValue::Map(entries) => {
            let entry = |(key, value): &'a (YamlNode, YamlNode)| {
                Sha256::new()
                    .chain_update(hash(value, texts))
                    .chain_update(key.text().unwrap_or_default())
                    .finalize()
                    .into()
            };
            (0, entries.iter().map(entry).collect())
        }
        YamlValue::List(items) => (1, items.iter().map(|item| hash(item, texts)).collect()),
        YamlValue::Text(text) => {
            texts.insert(text);
            (2, vec![Sha256::digest(text).into()])
        }
    };
    if tag == 0 {
        parts.sort_unstable();
    }
    Sha256::new().chain_update([tag]).chain_update(parts.as_flattened()).finalize().into()
}
