//! Reads the new files of the groups that demand approval, and finds the routes that they add.
//!
//! The comparison does not depend on the present members. Each part with a selector is merged on its own, so that a
//! part which no agent gets cannot hide a setting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, Layer};
use ampora_collector::destinations::{Route, routes};
use ampora_fleet::records::{Approval, Group, Part};
use ampora_fleet::state::Fleet;

use crate::effect::Comparison;
use crate::render::Renderer;

/// Routes, each with the selector of the members that have it; `None` stands for all members.
type GroupRoutes = BTreeSet<(Option<Arc<str>>, Route)>;

/// The routes that a change adds to each protected group with new files. A group whose files cannot be read is missing.
pub(crate) type NewRoutes = BTreeMap<Arc<str>, BTreeSet<Route>>;

/// Compares the new files of the protected groups with their assigned ones.
pub(crate) async fn new_routes(renderer: &mut Renderer<'_>, comparison: &Comparison<'_>) -> NewRoutes {
    let (before, after, mut found) = (comparison.before, comparison.after, NewRoutes::new());
    for name in &comparison.groups {
        if let Some((old, new)) = before.group(name).zip(after.group(name))
            && old.approval != Approval::None
            && new.has_other_files_than(old)
            && let Some(new) = routes_of(renderer, after, new).await
        {
            let old = routes_of(renderer, before, old).await.unwrap_or_default();
            let added = new.difference(&old).map(|(_, route)| (None, route.clone())).filter(|it| !old.contains(it));
            found.insert(Arc::clone(name), added.map(|(_, route)| route).collect());
        }
    }
    found
}

async fn routes_of(renderer: &mut Renderer<'_>, fleet: &Fleet, group: &Group) -> Option<GroupRoutes> {
    let release = fleet.release(group.assigned.as_ref()?.id)?;
    let with = |extra| Layer::of_release(release, |index, part| part.selector.is_none() || Some(index) == extra);
    let selector = |part: &Part| part.selector.as_ref().map(|selector| Arc::clone(&selector.source));
    let conditional = release.reference.parts().iter().enumerate().filter(|(_, part)| part.selector.is_some());
    let mut combinations = vec![(None, with(None))];
    combinations.extend(conditional.map(|(index, part)| (selector(part), with(Some(index)))));
    for temporary in &group.temporary {
        // The routes of a temporary part must not become permanent without approval.
        let key = format!("temporary: {}", selector(&temporary.part).unwrap_or_default());
        combinations.push((Some(key.into()), [with(None), vec![Layer::of_temporary(temporary)]].concat()));
    }
    let mut found = GroupRoutes::new();
    for (selector, layers) in combinations {
        let layers = renderer.read_layers(layers).await.ok()?;
        let examine = move || Composition::new(&layers).ok().map(|merged| routes(merged.template().files()));
        found.extend(heavy(examine).await.ok()??.into_iter().map(|route| (selector.clone(), route)));
    }
    Some(found)
}
