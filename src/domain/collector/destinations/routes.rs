//! Finds the settings that decide where a collector sends data or secrets, so that two rendered configurations can be
//! compared.
//!
//! A *route* is something that could redirect data: a setting, a component with all its settings, or such a component
//! together with a signal that it handles. A digest identifies it. The components in [`LOCAL`] and the settings in
//! [`HARMLESS`] yield no routes, except for values with `${…}` references. Files that these rules do not understand
//! yield a single route, with the digest of their whole content.

use std::collections::BTreeMap;

use ampora_proto::config::Files;
use ampora_text::truncate_bytes;
use sha2::{Digest, Sha256};

use super::TEXT_BYTES_MAX;
use crate::address::{host_and_port, resolver};
use crate::check::{self, SourceFile};
use crate::components::normalize_type;
use crate::endpoints::settings::is_address_setting;
use crate::inventory::parses_same_in_collector;
use crate::tree::{YamlNode, YamlValue};
use crate::{bridge, synopsis};

/// The components that cannot be configured to connect to an arbitrary address, by section. Types have no underscores.
const LOCAL: [(&str, &str); 6] = [
    (
        "receivers",
        "filelog filestats fluentforward hostmetrics journald k8scluster k8sevents k8sobjects loki nop otlp otlpjsonfile \
         statsd syslog tcplog udplog windowseventlog zipkin",
    ),
    (
        "processors",
        "attributes batch cumulativetodelta deltatocumulative deltatorate filter groupbyattrs groupbytrace interval \
         k8sattributes logdedup memorylimiter metricstransform probabilisticsampler redaction resource span tailsampling \
         transform",
    ),
    ("connectors", "count exceptions failover forward roundrobin routing signaltometrics spanmetrics sum"),
    ("exporters", "debug file logging nop prometheus"),
    ("extensions", "filestorage healthcheck healthcheckv2 pprof zpages"),
    ("service", "extensions pipelines"),
];

/// The settings of the other components that redirect nothing, by section. `*` stands for any key.
const HARMLESS: [(&str, &str); 3] = [
    (
        "receivers",
        "collection_interval initial_delay metrics::*::enabled timeout config::*::scrape_interval \
         config::*::metric_relabel_configs",
    ),
    ("exporters", "compression encoding keepalive retry_on_failure sending_queue timeout"),
    ("service", "logs::level metrics::level traces::level logs::encoding logs::sampling metrics::readers::pull"),
];

/// The `spec` fields of an `OpenTelemetryCollector` resource, as an OpAMP Bridge gets it, that cannot redirect its
/// collector.
const HARMLESS_FIELDS: [&str; 3] = ["autoscaler", "replicas", "resources"];

/// The maximum number of routes. Files with more are treated as a single route.
const ROUTES_MAX: usize = 65_536;

/// The routes of some files, by their digests.
///
/// If all routes of new files are among those of the old files, the new files send nothing to a new place.
pub type Routes = BTreeMap<[u8; 32], Route>;

/// The description of a route, which may be shown. It contains no credential.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// The path of the component or setting, such as `exporters::kafka::brokers`. It is empty for whole files.
    pub setting: String,
    /// The `HOST` or `HOST:PORT` that the setting names, if any.
    pub address: Option<String>,
}

impl Route {
    fn new(keys: &[&str], address: Option<&str>) -> Self {
        let shown = |text: &str| truncate_bytes(&ampora_redact::text(text), TEXT_BYTES_MAX).to_owned();
        Self { setting: shown(&keys.join("::")), address: address.map(shown) }
    }
}

/// Returns the routes of files whose variables have been filled in. Takes time in proportion to their size.
#[must_use]
pub fn routes(files: &Files) -> Routes {
    let files_digest = || digest(files.iter().flat_map(|file| [file.name.as_bytes(), &file.body]));
    analyze(files).unwrap_or_else(|| [(files_digest(), Route::default())].into())
}

