//! Renders offers (the messages that send a configuration to an agent).
//!
//! Each combination of a revision and parts is read, merged and encoded only once, and kept in a size-limited LRU
//! cache. If its files use labels or secrets, the cache holds their template, and each offer only fills in the values.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, CompositionError, Layer};
use ampora_collector::generated::Reader;
use ampora_collector::template::ValueKind;
use ampora_collector::variables;
use ampora_fleet::records::{AgentRecord, HashKey, RevisionSpec, RevisionSpecRef, TapShape};
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_packaging::CollectorChoice;
use ampora_proto::config::{self, Files, decode_files};
use ampora_proto::frame::encode_offer;
use ampora_raft::Consensus;
use ampora_secrets::Vault;
use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The size of the cache: 64 versions of the largest size (1 MiB). Fleets run far fewer at a time.
const CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The memory of a template, as a multiple of the size of its files. It includes the origin of each line.
const TEMPLATE_FACTOR: usize = 4;

/// The memory that is counted for a combination that cannot be rendered.
const ERROR_BYTES: usize = 1024;

/// A combination of a revision and parts, prepared for making offers.
#[derive(Clone, Debug)]
enum Prepared {
    /// The encoded offer, which is the same for all agents with this combination.
    Encoded(Bytes),
    /// The merged files, in which each agent's labels and secrets have yet to be filled in.
    Template(Arc<Composition>),
    /// The reason why the files cannot be merged or used.
    Invalid(Arc<CompositionError>),
}

type Loaded = Result<Prepared, Arc<OfferError>>;

/// A [combination](AgentRecord::combination_of), and the reader that is added to its files.
type OfferKey = (ConfigHash, Option<Reader>);

/// Prepared offers by combination and reader.
#[derive(Debug, Default)]
pub struct OfferCache {
    cached: Mutex<OfferLru>,
    /// Loads in progress. Many sockets request a new version at the same time, so they share one load.
    loading: Mutex<BTreeMap<OfferKey, Arc<OnceCell<Loaded>>>>,
}

#[derive(Debug)]
struct OfferLru {
    offers: LruCache<OfferKey, Prepared>,
    /// The total size of `offers`, which limits the cache.
    bytes: usize,
}

