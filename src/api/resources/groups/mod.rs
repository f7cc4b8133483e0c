//! `/groups`: manages groups and their assignments, and reports their progress.

mod kinds;
mod named_files;
mod preview;
mod response;
mod rollback;
mod routes;
#[cfg(test)]
mod tests;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_changes::groups::to_change;
use ampora_changes::members::{self, GroupCounts, count_members_by_group};
use ampora_changes::names::validate_name;
use ampora_changes::render::RENDER_ATTEMPTS;
use ampora_changes::{DryRun, Safeguards};
use ampora_raft::outcome::{Rejection, StoredGroup};
use ampora_raft::proposal::{DeleteGroup, Proposal};
use ampora_raft::records::{Group, Pace, Role};
use ampora_rest::changes::ChangeQuery;
use ampora_rest::groups::{DeleteDryRun, GroupList, GroupListQuery, LIST_GROUPS, PutGroup};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{StatusCode, header};

pub(crate) use self::response::group_body;
pub(super) use self::routes::RESOURCE;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::paging::{PageKeys, PageRequest, name_contains, take};
use crate::http::precondition;
use crate::http::problem::{Code, Problem};

/// `GET /groups`: lists the groups, sorted by name.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<GroupListQuery>,
    reader: ReadRequest,
) -> Result<(Extension<PageKeys>, Json<GroupList>), Problem> {
    let text = query.text.as_deref();
    let page = PageRequest::new(LIST_GROUPS.signature.path, query.limit.as_deref(), &[text])?;
    let after = page
        .after(query.r#continue.as_deref())?
        .map(|key| String::from_utf8(key).map_err(|_| page.invalid_token()))
        .transpose()?;
    let index = api.index().await?;
    let view = View::from(&*index);
    let groups = view.fleet.groups(after.as_deref());
    let groups = groups.filter(|group| name_contains(&group.name, text));
    let (items, next) = take(groups, &page, |group| group.name.as_bytes());
    let names: Vec<_> = items.iter().map(|group| Arc::clone(&group.name)).collect();
    let keys = names.iter().map(|name| (name.as_bytes().to_vec(), name.as_bytes().to_vec())).collect();
    let member_counts = api.scan(move |_| count_members_by_group(&index, &names)).await?;
    let items = items
        .into_iter()
        .map(|group| {
            let member_counts = member_counts.get(&group.name).cloned().unwrap_or_default();
            group_body(&view.fleet, group, &member_counts, reader.caller.role)
        })
        .collect();
    let list = GroupList { applied_index: view.applied_index, r#continue: next, items, incomplete: None };
    Ok((Extension(PageKeys { page, keys }), Json(list)))
}

/// `GET /groups/{name}`.
async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    reader: ReadRequest,
) -> Result<Response, Problem> {
    let view = api.backend.view();
    let group = view
        .fleet
        .group(&name)
        .cloned()
        .ok_or_else(|| Problem::new(Code::GroupNotFound, format_args!("there is no group {name:?}")))?;
    let role = reader.caller.role;
    Ok(group_response(&api, StatusCode::OK, &group, role).await)
}

/// Builds the response for one group, with its counts and `ETag`, redacted for `role`.
async fn group_response(api: &Api, status: StatusCode, group: &Arc<Group>, role: Role) -> Response {
    let view = api.backend.view();
    let GroupCounts { members, taken_by } = members::of_group(&view.fleet, group).await;
    let mut body = group_body(&view.fleet, group, &members, role);
    body.taken_by = Some(taken_by.largest());
    body.warnings = Some(warnings::of(api, &view.fleet, group, role).await);
    body.applied_index = Some(view.applied_index);
    let mut response = (status, Json(body)).into_response();
    if let Some(tag) = precondition::etag(group.revision) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}

/// Returns the revision of a group, if it exists.
fn current_revision(api: &Api, name: &str) -> Option<u64> {
    let view = api.backend.view();
    view.fleet.group(name).map(|group| group.revision)
}

/// `PUT /groups/{name}`. New groups default to slow start.
async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let name = validate_name(&name, "/path/name")?;
    let body: PutGroup = write.json()?;
    let query = query.with_max_affected(body.max_affected);
    let safeguards = Safeguards { query, allow_missing: body.allow_missing };
    let revision = precondition::expected_revision(&write.headers, current_revision(&api, &name))?;
    let is_new = current_revision(&api, &name).is_none();
    let mut change = to_change(body, Arc::clone(&name), revision)?;
    change.group.pace = change.group.pace.or(is_new.then_some(Pace::SlowStart));
    let outdated_rejection = Rejection::RenderingOutdated(Arc::clone(&name));
    for _ in 0..RENDER_ATTEMPTS {
        let view = api.backend.view();
        let prepared = change.clone().prepare(&api, &view.fleet, &BTreeMap::new()).await?;
        let context = api.change_context(write.step_origin());
        let dry_run = context.check(&view, &prepared, &prepared.proposal, safeguards).await?;
        if let Some(dry_run) = dry_run.filter(|_| query.is_dry_run()) {
            return dry_run_response(&api, dry_run).await;
        }
        let outcome = write.submit(&api, prepared.proposal).await?.into_result();
        if outcome.as_ref().err() != Some(&outdated_rejection) {
            return Ok(committed_response(&api, outcome?).await);
        }
        change.pin_version(&api.backend.view().fleet);
    }
    Err(outdated_rejection.into())
}

/// Proposes or dry-runs a change to a group, and responds with the group.
async fn change_group(
    api: &Api,
    query: ChangeQuery,
    write: WriteRequest,
    proposal: Proposal,
) -> Result<Response, Problem> {
    let context = api.change_context(write.step_origin());
    let dry_run = context.dry_run_if_requested(&api.backend.view(), query, &proposal).await?;
    if let Some(dry_run) = dry_run.filter(|_| query.is_dry_run()) {
        return dry_run_response(api, dry_run).await;
    }
    Ok(committed_response(api, write.submit(api, proposal).await?.into_result()?).await)
}

/// Builds the response to a committed change of a group.
async fn committed_response(api: &Api, StoredGroup { group, created }: StoredGroup) -> Response {
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    group_response(api, status, &group, Role::Operator).await
}

async fn dry_run_response(api: &Api, dry_run: DryRun) -> Result<Response, Problem> {
    let StoredGroup { group, .. } = dry_run.outcome.into_result()?;
    let mut body = group_body(&dry_run.view.fleet, &group, &dry_run.counts.members, Role::Operator);
    body.taken_by = Some(dry_run.counts.taken_by.largest());
    body.warnings = Some(warnings::of(api, &dry_run.view.fleet, &group, Role::Operator).await);
    body.dry_run = Some(true);
    body.would_change = Some(dry_run.affected);
    Ok(Json(body).into_response())
}

/// `DELETE /groups/{name}`: deletes a group. Its agents move to the next group that matches them.
async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let revision = precondition::expected_revision(&write.headers, current_revision(&api, &name))?;
    let name: Arc<str> = Arc::from(name);
    let proposal = Proposal::DeleteGroup(DeleteGroup { name: Arc::clone(&name), revision });
    let context = api.change_context(write.step_origin());
    let dry_run = context.dry_run_if_requested(&api.backend.view(), query, &proposal).await?;
    if let Some(dry_run) = dry_run.filter(|_| query.is_dry_run()) {
        let body = DeleteDryRun { dry_run: true, name, would_change: dry_run.affected };
        return Ok(Json(body).into_response());
    }
    write.submit(&api, proposal).await?.check()?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
