//! Writes a first configuration from the sources, processors and destinations in `library.yaml`, or a part that adds
//! such processors to existing pipelines.
//!
//! These *starter parts* are [merged](crate::parts) like the *parts* (fragments of configuration) of a group. The
//! result is an ordinary file that does not depend on the library, so the library may change with every version.

mod placement;
#[cfg(test)]
mod tests;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::flow::Signal;
use ampora_api_types::starters::{Starter, StarterChoice, StarterField, StarterFile, Starters};
use ampora_proto::config::{File, Files};
use serde::Deserialize;

pub use self::placement::Placement;
use self::values::Values;
use crate::parts::{self, Part};
use crate::template::Place;

static LIBRARY: LazyLock<Library> =
    LazyLock::new(|| yaml_serde::from_str(include_str!("library.yaml")).expect("a test parses the library"));

#[derive(Deserialize)]
struct Library {
    /// The YAML that every file has.
    base: String,
    /// Lines that several texts have, by name.
    fragments: BTreeMap<String, String>,
    sources: Vec<Entry>,
    processors: Vec<Entry>,
    destinations: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    #[serde(flatten)]
    starter: Starter,
    /// The ID of the receiver or exporter. A source without signals only enriches data, for example with Kubernetes
    /// attributes. For such a source, this is the ID of a processor that every pipeline gets. For a starter
    /// processor, it is the type.
    component: String,
    /// The processors that only the pipelines of this source or destination get.
    #[serde(default)]
    processors: Vec<String>,
    /// The way in which a load balancer routes each signal. Each key needs an exporter of its own.
    #[serde(default)]
    routing_keys: BTreeMap<Signal, String>,
    purpose: Option<Purpose>,
    /// Strings of OTTL for further placeholders.
    #[serde(default)]
    constants: BTreeMap<String, String>,
    yaml: Vec<String>,
}

impl Entry {
    /// Returns the ID of the destination's exporter for a signal.
    fn exporter(&self, signal: Signal) -> String {
        self.routing_keys.get(&signal).map_or_else(|| self.component.clone(), |key| format!("{}/{key}", self.component))
    }
}

/// An effect of a processor that its rollout has to declare.
#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Purpose {
    Drop,
    Mask,
}

/// The reason why no configuration can be written for a choice. It never repeats the value of a field, which may be a
/// secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StarterError {
    /// The library has no part of this name.
    #[error("there is no {role} {name:?}: use one of {known}")]
    UnknownPart {
        /// The word `source`, `processor` or `destination`.
        role: &'static str,
        /// The given name.
        name: String,
        /// The names that exist.
        known: String,
    },
    /// No source yields data.
    #[error("choose a source that yields data")]
    NoSource,
    /// No destination takes any signal of this source.
    #[error("no chosen destination takes the {1} of {0}: add one that does")]
    NoDestination(String, Signal),
    /// No source yields any signal of this destination.
    #[error("the destination {0} takes only {1}, which no chosen source yields")]
    UnusedDestination(String, Signal),
    /// No pipeline has any signal of this processor.
    #[error("no pipeline exports the data that {0} processes")]
    UnusedProcessor(String),
    /// The choice for a group has sources or destinations, or no processor.
    #[error("a part for a group has only processors, and at least one")]
    NoPart,
    /// A value belongs to no field of the chosen parts.
    #[error("no chosen starter has the field {0:?}")]
    UnknownField(String),
    /// The value of a field is missing or malformed. Holds the key of the field, and a description of what it expects.
    #[error("the field {0} needs {1}")]
    InvalidValue(String, String),
    /// The parts cannot be merged.
    #[error(transparent)]
    Merge(#[from] parts::MergeError),
}

/// Returns all starter parts.
#[must_use]
pub fn all() -> Starters {
    let starters = |entries: &[Entry]| entries.iter().map(|entry| entry.starter.clone()).collect();
    Starters {
        sources: starters(&LIBRARY.sources),
        processors: starters(&LIBRARY.processors),
        destinations: starters(&LIBRARY.destinations),
    }
}

/// Returns the fields of the chosen parts, each with its key in the values of a choice.
///
/// # Errors
/// Fails if a part is unknown, or if the sources and destinations do not fit together.
pub fn fields(choice: &StarterChoice) -> Result<Vec<(String, &'static StarterField)>, StarterError> {
    let chosen = Chosen::of(choice)?;
    Ok(chosen.entries().flat_map(|entry| values::fields(&entry.starter)).collect())
}

