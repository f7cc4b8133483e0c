//! Merges the files that a sample is replayed on: those of its group, or a change of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::replays::ReplayConfig;
use ampora_base::tasks::heavy;
use ampora_collector::composition::Layer;
use ampora_collector::replay;
use ampora_collector::starters::Placement;
use ampora_fleet::records::{AgentRecord, Group, Part, RevisionSpecRef, Tap};
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_proto::config::Files;
use futures_util::future::BoxFuture;

use crate::groups::revision_name;
use crate::in_use::resolve_spec;
use crate::versions::{decode_files, find_configuration, find_version, read_files};
use crate::{Bodies, ChangeError};

/// The layers of a group as one of the agents that supply its samples (a *tapped* agent) gets them.
#[derive(Clone, Debug)]
pub struct ReplayLayers {
    /// The name in a report, such as `revision 7`.
    pub name: String,
    layers: Vec<(Layer, Files)>,
    /// The agent whose labels are filled in. It may be gone by now.
    agent: Option<Arc<AgentRecord>>,
    /// The template for a layer that replaces another or is added. Its name is empty.
    blank: Layer,
}

impl ReplayLayers {
    /// Reads the layers of a revision of a group, or with `None` those that the group runs. `new_files` are not
    /// stored yet.
    ///
    /// # Errors
    /// Fails if the group has no configuration, or its files cannot be read.
    pub fn of<'a>(
        (bodies, new_files): (&'a dyn Bodies, &'a BTreeMap<ConfigHash, Files>),
        fleet: &'a Fleet,
        (group, spec): (&'a Group, Option<&'a RevisionSpecRef>),
        taps: &'a [Tap],
    ) -> BoxFuture<'a, Result<Self, ChangeError>> {
        Box::pin(async move {
            let reference = spec.or(group.settled.as_ref()).or(group.assigned.as_ref());
            let none = || ChangeError::invalid("/config", format!("the group {} has no configuration", group.name));
            let spec = reference.and_then(|reference| resolve_spec(fleet, reference)).ok_or_else(none)?;
            let agent = taps.iter().find_map(|tap| fleet.agent(tap.agent)).cloned();
            let applies = |part: &Part| agent.as_ref().map_or(part.selector.is_none(), |agent| part.applies_to(agent));
            let mut wanted = Layer::of_spec(&spec, |_, part| applies(part));
            wanted.extend(
                group
                    .temporary
                    .iter()
                    .filter(|temporary| applies(&temporary.part))
                    .map(|temporary| Layer::of_temporary(temporary)),
            );
            let layers = read_layers(bodies, new_files, wanted).await?;
            let blank = Layer::unstored(String::new(), group.variables.clone());
            Ok(Self { name: revision_name(fleet, &group.name, &spec.reference), layers, agent, blank })
        })
    }

    /// Returns the layers with the change that a request names.
    ///
    /// # Errors
    /// Fails if the version does not exist, or the files are not valid.
    pub fn changed<'a>(
        &'a self,
        bodies: &'a dyn Bodies,
        fleet: &'a Fleet,
        config: ReplayConfig,
    ) -> BoxFuture<'a, Result<Self, ChangeError>> {
        Box::pin(async move {
            let (name, files) = match (config.files, &config.name, config.version) {
                (Some(_), _, Some(_)) => {
                    return Err(ChangeError::invalid("/version", "files and a version exclude each other"));
                }
                (Some(files), ..) => ("the draft".to_owned(), decode_files(files)?),
                (None, Some(name), number) => {
                    let version = find_version(find_configuration(fleet, name)?, number)?;
                    (format!("{name}@{}", version.number), read_files(bodies, version.hash).await?)
                }
                (None, None, None) if !config.part => return Ok(self.clone()),
                (None, None, _) => {
                    return Err(ChangeError::invalid("/name", "name a configuration, or give its files"));
                }
            };
            let is_named = |(layer, _): &(Layer, Files)| layer.name.split('@').next() == config.name.as_deref();
            let position = self.layers.iter().position(is_named).or((!config.part).then_some(0));
            Ok(self.with(name, files, position))
        })
    }

    /// Returns a copy in which `files` replace the layer at `position`, or are added as a last part if there is no such
    /// layer.
    #[must_use]
    pub fn with(&self, name: String, files: Files, position: Option<usize>) -> Self {
        let mut changed = Self { name: name.clone(), ..self.clone() };
        let layer = Layer { name, ..self.blank.clone() };
        match position.and_then(|position| changed.layers.get_mut(position)) {
            Some(replaced) => *replaced = (Layer { overrides: replaced.0.overrides, ..layer }, files),
            None => changed.layers.push((layer, files)),
        }
        changed
    }

    /// Iterates over the name and the number of each stored version among the layers.
    pub fn stored_versions(&self) -> impl Iterator<Item = (Arc<str>, u32)> {
        self.layers.iter().filter_map(|(layer, _)| {
            let (name, number) = layer.name.split_once('@')?;
            Some((name.into(), number.parse().ok()?))
        })
    }

    /// Returns the version of the agent's collector.
    pub fn collector_version(&self) -> Option<&str> {
        self.agent.as_ref().map(|agent| agent.description.agent_version()).filter(|version| !version.is_empty())
    }

    /// Merges the layers. A placeholder stands for every secret.
    ///
    /// # Errors
    /// Fails if they conflict, or lack a variable.
    pub async fn merge(&self) -> Result<Files, ChangeError> {
        let stack = self.clone();
        let composing = heavy(move || replay::compose(&stack.layers, stack.agent.as_deref()));
        composing.await.map_err(ChangeError::check_failed)?.map_err(|error| ChangeError::invalid("/files", error))
    }
}

