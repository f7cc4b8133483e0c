//! Finds the components that hold a secret, and the settings that decide where they send it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_proto::config::Files;

use super::connections::{Connections, HostProblem};
use super::forms::Form;
use crate::check::{self, walk};
use crate::references::{self, ValueKind};
use crate::template::Place;
use crate::tree::{SourceRange, YamlNode};
use crate::{bridge, files, own_metrics};

/// Maximum number of pairs of a secret and a component that holds it.
const USES_MAX: usize = 4096;

/// A secret in one component.
#[derive(Clone, Debug)]
pub struct SecretUse {
    /// The name of the secret.
    pub secret: String,
    /// The line of the reference. It is in an extension if the component authenticates with one.
    pub place: Place,
    /// The path of the component, such as `exporters::otlp/vendor` or `service::telemetry`.
    pub component: String,
    /// The line on which the secret becomes a label of the agent. That is never allowed, because labels are stored as
    /// agents report them.
    pub as_label: Option<Place>,
    /// The forms that the settings with the reference demand, each with its first line.
    pub forms: BTreeMap<Form, Place>,
    connections: Arc<Connections>,
}

/// A use of a secret that its `hosts` do not allow.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{component} holds the secret {secret}, but {problem}")]
pub struct HostError {
    /// The name of the secret.
    pub secret: String,
    /// The path of the component.
    pub component: String,
    /// The line of the setting at fault, or of the component if it lacks one.
    pub place: Place,
    pub problem: HostProblem,
}

/// The components that hold secrets cannot be determined, so the restrictions of the secrets cannot be verified.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct Untraceable {
    /// The line at which the search ended.
    pub place: Place,
    cause: UntraceableReason,
}

/// The reason why secrets cannot be traced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum UntraceableReason {
    #[error("the file cannot be read as YAML")]
    NotYaml,
    #[error("this setting is also written in another way, and either may win")]
    SecondSpelling,
    #[error("the components hold more than {USES_MAX} secrets")]
    TooManyUses,
}

impl SecretUse {
    /// Checks that the component connects only to `hosts`, and with verified TLS. A host without a port allows every
    /// port. An empty list allows everything.
    ///
    /// # Errors
    /// Returns the first setting that could take the secret elsewhere.
    pub fn check_hosts(&self, hosts: &[impl AsRef<str>]) -> Result<(), HostError> {
        if hosts.is_empty() {
            return Ok(());
        }
        let Some((place, problem)) = self.connections.problem(hosts) else {
            return Ok(());
        };
        Err(HostError { secret: self.secret.clone(), component: self.component.clone(), place, problem })
    }

    /// Returns the key and the line of each label in the component's endpoints and proxies.
    #[must_use]
    pub fn endpoint_labels(&self) -> &[(String, Place)] {
        &self.connections.labels
    }
}

/// Returns each secret with each component that holds it, also through an extension that the component authenticates
/// with. The files are those of a template whose variables have been filled in.
///
/// # Errors
/// Fails if the files use secrets but a file cannot be read as YAML, if a setting is written in two ways, or if there
/// are too many uses.
pub fn uses(files: &Files) -> Result<Vec<SecretUse>, Untraceable> {
    if !crate::template::references(files).iter().any(|reference| reference.kind == ValueKind::Secret) {
        return Ok(Vec::new());
    }
    let names: Vec<_> = files.iter().map(|file| &file.name).collect();
    let place = |at: SourceRange| Place { file: names[at.file].clone(), line: at.line };
    // A supervisor tries to read every file as YAML, whatever the content type.
    let read = |(index, file)| files::written_tree(file, index).map_err(|line| SourceRange::point(index, line, 1));
    let roots: Result<Vec<_>, _> = files.iter().enumerate().map(read).collect();
    let untraceable = |at, cause| Untraceable { place: place(at), cause };
    let roots = roots.map_err(|at| untraceable(at, UntraceableReason::NotYaml))?;
    if let Some(at) = second_spelling(&roots) {
        return Err(untraceable(at, UntraceableReason::SecondSpelling));
    }
    let mut collectors = Vec::new();
    let mut trees = Vec::new();
    for (file, root) in files.iter().zip(roots) {
        let root = check::expand_paths(root);
        if bridge::is_resource(&root) { collectors.push(root) } else { trees.push((&*file.name, root)) }
    }
    let mut merged = check::merge_trees(trees);
    if let Some(readers) = merged.list_at_mut(&own_metrics::READERS_PATH) {
        // `service::telemetry` counts as one component, but the readers that Ampora adds get no secret of the others.
        readers.retain(|reader| !own_metrics::may_be_added(reader) || !secrets(reader, |_| true).is_empty());
    }
    collectors.push(merged);
    let mut uses = Vec::new();
    for root in &collectors {
        let mut components = components(root);
        if bridge::is_resource(root) {
            // The other fields of a resource are not components: the operator decides what becomes of them.
            components.retain(|component| (component.section, &*component.id) != ("spec", "config"));
            components.iter_mut().for_each(|component| component.section = "resource");
            components.extend(root.at(&["spec", "config"]).into_iter().flat_map(self::components));
        }
        add_uses(&components, &place, &mut uses).map_err(|at| untraceable(at, UntraceableReason::TooManyUses))?;
    }
    Ok(uses)
}

