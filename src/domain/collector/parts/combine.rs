//! Adds the tree of a part to that of a configuration.

use std::collections::{BTreeMap, BTreeSet};

use super::ids::{self, id, name};
use super::{Part, REMARKS_MAX, RemarkKind, position, remove};
use crate::tree::{OVERRIDE_TAG, SourceRange, YamlNode, YamlValue};
use crate::yaml::scalar::is_typed;

type Entries = Vec<(YamlNode, YamlNode)>;

/// Two different values, or orders, for the setting at `path`.
pub(super) struct Conflict {
    pub(super) path: String,
    /// The word `value` or `order`.
    pub(super) aspect: &'static str,
    pub(super) earlier: SourceRange,
    pub(super) later: SourceRange,
}

/// The merge of one part.
pub(super) struct Combiner {
    /// Whether the part has `override`.
    pub(super) overrides: bool,
    /// Whether the part has changed the tree so far.
    pub(super) has_effect: bool,
    /// Whether the part wins every conflict.
    wins_conflicts: bool,
    remarks: Vec<(RemarkKind, SourceRange)>,
    path: Vec<String>,
}

/// Merges the root map `later` of a part into `earlier`. Returns the remarks on its lines.
pub(super) fn combine(
    earlier: &mut YamlNode,
    mut later: YamlNode,
    &Part { overrides, .. }: &Part<'_>,
    is_lenient: bool,
) -> Result<Vec<(RemarkKind, SourceRange)>, Conflict> {
    let wins_conflicts = overrides || is_lenient;
    let mut combiner = Combiner { overrides, has_effect: false, wins_conflicts, remarks: Vec::new(), path: Vec::new() };
    let start = later.entries().first().map(|(key, _)| key.location);
    ids::adopt_spellings(earlier, &mut later);
    remove::remove(&mut combiner, earlier, &mut later);
    if let (YamlValue::Map(entries), YamlValue::Map(added)) = (&mut earlier.value, later.value) {
        combiner.merge_maps(entries, added)?;
    }
    if !combiner.has_effect
        && combiner.remarks.is_empty()
        && let Some(start) = start
    {
        combiner.remark(RemarkKind::NothingNew, start);
    }
    Ok(combiner.remarks)
}

impl Combiner {
    pub(super) fn remark(&mut self, kind: RemarkKind, at: SourceRange) {
        if self.remarks.len() < REMARKS_MAX {
            self.remarks.push((kind, at));
        }
    }

    /// Merges the `added` entries into a map. The recursion is bounded, because `yaml::read` has checked the depth.
    fn merge_maps(&mut self, entries: &mut Entries, added: Entries) -> Result<(), Conflict> {
        let indices: BTreeMap<_, _> = entries.iter().map(|(key, _)| name(key, &self.path)).zip(0..).collect();
        for (key, value) in added {
            let name = name(&key, &self.path);
            let Some(entry) = indices.get(&name).map(|index: &usize| &mut entries[*index]) else {
                entries.push((key, value));
                self.has_effect = true;
                continue;
            };
            self.path.push(name);
            self.merge_entry(entry, (key, value))?;
            self.path.pop();
        }
        Ok(())
    }

    fn merge_entry(
        &mut self,
        earlier: &mut (YamlNode, YamlNode),
        (key, later): (YamlNode, YamlNode),
    ) -> Result<(), Conflict> {
        let replaces = later.tag == Some(OVERRIDE_TAG);
        let list = if replaces { None } else { joined_list(&self.path) };
        let was_null = earlier.1.is_null();
        let is_null = later.is_null();
        let earlier_at = position(&earlier.0, &earlier.1);
        let later_at = position(&key, &later);
        let conflict =
            |path: &[String], aspect| Conflict { path: path.join("::"), aspect, earlier: earlier_at, later: later_at };
        match (&mut earlier.1.value, later) {
            _ if is_null => {}
            (YamlValue::Map(entries), YamlNode { value: YamlValue::Map(added), .. }) if !replaces => {
                self.merge_maps(entries, added)?;
            }
            (YamlValue::List(items), YamlNode { value: YamlValue::List(added), .. }) if list.is_some() => {
                let are_processors = list == Some("processors");
                if !self.join_in_order(items, added, are_processors, later_at) {
                    return Err(conflict(&self.path, "order"));
                }
            }
            (_, later) if was_null && matches!(later.value, YamlValue::Map(_)) => {
                earlier.1 = later;
                self.has_effect = true;
            }
            (_, later) => {
                if is_same(&earlier.1, &later) {
                    return Ok(());
                } else if !was_null && !self.wins_conflicts {
                    return Err(conflict(&self.path, "value"));
                }
                *earlier = (key, later);
                self.has_effect = true;
            }
        }
        Ok(())
    }

    /// Joins two lists of IDs. `stated` is the part's list. Each new ID goes directly before the next ID of `stated`
    /// that both lists have, or else after the last ID that both have. Returns `false` if the lists order processors
    /// differently, and the part does not win.
    fn join_in_order(
        &mut self,
        items: &mut Vec<YamlNode>,
        mut stated: Vec<YamlNode>,
        are_processors: bool,
        at: SourceRange,
    ) -> bool {
        let mut seen = BTreeSet::new();
        stated.retain(|item| seen.insert(id(item)));
        let indices: BTreeMap<_, usize> = items.iter().map(id).zip(0..).collect();
        let mut shared: Vec<_> = stated.iter().filter_map(|item| indices.get(&id(item)).copied()).collect();
        let reorders = are_processors && !shared.is_sorted();
        if reorders && !self.wins_conflicts {
            return false;
        } else if reorders {
            shared.sort_unstable();
        }
        self.has_effect |= reorders || stated.len() > shared.len();
        if are_processors && shared.is_empty() && !items.is_empty() && !stated.is_empty() {
            self.remark(RemarkKind::UnstatedOrder, at);
        }
        if self.overrides && shared.len() < indices.len() {
            self.remark(RemarkKind::JoinedList, at);
        }
        let end = items.len() - usize::from(are_processors && items.last().is_some_and(is_batch));
        let end = shared.last().map_or(end, |last| last + 1);
        let mut insert_before = vec![Vec::new(); items.len() + 1];
        let mut waiting = Vec::new();
        let mut shared = shared.into_iter();
        for item in stated {
            let Some(index) = indices.get(&id(&item)).and_then(|_| shared.next()) else {
                waiting.push(item);
                continue;
            };
            insert_before[index].append(&mut waiting);
            if reorders {
                items[index] = item;
            }
        }
        insert_before[end].append(&mut waiting);
        let mut kept = std::mem::take(items).into_iter();
        items.extend(insert_before.into_iter().flat_map(|added| added.into_iter().chain(kept.next())));
        true
    }
}

fn is_batch(processor: &YamlNode) -> bool {
    id(processor).split('/').next() == Some("batch")
}

/// Returns the name of the list at `path`, if it is one that parts add to.
fn joined_list(path: &[String]) -> Option<&'static str> {
    match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["service", "extensions"] => Some("extensions"),
        ["service", "pipelines", _, list] => {
            ["receivers", "processors", "exporters"].into_iter().find(|name| *name == list)
        }
        _ => None,
    }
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
