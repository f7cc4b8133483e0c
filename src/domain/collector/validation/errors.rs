//! Splits the output of `validate` into errors, and finds the setting that each is about.
//!
//! A collector prints no line numbers. It names settings in three ways, depending on how far it got:
//!
//! ```text
//! 'processors' error reading configuration for "batch": decoding failed due to the following error(s):
//! 'batchprocessor.Config' has invalid keys: timout
//!
//! exporters::otlp_http::sending_queue: `queue_size` must be positive
//!
//! failed to build pipelines: failed to create "hostmetrics" receiver for data type "traces": …
//! ```

use std::collections::VecDeque;

use crate::tree::{SourceRange, YamlNode};

/// The text that precedes the errors of decoding.
const DECODING: &str = "cannot unmarshal the configuration: ";
/// The end of a line whose errors follow on further lines.
const HEADING: &str = "decoding failed due to the following error(s):";
/// The text with which some collectors repeat their errors.
const REPETITION: &str = "collector server run finished with error";

/// One error of a collector.
pub(super) struct ValidationError<'a> {
    pub(super) place: Located<'a>,
    pub(super) message: String,
    /// Whether the collector does not know the key, whatever its value is.
    pub(super) is_about_key: bool,
}

/// A value in a configuration.
#[derive(Clone)]
pub(super) struct Located<'a> {
    pub(super) node: &'a YamlNode,
    /// The position of the value's key, or of the value itself in a list.
    pub(super) location: SourceRange,
    /// The keys that lead to the value, or to the outermost list that contains it.
    pub(super) path: Vec<String>,
    is_in_list: bool,
}

/// Returns whether the collector stopped before it had decoded the whole document.
pub(super) fn is_about_decoding(output: &str) -> bool {
    output.contains(DECODING)
}

/// Returns at least one error. An error whose setting cannot be found is placed at the root.
pub(super) fn read<'a>(output: &str, root: &'a YamlNode) -> Vec<ValidationError<'a>> {
    let root = Located { node: root, location: root.location, path: Vec::new(), is_in_list: false };
    let error = output.split_once("Error: ").map_or("", |(_warnings, error)| error);
    let lines = error.lines().take_while(|line| !line.contains(REPETITION)).filter(|line| !line.trim().is_empty());
    let mut errors = Vec::new();
    if let Some((_, details)) = error.split_once(DECODING) {
        let first = details.lines().take(1);
        let mut headings = vec![root.clone()];
        for line in first.chain(lines.skip(1)) {
            read_decoding_line(line.trim(), &mut headings, &mut errors);
        }
    } else {
        errors.extend(lines.map(|line| read_validation_line(line, &root)));
    }
    if errors.is_empty() {
        let message = output.lines().next().unwrap_or("the collector failed without a message").to_owned();
        errors.push(ValidationError { place: root, message, is_about_key: true });
    }
    errors
}

/// Reads a line such as `'protocols.grpc' …`. `headings` has the places of the earlier headings. The output does not
/// show where the errors of a heading end, so a name belongs to the latest heading that has it.
fn read_decoding_line<'a>(line: &str, headings: &mut Vec<Located<'a>>, errors: &mut Vec<ValidationError<'a>>) {
    let (name, message) = line.strip_prefix('\'').and_then(|rest| rest.split_once("' ")).unwrap_or(("", line));
    let named = headings.iter().rev().find_map(|heading| heading.follow(name));
    let Some(place) = named.clone().or_else(|| headings.last().cloned()) else { return };
    if let Some((_, keys)) = message.split_once("has invalid keys: ") {
        errors.extend(keys.split(", ").map(|key| {
            let mut parents = named.iter().chain(headings.iter().rev());
            let found = parents.find_map(|parent| parent.child(key)).or_else(|| place.nearest(key));
            let message = format!("the collector has no setting {key:?} here");
            ValidationError { place: found.unwrap_or_else(|| place.clone()), message, is_about_key: true }
        }));
    } else if let Some(heading) = message.strip_suffix(HEADING) {
        headings.push(place.narrow(heading));
    } else {
        // The list of all components would hide the message.
        let message = message.split(" (valid values: ").next().unwrap_or(message);
        let id = message.split_once(" for id: ").map(|(_, id)| id);
        let is_about_key = id.is_some() || place.path.len() == 1 && !message.starts_with("error reading");
        errors.push(ValidationError {
            place: place.narrow(id.unwrap_or(message)),
            message: message.into(),
            is_about_key,
        });
    }
}