/// Why an offer cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum OfferError {
    /// The body cannot be read from the store.
    #[error("cannot read the body of configuration {0}")]
    Read(ConfigHash, #[source] io::Error),
    /// The version has been deleted.
    #[error("there is no body of configuration {0}")]
    Missing(ConfigHash),
    /// The stored body cannot be decoded.
    #[error("the body of configuration {0} is damaged")]
    Damaged(ConfigHash, #[source] ampora_proto::config::FilesError),
    /// Replacing the variables does not produce the files that were assigned.
    #[error("configuration {0} cannot be rendered as it was assigned")]
    Rendering(ConfigHash),
    /// The fleet has changed since the session chose the offer. The session will learn of that.
    #[error("the offer is out of date")]
    Outdated,
    /// The files refer to a secret that this node cannot read, or that has been revoked.
    #[error("a secret of the offer is not available")]
    SecretUnavailable,
    /// The agent's parts conflict, or one of its values is refused. Every node would find the same.
    #[error(transparent)]
    Unrenderable(CompositionError),
    /// The agent does not install its group's collector package, and its own collector lacks this component.
    #[error("the agent keeps its own collector, which lacks the {0}")]
    Unsuited(String),
}

impl OfferCache {
    /// Returns the encoded `remote_config` field of the offer with this hash and reader. `record` returns the agent
    /// with its latest labels, and is not called if the offer is the same for many agents and is cached.
    ///
    /// # Errors
    /// Fails if a body cannot be read or the files cannot be rendered; the agent is then not offered anything.
    pub async fn get(
        &self,
        hash: ConfigHash,
        reader: Option<Reader>,
        consensus: &Consensus,
        vault: &Vault,
        record: impl FnOnce(&Fleet) -> Option<Arc<AgentRecord>>,
    ) -> Result<Bytes, Arc<OfferError>> {
        if let Some(Prepared::Encoded(offer)) = self.cached.lock().find((hash, reader)) {
            return Ok(offer);
        }
        let (agent, spec) = {
            let fleet = &consensus.view().fleet;
            let agent = record(fleet).ok_or(OfferError::Outdated)?;
            let spec = Arc::clone(find_spec(fleet, &agent, hash).ok_or(OfferError::Outdated)?);
            (agent, spec)
        };
        let files = match self.prepare(&spec, &agent, hash, reader, consensus).await? {
            Prepared::Encoded(offer) => return Ok(offer),
            Prepared::Template(template) => fill(&template, &agent, &spec.reference, &consensus.view().fleet, vault),
            Prepared::Invalid(error) => Err(OfferError::Unrenderable(CompositionError::clone(&error))),
        };
        Ok(encode(&files?, hash, agent.choice_in(&spec.reference).as_ref()))
    }

    async fn prepare(
        &self,
        spec: &RevisionSpec,
        agent: &AgentRecord,
        hash: ConfigHash,
        reader: Option<Reader>,
        consensus: &Consensus,
    ) -> Loaded {
        let combination = agent.combination_of(&spec.reference);
        let key = (combination, reader);
        if let Some(prepared) = self.cached.lock().find(key) {
            return Ok(prepared);
        }
        let shared_load = self.loading.lock().entry(key).or_default().clone();
        let load = || async {
            let layers = Layer::of_agent(spec, agent);
            let tap = agent.tap_in(&spec.reference).map(|tap| tap.shape);
            let choice = agent.choice_in(&spec.reference);
            let shared_hash = (combination == hash).then_some(hash);
            let loaded = load(layers, tap, reader, choice, shared_hash, consensus).await;
            if let Ok(prepared) = &loaded {
                self.cached.lock().insert(key, prepared.clone());
            }
            self.loading.lock().remove(&key);
            loaded.map_err(Arc::new)
        };
        // The future is boxed, because every socket's task would otherwise reserve its space.
        Box::pin(shared_load.get_or_init(load)).await.clone()
    }
}

/// Fills in the labels and secrets of an agent. This is the only place where a value of a secret enters files.
fn fill(
    template: &Composition,
    agent: &AgentRecord,
    spec: &RevisionSpecRef,
    fleet: &Fleet,
    vault: &Vault,
) -> Result<Files, OfferError> {
    let mut secrets = BTreeMap::new();
    let mut contents = None;
    for id in agent.secrets_of(spec).filter_map(|(_, value)| value) {
        // Fail if a stored value cannot be read. Otherwise, the reference's default would silently be used instead.
        let text = contents.get_or_insert_with(|| vault.contents(fleet)).value(id);
        let (stored, text) = fleet.secret_value(id).zip(text).ok_or(OfferError::SecretUnavailable)?;
        if !fleet.may_offer_value(id) {
            return Err(OfferError::SecretUnavailable);
        }
        secrets.insert(&*stored.secret, (&stored.hosts[..], Arc::clone(text)));
    }
    if !secrets.is_empty() {
        // Check here too, because this combination of parts may never have been previewed.
        let hosts_of = |name: &str| secrets.get(name).map_or(&[][..], |(hosts, _)| *hosts);
        template.check_hosts(hosts_of).map_err(OfferError::Unrenderable)?;
        if let Some((key, origin)) = template.endpoint_labels().find(|(key, _)| agent.is_label_only_reported(key)) {
            return Err(OfferError::Unrenderable(CompositionError::ReportedEndpoint(origin, key.to_owned())));
        }
    }
    let files = template.fill(|kind, name| match kind {
        ValueKind::Label => agent.label(name).flatten(),
        ValueKind::Secret => secrets.get(name).map(|(_, text)| &**text),
        ValueKind::Variable => None,
    });
    files.map_err(OfferError::Unrenderable)
}

/// Returns the revision that gives an agent the offer with this hash.
pub(super) fn find_spec<'a>(fleet: &'a Fleet, agent: &AgentRecord, hash: ConfigHash) -> Option<&'a Arc<RevisionSpec>> {
    find_spec_where(fleet, agent, hash, |_| true)
}

/// Like [`find_spec`], among the revisions that `is_wanted` accepts. Those with and without flow have the same hash.
pub(super) fn find_spec_where<'a>(
    fleet: &'a Fleet,
    agent: &AgentRecord,
    hash: ConfigHash,
    is_wanted: impl Fn(&RevisionSpecRef) -> bool,
) -> Option<&'a Arc<RevisionSpec>> {
    let of_teams = |group| fleet.teams_left_out(group).filter_map(|stop| fleet.spec_kept_by(stop));
    let of_group = fleet.group_of(agent).into_iter().flat_map(|group| group.specs().chain(of_teams(group)));

    let mut candidates = of_group.map(|spec| spec.id).chain(agent.own_specs()).filter_map(|id| fleet.revision_spec(id));
    let fits = |spec: &&Arc<RevisionSpec>| is_wanted(&spec.reference) && agent.hash_of(&spec.reference) == hash;
    candidates.find(fits).or_else(|| fleet.spec_with_hash(hash).filter(fits))
}