/// Returns the routes of the files, or `None` unless each file is for a collector or a bridge, and a collector
/// certainly parses it as Ampora does.
fn analyze(files: &Files) -> Option<Routes> {
    let roots: Vec<_> = files.iter().map(|file| synopsis::parse_yaml(&file.body)).collect::<Option<_>>()?;
    let mut routes = Routes::new();
    let mut sources = Vec::new();
    for (file, root) in files.iter().zip(&roots) {
        if !bridge::is_resource(root) {
            sources.push(SourceFile { name: &file.name, body: &file.body });
            // Gives up unless this file alone is a configuration for a collector.
            check::merged(&sources[sources.len() - 1..])?;
            continue;
        }
        let mut fields = root.get("spec")?.clone();
        let config = fields.get("config").cloned();
        if let YamlValue::Map(entries) = &mut fields.value {
            entries.retain(|(key, _)| key.text().is_none_or(|key| key != "config" && !HARMLESS_FIELDS.contains(&key)));
        }
        Component { section: "spec", id: &file.name, settings: &fields }.add_to(&mut routes);
        add_collector(&check::expand_paths(config?), &mut routes)?;
    }
    check::merged(&sources).map_or(Some(()), |root| add_collector(&root, &mut routes))?;
    parses_same_in_collector(&roots).then_some(routes)
}

fn add_collector(root: &YamlNode, routes: &mut Routes) -> Option<()> {
    let mut defined = BTreeMap::<_, BTreeMap<String, Vec<_>>>::new();
    for (section, content) in as_map(root)? {
        let section = section.text()?;
        for (id, settings) in as_map(content)? {
            let component = Component { section, id: id.text()?, settings };
            let definition = component.add_to(routes);
            defined
                .entry(section)
                .or_default()
                .entry(component.id.split_whitespace().collect())
                .or_default()
                .push(definition);
        }
    }
    for (name, pipeline) in root.at(&["service", "pipelines"]).map_or(&[][..], YamlNode::entries) {
        let signal = name.text()?.split('/').next()?.trim();
        for (section, list) in pipeline.entries() {
            let section = section.text()?;
            // A collector also accepts a comma-separated string in place of a list.
            let items =
                if list.text().is_some() && !list.is_null() { std::slice::from_ref(list) } else { list.items() };
            for id in items.iter().filter_map(YamlNode::text).flat_map(|text| text.split(',')) {
                let id: String = id.split_whitespace().collect();
                let sections = || [section, "connectors"].into_iter().filter_map(|name| defined.get(name));
                let mut definitions: Vec<_> =
                    sections().filter_map(|section| section.get(&id)).flatten().cloned().collect();
                if definitions.is_empty() {
                    // A local file on the host may define the component. An ID with a reference can stand for any
                    // defined component.
                    if id.contains('$') {
                        definitions.extend(sections().flat_map(BTreeMap::values).flatten().cloned());
                    }
                    // The unknown definition is a route too. Only its ID identifies it, and it has no known address.
                    definitions.push(Some((digest([&id]), None)));
                }
                for (component_digest, address) in definitions.into_iter().flatten() {
                    let route = Route::new(&["service", "pipelines", signal, section], address.as_deref());
                    routes.insert(digest([&component_digest[..], signal.as_bytes(), section.as_bytes()]), route);
                }
                (routes.len() <= ROUTES_MAX).then_some(())?;
            }
        }
    }
    Some(())
}

fn as_map(node: &YamlNode) -> Option<&[(YamlNode, YamlNode)]> {
    (matches!(node.value, YamlValue::Map(_)) || node.is_null()).then(|| node.entries())
}

/// An entry of a section.
struct Component<'a> {
    section: &'a str,
    id: &'a str,
    settings: &'a YamlNode,
}

