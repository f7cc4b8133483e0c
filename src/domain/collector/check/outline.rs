//! The components that a configuration defines, and the pipelines that use them.

use std::collections::BTreeSet;

use super::findings::shorten;
use super::references::has_reference;
use crate::components::ComponentKind;
use crate::tree::{SourceRange, YamlNode, YamlValue};

/// The extension that a supervisor adds to every configuration. It can therefore be used without a definition.
pub(crate) const SUPERVISOR_EXTENSION: &str = "opamp";

/// The ID of a component or pipeline: `type` or `type/name`.
pub(crate) struct Id {
    /// The ID without the whitespace around its parts, which collectors ignore.
    pub(crate) text: String,
    pub(crate) location: SourceRange,
}

impl Id {
    pub(crate) fn of(node: &YamlNode) -> Self {
        let written = node.text().unwrap_or_default();
        let text = match written.split_once('/') {
            None => written.trim().to_owned(),
            Some((type_name, name)) => format!("{}/{}", type_name.trim(), name.trim()),
        };
        Self { text, location: node.location }
    }

    /// Returns the type of a component, or the signal of a pipeline.
    pub(crate) fn type_name(&self) -> &str {
        self.text.split_once('/').map_or(&self.text, |(type_name, _)| type_name)
    }

    /// Returns the ID, truncated for use in a finding.
    pub(crate) fn truncated(&self) -> &str {
        shorten(&self.text)
    }
}

/// The IDs in a section or list.
pub(crate) struct Ids {
    pub(crate) ids: Vec<Id>,
    texts: BTreeSet<String>,
    /// Whether all IDs are known. They are not if a reference supplies some, or if a value has the wrong type.
    pub(crate) is_complete: bool,
}

impl Ids {
    /// Returns the keys of the map at `path`.
    fn from_keys(root: &YamlNode, path: &[&str]) -> Self {
        Self::new(root, path, |map| match &map.value {
            YamlValue::Map(entries) => Some(entries.iter().map(|(key, _)| key).collect()),
            YamlValue::Text(_) | YamlValue::List(_) => None,
        })
    }

    /// Returns the items of the list at `path`.
    fn from_items(root: &YamlNode, path: &[&str]) -> Self {
        Self::new(root, path, |list| matches!(list.value, YamlValue::List(_)).then(|| list.items().iter().collect()))
    }

    /// `members` returns the nodes of the IDs, or `None` for a value of another type.
    fn new(root: &YamlNode, path: &[&str], members: fn(&YamlNode) -> Option<Vec<&YamlNode>>) -> Self {
        let nodes = match root.at(path).filter(|node| !node.is_null()) {
            Some(node) => members(node),
            None => {
                let mut parents = (0..path.len()).filter_map(|length| root.at(&path[..length]));
                parents.all(|parent| parent.is_null() || matches!(parent.value, YamlValue::Map(_))).then(Vec::new)
            }
        };
        let is_literal = |node: &&&YamlNode| node.text().is_some() && !node.is_null() && !has_reference(node);
        let ids: Vec<_> = nodes.iter().flatten().filter(is_literal).map(|node| Id::of(node)).collect();
        let is_complete = nodes.is_some_and(|nodes| nodes.len() == ids.len());
        Self { texts: ids.iter().map(|id| id.text.clone()).collect(), ids, is_complete }
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.texts.contains(id)
    }

    /// Returns whether an ID is certainly absent.
    pub(crate) fn lacks(&self, id: &str) -> bool {
        self.is_complete && !self.contains(id)
    }

    /// Returns whether there is certainly no ID.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_complete && self.ids.is_empty()
    }

    pub(crate) fn to_strings(&self) -> Vec<String> {
        self.ids.iter().map(|id| id.text.clone()).collect()
    }
}

/// The component lists of one pipeline.
pub(crate) struct PipelineIds {
    pub(crate) id: Id,
    pub(crate) receivers: Ids,
    pub(crate) processors: Ids,
    pub(crate) exporters: Ids,
}

impl PipelineIds {
    /// Returns the three lists, each with the role that its components have.
    pub(crate) fn lists(&self) -> [(ComponentKind, &Ids); 3] {
        [
            (ComponentKind::Receiver, &self.receivers),
            (ComponentKind::Processor, &self.processors),
            (ComponentKind::Exporter, &self.exporters),
        ]
    }

