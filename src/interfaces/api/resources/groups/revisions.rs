//! `/groups/{name}/revisions`: lists and compares the revisions of a group.

use std::sync::Arc;

use ampora_api_types::paging::NoQuery;
use ampora_api_types::revisions::{
    self as rest, DIFF_REVISIONS, LIST_REVISIONS, RevisionDiff, RevisionDiffQuery, RevisionList,
};
use ampora_changes::groups::group_revision;
use ampora_changes::revisions::compare;
use ampora_fleet::records::{Group, Revision, Role, Rollout};
use ampora_fleet::state::Fleet;
use ampora_rollouts::phase;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::find_group;
use crate::http::route::{Route, VIEWER};

pub(super) fn routes() -> [Route; 2] {
    [
        Route::new(LIST_REVISIONS, VIEWER, list)
            .description("A change that gives the group what an earlier revision had takes no new number.")
            .returns(200, "The revisions")
            .errors(&[Code::GroupNotFound, Code::InvalidParameter]),
        Route::new(DIFF_REVISIONS, VIEWER, diff).returns(200, "The difference").errors(&[
            Code::GroupNotFound,
            Code::InvalidParameter,
            Code::RevisionNotFound,
        ]),
    ]
}

/// Checks that a filter names a group that exists, or of which a rollout or an incident remains.
pub(crate) fn require_known_group(fleet: &Fleet, name: &str) -> Result<(), Problem> {
    let has_remains = || {
        fleet.rollouts(None).any(|rollout| *rollout.group == *name)
            || fleet
                .incidents()
                .flat_map(|incident| incident.alert.groups.iter().chain(&incident.earlier_groups))
                .any(|group| **group == *name)
    };
    if fleet.group(name).is_some() || has_remains() { Ok(()) } else { find_group(fleet, name).map(drop) }
}

/// Returns a revision, or an error that names the nearest one.
pub(super) fn find<'a>(fleet: &'a Fleet, group: &str, number: u32, pointer: &str) -> Result<&'a Revision, Problem> {
    let name = &find_group(fleet, group)?.name;
    fleet.revision(name, number).map(Arc::as_ref).ok_or_else(|| {
        let detail = match fleet.revisions(name).min_by_key(|revision| revision.number.abs_diff(number)) {
            Some(nearest) => format!("{name} has no revision {number}; the nearest is {}", nearest.number),
            None => format!("{name} has no revision yet"),
        };
        Problem::at(Code::RevisionNotFound, pointer, detail)
    })
}

/// `GET /groups/{name}/revisions`.
async fn list(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<RevisionList>, Problem> {
    let view = api.backend.view();
    let fleet = &view.fleet;
    let group = find_group(&view.fleet, &name)?;
    let rollouts: Vec<_> = fleet.rollouts(None).filter(|rollout| rollout.group == group.name).collect();
    let mut items: Vec<_> =
        fleet.revisions(&name).map(|revision| revision_body(fleet, group, revision, &rollouts)).collect();
    items.reverse();
    Ok(Json(RevisionList { applied_index: view.applied_index, items }))
}

/// `rollouts` are those of the group, newest first.
fn revision_body(fleet: &Fleet, group: &Group, revision: &Revision, rollouts: &[&Arc<Rollout>]) -> rest::Revision {
    let spec = &revision.spec.reference;
    let latest = rollouts.iter().find(|rollout| rollout.to.id == spec.id);
    rest::Revision {
        number: revision.number,
        summary: Arc::clone(&revision.summary),
        created_at: rfc3339(revision.created_at),
        by: Arc::clone(&revision.by),
        comment: Arc::clone(&revision.explanation.comment),
        commit: revision.explanation.commit.clone(),
        outcome: latest.map(|rollout| phase::state(rollout)),
        rollout: latest.map(|rollout| rollout.id.to_string()),
        blocked: fleet
            .blocked_revision(&group.name, spec.id)
            .map(|blocked| ampora_redact::text(&blocked.reason()).into_owned()),
        current: fleet.target_spec(group).is_some_and(|target| target.id == spec.id),
        unavailable: fleet.check_available(revision).err().map(|rejection| rejection.to_string()),
        configuration: group_revision(fleet, &group.name, spec),
        volume: revision.volume.and_then(|noted| crate::resources::flow::volume::of_revision(fleet, noted)),
    }
}

/// `GET /groups/{name}/revisions/diff`.
async fn diff(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<RevisionDiffQuery>,
    reader: ReadRequest,
) -> Result<Json<RevisionDiff>, Problem> {
    let fleet = api.backend.view().fleet;
    let newest = fleet.revisions(&name).last().map_or(1, |newest| newest.number);
    let to = find(&fleet, &name, query.to.unwrap_or(newest), "/query/to")?;
    let from = match query.from {
        Some(number) => Some(find(&fleet, &name, number, "/query/from")?),
        None => to.parent.and_then(|number| fleet.revision(&name, number)).map(Arc::as_ref),
    };
    Ok(Json(compare(&api, &fleet, (from, to), reader.caller.role == Role::Viewer).await))
}
