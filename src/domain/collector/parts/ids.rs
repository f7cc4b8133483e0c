//! The IDs of components in the trees that are merged, and the two spellings of renamed types, such as `filelog` and
//! `file_log`.

use std::collections::{BTreeMap, BTreeSet};

use crate::components::ComponentKind;
use crate::tree::{YamlNode, YamlValue};

/// The settings whose values name extensions.
const EXTENSION_KEYS: [&str; 4] = ["authenticator", "encoding", "storage", "watch_observers"];

/// Returns an ID without the whitespace around its parts, which collectors ignore.
pub(super) fn id(node: &YamlNode) -> String {
    node.text().unwrap_or_default().splitn(2, '/').map(str::trim).collect::<Vec<_>>().join("/")
}

/// Returns the text by which a key of the map at `path` is compared.
pub(super) fn name(key: &YamlNode, path: &[String]) -> String {
    let is_id = path.len() == 1 || path == ["service", "pipelines"];
    if is_id { id(key) } else { key.text().unwrap_or_default().to_owned() }
}

/// Returns the entries of a map, or none for another value.
pub(super) fn entries_mut(node: &mut YamlNode) -> &mut [(YamlNode, YamlNode)] {
    match &mut node.value {
        YamlValue::Map(entries) => entries,
        YamlValue::Text(_) | YamlValue::List(_) => &mut [],
    }
}

fn child<'a>(node: &'a mut YamlNode, name: &str) -> Option<&'a mut YamlNode> {
    entries_mut(node).iter_mut().find(|(key, _)| key.text() == Some(name)).map(|(_, value)| value)
}

/// Returns the lists of the service in which a component of this kind may appear.
pub(super) fn lists_for(kind: ComponentKind, root: &mut YamlNode) -> Vec<&mut Vec<YamlNode>> {
    let mut owners = Vec::from_iter(child(root, "service"));
    if kind != ComponentKind::Extension {
        let pipelines = owners.into_iter().filter_map(|service| child(service, "pipelines"));
        owners = pipelines.flat_map(entries_mut).map(|(_, pipeline)| pipeline).collect();
    }
    let is_for = |key: &YamlNode| {
        ComponentKind::ALL.into_iter().any(|role| kind.can_act_as(role) && key.text() == Some(role.section()))
    };
    let lists = owners.into_iter().flat_map(entries_mut).filter_map(|(key, list)| match &mut list.value {
        YamlValue::List(items) if is_for(key) => Some(items),
        YamlValue::List(_) | YamlValue::Text(_) | YamlValue::Map(_) => None,
    });
    lists.collect()
}

/// Returns the IDs in the lists that `lists_for` finds.
pub(super) fn listed(kind: ComponentKind, root: &mut YamlNode) -> BTreeSet<String> {
    lists_for(kind, root).iter().flat_map(|items| items.iter().map(id)).collect()
}

fn defined(role: ComponentKind, root: &YamlNode) -> BTreeSet<String> {
    let kinds = ComponentKind::ALL.into_iter().filter(|kind| kind.can_act_as(role));
    kinds.filter_map(|kind| root.get(kind.section())).flat_map(YamlNode::entries).map(|(key, _)| id(key)).collect()
}

/// The IDs that the earlier files have for one role, indexed by their normalized spelling.
struct Spellings {
    role: ComponentKind,
    known: BTreeSet<String>,
    by_normalized_id: BTreeMap<String, String>,
}

impl Spellings {
    /// Skips the IDs that the part itself defines in the earlier spelling. In such a part, the other spelling names a
    /// different component.
    fn new(role: ComponentKind, earlier: &mut YamlNode, part: &YamlNode) -> Self {
        let known = &defined(role, earlier) | &listed(role, earlier);
        let own = defined(role, part);
        let by_normalized_id = known.difference(&own).map(|id| (normalized_id(role, id), id.clone())).collect();
        Self { role, known, by_normalized_id }
    }

    fn respell(&self, node: &mut YamlNode) {
        let written = id(node);
        if let Some(earlier) = self.by_normalized_id.get(&normalized_id(self.role, &written))
            && node.text().is_some()
            && !self.known.contains(&written)
        {
            node.value = YamlValue::Text(earlier.clone());
        }
    }

    /// Respells the extensions in settings. The recursion is bounded, because `yaml::read` has checked the depth.
    fn respell_settings(&self, node: &mut YamlNode, names_extension: bool) {
        match &mut node.value {
            YamlValue::Text(_) if names_extension => self.respell(node),
            YamlValue::Text(_) => {}
            YamlValue::List(items) => items.iter_mut().for_each(|item| self.respell_settings(item, names_extension)),
            YamlValue::Map(entries) => entries.iter_mut().for_each(|(key, value)| {
                self.respell_settings(value, key.text().is_some_and(|key| EXTENSION_KEYS.contains(&key)));
            }),
        }
    }
}

/// Returns the spelling that an ID shares with its variants. Collectors have added underscores to the names of types,
/// and have renamed the exporter `otlp` to `otlp_grpc`.
fn normalized_id(role: ComponentKind, id: &str) -> String {
    let (type_name, name) = id.split_at(id.find('/').unwrap_or(id.len()));
    let is_otlp = role == ComponentKind::Exporter && type_name == "otlp_grpc";
    (if is_otlp { "otlp".to_owned() } else { type_name.replace('_', "") }) + name
}

/// Gives the components of a part the spellings that they have in the earlier files.
pub(super) fn adopt_spellings(earlier: &mut YamlNode, part: &mut YamlNode) {
    let roles = ComponentKind::ALL.into_iter().filter(|role| *role != ComponentKind::Connector);
    for spellings in roles.map(|role| Spellings::new(role, earlier, part)).collect::<Vec<_>>() {
        for kind in ComponentKind::ALL.into_iter().filter(|kind| kind.can_act_as(spellings.role)) {
            let definitions = child(part, kind.section()).into_iter().flat_map(entries_mut);
            definitions.for_each(|(key, _)| spellings.respell(key));
        }
        lists_for(spellings.role, part).into_iter().flatten().for_each(|item| spellings.respell(item));
        if spellings.role == ComponentKind::Extension {
            spellings.respell_settings(part, false);
        }
    }
}
