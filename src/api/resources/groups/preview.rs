//! `GET /groups/{name}/preview`: lists the members and affected agents of a current or proposed
//! group, without changing anything.

use std::sync::Arc;

use ampora_changes::groups::parse_version;
use ampora_changes::names::{parse_group_selector, validate_name};
use ampora_changes::preview::FleetComparison;
use ampora_raft::ids::InstanceUid;
use ampora_raft::proposal::{Assign, Origin, PutGroup};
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
    let role = reader.caller.role;
    let selectors = query.selector.as_deref().map(|text| ("/query/selector".to_owned(), text));
    secret_guessing::authorize_change(&api, Vec::from_iter(selectors), role).await?;
    let edit = proposed_change(&query, &name)?;
    let origin = Origin {
        actor: Arc::from("preview"),
        team: reader.caller.team.clone(),
        request_id: Arc::from(""),
        idempotency: None,
    };
    let fleets = FleetComparison::new(&api.change_context_for(origin, role), &view, Arc::clone(&name), edit).await?;
    let found = fleets.page(after_uid, page.limit).await;
    let warnings = match fleets.after.group(&name) {
        Some(group) => warnings::of(&api, &fleets.after, group, role).await,
        None => Vec::new(),
    };
    Ok(Json(GroupPreview {
        applied_index: view.applied_index,
        r#continue: found.next.map(|uid| page.token(uid.as_bytes())),
        disconnected: found.disconnected,
        effect: fleets.effect,
        items: found.items,
        matched: found.matched,
        name,
        taken_by: found.taken_by,
        warnings,
        would_change: found.would_change,
    }))
}

/// Returns the proposed change, or `None` to preview the current group.
fn proposed_change(query: &PreviewQuery, name: &Arc<str>) -> Result<Option<PutGroup>, Problem> {
    let is_change = query.selector.is_some() || query.priority.is_some() || query.configuration.is_some();
    if !is_change {
        return Ok(None);
    }
    let assign = match query.configuration.as_deref() {
        None => Assign::Keep,
        Some("") => Assign::Nothing,
        Some(text) => parse_version(text).ok_or_else(|| {
            Problem::at(Code::InvalidParameter, "/query/configuration", "configuration must be NAME or NAME@VERSION")
        })?,
    };
    let selector = query.selector.as_deref();
    Ok(Some(PutGroup {
        name: Arc::clone(name),
        selector: selector.map(|text| parse_group_selector(text, "/query/selector")).transpose()?,
        priority: query.priority,
        assign,
        ..PutGroup::default()
    }))
}