/// Prepares a combination. `shared_hash` is the hash of the offer, if it is the same for all agents with the
/// combination.
async fn load(
    layers: Vec<Layer>,
    tap: Option<TapShape>,
    reader: Option<Reader>,
    choice: Option<CollectorChoice>,
    shared_hash: Option<ConfigHash>,
    consensus: &Consensus,
) -> Result<Prepared, OfferError> {
    let layers = read_layers(layers, consensus).await?;
    let key = consensus.view().fleet.meta().hash_key;
    if let ([(Layer { source, .. }, files)], Some(hash)) = (&layers[..], shared_hash)
        && hash == source.template
        && reader.is_none()
    {
        return Ok(Prepared::Encoded(encode_offer(files, hash.0)));
    }
    let first = layers.first().map_or(ConfigHash([0; 32]), |(layer, _)| layer.source.template);
    let prepare = move || {
        layers.iter().try_for_each(|(layer, files)| verify(layer, files, key))?;
        Ok(match (Composition::offered(&layers, tap, reader), shared_hash) {
            (Ok(composition), Some(hash)) if composition.template().references().is_empty() => {
                Prepared::Encoded(encode(composition.template().files(), hash, choice.as_ref()))
            }
            // The first check parses the files. Do it here, so that it does not happen on the threads that serve
            // agents.
            (Ok(composition), _) => match composition.check_hosts(|_| &[]) {
                Ok(()) => Prepared::Template(Arc::new(composition)),
                Err(error) => Prepared::Invalid(Arc::new(error)),
            },
            (Err(error), _) => Prepared::Invalid(Arc::new(error)),
        })
    };
    heavy(prepare).await.map_err(|error| OfferError::Read(first, error))?
}

/// Encodes an offer. With a `choice`, adds the file that names the collector package to run.
fn encode(files: &Files, hash: ConfigHash, choice: Option<&CollectorChoice>) -> Bytes {
    let choice = choice.map(|choice| config::File {
        name: CollectorChoice::FILE_NAME.to_owned(),
        content_type: String::new(),
        body: choice.to_string().into(),
    });
    encode_offer(files.iter().chain(&choice), hash.0)
}

/// Checks that this node renders the variables to the same files as the node that assigned them.
fn verify(layer: &Layer, files: &Files, key: HashKey) -> Result<(), OfferError> {
    let hash = layer.source.hash;
    let is_same = |files: Files| key.config_hash(config::hash(&files)) == hash;
    let is_verified = hash == layer.source.template
        || variables::render(files, &layer.variables, layer.source.rules).is_ok_and(is_same);
    if is_verified { Ok(()) } else { Err(OfferError::Rendering(hash)) }
}

async fn read_layers(layers: Vec<Layer>, consensus: &Consensus) -> Result<Vec<(Layer, Files)>, OfferError> {
    let mut read = Vec::new();
    for layer in layers {
        let hash = layer.source.template;
        let body = consensus.read_body(hash).await.map_err(|error| OfferError::Read(hash, error))?;
        let files = decode_files(body.ok_or(OfferError::Missing(hash))?.into());
        read.push((layer, files.map_err(|error| OfferError::Damaged(hash, error))?));
    }
    Ok(read)
}

/// Returns the merged files of some layers, for finding out what they configure. Labels and secrets are still
/// references.
///
/// # Errors
/// Fails if a body cannot be read, or the files cannot be merged.
pub async fn read_files(layers: Vec<Layer>, consensus: &Consensus) -> anyhow::Result<Files> {
    let layers = read_layers(layers, consensus).await?;
    Ok(heavy(move || Composition::lenient(&layers)).await??.template().files().clone())
}

impl Prepared {
    fn bytes(&self) -> usize {
        match self {
            Self::Encoded(offer) => offer.len(),
            Self::Template(composition) => {
                TEMPLATE_FACTOR * composition.template().files().iter().map(|file| file.body.len()).sum::<usize>()
            }
            Self::Invalid(_) => ERROR_BYTES,
        }
    }
}

