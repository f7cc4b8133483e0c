//! Recipes: how the files of a revision are made for one agent, from a configuration, parts and the agent's labels.
//!
//! The hash of an offer is a hash of these inputs, not of the result. Every node can therefore tell what an agent
//! should run without reading a file. See `docs/adr/2026-12-27-hashes-of-inputs.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::{ConfigHash, RevisionSpecId, ValueId};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{AgentRecord, Collector, FileRules, HashKey, RevisionSpecRef, Tap, TapShape, UsedSecrets, Variables};
use crate::selector::Selector;

/// The inputs of a revision whose files differ between agents, or are merged from parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe {
    /// Keys the hash of an offer, so that nobody can use that hash to test guesses of a label's value.
    pub key: HashKey,
    /// The files of the group's configuration.
    pub base: LayerSource,
    /// The parts, in the order in which they are merged. At most [`crate::state::limits::PARTS_MAX`].
    pub parts: Vec<Part>,
}

/// The files of one version with their variables filled in, and the values that they still need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerSource {
    /// The hash of the stored files.
    pub template: ConfigHash,
    /// The hash of the files with their variables filled in.
    pub hash: ConfigHash,
    /// The labels to which the files refer, sorted by key.
    pub labels: Vec<LabelUse>,
    /// The secrets to which the files refer.
    pub secrets: UsedSecrets,
    /// The rules by which the files are rendered.
    pub rules: FileRules,
    /// Whether the components that count records are added to the merged files. Only the base of a recipe sets it.
    pub counts_volume: bool,
    /// The collector that hosts are given to run the files. Only the base of a recipe has one.
    pub collector: Option<Arc<Collector>>,
}

/// A label whose value goes into the files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelUse {
    pub key: Arc<str>,
    /// Whether every reference to it has a default.
    pub has_default: bool,
}

/// A version that a group adds to its configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub configuration: Arc<str>,
    /// The number of the version.
    pub version: u32,
    /// Its files.
    pub source: LayerSource,
    /// Selects the members that get the part; `None` for all.
    pub selector: Option<Selector>,
    /// Whether its values replace different earlier ones, instead of conflicting with them.
    pub overrides: bool,
}

/// A part with an end time. It belongs to no revision; agents get it as an [`Overlay`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemporaryPart {
    pub part: Part,
    /// The variables that it uses, with the values that they had when it was added.
    pub variables: Variables,
    /// Wall time of its end.
    pub until: WallTime,
}

/// The temporary parts and the tap (the components that send samples) that one agent has been given. They are merged
/// into whichever revision the agent runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// See [`Recipe::key`].
    pub key: HashKey,
    /// The parts, at most [`crate::state::limits::OVERLAY_PARTS_MAX`]. After the last part has ended, the overlay stays
    /// with an empty list until the agent has confirmed files without that part.
    pub parts: Vec<Arc<TemporaryPart>>,
    /// The error with which the agent has failed while it had the parts. They no longer apply to it.
    pub failure: Option<Arc<str>>,
    /// Whether the agent had refused its files before it got the parts, and has confirmed none since. Its failure then
    /// says nothing about them.
    pub was_failing: bool,
    /// The [hashes](LayerSource::hash) of the temporary parts in the files that the agent was sent last.
    pub sent: Vec<ConfigHash>,
    /// The tap. It is added, removed and blamed for failures like a part, but appears only in the offer.
    pub tap: Option<Tap>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewal: Option<Renewal>,
}

/// New values of secrets for a host that keeps an earlier revision, because it cannot take the collector of its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The earlier revision. The values apply to no other.
    pub spec: RevisionSpecId,
    /// The values by the names of their secrets.
    pub values: BTreeMap<Arc<str>, ValueId>,
}

/// An offer that the agent's node could not make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unrenderable {
    /// The hash of the offer.
    pub hash: ConfigHash,
    /// The reason, which contains no value. At most [`crate::state::limits::TEXT_BYTES_MAX`] bytes.
    pub reason: Arc<str>,
    pub cause: UnrenderableCause,
}

/// The cause of an [`Unrenderable`] offer. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnrenderableCause {
    /// The agent's parts conflict, or one of its values is refused.
    InvalidFiles,
    /// The agent keeps its own collector, which lacks a component.
    MissingComponent,
}

impl LayerSource {
    /// Describes files that refer to no label and no secret.
    pub fn fixed(template: ConfigHash, hash: ConfigHash) -> Self {
        let labels = Vec::new();
        let secrets = UsedSecrets::new();
        Self { template, hash, labels, secrets, rules: FileRules::First, counts_volume: false, collector: None }
    }

    /// Returns `true` if the files refer to no label and no secret, so that they are the same for all agents.
    pub fn is_same_for_all_agents(&self) -> bool {
        self.labels.is_empty() && self.secrets.is_empty()
    }

