//! Finds the places to which a configuration sends data: the addresses of the exporters that its pipelines use.

mod routes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_proto::config::Files;

pub use self::routes::{Route, Routes, routes};
use crate::check::{self, SourceFile};
use crate::endpoints::settings::{LOCAL_EXPORTERS, addresses};
use crate::generated::Prefix;
use crate::own_metrics::FileReaders;
use crate::references::{self, ValueKind};
use crate::topology::Topology;
use crate::tree::YamlNode;
use crate::{bridge, pipelines, synopsis, yaml};

const SIGNALS: [&str; 4] = ["logs", "metrics", "profiles", "traces"];
/// The maximum number of addresses, and of exporters without one, that are listed for a configuration.
const LISTED_MAX: usize = 256;
/// The maximum length of a listed address or exporter ID.
const TEXT_BYTES_MAX: usize = 512;

/// The places to which a configuration sends data. No text contains credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destinations {
    /// The addresses, each as `HOST:PORT`. A reference such as `${env:GATEWAY}` stays as it is written.
    pub addresses: BTreeSet<String>,
    /// The addresses of the exporters that no pipeline names. A pipeline in a local file of the host may use them.
    pub unused: BTreeSet<String>,
    /// Each address with each signal that it gets. The name of an unknown signal is empty.
    pub signals: BTreeSet<(String, &'static str)>,
    /// The IDs of the exporters that send data to an address which is missing from their settings or cannot be parsed.
    pub unknown: BTreeSet<String>,
    /// Whether there may be more: a file cannot be read, a reference stands for exporters, or a limit was reached.
    pub is_incomplete: bool,
}

/// Returns the destinations of a collector's files, or of all collectors in the files for a bridge. Files for other
/// agents have none. Takes time in proportion to the size of the files.
#[must_use]
pub fn of(files: &Files) -> Destinations {
    let mut found = Destinations::default();
    let mut sources = Vec::new();
    for file in files {
        match synopsis::parse_yaml(&file.body) {
            Some(root) if bridge::is_resource(&root) => found.add_resource(&root),
            Some(_) => sources.push(SourceFile { name: &file.name, body: &file.body }),
            None => {
                let is_yaml = file.content_type.contains("yaml");
                found.is_incomplete |= yaml::read(&file.body).map_or(is_yaml, |summary| summary.has_content);
            }
        }
    }
    if let Some(root) = check::merged(&sources) {
        found.add_collector(&root);
    }
    found
}

/// Returns an address of [`Destinations`] with the values of its labels, and without credentials; `None` if a label is
/// missing.
#[must_use]
pub fn with_labels<'a>(address: &str, label: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let mut filled = String::new();
    let mut end = 0;
    for reference in references::scan(address).filter(|reference| reference.kind == ValueKind::Label) {
        filled += &address[end..reference.range.start];
        filled += label(reference.name).or(reference.default)?;
        end = reference.range.end;
    }
    filled += &address[end..];
    Some(ampora_redact::text(&filled).into_owned())
}

/// A summary of how one collector exports data and its own metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outlets {
    /// The first address of each exporter, by its ID and the name of the signal.
    exporters: BTreeMap<String, BTreeMap<&'static str, Arc<str>>>,
    /// The readers of the collector's own metrics.
    pub readers: FileReaders,
    /// The pipelines that lead to the exporters.
    pub topology: Topology,
    /// The prefix that identifies the components which Ampora may have added to the files.
    pub generated: Prefix,
}

impl Outlets {
    /// Returns the `HOST:PORT` to which an exporter sends a signal, if its settings name one. It has no credentials.
    #[must_use]
    pub fn destination(&self, exporter: &str, signal: &str) -> Option<&Arc<str>> {
        self.exporters.get(exporter)?.get(signal)
    }
}

/// Returns the outlets of a collector's files. Takes time in proportion to their size.
#[must_use]
pub fn outlets(files: &Files) -> Outlets {
    let Some(root) = merge_readable_files(files) else { return Outlets::default() };
    let readers = FileReaders::of(&root);
    let topology = Topology::of(&root);
    let mut outlets = Outlets { exporters: BTreeMap::new(), readers, topology, generated: Prefix::of(&root) };
    for (id, signal) in Destinations::default().used_exporters(&root).into_iter().take(LISTED_MAX) {
        if let Some(address) = first_address(&root, &id, signal) {
            outlets.exporters.entry(id).or_default().insert(signal, address);
        }
    }
    outlets
}

/// Merges the files that a collector can read.
pub(crate) fn merge_readable_files(files: &Files) -> Option<YamlNode> {
    let readable = files.iter().filter(|file| synopsis::parse_yaml(&file.body).is_some());
    check::merged(&Vec::from_iter(readable.map(|file| SourceFile { name: &file.name, body: &file.body })))
}

