//! The requests that change one group: put, delete, roll back and retry.

use std::sync::Arc;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::groups::{self as rest, DeleteDryRun, GroupRollbackQuery, PutGroup, RetryGroup};
use ampora_api_types::problem::ROOT_POINTER;
use ampora_changes::collectors;
use ampora_changes::groups::{parse_version, to_edit};
use ampora_changes::names::validate_name;
use ampora_changes::parts::DeclaredParts;
use ampora_changes::{OnMissing, RequestedChange};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{Assign, Edit, ExpectedResourceVersion};
use ampora_fleet::records::Group;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;

use super::{detailed_body, revisions, with_etag};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest, invalid_parameter};
use crate::http::precondition;
use crate::http::problem::{Code, Problem};
use crate::http::reject::find_group;
use crate::http::run_change::{ChangeOutcome, NotApplied, run_change};
use crate::resources::secret_guessing::{authorize_change_selectors, group_selectors};

/// `PUT /groups/{name}`.
pub(super) async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, NotApplied> {
    let name = validate_name(&name, "/path/name")?;
    let mut body: PutGroup = write.json()?;
    authorize_change_selectors(&api, group_selectors(&body, ROOT_POINTER), write.caller.role).await?;
    let query =
        query.with_max_affected(body.max_affected).with_plan_overrides(body.skip_plan.take(), body.replaces.take());
    let query = query.with_skip_approval(body.skip_approval.take()).with_one_way(body.one_way);
    if body.for_revision.is_some() {
        let detail = "`for_revision` belongs to a group in `POST /apply`";
        return Err(Problem::at(Code::ValidationFailed, "/for_revision", detail).into());
    }
    let on_missing = OnMissing::of(body.allow_missing);
    let expected_drop = body.expected_drop;
    let parts = body.parts.take().map(DeclaredParts::of).transpose()?;
    let collector = body.collector.take();
    let resource_version = expected_resource_version(&api, &write, &name)?;
    let mut put = to_edit(&api.backend.view().fleet, body, Arc::clone(&name), resource_version)?;
    if let Some(package) = collector {
        if package.is_some() {
            // The package may just have been uploaded through another node.
            api.backend.read_barrier().await?;
        }
        let fleet = api.backend.view().fleet;
        let collector = package.map(|package| collectors::find(&fleet, &package)).transpose()?;
        collectors::set(&fleet, &mut put, collector)?;
    }
    let mut request = RequestedChange::new(vec![Edit::PutGroup(put)], &query)?.expecting(expected_drop)?;
    request.safeguards.on_missing = on_missing;
    request.parts.extend(parts.map(|parts| (Arc::clone(&name), parts)));
    Ok(group_response(&api, &write, &name, run_change(&api, &write, &request, query.is_dry_run()).await?).await?)
}

/// `DELETE /groups/{name}`: deletes a group. Its agents move to the next group that matches them.
pub(super) async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, NotApplied> {
    let name: Arc<str> = name.into();
    let edit = Edit::DeleteGroup {
        name: Arc::clone(&name),
        resource_version: expected_resource_version(&api, &write, &name)?,
    };
    let request = RequestedChange::new(vec![edit], &query)?;
    Ok(match run_change(&api, &write, &request, query.is_dry_run()).await? {
        ChangeOutcome::DryRun(planned, ()) => {
            Json(DeleteDryRun { dry_run: true, effect: planned.effect, name }).into_response()
        }
        ChangeOutcome::Applied(_) => StatusCode::NO_CONTENT.into_response(),
    })
}

