//! Makes the files of a revision: fills in the variables of the configuration and of each part, and merges them.
//!
//! The result is shared by all agents that have the same parts. Only each agent's labels and secrets remain to be
//! filled in.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use ampora_fleet::records::{
    AgentRecord, FileRules, LabelUse, LayerSource, Part, RevisionSpec, TapShape, TemporaryPart, UsedSecrets, Variables,
};
use ampora_ids::ConfigHash;
use ampora_proto::config::Files;

use crate::generated::{Generated, Reader};
use crate::parts::{self, MergeError, Merged, Origin};
use crate::secrets::{self, Form, HostError, SecretUse, Untraceable};
use crate::template::{Place, Problem, Template, ValueError, ValueKind};
use crate::variables;

/// The configuration or one part, with all that is needed to render its stored files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layer {
    /// The version as `NAME@NUMBER`.
    pub name: String,
    /// The hashes of its files.
    pub source: LayerSource,
    /// The values of its variables.
    pub variables: Variables,
    /// Whether its values replace different earlier ones.
    pub overrides: bool,
}

impl Layer {
    /// Returns the configuration of a revision, followed by the parts that `is_included` accepts by their index.
    pub fn of_spec(spec: &RevisionSpec, is_included: impl Fn(usize, &Part) -> bool) -> Vec<Self> {
        let RevisionSpec { reference, variables, .. } = spec;
        let name = format!("{}@{}", reference.configuration, reference.version);
        let base = Self { name, source: reference.base().into_owned(), variables: variables.clone(), overrides: false };
        let parts = reference.parts().iter().enumerate().filter(|(index, part)| is_included(*index, part));
        [base].into_iter().chain(parts.map(|(_, part)| Self::of_part(part, variables))).collect()
    }

    /// Returns the layers of an agent's files, including its temporary parts.
    pub fn of_agent(spec: &RevisionSpec, agent: &AgentRecord) -> Vec<Self> {
        let mut layers = Self::of_spec(spec, |_, part| part.applies_to(agent));
        layers.extend(agent.temporary_parts().iter().map(|temporary| Self::of_temporary(temporary)));
        layers
    }

    /// Returns the layer of a temporary part, with the variables that were saved when the part was added.
    pub fn of_temporary(temporary: &TemporaryPart) -> Self {
        Self::of_part(&temporary.part, &temporary.variables)
    }

    /// Returns the layer of files that no node has stored, such as a draft.
    pub fn unstored(name: String, variables: Variables) -> Self {
        let no_hash = ConfigHash([0; 32]);
        let source = LayerSource { rules: FileRules::LATEST, ..LayerSource::fixed(no_hash, no_hash) };
        Self { name, source, variables, overrides: false }
    }

    /// Returns the layer as a part with these files.
    pub fn as_part<'a>(&'a self, files: &'a Files) -> parts::Part<'a> {
        parts::Part { name: &self.name, files, overrides: self.overrides }
    }

    fn of_part(part: &Part, variables: &Variables) -> Self {
        let name = format!("{}@{}", part.configuration, part.version);
        Self { name, source: part.source.clone(), variables: variables.clone(), overrides: part.overrides }
    }
}

/// Builds the `LayerSource` of a layer.
///
/// `template` is the hash of its stored files. `filled` and `hash` are the files with their variables filled in, and
/// the hash of those.
pub fn source(template: ConfigHash, hash: ConfigHash, filled: &Template, secrets: UsedSecrets) -> LayerSource {
    let mut labels = BTreeMap::new();
    for reference in filled.references().iter().filter(|reference| reference.kind == ValueKind::Label) {
        *labels.entry(&*reference.name).or_insert(true) &= reference.has_default;
    }
    let labels = labels.into_iter().map(|(key, has_default)| LabelUse { key: Arc::from(key), has_default });
    LayerSource {
        template,
        hash,
        labels: labels.collect(),
        secrets,
        rules: filled.rules(),
        counts_volume: false,
        collector: None,
    }
}

/// The reason why files cannot be made. It never contains a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompositionError {
    /// The parts cannot be merged.
    #[error(transparent)]
    Merge(#[from] MergeError),
    /// The reference at this place cannot be filled.
    #[error("{0}: {1}")]
    Value(Origin, Problem),
    /// The setting at this place could take a secret to a host that it does not allow.
    #[error("{0}: {1}")]
    Host(Origin, Box<HostError>),
    /// Because of this place, the components that hold secrets cannot be determined.
    #[error("{0}: {1}")]
    Untraceable(Origin, Untraceable),
    /// The agent would report the secret at this place as one of its labels.
    #[error("{0}: the secret {1} would become a label of the agent, which every reader sees")]
    SecretAsLabel(Origin, String),
    /// The label at this place, which only the agent reports, would decide where a secret goes.
    #[error("{0}: the label {1} decides where a secret goes, so it must come from an enrollment token or an operator")]
    ReportedEndpoint(Origin, String),
}

/// The merged files of some layers, in which only labels and secrets remain to be filled in.
#[derive(Clone, Debug)]
pub struct Composition {
    merged: Merged,
    template: Template,
    /// The components that hold secrets. They are found when they are first needed.
    secret_uses: OnceLock<Result<Vec<SecretUse>, Untraceable>>,
}

/// The form that one setting demands of the value of a secret.
pub struct SecretForm<'a> {
    /// The name of the secret.
    pub name: &'a str,
    pub form: Form,
    pub origin: Origin,
}

impl Composition {
    /// Composes layers, each with its stored files. The first is the configuration. Parses all files.
    ///
    /// # Errors
    /// Fails if a variable cannot be filled in, or if the layers cannot be merged.
    pub fn new(layers: &[(Layer, Files)]) -> Result<Self, CompositionError> {
        Self::compose(layers, false, Generated::default())
    }