/// Returns the first address to which an exporter sends a signal, without credentials.
pub(crate) fn first_address(root: &YamlNode, id: &str, signal: &str) -> Option<Arc<str>> {
    let kind = id.split('/').next().filter(|kind| !LOCAL_EXPORTERS.contains(kind))?;
    let first = addresses(kind, pipelines::settings(root, "exporters", id)?, signal).into_iter().flatten().next();
    first.filter(|address| address.len() <= TEXT_BYTES_MAX).map(|address| ampora_redact::text(&address).into())
}

impl Destinations {
    /// Returns the addresses that may begin to get data if these destinations replace the `old` ones.
    #[must_use]
    pub fn added_since(&self, old: &Self) -> BTreeSet<String> {
        let defined = self.unused.difference(&old.unused);
        self.addresses.iter().chain(defined).filter(|address| !old.addresses.contains(*address)).cloned().collect()
    }

    fn add_resource(&mut self, root: &YamlNode) {
        let Some(config) = root.at(&["spec", "config"]) else { return };
        // Older resources hold the configuration as text.
        match config.text().map(|text| synopsis::parse_yaml(text.as_bytes())) {
            None => self.add_collector(config),
            Some(Some(config)) => self.add_collector(&config),
            Some(None) => self.is_incomplete = true,
        }
    }

    fn add_collector(&mut self, root: &YamlNode) {
        let [exporters, connectors] = ["exporters", "connectors"].map(|section| components(root, section));
        let used = self.used_exporters(root);
        let used_ids: BTreeSet<_> = used.iter().map(|(id, _)| id).collect();
        for (id, settings) in &exporters {
            let kind = id.split('/').next().unwrap_or_default();
            if !used_ids.contains(id) && !LOCAL_EXPORTERS.contains(&kind) {
                for address in SIGNALS.iter().flat_map(|signal| addresses(kind, settings, signal)).flatten() {
                    self.is_incomplete |= !insert(&mut self.unused, &address);
                }
            }
        }
        for (id, signal) in used {
            let kind = id.split('/').next().unwrap_or_default();
            if LOCAL_EXPORTERS.contains(&kind) || connectors.contains_key(&id) {
                continue;
            }
            let addresses = exporters.get(&id).map(|settings| addresses(kind, settings, signal)).unwrap_or_default();
            if addresses.is_empty() || addresses.contains(&None) {
                self.is_incomplete |= !insert(&mut self.unknown, &id);
            }
            for address in addresses.iter().flatten() {
                self.is_incomplete |= !insert(&mut self.addresses, address);
                if !self.is_incomplete {
                    self.signals.insert((ampora_redact::text(address).into_owned(), signal));
                }
            }
        }
    }

    /// Returns the IDs of the exporters in pipelines, each with the signals that it gets.
    fn used_exporters(&mut self, root: &YamlNode) -> BTreeSet<(String, &'static str)> {
        let is_reference = |node: &YamlNode| node.text().is_some_and(|text| text.contains('$'));
        let mut used = BTreeSet::new();
        let pipelines = root.at(&["service", "pipelines"]);
        self.is_incomplete |= root.get("service").into_iter().chain(pipelines).any(is_reference);
        for (name, pipeline) in pipelines.map_or(&[][..], YamlNode::entries) {
            let name = name.text().unwrap_or_default().trim_start();
            let signal = SIGNALS.into_iter().find(|signal| name.starts_with(signal));
            let list = pipeline.get("exporters").unwrap_or(pipeline);
            self.is_incomplete |= is_reference(list) || list.items().iter().any(is_reference);
            let ids = list.items().iter().filter(|id| !is_reference(id)).filter_map(component_id);
            used.extend(ids.map(|id| (id, signal.unwrap_or_default())));
        }
        used
    }
}

/// Returns the settings of the components in a section, by their IDs.
fn components<'a>(root: &'a YamlNode, section: &str) -> BTreeMap<String, &'a YamlNode> {
    let entries = root.get(section).map_or(&[][..], YamlNode::entries).iter();
    entries.filter_map(|(id, settings)| Some((component_id(id)?, settings))).collect()
}

/// Returns the ID of a component. Collectors ignore whitespace around its parts.
fn component_id(node: &YamlNode) -> Option<String> {
    Some(node.text()?.split_whitespace().collect())
}

/// Adds a text without its secrets. Returns `false` if the set is full or the text is too long.
fn insert(set: &mut BTreeSet<String>, text: &str) -> bool {
    let has_room = set.len() < LISTED_MAX && text.len() <= TEXT_BYTES_MAX;
    set.extend(has_room.then(|| ampora_redact::text(text).into_owned()));
    has_room
}