/// `POST /groups/{name}/retry`: allows the blocked and withdrawn revisions of a group again.
pub(super) async fn retry(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, NotApplied> {
    let RetryGroup { expected_drop } = if write.body.is_empty() { RetryGroup::default() } else { write.json()? };
    let edit = Edit::RetryGroup {
        name: name.as_str().into(),
        resource_version: expected_resource_version(&api, &write, &name)?,
    };
    let request = RequestedChange::new(vec![edit], &query)?.expecting(expected_drop)?;
    Ok(group_response(&api, &write, &name, run_change(&api, &write, &request, query.is_dry_run()).await?).await?)
}

/// `POST /groups/{name}/rollback`: returns all members to an earlier revision at once.
pub(super) async fn rollback(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<GroupRollbackQuery>,
    write: WriteRequest,
) -> Result<Response, NotApplied> {
    let GroupRollbackQuery { dry_run, max_affected, to_version, to_revision, comment, skip_approval } = query;
    let to = match (to_version, to_revision) {
        (Some(_), Some(_)) => return Err(invalid_parameter("to_revision", "cannot be combined with to_version").into()),
        (None, Some(number)) => {
            // The revision may have been made through another node a moment ago.
            api.backend.read_barrier().await?;
            Some(Assign::Revision(
                revisions::find(&api.backend.view().fleet, &name, number, "/query/to_revision")?.number,
            ))
        }
        (version, None) => version.map(|text| parse_target(&api, &name, &text)).transpose()?,
    };
    let edit = Edit::RollBackGroup {
        name: name.as_str().into(),
        resource_version: expected_resource_version(&api, &write, &name)?,
        to,
    };
    let query = ChangeQuery { dry_run, max_affected, comment, skip_approval, ..ChangeQuery::default() };
    let request = RequestedChange::new(vec![edit], &query)?;
    Ok(group_response(&api, &write, &name, run_change(&api, &write, &request, query.is_dry_run()).await?).await?)
}

/// Parses `NAME@NUMBER`, or the `NUMBER` of a version of the group's configuration.
fn parse_target(api: &Api, name: &str, text: &str) -> Result<Assign, Problem> {
    let invalid = |detail| Problem::at(Code::InvalidParameter, "/query/to_version", detail);
    let Ok(number) = text.parse() else {
        let target = if text.contains('@') { parse_version(text) } else { None };
        return target.ok_or_else(|| invalid("to_version must be NUMBER or NAME@NUMBER"));
    };
    let view = api.backend.view();
    let group = find_group(&view.fleet, name)?;
    let own = group.assigned.as_ref().or(group.previous.as_ref());
    let own = own.ok_or_else(|| invalid("the group has no configuration, so to_version must be NAME@NUMBER"))?;
    Ok(Assign::version(Arc::clone(&own.configuration), Some(number)))
}

/// Returns the resource version that the preconditions of a request demand of a group.
fn expected_resource_version(
    api: &Api,
    write: &WriteRequest,
    name: &str,
) -> Result<Option<ExpectedResourceVersion>, Problem> {
    let current = api.backend.view().fleet.group(name).map(|group| group.resource_version);
    precondition::expected_resource_version(&write.headers, current)
}

/// Responds with the changed group and the effect of the change.
async fn group_response(
    api: &Api,
    write: &WriteRequest,
    name: &str,
    outcome: ChangeOutcome<()>,
) -> Result<Response, Problem> {
    let role = write.caller.role;
    let unknown = || Rejection::UnknownGroup(name.into());
    match outcome {
        ChangeOutcome::DryRun(mut planned, ()) => {
            let group = planned.after.fleet.group(name).ok_or_else(unknown)?;
            let body = detailed_body(api, &planned.after, group, planned.counts.take(), role).await;
            let body = rest::Group { applied_index: None, dry_run: Some(true), effect: Some(planned.effect), ..body };
            Ok(Json(body).into_response())
        }
        ChangeOutcome::Applied(applied) => {
            let view = api.backend.view();
            // The outcome is stored for repeated requests without variables and temporary parts, so read them here.
            let variables = view.fleet.variables(name).clone();
            let temporary = view.fleet.group(name).map(|group| group.temporary.clone()).unwrap_or_default();
            let group =
                Group { variables, temporary, ..Arc::unwrap_or_clone(applied.outcome.group.ok_or_else(unknown)?) };
            let body = detailed_body(api, &view, &group, applied.counts, role).await;
            let status = if applied.outcome.created { StatusCode::CREATED } else { StatusCode::OK };
            Ok(with_etag(status, rest::Group { effect: Some(applied.effect), ..body }))
        }
    }
}
