//! Reads the groups of a directory without a server: for `ampora configs test`, and to evaluate policies on them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use ampora_api_types::groups::{Assignment, PutGroup};
use ampora_api_types::policies::{NewPolicy, Violation};
use ampora_api_types::rollout_plans::GroupPlan;
use ampora_collector::composition::{Composition, CompositionError, Layer};
use ampora_collector::parts::{self, MergeError};
use ampora_collector::{replay, variables};
use ampora_fleet::records::FileRules;
use ampora_fleet::selector::Selector;
use ampora_policy::{Files as PolicyInput, GroupFacts, GroupFields, PolicyEvaluator, group_value_from_fields};
use ampora_proto::config::{File, Files};
use ampora_replay::NamedFiles;
use ampora_samples::SampleOrigin;

use super::layout::{self, Layout, POLICIES, Paths};
use super::reading::{DirectoryContent, read_all, violation_text};
use super::{error_at, group_file, invalid};
use crate::CliError;
use crate::client::configs::upload;
use crate::client::error::ClientError;

/// The result of evaluating policies without a server.
#[derive(Default, serde::Serialize)]
pub(in crate::client) struct Judgment {
    pub(in crate::client) violations: Vec<Violation>,
    /// Each violation of a group as a line with the path of its file.
    #[serde(skip)]
    pub(in crate::client) lines: Vec<String>,
    /// Describes each group or policy that cannot be evaluated without the cluster.
    pub(in crate::client) not_checked: BTreeSet<String>,
}

impl Judgment {
    fn add(
        &mut self,
        evaluator: &PolicyEvaluator,
        facts: &GroupFacts,
        combinations: impl Iterator<Item = PolicyInput>,
    ) {
        let mut case = evaluator.case(facts);
        for files in combinations {
            case.evaluate(&files, || PolicyInput::None);
        }
        let needed = if facts.group.is_some() { "a change" } else { "a group or a change" };
        self.not_checked.extend(case.unjudged.iter().map(|name| format!("the policy {name}, which reads {needed}")));
        self.violations.extend(case.violations());
    }
}

/// Evaluates policies on one collector's files. `directory` has the policies, or a folder `policies` with them.
pub(in crate::client) fn judge_files(directory: &Path, files: &Files) -> Result<Judgment, ClientError> {
    let folder = Some(directory.join(POLICIES)).filter(|folder| folder.is_dir());
    let paths = layout::policies_in(folder.as_deref().unwrap_or(directory))?;
    let policies: BTreeMap<_, NewPolicy> = read_all(&paths, "a policy")?;
    let mut judgment = Judgment::default();
    let of_teams = policies.iter().filter(|(_, policy)| policy.team.is_some());
    judgment.not_checked.extend(of_teams.map(|(name, _)| format!("the policy {name}, which belongs to a team")));
    let merged = parts::merge(parts::NO_NAME, files, &[]).map_or(PolicyInput::None, PolicyInput::Merged);
    judgment.add(&parse_policies(directory, policies, &paths)?, &GroupFacts::default(), [merged].into_iter());
    Ok(judgment)
}

/// Evaluates policies on each group in a directory of `apply`. `directory` may also be its folder `policies`.
pub(in crate::client) fn judge_groups(directory: &Path) -> Result<Judgment, CliError> {
    let directory = if directory.ends_with(POLICIES) { &directory.join("..") } else { directory };
    let DirectoryContent { layout, request, .. } = DirectoryContent::of(directory)?;
    let evaluator = parse_policies(directory, request.policies, &layout.objects[POLICIES])?;
    let mut judgment = Judgment::default();
    for (name, group) in &request.groups {
        let plan = group.plan.iter().flatten().map(GroupPlan::name).next();
        let approval = group.approval.as_ref().map_or("none", |approval| approval.as_str());
        let [team, selector, plan] =
            [group.team.as_deref(), group.selector.as_deref(), plan].map(Option::unwrap_or_default);
        let collector = group.collector.iter().flatten().next();
        let collector_name = collector.map_or("", |package| &*package.name);
        let collector_version = collector.map_or("", |package| &*package.version);
        let fields = GroupFields { name, team, selector, approval, plan, collector_name, collector_version };
        let value = Some(group_value_from_fields(&fields));
        let facts =
            GroupFacts { name: name.as_str().into(), team: group.team.clone(), group: value, ..GroupFacts::default() };
        match read_layers(&layout, group, &layout.groups[name])? {
            Some(layers) => judgment.add(&evaluator, &facts, combinations(&layers).into_iter()),
            None => {
                judgment.not_checked.insert(format!("the group {name}, whose files are not all in the directory"));
            }
        }
    }
    judgment.lines = judgment.violations.iter().map(|violation| violation_text(violation, &layout)).collect();
    Ok(judgment)
}