    /// Returns the path of the list for a role, such as `service::pipelines::logs::exporters`.
    pub(crate) fn path(&self, role: ComponentKind) -> [&str; 4] {
        ["service", "pipelines", self.id.truncated(), role.section()]
    }
}

/// The IDs of the components and pipelines that a configuration defines and uses, without their settings.
pub(crate) struct Outline<'a> {
    root: &'a YamlNode,
    /// The IDs of each section, in the order of [`ComponentKind::ALL`].
    defined: [Ids; 5],
    /// The IDs that pipelines or `service::extensions` name, in the same order.
    used: [BTreeSet<String>; 5],
    /// Pairs of an exporter's ID and the signal of a pipeline that uses the exporter.
    exported: BTreeSet<(String, String)>,
    pub(crate) pipelines: Vec<PipelineIds>,
    /// Whether there is certainly no pipeline.
    pub(crate) has_no_pipelines: bool,
    /// Whether all pipelines and all their components are known.
    pub(crate) has_complete_pipelines: bool,
    /// The IDs in `service::extensions`.
    pub(crate) enabled_extensions: Ids,
}

impl<'a> Outline<'a> {
    pub(crate) fn of(root: &'a YamlNode) -> Self {
        let path = ["service", "pipelines"];
        let pipelines = root.at(&path).map(YamlNode::entries).unwrap_or_default().iter();
        let pipelines = pipelines.map(|(key, lists)| PipelineIds {
            id: Id::of(key),
            receivers: Ids::from_items(lists, &["receivers"]),
            processors: Ids::from_items(lists, &["processors"]),
            exporters: Ids::from_items(lists, &["exporters"]),
        });
        let pipelines: Vec<_> = pipelines.collect();
        let lists = || pipelines.iter().flat_map(PipelineIds::lists);
        let enabled_extensions = Ids::from_items(root, &["service", "extensions"]);
        let used = ComponentKind::ALL.map(|kind| {
            let lists = lists().chain([(ComponentKind::Extension, &enabled_extensions)]);
            lists.filter(|(role, _)| kind.can_act_as(*role)).flat_map(|(_, ids)| ids.to_strings()).collect()
        });
        let exported = pipelines.iter().flat_map(|pipeline| {
            let signal = shorten(pipeline.id.type_name());
            pipeline.exporters.ids.iter().map(move |id| (id.text.clone(), signal.to_owned()))
        });
        let pipeline_ids = Ids::from_keys(root, &path);
        Self {
            root,
            defined: ComponentKind::ALL.map(|kind| Ids::from_keys(root, &[kind.section()])),
            used,
            exported: exported.collect(),
            has_no_pipelines: pipeline_ids.is_empty(),
            has_complete_pipelines: pipeline_ids.is_complete && lists().all(|(_, ids)| ids.is_complete),
            pipelines,
            enabled_extensions,
        }
    }

    /// Returns the IDs that the section of a kind defines.
    pub(crate) fn defined(&self, kind: ComponentKind) -> &Ids {
        &self.defined[kind as usize]
    }

    /// Returns whether a pipeline or `service::extensions` names a component, or the supervisor enables it.
    pub(crate) fn is_used(&self, kind: ComponentKind, id: &str) -> bool {
        self.used[kind as usize].contains(id) || (kind == ComponentKind::Extension && id == SUPERVISOR_EXTENSION)
    }

    /// Returns whether some pipeline of this signal has the exporter `id`.
    pub(crate) fn exports(&self, id: &str, signal: &str) -> bool {
        self.exported.contains(&(id.to_owned(), signal.to_owned()))
    }

    /// Returns the ID and the settings of each component of a kind that a collector certainly starts, because the
    /// component is in use.
    pub(crate) fn started(&self, kind: ComponentKind) -> impl Iterator<Item = (&'a str, &'a YamlNode)> {
        let entries = self.root.get(kind.section()).map(YamlNode::entries).unwrap_or_default().iter();
        let started = entries.filter(move |(key, _)| self.is_used(kind, &Id::of(key).text));
        started.map(|(key, settings)| (key.text().unwrap_or_default(), settings))
    }
}
