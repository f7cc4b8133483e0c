//! Turns a declared state into one change, which holds only what differs from the fleet.

mod configurations;
mod differences;
mod groups;
mod pinned;
mod prune;
mod scope;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::apply::{ApplyRequest, ApplyResult, PlannedKind};
use ampora_api_types::changes::ChangeQuery;
use ampora_fleet::records::{Object, ObjectKind};
use ampora_fleet::state::Fleet;
use ampora_raft::View;
use futures_util::future::BoxFuture;

pub(crate) use self::differences::group_differences;
pub use self::differences::{planned_deletion, planned_put};
pub use self::prune::prune_configurations;
pub use self::scope::{is_request_within, objects_outside, teams_with_moved_agents};
use crate::secrets::outdated_secrets;
use crate::sources::NamedSource;
use crate::{ChangeContext, ChangeError, Planned, RequestedChange, hidden};

/// A declared state while it is compared with the fleet.
struct Planner<'a> {
    context: &'a ChangeContext<'a>,
    before: &'a View,
    /// A copy of the fleet with the new versions so far.
    with_versions: View,
    /// The change so far.
    request: RequestedChange,
    /// The description of the change so far.
    result: ApplyResult,
    /// The configurations that declared groups merge with others, so that they need not be complete.
    merged: BTreeSet<String>,
    /// The new versions so far.
    added: Vec<configurations::AddedVersion>,
    /// Whether a declared file or variable was redacted, because the caller may not know secrets.
    has_hidden: bool,
    source: Option<&'a NamedSource>,
    /// The names of the declared configurations and groups.
    listed: BTreeSet<Object>,
    /// The objects that must not be pruned; see [`kept_objects`].
    kept: BTreeSet<Object>,
}

/// Plans a declared state. Returns the change, and its description without the effect. The description also lists the
/// configurations to delete after the change.
///
/// # Errors
/// Fails if any part would be refused. The error points to its object in the request.
pub fn plan<'a>(
    context: &'a ChangeContext<'a>,
    view: &'a View,
    mut declared: ApplyRequest,
    query: &'a ChangeQuery,
    source: Option<&'a NamedSource>,
) -> BoxFuture<'a, Result<(Planned, ApplyResult), ChangeError>> {
    Box::pin(async move {
        let listed_groups: BTreeSet<_> = declared.groups.keys().cloned().collect();
        let (mut planner, groups) = Planner::compare(context, view, &mut declared, query, source).await?;
        let deleted = if declared.prune { planner.unlisted_groups() } else { Vec::new() };
        let planned = planner.plan_groups(groups, &deleted).await;
        let mut planned = planned.map_err(|error| locate_in_groups(&listed_groups, error))?;
        planner.escalate_setting_warnings(&planned.after.fleet, declared.allow_errors).await?;
        if declared.prune {
            planner.check_assigned_are_listed(&planned.after.fleet)?;
            prune_configurations(&planned.after.fleet, source, &planner.kept, &mut planner.result);
        }
        if planner.has_hidden && !planned.effect.notes.iter().any(|note| note == hidden::NOTE) {
            planned.effect.notes.push(hidden::NOTE.to_owned());
        }
        Ok((planned, planner.result))
    })
}

/// Returns the groups that must not get the new value of a secret in a rollout of its own.
///
/// These are the groups whose files change too, because the value may only work with the new files, and the groups
/// whose rollout is paused. In `view`, the new values are stored but not yet assigned to any group.
///
/// # Errors
/// Fails like [`plan`] if a declared object is not valid.
pub fn groups_to_leave_out<'a>(
    context: &'a ChangeContext<'a>,
    view: &'a View,
    declared: &'a ApplyRequest,
    query: &'a ChangeQuery,
) -> BoxFuture<'a, Result<BTreeSet<Arc<str>>, ChangeError>> {
    Box::pin(async move {
        let fleet = &view.fleet;
        let outdated: Vec<_> =
            fleet.groups(None).filter(|group| outdated_secrets(fleet, group).next().is_some()).collect();
        if outdated.is_empty() {
            return Ok(BTreeSet::new());
        }
        let (planner, differing) = Planner::compare(context, view, &mut declared.clone(), query, None).await?;
        let left_out = outdated.into_iter().filter(|group| {
            planner.paused_rollout(group).is_some()
                || differing.iter().any(|declared| declared.gives_other_files(fleet, group))
        });
        Ok(left_out.map(|group| Arc::clone(&group.name)).collect())
    })
}

