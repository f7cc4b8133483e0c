//! Reads the new files of the groups that demand approval, and finds the routes that they add.
//!
//! The comparison does not depend on the present members. It covers each combination of parts that an agent could have,
//! and sets it against the files that the same agent has without the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, CompositionError, Layer};
use ampora_collector::destinations::{Route, Routes, routes};
use ampora_collector::parts::MergeError;
use ampora_fleet::records::{Approval, FileRules, Group, Part, Release, TemporaryPart};
use ampora_fleet::selector::Selector;
use ampora_ids::ConfigHash;

use crate::effect::Comparison;
use crate::render::Renderer;

/// The maximum number of combinations of one group. A group with more needs approval for all new files.
const COMBINATIONS_MAX: usize = 512;

/// The routes that a change adds to each protected group with new files. A group whose files cannot be read is missing.
pub(crate) type NewRoutes = BTreeMap<Arc<str>, BTreeSet<Route>>;

/// Compares the new files of the protected groups with their present ones.
pub(crate) async fn new_routes(renderer: &mut Renderer<'_>, comparison: &Comparison<'_>) -> NewRoutes {
    let (before, after, mut found) = (comparison.before, comparison.after, NewRoutes::new());
    let mut reader = Reader { renderer, known: BTreeMap::new() };
    for name in &comparison.groups {
        if let Some((old, new)) = before.group(name).zip(after.group(name))
            && old.approval != Approval::None
            && after.has_other_files(old, new)
            && let Some(added) = reader.added(comparison, old, new).await
        {
            found.insert(Arc::clone(name), added);
        }
    }
    found
}

/// The selectors that an agent matches, and the temporary parts that it has at one moment.
#[derive(Clone, Default)]
struct Combination<'a> {
    selectors: Vec<&'a Selector>,
    temporary: Vec<&'a TemporaryPart>,
}

impl<'a> Combination<'a> {
    /// Returns all combinations, apart from those with selectors that exclude each other; `None` if there are too many.
    fn all(releases: &[&'a Release], temporary: &'a [Arc<TemporaryPart>]) -> Option<Vec<Self>> {
        let parts = releases.iter().flat_map(|it| it.reference.parts()).chain(temporary.iter().map(|it| &it.part));
        let selectors: BTreeMap<_, _> = parts.flat_map(|part| &part.selector).map(|it| (&it.source, it)).collect();
        let mut all = vec![Self::default()];
        for selector in selectors.into_values() {
            let possible = all.iter().filter(|it| it.selectors.iter().all(|other| other.may_overlap(selector)));
            let mut added: Vec<_> = possible.cloned().collect();
            added.iter_mut().for_each(|it| it.selectors.push(selector));
            all.extend(added);
            (all.len() <= COMBINATIONS_MAX).then_some(())?;
        }
        for part in temporary {
            let mut added: Vec<_> = all.iter().filter(|it| it.has(&part.part)).cloned().collect();
            added.iter_mut().for_each(|it| it.temporary.push(part));
            all.extend(added);
            (all.len() <= COMBINATIONS_MAX).then_some(())?;
        }
        Some(all)
    }

    fn has(&self, part: &Part) -> bool {
        part.selector.as_ref().is_none_or(|selector| self.selectors.contains(&selector))
    }

    fn layers(&self, release: &Release, is_included: impl Fn(&TemporaryPart) -> bool) -> Vec<Layer> {
        let mut layers = Layer::of_release(release, |_, part| self.has(part));
        layers.extend(self.temporary.iter().filter(|it| is_included(it)).map(|it| Layer::of_temporary(it)));
        layers
    }
}

/// Reads the routes of each list of layers once, because groups often share them.
struct Reader<'a, 'r> {
    renderer: &'a mut Renderer<'r>,
    known: BTreeMap<Vec<(ConfigHash, bool, FileRules)>, Arc<Routes>>,
}

impl Reader<'_, '_> {
    /// Returns the routes that a group gains; `None` if that cannot be told.
    async fn added(&mut self, comparison: &Comparison<'_>, old: &Group, new: &Group) -> Option<BTreeSet<Route>> {
        let assigned = old.assigned.as_ref().and_then(|it| comparison.before.release(it.id));
        let mut added = BTreeSet::new();
        // A temporary part is also merged into the releases that agents still have, or return to.
        for (index, reference) in new.releases().enumerate() {
            let release = comparison.after.release(reference.id)?;
            let earlier = if index == 0 { assigned } else { Some(release) };
            let releases: Vec<_> = earlier.into_iter().chain([release]).map(Arc::as_ref).collect();
            for combination in Combination::all(&releases, &new.temporary)? {
                let wanted = combination.layers(release, |_| true);
                let had = earlier.map(|earlier| combination.layers(earlier, |part| old.has_granted(part)));
                if had.as_ref() == Some(&wanted) {
                    continue;
                }
                let had = self.routes(had.unwrap_or_default()).await.unwrap_or_default();
                let wanted = self.routes(wanted).await?;
                added.extend(wanted.iter().filter(|(it, _)| !had.contains_key(*it)).map(|(_, route)| route.clone()));
            }
        }
        Some(added)
    }

    async fn routes(&mut self, layers: Vec<Layer>) -> Option<Arc<Routes>> {
        let key: Vec<_> = layers.iter().map(|layer| (layer.source.hash, layer.overrides, layer.source.rules)).collect();
        if let Some(known) = self.known.get(&key) {
            return Some(Arc::clone(known));
        }
        let layers = self.renderer.read_layers(layers).await.ok()?;
        let examine = move || match Composition::new(&layers) {
            Ok(merged) => Some(routes(merged.template().files())),
            // No agent is offered parts that conflict.
            Err(CompositionError::Merge(MergeError::Conflict { .. })) => Some(Routes::new()),
            Err(_) => None,
        };
        let found = Arc::new(heavy(examine).await.ok()??);
        self.known.insert(key, Arc::clone(&found));
        Some(found)
    }
}