    /// Adds every input of the files that does not depend on the agent to a hash.
    fn add_to(&self, digest: &mut Sha256) {
        digest.update(self.hash.0);
        for value in self.secrets.values() {
            digest.update(value.map_or([0; 16], |id| id.0));
        }
        if self.rules != FileRules::First {
            digest.update([self.rules as u8]);
        }
        if self.counts_volume {
            digest.update("volume");
        }
    }
}

impl Part {
    /// Returns `true` if a member of the group gets the part.
    pub fn applies_to(&self, agent: &AgentRecord) -> bool {
        self.selector.as_ref().is_none_or(|selector| selector.matches(agent))
    }

    /// Returns `true` if the part is able to remove a pipeline or a component.
    pub fn may_remove(&self) -> bool {
        self.overrides
    }

    /// Returns `true` if both parts do the same to an agent that gets them.
    pub fn adds_same_as(&self, other: &Self) -> bool {
        (&self.source, self.overrides) == (&other.source, other.overrides)
    }
}

impl Recipe {
    /// Returns the hash of all inputs, which is the [`RevisionSpecRef::hash`] of the revision.
    pub(super) fn hash(&self) -> ConfigHash {
        let mut digest = Sha256::new().chain_update(self.key.0).chain_update("release");
        self.base.add_to(&mut digest);
        for part in &self.parts {
            part.source.add_to(&mut digest);
            digest.update(part.source.template.0);
            digest.update([u8::from(part.overrides)]);
            add_text(&mut digest, part.selector.as_ref().map(|selector| &*selector.source));
        }
        for file in self.base.collector.iter().flat_map(|collector| &collector.files) {
            add_text(&mut digest, Some(&file.platform));
            digest.update(file.hash.0);
        }
        ConfigHash(digest.finalize().into())
    }
}

impl Overlay {
    /// Returns `true` if the overlay has no part, no tap and no renewal.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.tap.is_none() && self.renewal.is_none()
    }

    /// Returns the parts that apply to the agent.
    pub fn active(&self) -> &[Arc<TemporaryPart>] {
        if self.failure.is_some() { &[] } else { &self.parts }
    }

    /// Returns `true` if the files that the agent was sent last have a part that no longer applies to it.
    pub fn has_expired_part(&self) -> bool {
        self.sent.iter().any(|sent| self.active().iter().all(|temporary| temporary.part.source.hash != *sent))
    }
}

impl AgentRecord {
    /// Returns the temporary parts that are merged into the agent's files.
    pub fn temporary_parts(&self) -> &[Arc<TemporaryPart>] {
        self.rollout_history.overlay.as_ref().map_or(&[], |overlay| overlay.active())
    }

    /// Returns the tap that is added to the agent's files.
    pub fn tap(&self) -> Option<Tap> {
        self.rollout_history.overlay.as_ref().filter(|overlay| overlay.failure.is_none())?.tap
    }

    /// Like [`Self::tap`], for the files of a revision. Returns `None` if the revision has another collector than the
    /// one for which the tap was chosen, because the tap might break it.
    pub fn tap_in(&self, spec: &RevisionSpecRef) -> Option<Tap> {
        self.tap().filter(|tap| tap.collector == self.collector_tag(spec))
    }

    /// Returns `true` if a temporary part or a tap is added to the agent's files.
    pub fn has_active_overlay(&self) -> bool {
        !self.temporary_parts().is_empty() || self.tap().is_some()
    }

    /// Returns the values that replace those of a revision in the agent's files.
    pub fn renewal_in(&self, spec: &RevisionSpecRef) -> Option<&Renewal> {
        let overlay = self.rollout_history.overlay.as_ref()?;
        // A failure is blamed on the temporary parts and the tap first.
        let is_refused = overlay.failure.is_some() && overlay.parts.is_empty() && overlay.tap.is_none();
        overlay.renewal.as_ref().filter(|renewal| renewal.spec == spec.id && !is_refused)
    }

    /// Returns the hash under which the agent is offered a revision. It changes only with the agent's own inputs: the
    /// configuration, its collector, the parts that apply to it, and the values of the labels and secrets that these
    /// use.
    #[inline]
    pub fn hash_of(&self, spec: &RevisionSpecRef) -> ConfigHash {
        if spec.recipe.is_none() && self.rollout_history.overlay.is_none() {
            return spec.hash;
        }
        self.digest(spec, true)
    }

    /// Like [`Self::hash_of`], without the values of labels. Agents for which it is equal share their merged files.
    pub fn combination_of(&self, spec: &RevisionSpecRef) -> ConfigHash {
        self.digest(spec, false)
    }