/// Finds a setting that is written once with `::` and once in another way. Either may win in a collector.
pub(crate) fn second_spelling(roots: &[YamlNode]) -> Option<SourceRange> {
    let mut spellings = BTreeMap::<Vec<&str>, BTreeMap<Vec<&str>, SourceRange>>::new();
    for root in roots {
        walk(root, &mut Vec::new(), &mut |path, node| {
            if node.entries().is_empty() && !path.is_empty() {
                let setting = path.iter().flat_map(|key| key.split("::")).collect();
                spellings.entry(setting).or_default().insert(path.to_vec(), node.location);
            }
        });
    }
    spellings.iter().find_map(|(setting, own)| {
        let enclosing = (1..=setting.len()).filter_map(|length| spellings.get(&setting[..length]));
        let others: Vec<_> = enclosing.flat_map(BTreeMap::keys).collect();
        own.iter().find(|(path, _)| others.iter().any(|other| !path.starts_with(other))).map(|(_, at)| *at)
    })
}

/// An entry of a section, or a whole section that is not a map.
pub(super) struct Component<'a> {
    pub(super) section: &'a str,
    pub(super) id: String,
    pub(super) location: SourceRange,
    pub(super) settings: &'a YamlNode,
}

fn components(root: &YamlNode) -> Vec<Component<'_>> {
    let mut found = Vec::new();
    for (key, content) in root.entries() {
        let section = key.text().unwrap_or_default();
        let component = |id, key: &YamlNode, settings| Component { section, id, location: key.location, settings };
        if content.entries().is_empty() {
            found.push(component(String::new(), key, content));
        }
        found.extend(content.entries().iter().map(|(key, settings)| component(id(key), key, settings)));
    }
    found
}

fn id(node: &YamlNode) -> String {
    node.text().unwrap_or_default().split_whitespace().collect()
}

