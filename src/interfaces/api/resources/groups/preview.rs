//! `GET /groups/{name}/preview`: lists the members and affected agents of a current or proposed
//! group, without changing anything.

use std::sync::Arc;

use ampora_api_types::changes::Effect;
use ampora_api_types::group_preview::GroupPreview;
use ampora_api_types::groups::{PREVIEW_GROUP, PreviewQuery};
use ampora_changes::groups::parse_version;
use ampora_changes::names::{parse_group_selector, validate_name};
use ampora_changes::preview::{Preview, PreviewPage};
use ampora_changes::{ChangeError, RequestedChange};
use ampora_fleet::proposal::{Assign, Edit, Origin, PutGroup};
use ampora_fleet::records::Group;
use ampora_fleet::state::Fleet;
use axum::Json;
use axum::extract::State;

use super::warnings;
use crate::Api;
use crate::http::backend::View;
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
    let after_uid = page.after(query.r#continue.as_deref())?;
    let role = reader.caller.role;
    let selectors = query.selector.as_deref().map(|text| ("/query/selector".to_owned(), text));
    secret_guessing::authorize_change(&api, Vec::from_iter(selectors), role).await?;
    let listed = PreviewPage { after: after_uid, limit: page.limit };
    let (view, effect, preview) = match proposed_change(&query, &name)? {
        Some(put) => of_change(&api, &reader, put, listed).await?,
        None => of_current(&api, Arc::clone(&name), listed).await?,
    };
    let warnings = warnings::of(&api, &view.fleet, find(&view.fleet, &name)?, preview.unable, role).await;
    Ok(Json(GroupPreview {
        applied_index: view.applied_index,
        r#continue: preview.next.map(|uid| page.token(uid.as_bytes())),
        disconnected: preview.disconnected,
        effect,
        items: preview.items,
        matched: preview.matched,
        name,
        taken_by: preview.taken_by.largest(),
        warnings,
        would_change: preview.would_change,
    }))
}

/// Previews a group as it is. Also returns the view that the preview is based on.
async fn of_current(api: &Api, name: Arc<str>, page: PreviewPage) -> Result<(View, Effect, Preview), Problem> {
    let scan = api.scan(move |index| {
        let preview = Preview::of_current(&index, find(&index.fleet, &name)?, page);
        Ok((View::from(&*index), Effect::default().with_sentences(), preview))
    });
    scan.await?
}

/// Previews the edit of a group. Also returns the current view with the edit applied.
async fn of_change(
    api: &Api,
    reader: &ReadRequest,
    put: PutGroup,
    page: PreviewPage,
) -> Result<(View, Effect, Preview), Problem> {
    // A preview writes nothing, so it need not name the team of the group.
    let team = api.backend.view().fleet.group(&put.name).and_then(|group| group.team.clone());
    let put = PutGroup { team, ..put };
    let origin = Origin {
        actor: Arc::from("preview"),
        team: reader.caller.team.clone(),
        request_id: Arc::from(""),
        idempotency: None,
        trace: None,
    };
    let (view, name) = (api.backend.view(), Arc::clone(&put.name));
    let context = api.change_context_for(origin, reader.caller.role);
    let planned = context.plan(&view, RequestedChange::from(Edit::PutGroup(put))).await?;
    let fleet = planned.after.fleet;
    let preview = Preview::of_change(&view.fleet, &fleet, find(&fleet, &name)?, page).await;
    Ok((View { fleet, applied_index: view.applied_index }, planned.effect, preview))
}

fn find<'a>(fleet: &'a Fleet, name: &Arc<str>) -> Result<&'a Group, ChangeError> {
    fleet.group(name).map(Arc::as_ref).ok_or_else(|| ChangeError::NothingToPreview(Arc::clone(name)))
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
