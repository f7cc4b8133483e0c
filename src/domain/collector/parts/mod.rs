//! Merges a configuration and its parts into one file. `docs/guides/configurations.md` has the rules.
//!
//! References are ordinary text here. Nodes merge the files themselves, so the result for given inputs and
//! [rules](ampora_fleet::records::FileRules) must never change.

mod combine;
mod ids;
mod judge;
mod remove;
#[cfg(test)]
mod rules_tests;
#[cfg(test)]
mod tests;
mod write;

use std::fmt;
use std::sync::Arc;

use ampora_proto::config::{BODY_BYTES_MAX, File, Files};

pub use self::judge::Located;
use self::judge::RemarkKind;
use crate::generated::{self, AddedReaders, Generated};
use crate::own_metrics::READERS_PATH;
use crate::template::Place;
use crate::tree::{SourceRange, YamlNode};
use crate::{bridge, check, files, yaml};

/// The name in a merge for a configuration that has none, or whose name nobody will read.
pub const NO_NAME: &str = "";

/// Maximum number of parts in one merge.
pub const PARTS_MAX: usize = 32;
/// Maximum number of remarks on one part.
const REMARKS_MAX: usize = 20;

/// A configuration that is added to another.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    /// The name by which origins and errors refer to the part.
    pub name: &'a str,
    /// The files. Among themselves, they are merged as a supervisor merges them.
    pub files: &'a Files,
    /// Whether its values replace different earlier ones, instead of conflicting with them.
    pub overrides: bool,
}

/// The place where something was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The name of the configuration or part.
    pub source: Arc<str>,
    /// The name of the file in it, which may be empty.
    pub file: Arc<str>,
    /// The line, starting at 1.
    pub line: usize,
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} in {}", Place { file: self.file.to_string(), line: self.line }, self.source)
    }
}

/// The reason why parts cannot be merged. It never contains a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeError {
    /// Two sources give different values to one setting, or different orders to processors, and the later one does not
    /// override.
    #[error("{path} has one {aspect} on {earlier} and another on {later}")]
    Conflict {
        /// The setting in the collector's notation, such as `exporters::otlp::endpoint`.
        path: String,
        /// The word `value` or `order`.
        aspect: &'static str,
        /// The place of the earlier value.
        earlier: Origin,
        /// The place of the later value.
        later: Origin,
    },
    /// A file is not YAML, has a syntax error or too many aliases, or is a resource for the operator's bridge.
    #[error("{0} is not a collector's YAML, so it cannot be merged")]
    Unreadable(Origin),
    /// There are more than [`PARTS_MAX`] parts.
    #[error("there are more than {PARTS_MAX} parts")]
    TooMany,
    /// The result exceeds the size of a version, or the limits of YAML for nesting and keys.
    #[error("the merged file exceeds {BODY_BYTES_MAX} bytes, or has too deep a nesting or too long a key")]
    TooLarge,
}

/// The result of [`merge`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merged {
    /// One YAML file, named like the configuration's last file; or the configuration's own files if there are no parts.
    pub files: Files,
    configuration: Arc<str>,
    /// The origin of each line of the merged file. It is empty if there are no parts.
    origins: Vec<Origin>,
    /// The lines of parts that may not do what their author means.
    remarks: Vec<(RemarkKind, Origin)>,
}

impl Merged {
    /// Returns where a line of [`Self::files`] was written. Filling in values keeps the numbers of all lines.
    #[must_use]
    pub fn origin(&self, place: &Place) -> Origin {
        let merged = self.origins.get(place.line.saturating_sub(1)).or(self.origins.last()).cloned();
        let own = || Origin { source: Arc::clone(&self.configuration), file: (*place.file).into(), line: place.line };
        merged.unwrap_or_else(own)
    }
}