/// Writes the configuration for a choice without a group.
///
/// # Errors
/// Fails like [`fields`], or if a value is unknown, missing or malformed.
pub fn combine(choice: &StarterChoice) -> Result<StarterFile, StarterError> {
    let chosen = Chosen::of(choice)?;
    let (pipelines, placement) = chosen.pipelines();
    chosen.write(&choice.values, vec![LIBRARY.base.clone(), pipelines], &placement)
}

/// Writes the part that adds processors to existing pipelines.
///
/// # Errors
/// Fails like [`combine`], or if no pipeline has a signal of one of the processors.
pub fn part(
    processors: &[String],
    values: &BTreeMap<String, String>,
    placement: &Placement,
) -> Result<StarterFile, StarterError> {
    let processors = find("processor", &LIBRARY.processors, processors)?;
    Chosen { sources: Vec::new(), processors, destinations: Vec::new() }.write(values, Vec::new(), placement)
}

/// Parts that fit together, in the order of the library.
struct Chosen {
    sources: Vec<&'static Entry>,
    processors: Vec<&'static Entry>,
    destinations: Vec<&'static Entry>,
}

impl Chosen {
    fn of(choice: &StarterChoice) -> Result<Self, StarterError> {
        let sources = find("source", &LIBRARY.sources, &choice.sources)?;
        let processors = find("processor", &LIBRARY.processors, &choice.processors)?;
        let destinations = find("destination", &LIBRARY.destinations, &choice.destinations)?;
        if choice.group.is_some() {
            let is_part = sources.is_empty() && destinations.is_empty() && !processors.is_empty();
            return if is_part { Ok(Self { sources, processors, destinations }) } else { Err(StarterError::NoPart) };
        }
        if sources.iter().all(|source| source.starter.signals.is_empty()) {
            Err(StarterError::NoSource)
        } else if let Some((name, signal)) = unconnected(&sources, &destinations) {
            Err(StarterError::NoDestination(name, signal))
        } else if let Some((name, signal)) = unconnected(&destinations, &sources) {
            Err(StarterError::UnusedDestination(name, signal))
        } else {
            Ok(Self { sources, processors, destinations })
        }
    }

    fn entries(&self) -> impl Iterator<Item = &'static Entry> {
        self.sources.iter().chain(&self.processors).chain(&self.destinations).copied()
    }

    /// Merges `texts` with those of the chosen parts.
    fn write(
        &self,
        given: &BTreeMap<String, String>,
        mut texts: Vec<String>,
        placement: &Placement,
    ) -> Result<StarterFile, StarterError> {
        let keys: BTreeSet<_> =
            self.entries().flat_map(|entry| values::fields(&entry.starter)).map(|(key, _)| key).collect();
        if let Some(unknown) = given.keys().find(|key| !keys.contains(*key)) {
            return Err(StarterError::UnknownField(unknown.clone()));
        }
        let mut secrets = BTreeMap::new();
        for entry in &self.sources {
            let values = Values::of(entry, &entry.component, given)?;
            texts.extend(entry.yaml.iter().map(|text| values.fill(text)));
        }
        for entry in &self.destinations {
            let signals = self.sources.iter().flat_map(|source| &source.starter.signals);
            for id in BTreeSet::from_iter(signals.map(|signal| entry.exporter(*signal))) {
                let values = Values::of(entry, &id, given)?;
                texts.extend(entry.yaml.iter().map(|text| values.fill(text)));
                secrets.extend(values.secret);
            }
        }
        let mut placed = Vec::new();
        let mut added = "processors:\n".to_owned();
        for entry @ Entry { starter, component, .. } in self.processors.iter().copied() {
            let id = placement.free_id(component, &starter.name);
            let values = Values::of(entry, &id, given)?;
            if !placement.has_any(&starter.signals) {
                return Err(StarterError::UnusedProcessor(starter.name.clone()));
            }
            added.extend(entry.yaml.iter().map(|text| values.fill(text.trim_start_matches("processors:\n"))));
            placed.push((id, starter.signals.as_slice()));
        }
        texts.extend(placement.service_section(&placed).map(|service| added + &service));
        let body = if let [part] = &texts[..] { part.clone() } else { merge_with_comments(&texts)? };
        let with_purpose = |purpose| self.processors.iter().filter(move |entry| entry.purpose == Some(purpose));
        let drops: BTreeSet<_> = with_purpose(Purpose::Drop).flat_map(|entry| entry.starter.signals.clone()).collect();
        let kept_percent = given.get("sample-traces.percent").and_then(|text| text.trim().parse::<u32>().ok());
        Ok(StarterFile {
            body: self.title() + &body,
            secrets,
            one_way: with_purpose(Purpose::Mask).next().is_some(),
            drops: drops.into_iter().collect(),
            expected_drop: ExpectedDrop { traces: kept_percent.map(|kept| 100 - kept), ..ExpectedDrop::default() },
            notes: Vec::new(),
        })
    }

    fn title(&self) -> String {
        let mut title = String::new();
        for (role, entries) in
            [("Sources", &self.sources), ("Processors", &self.processors), ("Destinations", &self.destinations)]
        {
            let names: Vec<_> = entries.iter().map(|entry| &*entry.starter.name).collect();
            if !names.is_empty() {
                title += &format!("# {role}: {}\n", names.join(", "));
            }
        }
        title
    }

    /// Returns a part with one pipeline for each signal of a source that a destination takes, and those pipelines.
    fn pipelines(&self) -> (String, Placement) {
        let shared =
            self.sources.iter().filter(|source| source.starter.signals.is_empty()).map(|source| &source.component);
        let mut text = "service:\n  pipelines:\n".to_owned();
        let mut placement = Placement::default();
        for Entry { starter, component, processors, .. } in &self.sources {
            for signal in &starter.signals {
                let accepting =
                    self.destinations.iter().filter(|destination| destination.starter.signals.contains(signal));
                let of_destinations = accepting.clone().flat_map(|destination| &destination.processors);
                let processors: String = processors
                    .iter()
                    .chain(shared.clone())
                    .chain(of_destinations)
                    .map(|id| format!(", {id}"))
                    .collect();
                let exporters =
                    accepting.map(|destination| destination.exporter(*signal)).collect::<Vec<_>>().join(", ");
                if !exporters.is_empty() {
                    let id = format!("{signal}/{}", starter.name);
                    let lists = format!("receivers: [{component}], processors: [memory_limiter{processors}]");
                    text += &format!("    {id}: {{{lists}, exporters: [{exporters}]}}\n");
                    placement.pipelines.insert(id);
                }
            }
        }
        (text, placement)
    }
}