/// The files through which a sample runs.
pub(in crate::client) struct TestSubject {
    pub(in crate::client) files: NamedFiles,
    /// The names of the group's parts that the files do not include.
    pub(in crate::client) left_out: Vec<String>,
}

/// Returns the merged files of a group or configuration in a directory of `apply`; `None` if there is no such object.
///
/// Uses the first of `names` that exists. Otherwise it uses the only group or, if there are no groups, the only
/// configuration. A part runs within a group that has it. Any other part with a selector must be one of `origin`.
pub(in crate::client) fn test_subject(
    directory: &Path,
    names: &[&str],
    origin: &SampleOrigin,
) -> Result<Option<TestSubject>, ClientError> {
    if ![layout::CONFIGURATIONS, layout::TEAMS].iter().any(|folder| directory.join(folder).is_dir()) {
        return Ok(None);
    }
    let layout = Layout::read(directory)?;
    let all: Vec<_> =
        if layout.groups.is_empty() { layout.configurations.keys().collect() } else { layout.groups.keys().collect() };
    let known =
        names.iter().find(|name| layout.groups.contains_key(**name) || layout.configurations.contains_key(**name));
    let only = if let [name] = all.as_slice() { Some(name.as_str()) } else { None };
    let Some(name) = known.copied().or(only) else {
        return Ok(None);
    };
    let owner = if layout.groups.contains_key(name) { None } else { group_with_part(&layout, name, origin)? };
    let tested_part = owner.map(|_| name);
    let name = owner.unwrap_or(name);
    let (group, path) = match layout.groups.get(name) {
        Some(path) => (group_file::GroupFile::read(path)?.into_request(None), path.as_path()),
        None => {
            let configuration = Some(Some(Assignment { name: name.to_owned(), version: None }));
            (PutGroup { configuration, ..PutGroup::default() }, directory)
        }
    };
    let layers = read_layers(&layout, &group, path)?.unwrap_or_default();
    let (included, left_out): (Vec<_>, Vec<_>) =
        layers.into_iter().partition(|LocalLayer { layer, selector, .. }| {
            let part = layer.name.split('@').next().unwrap_or_default();
            selector.is_none() || origin.parts.contains(part) || tested_part == Some(part)
        });
    if included.is_empty() {
        return Err(invalid(path, "the directory does not have all files of the group"));
    }
    let composed = replay::compose(&Vec::from_iter(included.iter().map(LocalLayer::with_files)), None);
    let files = NamedFiles { name: name.to_owned(), files: composed.map_err(|error| invalid(path, error))? };
    Ok(Some(TestSubject { files, left_out: left_out.into_iter().map(|local| local.layer.name).collect() }))
}