impl Component<'_> {
    /// Adds the routes of the component and its settings. Returns the component's digest and its first address, or
    /// `None` if the component itself is not a route.
    fn add_to(&self, routes: &mut Routes) -> Option<([u8; 32], Option<String>)> {
        let (kind, name) = self.id.split_once('/').unwrap_or((self.id, ""));
        let kind = normalize_type(kind.trim());
        let is_local = words_for_section(&LOCAL, self.section).any(|local| local == kind);
        // Renaming an exporter changes nothing: only pipelines refer to it, and their routes use the digest of its
        // settings.
        let identity = digest([self.section, &kind, if self.section == "exporters" { "" } else { name.trim() }]);
        let mut relevant_digests = Vec::new();
        let mut first_address = None;
        visit_values(self.settings, &mut Vec::new(), &[0; 32], &mut |path, position, value| {
            let is_exempt = is_local || words_for_section(&HARMLESS, self.section).any(|pattern| covers(pattern, path));
            let is_remote_storage = path.last() == Some(&"storage") && !value.starts_with("file_storage");
            if !is_exempt || is_remote_storage || path.iter().chain([&value]).any(|text| has_reference(text)) {
                let address = path.last().filter(|key| is_address_setting(key)).and_then(|_| address_in(value));
                let route = Route::new(&[&[self.section, self.id], path].concat(), address.as_deref());
                first_address = first_address.take().or(address);
                let setting = digest([&identity, position, value.as_bytes()]);
                // Omit the indices in lists, so that an item inserted before a `${…}` value does not look like a new
                // route.
                routes.insert(digest([identity, digest(path), digest([value])]), route);
                relevant_digests.push(setting);
            }
        });
        if is_local || relevant_digests.is_empty() && self.section == "service" {
            return None;
        }
        relevant_digests.sort_unstable();
        let component_digest = digest([identity].iter().chain(&relevant_digests));
        routes.insert(component_digest, Route::new(&[self.section, self.id], None));
        Some((component_digest, first_address))
    }
}

/// Calls `visit` for each scalar or empty collection, with its keys and the digest of its position, which includes the
/// indices in lists. The recursion is bounded, because `yaml::read` has checked the depth.
fn visit_values<'a>(
    node: &'a YamlNode,
    path: &mut Vec<&'a str>,
    position: &[u8; 32],
    visit: &mut impl FnMut(&[&'a str], &[u8], &str),
) {
    // A key without a value can switch a feature on.
    if node.items().is_empty()
        && node.entries().is_empty()
        && (!path.is_empty() || node.text().is_some() && !node.is_null())
    {
        visit(path, position, node.text().unwrap_or_default());
    }
    for (index, item) in (0_u64..).zip(node.items()) {
        visit_values(item, path, &digest([&position[..], b"item", &index.to_le_bytes()]), visit);
    }
    for (key, value) in node.entries() {
        let key = key.text().unwrap_or_default();
        path.push(key);
        visit_values(value, path, &digest([position, key.as_bytes()]), visit);
        path.pop();
    }
}

/// Returns `true` if a text refers to a secret, or to a value from the collector's host. References to labels are
/// checked separately.
fn has_reference(text: &str) -> bool {
    text.replace("$$", "").replace("${ampora:label.", "").contains("${")
}

/// Returns the host and port in a value, and the DNS server that it names.
fn address_in(value: &str) -> Option<String> {
    let address = host_and_port(value, None)?;
    Some(resolver(value).map_or_else(|| address.clone(), |server| format!("{address}, as {server} resolves it")))
}

fn words_for_section(table: &'static [(&str, &str)], section: &str) -> impl Iterator<Item = &'static str> {
    table.iter().filter(move |(name, _)| *name == section).flat_map(|(_, words)| words.split_whitespace())
}

/// Returns `true` if a pattern matches the setting at `path`, or one above it.
fn covers(pattern: &str, path: &[&str]) -> bool {
    let mut keys = path.iter();
    pattern.split("::").all(|wanted| keys.next().is_some_and(|key| wanted == "*" || wanted == *key))
}

/// Hashes a series of values, so that no other series gives the same bytes.
fn digest(values: impl IntoIterator<Item: AsRef<[u8]>>) -> [u8; 32] {
    values.into_iter().fold(Sha256::new(), |sum, value| sum.chain_update(Sha256::digest(value))).finalize().into()
}

#[cfg(test)]
mod tests;
