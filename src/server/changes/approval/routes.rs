//! Reads the new files of the groups that demand approval, and finds the routes that they add. A *route* is a setting
//! that affects where data goes, with its address if that is known.
//!
//! The comparison does not depend on the present members. It covers each combination of parts that an agent could have,
//! and compares it with the files that the same agent has without the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, CompositionError, Layer};
use ampora_collector::destinations::{Route, Routes, routes};
use ampora_collector::parts::MergeError;
use ampora_fleet::records::{Approval, FileRules, Group};
use ampora_ids::ConfigHash;

use crate::effect::Comparison;
use crate::possible::{self, LayerChange};
use crate::render::Renderer;

/// The routes that a change adds to each protected group with new files. A group whose files cannot be read is missing.
pub(crate) type NewRoutes = BTreeMap<Arc<str>, BTreeSet<Route>>;

/// Compares the new files of the protected groups with their present ones.
pub(crate) async fn new_routes(renderer: &mut Renderer<'_>, comparison: &Comparison<'_>) -> NewRoutes {
    let before = comparison.before;
    let after = comparison.after;
    let mut found = NewRoutes::new();
    let mut reader = Reader { renderer, cached: BTreeMap::new() };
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

/// The properties of a layer on which its routes depend.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LayerKey {
    hash: ConfigHash,
    overrides: bool,
    rules: FileRules,
}

/// Reads routes, and caches them for each list of layers, because groups often have the same layers.
struct Reader<'a, 'r> {
    renderer: &'a mut Renderer<'r>,
    cached: BTreeMap<Vec<LayerKey>, Arc<Routes>>,
}

impl Reader<'_, '_> {
    /// Returns the routes that a group gains; `None` if that cannot be told.
    async fn added(&mut self, comparison: &Comparison<'_>, old: &Group, new: &Group) -> Option<BTreeSet<Route>> {
        let assigned = old.assigned.as_ref().and_then(|assigned| comparison.before.revision_spec(assigned.id));
        let mut added = BTreeSet::new();
        // A temporary part is also merged into the revisions that agents still have, or return to.
        for (index, reference) in new.specs().enumerate() {
            let spec = comparison.after.revision_spec(reference.id)?;
            let earlier = if index == 0 { assigned } else { Some(spec) };
            for LayerChange { had, wanted } in
                possible::layer_changes(earlier.map(|earlier| (old, &**earlier)), (new, spec))?
            {
                if had.as_ref() == Some(&wanted) {
                    continue;
                }
                let had = self.routes(had.unwrap_or_default()).await.unwrap_or_default();
                let wanted = self.routes(wanted).await?;
                added.extend(wanted.iter().filter(|(key, _)| !had.contains_key(*key)).map(|(_, route)| route.clone()));
            }
        }
        Some(added)
    }

    async fn routes(&mut self, layers: Vec<Layer>) -> Option<Arc<Routes>> {
        let key: Vec<_> = layers
            .iter()
            .map(|layer| LayerKey { hash: layer.source.hash, overrides: layer.overrides, rules: layer.source.rules })
            .collect();
        if let Some(cached) = self.cached.get(&key) {
            return Some(Arc::clone(cached));
        }
        let layers = self.renderer.read_layers(layers).await.ok()?;
        let examine = move || match Composition::new(&layers) {
            Ok(merged) => Some(routes(merged.template().files())),
            // No agent is offered parts that conflict.
            Err(CompositionError::Merge(MergeError::Conflict { .. })) => Some(Routes::new()),
            Err(_) => None,
        };
        let found = Arc::new(heavy(examine).await.ok()??);
        self.cached.insert(key, Arc::clone(&found));
        Some(found)
    }
}
