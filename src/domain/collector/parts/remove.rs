//! Removes from a tree what a part with `override` sets to `null` or `~`, and notes the empty keys that do nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::RemarkKind;
use super::combine::Combiner;
use super::ids::{entries_mut, id, listed, lists_for, name};
use crate::components::ComponentKind;
use crate::tree::{OVERRIDE_TAG, YamlNode, YamlValue};

/// IDs for each kind, in the order of [`ComponentKind::ALL`].
type Ids = [BTreeSet<String>; 5];

struct Remover<'a> {
    combiner: &'a mut Combiner,
    /// The components in the lists of the part. For them, `null` stands for default settings.
    listed: Ids,
    removed: Ids,
    path: Vec<String>,
}

/// Removes from `earlier` the settings that the root map `part` sets to `null`, and removes those keys from `part` too.
pub(super) fn remove(combiner: &mut Combiner, earlier: &mut YamlNode, part: &mut YamlNode) {
    let listed = ComponentKind::ALL.map(|kind| listed(kind, part));
    let mut remover = Remover { combiner, listed, removed: Ids::default(), path: Vec::new() };
    remover.walk(Some(earlier), part);
    for (kind, removed) in ComponentKind::ALL.into_iter().zip(remover.removed) {
        lists_for(kind, earlier).into_iter().for_each(|items| items.retain(|item| !removed.contains(&id(item))));
    }
}

impl Remover<'_> {
    /// The recursion is bounded, because `yaml::read` has checked the depth.
    fn walk(&mut self, mut earlier: Option<&mut YamlNode>, part: &mut YamlNode) {
        if part.tag == Some(OVERRIDE_TAG) {
            return;
        }
        let YamlValue::Map(entries) = &mut part.value else { return };
        let known = earlier.as_deref_mut().map(entries_mut).unwrap_or_default();
        let mut known: BTreeMap<_, _> = known.iter_mut().map(|(key, value)| (name(key, &self.path), value)).collect();
        let mut removed_keys = BTreeSet::new();
        entries.retain_mut(|(key, value)| {
            let name = name(key, &self.path);
            let old = known.remove(&name);
            if value.is_null() {
                let removes = self.removes(&name, key, value, old.as_deref());
                removed_keys.extend(removes.then_some(name));
                return !removes;
            }
            self.path.push(name);
            // The settings of a new component stay as they are, because `grpc: null` switches a protocol on.
            let holds_ids = self.path.len() == 1 || self.path == ["service", "pipelines"];
            if holds_ids || old.as_ref().is_some_and(|old| !old.is_null()) {
                self.walk(old, value);
            }
            self.path.pop();
            true
        });
        if let Some(YamlNode { value: YamlValue::Map(entries), .. }) = earlier {
            entries.retain(|(key, _)| !removed_keys.contains(&name(key, &self.path)));
        }
    }

    /// Returns whether a key whose value is null asks for a removal. `old` is its earlier value.
    fn removes(&mut self, name: &str, key: &YamlNode, value: &YamlNode, old: Option<&YamlNode>) -> bool {
        let kind = ComponentKind::ALL.into_iter().find(|kind| self.path == [kind.section()]);
        if kind.is_some_and(|kind| self.listed[kind as usize].contains(name)) {
            return false;
        }
        // The parser reports a missing value as `~` too, but with an empty range.
        let is_written = value.text() != Some("") && value.location.end_column > value.location.column;
        let removes = is_written && self.combiner.overrides && !self.path.is_empty();
        match old {
            Some(_) if removes => {
                self.combiner.has_effect = true;
                if let Some(kind) = kind {
                    self.removed[kind as usize].insert(name.to_owned());
                }
            }
            None if removes => self.combiner.remark(RemarkKind::NothingToRemove, key.location),
            Some(old)
                if kind.is_some() || !old.is_null() && (is_written || !matches!(old.value, YamlValue::Map(_))) =>
            {
                self.combiner.remark(RemarkKind::NoValue, key.location);
            }
            Some(_) | None => {}
        }
        removes
    }
}
