//! Revision specs: everything that decides what a group runs, and the revisions that a group must not get.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use ampora_ids::{ConfigHash, RevisionSpecId};
use ampora_text::{counted, truncate_bytes};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{
    AgentRecord, ClassifiedError, ConfigKind, ErrorClass, Gate, HashKey, LayerSource, Part, ReaderRules, Recipe,
    RejectedInput, Synopsis,
};

/// The message of a failure that the agent has not explained.
pub const NO_REASON: &str = "no reason was reported";

/// The maximum number of bytes of an error that a reason quotes.
const QUOTED_BYTES_MAX: usize = 160;

/// Values by name.
pub type Variables = BTreeMap<Arc<str>, Arc<str>>;

/// Everything that a group runs: a version, its parts, the values of their variables, and whether flow is on.
///
/// The rendered files are not stored, because any node can render them from the spec. Several groups can share a spec;
/// each gives it a revision number of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionSpec {
    /// The spec's id, with the configuration name under which the spec was last assigned.
    pub reference: RevisionSpecRef,
    /// The variables that the version and its parts use.
    pub variables: Variables,
    /// The rules for the reader of own metrics. They are not part of the id, so a stored spec never changes them.
    pub reader_rules: ReaderRules,
}

/// Names a revision spec, and holds the facts about it that decisions need. It contains no value of a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionSpecRef {
    /// Versions with equal files lead to the same id, whatever their names and numbers.
    pub id: RevisionSpecId,
    /// The team of the groups that have the spec. It is part of the identity, so teams share no spec.
    pub team: Option<Arc<str>>,
    pub configuration: Arc<str>,
    /// The number of the version.
    pub version: u32,
    /// The hash of the stored files.
    pub template: ConfigHash,
    /// The hash of the files with their variables replaced, or the hash of `recipe` if there is one. The hash in the
    /// offer to an agent is [`AgentRecord::hash_of`].
    pub hash: ConfigHash,
    /// Whether agents are asked for their own metrics.
    pub flow: bool,
    /// The kind of agent for which the version is written, and its pipelines.
    pub synopsis: Synopsis,
    /// The further inputs of rendering, such as parts, labels, secrets and the collector; `None` if there are none.
    pub recipe: Option<Arc<Recipe>>,
}

impl Hash for RevisionSpecRef {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.id.hash(state);
    }
}

/// Returns the id of a spec that has no team, given the hashes of its stored (`template`) and rendered (`hash`) files.
/// Both hashes are keyed, so the id cannot be used to guess the value of a variable.
pub fn revision_spec_id(template: ConfigHash, hash: ConfigHash, flow: bool) -> RevisionSpecId {
    let digest = Sha256::new().chain_update(template.0).chain_update(hash.0).chain_update([u8::from(flow)]).finalize();
    RevisionSpecId(digest.first_chunk().copied().unwrap_or_default())
}

/// A version of a configuration that a revision spec uses.
#[derive(Clone, Copy, Debug)]
pub struct UsedVersion<'a> {
    /// The name of the configuration.
    pub name: &'a Arc<str>,
    pub number: u32,
    /// The hash of the stored files.
    pub template: ConfigHash,
}

impl RevisionSpecRef {
    /// Returns the spec of the same version that has these files and parts. `key` is the cluster's hash key.
    #[must_use]
    pub fn with_files_and_parts(mut self, base: LayerSource, parts: Vec<Part>, key: HashKey) -> Self {
        if !parts.is_empty() && self.synopsis.kind == ConfigKind::Other {
            self.synopsis.kind = ConfigKind::Collector;
        }
        let (hash, recipe) = if base == LayerSource::fixed(base.template, base.hash) && parts.is_empty() {
            (base.hash, None)
        } else {
            let recipe = Recipe { key: key.for_offers(), base, parts };
            (recipe.hash(), Some(Arc::new(recipe)))
        };
        Self { hash, recipe, ..self }.with_computed_id()
    }

