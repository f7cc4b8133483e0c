//! Combines files and keys such as `receivers::otlp` into one tree, as supervisors and collectors do.

use std::collections::BTreeMap;

use crate::tree::{YamlNode, YamlValue};

/// The depth down to which paths in keys are expanded. It bounds the nesting that a long key can create.
const PATH_DEPTH_MAX: usize = 8;

/// A sort key. The order of the fields decides.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MergeOrder<'a> {
    is_unnamed: bool,
    name: &'a str,
}

/// Returns the key by which supervisors order files: by name, with the unnamed file last.
pub(crate) fn merge_order(name: &str) -> MergeOrder<'_> {
    MergeOrder { is_unnamed: name.is_empty(), name }
}

/// Merges the trees of files, each given with its name, as a supervisor does.
pub(crate) fn merge_trees(mut trees: Vec<(&str, YamlNode)>) -> YamlNode {
    trees.sort_by_key(|(name, _)| merge_order(name));
    let mut merged = super::empty_root();
    for (_, tree) in trees.into_iter().filter(|(_, tree)| !tree.entries().is_empty()) {
        merge(&mut merged, tree);
    }
    merged
}

/// Merges a later file into `earlier`. Maps are merged and other values are replaced.
///
/// The exception is `service::extensions`, whose lists supervisors concatenate.
pub(super) fn merge(earlier: &mut YamlNode, later: YamlNode) {
    merge_at(earlier, later, &mut Vec::new());
}

fn merge_at(earlier: &mut YamlNode, later: YamlNode, path: &mut Vec<String>) {
    let is_extensions = path.iter().eq(["service", "extensions"]);
    let is_null = later.is_null();
    match (&mut earlier.value, later.value) {
        (YamlValue::Map(entries), YamlValue::Map(others)) => {
            let positions: BTreeMap<_, _> = entries.iter().map(|(key, _)| key_text(key)).zip(0..).collect();
            for (key, value) in others {
                let text = key_text(&key);
                if let Some(&position) = positions.get(&text) {
                    path.push(text);
                    merge_at(&mut entries[position].1, value, path);
                    path.pop();
                } else {
                    entries.push((key, value));
                }
            }
        }
        (YamlValue::List(items), YamlValue::List(others)) if is_extensions => items.extend(others),
        (YamlValue::List(_), _) if is_extensions && is_null => {}
        (_, value) => *earlier = YamlNode { value, ..later },
    }
}

/// Turns each key of the form `a::b` into a map `a` with the key `b`.
pub(crate) fn expand_paths(mut root: YamlNode) -> YamlNode {
    expand_below(&mut root, PATH_DEPTH_MAX);
    root
}

fn expand_below(node: &mut YamlNode, depth_left: usize) {
    let YamlValue::Map(entries) = &mut node.value else { return };
    let Some(depth_left) = depth_left.checked_sub(1) else { return };
    let mut written = std::mem::take(entries);
    // A path overrides the plain key that it starts with.
    written.sort_by_key(|(key, _)| key.text().is_some_and(|key| key.contains("::")));
    let mut positions = BTreeMap::new();
    for (key, value) in written {
        let text = key_text(&key);
        let (first, rest) = text.split_once("::").map_or((&*text, None), |(first, rest)| (first, Some(rest)));
        let at_key = |value| YamlNode { value, location: key.location, is_plain: false, tag: None };
        let position = *positions.entry(first.to_owned()).or_insert_with(|| {
            let name = if rest.is_some() { at_key(YamlValue::Text(first.to_owned())) } else { key.clone() };
            entries.push((name, at_key(YamlValue::Map(Vec::new()))));
            entries.len() - 1
        });
        let target = &mut entries[position].1;
        match (rest.map(|rest| at_key(YamlValue::Text(rest.to_owned()))), &mut target.value) {
            (None, YamlValue::Map(inner)) if !inner.is_empty() && !value.entries().is_empty() => {
                inner.extend_from_slice(value.entries());
            }
            (None, _) => *target = value,
            (Some(rest), YamlValue::Map(inner)) => inner.push((rest, value)),
            (Some(rest), _) => *target = at_key(YamlValue::Map(vec![(rest, value)])),
        }
    }
    for (_, value) in entries {
        expand_below(value, depth_left);
    }
}

fn key_text(key: &YamlNode) -> String {
    key.text().unwrap_or_default().to_owned()
}
