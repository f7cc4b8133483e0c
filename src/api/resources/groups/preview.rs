//! `GET /groups/{name}/preview`: lists the members and affected agents of a current or proposed
//! group, without changing anything.

use std::sync::Arc;

use ampora_changes::names::{parse_group_selector, validate_name};
use ampora_changes::preview::FleetComparison;
use ampora_raft::ids::InstanceUid;
use ampora_raft::proposal::{Assign, Origin, PutGroup};
use ampora_raft::records::Pace;
use ampora_rest::groups::{GroupPreview, PREVIEW_GROUP, PreviewQuery};
use axum::Json;
use axum::extract::State;

use super::warnings;
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest};
use crate::http::paging::PageRequest;
use crate::http::problem::{Code, Problem};
use crate::resources::secret_guessing;

/// `GET /groups/{name}/preview`.
pub(super) async fn preview(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<PreviewQuery>,
    reader: ReadRequest,
) -> Result<Json<GroupPreview>, Problem> {
    let name = validate_name(&name, "/path/name")?;
    let priority = query.priority.map(|priority| priority.to_string());
    let page = PageRequest::new(
        PREVIEW_GROUP.signature.path,
        query.limit.as_deref(),
        &[Some(&name), query.selector.as_deref(), priority.as_deref(), query.configuration.as_deref()],
    )?;
    let after_uid = page
        .after(query.r#continue.as_deref())?
        .map(|key| InstanceUid::from_slice(&key).map_err(|_| page.invalid_token()))
        .transpose()?;
    let view = api.backend.view();
    let (selector, role) = (query.selector.as_deref(), reader.caller.role);
    secret_guessing::authorize(&view.fleet, selector, role, "/query/selector").await?;
    let edit = proposed_change(&query, &name, view.fleet.group(&name).is_some())?;
    let origin = Origin { actor: Arc::from("preview"), request_id: Arc::from(""), idempotency: None };
    let fleets = FleetComparison::new(&api.change_context(origin), &view, Arc::clone(&name), edit).await?;
    let found = fleets.page(after_uid, page.limit).await;
    let warnings = match fleets.after.group(&name) {
        Some(group) => warnings::of(&api, &fleets.after, group, role).await,
        None => Vec::new(),
    };
    Ok(Json(GroupPreview {
        applied_index: view.applied_index,
        r#continue: found.next.map(|uid| page.token(uid.as_bytes())),
        disconnected: found.disconnected,
        items: found.items,
        matched: found.matched,
        name,
        taken_by: found.taken_by,
        warnings,
        would_change: found.would_change,
    }))
}

/// Returns the proposed change, or `None` to preview the current group. `exists` is whether the group `name`
/// exists already.
fn proposed_change(query: &PreviewQuery, name: &Arc<str>, exists: bool) -> Result<Option<PutGroup>, Problem> {
    let is_change = query.selector.is_some() || query.priority.is_some() || query.configuration.is_some();
    if !is_change {
        return Ok(None);
    }
    let selector = query.selector.as_deref();
    Ok(Some(PutGroup {
        name: Arc::clone(name),
        revision: None,
        selector: selector.map(|text| parse_group_selector(text, "/query/selector")).transpose()?,
        priority: query.priority,
        assign: query.configuration.as_deref().map_or(Ok(Assign::Keep), parse_assignment)?,
        pace: (!exists).then_some(Pace::SlowStart),
        rendered: None,
    }))
}

/// Parses `NAME` or `NAME@VERSION`. An empty string removes the assignment.
fn parse_assignment(text: &str) -> Result<Assign, Problem> {
    if text.is_empty() {
        return Ok(Assign::Nothing);
    }
    let (name, version) = match text.split_once('@') {
        None => (text, None),
        Some((name, version)) => {
            let number = version.parse::<u32>().map_err(|_| {
                Problem::at(
                    Code::InvalidParameter,
                    "/query/configuration",
                    "configuration must be NAME or NAME@VERSION",
                )
            })?;
            (name, Some(number))
        }
    };
    Ok(Assign::Version { configuration: Arc::from(name), version })
}