/// Pairs each layer with its files, which are among `new_files` or else stored.
pub(crate) async fn read_layers(
    bodies: &dyn Bodies,
    new_files: &BTreeMap<ConfigHash, Files>,
    layers: Vec<Layer>,
) -> Result<Vec<(Layer, Files)>, ChangeError> {
    let mut with_files = Vec::new();
    for layer in layers {
        let files = match new_files.get(&layer.source.template) {
            Some(files) => files.clone(),
            None => read_files(bodies, layer.source.template).await?,
        };
        with_files.push((layer, files));
    }
    Ok(with_files)
}

/// The place of a further part that all members of a group get.
#[derive(Debug)]
pub struct GroupPlacement {
    pub placement: Placement,
    /// One sentence for each pipeline that only some members have, or that they have only for a time.
    pub notes: Vec<String>,
}

impl GroupPlacement {
    /// Reads the newest revision of a group.
    ///
    /// # Errors
    /// Fails if the group has no configuration, or its files cannot be read or merged.
    pub async fn of(bodies: &dyn Bodies, fleet: &Fleet, group: &Group) -> Result<Self, ChangeError> {
        let permanent = Group { temporary: [].into(), ..group.clone() };
        let common =
            ReplayLayers::of((bodies, &BTreeMap::new()), fleet, (&permanent, group.assigned.as_ref()), &[]).await?;
        let files = common.merge().await?;
        let mut placement = heavy(move || Placement::of(&files)).await.map_err(ChangeError::check_failed)?;
        let spec = group.assigned.as_ref().and_then(|reference| resolve_spec(fleet, reference));
        let mut optional =
            spec.map(|spec| Layer::of_spec(&spec, |_, part| part.selector.is_some())).unwrap_or_default();
        optional.extend(group.temporary.iter().map(|temporary| Layer::of_temporary(temporary)));
        let mut notes = Vec::new();
        // The first layer is the configuration.
        for layer in optional.into_iter().skip(1) {
            let files = read_files(bodies, layer.source.template).await?;
            let own = heavy(move || Placement::of(&files)).await.map_err(ChangeError::check_failed)?;
            placement.processors.extend(own.processors);
            notes.extend(own.pipelines.difference(&placement.pipelines).map(|id| {
                format!(
                    "the pipeline {id} of {} is left out, because that part is temporary or has a selector",
                    layer.name
                )
            }));
        }
        Ok(Self { placement, notes })
    }
}