impl<'a> Planner<'a> {
    /// Takes the configurations and groups out of `declared`. Adds the new versions, and returns the groups that differ.
    async fn compare(
        context: &'a ChangeContext<'a>,
        view: &'a View,
        declared: &mut ApplyRequest,
        query: &ChangeQuery,
        source: Option<&'a NamedSource>,
    ) -> Result<(Self, Vec<groups::DeclaredGroup>), ChangeError> {
        let mut planner = Self {
            context,
            before: view,
            with_versions: view.clone(),
            request: RequestedChange::new(Vec::new(), query)?.expecting(declared.expected_drop)?,
            result: ApplyResult::default(),
            merged: merged_configurations(declared, &view.fleet),
            added: Vec::new(),
            has_hidden: false,
            source,
            listed: listed_objects(declared),
            kept: kept_objects(declared, &view.fleet, source),
        };
        planner.request.change.is_from_apply = true;
        planner.request.refuses_errors = !declared.allow_errors;
        planner.resolve_pinned(declared).await?;
        for (name, version) in std::mem::take(&mut declared.configurations) {
            let added = planner.add_version(&name, version, declared.allow_errors).await;
            planner.result.unchanged += usize::from(!added.map_err(locate_error(PlannedKind::Configuration, &name))?);
        }
        let groups = planner.compare_groups(std::mem::take(&mut declared.groups)).await?;
        Ok((planner, groups))
    }
}

/// Returns the configurations and groups of a request, and the objects outside its scope.
pub fn kept_objects(declared: &ApplyRequest, fleet: &Fleet, source: Option<&NamedSource>) -> BTreeSet<Object> {
    &listed_objects(declared) | &objects_outside(declared.scope.as_ref(), fleet, source)
}

/// Returns the configurations and groups of a request, without the versions that groups pin.
fn listed_objects(declared: &ApplyRequest) -> BTreeSet<Object> {
    let configurations = declared.configurations.keys().filter(|name| !name.contains('@'));
    let groups = declared.groups.keys().map(|name| ObjectKind::Group.named(&**name));
    configurations.map(|name| ObjectKind::Configuration.named(&**name)).chain(groups).collect()
}

/// Returns the names of the parts in a request, and of the configurations to which they are added.
fn merged_configurations(declared: &ApplyRequest, fleet: &Fleet) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    if declared.scope.is_some() {
        // The group that adds a shared part may be in another folder.
        let others = fleet.groups(None).filter(|group| !declared.groups.contains_key(&*group.name));
        let with_parts = others.flat_map(|group| &group.assigned).filter(|spec| !spec.parts().is_empty());
        names.extend(with_parts.flat_map(|spec| spec.versions()).map(|used| used.name.to_string()));
    }
    for group in declared.groups.values().filter(|group| group.parts.as_ref().is_some_and(|parts| !parts.is_empty())) {
        names.extend(group.configuration.iter().flatten().map(|assigned| assigned.name.clone()));
        names.extend(group.parts.iter().flatten().map(|part| part.name.clone()));
    }
    names
}

/// Returns a function that prefixes the pointers of an error with the location of the object in the request.
fn locate_error(kind: PlannedKind, name: &str) -> impl FnOnce(ChangeError) -> ChangeError {
    move |error| error.within(format!("/{kind}s/{name}"))
}

/// Points an error to the group that it concerns, if the request lists that group.
fn locate_in_groups(listed: &BTreeSet<String>, error: ChangeError) -> ChangeError {
    let ChangeError::InGroup { group, error } = error else {
        return error;
    };
    if listed.contains(&*group) { locate_error(PlannedKind::Group, &group)(*error) } else { *error }
}