    /// Like [`Self::new`], but also adds the components that Ampora generates for an offer: counters for volume, a
    /// tap, which sends samples, and the reader of own metrics.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn offered(
        layers: &[(Layer, Files)],
        tap: Option<TapShape>,
        reader: Option<Reader>,
    ) -> Result<Self, CompositionError> {
        let volume = layers.first().is_some_and(|(layer, _)| layer.source.counts_volume);
        Self::compose(layers, false, Generated { volume, tap, reader })
    }

    fn compose(layers: &[(Layer, Files)], is_lenient: bool, generated: Generated) -> Result<Self, CompositionError> {
        let mut filled = Vec::new();
        for (layer @ Layer { name, variables, source, .. }, files) in layers {
            let files =
                variables::render(files, variables, source.rules).map_err(|ValueError { place, problem }| {
                    let origin = Origin { source: name.as_str().into(), file: place.file.into(), line: place.line };
                    CompositionError::Value(origin, problem)
                })?;
            filled.push((layer, files));
        }
        let all: Vec<_> = filled.iter().map(|(layer, files)| layer.as_part(files)).collect();
        let merged = match all.split_first() {
            Some((base, parts)) => parts::merge_all(base.name, base.files, parts, is_lenient, generated)?,
            None => parts::merge(parts::NO_NAME, &Files::default(), &[])?,
        };
        // A temporary part may have newer `FileRules` than the revision, but must not change how the revision is filled
        // in. The first layer that has labels or secrets therefore decides.
        let mut sources = layers.iter().map(|(layer, _)| &layer.source);
        let rules =
            sources.find(|source| !source.is_same_for_all_agents()).map_or(FileRules::First, |source| source.rules);
        let template = Template::new(&merged.files, rules).map_err(|error| locate(&merged, error))?;
        Ok(Self { merged, template, secret_uses: OnceLock::new() })
    }

    /// Like [`Self::new`], but a later value replaces an earlier one in every conflict. This is for describing files
    /// whose values are masked, or whose parts are meant for different agents.
    ///
    /// # Errors
    /// Fails if a variable cannot be filled in, or if a layer is not a collector's YAML.
    pub fn lenient(layers: &[(Layer, Files)]) -> Result<Self, CompositionError> {
        Self::compose(layers, true, Generated::default())
    }

    /// Returns the result of the merge.
    pub fn merged(&self) -> &Merged {
        &self.merged
    }

    /// Like [`Self::merged`], without a copy.
    pub fn into_merged(self) -> Merged {
        self.merged
    }

    /// Returns the files, in which labels and secrets are still references.
    pub fn template(&self) -> &Template {
        &self.template
    }

    /// Returns the place where a line of the files was written. Filling in values keeps the numbers of all lines.
    pub fn origin(&self, place: &Place) -> Origin {
        self.merged.origin(place)
    }

    /// Checks that each secret can reach only the hosts that `hosts_of` gives for its name, and that no secret would be
    /// reported as a label of the agent.
    ///
    /// The first call parses the files if they have secrets.
    ///
    /// # Errors
    /// Returns the first setting that could take a secret elsewhere.
    pub fn check_hosts<'a>(&self, hosts_of: impl Fn(&str) -> &'a [Arc<str>]) -> Result<(), CompositionError> {
        let uses = self.secret_uses().as_ref();
        let uses = uses.map_err(|error| CompositionError::Untraceable(self.origin(&error.place), error.clone()))?;
        if let Some((secret, place)) =
            uses.iter().find_map(|secret_use| Some((&secret_use.secret, secret_use.as_label.as_ref()?)))
        {
            return Err(CompositionError::SecretAsLabel(self.origin(place), secret.clone()));
        }
        let checked = uses.iter().try_for_each(|secret_use| secret_use.check_hosts(hosts_of(&secret_use.secret)));
        checked.map_err(|error| CompositionError::Host(self.origin(&error.place), Box::new(error)))
    }

    /// Returns the labels in the endpoints of components that hold a secret. Call [`Self::check_hosts`] first.
    pub fn endpoint_labels(&self) -> impl Iterator<Item = (&str, Origin)> {
        let labels = self.secret_uses().iter().flatten().flat_map(SecretUse::endpoint_labels);
        labels.map(|(key, place)| (&**key, self.origin(place)))
    }

    /// Returns each secret with the forms that its settings demand.
    pub fn secret_forms(&self) -> impl Iterator<Item = SecretForm<'_>> {
        let uses = self.secret_uses().iter().flatten();
        uses.flat_map(move |secret_use| {
            secret_use.forms.iter().map(move |(form, place)| SecretForm {
                name: &secret_use.secret,
                form: *form,
                origin: self.origin(place),
            })
        })
    }

    fn secret_uses(&self) -> &Result<Vec<SecretUse>, Untraceable> {
        self.secret_uses.get_or_init(|| secrets::uses(self.template.files()))
    }

    /// Returns the files with the values that `lookup` gives for labels and secrets; see [`Template::fill`].
    ///
    /// # Errors
    /// Fails if a value is missing or refused, or if the files become too large.
    pub fn fill<V: AsRef<str>>(
        &self,
        lookup: impl FnMut(ValueKind, &str) -> Option<V>,
    ) -> Result<Files, CompositionError> {
        self.template.fill(lookup).map_err(|error| locate(&self.merged, error))
    }
}

fn locate(merged: &Merged, error: ValueError) -> CompositionError {
    CompositionError::Value(merged.origin(&error.place), error.problem)
}
