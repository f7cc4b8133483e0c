//! A YAML tree with source positions, so that a check can report the line and column of a problem.
//!
//! The caller must first check with `yaml::read` that collectors can read the input. Aliases and merge keys are
//! expanded, and their values keep the position of the anchor.

use std::collections::{BTreeMap, BTreeSet};

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, Span};

use crate::parse_cache::ParseCache;
use crate::yaml;

thread_local!(static RECENT_TREES: ParseCache<YamlNode> = ParseCache::new());

/// The memory in bytes that the copies for anchors and aliases may take in any file.
const COPIED_BYTES_BASE: usize = 256 * 1024;
/// The further memory in bytes that these copies may take for each byte of a file.
const COPIED_BYTES_PER_BYTE: usize = 32;
/// The tags with which go-yaml reads a scalar as something other than its text.
const CONVERTING_TAGS: [&str; 6] = ["binary", "bool", "float", "int", "null", "timestamp"];
/// The name of the tag `!override`, with which a list or map of a part replaces an earlier one.
pub(super) const OVERRIDE_TAG: &str = "override";

/// A value and its source position.
#[derive(Clone, Debug)]
pub(super) struct YamlNode {
    pub(super) value: YamlValue,
    pub(super) location: SourceRange,
    /// Whether this is a scalar without quotes, whose type depends on its text.
    pub(super) is_plain: bool,
    /// The type into which a tag such as `!!int` converts a scalar, or the [`OVERRIDE_TAG`] of a list or map.
    pub(super) tag: Option<&'static str>,
}

/// A range in a source file. Lines and columns start at 1, and the end is exclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceRange {
    /// The index of the file.
    pub file: usize,
    /// The start line.
    pub line: usize,
    /// The start column.
    pub column: usize,
    pub end_line: usize,
    /// The column after the last character.
    pub end_column: usize,
}

impl SourceRange {
    /// Returns an empty range.
    pub(crate) fn point(file: usize, line: usize, column: usize) -> Self {
        Self { file, line, column, end_line: line, end_column: column }
    }
}

/// A YAML value.
#[derive(Clone, Debug)]
pub(super) enum YamlValue {
    /// A scalar as text.
    Text(String),
    List(Vec<YamlNode>),
    Map(Vec<(YamlNode, YamlNode)>),
}

/// Parses the first document of a text. `file` is the index to record in positions.
///
/// Returns `None` if this parser rejects the text, or if aliases make it too large.
pub(super) fn read(text: &str, file: usize) -> Option<YamlNode> {
    if let Some(mut root) = RECENT_TREES.with(|cache| cache.get(text.as_bytes())) {
        set_file(&mut root, file);
        return Some(root);
    }
    let substituted = yaml::substitute_for_parser(text);
    let mut reader = TreeReader {
        events: Parser::new_from_str(&substituted).map_while(Result::ok),
        file,
        anchors: BTreeMap::new(),
        copy_budget: COPIED_BYTES_BASE + COPIED_BYTES_PER_BYTE * substituted.len(),
    };
    let first = reader.events.find(|(event, _)| !matches!(event, Event::StreamStart | Event::DocumentStart(..)))?;
    let root = reader.read_node(first)?;
    // With aliases, the size of the text says little about that of the tree.
    if reader.anchors.is_empty() {
        RECENT_TREES.with(|cache| cache.insert(text.as_bytes(), &root));
    }
    Some(root)
}

fn set_file(node: &mut YamlNode, file: usize) {
    node.location.file = file;
    match &mut node.value {
        YamlValue::Text(_) => {}
        YamlValue::List(items) => items.iter_mut().for_each(|item| set_file(item, file)),
        YamlValue::Map(entries) => {
            for (key, value) in entries {
                set_file(key, file);
                set_file(value, file);
            }
        }
    }
}

/// Builds nodes from the events of a parser.
struct TreeReader<I> {
    events: I,
    file: usize,
    /// The values of the anchors, by the number that the parser gave them.
    anchors: BTreeMap<usize, YamlNode>,
    /// The bytes that further copies of anchored values may take.
    copy_budget: usize,
}