/// Returns the first group that has a part. The group of the sample comes before all others.
fn group_with_part<'a>(layout: &'a Layout, part: &str, origin: &SampleOrigin) -> Result<Option<&'a str>, ClientError> {
    let own = origin.group.as_deref().and_then(|name| layout.groups.get_key_value(name));
    for (name, path) in own.into_iter().chain(&layout.groups) {
        let group = group_file::GroupFile::read(path)?.into_request(None);
        if group.parts.iter().flatten().any(|used| used.name == part) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

fn parse_policies(
    directory: &Path,
    policies: BTreeMap<String, NewPolicy>,
    paths: &Paths,
) -> Result<PolicyEvaluator, ClientError> {
    if policies.is_empty() {
        return Err(invalid(directory, "there are no policies"));
    }
    let parsed = policies.into_iter().map(|(name, policy)| {
        ampora_policy::parse(&name, policy).map(Arc::new).map_err(|(field, error)| {
            let position = group_file::position(&paths[&name], field);
            ClientError::InvalidFiles(error_at(&paths[&name], Some(position), format!("{field}, {error}")))
        })
    });
    Ok(PolicyEvaluator::new(parsed.collect::<Result<Vec<_>, _>>()?))
}

/// The configuration or a part of a group, as the directory has it.
struct LocalLayer {
    layer: Layer,
    files: Files,
    selector: Option<Selector>,
}

impl LocalLayer {
    fn with_files(&self) -> (Layer, Files) {
        (self.layer.clone(), self.files.clone())
    }
}

/// Reads the configuration and the parts of the group at `path`. Returns `None` if the directory lacks one of them.
fn read_layers(layout: &Layout, group: &PutGroup, path: &Path) -> Result<Option<Vec<LocalLayer>>, ClientError> {
    let own = group
        .configuration
        .iter()
        .flatten()
        .map(|configuration| (&configuration.name, configuration.version, None, false));
    let parts =
        group.parts.iter().flatten().map(|part| (&part.name, part.version, part.selector.as_deref(), part.r#override));
    let values = group.variables.clone().unwrap_or_default();
    let mut layers = Vec::new();
    for (name, version, selector, overrides) in own.chain(parts) {
        let name = version.map_or_else(|| name.clone(), |number| format!("{name}@{number}"));
        let Some(paths) = layout.configurations.get(&name) else { return Ok(None) };
        let read = paths.files.iter().map(|(name, path)| {
            let body = upload::read(path)?;
            Ok(File {
                name: name.clone(),
                content_type: upload::content_type(name, path, &body).to_owned(),
                body: body.into(),
            })
        });
        let files =
            Files::new(read.collect::<Result<_, ClientError>>()?).map_err(|error| invalid(&paths.path, error))?;
        let rendered = variables::render(&files, &values, FileRules::LATEST);
        rendered.map_err(|error| invalid(path, format!("in {name}, {error}")))?;
        let selector = selector.map(Selector::parse).transpose().map_err(|error| invalid(path, error))?;
        layers.push(LocalLayer {
            layer: Layer { overrides, ..Layer::unstored(name, values.clone()) },
            files,
            selector,
        });
    }
    Ok(Some(layers))
}

/// Merges each set of layers whose selectors one agent could match.
fn combinations(layers: &[LocalLayer]) -> Vec<PolicyInput> {
    let Some(sets) = Selector::possible_sets(layers.iter().flat_map(|layer| &layer.selector)) else {
        return vec![PolicyInput::too_many()];
    };
    let merge = |matched: Vec<&Selector>| {
        let included = layers.iter().filter(|layer| layer.selector.as_ref().is_none_or(|own| matched.contains(&own)));
        let all: Vec<_> = included.map(LocalLayer::with_files).collect();
        match Composition::new(&all) {
            _ if all.is_empty() => PolicyInput::None,
            Ok(composition) => PolicyInput::Merged(composition.into_merged()),
            Err(CompositionError::Merge(MergeError::Conflict { .. })) => PolicyInput::None,
            Err(error) => PolicyInput::Unknown(error.to_string()),
        }
    };
    sets.into_iter().map(merge).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_group_whose_only_part_has_a_selector_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        for (folder, text) in
            [("configurations", "a: 1"), ("groups", "{selector: '*', parts: [{name: edge, selector: rack=7}]}")]
        {
            fs::create_dir(directory.path().join(folder)).unwrap();
            fs::write(directory.path().join(folder).join("edge.yaml"), text).unwrap();
        }
        let error = test_subject(directory.path(), &[], &SampleOrigin::default()).err().unwrap().to_string();
        assert!(error.ends_with("does not have all files of the group"), "{error}");
    }
}