/// Merges the `files` of the configuration `name` and its parts, in this order. Takes time in proportion to their size.
///
/// # Errors
/// Returns the first conflict or unreadable file, or the limit that is exceeded. Without parts, it never fails.
pub fn merge(name: &str, files: &Files, parts: &[Part<'_>]) -> Result<Merged, MergeError> {
    merge_all(name, files, parts, false, Generated::default())
}

/// Like [`merge`], but the later part wins every conflict.
///
/// This is for describing files whose values are masked, or whose parts are meant for different agents. Unlike
/// `override`, it removes no settings.
///
/// # Errors
/// Returns the first unreadable file, or the limit that is exceeded.
pub fn merge_leniently(name: &str, files: &Files, parts: &[Part<'_>]) -> Result<Merged, MergeError> {
    merge_all(name, files, parts, true, Generated::default())
}

/// Merges the parts, and then the part that Ampora generates for the result. Each file is merged once.
pub(crate) fn merge_all(
    name: &str,
    files: &Files,
    parts: &[Part<'_>],
    is_lenient: bool,
    generated: Generated,
) -> Result<Merged, MergeError> {
    if parts.len() > PARTS_MAX {
        return Err(MergeError::TooMany);
    }
    let (mut tree, mut merged) = if parts.is_empty() {
        (None, Merged { files: files.clone(), configuration: name.into(), origins: Vec::new(), remarks: Vec::new() })
    } else {
        let mut tree = Tree::new(name, files)?;
        parts.iter().try_for_each(|part| tree.add(part, is_lenient))?;
        let merged = tree.to_merged(name, files)?;
        (Some(tree), merged)
    };
    if let Some(added) = generated::part(&merged.files, generated) {
        let mut extended = tree.map_or_else(|| Tree::new(name, files), Ok)?;
        extended.add(&Part { name: generated::PART_NAME, files: &added, overrides: true }, false)?;
        merged = extended.to_merged(name, files)?;
        tree = Some(extended);
    }
    let Some(readers) = generated.reader.and_then(|reader| AddedReaders::of(&merged.files, reader)) else {
        return Ok(merged);
    };
    // Flow is on by default, so files that cannot take the reader are offered without it.
    if readers.needs_merge {
        let tree = tree.map_or_else(|| Tree::new(name, files), Ok);
        let extended = tree.and_then(|tree| tree.with_readers(readers.file)?.to_merged(name, files));
        return Ok(extended.unwrap_or(merged));
    }
    if let Ok(all) = Files::new(merged.files.iter().cloned().chain([readers.file]).collect()) {
        merged.files = all;
    }
    Ok(merged)
}

/// A configuration with the parts that have been added to it so far.
struct Tree {
    names: FileNames,
    root: YamlNode,
    remarks: Vec<(RemarkKind, Origin)>,
}

impl Tree {
    fn new(name: &str, files: &Files) -> Result<Self, MergeError> {
        let mut names = FileNames::default();
        let root = names.read(name, files)?;
        Ok(Self { names, root, remarks: Vec::new() })
    }

    fn add(&mut self, part: &Part<'_>, is_lenient: bool) -> Result<(), MergeError> {
        let Self { names, root, remarks } = self;
        let later = names.read(part.name, part.files)?;
        let found = combine::combine(root, later, part, is_lenient).map_err(|conflict| MergeError::Conflict {
            path: conflict.path,
            aspect: conflict.aspect,
            earlier: names.origin(conflict.earlier),
            later: names.origin(conflict.later),
        })?;
        let located = found.into_iter().map(|(kind, at)| (kind, names.origin(at)));
        remarks.extend(located.filter(|(kind, origin)| !kind.is_confirmed(origin, part.files)));
        Ok(())
    }

    /// Appends the readers in `file` to those of the tree. The list of a part would replace them.
    fn with_readers(mut self, file: File) -> Result<Self, MergeError> {
        let own = self.root.list_at_mut(&READERS_PATH).map(std::mem::take).unwrap_or_default();
        let files = Files::new(vec![file]).map_err(|_| MergeError::TooLarge)?;
        self.add(&Part { name: generated::PART_NAME, files: &files, overrides: true }, false)?;
        if let Some(readers) = self.root.list_at_mut(&READERS_PATH) {
            readers.splice(..0, own);
        }
        Ok(self)
    }

    /// Writes the tree. `name` and `files` are those of the configuration.
    fn to_merged(&self, name: &str, files: &Files) -> Result<Merged, MergeError> {
        let (text, lines) = write::write(&self.root).ok_or(MergeError::TooLarge)?;
        yaml::read(text.as_bytes()).map_err(|_| MergeError::TooLarge)?;
        let last = files.iter().max_by_key(|file| check::merge_order(&file.name));
        let file_name = last.map(|file| file.name.clone()).unwrap_or_default();
        let file = File { name: file_name, content_type: "text/yaml".to_owned(), body: text.into() };
        let files = Files::new(vec![file]).map_err(|_| MergeError::TooLarge)?;
        let origins = lines.into_iter().map(|at| self.names.origin(at)).collect();
        Ok(Merged { files, configuration: name.into(), origins, remarks: self.remarks.clone() })
    }
}

/// The names of the configuration or part, and of the file, for each file that has been read. `SourceRange::file` is an
/// index into this list.
#[derive(Default)]
struct FileNames(Vec<(Arc<str>, Arc<str>)>);

impl FileNames {
    /// Returns the tree of one configuration or part.
    fn read(&mut self, source: &str, files: &Files) -> Result<YamlNode, MergeError> {
        let first = self.0.len();
        self.0.extend(files.iter().map(|file| (source.into(), (*file.name).into())));
        let mut roots = Vec::new();
        for (index, file) in (first..).zip(files) {
            let unreadable = |line| MergeError::Unreadable(self.origin(SourceRange::point(index, line, 1)));
            let root = files::tree(file, index).map_err(unreadable)?;
            if bridge::is_resource(&root) {
                return Err(unreadable(1));
            }
            roots.push((&*file.name, root));
        }
        Ok(check::merge_trees(roots))
    }

    fn origin(&self, at: SourceRange) -> Origin {
        let (source, file) = self.0.get(at.file).cloned().unwrap_or_default();
        Origin { source, file, line: at.line }
    }
}

/// Returns the position of a setting: that of its key, unless a later file has replaced the value.
fn position(key: &YamlNode, value: &YamlNode) -> SourceRange {
    if value.location.file == key.location.file || !value.entries().is_empty() { key.location } else { value.location }
}