    fn digest(&self, spec: &RevisionSpecRef, includes_labels: bool) -> ConfigHash {
        let own_key = || self.rollout_history.overlay.as_ref().map(|overlay| overlay.key);
        let Some(key) = spec.recipe.as_ref().map(|recipe| recipe.key).or_else(own_key) else {
            return spec.hash;
        };
        let base = spec.base();
        let mut parts = self.parts_of(spec).peekable();
        let tap = self.tap_in(spec);
        let package = self.package_in(spec);
        if base.is_same_for_all_agents()
            && parts.peek().is_none()
            && !base.counts_volume
            && tap.is_none()
            && package.is_none()
        {
            return base.hash;
        }
        let has_secrets = includes_labels && self.secrets_of(spec).next().is_some();
        let mut digest = Sha256::new().chain_update(key.0).chain_update("offer");
        for (source, overrides) in [(&*base, false)].into_iter().chain(parts.map(|part| (&part.source, part.overrides)))
        {
            source.add_to(&mut digest);
            digest.update([u8::from(overrides)]);
            if !includes_labels {
                continue;
            }
            for label in &source.labels {
                add_text(&mut digest, self.label(&label.key).flatten());
                // Only a label that the agent cannot choose may decide where a secret goes.
                digest.update([u8::from(has_secrets && self.has_server_label(&label.key))]);
            }
        }
        for value in self.renewal_in(spec).iter().flat_map(|renewal| renewal.values.values()) {
            digest.update(value.0);
        }
        if let Some(package) = package {
            digest.update(package.hash.0);
        }
        if let Some(Tap { shape, credential_tag, .. }) = tap {
            digest.update(credential_tag);
            digest.update(match shape {
                TapShape::Standing => [0, 0],
                TapShape::Temporary { signal, has_forward } => [1 + signal as u8, has_forward.into()],
            });
        }
        ConfigHash(digest.finalize().into())
    }

    /// Returns the parts that are merged into the agent's files, in order: those of the revision, then temporary ones.
    pub fn parts_of<'a>(&'a self, spec: &'a RevisionSpecRef) -> impl Iterator<Item = &'a Part> {
        let own = spec.parts().iter().filter(|part| part.applies_to(self));
        own.chain(self.temporary_parts().iter().map(|temporary| &temporary.part))
    }

    /// Returns the secrets in the agent's files of a revision, each with its value. A secret may come several times.
    pub fn secrets_of<'a>(
        &'a self,
        spec: &'a RevisionSpecRef,
    ) -> impl Iterator<Item = (&'a Arc<str>, Option<ValueId>)> {
        let parts = spec.parts().iter().filter(|part| !part.source.secrets.is_empty() && part.applies_to(self));
        let sources = spec.recipe.iter().map(|recipe| &recipe.base).chain(parts.map(|part| &part.source));
        let renewal = self.renewal_in(spec);
        let renewed = move |name: &Arc<str>| renewal?.values.get(name).copied();
        sources.flat_map(|source| &source.secrets).map(move |(name, value)| (name, renewed(name).or(*value)))
    }

    /// Returns `true` if an enrollment token or an operator has given the agent this label.
    pub fn has_server_label(&self, key: &str) -> bool {
        self.profile.server_labels.iter().any(|(name, _)| **name == *key)
    }

    /// Returns `true` if the agent reports this label, and no server label overrides it.
    pub fn is_label_only_reported(&self, key: &str) -> bool {
        self.label(key).flatten().is_some() && !self.has_server_label(key)
    }

    /// Returns the key of a label that the agent lacks, and that its files of a revision need.
    pub fn missing_label<'a>(&self, spec: &'a RevisionSpecRef) -> Option<&'a Arc<str>> {
        let recipe = spec.recipe.as_deref()?;
        let of_part = |part: &'a Part| {
            let key = self.missing_label_for(&part.source)?;
            part.applies_to(self).then_some(key)
        };
        self.missing_label_for(&recipe.base).or_else(|| recipe.parts.iter().find_map(of_part))
    }

    /// Returns the key of a label that these files need and the agent lacks.
    ///
    /// A default does not apply if the label may have been dropped from a truncated description.
    pub fn missing_label_for<'a>(&self, source: &'a LayerSource) -> Option<&'a Arc<str>> {
        let is_missing =
            |used: &&LabelUse| self.label(&used.key).is_none_or(|value| value.is_none() && !used.has_default);
        source.labels.iter().find(is_missing).map(|label| &label.key)
    }

    /// Returns the reason why the agent's node could not render a revision for it.
    pub fn render_error(&self, spec: &RevisionSpecRef) -> Option<&Unrenderable> {
        let known = Some(&self.rollout_history.unrenderable).filter(|known| !known.is_empty())?;
        let hash = self.hash_of(spec);
        known.iter().find(|offer| offer.hash == hash)
    }

    /// Returns `true` unless the files of a revision are known to be impossible to make for the agent.
    pub fn can_render(&self, spec: &RevisionSpecRef) -> bool {
        spec.recipe.is_none()
            || self.missing_label(spec).is_none() && self.render_error(spec).is_none() && !self.lacks_file_in(spec)
    }
}

/// Adds a text or its absence to a hash, so that no two series of texts give the same bytes. Neither terminator byte
/// can occur in UTF-8.
fn add_text(digest: &mut Sha256, text: Option<&str>) {
    digest.update(text.unwrap_or_default());
    digest.update([if text.is_some() { 0xff } else { 0xfe }]);
}