/// Reads a line that starts with a path, or else names a component and its kind.
fn read_validation_line<'a>(line: &str, root: &Located<'a>) -> ValidationError<'a> {
    let line = line.strip_prefix("invalid configuration: ").unwrap_or(line);
    let by_path = line.split_once(": ").and_then(|(path, message)| Some((root.follow(path)?, message)));
    let (place, message) = by_path.unwrap_or_else(|| {
        let section = words(line).find_map(|Word { text, .. }| root.child(&format!("{text}s")));
        (section.unwrap_or_else(|| root.clone()), line)
    });
    ValidationError { place: place.narrow(message), message: message.to_owned(), is_about_key: false }
}

/// A word of a message, or all text between two double quotes.
struct Word<'a> {
    text: &'a str,
    is_quoted: bool,
}

fn words(message: &str) -> impl Iterator<Item = Word<'_>> {
    let pieces = message.split('"').zip([false, true].into_iter().cycle());
    pieces.flat_map(|(piece, is_quoted)| {
        let words = piece.split(move |letter: char| !is_quoted && !letter.is_alphanumeric() && letter != '_');
        words.filter(|word| !word.is_empty()).map(move |text| Word { text, is_quoted })
    })
}

impl Located<'_> {
    /// Returns the entries of a map with their keys, or the items of a list with their indices.
    fn children(&self) -> impl Iterator<Item = (String, Self)> {
        let entries = self.node.entries().iter().map(|(key, node)| {
            let name = key.text().unwrap_or_default().to_owned();
            let path = self.path.iter().chain((!self.is_in_list).then_some(&name)).cloned().collect();
            (name, Self { node, location: key.location, path, is_in_list: self.is_in_list })
        });
        let items = self.node.items().iter().enumerate().map(|(index, node)| {
            (index.to_string(), Self { node, location: node.location, path: self.path.clone(), is_in_list: true })
        });
        entries.chain(items)
    }

    /// Returns the entry of a map with this key, or the item of a list with this text.
    fn child(&self, name: &str) -> Option<Self> {
        let is_list = !self.node.items().is_empty();
        let mut children = self.children();
        children
            .find(|(key, child)| if is_list { child.node.text() == Some(name) } else { key == name })
            .map(|found| found.1)
    }

    /// Like [`Self::child`], but searches all descendants, breadth first.
    fn nearest(&self, name: &str) -> Option<Self> {
        let mut queue = VecDeque::from([self.clone()]);
        while let Some(place) = queue.pop_front() {
            if let Some(found) = place.child(name) {
                return Some(found);
            }
            queue.extend(place.children().map(|(_, child)| child));
        }
        None
    }

    /// Follows a path such as `a::b` or `a.b[0]` as far as it exists. Returns `None` if its first key does not exist.
    fn follow(&self, path: &str) -> Option<Self> {
        const SEPARATORS: [char; 4] = ['.', ':', '[', ']'];
        let matching = self.children().filter_map(|(key, child)| {
            if key.is_empty() {
                return None;
            }
            let rest = path.strip_prefix(key.as_str())?;
            (rest.is_empty() || rest.starts_with(SEPARATORS)).then_some((rest, child))
        });
        // A key may contain dots, so the longest one wins.
        let (rest, child) = matching.min_by_key(|(rest, _)| rest.len())?;
        child.follow(rest.trim_start_matches(SEPARATORS)).or(Some(child))
    }

    /// Descends to the settings that a message mentions.
    fn narrow(&self, message: &str) -> Self {
        words(message).fold(self.clone(), |place, Word { text, is_quoted }| {
            let found = if is_quoted { place.nearest(text) } else { place.child(text) };
            found.unwrap_or(place)
        })
    }
}