impl<'a, I: Iterator<Item = (Event<'a>, Span)>> TreeReader<I> {
    /// Reads the value that starts with `event`. The recursion is bounded, because `yaml::read` has checked the nesting
    /// depth, also with aliases expanded.
    fn read_node(&mut self, (event, span): (Event<'a>, Span)) -> Option<YamlNode> {
        let anchor = event.anchor_id();
        let has_other_type = event.tag().is_some_and(|tag| !tag.is_yaml_core_schema_tag("null"));
        let is_plain = matches!(event, Event::Scalar(_, ScalarStyle::Plain, ..)) && !has_other_type;
        // `binary` and `timestamp` are not in the core schema of YAML 1.2.
        let suffix = event.tag().and_then(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:"));
        let tag = CONVERTING_TAGS.into_iter().find(|tag| suffix.as_deref() == Some(*tag));
        let overrides = event.scalar().is_none() && event.tag().is_some_and(|tag| tag.parts() == ("!", OVERRIDE_TAG));
        let tag = if overrides { Some(OVERRIDE_TAG) } else { tag };
        let (value, end) = if let Some(target) = event.alias_id() {
            return copy_within(self.anchors.get(&target)?, &mut self.copy_budget);
        } else if let Some((text, style)) = event.scalar() {
            (YamlValue::Text(yaml::restore_substituted(text, style == ScalarStyle::DoubleQuoted)), span.end)
        } else if event.is_node() {
            let (children, last) = self.read_children()?;
            let is_map = matches!(event, Event::MappingStart(..));
            (if is_map { YamlValue::Map(map_entries(children)) } else { YamlValue::List(children) }, last.end)
        } else {
            return None;
        };
        let location = SourceRange {
            file: self.file,
            line: span.start.line(),
            column: span.start.col() + 1,
            end_line: end.line(),
            end_column: end.col() + 1,
        };
        let node = YamlNode { value, location, is_plain, tag };
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, copy_within(&node, &mut self.copy_budget)?);
        }
        Some(node)
    }

    /// Reads the nodes up to the end of a list or map. Also returns the position of that end.
    fn read_children(&mut self) -> Option<(Vec<YamlNode>, Span)> {
        let mut children = Vec::new();
        loop {
            match self.events.next()? {
                (Event::SequenceEnd | Event::MappingEnd, span) => return Some((children, span)),
                next => children.push(self.read_node(next)?),
            }
        }
    }
}

/// Copies a node and charges its size to `budget`. Returns `None` if the budget is too small.
fn copy_within(node: &YamlNode, budget: &mut usize) -> Option<YamlNode> {
    *budget = budget.checked_sub(node.size())?;
    Some(node.clone())
}

/// Pairs keys and values, and replaces the merge key `<<` with the entries that it adds.
fn map_entries(children: Vec<YamlNode>) -> Vec<(YamlNode, YamlNode)> {
    let mut children = children.into_iter();
    let pairs = std::iter::from_fn(|| children.next().zip(children.next()));
    let (merges, mut entries): (Vec<_>, Vec<_>) = pairs.partition(|(key, _)| key.is_plain && key.text() == Some("<<"));
    for (_, merged) in merges {
        let mut keys: BTreeSet<_> = entries.iter().map(|(key, _)| key.text().map(str::to_owned)).collect();
        let sources = if let YamlValue::List(sources) = merged.value { sources } else { vec![merged] };
        for source in sources {
            if let YamlValue::Map(added) = source.value {
                entries.extend(added.into_iter().filter(|(key, _)| keys.insert(key.text().map(str::to_owned))));
            }
        }
    }
    entries
}

impl YamlNode {
    /// Returns whether the setting at `path` has a value.
    pub(super) fn has(&self, path: &[&str]) -> bool {
        self.at(path).is_some_and(|value| !value.is_null() && value.text() != Some(""))
    }