impl Default for OfferLru {
    fn default() -> Self {
        Self { offers: LruCache::unbounded(), bytes: 0 }
    }
}

impl OfferLru {
    fn find(&mut self, key: OfferKey) -> Option<Prepared> {
        self.offers.get(&key).cloned()
    }

    fn insert(&mut self, key: OfferKey, offer: Prepared) {
        self.bytes += offer.bytes();
        self.bytes -= self.offers.put(key, offer).map_or(0, |replaced| replaced.bytes());
        while self.bytes > CACHE_BYTES_MAX
            && let Some((_, oldest)) = self.offers.pop_lru()
        {
            self.bytes -= oldest.bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use ampora_fleet::proposal::{Edit, PutSecret};
    use ampora_fleet::records::{LayerSource, ReaderRules, Recipe, Synopsis};
    use ampora_ids::RevisionSpecId;

    use super::*;
    use crate::testing::{TestAgent, TestNodes, run, until};

    /// Returns a revision that uses the current value of the secret `key`.
    fn spec_with_secret(fleet: &Fleet) -> RevisionSpec {
        let hash = ConfigHash([1; 32]);
        let secrets = [("key".into(), Some(fleet.secret(None, "key").unwrap().value))].into();
        let base = LayerSource { secrets, ..LayerSource::fixed(hash, hash) };
        let reference = RevisionSpecRef {
            id: RevisionSpecId([1; 16]),
            team: None,
            configuration: "prod".into(),
            version: 1,
            template: hash,
            hash,
            flow: false,
            synopsis: Synopsis::default(),
            recipe: Some(Arc::new(Recipe { key: fleet.meta().hash_key, base, parts: Vec::new() })),
        };
        RevisionSpec { reference, variables: [].into(), reader_rules: ReaderRules::LATEST }
    }

    #[test]
    fn an_agent_gets_no_files_that_take_a_secret_to_another_host() {
        const CONFIG: &str = "exporters: {otlp: {endpoint: 'HOST:443', headers: {key: '${ampora:secret.key}'}}}\n";
        run(async {
            let nodes = TestNodes::start(1).await;
            let (server, fleet) = (nodes.node(1), || nodes.consensus.view().fleet.clone());
            let mut agent = TestAgent::new(server, 1, 1);
            agent.connect().await;
            until(|| fleet().agent(agent.uid).is_some()).await;
            nodes.propose(server.node.vault.new_keyring(&fleet()).unwrap().into()).await.check().unwrap();
            let value = server.node.vault.contents(&fleet()).seal(fleet().keyring(), "key", "first-value").unwrap();
            let hosts = Some(vec!["a.example".into()]);
            let put = PutSecret { name: "key".into(), value: Some(value), hosts, ..PutSecret::default() };
            nodes.propose(Edit::PutSecret(put).into()).await.check().unwrap();

            let fleet = fleet();
            let (record, spec) = (fleet.agent(agent.uid).unwrap(), spec_with_secret(&fleet));
            let files_for = |host: &str| {
                let body = CONFIG.replace("HOST", host).into();
                let file = config::File { name: String::new(), content_type: "text/yaml".into(), body };
                let layer = Layer::of_agent(&spec, record).remove(0);
                let template = Composition::new(&[(layer, Files::new(vec![file]).unwrap())]).unwrap();
                fill(&template, record, &spec.reference, &fleet, &server.node.vault)
            };
            let allowed = files_for("a.example").unwrap();
            assert!(allowed.iter().any(|file| String::from_utf8_lossy(&file.body).contains("first-value")));
            let refused = files_for("b.example");
            assert!(matches!(refused, Err(OfferError::Unrenderable(CompositionError::Host(..)))), "{refused:?}");
        });
    }

    #[test]
    fn least_recently_used_offer_is_evicted_first() {
        let mut cached = OfferLru::default();
        let half = Prepared::Encoded(Bytes::from(vec![0; CACHE_BYTES_MAX / 2]));
        let hash = |n| (ConfigHash([n; 32]), None);
        cached.insert(hash(1), half.clone());
        cached.insert(hash(2), half.clone());
        assert!(cached.find(hash(1)).is_some());
        cached.insert(hash(3), half);
        assert!(cached.find(hash(2)).is_none());
        assert!(cached.find(hash(1)).is_some() && cached.find(hash(3)).is_some());
        assert!(cached.bytes <= CACHE_BYTES_MAX);
    }
}
