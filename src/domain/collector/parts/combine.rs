//! Adds the tree of a part to that of a configuration.

use std::collections::{BTreeMap, BTreeSet};

use super::position;
use crate::tree::{SourceRange, YamlNode, YamlValue};
use crate::yaml::scalar::is_typed;

type Entries = Vec<(YamlNode, YamlNode)>;

/// Two different values for the setting at `path`.
pub(super) struct Conflict {
    pub(super) path: String,
    pub(super) earlier: SourceRange,
    pub(super) later: SourceRange,
}

/// Merges the root map `later` into `earlier`.
pub(super) fn combine(earlier: &mut YamlNode, later: YamlNode, overrides: bool) -> Result<(), Conflict> {
    match (&mut earlier.value, later.value) {
        (YamlValue::Map(entries), YamlValue::Map(added)) => combine_maps(entries, added, overrides, &mut Vec::new()),
        _ => Ok(()),
    }
}

/// The recursion is bounded, because `yaml::read` has checked the depth.
fn combine_maps(
    entries: &mut Entries,
    added: Entries,
    overrides: bool,
    path: &mut Vec<String>,
) -> Result<(), Conflict> {
    let indices: BTreeMap<_, _> = entries.iter().map(|(key, _)| name(key, path)).zip(0..).collect();
    for (key, value) in added {
        let name = name(&key, path);
        let Some(entry) = indices.get(&name).map(|index: &usize| &mut entries[*index]) else {
            entries.push((key, value));
            continue;
        };
        path.push(name);
        combine_entries(entry, (key, value), overrides, path)?;
        path.pop();
    }
    Ok(())
}

fn combine_entries(
    earlier: &mut (YamlNode, YamlNode),
    (key, later): (YamlNode, YamlNode),
    overrides: bool,
    path: &mut Vec<String>,
) -> Result<(), Conflict> {
    let list = joined_list(path);
    let (was_null, is_null) = (earlier.1.is_null(), later.is_null());
    match (&mut earlier.1.value, later) {
        _ if is_null => {}
        (YamlValue::Map(entries), YamlNode { value: YamlValue::Map(added), .. }) => {
            combine_maps(entries, added, overrides, path)?;
        }
        (YamlValue::List(items), YamlNode { value: YamlValue::List(added), .. }) if list.is_some() => {
            join(items, added, list == Some("processors"));
        }
        (_, later) if was_null && matches!(later.value, YamlValue::Map(_)) => earlier.1 = later,
        (_, later) => {
            if is_same(&earlier.1, &later) {
                return Ok(());
            } else if !was_null && !overrides {
                let (earlier, later) = (position(&earlier.0, &earlier.1), position(&key, &later));
                return Err(Conflict { path: path.join("::"), earlier, later });
            }
            *earlier = (key, later);
        }
    }
    Ok(())
}

/// Returns the text by which a key of the map at `path` is compared.
fn name(key: &YamlNode, path: &[String]) -> String {
    let is_id = path.len() == 1 || path == ["service", "pipelines"];
    if is_id { id(key) } else { key.text().unwrap_or_default().to_owned() }
}

/// Returns an ID without the whitespace around its parts, which collectors ignore.
fn id(node: &YamlNode) -> String {
    node.text().unwrap_or_default().splitn(2, '/').map(str::trim).collect::<Vec<_>>().join("/")
}

/// Returns the name of the list at `path`, if it is one that parts add to.
fn joined_list(path: &[String]) -> Option<&'static str> {
    match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["service", "extensions"] => Some("extensions"),
        ["service", "pipelines", _, list] => {
            ["receivers", "processors", "exporters"].into_iter().find(|it| *it == list)
        }
        _ => None,
    }
}

/// Adds the IDs that a list lacks.
fn join(items: &mut Vec<YamlNode>, added: Vec<YamlNode>, are_processors: bool) {
    let mut known: BTreeSet<_> = items.iter().map(id).collect();
    let last = items.pop_if(|last| are_processors && id(last).split('/').next() == Some("batch"));
    items.extend(added.into_iter().filter(|item| known.insert(id(item))).chain(last));
}

/// Returns whether two values mean the same to a collector. Two spellings of one number count as different.
pub(super) fn is_same(a: &YamlNode, b: &YamlNode) -> bool {
    match (&a.value, &b.value) {
        _ if a.is_null() || b.is_null() => a.is_null() && b.is_null(),
        (YamlValue::Text(x), YamlValue::Text(y)) => {
            x == y && a.tag == b.tag && (a.is_plain == b.is_plain || !is_typed(x))
        }
        (YamlValue::List(x), YamlValue::List(y)) => x.len() == y.len() && x.iter().zip(y).all(|(x, y)| is_same(x, y)),
        (YamlValue::Map(x), YamlValue::Map(y)) => {
            let others: BTreeMap<_, _> = y.iter().map(|(key, value)| (key.text(), value)).collect();
            x.len() == y.len() && x.iter().all(|(key, x)| others.get(&key.text()).is_some_and(|y| is_same(x, y)))
        }
        _ => false,
    }
}
