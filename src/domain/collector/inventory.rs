//! Describes the files of a collector as data, entry by entry, so that a policy can judge all entries or only some.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_proto::config::Files;
use serde_json::{Map, Value, json};

use crate::check::outline::{Id, Ids, Outline};
use crate::check::{self, walk};
use crate::components::{ComponentKind, current_type};
use crate::endpoints::{self, Endpoint, Security};
use crate::secrets::{is_encoded, second_spelling};
use crate::template::Place;
use crate::tree::{SourceRange, YamlNode, YamlValue};
use crate::{bridge, files, yaml};

/// The maximum number of secrets that are noted for one value, which aliases may repeat. One is enough for a policy.
const SECRETS_PER_VALUE_MAX: usize = 100;

/// The configuration of one collector.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// The name of the file, if that is a resource for the operator's bridge. Otherwise it is empty.
    pub name: String,
    /// The components, the pipelines and the other settings, in source order.
    pub entries: Vec<Entry>,
    /// Whether all components in use are known, because no `${…}` reference hides any.
    pub knows_components: bool,
    /// The configuration with all entries removed, so that only the enclosing maps remain.
    skeleton: Value,
}

/// A component, a pipeline or another setting of `service`.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The keys, such as `exporters` and `otlp/backend`.
    pub path: Vec<String>,
    /// The line of the last key.
    pub place: Place,
    /// The value, in which references stay as they are written.
    pub value: Value,
    /// Set for every component. One that these files do not use may be used by a local file of the host.
    usage: Option<Usage>,
    node: YamlNode,
    /// The names of the files, by the index in a position.
    file_names: Arc<[String]>,
}

#[derive(Clone, Debug)]
struct Usage {
    kind: ComponentKind,
    id: String,
    /// Whether these files start the component.
    is_used: bool,
    signals: BTreeSet<String>,
    /// The positions of the secrets that the component holds in plain text, in order.
    secrets: Vec<SourceRange>,
}

/// The id and type under which `service::telemetry` counts as an exporter, if it pushes anywhere.
const OWN_TELEMETRY: &str = "telemetry";

/// Corrects a text that looks like a component's `kind` or `type` in a policy, but that no component has.
///
/// Returns the name of the field and the correct value, such as `kind` and `receiver` for `receivers`.
#[must_use]
pub fn correct_spelling(text: &str) -> Option<(&'static str, String)> {
    if let Some(kind) = ComponentKind::ALL.into_iter().find(|kind| kind.section() == text) {
        return Some(("kind", <&str>::from(kind).to_owned()));
    }
    let mut kinds = ComponentKind::ALL.into_iter();
    match text.split_once('/') {
        Some((prefix, name)) => {
            let current = current_type(kinds.find(|kind| <&str>::from(kind) == prefix)?, name);
            (current != name).then(|| ("type", format!("{prefix}/{current}")))
        }
        // Only the exporter `otlp` was renamed. The receiver still has this name.
        None if text == "otlp" => None,
        None => Some(("type", kinds.map(|kind| current_type(kind, text)).find(|current| current != text)?)),
    }
}

/// Returns `false` if a collector may parse the files differently than Ampora: they write one setting both with and
/// without `::`, or have a key or value in Base64.
pub(crate) fn parses_same_in_collector(roots: &[YamlNode]) -> bool {
    let mut is_alike = second_spelling(roots).is_none();
    roots.iter().for_each(|root| walk(root, &mut Vec::new(), &mut |_, node| is_alike &= !is_encoded(node)));
    is_alike
}

/// Returns the inventory of the collector that gets these files, or of each collector in the files for a bridge.
///
/// Returns `None` if a file with content is meant for another agent, or may be read in another way.
#[must_use]
pub fn of(files: &Files) -> Option<Vec<Inventory>> {
    let file_names: Arc<[String]> = files.iter().map(|file| file.name.clone()).collect();
    let mut written = Vec::new();
    let mut collector_trees = Vec::new();
    let mut roots = Vec::new();
    let mut secrets = Vec::new();
    for (index, file) in files.iter().enumerate() {
        let tree = files::written_tree(file, index).ok()?;
        secrets.extend(check::locate_secrets(&yaml::decode_text(&file.body).ok()?, index));
        if bridge::is_resource(&tree) {
            // The arguments `--set` and `--config` add configuration that cannot be seen here.
            ["set", "config"].iter().all(|key| !tree.has(&["spec", "args", key])).then_some(())?;
            roots.push((file.name.clone(), check::expand_paths(tree.at(&["spec", "config"])?.clone())));
        } else if let Some(expanded) = Some(check::expand_paths(tree.clone())).filter(check::is_for_collector) {
            collector_trees.push((&*file.name, expanded));
        } else if !tree.entries().is_empty() || tree.text().is_some() && !tree.is_null() {
            return None;
        }
        written.push(tree);
    }
    if roots.is_empty() || !collector_trees.is_empty() {
        roots.push((String::new(), check::merge_trees(collector_trees)));
    }
    let is_map = |(_, root): &(String, YamlNode)| matches!(root.value, YamlValue::Map(_));
    (parses_same_in_collector(&written) && roots.iter().all(is_map)).then_some(())?;
    Some(roots.into_iter().map(|(name, root)| Inventory::of(name, &root, &secrets, &file_names)).collect())
}

