//! Writes a first configuration from the sources and destinations in `library.yaml`.
//!
//! These *starter parts* are [merged](crate::parts) like the *parts* (fragments of configuration) of a group. The
//! result is an ordinary file that does not depend on the library, so the library may change with every version.

#[cfg(test)]
mod tests;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use ampora_api_types::flow::Signal;
use ampora_api_types::starters::{Starter, StarterChoice, StarterField, StarterFile, Starters};
use ampora_proto::config::{File, Files};
use serde::Deserialize;

use self::values::Values;
use crate::parts::{self, Part};
use crate::template::Place;

static LIBRARY: LazyLock<Library> =
    LazyLock::new(|| yaml_serde::from_str(include_str!("library.yaml")).expect("a test parses the library"));

#[derive(Deserialize)]
struct Library {
    /// The YAML that every file has.
    base: String,
    sources: Vec<Entry>,
    destinations: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    #[serde(flatten)]
    starter: Starter,
    /// The ID of the receiver or exporter. A source without signals only enriches data, for example with Kubernetes
    /// attributes. For such a source, this is the ID of a processor that every pipeline gets.
    component: String,
    /// The processors that only the pipelines of this source get.
    #[serde(default)]
    processors: Vec<String>,
    yaml: Vec<String>,
}

/// The reason why no configuration can be written for a choice. It never repeats the value of a field, which may be a
/// secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StarterError {
    /// The library has no part of this name.
    #[error("there is no {role} {name:?}: use one of {known}")]
    UnknownPart {
        /// The word `source` or `destination`.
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
    /// A value belongs to no field of the chosen parts.
    #[error("no chosen source or destination has the field {0:?}")]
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
    Starters { sources: starters(&LIBRARY.sources), destinations: starters(&LIBRARY.destinations) }
}

/// Returns the fields of the chosen parts, each with its key in the values of a choice.
///
/// # Errors
/// Fails if a part is unknown, or if the sources and destinations do not fit together.
pub fn fields(choice: &StarterChoice) -> Result<Vec<(String, &'static StarterField)>, StarterError> {
    let chosen = Chosen::of(choice)?;
    Ok(chosen.entries().flat_map(|entry| values::fields(&entry.starter)).collect())
}

/// Writes the file for a choice.
///
/// # Errors
/// Fails like [`fields`], or if a value is unknown, missing or malformed.
pub fn combine(choice: &StarterChoice) -> Result<StarterFile, StarterError> {
    let chosen = Chosen::of(choice)?;
    let fields = fields(choice)?;
    if let Some(unknown) = choice.values.keys().find(|given| fields.iter().all(|(key, _)| key != *given)) {
        return Err(StarterError::UnknownField(unknown.clone()));
    }
    let mut texts = vec![LIBRARY.base.clone()];
    let mut secrets = BTreeMap::new();
    for entry in chosen.entries() {
        let values = Values::of(entry, &choice.values)?;
        texts.extend(entry.yaml.iter().map(|text| values.fill(text)));
        secrets.extend(values.secret);
    }
    texts.push(chosen.pipelines());
    let names = |entries: &[&Entry]| entries.iter().map(|entry| &*entry.starter.name).collect::<Vec<_>>().join(", ");
    let sources = names(&chosen.sources);
    let destinations = names(&chosen.destinations);
    let title = format!("# Sources: {sources}\n# Destinations: {destinations}\n");
    Ok(StarterFile { body: title + &merge_with_comments(&texts)?, secrets })
}

/// Parts that fit together, in the order of the library.
struct Chosen {
    sources: Vec<&'static Entry>,
    destinations: Vec<&'static Entry>,
}

impl Chosen {
    fn of(choice: &StarterChoice) -> Result<Self, StarterError> {
        let sources = find("source", &LIBRARY.sources, &choice.sources)?;
        let destinations = find("destination", &LIBRARY.destinations, &choice.destinations)?;
        if sources.iter().all(|source| source.starter.signals.is_empty()) {
            Err(StarterError::NoSource)
        } else if let Some((name, signal)) = unconnected(&sources, &destinations) {
            Err(StarterError::NoDestination(name, signal))
        } else if let Some((name, signal)) = unconnected(&destinations, &sources) {
            Err(StarterError::UnusedDestination(name, signal))
        } else {
            Ok(Self { sources, destinations })
        }
    }

    fn entries(&self) -> impl Iterator<Item = &'static Entry> {
        self.sources.iter().chain(&self.destinations).copied()
    }

    /// Returns a part with one pipeline for each signal of a source that a destination takes.
    fn pipelines(&self) -> String {
        let shared =
            self.sources.iter().filter(|source| source.starter.signals.is_empty()).map(|source| &source.component);
        let mut text = "service:\n  pipelines:\n".to_owned();
        for Entry { starter, component, processors, .. } in &self.sources {
            let processors: String = processors.iter().chain(shared.clone()).map(|id| format!(", {id}")).collect();
            for signal in &starter.signals {
                let accepting =
                    self.destinations.iter().filter(|destination| destination.starter.signals.contains(signal));
                let exporters = accepting.map(|destination| &*destination.component).collect::<Vec<_>>().join(", ");
                if !exporters.is_empty() {
                    let lists = format!("receivers: [{component}], processors: [memory_limiter{processors}]");
                    text += &format!("    {signal}/{}: {{{lists}, exporters: [{exporters}]}}\n", starter.name);
                }
            }
        }
        text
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