fn find(role: &'static str, entries: &'static [Entry], names: &[String]) -> Result<Vec<&'static Entry>, StarterError> {
    let known: Vec<_> = entries.iter().map(|entry| &*entry.starter.name).collect();
    match names.iter().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(StarterError::UnknownPart { role, name: name.clone(), known: known.join(", ") }),
        None => Ok(entries.iter().filter(|entry| names.contains(&entry.starter.name)).collect()),
    }
}

/// Returns the name and a signal of the first entry that has signals, but none in common with any of `others`.
fn unconnected(entries: &[&Entry], others: &[&Entry]) -> Option<(String, Signal)> {
    let is_shared = |signal| others.iter().any(|other| other.starter.signals.contains(signal));
    let mut starters =
        entries.iter().map(|entry| &entry.starter).filter(|starter| !starter.signals.iter().any(is_shared));
    starters.find_map(|starter| Some((starter.name.clone(), *starter.signals.first()?)))
}

/// Merges texts, and puts back the comments that stand directly above the origin of each line.
fn merge_with_comments(texts: &[String]) -> Result<String, parts::MergeError> {
    let files = |text: &String| {
        let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: text.clone().into() };
        Files::new(vec![file]).map_err(|_| parts::MergeError::TooLarge)
    };
    // Each text is also used as the name of its part, so that `Origin::source` contains the text with its comments.
    let all = texts.iter().map(|text| Ok((&**text, files(text)?))).collect::<Result<Vec<_>, parts::MergeError>>()?;
    let Some(((base, base_files), rest)) = all.split_first() else { return Ok(String::new()) };
    let part = |(name, files)| Part { name, files, overrides: false };
    let merged = parts::merge(
        base,
        base_files,
        &rest.iter().map(|named_files| part((named_files.0, &named_files.1))).collect::<Vec<_>>(),
    )?;
    let plain: String = merged.files.iter().map(|file| String::from_utf8_lossy(&file.body)).collect();
    let mut text = String::new();
    let mut seen = BTreeSet::new();
    for (line, number) in plain.lines().zip(1..) {
        let origin = merged.origin(&Place { file: String::new(), line: number });
        let indentation = &line[..line.len() - line.trim_start().len()];
        if indentation.is_empty() {
            text.push('\n');
        }
        if seen.insert((origin.source.clone(), origin.line)) {
            let above: Vec<_> = origin.source.lines().take(origin.line - 1).map(str::trim_start).collect();
            let start = above.iter().rposition(|line| !line.starts_with('#')).map_or(0, |last| last + 1);
            text.extend(above[start..].iter().map(|comment| format!("{indentation}{comment}\n")));
        }
        text.extend([line, "\n"]);
    }
    Ok(text)
}