impl Inventory {
    fn of(name: String, root: &YamlNode, secrets: &[SourceRange], file_names: &Arc<[String]>) -> Self {
        let outline = Outline::of(root);
        let mut entries = Vec::new();
        let skeleton = split(root, &mut Vec::new(), &mut |path, key, node| {
            let kind = ComponentKind::ALL.into_iter().find(|kind| path.len() == 2 && path[0] == kind.section());
            let id = Id::of(key).text;
            let is_pushing = *path == ["service", OWN_TELEMETRY] && !endpoints::of_own_telemetry(node).is_empty();
            let kind = kind.or(is_pushing.then_some(ComponentKind::Exporter));
            let usage = kind.map(|kind| {
                let lists_component = |(role, ids): (ComponentKind, &Ids)| kind.can_act_as(role) && ids.contains(&id);
                let pipelines =
                    outline.pipelines.iter().filter(|pipeline| pipeline.lists().into_iter().any(lists_component));
                let signals = pipelines.map(|pipeline| pipeline.id.type_name().to_owned()).collect();
                let mut own_secrets: Vec<SourceRange> = Vec::new();
                walk(node, &mut Vec::new(), &mut |_, child| {
                    own_secrets.extend(secrets_in(child, secrets).iter().take(SECRETS_PER_VALUE_MAX).copied());
                });
                own_secrets.sort_unstable_by_key(start_of);
                Usage {
                    kind,
                    id: id.clone(),
                    is_used: is_pushing || outline.is_used(kind, &id),
                    signals,
                    secrets: own_secrets,
                }
            });
            let place = place(file_names, key.location);
            let file_names = Arc::clone(file_names);
            entries.push(Entry {
                path: path.to_vec(),
                place,
                value: to_json(node),
                usage,
                node: node.clone(),
                file_names,
            });
        });
        let knows_components = outline.has_complete_pipelines
            && outline.enabled_extensions.is_complete
            && ComponentKind::ALL.into_iter().all(|kind| outline.defined(kind).is_complete);
        Self { name, entries, knows_components, skeleton }
    }

    /// Returns the configuration with only these entries, and with the connectors from which their pipelines receive.
    /// Without its definition, a connector would look like a receiver.
    pub fn config<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> Value {
        let mut config = self.skeleton.clone();
        let entries = Vec::from_iter(entries);
        let receivers = entries.iter().filter_map(|entry| entry.value["receivers"].as_array()).flatten();
        let receivers: BTreeSet<_> = receivers.filter_map(Value::as_str).collect();
        let connectors = self.entries.iter().filter(|entry| {
            matches!(&entry.path[..], [section, id] if section == "connectors" && receivers.contains(id.as_str()))
        });
        for entry in connectors.chain(entries.iter().copied()) {
            *entry.path.iter().fold(&mut config, |map, key| &mut map[key]) = entry.value.clone();
        }
        config
    }
}

/// Passes each entry below `node` to `visit`, with its path and its key. Returns the maps that hold the entries.
fn split(node: &YamlNode, path: &mut Vec<String>, visit: &mut impl FnMut(&[String], &YamlNode, &YamlNode)) -> Value {
    let mut maps = Map::new();
    for (key, value) in node.entries() {
        let name = key.text().unwrap_or_default().to_owned();
        path.push(name.clone());
        let holds_entries = path.len() == 1 || *path == ["service", "pipelines"];
        if holds_entries && (value.is_null() || matches!(value.value, YamlValue::Map(_))) {
            maps.insert(name, split(value, path, visit));
        } else {
            visit(path, key, value);
        }
        path.pop();
    }
    Value::Object(maps)
}