/// Adds the uses of secrets in one collector. Returns the position at which there are too many.
fn add_uses(
    components: &[Component<'_>],
    place: &impl Fn(SourceRange) -> Place,
    uses: &mut Vec<SecretUse>,
) -> Result<(), SourceRange> {
    // The components that authenticate with each extension. Those under `None` may use any extension.
    let mut extension_users = BTreeMap::<Option<String>, Vec<usize>>::new();
    for (index, component) in components.iter().enumerate() {
        authenticators(component).into_iter().for_each(|id| extension_users.entry(id).or_default().push(index));
    }
    let mut connections = BTreeMap::new();
    for (index, component) in components.iter().enumerate() {
        let secrets = secrets(component.settings, |_| true);
        let labels = self::secrets(component.settings, |path| becomes_label(component, path));
        let forms = forms(component.settings);
        let mut pending = Vec::from_iter((!secrets.is_empty()).then_some(index));
        let mut holders = BTreeSet::new();
        while let Some(index) = pending.pop() {
            if !holders.insert(index) {
                continue;
            } else if uses.len() + secrets.len() > USES_MAX {
                return Err(component.location);
            }
            let holder = &components[index];
            if holder.section == "extensions" {
                let ids = [Some(holder.id.clone()), None];
                pending.extend(ids.iter().filter_map(|id| extension_users.get(id)).flatten());
            }
            let connections = connections.entry(index).or_insert_with(|| Arc::new(Connections::of(holder, place)));
            uses.extend(secrets.iter().map(|(secret, at)| SecretUse {
                secret: (*secret).to_owned(),
                place: place(*at),
                component: format!("{}::{}", holder.section, holder.id).trim_end_matches(':').to_owned(),
                as_label: labels.get(secret).copied().map(place),
                forms: forms.get(secret).into_iter().flatten().map(|(form, at)| (*form, place(*at))).collect(),
                connections: Arc::clone(connections),
            }));
        }
    }
    Ok(())
}

/// Returns the secrets in the settings whose paths are wanted, each with its first position.
fn secrets(settings: &YamlNode, is_wanted: impl Fn(&[&str]) -> bool) -> BTreeMap<&str, SourceRange> {
    let mut found = BTreeMap::new();
    walk(settings, &mut Vec::new(), &mut |path, node| {
        let references = references::scan(node.text().unwrap_or_default());
        for secret in references.filter(|reference| reference.kind == ValueKind::Secret && is_wanted(path)) {
            found.entry(secret.name).or_insert(node.location);
        }
    });
    found
}

/// Returns the forms that settings demand of each secret, with the first position of each.
fn forms(settings: &YamlNode) -> BTreeMap<&str, BTreeMap<Form, SourceRange>> {
    let mut found = BTreeMap::<_, BTreeMap<_, _>>::new();
    walk(settings, &mut Vec::new(), &mut |path, node| {
        let text = node.text().unwrap_or_default();
        let mut form = None;
        for secret in references::scan(text).filter(|reference| reference.kind == ValueKind::Secret) {
            let is_whole = || text.trim().rfind("${") == Some(0) && text.trim().ends_with('}');
            let form = *form.get_or_insert_with(|| Form::at(path, is_whole()));
            found.entry(secret.name).or_default().entry(form).or_insert(node.location);
        }
    });
    found
}

/// Returns whether a collector reports the setting at `path` in its description.
fn becomes_label(component: &Component<'_>, path: &[&str]) -> bool {
    let keys = [component.section, &component.id].into_iter().chain(path.iter().copied());
    let keys: Vec<_> = keys.flat_map(|key| key.split("::")).collect();
    matches!(keys[..], ["service", "telemetry", "resource", ..] | ["extensions", _, "agent_description", ..])
}

/// Returns the IDs of the extensions with which a component may authenticate; `None` stands for one that is not
/// written out.
fn authenticators(component: &Component<'_>) -> BTreeSet<Option<String>> {
    /// The keys whose value is, or holds, the ID of an authenticator.
    const KEYS: [&str; 3] = ["additional_auth", "auth", "authenticator"];
    /// The keys of the maps that can hold `auth`.
    const PARENTS: [&str; 6] = ["egress", "grpc", "http", "otlp", "protocol", "protocols"];
    let mut found = BTreeSet::new();
    walk(component.settings, &mut Vec::new(), &mut |path, node| {
        let key = path.last().and_then(|key| key.rsplit("::").next());
        let text = node.text().unwrap_or_default();
        let may_name_authenticator = key.is_none_or(|key| KEYS.contains(&key) || PARENTS.contains(&key));
        let is_hidden = text.contains("${") && (may_name_authenticator || text.contains("authenticator"));
        if is_hidden || is_encoded(node) {
            found.insert(None);
        } else if key.is_some_and(|key| KEYS.contains(&key)) {
            found.insert(Some(id(node)));
        }
    });
    found
}

/// Returns whether a scalar, or a key of a map, is written in Base64.
pub(crate) fn is_encoded(node: &YamlNode) -> bool {
    node.entries().iter().map(|(key, _)| key).chain([node]).any(|node| node.tag == Some("binary"))
}
