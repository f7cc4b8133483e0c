//! Finds what a request must leave alone, because it holds only some folders of its directory.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use ampora_api_types::apply::ApplyScope;
use ampora_fleet::proposal::Edit;
use ampora_fleet::records::{ChangeRequest, Object, ObjectKind};
use ampora_fleet::state::Fleet;

use crate::scan::AgentScan;
use crate::sources::NamedSource;

/// Returns the objects about which a request says nothing. They are neither pruned nor marked as unlisted.
pub fn objects_outside(scope: Option<&ApplyScope>, fleet: &Fleet, source: Option<&NamedSource>) -> BTreeSet<Object> {
    let Some(scope) = scope else { return BTreeSet::new() };
    let groups =
        fleet.groups(None).map(|group| (ObjectKind::Group.named(Arc::clone(&group.name)), group.team.as_ref()));
    let configurations = fleet
        .configurations(None)
        .map(|stored| (ObjectKind::Configuration.named(Arc::clone(&stored.name)), stored.team.as_ref()));
    let stored = source.and_then(|source| fleet.source(fleet.scope(), &source.name)).into_iter();
    let owned =
        stored.flat_map(|stored| stored.objects.keys().map(|object| (object.clone(), stored.teams.get(object))));
    let outside = groups.chain(configurations).chain(owned).filter(|(object, team)| {
        let is_elsewhere = scope.listed_elsewhere.contains(&format!("{}/{}", object.kind.as_str(), object.name));
        is_elsewhere || !covers(scope, fleet, object.kind, *team)
    });
    outside.map(|(object, _)| object).collect()
}

/// Returns `true` if a change request comes from a folder within the scope.
pub fn is_request_within(scope: &ApplyScope, fleet: &Fleet, request: &ChangeRequest) -> bool {
    let mut teams = Vec::from_iter(request.groups.iter().filter_map(|name| fleet.group(name)?.team.as_ref()));
    for edit in request.change.iter().flat_map(|change| &change.edits) {
        if let Edit::PutGroup(put) = edit {
            teams.extend(&put.team);
        }
    }
    if teams.is_empty() {
        return covers(scope, fleet, ObjectKind::Group, None);
    }
    teams.into_iter().any(|team| covers(scope, fleet, ObjectKind::Group, Some(team)))
}

/// Returns the teams of the agents that a change moves into another group, or out of all groups.
pub async fn teams_with_moved_agents(before: &Fleet, after: &Fleet) -> BTreeSet<Arc<str>> {
    let mut teams = BTreeSet::new();
    let mut scan = AgentScan::of_change(before, after, None);
    while let Some(agents) = scan.next().await {
        for agent in agents {
            let [left, entered] = [before, after].map(|fleet| fleet.group_of(agent).map(|group| &group.name));
            if left != entered {
                teams.extend(agent.team().cloned());
            }
        }
    }
    teams
}

/// Returns `true` if the folder for a team's objects of one kind is within the scope.
fn covers(scope: &ApplyScope, fleet: &Fleet, kind: ObjectKind, team: Option<&Arc<str>>) -> bool {
    let name = folder_name(kind);
    let team = if matches!(kind, ObjectKind::Configuration | ObjectKind::Group) { team } else { None };
    let mut folders = Vec::from_iter(team.map(|team| format!("teams/{team}/{name}")));
    // A team that applies a directory of its own may keep its files at the top level.
    if team.is_none() || team == fleet.scope() {
        folders.push(name.to_owned());
    }
    let is_below = |parent: &String| folders.iter().any(|folder| Path::new(folder).starts_with(parent));
    scope.only.as_ref().is_none_or(is_below) && !scope.except.iter().any(is_below)
}

fn folder_name(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Configuration => "configurations",
        ObjectKind::Group => "groups",
        ObjectKind::Policy => "policies",
        ObjectKind::Team => "teams",
        ObjectKind::RoleBinding => "role-bindings",
        ObjectKind::EnrollmentRule => "enrollment-rules",
        ObjectKind::Notification => "notifications",
    }
}