impl Entry {
    /// Returns `true` if two entries differ at most in their places.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        let [own, others] = [self, other]
            .map(|entry| entry.usage.as_ref().map(|usage| (usage.is_used, &usage.signals, usage.secrets.len())));
        (&self.path, &self.value, own) == (&other.path, &other.value, others)
    }

    /// Returns `true` for a component.
    #[must_use]
    pub fn is_component(&self) -> bool {
        self.usage.is_some()
    }

    /// Describes a component, as `docs/reference/policies.md` documents it.
    #[must_use]
    pub fn component(&self) -> Option<Value> {
        let Usage { kind, id, is_used, signals, secrets } = self.usage.as_ref()?;
        let (type_name, name) = id.split_once('/').unwrap_or((id, ""));
        let mut plain_secrets = BTreeSet::new();
        walk(&self.node, &mut Vec::new(), &mut |path, node| {
            if !secrets_in(node, secrets).is_empty() {
                plain_secrets.insert(path.join("::"));
            }
        });
        let endpoints = self.endpoints().into_iter().map(|Endpoint { host, port, is_loopback, security, .. }| {
            let tls = security >= Security::Unverified;
            let verified = security == Security::Verified;
            json!({"host": host, "port": port.unwrap_or(0), "loopback": is_loopback, "tls": tls, "verified": verified})
        });
        Some(json!({
            "kind": <&str>::from(kind), "type": current_type(*kind, type_name), "name": name, "id": id,
            "settings": if self.value.is_null() { json!({}) } else { self.value.clone() }, "signals": signals,
            "endpoints": endpoints.collect::<Vec<_>>(), "plain_secrets": plain_secrets, "in_use": is_used,
        }))
    }

    /// Returns the endpoints of [`Self::component`], each with its line.
    #[must_use]
    pub fn placed_endpoints(&self) -> Vec<(Place, Endpoint)> {
        self.endpoints().into_iter().map(|endpoint| (place(&self.file_names, endpoint.location), endpoint)).collect()
    }

    /// Iterates over the leaf settings. Yields the line of each, with a copy of this entry from which that setting is
    /// removed.
    pub fn without_each_setting(&self) -> impl Iterator<Item = (Place, Self)> {
        let mut settings = Vec::new();
        walk(&self.node, &mut Vec::new(), &mut |_, node| {
            settings.extend(
                node.entries().iter().filter(|(_, child)| child.entries().is_empty()).map(|(_, child)| child.location),
            );
        });
        settings.into_iter().map(|at| {
            let mut node = self.node.clone();
            remove(&mut node, at);
            (place(&self.file_names, at), Self { value: to_json(&node), node, ..self.clone() })
        })
    }

    fn endpoints(&self) -> Vec<Endpoint> {
        let Some(Usage { kind, id, signals, .. }) = &self.usage else { return Vec::new() };
        if self.path[0] == "service" {
            return endpoints::of_own_telemetry(&self.node);
        }
        let signals: Vec<_> = signals.iter().map(String::as_str).collect();
        endpoints::of(*kind, id.split('/').next().unwrap_or_default(), &self.node, &signals)
    }
}

fn place(file_names: &[String], at: SourceRange) -> Place {
    Place { file: file_names.get(at.file).cloned().unwrap_or_default(), line: at.line }
}

/// Returns the secrets that begin within a text value. `secrets` must be sorted by [`start_of`].
fn secrets_in<'a>(node: &YamlNode, secrets: &'a [SourceRange]) -> &'a [SourceRange] {
    if node.text().is_none() {
        return &[];
    }
    let SourceRange { file, end_line, end_column, .. } = node.location;
    let first = secrets.partition_point(|secret| start_of(secret) < start_of(&node.location));
    let end =
        secrets.partition_point(|secret| start_of(secret) < FilePosition { file, line: end_line, column: end_column });
    secrets.get(first..end).unwrap_or_default()
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FilePosition {
    file: usize,
    line: usize,
    column: usize,
}

fn start_of(range: &SourceRange) -> FilePosition {
    FilePosition { file: range.file, line: range.line, column: range.column }
}

/// Removes the setting whose value is at a position.
fn remove(node: &mut YamlNode, at: SourceRange) {
    match &mut node.value {
        YamlValue::Text(_) => {}
        YamlValue::List(items) => items.iter_mut().for_each(|item| remove(item, at)),
        YamlValue::Map(entries) => {
            entries.retain(|(_, value)| value.location != at);
            entries.iter_mut().for_each(|(_, value)| remove(value, at));
        }
    }
}

/// Converts a value. A scalar without quotes is a boolean or a number if it is spelled like one.
pub(crate) fn to_json(node: &YamlNode) -> Value {
    match &node.value {
        _ if node.is_null() => Value::Null,
        YamlValue::Text(text) if node.is_plain || node.tag.is_some() => match &**text {
            "true" | "True" | "TRUE" => true.into(),
            "false" | "False" | "FALSE" => false.into(),
            _ => {
                let digits = text.replace('_', "");
                let float = || digits.parse::<f64>().ok().filter(|number| number.is_finite()).map(Value::from);
                digits.parse::<i64>().ok().map(Value::from).or_else(float).unwrap_or_else(|| text.as_str().into())
            }
        },
        YamlValue::Text(text) => text.as_str().into(),
        YamlValue::List(items) => items.iter().map(to_json).collect(),
        YamlValue::Map(entries) => {
            entries.iter().map(|(key, value)| (key.text().unwrap_or_default().to_owned(), to_json(value))).collect()
        }
    }
}