    /// Returns the files of the configuration.
    pub fn base(&self) -> Cow<'_, LayerSource> {
        let fixed = || Cow::Owned(LayerSource::fixed(self.template, self.hash));
        self.recipe.as_ref().map_or_else(fixed, |recipe| Cow::Borrowed(&recipe.base))
    }

    /// Returns the parts, in the order in which they are merged.
    pub fn parts(&self) -> &[Part] {
        self.recipe.as_ref().map_or(&[], |recipe| &recipe.parts)
    }

    /// Returns the version of the configuration, then those of the parts.
    pub fn versions(&self) -> impl Iterator<Item = UsedVersion<'_>> {
        let parts = self.parts().iter().map(|part| UsedVersion {
            name: &part.configuration,
            number: part.version,
            template: part.source.template,
        });
        let own = UsedVersion { name: &self.configuration, number: self.version, template: self.template };
        [own].into_iter().chain(parts)
    }

    /// Returns `true` if the configuration or a part is this version.
    pub fn uses(&self, configuration: &str, version: u32) -> bool {
        self.versions().any(|used| **used.name == *configuration && used.number == version)
    }

    /// Returns `true` if both specs are made of the same stored files, whatever their values and selectors.
    pub fn has_files_of(&self, other: &Self) -> bool {
        self.versions().map(|used| used.template).eq(other.versions().map(|used| used.template))
    }

    /// Returns the spec that has the same files, with or without flow.
    #[must_use]
    pub fn with_flow(self, flow: bool) -> Self {
        Self { flow, ..self }.with_computed_id()
    }

    /// Returns `true` if the agents of the revision count their records by service.
    pub fn counts_volume(&self) -> bool {
        self.recipe.as_ref().is_some_and(|recipe| recipe.base.counts_volume)
    }

    /// Returns the same spec with the counting of volume switched on or off. `key` is the cluster's hash key.
    #[must_use]
    pub fn with_volume(self, counts_volume: bool, key: HashKey) -> Self {
        if self.counts_volume() == counts_volume {
            return self;
        }
        let base = LayerSource { counts_volume, ..self.base().into_owned() };
        let parts = self.parts().to_vec();
        self.with_files_and_parts(base, parts, key)
    }

    /// Returns the spec that has the same files, for the groups of a team.
    #[must_use]
    pub fn in_team(self, team: Option<Arc<str>>) -> Self {
        Self { team, ..self }.with_computed_id()
    }

    fn with_computed_id(self) -> Self {
        Self { id: self.id_with(self.flow), ..self }
    }

    fn id_with(&self, flow: bool) -> RevisionSpecId {
        let id = revision_spec_id(self.template, self.hash, flow);
        self.team.as_ref().map_or(id, |team| {
            let digest = Sha256::new().chain_update(id.0).chain_update(team.as_bytes()).finalize();
            RevisionSpecId(digest.first_chunk().copied().unwrap_or_default())
        })
    }

    /// Returns `true` unless the spec belongs to a team that is not the agent's.
    pub(crate) fn may_reach(&self, agent: &AgentRecord) -> bool {
        self.team.is_none() || self.team.as_ref() == agent.team()
    }

    /// Returns the id of the spec that differs from this one only in whether flow is on.
    pub fn twin(&self) -> RevisionSpecId {
        self.id_with(!self.flow)
    }
}

/// The blocked revisions of a group. The row outlives the group, so that deleting a group unblocks nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedRevisions {
    /// The name of the group.
    pub group: Arc<str>,
    /// The revisions, oldest first. At most [`crate::state::limits::BLOCKED_REVISIONS_MAX`].
    pub revisions: Vec<BlockedRevision>,
}

/// A revision that no rollout of a group offers until an operator retries it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedRevision {
    pub spec: RevisionSpecRef,
    /// The revision's [twin](RevisionSpecRef::twin), which is blocked with it. `None` if the rollout only switched
    /// flow, so that the files are not to blame.
    pub twin: Option<RevisionSpecId>,
    /// The gate that stopped the revision.
    pub gate: Gate,
    /// The most frequent error of the agents, or the verdict of the data gate. At most 512 bytes.
    pub message: Arc<str>,
    /// The number of agents that failed, or lost data.
    pub failures: u32,
    /// Wall time at which the gate blocked it, for display.
    pub since: WallTime,
    /// The classification of `message`, if that is an agent's own text.
    pub error_class: ErrorClass,
    /// The inputs that were new in the revision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected_inputs: Vec<RejectedInput>,
}

impl BlockedRevision {
    /// Says in one line why the gate stopped the revision.
    pub fn reason(&self) -> String {
        let agents = counted(self.failures, "agent", "agents");
        let problem = match self.gate {
            Gate::Failed => "failed",
            Gate::Unhealthy => "became unhealthy for too long or too often",
            Gate::Disconnected | Gate::Data => return self.message.to_string(),
        };
        let error = ClassifiedError { text: &self.message, class: self.error_class };
        format!("{agents} {problem}: {}", summarize_error(error))
    }

    /// Returns `true` if [`Self::reason`] quotes only a part of the message.
    pub fn is_reason_shortened(&self) -> bool {
        let error = self.message.trim();
        matches!(self.gate, Gate::Failed | Gate::Unhealthy) && (error.contains('\n') || error.len() > QUOTED_BYTES_MAX)
    }
}

/// Reduces an error to one line. Of the report of a crash, only the cause remains.
fn summarize_error(error: ClassifiedError<'_>) -> String {
    let text: &str = error.text;
    let line = error.crash_cause().unwrap_or(text).split_whitespace().collect::<Vec<_>>().join(" ");
    if line.len() > QUOTED_BYTES_MAX { format!("{}…", truncate_bytes(&line, QUOTED_BYTES_MAX)) } else { line }
}
