//! `/groups`: manages groups and their assignments, and reports their progress.

mod change;
mod kinds;
mod named_files;
mod response;
mod revisions;
mod routes;
#[cfg(test)]
mod tests;
mod warnings;

use std::sync::Arc;

use ampora_api_types::groups::{self as rest, GroupCombinations, GroupList, GroupListQuery, LIST_GROUPS};
use ampora_changes::in_use::list_combinations;
use ampora_changes::members::{self, GroupCounts, count_members_by_group};
use ampora_fleet::records::{Group, Role};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{StatusCode, header};

pub(crate) use self::response::group_body;
pub(crate) use self::revisions::require_known_group;
pub(super) use self::routes::RESOURCE;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, ReadRequest};
use crate::http::paging::{PageKeys, PageRequest, name_contains};
use crate::http::precondition;
use crate::http::problem::Problem;
use crate::http::reject::find_group;

/// `GET /groups`: lists the groups, sorted by name.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<GroupListQuery>,
    reader: ReadRequest,
) -> Result<(Extension<PageKeys>, Json<GroupList>), Problem> {
    let text = query.text.as_deref();
    let page = PageRequest::new(LIST_GROUPS.signature.path, query.limit.as_deref(), &[text])?;
    let after: Option<String> = page.after(query.r#continue.as_deref())?;
    let index = api.index().await?;
    let view = View::from(&*index);
    let groups = view.fleet.groups(after.as_deref());
    let groups = groups.filter(|group| name_contains(&group.name, text));
    let (items, next) = page.take(groups, |group| group.name.as_bytes());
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
    let group = find_group(&view.fleet, &name)?;
    Ok(with_etag(StatusCode::OK, detailed_body(&api, &view, group, None, reader.caller.role).await))
}

/// `GET /groups/{name}/combinations`.
async fn combinations(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    reader: ReadRequest,
) -> Result<Json<GroupCombinations>, Problem> {
    let view = api.backend.view();
    let mut list = list_combinations(&view.fleet, find_group(&view.fleet, &name)?).await;
    if reader.caller.role == Role::Viewer {
        list.versions.iter_mut().for_each(|version| response::hide_values(&mut version.variables));
    }
    Ok(Json(list))
}

/// Builds the representation of one group with its counts and warnings, redacted for `role`.
async fn detailed_body(api: &Api, view: &View, group: &Group, known: Option<GroupCounts>, role: Role) -> rest::Group {
    let GroupCounts { members, taken_by, unable } = match known {
        Some(counts) => counts,
        None => members::of_group(&view.fleet, group).await,
    };
    let mut body = group_body(&view.fleet, group, &members, role);
    body.taken_by = Some(taken_by.largest());
    body.warnings = Some(warnings::of(api, &view.fleet, group, unable, role).await);
    body.applied_index = Some(view.applied_index);
    body
}

/// Builds a response whose `ETag` is the resource version of the group.
fn with_etag(status: StatusCode, body: rest::Group) -> Response {
    let tag = precondition::etag(body.resource_version).map(|tag| [(header::ETAG, tag)]);
    (status, tag, Json(body)).into_response()
}