    /// Returns the text of a scalar.
    pub(super) fn text(&self) -> Option<&str> {
        match &self.value {
            YamlValue::Text(text) => Some(text),
            YamlValue::List(_) | YamlValue::Map(_) => None,
        }
    }

    /// Returns whether the value is null.
    pub(super) fn is_null(&self) -> bool {
        self.is_plain && matches!(self.text(), Some("" | "~" | "null" | "Null" | "NULL"))
    }

    /// Returns the value of a key in a map.
    pub(super) fn get(&self, key: &str) -> Option<&YamlNode> {
        let mut entries = self.entries().iter();
        entries.find_map(|(name, value)| (name.text() == Some(key)).then_some(value))
    }

    /// Returns the entries of a map, or an empty slice for other values.
    pub(super) fn entries(&self) -> &[(YamlNode, YamlNode)] {
        match &self.value {
            YamlValue::Map(entries) => entries,
            YamlValue::Text(_) | YamlValue::List(_) => &[],
        }
    }

    /// Returns the items of a list, or an empty slice for other values.
    pub(super) fn items(&self) -> &[YamlNode] {
        match &self.value {
            YamlValue::List(items) => items,
            YamlValue::Text(_) | YamlValue::Map(_) => &[],
        }
    }

    /// Returns the value at a path of map keys.
    pub(super) fn at(&self, path: &[&str]) -> Option<&YamlNode> {
        path.iter().try_fold(self, |node, key| node.get(key))
    }

    /// Returns the items of the list at a path of map keys.
    pub(super) fn list_at_mut(&mut self, path: &[&str]) -> Option<&mut Vec<YamlNode>> {
        match (&mut self.value, path) {
            (YamlValue::List(items), []) => Some(items),
            (YamlValue::Map(entries), [key, rest @ ..]) => {
                let (_, value) = entries.iter_mut().find(|(name, _)| name.text() == Some(*key))?;
                value.list_at_mut(rest)
            }
            _ => None,
        }
    }

    /// Calls `visit` with each scalar in or below the node, apart from keys.
    pub(super) fn for_each_text(&self, visit: &mut impl FnMut(&str)) {
        self.text().into_iter().for_each(&mut *visit);
        let children = self.items().iter().chain(self.entries().iter().map(|(_, value)| value));
        children.for_each(|child| child.for_each_text(visit));
    }

    /// Returns the memory in bytes that the node and its content take.
    fn size(&self) -> usize {
        let content = match &self.value {
            YamlValue::Text(text) => text.len(),
            YamlValue::List(items) => items.iter().map(YamlNode::size).sum(),
            YamlValue::Map(entries) => entries.iter().map(|(key, value)| key.size() + value.size()).sum(),
        };
        size_of::<YamlNode>() + content
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_keys_override_merged_ones_and_earlier_merges_override_later_ones() {
        let root = read("a: &a {x: a, y: a}\nb: &b {y: b, z: b}\nc: {<<: [*a, *b], x: c}\n", 0).unwrap();
        let values = ["x", "y", "z"].map(|key| root.at(&["c", key]).and_then(YamlNode::text));
        assert_eq!(values, [Some("c"), Some("a"), Some("b")]);
    }

    #[test]
    fn scalars_have_the_values_that_a_collector_reads() {
        let root = read(r#"["it\'s", 'C:\', a\/b, "c\\/d", e:]"#, 0).unwrap();
        let values: Vec<_> = root.items().iter().filter_map(YamlNode::text).collect();
        assert_eq!(values, ["it's", r"C:\", r"a\/b", r"c\/d", "e:"]);
    }

    #[test]
    fn aliases_cannot_multiply_a_long_text() {
        let with_aliases = |count| format!("a: &a {}\nb: [{}]\n", "x".repeat(10_000), "*a,".repeat(count));
        assert!(read(&with_aliases(10), 0).is_some());
        assert!(read(&with_aliases(1000), 0).is_none());
    }
}
